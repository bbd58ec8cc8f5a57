"""Statements of this project's own, habits of people at the original's command line, and queries that end early."""

import math
import struct
import time

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RemoteError
from iotdb_cluster.protocol.wire.codec import ApplicationError
from iotdb_cluster.server.query.scan import devices
from iotdb_cluster.server.query.scan.reverse_scan import ReverseScan
from iotdb_cluster.server.query.show.series_rows import SeriesRows
from iotdb_cluster.storage.timeseries.read.chunks import FileSource
from iotdb_cluster.types.schema import DataType
from tests.nodes.asking import ask, do, fetch, request
from tests.nodes.current_client import current_session
from tests.nodes.rig import RPC, code, logged_in, one_node, spread_names, stock, wait_for

DAY_MS = 86_400_000


def fill(session, device, count, *, names=("s",), first=0):
    """`count` rows of INT64 series: the value at a time is the time."""
    times = struct.pack(f">{count}q", *range(first, first + count))
    types = [int(DataType.INT64)] * len(names)
    answer = session.insert_batch(device, list(names), types, count, times, times * len(names))
    assert 200 == code(answer.status)


def without(method, original):
    """`Elsewhere.ask_any` among peers that do not know a call."""

    async def ask_any(self, asked, arguments, running):
        if asked == method:
            raise RemoteError("no such method", type=ApplicationError.UNKNOWN_METHOD)
        return await original(self, asked, arguments, running)

    return ask_any


# -- habits ----------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.long
def test_all_of_a_thousand_series(session, database):
    for device in range(10):
        fill(session, f"{database}.d{device}", 3, names=[f"s{number}" for number in range(100)])
    result = ask(session, f"SELECT * FROM {database};")
    assert 1_000 == len(result.columns)
    assert [[0, *[0] * 1_000], [1, *[1] * 1_000], [2, *[2] * 1_000]] == result.rows
    assert 1_000 == len(ask(session, f"select last_value(*) from {database}").rows[0]) - 1
    assert {f"{database}.d0.s0", f"{database}.d9.s99"} <= set(ask(session, "select * from root limit 1").columns)


