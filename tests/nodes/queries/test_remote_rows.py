"""Queries over data groups without a member on the node that answers."""

import struct

import pytest

from iotdb_cluster.errors import NoLeader
from iotdb_cluster.server.query.predicates import AllOf, AnyOf, Never, TimeTest, ValueTest, time_test
from iotdb_cluster.server.query.scan import row_scan
from iotdb_cluster.server.services.peers.fragments import RemoteFragments
from iotdb_cluster.types.filters import Compare, CompareOp, FilterKind, Scalar, ValueClass
from iotdb_cluster.types.schema import DataType
from tests.nodes.asking import ask, at_every_node, fetch, request
from tests.nodes.current_client import current_session
from tests.nodes.rig import IDL, code, logged_in, refused, spread_names, stock, stranger, struct_of
from tests.server.query.old_conditions import encode_condition

ROWS = 40
TEXTS = ("a", "b\0", "", "é")


@pytest.fixture(scope="module")
def devices(trio, new_name):
    """Nine devices in as many databases: a number at each time, a text at every second, a truth at every fifth."""
    names = [f"{name}.d" for name in spread_names(trio[0], new_name, 9)]
    with logged_in(trio[0]) as session:
        for number, device in enumerate(names):
            assert 200 == code(session.set_storage_group(device.rpartition(".")[0]))
            for name, data_type, every, packed in (
                ("v", DataType.INT64, 1, lambda at, number=number: struct.pack(">q", number * 100 + at)),
                ("t", DataType.TEXT, 2, lambda at, number=number: packed_text(TEXTS[(number + at) % 4])),
                ("b", DataType.BOOLEAN, 5, lambda at: bytes([at % 2])),
            ):
                times = range(0, ROWS, every)
                answer = session.insert_batch(
                    device, [name], [int(data_type)], len(times), struct.pack(f">{len(times)}q", *times),
                    b"".join(packed(at) for at in times),
                )  # fmt: skip
                assert 200 == code(answer.status)
    return names


def packed_text(text):
    return struct.pack(">i", len(text.encode())) + text.encode()


def statements(devices):
    """Plain rows of one device and of all, with all that can be tested, cut and laid out."""
    paths, one = ", ".join(devices), devices[0]
    return [
        f"SELECT * FROM {paths}",
        f"SELECT v, t, v FROM {paths} WHERE time > 7 AND time <= 30",
        f"SELECT b FROM {one} WHERE v > 20",
        f"SELECT t FROM {one} WHERE v > 20 AND (b = true OR t = 'a')",
        f"SELECT v FROM {one} WHERE {devices[1]}.v > 120 AND {devices[2]}.t = 'a'",
        f"SELECT t, b FROM {paths} WHERE v > 20 OR time = 3",
        f"SELECT v FROM {paths} WHERE t = 'a' OR b = true",
        f"SELECT * FROM {one} LIMIT 3 OFFSET 5",
        f"SELECT * FROM {paths} LIMIT 3 OFFSET 5",
        f"SELECT b FROM {paths} WHERE time >= 3 LIMIT 2 OFFSET 1",
        f"SELECT t FROM {one} WHERE v >= 9 LIMIT 4 OFFSET 2",
        f"SELECT v FROM {one} WHERE v > 1000",
        f"SELECT * FROM {paths} WHERE time > 30 LIMIT 20 OFFSET 9 GROUP BY DEVICE",
        f"SELECT count(t), sum(v) FROM {one} WHERE v > 5 AND (b = true OR t = 'a')",
        f"SELECT count(v) FROM {paths} WHERE v > 5 GROUP BY([0, 39], 10ms)",
    ]


async def gone(*_):
    raise NoLeader("gone")


@pytest.mark.slow
def test_every_node_returns_the_same_rows(trio, devices):
    """Each group has a copy on two of the three nodes, so each answer is made of other parts."""
    found = at_every_node(trio, statements(devices))
    for text, *each in zip(statements(devices), *found, strict=True):
        assert each[0] == each[1] == each[2], text
    assert {200} == {each[0] for each in found[0]}
    counts = [len(each[2]) for each in found[0]]
    assert [ROWS, 23] == counts[:2]
    assert 0 < min(counts[2:11]), "each condition holds somewhere"


