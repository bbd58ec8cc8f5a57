"""Lists and scans of many devices, and the statements that read by device and column, at every node of a cluster."""

from contextlib import ExitStack
from random import Random
from unittest.mock import AsyncMock

import numpy as np
import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.columns import scan_progress
from iotdb_cluster.errors import RequestError, SlotMoving, ValueRefused
from iotdb_cluster.server.query.plan import planner
from iotdb_cluster.server.query.plan.class_binder import ClassBinder
from iotdb_cluster.server.query.scan import devices as device_scans
from iotdb_cluster.server.query.scan import series_runs, whole_devices
from iotdb_cluster.types.devices import DeviceKind, DeviceScan, MeasurementTest, RowChoice
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType, LogicalType
from tests.client.internal import internal
from tests.nodes.asking import rows
from tests.storage.timeseries.scan_oracle import check_answer, rows_in, with_random_clauses

DEVICES = 24


@pytest.fixture(scope="module")
def sessions(trio):
    with ExitStack() as stack:
        yield [stack.enter_context(Session([node.client_address], dialect="current")) for node in trio]


@pytest.fixture(scope="module")
def fleet(sessions):
    """The cells of each row, by device and time. One database is spread, and half of the rows are in files."""
    session, random, cells = sessions[0], Random(1), {}
    session.execute("CREATE DATABASE root.fleet.spread WITH DATA_REGION_GROUP_NUM=3")
    session.execute("CREATE DATABASE root.fleet.plain")
    paths = [f"root.fleet.{random.choice(['spread', 'plain'])}.d{number}" for number in range(DEVICES)]
    paths += [f"{paths[0]}.inner", f"{paths[1]}.`x.y`"]
    with_integers = set()
    for times in (range(0, 12, 2), range(3, 15, 3)):
        session.execute("FLUSH")
        written = []
        for number, device in enumerate(paths):
            for time in times[: 1 + number % 6]:
                values = {"a": time + number, "b": time + 0.5, "c": f"text {time}"}
                row = {name: values[name] for name in random.sample("abc"[: 1 + number % 3], 1 + (number % 3 > 0))}
                written.append((device, time, list(row), list(row.values())))
                cells.setdefault((device, time), {}).update(row)
                if "a" in row and device not in with_integers:
                    session.execute(f"CREATE TIMESERIES {device}.a INT64")
                    with_integers.add(device)
        session.insert_rows(written)
    return cells


def cells_in(blocks):
    found = {}
    for block in blocks:
        for row, device in enumerate(np.repeat(block.devices, block.counts).tolist()):
            columns = {name: each for (name, _), each in block.columns.items() if each.valid is None or each.valid[row]}
            values = {name: each.values.tolist()[row] for name, each in columns.items()}
            key = device, int(block.times[row])
            assert key not in found
            found[key] = {name: each.decode() if isinstance(each, bytes) else each for name, each in values.items()}
    return found


def only(cells, names):
    return {key: {name: row[name] for name in names if name in row} for key, row in cells.items()}


def with_values(cells):
    return {key: row for key, row in cells.items() if row}


def newest(cells):
    times = dict(sorted(cells))
    return {key: cells[key] for key in times.items()}


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("page_cells", [40, 1 << 20])
def test_a_scan_has_each_row_once(sessions, fleet, page_cells, monkeypatch):
    monkeypatch.setattr(device_scans, "PAGE_CELLS", page_cells)
    monkeypatch.setattr(scan_progress, "SCAN_MAX_DEVICES", 16)
    middle = {key: row for key, row in fleet.items() if 3 <= key[1] <= 8}
    for session in sessions:
        assert fleet == cells_in(session.scan("root.fleet.**"))
        assert with_values(only(middle, "b")) == cells_in(session.scan("root.fleet.**", ["b"], 3, 8))
        assert only(middle, "") == cells_in(session.scan("root.fleet.**", [], 3, 8, all_rows=True))
        assert only(newest(middle), "bc") == cells_in(session.newest_rows("root.fleet.**", ["b", "c"], 3, 8))


