"""`publish`: other engines read the same points as our SQL."""

import random

import pandas as pd
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.backup import day_files, publishing
from tests.backup.conftest import fill_plant
from tests.backup.published import DAY, in_duckdb, inodes

pytestmark = pytest.mark.slow


@pytest.fixture
def dest(tmp_path):
    return tmp_path / "copy"


def test_the_copy_follows_late_points_overwrites_and_deletions(server, dest, monkeypatch):
    monkeypatch.setattr(publishing, "WINDOW_BYTES", 1)
    monkeypatch.setattr(day_files, "CELLS_IN_MEMORY", 20)
    chance, model = random.Random(1), {}
    with server.session() as session:
        for _ in range(25):
            for _ in range(chance.randrange(1, 4)):
                device, first = f"root.a.d{chance.randrange(3)}", chance.randrange(-12, 24) * DAY // 4
                times = range(first, first + chance.randrange(1, 9) * DAY // 4, DAY // 4)
                if model and chance.random() < 0.35:
                    session.execute(f"DELETE FROM {device}.v WHERE time >= {times[0]} AND time <= {times[-1]}")
                    model = {key: value for key, value in model.items() if key[0] != device or key[1] not in times}
                else:
                    values = [chance.random() for _ in times]
                    session.insert_tablet(device, ["v"], ["DOUBLE"], list(times), [values])
                    model |= {(device, time): value for time, value in zip(times, values, strict=True)}
            server.run("publish", dest)
            expected = sorted((*key, value, key[1] // DAY) for key, value in model.items())
            assert expected == in_duckdb(dest / "root.a", "device, epoch_ms(time), v, date - DATE '1970-01-01'")


def test_only_changed_days_are_replaced(server, dest):
    server.sql(f"INSERT INTO root.a.d(time, v) VALUES (0, 1), ({DAY}, 2), ({2 * DAY}, 3), ({3 * DAY}, 4)")
    assert "root.a: 4 days, 4 changed\n" == server.run("publish", dest)
    before = inodes(dest)
    assert "root.a: 4 days, 0 changed\n" == server.run("publish", dest)

    server.sql(
        f"INSERT INTO root.a.d(time, v) VALUES (0, 1), ({DAY}, 999)", f"DELETE FROM root.a.d.v WHERE time = {3 * DAY}"
    )
    assert "root.a: 3 days, 2 changed\n" == server.run("publish", dest)

    assert ["date=1970-01-01", "date=1970-01-03"] == sorted(name for name, _ in inodes(dest).items() & before.items())
    assert 1003 == pd.read_parquet(dest / "root.a")["v"].sum()
    (dest / "root.a" / "date=1970-01-02" / "data.parquet").unlink()
    assert "root.a: 3 days, 1 changed\n" == server.run("publish", dest)


def test_all_days_of_a_database_have_one_schema(server, dest):
    fill_plant(server)
    server.run("publish", dest)
    server.sql(f"INSERT INTO root.plant.e(time, `device`, `Date`, OK) VALUES ({DAY}, 'x', 1.5, true)")
    server.run("publish", dest)

    files = list(dest.glob("root.plant/*/*"))
    (schema,) = {pq.read_schema(file) for file in files}
    assert {
        "device": "string", "time": "timestamp[ms, tz=UTC]", "force_FLOAT": "float", "force_INT64": "int64",
        "Date_DOUBLE": "double", "device_TEXT": "string", "OK_BOOLEAN": "bool", "ok_BOOLEAN_2": "bool", "°C": "double",
        "day": "int32", "photo": "binary", "gone": "string", "note": "string", "unused": "int32",
    } == {field.name: str(field.type) for field in schema}  # fmt: skip
    assert {"ZSTD"} == {pq.read_metadata(file).row_group(0).column(1).compression for file in files}
    assert [(26.5, 2**53 + 3, b"\xff\0")] == in_duckdb(
        dest / "root.plant", "sum(force_FLOAT), sum(force_INT64), max(photo)"
    )


def test_times_beyond_the_calendar_and_texts_that_are_not_utf_8_are_kept(server, dest):
    with server.session() as session:
        session.insert_tablet("root.a.d", ["t"], ["TEXT"], [-(2**62), 2**62], [[b"\xff", b"a"]])
    server.run("publish", dest)
    found = {file.parent.name: pq.ParquetFile(file).read()["t"].to_pylist() for file in dest.glob("root.a/*/*")}
    assert {"date=0001-01-01": ["\\xff"], "date=9999-12-31": ["a"]} == found


def test_an_interrupted_run_is_completed_even_if_the_data_has_changed_back(server, dest, monkeypatch):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (0, 1)")
    server.run("publish", dest)
    server.sql(f"INSERT INTO root.a.d(time, v) VALUES ({DAY}, 2)")
    with monkeypatch.context() as patch:
        patch.setattr(publishing.Place, "store", fail_for_days)
        assert "power cut" in server.refusal("publish", dest)
    server.sql(f"DELETE FROM root.a.d.v WHERE time = {DAY}")
    server.run("publish", dest)
    assert [(1,)] == in_duckdb(dest / "root.a", "v")


def fail_for_days(place, path):
    if path.endswith(".parquet"):
        raise OSError("power cut")


def test_a_dropped_database_is_removed_but_never_the_copy_of_another_cluster(server, other, dest):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (0, 1)", "INSERT INTO root.b.d(time, v) VALUES (0, 1)")
    server.run("publish", dest)
    other.sql("INSERT INTO root.c.d(time, v) VALUES (0, 1)")
    other.run("publish", dest)
    other.sql("INSERT INTO root.a.d(time, v) VALUES (0, 2)")
    assert "another cluster" in other.refusal("publish", dest)

    server.sql("DROP DATABASE root.b")
    assert "It has: root.a" in server.refusal("publish", dest, "--database", "root.b")
    assert "root.b: removed" in server.run("publish", dest)
    assert ["root.a", "root.c"] == sorted(path.name for path in dest.glob("root.*"))