def test_every_node_returns_the_same_columns_without_alignment(trio, devices):
    statement = f"SELECT t, b FROM {', '.join(devices)} WHERE v > 20 LIMIT 3 OFFSET 1 DISABLE ALIGN"
    rows = []
    for node in trio:
        with logged_in(node) as session:
            answer = session.client.executeStatement(request(session, statement))
            assert 200 == code(answer.status)
            rows.append(answer.nonAlignQueryDataSet)
    assert rows[0] == rows[1] == rows[2]


def test_another_member_answers_if_one_fails(trio, devices, monkeypatch):
    original = RemoteFragments.scan_devices
    failing = {trio[1].node.identifier}

    async def some(self, at, asked):
        if at.identifier in failing:
            raise NoLeader("gone")
        return await original(self, at, asked)

    monkeypatch.setattr(RemoteFragments, "scan_devices", some)
    with logged_in(trio[0]) as session:
        assert ROWS == len(ask(session, f"SELECT v FROM {', '.join(devices)}").rows)


def test_a_query_fails_if_no_member_answers(trio, devices, monkeypatch):
    monkeypatch.setattr(RemoteFragments, "scan_devices", gone)
    for node in trio:
        with logged_in(node) as session:
            found = ask(session, f"SELECT v FROM {', '.join(devices)}")
            assert found.code != 200, "one of three groups has no copy on this node"
            assert [] == found.rows


def test_one_call_for_each_database_returns_only_the_needed_rows(trio, devices, monkeypatch):
    came = []
    original = RemoteFragments.scan_devices

    async def note(self, at, asked):
        page = await original(self, at, asked)
        came.append((asked.group, len(page.times), asked.database))
        return page

    monkeypatch.setattr(RemoteFragments, "scan_devices", note)
    for text, most in (
        (f"SELECT * FROM {', '.join(devices)} LIMIT 3 OFFSET 1", 4),
        (f"SELECT b FROM {devices[0]} WHERE v = 10", 1),
        (f"SELECT t FROM {', '.join(devices)} WHERE time > 30 AND time < 35", 2),
    ):
        for node in trio:
            with logged_in(node) as session:
                came.clear()
                assert ask(session, text).rows
                assert len({group for group, _, _ in came}) <= 1, "one of three groups is elsewhere"
                assert len(came) == len({database for _, _, database in came})
                assert all(rows <= most for _, rows, _ in came), (text, came)


def test_a_limit_counts_the_results_of_functions_that_return_fewer_rows(trio, devices):
    for node in trio:
        with current_session(node) as session:
            for number, device in enumerate(devices):
                found = session.rows(f"SELECT top_k(v, 'k'='1') FROM {device} LIMIT 1")
                assert [[ROWS - 1, number * 100 + ROWS - 1]] == found


def test_a_query_that_is_left_open_keeps_nothing_open_on_other_nodes(trio, devices, monkeypatch):
    monkeypatch.setattr(row_scan, "SLICE_ROWS", 7)
    statement = f"SELECT v FROM {', '.join(devices)}"
    for node in trio:
        with logged_in(node) as session:
            first = ask(session, statement, fetch_size=5)
            rows = len(first.rows)
            while fetch(session, first.query_id, fetch_size=5).hasResultSet:
                rows += 5
            assert ROWS == rows
            assert 7 > len(ask(session, statement, fetch_size=5).rows)
            assert not any(each.kept[0] for each in trio)


# -- the calls of nodes of format 13 ---------------------------------------------------------------------------------


def open_rows(node, *series, wanted=1, condition=None, limit=None, header=None, consistency="strong", max_bytes=None):
    """The answer to `openRows`."""
    request = IDL.OpenRowsRequest(
        header=header or struct_of(node.node), series=list(series), wanted=wanted, condition=condition, limit=limit,
        max_rows=10, consistency=consistency, deadline_ms=5_000, requester=7, queryId=1, max_bytes=max_bytes,
    )  # fmt: skip
    with stock("DataExtension", node.data_address) as client:
        return client.openRows(request)


def of(path, data_type=DataType.INT64):
    return IDL.RowsSeries(path=path, dataTypeOrdinal=int(data_type))


def over(position, value_class=ValueClass.LONG, value=1, kind=FilterKind.VALUE):
    return ValueTest(position, DataType.INT64, Compare(CompareOp.EQ, kind, Scalar(value_class, value)))