def test_the_last_day(session, database):
    now_ms = int(time.time() * 1000)
    for age in (2 * DAY_MS, DAY_MS // 2, 1_000):
        fill(session, f"{database}.d", 1, first=now_ms - age)
    result = ask(session, f"select s from {database}.d where time > now() - 1d")
    assert [now_ms - DAY_MS // 2, now_ms - 1_000] == [row[0] for row in result.rows]


def test_texts_that_end_with_nul_are_themselves(session, database):
    texts = [b"\xc3\xa9", b"\xc3\xa9\0", b"\xc3\xa9\0\0", b"\0"]
    times = struct.pack(">4q", *range(4))
    column = b"".join(struct.pack(">i", len(text)) + text for text in texts)
    assert 200 == code(session.insert_batch(f"{database}.d", ["t"], [int(DataType.TEXT)], 4, times, column).status)
    for _ in range(2):
        assert [[1, "é\0"]] == ask(session, f"SELECT t FROM {database}.d WHERE t = 'é\0'").rows
        assert [0, 2, 3] == [row[0] for row in ask(session, f"SELECT t FROM {database}.d WHERE t != 'é\0'").rows]
        assert [["\0", "é\0\0", "é", "\0"]] == ask(
            session, f"SELECT min_value(t), max_value(t), first_value(t), last_value(t) FROM {database}.d"
        ).values
        do(session, f"flush {database}")


def test_statistics_answer_aggregates_of_large_parts_of_files(session, database, monkeypatch):
    read = []
    columns = FileSource.columns
    monkeypatch.setattr(FileSource, "columns", lambda *args, **more: read.append(args) or columns(*args, **more))
    device, count = f"{database}.d", 5_000
    fill(session, device, count)
    halves = struct.pack(f">{count}d", *[float("nan") if at == 7 else -at / 2 for at in range(count)])
    truths = bytes(at % 2 for at in range(count))
    times = struct.pack(f">{count}q", *range(count))
    types = [int(DataType.DOUBLE), int(DataType.BOOLEAN)]
    assert 200 == code(session.insert_batch(device, ["f", "b"], types, count, times, halves + truths).status)
    do(session, f"flush {database}")
    for functions, values in (
        ("count({s}), min_time({s}), max_time({s})", [5_000, 0, 4_999]),
        ("min_value({s}), max_value({s})", [0, 4_999]),
        ("sum({s}), avg({s})", [12_497_500.0, 2_499.5]),
        ("sum({s}), max_value({s}), min_value({s})", [12_497_500.0, 4_999, 0]),
        ("first_value({s}), last_value({s})", [0, 4_999]),
        ("min_value({f})", [-2_499.5]),
        ("max_value({f}), min_value({f})", [math.nan, -2_499.5]),  # NaN is the greatest
        ("min_value({b}), max_value({b}), first_value({b})", [False, True, False]),
    ):
        found = ask(session, f"SELECT {functions.format(s='s', f='f', b='b')} FROM {device}")
        assert str(values) == str(found.rows[0][1:]), functions
    assert [] == read
    do(session, f"DELETE FROM {device}.s WHERE time < 10")
    fill(session, device, 1, first=6_000)
    statement = f"SELECT count(s), sum(s), min_value(s), max_value(s), first_value(s), last_value(s) FROM {device}"
    assert [[4_991, 12_503_455.0, 10, 6_000, 10, 6_000]] == ask(session, statement).values


# -- today's SQL reads only what it needs -----------------------------------------------------------------------------


@pytest.fixture
def points_read(monkeypatch):
    """The numbers of rows that queries read from the stores, one for each page."""
    counts = []
    original = devices.page_of_store

    def counted(*arguments):
        page = original(*arguments)
        counts.append(len(page.times))
        return page

    monkeypatch.setattr(devices, "page_of_store", counted)
    return counts


@pytest.fixture
def press(node, session, database):
    """A session of today's SQL and a device with 1000 rows. `on` is always true, `hot` only in the last 10 rows."""
    fill(session, f"{database}.press", 1_000)
    times, truths = struct.pack(">1000q", *range(1_000)), b"\1" * 1_000 + b"\0" * 990 + b"\1" * 10
    answer = session.insert_batch(f"{database}.press", ["on", "hot"], [int(DataType.BOOLEAN)] * 2, 1_000, times, truths)
    assert 200 == code(answer.status)
    with current_session(node, zoneId="UTC") as current:
        yield current, f"{database}.press"


@pytest.mark.parametrize(
    ("statement", "rows"),
    [
        ("SELECT stddev(s) FROM {} GROUP BY ([990, 996), 3ms)", [[990, 1.0], [993, 1.0]]),
        ("SELECT avg(s * 2) FROM {} GROUP BY ([990, 996), 3ms)", [[990, 1_982.0], [993, 1_988.0]]),
        ("SELECT avg(s) FROM {} GROUP BY ([990, 996), 4ms, 3ms)", [[990, 991.5], [993, 994.0]]),
        ("SELECT sum(s) FROM {} GROUP BY ([990, 996), 1mo)", [[990, 5_955.0]]),
        ("SELECT avg(s) FROM {} WHERE on GROUP BY ([990, 996), 3ms)", [[990, 991.0], [993, 994.0]]),
        ("SELECT mode(s) FROM {} GROUP BY ((990, 996], 3ms)", [[993, 991], [996, 994]]),
        ("SELECT mode(s) FROM {} WHERE time > 993 GROUP BY ([990, 996), 3ms) HAVING mode(s) > 0", [[993, 994]]),
        ("SELECT mode(s) FROM {} GROUP BY ([998, 1004), 3ms) FILL(previous)", [[998, 998], [1_001, 998]]),
        ("SELECT mode(s) FROM {} GROUP BY ([2000, 2002), 1ms)", [[2_000, None], [2_001, None]]),
    ],
)
def test_only_points_within_windows_are_read(press, points_read, statement, rows):
    session, device = press
    assert rows == session.rows(statement.format(device))
    assert sum(points_read) <= 12


def test_functions_of_neighbours_need_the_points_before_the_windows(press):
    session, device = press
    assert [[990, 3]] == session.rows(f"SELECT count(diff(s)) FROM {device} GROUP BY ([990, 993), 3ms)")
    assert [[990, 3]] == session.rows(f"SELECT count(s) FROM {device} WHERE diff(s) = 1 GROUP BY ([990, 993), 3ms)")


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT s FROM {} WHERE time < 0 ORDER BY note DESC LIMIT 1 ALIGN BY DEVICE",
        "SELECT s FROM {} WHERE time < 0 ORDER BY TIME DESC LIMIT 1 ALIGN BY DEVICE",
        "SELECT s + x, time + 1 FROM {0}, {0}.part ORDER BY TIME DESC LIMIT 1 ALIGN BY DEVICE",
        "SELECT time + 1 FROM {} ORDER BY TIME DESC",
    ],
)
def test_no_rows_are_sorted(press, statement):
    session, device = press
    assert 200 == session.run(f"INSERT INTO {device}(time, note) VALUES (1, 'a')").status.code
    assert 200 == session.run(f"INSERT INTO {device}.part(time, x) VALUES (1, 1)").status.code
    assert [] == session.rows(statement.format(device))


