"""What today's official clients of Apache IoTDB ask of a node, as they ask it."""

import socket
import struct

import pytest

from iotdb_cluster.protocol.wire.structs_v3 import INTERFACE
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.requests.statements import executor
from iotdb_cluster.types.dialect import ClientProtocol
from iotdb_cluster.types.schema import LogicalType
from tests.nodes.arguments import anything
from tests.nodes.current_client import (
    BOOLEAN,
    DOUBLE,
    FLOAT,
    IDL,
    INT32,
    INT64,
    TEXT,
    V0_13,
    V1,
    CurrentSession,
    connected,
    current_session,
    open_session,
    packed,
    packed_value,
    rows_of,
)
from tests.nodes.rig import IP, PROTOCOLS, free_ports, logged_in, one_node, wait_for

LEAST_TIME = -(1 << 63)


@pytest.fixture
def current(node):
    with current_session(node) as session:
        yield session


def code(answer):
    """The number of a status, or of the status in an answer."""
    return getattr(answer, "status", answer).code


# -- sessions --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_clients_of_2020_and_of_today_are_served_side_by_side(node, new_name, protocol):
    name = new_name()
    with logged_in(node) as old, current_session(node, protocol) as new:
        assert 200 == old.insert(f"{name}.d", 1, s="1.5").statusType.code
        assert 200 == code(new.insert(f"{name}.d", 2, s=(DOUBLE, 2.5)))
        assert [[1, 1.5], [2, 2.5]] == new.rows(f"SELECT s FROM {name}.d")


def test_an_answer_to_a_login_has_what_every_client_looks_at(node):
    with connected(node) as client:
        answer = open_session(client)
        assert (200, 2) == (code(answer), answer.serverProtocolVersion)
        assert {"timestamp_precision": "ms"} == answer.configuration
        assert client.requestStatementId(answer.sessionId) > 0
        assert "Asia/Tokyo" == client.getTimeZone(answer.sessionId).timeZone
        assert "ms" == client.getProperties().timestampPrecision


@pytest.mark.parametrize("zone", ["+0800", "+08:00", "Z", "UTC", "GMT+8", "Asia/Shanghai", "", None])
def test_a_login_names_its_time_zone_in_many_ways(node, zone):
    with connected(node) as client:
        assert 200 == code(open_session(client, zoneId=zone))


def test_the_health_check_of_emqx_is_a_row_of_nothing_that_is_not_written(current):
    row = IDL.TSInsertRecordReq(sessionId=0, prefixPath="", measurements=[], values=b"", timestamp=1, isAligned=False)
    assert 200 == code(current.client.testInsertRecord(row))


def test_what_is_no_time_zone_is_refused_and_the_session_goes_on(current):
    refused = current.client.setTimeZone(IDL.TSSetTimeZoneReq(sessionId=0, timeZone="Moon/Base"))
    assert (703, True) == (code(refused), "Moon/Base" in refused.message)
    assert "Asia/Tokyo" == current.client.getTimeZone(0).timeZone


def test_the_table_model_is_refused_with_205_and_the_way_out(node):
    with connected(node) as client:
        answer = open_session(client, {"sql_dialect": "table"})
        assert (205, -1) == (code(answer), answer.sessionId)
        assert "sql_dialect=tree" in answer.status.message
        assert "line protocol" in answer.status.message


@pytest.mark.parametrize(("configuration", "expected"), [(V1, (801, 802)), (V0_13, (600, 601)), ({}, (801, 802))])
def test_who_goes_on_after_a_refused_login_is_refused_everything(node, configuration, expected):
    """The clients of 0.13 and of Go do not look at the answer."""
    wrong_login, not_logged_in = expected
    service = next(
        dispatcher._service
        for dialect, dispatcher in node._process._servers[-1]._dispatcher._dispatchers.items()
        if dialect is (ClientProtocol.V0_13 if configuration is V0_13 else ClientProtocol.V1)
    )
    methods = INTERFACE.services["IClientRPCService"].methods
    assert set(methods) == set(service.methods)
    with connected(node) as client:
        assert wrong_login == code(open_session(client, configuration, password="guessed"))
        for name, method in methods.items():
            if service.methods[name].access.value == "session":
                answer = getattr(client, name)(*[anything(field.type, IDL) for field in method.args.fields])
                assert not_logged_in == code(answer), name
                assert getattr(answer, "status", answer).message, name


