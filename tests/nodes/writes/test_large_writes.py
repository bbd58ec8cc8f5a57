"""Rows with too many fields are refused on every way in, and many small values are written in steps."""

import struct
from dataclasses import replace

import numpy as np
import pytest

from iotdb_cluster.apps.line_protocol.parser import parse
from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables import mixed_rows
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.wire.limits import Limits
from iotdb_cluster.server.requests.ingest import layout, router, steps
from iotdb_cluster.server.services.v2020 import tablets, values
from iotdb_cluster.types import write_limits
from iotdb_cluster.types.schema import DataType
from tests.client.internal import internal
from tests.nodes.current_client import DOUBLE, TEXT, current_session, packed, packed_value
from tests.nodes.current_client import IDL as CURRENT
from tests.nodes.rig import IDL, LoggedIn, code, said, stock
from tests.nodes.writes.test_bad_blocks import records
from tests.nodes.writes.test_many_databases import entries
from tests.storage.timeseries.timeseries_model import block, sparse_block

T = 1_700_000_000_000
LIMIT = 5
NAMES = [f"s{number}" for number in range(LIMIT + 1)]
REFUSAL = f"more than {LIMIT} fields"


@pytest.fixture
def low_limit(monkeypatch):
    for module in (write_limits, layout, values):
        monkeypatch.setattr(module, "ROW_FIELDS_MAX", LIMIT)


@pytest.fixture
def small_steps(monkeypatch):
    monkeypatch.setattr(steps, "STEP_COST", 1_000)
    monkeypatch.setattr(tablets, "STEP_COST", 1_000)


def insert_batch(session, device, names, types, times, columns):
    return session.insert_batch(device, names, types, len(times), struct.pack(f">{len(times)}q", *times), columns)


def rows_of(node, sql):
    with Session([node.client_address]) as session:
        return [tuple(row) for row in session.query(sql)]


def test_current_clients_cannot_write_too_many_fields(node, new_name, low_limit):
    database = new_name()
    device, count = f"{database}.d", len(NAMES)
    texts = CURRENT.TSInsertStringRecordReq(
        sessionId=0, prefixPath=device, measurements=NAMES, values=["1"] * count, timestamp=T
    )
    with current_session(node) as session:
        for status in (
            session.insert_packed(device, T, NAMES, packed_value(DOUBLE, 1) * count),
            session.insert_tablet(device, NAMES, [DOUBLE] * count, [T], packed(DOUBLE, 1) * count),
            session.client.insertStringRecord(texts),
        ):
            assert REFUSAL in str(status)
        assert (database,) not in [row[:1] for row in rows_of(node, "SHOW DATABASES")]
        rows = [(device, T, dict.fromkeys(NAMES, 1.0)), (device, T + 1, dict.fromkeys(NAMES[:LIMIT], 2.0))]
        refused, written = session.client.insertRecords(records(rows)).subStatus
    assert (True, 200) == (REFUSAL in refused.message, written.code)
    assert [(T + 1, *[2.0] * LIMIT)] == rows_of(node, f"SELECT * FROM {device}")


def test_old_clients_and_our_own_cannot_write_too_many_fields(node, session, new_name, low_limit):
    database = new_name()
    device, count = f"{database}.d", len(NAMES)
    row = device, T, NAMES, ["1"] * count
    assert REFUSAL in said(session.insert_row(*row))[1]
    assert REFUSAL in said(session.insert_rows(row).statusList[0])[1]
    assert REFUSAL in str(insert_batch(session, device, NAMES, [DOUBLE] * count, [T], packed(DOUBLE, 1) * count))
    for block_of in (block, sparse_block):
        plan = block_of(database, [(device, T, {(name, DataType.INT32): 1 for name in NAMES})])
        with stock("ClientExtension", node.client_address) as client:
            request = IDL.InsertBlocksRequest(sessionId=LoggedIn(client).id, blocks=[encode_plan(plan)])
            assert REFUSAL in said(client.insertBlocks(request).status)[1]
    assert (database,) not in [row[:1] for row in rows_of(node, "SHOW DATABASES")]


@pytest.mark.parametrize("is_old", [False, True])
def test_a_tablet_of_many_strings_takes_several_entries(node, session, new_name, small_steps, is_old):
    device, times = f"{new_name()}.d", [T + row % 2_500 for row in range(3_000)]
    columns = b"".join(packed(TEXT, b"%d" % row) for row in range(3_000)) + struct.pack(">3000d", *range(3_000))
    tablet, before = (device, ["s", "n"], [TEXT, DOUBLE], times, columns), entries(node)
    with current_session(node) as current:
        assert 200 == (code(insert_batch(session, *tablet).status) if is_old else current.insert_tablet(*tablet).code)
    assert entries(node) >= before + 2 + 3
    latest = {time: (time, str(row), row) for row, time in enumerate(times)}
    assert list(latest.values()) == rows_of(node, f"SELECT s, n FROM {device}")