def test_invalid_requests_are_refused(node, session, database):
    assert 200 == code(session.insert(f"{database}.d", 1, s="1"))
    path = f"{database}.d.s"
    deep = time_test(CompareOp.EQ, 1)
    for _ in range(300):
        deep = AllOf((deep,))
    for words, series, more in (
        ("is INT64", of(path, DataType.TEXT), {}),
        ("99", IDL.RowsSeries(path=path, dataTypeOrdinal=99), {}),
        ("0 wanted", of(path), {"wanted": 0}),
        ("2 wanted of 1", of(path), {"wanted": 2}),
        ("limit of 0", of(path), {"limit": 0}),
        ("limit of 0 bytes", of(path), {"max_bytes": 0}),
        ("series 1 of 1", of(path), {"condition": encode_condition(over(1))}),
        ("LONG constant", of(path), {"condition": encode_condition(over(0, ValueClass.BINARY, b"1"))}),
        ("comparison of a value", of(path), {"condition": encode_condition(over(0, kind=FilterKind.TIME))}),
        ("nests deeper", of(path), {"condition": encode_condition(deep)}),
        ("terms in", of(path), {"condition": encode_condition(AnyOf(()))}),
        ("not one of strong, mid, weak", of(path), {"consistency": "some"}),
        ("header", of(path), {"header": stranger()}),
    ):
        assert words in refused(lambda series=series, more=more: open_rows(node, series, **more)), words
    both = AllOf((AnyOf((over(0), Never())), TimeTest(time_test(CompareOp.GTEQ, 1).test)))
    answer = open_rows(node, of(path), of(f"{database}.d.no"), condition=encode_condition(both))
    assert (0, (1).to_bytes(8, "big"), [(1).to_bytes(8, "big")]) == (answer.reader, answer.time, answer.values)
    assert 0 == node.kept[0]


def test_the_reader_of_an_older_node_stays_within_its_share_of_memory(node, session, database, monkeypatch):
    times, read, counts = struct.pack(">5000q", *range(5_000)), row_scan._Slice.read, []
    assert 200 == code(session.insert_batch(f"{database}.d", ["s"], [int(DataType.INT64)], 5_000, times, times).status)

    async def counting(self, scans):
        found = await read(self, scans)
        counts.extend(len(rows) for own in found for rows in own)
        return found

    monkeypatch.setattr(row_scan._Slice, "read", counting)
    answer = open_rows(node, of(f"{database}.d.s"), max_bytes=1_600)
    with stock("DataExtension", node.data_address) as client:
        while reader := answer.reader:
            asked = IDL.FetchRowsRequest(header=struct_of(node.node), reader=reader, max_rows=500, deadline_ms=5_000)
            answer = client.fetchRows(asked)
    assert max(counts) <= 200
    assert sum(counts) >= 5_000


def test_an_older_node_fetches_its_rows_page_by_page(node, session, database):
    times = struct.pack(">25q", *range(25))
    assert 200 == code(session.insert_batch(f"{database}.d", ["s"], [int(DataType.INT64)], 25, times, times).status)
    answers = [open_rows(node, of(f"{database}.d.s"))]
    with stock("DataExtension", node.data_address) as client:
        while reader := answers[-1].reader:
            asked = IDL.FetchRowsRequest(header=struct_of(node.node), reader=reader, max_rows=10, deadline_ms=5_000)
            answers.append(client.fetchRows(asked))
    assert [times[:80], times[80:160], times[160:]] == [answer.values[0] for answer in answers]


def test_a_row_with_only_the_tested_value_is_left_out(node, session, database):
    device = f"{database}.d"
    for time, values in enumerate([{"s": "5", "t": "1"}, {"t": "1"}, {"s": "6", "t": "2"}, {"s": "7", "t": "1"}]):
        assert 200 == code(session.insert(device, time, **values))
    assert [0, 3] == [row[0] for row in ask(session, f"SELECT s FROM {device} WHERE t = 1").rows]
    answer = open_rows(node, of(f"{device}.s"), of(f"{device}.t"), condition=encode_condition(over(1)), limit=2)
    assert struct.pack(">2q", 0, 3) == answer.time
