"""The readers of whole devices give the same results from lists of points as from rows with a cell for each series."""

import pickle
import random
from collections import Counter
from unittest.mock import Mock

import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.import_export.exporter import exporter, formats, sparse_series
from iotdb_cluster.apps.import_export.exporter.exporter import export_query
from iotdb_cluster.apps.pipe import copier
from iotdb_cluster.client.calls import sparse_blocks
from iotdb_cluster.columns import listed_tables, sparse, wide_arrays
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.payloads import packed_rows
from iotdb_cluster.server.requests.into import copied_points
from iotdb_cluster.types.schema import DataType
from tests.apps.backup.conftest import command
from tests.client.internal import internal

pytestmark = pytest.mark.slow

BEGIN = 1_700_000_000_000
VALUES = {
    "DOUBLE": [0.1, -2.5e300, 3.0],
    "FLOAT": [4.4, -0.5],
    "INT32": [0, -7],
    "INT64": [2**60, 1],
    "BOOLEAN": [True, False],
    "TEXT": ["plain", 'a "quote", a \\ and ä', "=1+1", ""],
    "DATE": ["2024-01-31"],
    "TIMESTAMP": [BEGIN],
}
TYPES = {f"t{number:02}": list(VALUES)[number % len(VALUES)] for number in range(88)}


def literal(value):
    return f"'{value}'" if isinstance(value, str) else str(value)


@pytest.fixture
def plant(server, monkeypatch):
    """Two sparse devices and a narrow one, with overwritten and deleted points, in files and in memory."""
    monkeypatch.setattr(sparse, "CELLS_PER_POINT", 4)
    chance = random.Random(150)
    with server.session() as session:
        for device in ("a", "b"):
            series = ", ".join(f"{name} {kind}" for name, kind in TYPES.items())
            session.execute(f"CREATE ALIGNED TIMESERIES root.plant.{device}({series})")
        for turn in range(3):
            for _ in range(70):
                names = chance.sample(sorted(TYPES), chance.choice([1, 1, 3]))
                values = [literal(chance.choice(VALUES[TYPES[name]])) for name in names]
                row = f"(time, {', '.join(names)}) VALUES ({BEGIN + chance.randrange(150)}, {', '.join(values)})"
                session.execute(f"INSERT INTO root.plant.{chance.choice('aab')}{row}")
            session.insert_row("root.plant.narrow", BEGIN + 50 * turn, ["level"], [turn / 2])
            if turn < 2:
                session.execute("FLUSH")
        session.execute(f"DELETE FROM root.plant.a.* WHERE time >= {BEGIN + 40} AND time < {BEGIN + 50}")
        session.execute(f"DELETE FROM root.plant.*.t00 WHERE time < {BEGIN + 100}")
        yield session


def points_below(session, path):
    """Read the points with a query, whose rows have all their cells."""
    with session.query(f"SELECT ** FROM {path}") as result:
        table = result.to_arrow()
    times = table.column(0).cast("int64").to_pylist()
    cells = ((name, zip(times, table[name].to_pylist(), strict=True)) for name in table.column_names[1:])
    return {(name.removeprefix(path), time): value for name, own in cells for time, value in own if value is not None}


def exported(session, source, target, **options):
    export_query(internal(session), source, target, None, lambda rows: None, **options)
    return pq.read_table(target) if target.suffix == ".parquet" else target.read_bytes()


def test_each_format_has_the_content_that_a_query_gives(plant, tmp_path, monkeypatch):
    monkeypatch.setattr(sparse_series, "SLICE_POINTS", 60)
    monkeypatch.setattr(formats, "PART_ROWS", 40)
    monkeypatch.setattr(wide_arrays, "LAYER_CELLS", 64)
    cases = [("csv", {}), ("csv", {"guard": False, "typed_header": True}), ("csv", {"form": "iotdb"})]
    cases += [("json", {}), ("parquet", {}), ("lp", {})]

    def all_files(path):
        files = [exported(plant, path, tmp_path / f"out.{kind}", **options) for kind, options in cases]
        return [*files[:-1], sorted(files[-1].splitlines())]

    for path in ("root.plant.a", "root.plant"):
        with monkeypatch.context() as patch:
            patch.delattr(exporter, "_rows_of")
            listed = all_files(path)
        with monkeypatch.context() as patch:
            patch.setattr(sparse_series.SparseSeries, "find", lambda *_: None)
            assert all_files(path) == listed