def test_a_session_belongs_to_its_connection_whatever_numbers_are_sent(node, current):
    """Python's client 2.0 puts the number of the statement where that of the session belongs."""
    answer = open_session(current.client)
    with logged_in(node) as stranger:
        stranger.id = answer.sessionId
        assert 601 == stranger.insert("root.never.d", 1, s="1").statusType.code
    assert [] == current.rows("SHOW DEVICES root.never.**")


def test_a_session_ends_with_its_connection(tmp_path):
    with one_node(tmp_path) as node:
        sessions = node._process._servers[-1]._dispatcher._dispatchers[ClientProtocol.V1]._service.admit.args[0]
        with current_session(node) as session:
            open_session(session.client)
            assert 1 == len(sessions), "a second login takes the place of the first"
        wait_for(lambda: not len(sessions), "the session has ended")


def test_rpc_port_serves_clients_too_and_they_are_sent_there(tmp_path):
    (port,) = free_ports(1)
    with one_node(tmp_path, rpc_port=port) as node:
        node.client_address = (IP, port)
        with current_session(node) as session, logged_in(node) as old:
            assert 200 == old.answer.status.statusType.code
            assert [[b"Running", IP.encode(), port]] == [row[1:4] for row in session.rows("SHOW DATANODES")]
            assert port == node.report().rpc_port


def test_a_node_does_without_an_rpc_port_that_another_program_has(tmp_path):
    with socket.socket() as other:
        other.bind((IP, 0))
        other.listen()
        with one_node(tmp_path, rpc_port=other.getsockname()[1]) as node, current_session(node) as session:
            assert [node.client_address[1]] == [row[3] for row in session.rows("SHOW DATANODES")]


# -- rows ------------------------------------------------------------------------------------------------------------


def test_every_type_comes_back_as_it_was_written(current, new_name):
    device = f"{new_name()}.d"
    values = {
        "b": (BOOLEAN, True),
        "i": (INT32, -7),
        "l": (INT64, 1 << 40),
        "f": (FLOAT, 1.5),
        "x": (DOUBLE, 2.25),
        "t": (TEXT, "hé".encode()),
    }
    assert 200 == code(current.insert(device, -5, **values))
    assert 200 == code(current.insert(device, 5, i=(INT32, 8)))
    first, second = current.rows(f"SELECT b, i, l, f, x, t, i FROM {device}")
    assert [-5, True, -7, 1 << 40, 1.5, 2.25, "hé".encode(), -7] == first
    assert [5, None, 8, None, None, None, None, 8] == second


LOGICAL = {
    "at": (LogicalType.TIMESTAMP, INT64, 1_700_000_000_000),
    "day": (LogicalType.DATE, INT32, 20240229),
    "raw": (LogicalType.BLOB, TEXT, b"\xff\x00\xfe"),
    "word": (LogicalType.STRING, TEXT, b"x"),
}


@pytest.mark.parametrize("way", ["row", "tablet", "created"])
def test_further_types_are_told_by_name_and_come_as_what_they_are_stored_as(node, current, new_name, way):
    device = f"{new_name()}.d"
    if way == "created":
        for name, (kind, _, _) in LOGICAL.items():
            request = IDL.TSCreateTimeseriesReq(
                sessionId=0, path=f"{device}.{name}", dataType=kind, encoding=0, compressor=1
            )
            assert [200, 503] == [code(current.client.createTimeseries(request)) for _ in range(2)]
    kinds = [kind for kind, _, _ in LOGICAL.values()]
    values = [packed(stored, value) for _, stored, value in LOGICAL.values()]
    if way == "tablet":
        assert 200 == code(current.insert_tablet(device, list(LOGICAL), kinds, [1], b"".join(values)))
    else:
        row = b"".join(bytes((kind,)) + value for kind, value in zip(kinds, values, strict=True))
        assert 200 == code(current.insert_packed(device, 1, list(LOGICAL), row))
    query = f"SELECT at, day, raw, word FROM {device}"
    assert [[1, *(value for _, _, value in LOGICAL.values())]] == current.rows(query)
    assert ["DATE", "INT64"] == current.run(f"SELECT last_value(day), count(day) FROM {device}").dataTypeList
    assert ["TIMESTAMP", "DATE", "BLOB", "STRING"] == current.run(query).dataTypeList
    assert {b"TIMESTAMP", b"DATE", b"BLOB", b"STRING"} == {
        row[3] for row in current.rows(f"SHOW TIMESERIES {device}.*")
    }
    with current_session(node, configuration=V0_13) as old:
        assert ["INT64", "TEXT"] == old.run(f"SELECT at, raw FROM {device}").dataTypeList