@pytest.mark.parametrize("condition", ["hot", "hot AND time > 5", "hot = true"])
def test_a_truth_as_a_condition_is_tested_where_the_points_are(press, points_read, condition):
    session, device = press
    assert [[time, True] for time in range(990, 1_000)] == session.rows(f"SELECT hot FROM {device} WHERE {condition}")
    assert 10 == sum(points_read)


@pytest.mark.parametrize(
    ("clauses", "expected"),
    [
        ("ORDER BY TIME DESC LIMIT 3 OFFSET 1", [(999, 1), (999, 2), (998, 0)]),
        ("ORDER BY TIME DESC, DEVICE DESC LIMIT 3", [(999, 2), (999, 1), (999, 0)]),
        ("ORDER BY DEVICE DESC, TIME DESC LIMIT 3", [(999, 2), (998, 2), (997, 2)]),
        ("ORDER BY DEVICE DESC LIMIT 3", [(0, 2), (1, 2), (2, 2)]),
        ("ORDER BY TIME LIMIT 3", [(0, 0), (0, 1), (0, 2)]),
        ("LIMIT 3", [(0, 0), (1, 0), (2, 0)]),
    ],
)
def test_of_each_device_only_the_first_rows_are_read(node, session, database, points_read, clauses, expected):
    for number in range(3):
        fill(session, f"{database}.d{number}", 1_000)
    with current_session(node) as current:
        found = current.rows(f"SELECT s FROM {database}.* {clauses} ALIGN BY DEVICE")
    assert [[time, f"{database}.d{number}".encode(), time] for time, number in expected] == found
    assert sum(points_read) <= 24


@pytest.mark.parametrize("series_count", [1, 10])
@pytest.mark.parametrize("late_minutes", [[], [10**7]])
def test_the_newest_rows_are_read_in_a_range_of_the_right_length(
    node, session, database, monkeypatch, series_count, late_minutes
):
    opened = []
    read = ReverseScan._all_rows
    monkeypatch.setattr(ReverseScan, "_all_rows", lambda scan, *span: opened.append(span) or read(scan, *span))
    times = [60_000 * minute for minute in (*range(300), *late_minutes)]
    packed = struct.pack(f">{len(times)}q", *times)
    names, types = [f"s{number}" for number in range(series_count)], [int(DataType.INT64)] * series_count
    answer = session.insert_batch(f"{database}.d", names, types, len(times), packed, packed * series_count)
    assert 200 == code(answer.status)
    with current_session(node) as current:
        found = current.rows(f"SELECT * FROM {database}.d ORDER BY TIME DESC LIMIT 5")
    assert times[:-6:-1] == [row[0] for row in found]
    assert [(times[-5], times[-1])] == opened


def test_show_builds_only_the_rows_that_the_limit_leaves(press, monkeypatch):
    session, device = press
    built = []
    original = SeriesRows.row
    monkeypatch.setattr(SeriesRows, "row", lambda *args: built.append(args) or original(*args))
    everything = session.rows(f"SHOW TIMESERIES {device}.**")
    del built[:]
    assert everything[1:2] == session.rows(f"SHOW TIMESERIES {device}.** LIMIT 1 OFFSET 1")
    assert 1 == len(built)


# -- own statements --------------------------------------------------------------------------------------------------


def test_explain_shows_the_amount_of_data(node, session, database):
    fill(session, f"{database}.d", 100, names=("s", "t"))
    do(session, f"flush {database}")
    fill(session, f"{database}.d", 10, first=100)
    result = ask(session, f"explain select s, t from {database}.d")
    assert ["group", "read at", "series", "files", "rows in files", "rows in memory"] == result.columns
    place = "{}:{}".format(*node.data_address)
    assert [[str(node.node.identifier), place, 2, 1, 200, 10]] == result.values
    assert [[2, 0, 0, 10]] == [
        row[2:] for row in ask(session, f"explain select s, t from {database}.d where time > 99").values
    ]
    nothing = ask(session, f"explain select s from {database}.d where time < 0")
    assert [[str(node.node.identifier), place, 1, 0, 0, 0]] == nothing.values


