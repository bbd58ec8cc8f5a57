"""A device whose rows have few of its measurements, through SQL, backup, restore and `publish`."""

import random

import pyarrow.parquet as pq
import pytest

NAMES = [f"s{number:02}" for number in range(100)]


def check_answers(session, model):
    points = {name: sorted((time, value) for (of, time), value in model.items() if of == name) for name in NAMES}
    last = {
        row[1].rpartition(".")[2]: (row[0], float(row[2])) for row in session.query("SELECT LAST * FROM root.plant.d")
    }
    assert {name: own[-1] for name, own in points.items() if own} == last
    items = ", ".join(f"count({name}), max_value({name})" for name in NAMES)
    (found,) = session.query(f"SELECT {items} FROM root.plant.d")
    assert [each for own in points.values() for each in (len(own), max([v for _, v in own], default=None))] == [*found]
    newest = session.query("SELECT s07 FROM root.plant.d WHERE s07 > 100 ORDER BY time DESC")
    assert [point for point in reversed(points["s07"]) if point[1] > 100] == [tuple(row) for row in newest]


@pytest.mark.slow
def test_every_reader_finds_the_points_of_a_sparse_device(server, other, tmp_path):
    chance, model = random.Random(1), {}
    with server.session() as session:
        for _ in range(2):
            cells = [(name, chance.randrange(1_000), chance.randrange(1_000)) for name in NAMES * 5]
            session.insert_rows(
                [("root.plant.d", time, [name], [value]) for name, time, value in cells], keep_last=True
            )
            model |= {(name, time): value for name, time, value in cells}
            check_answers(session, model)
            session.execute("FLUSH")
            session.execute("DELETE FROM root.plant.d.* WHERE time >= 300 AND time < 400")
            model = {key: value for key, value in model.items() if not 300 <= key[1] < 400}
            check_answers(session, model)
    server.run("backup", tmp_path / "backup")
    assert {("device", "time", "DOUBLE")} == {
        tuple(pq.read_schema(file).names) for file in (tmp_path / "backup").rglob("*.parquet")
    }
    other.run("restore", tmp_path / "backup")
    with other.session() as session:
        check_answers(session, model)
    server.run("publish", tmp_path / "copy")
    (file,) = (tmp_path / "copy").glob("root.plant/*/*.parquet")
    table = pq.read_table(file)
    times = table["time"].cast("int64").to_pylist()
    cells = [(name, time, value) for name in NAMES for time, value in zip(times, table[name].to_pylist(), strict=True)]
    assert model == {(name, time): value for name, time, value in cells if value is not None}