def test_blocks_name_the_positions_of_their_devices_and_leave_out_unknown_ones(sessions, fleet):
    known = sorted({device for device, _ in fleet}, reverse=True)
    paths = ["root.nowhere.d", "root.fleet.plain.unknown", *known]
    blocks = list(sessions[1].scan(paths))
    assert fleet == cells_in(blocks)
    assert all(block.devices == tuple(paths[at] for at in block.positions) for block in blocks)


def test_a_page_is_read_again_if_its_slot_moves(sessions, fleet, monkeypatch):
    check_held, moves = device_scans.check_held, [SlotMoving("it has left")] * 3

    def check_after_moves(member, slots):
        if moves:
            raise moves.pop()
        check_held(member, slots)

    monkeypatch.setattr(device_scans, "check_held", check_after_moves)
    assert fleet == cells_in(sessions[0].scan("root.fleet.**"))
    assert not moves


def test_a_user_gets_only_readable_series_and_their_rows(trio, sessions, fleet):
    whole, partly = sorted({device for (device, _), row in fleet.items() if "c" in row and "`" not in device})[:2]
    sessions[0].execute("CREATE USER scanner 'scanner-secret'")
    with Session([trio[2].client_address], "scanner", "scanner-secret") as user:
        before = user.schema_version("root.fleet.**")
        assert {} == cells_in(user.scan([whole, partly]))
        sessions[0].execute(f"GRANT READ_DATA ON {whole}.**, {partly}.c TO USER scanner")
        assert before != user.schema_version("root.fleet.**")
        expected = {key: row for key, row in fleet.items() if key[0].startswith(f"{whole}.") or key[0] == whole}
        expected |= with_values(only({key: row for key, row in fleet.items() if key[0] == partly}, "c"))
        every = sorted({device for device, _ in fleet})
        assert expected == cells_in(user.scan(every, all_rows=True))
        assert newest(expected) == cells_in(user.newest_rows(every))
        listed = user.devices("root.fleet.**")
    assert {device for device, _ in expected} == set(listed.paths)
    assert DeviceKind((("c", DataType.TEXT),)) == listed.kinds[listed.kind_of[listed.paths.index(partly)]]


def test_devices_come_with_their_kinds_and_tags(sessions, new_name):
    session, db = sessions[0], new_name()
    for path in ("press.a.ulm.day", "press.b.ulm.day"):
        session.execute(f"CREATE TIMESERIES {db}.{path} DATE")
    session.execute(f"CREATE TIMESERIES {db}.probe.t FLOAT")
    internal(session).tag_keys(f"{db}.press", ["line", "site"])
    for each in sessions:
        found = each.devices(f"{db}.**")
        assert (f"{db}.press.a.ulm", f"{db}.press.b.ulm", f"{db}.probe") == found.paths
        kinds = DeviceKind((("day", LogicalType.DATE),), ("line", "site")), DeviceKind((("t", DataType.FLOAT),))
        assert (kinds, [0, 0, 1]) == (found.kinds, found.kind_of.tolist())
        assert [{"line": "b", "site": "ulm"}, {}] == [found.tags(1), found.tags(2)]
    assert () == session.devices("root.nowhere.**").paths


def test_the_schema_version_is_equal_on_all_nodes_and_changes_only_with_the_schema(sessions, new_name):
    session, db, seen = sessions[0], new_name(), []

    def version():
        (only_one,) = {each.schema_version(f"{db}.**") for each in sessions}
        return only_one

    changes = [f"CREATE DATABASE {db}", f"CREATE TIMESERIES {db}.d.a INT32", f"DELETE TIMESERIES {db}.d.a"]
    changes += [f"CREATE TIMESERIES {db}.d.a INT64", f"DELETE DATABASE {db}", f"CREATE TIMESERIES {db}.d.a INT64"]
    for statement in changes:
        session.execute(statement)
        seen.append(version())
    session.execute(f"INSERT INTO {db}.d(time, a) VALUES (1, 1)")
    assert seen[-1] == version()
    internal(session).tag_keys(f"{db}.press", ["line"])
    assert len(changes) + 1 == len({*seen, version()})


def test_bad_requests_are_refused(sessions):
    with pytest.raises(ValueRefused, match="twice"):
        list(sessions[0].scan(["root.a.d", "root.a.d"]))
    with pytest.raises(ValueRefused, match="a list of names"):
        list(sessions[0].scan(["root.a.d"], "speed"))
    with pytest.raises(RequestError, match=r"root\.a\.\*"):
        list(sessions[0].scan(["root.a.*"]))