@pytest.mark.parametrize("is_old", [False, True])
def test_a_tablet_of_many_numbers_takes_several_entries(node, session, new_name, small_steps, is_old):
    device, times = f"{new_name()}.d", [T + row % 10_000 for row in range(12_000)]
    assert 200 == code(session.insert(device, 1, n="1.5"))
    tablet, before = (device, ["n"], [DOUBLE], times, struct.pack(">12000d", *range(12_000))), entries(node)
    with current_session(node) as current:
        assert 200 == (code(insert_batch(session, *tablet).status) if is_old else current.insert_tablet(*tablet).code)
    assert entries(node) >= before + 4
    latest = {time: (time, row) for row, time in enumerate(times)}
    assert list(latest.values()) == rows_of(node, f"SELECT n FROM {device} WHERE time > 1")


def test_an_old_tablet_of_many_numbers_is_still_refused_whole_for_a_wrong_type(node, session, new_name, small_steps):
    device = f"{new_name()}.d"
    assert 200 == code(session.insert(device, 1, s="'first'"))
    answer = insert_batch(session, device, ["n", "s"], [DOUBLE] * 2, range(T, T + 12_000), packed(DOUBLE, 1) * 24_000)
    assert "the tablet has DOUBLE values" in said(answer.status)[1]
    assert [(1,)] == rows_of(node, f"SELECT count(*) FROM {device}")


def test_a_client_that_joins_its_strings_in_pieces_sends_them_all(node, new_name, monkeypatch):
    monkeypatch.setattr(mixed_rows, "_JOINED_TEXTS", 2)
    device, texts = f"{new_name()}.d", ["a", "bb", "", "ccc", "dddd"]
    with Session([node.client_address]) as client:
        client.execute(f"CREATE TIMESERIES {device}.s TEXT")
        (batch,) = parse("\n".join(f'm s="{text}" {T + row}' for row, text in enumerate(texts)).encode(), "ms", 0)
        internal(client).insert_columns(replace(batch.rows, devices=[device] * len(texts)))
    assert list(enumerate(texts, T)) == rows_of(node, f"SELECT s FROM {device}")


def test_an_old_tablet_of_few_long_strings_takes_several_entries(node, session, new_name, small_steps):
    device, times = f"{new_name()}.d", range(T, T + 5)
    assert 200 == code(session.insert(device, 1, s="'first'"))
    before = entries(node)
    assert 200 == code(insert_batch(session, device, ["s"], [TEXT], times, packed(TEXT, b"x" * 10_000) * 5).status)
    assert entries(node) >= before + 5
    assert [(time, "x" * 10_000) for time in times] == rows_of(node, f"SELECT s FROM {device} WHERE time > 1")


def test_an_old_tablet_of_many_strings_is_still_refused_whole_for_a_wrong_type(node, session, new_name, small_steps):
    device = f"{new_name()}.d"
    assert 200 == code(session.insert(device, 1, n="1.5"))
    columns = packed(TEXT, b"x") * 6_000
    answer = insert_batch(session, device, ["s", "n"], [TEXT, TEXT], range(T, T + 3_000), columns)
    assert "the tablet has TEXT values" in said(answer.status)[1]
    assert [(1,)] == rows_of(node, f"SELECT count(*) FROM {device}")


@pytest.mark.parametrize("row_count", [1, 3])
def test_a_very_wide_old_tablet_takes_several_entries(node, session, new_name, small_steps, row_count):
    device, names, times = f"{new_name()}.d", [f"s{number:03}" for number in range(100)], range(T, T + row_count)
    columns = b"".join(packed(DOUBLE, number) * row_count for number in range(100))
    for _ in ("creates the series", "only writes"):
        before = entries(node)
        assert 200 == code(insert_batch(session, device, names, [DOUBLE] * 100, times, columns).status)
    assert entries(node) >= before + 100 // steps.most_columns()
    assert [(time, *range(100)) for time in times] == rows_of(node, f"SELECT {', '.join(names)} FROM {device}")


def test_a_wrong_type_in_a_late_column_of_a_very_wide_old_tablet_tells_that_a_part_is_written(
    session, new_name, small_steps
):
    device, names = f"{new_name()}.d", [f"s{number}" for number in range(100)]
    assert 200 == code(session.insert(device, 1, s99="'text'"))
    message = said(insert_batch(session, device, names, [DOUBLE] * 100, [T], packed(DOUBLE, 1) * 100).status)[1]
    assert "may be written in part" in message
    assert "the tablet has DOUBLE values" in message


def test_parts_for_many_databases_travel_in_several_calls(node, new_name, monkeypatch):
    monkeypatch.setattr(router, "_PARTS_AT_ONCE", 2)
    rows = [(f"{new_name()}.d", T, ["v"], [float(number)]) for number in range(5)]
    with Session([node.client_address]) as session:
        session.insert_rows(rows)
    assert [[(T, own[0])] for *_, own in rows] == [rows_of(node, f"SELECT v FROM {device}") for device, *_ in rows]


@pytest.mark.slow
@pytest.mark.parametrize("count", [Limits().elements, Limits().elements + 1])
def test_a_tablet_may_have_more_rows_than_a_response_may_have_statuses(node, new_name, count):
    device, numbers = f"{new_name()}.d", np.arange(count)
    with Session([node.client_address]) as session:
        assert count == session.insert_tablet(device, ["v"], ["INT32"], T + numbers, [numbers])
        assert "INT32" in next(iter(session.query(f"SHOW TIMESERIES {device}.v")))
    assert [(count, count - 1)] == rows_of(node, f"SELECT count(v), last_value(v) FROM {device}")
