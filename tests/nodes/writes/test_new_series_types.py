"""The rows of `insert_row` and `insert_rows` give a new series the type that an INSERT of their dialect would."""

from datetime import date

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.server.requests.ingest.layout import blocks_of_rows, with_exact_texts
from iotdb_cluster.sql.rules import CURRENT, V2020
from iotdb_cluster.types.plans import BlockPlan, InsertPlan
from iotdb_cluster.types.schema import DataType

WAYS = {
    "insert_row": lambda session, device, time, value: session.insert_row(device, time, ["v"], [value]),
    "insert_rows": lambda session, device, time, value: session.insert_rows([(device, time, ["v"], [value])]),
    "beside a date": lambda session, device, time, value: session.insert_row(
        device, time, ["v", "day"], [value, date(2025, 1, 31)]
    ),
    "beside a large integer": lambda session, device, time, value: session.insert_row(
        device, time, ["v", "serial"], [value, 2**60]
    ),
}
each_way = pytest.mark.parametrize("write", WAYS.values(), ids=WAYS)


@pytest.fixture
def ours(node):
    with Session([node.client_address]) as session:
        yield session


def stored(session, device):
    result = session.query(f"SELECT v FROM {device}")
    return result.types[0], [value for _, value in result]


@each_way
def test_a_decimal_may_follow_a_whole_number(ours, new_name, write):
    device = f"{new_name()}.d"
    write(ours, device, 1, 21)
    write(ours, device, 2, 21.5)
    assert (DataType.DOUBLE, [21, 21.5]) == stored(ours, device)


@each_way
def test_an_integer_that_a_double_would_round_stays_exact(ours, new_name, write):
    device = f"{new_name()}.d"
    write(ours, device, 1, 2**53 + 1)
    write(ours, device, 2, 2**53)
    write(ours, device, 3, -5)
    assert (DataType.INT64, [2**53 + 1, 2**53, -5]) == stored(ours, device)


@each_way
def test_each_dialect_keeps_its_type_when_a_series_is_deleted_and_written_again(node, ours, new_name, write):
    """Repeated rows take the prepared path, which must not mix up the dialects."""
    device = f"{new_name()}.d"
    with Session([node.client_address], dialect="2020") as old:
        for session, kind in [(ours, DataType.DOUBLE), (old, DataType.INT64)] * 2:
            for time in range(5):
                write(session, device, time, time)
            assert (kind, [0, 1, 2, 3, 4]) == stored(ours, device)
            ours.execute(f"DELETE TIMESERIES {device}.v")


def test_a_block_of_texts_names_the_preference_by_the_rules_4():
    rows = blocks_of_rows(["root.a.d"], [1], [["v"]], [["21"]])
    blocks = [with_exact_texts(rows, rules).blocks[0].block for rules in (V2020, CURRENT)]
    old, new = (encode_plan(BlockPlan("root.a", block)) for block in blocks)
    assert [(2, 4)] == [pair for pair in zip(old, new, strict=True) if pair[0] != pair[1]]
    assert decode_plan(new).block.rules.prefers_double


def test_the_bytes_of_a_row_that_prefers_double():
    plan = InsertPlan(1, "root.a.d", ("v",), ("21",), prefers_double=True)
    data = b"\x60" + bytes(7) + b"\1\0\0\0\x08root.a.d\0\0\0\1\0\0\0\1v\0\0\0\1\0\0\0\x0221"
    assert (data, plan) == (encode_plan(plan), decode_plan(data))