def answers(trio, statements):
    """In both dialects. The two nodes have different groups."""
    found = []
    for node, dialect, devices in ((trio[0], "current", "root.fleet.**"), (trio[1], "2020", "root.fleet.*.*")):
        with Session([node.client_address], dialect=dialect) as session:
            found += [rows(session, text.format(devices)) for text in statements]
    assert all(found)
    return found


@pytest.mark.slow
def test_align_by_device_has_the_same_rows_with_scans(trio, fleet, monkeypatch):
    statements = [
        "SELECT * FROM {} ALIGN BY DEVICE",
        "SELECT c, b FROM {} WHERE time > 2 AND time <= 9 ALIGN BY DEVICE",
        "SELECT a FROM {} LIMIT 17 OFFSET 4 ALIGN BY DEVICE",
        "SELECT b FROM {} ORDER BY DEVICE DESC ALIGN BY DEVICE",
        "SELECT a, b FROM {} ORDER BY TIME LIMIT 30 ALIGN BY DEVICE",
    ]
    scans, scan_devices = [], whole_devices.scan_devices
    monkeypatch.setattr(whole_devices, "scan_devices", lambda *given: scans.append(1) or scan_devices(*given))
    in_one_batch = answers(trio, statements)
    assert len(scans) >= 2 * len(statements)
    monkeypatch.setattr(whole_devices, "BATCH_CELLS", 60)
    in_small_batches = answers(trio, statements)
    monkeypatch.setattr(planner, "device_scopes", lambda *given: None)
    monkeypatch.setattr(ClassBinder, "bound", AsyncMock(return_value=None))
    assert answers(trio, statements) == in_one_batch == in_small_batches


@pytest.mark.slow
@pytest.mark.long
def test_select_last_has_the_same_rows_in_batches(trio, fleet, monkeypatch):
    statements = [
        "SELECT LAST * FROM {}",
        "SELECT LAST b, *, a FROM {} WHERE time < 7",
        "SELECT LAST * FROM {} WHERE time < 3 OR time = 6",
        "SELECT LAST * FROM {} ORDER BY TIMESERIES DESC LIMIT 9 OFFSET 2",
        "EXPLAIN SELECT LAST * FROM {}",
    ]

    def last_rows():
        # The member that is read, and so the amount of its data in files, may differ between two statements.
        found = answers(trio, statements)
        return [[row[2] for row in each] if at % len(statements) == 4 else each for at, each in enumerate(found)]

    expected = last_rows()
    monkeypatch.setattr(series_runs, "FEW_SERIES", 5)
    monkeypatch.setattr(series_runs, "BATCH_SERIES", 25)
    assert expected == last_rows()


@pytest.mark.parametrize("dialect", ["current", "2020"])
def test_select_last_has_the_same_rows_if_similar_devices_are_listed_together(node, new_name, dialect, monkeypatch):
    db, password = new_name(), "reader-secret"
    devices, reader = [f"{db}.h{number // 5}.d{number}" for number in range(15)], f"reader_{db[5:]}"
    statements = [f"SELECT LAST a FROM {db}.*.*", f"SELECT LAST b, * FROM {db}.h1.d7, {db}.*.*"]

    def last_rows():
        with Session([node.client_address], dialect=dialect) as root:
            found = [rows(root, statement) for statement in statements]
        with Session([node.client_address], reader, password, dialect="current") as user:
            return [*found, rows(user, f"SELECT LAST * FROM {db}.**")]

    with Session([node.client_address], dialect="current") as session:
        session.insert_table({"device": np.array(devices), "time": np.arange(15), "a": np.arange(15), "b": np.ones(15)})
        session.execute(f"CREATE USER {reader} '{password}'")
        session.execute(f"GRANT READ_DATA ON {db}.h0.**, {db}.h2.d11.b TO USER {reader}")
    expected = last_rows()
    assert [15, 30, 11] == list(map(len, expected))
    monkeypatch.setattr(series_runs, "FEW_SERIES", 1)
    monkeypatch.setattr(series_runs, "BATCH_SERIES", 12)
    assert expected == last_rows()