def test_explain_needs_existing_series(session, database):
    assert 401 == ask(session, f"explain select nothing from {database}").code


def test_explain_asks_the_members_of_groups_elsewhere(trio, new_name):
    groups = spread_names(trio[0], new_name, 6)
    with logged_in(trio[0]) as session:
        for group in groups:
            assert 200 == code(session.set_storage_group(group))
            fill(session, f"{group}.d", 10)
        statement = f"explain select s from {', '.join(f'{group}.d' for group in groups)} where time > 2"
        rows = ask(session, statement).values
    with Session([trio[0].client_address], dialect="current") as current:
        of_means = list(current.query(statement.replace("select s", "verbose select avg(s)")))
    here = "{}:{}".format(*trio[0].data_address)
    assert 6 == sum(row[2] for row in rows)
    assert any(row[1] != here for row in rows), "one of three groups has no copy on one of three nodes with two copies"
    assert [[0, 0, 7 * row[2]] for row in rows] == [row[3:] for row in rows]
    assert {"summaries, if that node has some: avg"} == {row[-1] for row in of_means if row[1] != here}


@pytest.mark.parametrize("level", ["strong", "mid", "weak"])
def test_the_consistency_level_of_a_session(session, database, level):
    fill(session, f"{database}.d", 1)
    do(session, f"set consistency level {level}")
    assert [[0, 0]] == ask(session, f"select s from {database}.d").rows
    assert 401 == ask(session, "set consistency level some").code


# -- who may do what -------------------------------------------------------------------------------------------------


@pytest.fixture
def limited(node, session, database):
    """A session of a user without privileges, who may be granted some."""
    user = f"user_{database.removeprefix('root.')}"
    do(session, f"create user {user} 'secret'")
    with logged_in(node, username=user, password="secret") as opened:
        yield opened, user


def test_nothing_is_allowed_that_was_not_granted(session, database, limited):
    other, _ = limited
    fill(session, f"{database}.d", 1)
    assert 602 == ask(other, f"select s from {database}.d").code
    assert 602 == ask(other, f"explain select s from {database}.d").code
    assert 602 == code(other.insert(f"{database}.d", 1, s="1"))
    assert 602 == code(other.delete(5, f"{database}.d.s"))
    assert 602 == code(other.create(f"{database}.d.t"))
    assert 602 == code(other.client.deleteTimeseries(other.id, [f"{database}.d.s"]))
    assert 602 == code(other.client.deleteStorageGroups(other.id, [database]))
    assert [602] == [code(each) for each in other.insert_rows((f"{database}.d", 1, ["s"], ["1"])).statusList]
    for statement in ("list user", "flush", "create user other 'secret'", "grant user root privileges 'ALL' on root"):
        assert 602 == ask(other, statement).code, statement
    assert [[0, 0]] == ask(session, f"select s from {database}.d").rows


@pytest.mark.parametrize(
    "query", ["select s from {}", "select * from {}", "select last s from {}", "select * from {} group by device"]
)
def test_the_refusal_of_a_query_does_not_tell_whether_its_series_exist(session, database, limited, query):
    other, user = limited
    fill(session, f"{database}.d", 1)
    do(session, f"grant user {user} privileges 'READ_TIMESERIES' on {database}.own")
    hidden, missing, own = (ask(other, query.format(f"{database}.{device}")) for device in ("d", "x", "own"))
    assert (602, 602) == (hidden.code, missing.code)
    assert 602 != own.code


def test_a_privilege_in_a_condition_is_needed_too(session, database, limited):
    other, user = limited
    fill(session, f"{database}.d", 2, names=("s", "t"))
    do(session, f"grant user {user} privileges 'READ_TIMESERIES' on {database}.d.s")
    assert [[0, 0], [1, 1]] == ask(other, f"select s from {database}.d").rows
    assert 602 == ask(other, f"select s from {database}.d where t > 0").code