def test_a_series_that_was_deleted_gets_its_type_again(current, new_name):
    device = f"{new_name()}.d"
    row = bytes((LogicalType.DATE,)) + packed(INT32, 20240229)
    for _ in range(2):
        assert 200 == code(current.insert_packed(device, 1, ["day"], row))
        assert ["DATE"] == current.run(f"SELECT day FROM {device}").dataTypeList
        assert 200 == code(current.client.deleteTimeseries(0, [f"{device}.day"]))


@pytest.mark.parametrize("rows", [7, 8, 16])
def test_empty_cells_of_a_tablet_are_no_points(current, new_name, rows):
    """A bitmap has a byte more than it needs, and Java leaves the bits beyond the rows set."""
    device = f"{new_name()}.d"
    numbers = struct.pack(f">{rows}i", *range(rows))
    texts = b"".join(packed(TEXT, b"x") for _ in range(rows))
    beyond = ((1 << (8 * (rows // 8 + 1))) - (1 << rows) | 0b10).to_bytes(rows // 8 + 1, "little")
    answer = current.insert_tablet(
        device, ["i", "t"], [INT32, TEXT], range(rows), numbers + texts + b"\x01" + beyond + b"\x00"
    )
    assert 200 == code(answer)
    expected = [[row, None if row == 1 else row, b"x"] for row in range(rows)]
    assert expected == current.rows(f"SELECT i, t FROM {device}")


@pytest.mark.parametrize("spare", [b"", b"\x00", b"\xff"], ids=["Node.js", "Python", "Java"])
@pytest.mark.parametrize("bitmaps", [(b"\x02", b"\x00"), (b"\x01", b"\x01"), (None, b"\x80"), (b"\x01", None)])
def test_the_bitmaps_of_eight_rows_may_lack_the_spare_byte(current, new_name, bitmaps, spare):
    device = f"{new_name()}.d"
    flagged = b"".join(b"\x00" if bitmap is None else b"\x01" + bitmap + spare for bitmap in (*bitmaps, None))
    values = struct.pack(">8i", *range(8)) * 3 + flagged
    assert 200 == code(current.insert_tablet(device, ["a", "b", "c"], [INT32] * 3, range(8), values))
    expected = [
        [row, *(None if bitmap and bitmap[0] >> row & 1 else row for bitmap in bitmaps), row] for row in range(8)
    ]
    assert expected == current.rows(f"SELECT a, b, c FROM {device}")


def test_texts_become_values_of_their_series_and_numbers_double_series(current, new_name):
    device = f"{new_name()}.d"
    current.insert(device, 1, i=(INT32, 1))
    request = IDL.TSInsertStringRecordReq(
        sessionId=0,
        prefixPath=device,
        measurements=["i", "n", "b", "t", "q"],
        values=["2", "21", "true", "no quotes", "'quotes'"],
        timestamp=2,
    )
    assert 200 == code(current.client.insertStringRecord(request))
    assert [[2, 2, 21.0, True, b"no quotes", b"quotes"]] == current.rows(
        f"SELECT i, n, b, t, q FROM {device} WHERE time = 2"
    )


def test_of_rows_of_many_devices_those_that_can_be_written_are(current, new_name):
    name = new_name()
    current.insert(f"{name}.b", 1, s=(BOOLEAN, True))
    answer = current.client.insertRecords(
        IDL.TSInsertRecordsReq(
            sessionId=0,
            prefixPaths=[f"{name}.a", f"{name}.b", f"{name}..c", f"{name}.d"],
            measurementsList=[["s"]] * 4,
            valuesList=[packed_value(INT32, number) for number in range(4)],
            timestamps=[2] * 4,
        )
    )
    assert (302, [200, 200]) == (code(answer), [each.code for each in (answer.subStatus[0], answer.subStatus[3])])
    assert 509 == answer.subStatus[2].code
    assert all(each.code not in (200, 400) and each.message for each in answer.subStatus[1:3])
    assert [[2, 0, None, 3]] == current.rows(f"SELECT s FROM {name}.a, {name}.b, {name}.d WHERE time = 2")


def records(rows):
    """The request of `insertRecords` for rows of a device, a time and values."""
    return IDL.TSInsertRecordsReq(
        sessionId=0,
        prefixPaths=[device for device, _, _ in rows],
        measurementsList=[list(values) for _, _, values in rows],
        valuesList=[b"".join(packed_value(*value) for value in values.values()) for _, _, values in rows],
        timestamps=[time for _, time, _ in rows],
    )


def test_values_of_another_type_are_converted_or_refused_alone_as_in_iotdb(current, new_name):
    """Recorded from Apache IoTDB 2.0.1."""
    device = f"{new_name()}.d"
    current.insert(device, 0, wide=(DOUBLE, 0.5), text=(TEXT, b"x"))
    rows = [
        (device, 1, {"wide": (INT32, 1), "text": (INT32, 1), "new": (INT32, 1)}),
        (device, 2, {"text": (INT32, 2)}),
        (device, 3, {"wide": (FLOAT, 3.5), "new": (DOUBLE, 3.5)}),
        (device, 4, {"wide": (INT64, 4)}),
    ]
    answer = current.client.insertRecords(records(rows))
    assert (302, [507, 507, 507, 200]) == (code(answer), [each.code for each in answer.subStatus])
    assert f"{device}.text is TEXT: a value of type INT32 does not fit" == answer.subStatus[0].message
    assert 507 == code(current.insert(device, 5, wide=(INT64, 5), text=(BOOLEAN, True)))
    tablet = struct.pack(">2i2i", 6, 7, 6, 7)
    assert 507 == code(current.insert_tablet(device, ["wide", "text"], [INT32, INT32], [6, 7], tablet))
    texts = IDL.TSInsertStringRecordReq(
        sessionId=0, prefixPath=device, measurements=["new", "wide"], values=["8.5", "8.5"], timestamp=8
    )
    assert 507 == code(current.client.insertStringRecord(texts))
    expected = [[0, 0.5, b"x", None], [1, 1.0, None, 1], [3, 3.5, None, None]]
    expected += [[time, value, None, None] for time, value in ((4, 4.0), (5, 5.0), (6, 6.0), (7, 7.0), (8, 8.5))]
    assert expected == current.rows(f"SELECT wide, text, new FROM {device}")


def test_a_refused_write_is_never_400_for_a_client_that_hides_its_version(node, new_name):
    """Go's client says neither its version nor its dialect, and takes 400 for success."""
    with connected(node) as client:
        assert 200 == code(open_session(client, {}))
        session = CurrentSession(client)
        device = f"{new_name()}.d"
        session.insert(device, 1, s=(BOOLEAN, True))
        assert code(session.insert(device, 2, s=(INT32, 1))) not in (200, 400)


@pytest.mark.parametrize(
    ("names", "values"),
    [
        (["a"], b""),
        (["a"], b"\x01\x00"),
        (["a"], b"\x4d\x00\x00\x00\x01"),
        (["a"], b"\x05\xff\xff\xff\xff"),
        (["a"], b"\x05\x7f\xff\xff\xff"),
        (["a"], packed_value(INT32, 1) * 2),
        (["a", "a"], packed_value(INT32, 1) * 2),
        (["a", "b"], packed_value(INT32, 1)),
    ],
)
def test_a_row_whose_bytes_make_no_sense_is_refused_in_words_and_the_session_goes_on(current, new_name, names, values):
    device = f"{new_name()}.d"
    answer = current.insert_packed(device, 1, names, values)
    assert code(answer) not in (200, 400)
    assert answer.message
    assert [] == current.rows(f"SHOW TIMESERIES {device}.*")


@pytest.mark.parametrize(
    "change",
    [
        {"size": -1},
        {"size": 1 << 30},
        {"size": 3},
        {"types": [1]},
        {"types": [1, 77]},
        {"values": b""},
        {"values": bytes(16) + b"\x01\x00"},
        {"values": bytes(16) + b"\x02\x00\x00"},
        {"values": bytes(16) + b"\x00\x00\x00"},
        {"timestamps": b""},
        {"measurements": ["a", "a"]},
        {"isCompressed": True},
    ],
)
def test_a_tablet_whose_parts_do_not_fit_is_refused_in_words(current, new_name, change):
    device = f"{new_name()}.d"
    good = {"measurements": ["a", "b"], "types": [1, 1], "size": 2, "values": bytes(16), "timestamps": bytes(16)}
    answer = current.client.insertTablet(IDL.TSInsertTabletReq(sessionId=0, prefixPath=device, **{**good, **change}))
    assert code(answer) not in (200, 400)
    assert answer.message
    assert [] == current.rows(f"SHOW TIMESERIES {device}.*")


# -- schema and deletes ----------------------------------------------------------------------------------------------


def test_databases_and_series_are_made_once(current, new_name):
    name = new_name()
    assert [200, 501] == [code(current.client.setStorageGroup(0, name)) for _ in range(2)]
    request = IDL.TSCreateTimeseriesReq(sessionId=0, path=f"{name}.d.s", dataType=INT32, encoding=8, compressor=7)
    assert [200, 503] == [code(current.client.createTimeseries(request)) for _ in range(2)]
    request.path = f"{name}.d"
    assert 506 == code(current.client.createTimeseries(request))
    assert [[f"{name}.d.s".encode(), None, name.encode(), b"INT32", b"GORILLA", b"LZ4"]] == [
        row[:6] for row in current.rows(f"SHOW TIMESERIES {name}.d.s")
    ]
    assert [508, 200] == [code(current.client.deleteStorageGroups(0, [path])) for path in (f"{name}x", name)]


def test_a_pattern_deletes_exactly_what_it_names(current, new_name):
    name = new_name()
    for device in (f"{name}.d", f"{name}.d.e"):
        for time in (1, 2, 3):
            current.insert(device, time, s=(INT32, time))
    counts = f"SELECT count(s) FROM {name}.d, {name}.d.e"
    for pattern in (f"{name}.d", f"{name}.*", f"{name}.d.nope"):
        assert "matches no series" in current.delete(LEAST_TIME, 9, pattern).message
        assert [[3, 3]] == current.rows(counts)
    assert 200 == code(current.delete(2, 2, f"{name}.d.*"))
    assert [[2, 3]] == current.rows(counts)
    assert 200 == code(current.delete(LEAST_TIME, 1, f"{name}.**"))
    assert [[1, 2]] == current.rows(counts)
    assert [508, 200] == [code(current.client.deleteTimeseries(0, [path])) for path in (f"{name}.d", f"{name}.d.*")]
    assert [[f"{name}.d.e".encode()]] == [row[:1] for row in current.rows(f"SHOW DEVICES {name}.**")]


def test_alias_tags_and_attributes_are_kept_and_shown(current, new_name):
    device = f"{new_name()}.d"
    request = IDL.TSCreateTimeseriesReq(
        sessionId=0,
        path=f"{device}.s",
        dataType=INT32,
        encoding=0,
        compressor=1,
        measurementAlias="speed",
        tags={"unit": "m/s"},
        attributes={"made": "here"},
    )
    assert 200 == code(current.client.createTimeseries(request))
    (row,) = current.rows(f"SHOW TIMESERIES {device}.s")
    assert (b"speed", b'{"unit":"m/s"}', b'{"made":"here"}') == (row[1], row[6], row[7])


def test_devices_say_whether_they_are_aligned(current, new_name):
    name = new_name()
    created = IDL.TSCreateAlignedTimeseriesReq(
        sessionId=0,
        prefixPath=f"{name}.made",
        measurements=["a", "b"],
        dataTypes=[INT32, LogicalType.STRING],
        encodings=[0, 0],
        compressors=[1, 1],
    )
    assert 200 == code(current.client.createAlignedTimeseries(created))
    written = IDL.TSInsertRecordReq(
        sessionId=0,
        prefixPath=f"{name}.written",
        measurements=["a"],
        values=packed_value(INT32, 1),
        timestamp=1,
        isAligned=True,
    )
    assert 200 == code(current.client.insertRecord(written))
    assert 200 == code(current.insert(f"{name}.plain", 1, a=(INT32, 1)))
    found = {row[0].decode().rpartition(".")[2]: row[1] for row in current.rows(f"SHOW DEVICES {name}.**")}
    assert {"made": b"true", "written": b"true", "plain": b"false"} == found


def test_an_ignored_dead_band_gives_a_warning(current):
    band = {"loss": "sdt", "compdev": "2"}
    one = IDL.TSCreateTimeseriesReq(sessionId=0, path="root.band.d.a", dataType=4, encoding=0, compressor=0, props=band)
    several = IDL.TSCreateMultiTimeseriesReq(
        sessionId=0,
        paths=["root.band.d.b", "root.band.d.c"],
        dataTypes=[4, 4],
        encodings=[0, 0],
        compressors=[0, 0],
        propsList=[{"max_point_number": "3"}, band],
    )
    batch = IDL.TSExecuteBatchStatementReq(sessionId=0, statements=["CREATE TIMESERIES root.band.d.e DOUBLE LOSS=SDT"])
    answers = {
        "a": current.client.createTimeseries(one),
        "c": current.client.createMultiTimeseries(several),
        "e": current.client.executeBatchStatement(batch),
    }
    for name, answer in answers.items():
        assert 200 == code(answer)
        assert f"the dead band of root.band.d.{name} was ignored" in answer.message


def test_templates_are_refused_in_words(current):
    answer = current.client.createSchemaTemplate(IDL.TSTemplateReq(sessionId=0))
    assert (300, True) == (code(answer), "not supported" in answer.message)
    assert "CREATE ALIGNED TIMESERIES" in answer.message


# -- queries ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("query", "fetch"), [("executeQueryStatementV2", "fetchResultsV2")])
def test_blocks_come_page_by_page_up_to_one_that_says_it_is_the_last(current, new_name, query, fetch):
    device = f"{new_name()}.d"
    current.insert_tablet(device, ["i"], [INT32], range(25), struct.pack(">25i", *range(25)))
    page = current.run(f"SELECT i FROM {device}", fetch_size=10, method=query)
    pages = [page]
    while page.moreData:
        page = current.fetch(pages[0].queryId, fetch_size=10, method=fetch)
        pages.append(page)
    assert 3 == len(pages)
    again = current.fetch(pages[0].queryId, method=fetch)
    assert (714, False) == (code(again), again.hasResultSet)


def test_data_sets_come_page_by_page_up_to_an_empty_one(current, new_name):
    device = f"{new_name()}.d"
    current.insert_tablet(device, ["i"], [INT32], range(15), struct.pack(">15i", *range(15)))
    first = current.run(f"SELECT i FROM {device}", fetch_size=10, method="executeQueryStatement")
    assert (80, None) == (len(first.queryDataSet.time), first.queryResult)
    sizes = []
    while (page := current.fetch(first.queryId, fetch_size=10, method="fetchResults")).hasResultSet:
        sizes.append(len(page.queryDataSet.time))
    assert [40] == sizes


def test_a_fetch_size_of_nothing_is_the_default(current, new_name):
    device = f"{new_name()}.d"
    current.insert(device, 1, s=(INT32, 1))
    assert 1 == len(current.run(f"SELECT s FROM {device}", fetch_size=0).queryResult)


def test_series_are_read_by_their_paths(current, new_name):
    device = f"{new_name()}.d"
    for time in (1, 2, 3):
        current.insert(device, time, a=(INT32, time), b=(DOUBLE, time / 2))
    series = [f"{device}.a", f"{device}.b"]
    raw = current.client.executeRawDataQueryV2(
        IDL.TSRawDataQueryReq(sessionId=0, paths=series, startTime=2, endTime=3, statementId=1)
    )
    assert series == raw.columns
    assert ["INT32", "DOUBLE"] == raw.dataTypeList
    last = current.client.executeLastDataQueryV2(
        IDL.TSLastDataQueryReq(sessionId=0, paths=series, time=3, statementId=1)
    )
    assert (["Timeseries", "Value", "DataType"], False) == (last.columns, last.ignoreTimeStamp)
    averages = current.client.executeAggregationQueryV2(
        IDL.TSAggregationQueryReq(sessionId=0, statementId=1, paths=series, aggregations=[0, 1])
    )
    assert [f"COUNT({device}.a)", f"AVG({device}.b)"] == averages.columns
    windows = current.client.executeAggregationQueryV2(
        IDL.TSAggregationQueryReq(
            sessionId=0,
            statementId=1,
            paths=series,
            aggregations=[0, 1],
            startTime=1,
            endTime=4,
            interval=2,
            slidingStep=1,
        )
    )
    assert [[1, 2, 0.75], [2, 2, 1.25], [3, 1, 1.5]] == [row for block in windows.queryResult for row in rows_of(block)]


def test_further_aggregations_the_encoding_camel_and_the_newest_points_below_a_prefix(current, new_name):
    name = new_name()
    request = IDL.TSCreateTimeseriesReq(sessionId=0, path=f"{name}.d.s", dataType=DOUBLE, encoding=14, compressor=7)
    assert 200 == code(current.client.createTimeseries(request))
    assert 200 == code(current.run(f"CREATE TIMESERIES {name}.e.s DOUBLE encoding=CAMEL"))
    assert [200, 200] == [code(current.insert(f"{name}.d", time, s=(DOUBLE, 3.0 - 2 * time))) for time in (1, 3)]

    def aggregated(*numbers):
        paths = [f"{name}.d.s"] * len(numbers)
        request = IDL.TSAggregationQueryReq(sessionId=0, statementId=1, paths=paths, aggregations=numbers)
        return current.client.executeAggregationQueryV2(request)

    assert [-3, 2, 4] == rows_of(aggregated(9, 11, 18).queryResult[0])[0][1:]
    assert [701, 701, 300] == [code(aggregated(number)) for number in (10, 20, 22)]
    request = IDL.TSFastLastDataQueryForOnePrefixPathReq(sessionId=0, statementId=1, prefixes=name.split("."))
    (block,) = current.client.executeFastLastDataQueryForOnePrefixPath(request).queryResult
    assert [[3, f"{name}.d.s".encode(), b"-3.0", b"DOUBLE"]] == rows_of(block)


def test_statements_in_a_batch_are_judged_one_by_one(current, new_name):
    name = new_name()
    statements = [f"CREATE DATABASE {name}", "nonsense", f"CREATE DATABASE {name}"]
    answer = current.client.executeBatchStatement(IDL.TSExecuteBatchStatementReq(sessionId=0, statements=statements))
    assert (302, [200, 700, 501]) == (code(answer), [each.code for each in answer.subStatus])


def test_rows_of_a_batch_are_judged_one_by_one(current, new_name):
    device = f"{new_name()}.d"
    statements = [
        f"INSERT INTO {device}(time, s, t) VALUES (1, 21, 'on'), (2, 21.5, null)",
        f"INSERT INTO {device}(time, s) VALUES (3, 'warm')",
        f"INSERT INTO {device}(time, s) VALUES (3, 22)",
        f"DELETE FROM {device}.s WHERE time = 2",
        f"INSERT INTO {device}(time, t) VALUES (3, 'off')",
    ]
    answer = current.client.executeBatchStatement(IDL.TSExecuteBatchStatementReq(sessionId=0, statements=statements))
    assert [200, 507, 200, 200, 200] == [each.code for each in answer.subStatus]
    assert [[1, 21, b"on"], [3, 22, b"off"]] == current.rows(f"SELECT s, t FROM {device}")


@pytest.mark.parametrize(("configuration", "column"), [(V1, "Database"), (V0_13, "storage group")])
def test_columns_of_show_have_the_names_that_a_version_looks_for(node, new_name, configuration, column):
    with connected(node) as client:
        open_session(client, configuration)
        assert column == CurrentSession(client).run("SHOW DATABASES").columns[0]


# -- several nodes ---------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.long
def test_a_client_is_sent_to_the_leader_of_its_device_and_python_is_not(trio, new_name):
    """What was written is written. Python's client would fail for ever once the node that it was sent to has died."""
    device = f"{new_name()}.d"
    by_port = {node.client_address[1]: node for node in trio}
    redirects = []
    for node in trio:
        with current_session(node) as session:
            redirects.append(session.insert(device, 1, s=(INT32, 1)).redirectNode)
            rows = IDL.TSInsertRecordsReq(
                sessionId=0,
                prefixPaths=[device, device],
                measurementsList=[["s"], ["s"]],
                valuesList=[packed_value(INT32, 2)] * 2,
                timestamps=[2, 3],
            )
            answer = session.client.insertRecords(rows)
            if redirects[-1] is None:
                assert (200, None) == (code(answer), answer.subStatus)
            else:
                assert (400, [redirects[-1]] * 2) == (code(answer), [each.redirectNode for each in answer.subStatus])
            session.client.setTimeZone(IDL.TSSetTimeZoneReq(sessionId=0, timeZone="Z"))
            assert session.insert(device, 1, s=(INT32, 1)).redirectNode is None
    assert 1 == redirects.count(None)
    (leader,) = {each.port for each in redirects if each is not None}
    assert by_port[leader] is trio[redirects.index(None)]


@pytest.mark.slow
def test_each_row_is_sent_to_the_leader_of_its_own_database(trio, new_name):
    groups = [new_name() for _ in range(6)]
    devices = [f"{group}.{name}" for name in "bab" for group in groups]
    for node in trio:
        with current_session(node) as session:
            alone = [session.insert(device, 1, s=(INT32, 1)).redirectNode for device in devices]
            count = len(devices)
            rows = IDL.TSInsertRecordsReq(0, devices, [["s"]] * count, [packed_value(INT32, 2)] * count, [2] * count)
            parts = session.client.insertRecords(rows).subStatus
            assert alone == ([each.redirectNode for each in parts] if parts else [None] * count)


@pytest.mark.parametrize(("count", "codes"), [(16, [200, 400, 400]), (17, [200, 200, 200])])
def test_a_request_with_many_devices_is_not_redirected(trio, new_name, count, codes):
    database, found = new_name(), []
    devices = [f"{database}.d{number}" for number in range(count)]
    with logged_in(trio[0]) as plain:
        plain.set_storage_group(database)
    for node in trio:
        with current_session(node) as session:
            rows = IDL.TSInsertRecordsReq(0, devices, [["s"]] * count, [packed_value(INT32, 2)] * count, [2] * count)
            found.append(code(session.client.insertRecords(rows)))
    assert codes == sorted(found)


def test_a_client_that_names_no_version_is_not_redirected(trio, new_name):
    """The clients of Go and Rust name none. Go's ignores redirects; Rust's takes their code for an error."""
    device = f"{new_name()}.d"
    for node in trio:
        with connected(node) as client:
            open_session(client, {})
            rows = IDL.TSInsertRecordsReq(
                sessionId=0,
                prefixPaths=[device],
                measurementsList=[["s"]],
                valuesList=[packed_value(INT32, 2)],
                timestamps=[2],
            )
            assert 200 == code(client.insertRecords(rows))


def test_show_datanodes_names_every_node_and_where_clients_reach_it(trio):
    with current_session(trio[0]) as session:
        rows = session.rows("SHOW DATANODES")
    assert {(b"Running", node.client_address[1]) for node in trio} == {(row[1], row[3]) for row in rows}


def test_show_available_urls_gives_the_addresses_for_a_failover(trio):
    with current_session(trio[0]) as session:
        assert ["RpcAddress", "RpcPort"] == list(session.run("SHOW AVAILABLE URLS").columns)
        rows = session.rows("SHOW AVAILABLE URLS")
    assert sorted([IP.encode(), node.client_address[1]] for node in trio) == sorted(rows)


@pytest.mark.parametrize("series", ["ALIGNED TIMESERIES {}.d(s DOUBLE)", "TIMESERIES {}.d.s DOUBLE TAGS(hall=x)"])
def test_the_first_series_of_a_database_is_created_through_every_node(trio, new_name, series):
    for node in [*trio] * 4:
        with current_session(node) as session:
            status = session.run(f"CREATE {series.format(new_name())}").status
            assert 200 == status.code, status.message


def test_a_query_has_the_timeout_of_its_request(trio, monkeypatch):
    found = []

    def noted(*given, **more):
        found.append(given[-1])
        return QueryContext(*given, **more)

    monkeypatch.setattr(executor, "QueryContext", noted)
    with current_session(trio[0]) as session:
        request = IDL.TSExecuteStatementReq(sessionId=0, statement="SHOW VERSION", statementId=1, timeout=5_000)
        assert 200 == session.client.executeQueryStatementV2(request).status.code
    assert [5_000] == found


def test_show_cluster_names_every_node(trio):
    with current_session(trio[0]) as session:
        data_nodes, rows = session.rows("SHOW DATANODES"), session.rows("SHOW CLUSTER")
    assert [[row[0], b"DataNode", *row[1:3]] for row in data_nodes] == [row[:4] for row in rows]