def test_select_last_prints_each_type(sessions, new_name):
    session, db = sessions[0], new_name()
    numbers = ["0.0", "-0.0", "4.4", "20", "0.001", "0.0009", "1234567", "1e7", "3e30", "NaN"]
    values = [(kind, number) for kind in ("FLOAT", "DOUBLE") for number in numbers]
    values += [("BOOLEAN", "true"), ("BOOLEAN", "false"), ("INT32", "-7"), ("INT64", str(-(2**63)))]
    values += [("TEXT", "'é'"), ("BLOB", "X'ff00'"), ("DATE", "'2026-01-31'")]
    session.execute_batch([f"CREATE TIMESERIES {db}.d.s{at} {kind}" for at, (kind, _) in enumerate(values)])
    names = ", ".join(f"s{at}" for at in range(len(values)))
    session.execute(f"INSERT INTO {db}.d(time, {names}) VALUES (1, {', '.join(value for _, value in values)})")
    texts = ["0.0", "-0.0", "4.4", "20.0", "0.001", "9.0E-4", "1234567.0", "1.0E7", "3.0E30", "NaN"]
    expected = [*texts, *texts, "true", "false", "-7", str(-(2**63)), "é", "0xff00", "20260131"]
    assert expected == [row[2] for row in rows(session, f"SELECT LAST {names} FROM {db}.d")]


def test_show_timeseries_has_the_same_rows_by_column(trio, sessions, fleet, new_name):
    session, db = sessions[0], new_name()
    for device in ("press.a", "press.b", "press.`c.d`", "probe"):
        session.execute(f"INSERT INTO {db}.{device}(time, t, `u.v`) VALUES (1, 1.5, true)")
    session.execute(f"ALTER TIMESERIES {db}.press.b.t UPSERT ALIAS=heat TAGS(unit=K) ATTRIBUTES(maker=x)")
    internal(session).tag_keys(f"{db}.press", ["line"])
    for dialect in ("current", "2020"):
        with Session([trio[1].client_address], dialect=dialect) as each:
            for pattern in (f"{db}.**", f"{db}.press.*.heat", "root.fleet.**"):
                one_by_one = rows(each, f"SHOW TIMESERIES {pattern} LIMIT 1000")
                assert one_by_one
                assert one_by_one == rows(each, f"SHOW TIMESERIES {pattern}")


def stored_cells(cells):
    types = {"a": DataType.INT64, "b": DataType.DOUBLE, "c": DataType.TEXT}
    return {
        place: {(name, types[name]): value.encode() if name == "c" else value for name, value in row.items()}
        for place, row in cells.items()
    }


def check_random_scans(session, paths, cells, random):
    for _ in range(40):
        times = random.choice([(LEAST_TIME, GREATEST_TIME), (3, 8)])
        scan = DeviceScan(random.sample(paths, len(paths) - 2), None, *times, RowChoice.ALL)
        scan = with_random_clauses(random, scan, cells)
        check_answer(scan, cells, [row for each in session.query_devices(scan) for row in rows_in(each.devices, each)])


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("page_cells", [40, pytest.param(1 << 20, marks=pytest.mark.long)])
def test_scans_with_clauses_agree_with_the_rows_at_each_node(trio, fleet, page_cells, monkeypatch):
    monkeypatch.setattr(device_scans, "PAGE_CELLS", page_cells)
    paths = ["root.nowhere.d", *sorted({device for device, _ in fleet})]
    random = Random(page_cells)
    for node in trio:
        with InternalSession([node.client_address]) as session:
            check_random_scans(session, paths, stored_cells(fleet), random)


@pytest.mark.slow
def test_clauses_see_only_readable_series(trio, sessions, fleet):
    paths = sorted({device for device, _ in fleet if "`" not in device})
    sessions[0].execute("CREATE USER counter 'counter-secret'")
    sessions[0].execute(f"GRANT READ_DATA ON {', '.join(f'{path}.b' for path in paths)} TO USER counter")
    cells = stored_cells(with_values(only(fleet, "b")))
    by_other_series = DeviceScan(paths, None, 0, 99, RowChoice.ALL, condition=((MeasurementTest("a"),),))
    with InternalSession([trio[1].client_address], "counter", "counter-secret") as user:
        check_random_scans(user, paths, cells, Random(0))
        assert [] == list(user.query_devices(by_other_series))