def test_a_user_may_change_the_own_password_only(node, session, limited):
    other, user = limited
    do(other, f"alter user {user} set password 'better'")
    assert 602 == ask(other, "alter user root set password 'mine'").code
    with logged_in(node, username=user, password="secret") as old:
        assert 600 == code(old.answer.status)
    with logged_in(node, username=user, password="better") as new:
        assert 200 == code(new.answer.status)


def test_a_user_is_known_on_every_node_at_once(trio, new_name):
    user = f"user_{new_name().removeprefix('root.')}"
    with logged_in(trio[0]) as root:
        do(root, f"create user {user} 'secret'")
        for node in trio:
            with logged_in(node, username=user, password="secret") as session:
                assert 200 == code(session.answer.status)


# -- queries that end early ------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def small(tmp_path_factory):
    """A node on which a query may hold next to nothing."""
    with one_node(tmp_path_factory.mktemp("small"), query_memory_limit_mb=1, query_open_max_count=3) as node:
        yield node


def cancelled(session, query_id):
    return session.client.cancelOperation(RPC.TSCancelOperationReq(sessionId=session.id, queryId=query_id))


def test_a_cancelled_query_has_no_more_pages(session, database):
    fill(session, f"{database}.d", 10)
    query = ask(session, f"select s from {database}.d", fetch_size=3)
    assert 3 == len(query.rows)
    assert 200 == code(cancelled(session, query.query_id))
    answer = fetch(session, query.query_id)
    assert (400, False) == (code(answer.status), answer.hasResultSet)


def extension_query(client, session, statement, fetch_size):
    made = request(session, statement, fetch_size=fetch_size)
    answer = client.query(made)
    return code(answer.answer.status), answer.isAll, answer.answer.queryId


@pytest.mark.parametrize("align", ["", " disable align"])
def test_a_query_of_one_page_is_closed_at_once(node, session, database, align):
    fill(session, f"{database}.d", 10, names=("s", "t"))
    with stock("ClientExtension", node.client_address) as client:
        for fetch_size, is_all in ((11, True), (10, False), (3, False), (0, False)):
            *found, query_id = extension_query(client, session, f"select s, t from {database}.d{align}", fetch_size)
            assert [200, is_all] == found
            again = fetch(session, query_id, fetch_size=10)
            assert (400 if is_all else 200, fetch_size in (0, 3)) == (code(again.status), again.hasResultSet)
        assert (401, False, None) == extension_query(client, session, f"select nothing from {database}.d", 10)
        assert (400, False, None) == extension_query(client, session, f"set storage group to {database}.x", 10)


def test_a_query_that_needs_too_much_memory_is_closed(small):
    with logged_in(small) as session:
        names = [f"s{number}" for number in range(40)]
        assert 200 == code(session.set_storage_group("root.big"))
        fill(session, "root.big.d", 5_000, names=names)
        with current_session(small) as current:
            for _ in range(5):
                assert "query_memory_limit_mb" in current.run("SELECT * FROM root.big.d ORDER BY s0").status.message
        assert 5_000 == len(ask(session, "select s0, s1 from root.big.d").rows)


def test_a_sort_keeps_only_the_rows_that_the_limit_leaves(small):
    with logged_in(small) as session, current_session(small) as current:
        for number in range(10):
            fill(session, f"root.sorted.d{number}", 2_000, first=number)
        found = current.rows("SELECT s FROM root.sorted.* ORDER BY s DESC LIMIT 2 OFFSET 1 ALIGN BY DEVICE")
        assert [[2_007, b"root.sorted.d8", 2_007], [2_007, b"root.sorted.d9", 2_007]] == found


def test_open_queries_are_limited_and_end_with_their_client(small):
    with logged_in(small) as root:
        assert 200 == code(root.set_storage_group("root.few"))
        fill(root, "root.few.d", 10)
        with stock("TSIService", small.client_address) as client:
            opened = client.openSession(RPC.TSOpenSessionReq(client_protocol=0, username="root", password="root"))
            left = type(root).__new__(type(root))
            left.client, left.id = client, opened.sessionId
            codes = [code(client.executeStatement(request(left, "select s from root.few.d", fetch_size=1)).status)]
            while codes[-1] == 200:
                codes.append(
                    code(client.executeStatement(request(left, "select s from root.few.d", fetch_size=1)).status)
                )
            assert len(codes) <= 4
        wait_for(lambda: ask(root, "select s from root.few.d", fetch_size=1).code == 200, "its queries are over")