def test_bytes_are_exported_as_by_a_query_and_refused_by_name_in_lines(plant, tmp_path):
    plant.execute("CREATE TIMESERIES root.plant.a.photo BLOB")
    plant.execute(f"INSERT INTO root.plant.a(time, photo) VALUES ({BEGIN + 7}, X'00ff')")
    plant.insert_tablet("root.plant.a", ["t13"], ["TEXT"], [BEGIN + 8], [[b"\xff"]])
    for kind in ("csv", "parquet"):
        listed = exported(plant, "root.plant.a", tmp_path / f"listed.{kind}")
        assert exported(plant, "SELECT a FROM root.plant", tmp_path / f"cells.{kind}") == listed
    for name, problem in (("photo", "it is a BLOB"), ("t13", "it has strings that are not UTF-8")):
        with pytest.raises(CommandRefused, match=f"root.plant.a.{name}: {problem}"):
            exported(plant, "root.plant.a", tmp_path / "out.lp")
        plant.execute(f"DELETE TIMESERIES root.plant.a.{name}")


def test_an_interrupted_export_continues(plant, tmp_path, monkeypatch):
    monkeypatch.setattr(sparse_series, "SLICE_POINTS", 60)
    monkeypatch.setattr(formats, "PART_ROWS", 20)

    def interrupt(rows):
        if rows > 60:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        export_query(internal(plant), "root.plant", tmp_path / "out.csv", None, interrupt)
    assert list(tmp_path.glob("out.csv.export/*.parquet"))
    resumed = exported(plant, "root.plant", tmp_path / "out.csv", resume=True)
    assert exported(plant, "root.plant", tmp_path / "whole.csv") == resumed


def test_a_scan_gives_programs_small_blocks_of_plain_columns(plant, monkeypatch):
    monkeypatch.setattr(sparse_blocks, "BLOCK_CELLS", 400)
    by_columns, by_points = Counter(), Counter()
    for scanned in plant.scan("root.plant.**"):
        block = pickle.loads(pickle.dumps(scanned))
        devices = [device for device, count in zip(block.devices, block.counts, strict=True) for _ in range(count)]
        keys = [(device.removeprefix("root.plant"), time) for device, time in zip(devices, block.times, strict=True)]
        assert len(block) * len(block.columns) <= 400
        assert len(block) == len(block.columns["t08", DataType.DOUBLE].values)
        for (name, _), column in block.columns.items():
            filled = keys if column.valid is None else [keys[row] for row in column.valid.nonzero()[0]]
            by_columns.update((f"{device}.{name}", time) for device, time in filled)
        for points in block.points().values():
            cells = zip(points.rows, points.columns, strict=True)
            by_points.update((f"{keys[row][0]}.{points.names[column]}", keys[row][1]) for row, column in cells)
    assert Counter(points_below(plant, "root.plant").keys()) == by_columns == by_points


def totals(session, statement):
    return [
        sum(column) for column in list(zip(*session.query(statement), strict=True))[-3:] if isinstance(column[0], int)
    ]


@pytest.mark.parametrize(
    "select", ["** INTO root.copy.::(::) FROM root.plant", "* INTO root.copy.::(::) FROM root.plant.*"]
)
def test_a_copy_has_all_points_and_types_and_its_changes_are_counted(plant, select):
    copy = f"SELECT {select}{' ALIGN BY DEVICE' * select.endswith('*')}"
    points = points_below(plant, "root.plant")
    assert [len(points), len(points), 0] == totals(plant, f"EXPLAIN CHANGES {copy}")
    assert [len(points)] == totals(plant, copy)
    assert points == points_below(plant, "root.copy")
    assert [("root.copy.a.t06", "DATE")] == [(row[0], row[3]) for row in plant.query("SHOW TIMESERIES root.copy.a.t06")]
    (name, time), (lost, lost_time) = [key for key in sorted(points) if TYPES.get(key[0][3:]) == "INT32"][:2]
    plant.insert_row(f"root.copy{name[:2]}", time, [name[3:]], [12345])
    plant.execute(f"DELETE FROM root.copy{lost} WHERE time = {lost_time}")
    assert [len(points), 1, 1] == totals(plant, f"EXPLAIN CHANGES {copy}")


def test_a_copy_keeps_to_its_times_and_to_its_condition(plant):
    points = points_below(plant, "root.plant.a")
    plant.query(f"SELECT * INTO root.early.a(::) FROM root.plant.a WHERE time < {BEGIN + 20} OR time = {BEGIN + 70}")
    assert {key: points[key] for key in points if key[1] - BEGIN in (*range(20), 70)} == points_below(
        plant, "root.early.a"
    )
    plant.query("SELECT * INTO root.some.a(::) FROM root.plant.a WHERE t02 <= 0")
    times = {time for name, time in points if name == ".t02"}
    assert {key: points[key] for key in points if key[1] in times} == points_below(plant, "root.some.a")


def test_a_copy_that_overwrites_its_sources_does_not_read_its_own_results(plant, monkeypatch):
    monkeypatch.setattr(copied_points, "PAGE_CELLS", 30)
    a, b = (points_below(plant, f"root.plant.{device}") for device in "ab")
    names = ", ".join(f"{device}.{name}" for device in "ab" for name in TYPES)
    targets = ", ".join(f"root.plant.{device}({', '.join(TYPES)})" for device in "bc")
    plant.query(f"SELECT {names} INTO {targets} FROM root.plant")
    assert (b | a, b) == tuple(points_below(plant, f"root.plant.{device}") for device in "bc")


def test_aggregates_of_many_series_equal_those_of_each_one(plant):
    numbers = [name for name, kind in TYPES.items() if kind in ("DOUBLE", "FLOAT", "INT32", "INT64")]
    cases = [(function, numbers) for function in ("max_value", "min_value")]
    cases += [("sum", [name for name, kind in TYPES.items() if kind == "INT32"])]
    cases += [(function, sorted(TYPES)[:24]) for function in ("count", "first_value", "last_value", "max_time")]
    for function, names in cases:
        for rest in ("", f"GROUP BY ([{BEGIN + 5}, {BEGIN + 140}), 30ms)"):

            def columns(some, function=function, rest=rest):
                items = ", ".join(f"{function}({name})" for name in some)
                return list(zip(*plant.query(f"SELECT {items} FROM root.plant.a {rest}"), strict=True))[-len(some) :]

            assert [each for low in range(0, len(names), 4) for each in columns(names[low : low + 4])] == columns(names)


def test_a_published_day_has_the_same_rows_from_lists_as_from_cells(plant, server, tmp_path, monkeypatch):
    plant.execute("CREATE TIMESERIES root.plant.narrow.t00 INT32 TAGS(hall=north)")
    plant.execute("CREATE TIMESERIES root.plant.narrow.photo BLOB")
    plant.execute(f"INSERT INTO root.plant.narrow(time, t00, photo) VALUES ({BEGIN + 86_400_000}, 5, X'00ff')")
    plant.insert_tablet("root.plant.a", ["t13"], ["TEXT"], [BEGIN + 8], [[b"\xff"]])

    def published(name):
        server.run("publish", tmp_path / name)
        files = sorted((tmp_path / name).glob("root.plant/*/*.parquet"))
        return [(pq.ParquetFile(file).read(), pq.read_metadata(file).metadata) for file in files]

    from_cells = published("cells")
    monkeypatch.setattr(listed_tables, "COLUMNS_MAX", 0)
    monkeypatch.setattr(wide_arrays, "LAYER_CELLS", 64)
    assert 2 == len(from_cells)
    assert from_cells == published("lists")


def test_a_rename_and_a_restore_move_all_points(plant, server, other, tmp_path):
    points = points_below(plant, "root.plant.a")
    name, time = next(key for key in sorted(points) if TYPES[key[0][1:]] == "INT32")
    plant.execute(f"CREATE TIMESERIES root.plant.new{name} INT64")
    plant.insert_row("root.plant.new", time, [name[1:]], [12345])
    assert f"root.plant.new{name}" in server.refusal("rename", "root.plant.a", "root.plant.new", "--yes")
    plant.insert_row("root.plant.new", time, [name[1:]], [points[name, time]])
    server.run("rename", "root.plant.a", "root.plant.new", "--yes")
    assert points == points_below(plant, "root.plant.new")
    server.run("backup", tmp_path / "backup")
    other.run("restore", tmp_path / "backup")
    other.sql(f"DELETE FROM root.plant.new.* WHERE time < {BEGIN + 90}")
    other.run("restore", tmp_path / "backup", "--merge")
    with other.session() as session:
        assert points == points_below(session, "root.plant.new")


def test_a_pipe_carries_new_and_changed_points(plant, server, other, monkeypatch):
    def send():
        server.run("pipe", "plant", "--database", "root.plant", "--to", other.address, "--once")
        with other.session() as session:
            assert points_below(plant, "root.plant") == points_below(session, "root.plant")

    sparse_requests = Mock(wraps=packed_rows._read_sparse_rows)
    monkeypatch.setattr(packed_rows, "_read_sparse_rows", sparse_requests)
    send()
    assert sparse_requests.called
    # From now on, the sender compares series by series, and sends only the points that differ.
    monkeypatch.setattr(copier.Copier, "_may_conflict", lambda *_: True)
    names = [name for name, kind in TYPES.items() if kind in ("DOUBLE", "FLOAT", "INT32", "INT64")]
    plant.insert_rows([("root.plant.a", BEGIN + 3 * at, [name], [at]) for at, name in enumerate(names)])
    send()


def test_an_import_is_verified_against_sparse_points(plant, server, tmp_path):
    lines = [f"plc v{number % 90}={number}.5 {(BEGIN + number) * 10**6}\n" for number in range(300)]
    file = tmp_path / "plc.lp"
    file.write_text("".join(lines))
    server.run("import", file, "--prefix", "root.lines")
    plant.insert_row("root.lines.plc", BEGIN + 3, ["v3"], [0.0])
    plant.execute(f"DELETE FROM root.lines.plc.v4 WHERE time = {BEGIN + 4}")
    assert (
        "300 points: 298 equal"
        in command("import", file, "--prefix", "root.lines", "--verify", "--node", server.address).out
    )
