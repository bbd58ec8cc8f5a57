"""The rows of `insert_rows` travel as one sparse block of texts if they have different measurements."""

from dataclasses import replace

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import MalformedInput, RowsRefused
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.server.requests.ingest.layout import blocks_of_rows
from iotdb_cluster.server.services.v2020.values import block_of_client
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType


@pytest.fixture
def ours(node):
    with Session([node.client_address], elapsed_times=True) as session:
        yield session


def points(session, device, name):
    return [tuple(row) for row in session.query(f"SELECT {name} FROM {device}")]


def two_texts():
    rows = blocks_of_rows(["root.a.d"] * 2, [5, 6], [["i"], ["t"]], [["7"], ["'x'"]], allows_sparse=True)
    return rows.blocks[0].block


def test_the_rows_of_thousands_of_tags_are_one_block():
    names = [[f"tag{number}"] for number in range(2_000)]
    rows = blocks_of_rows(["root.a.d"] * 2_000, range(2_000), names, [["1.5"]] * 2_000, allows_sparse=True)
    assert [True] == [each.block.has_sparse_texts for each in rows.blocks]


def test_strings_lose_their_quotes_also_if_all_series_are_text_already(ours, new_name):
    device = f"{new_name()}.d"
    for time in (1, 3):
        ours.insert_rows([(device, time, ["a"], ["on"]), (device, time + 1, ["b"], ["off"])])
    assert [(1, "on"), (3, "on")] == points(ours, device, "a")
    assert [(2, "off"), (4, "off")] == points(ours, device, "b")


def test_each_value_gets_the_type_of_its_series_and_a_bad_row_is_refused_alone(ours, new_name):
    device = f"{new_name()}.d"
    ours.execute(f"CREATE TIMESERIES {device}.n(count_of_parts) WITH DATATYPE=INT32")
    rows = [(["count_of_parts"], [7]), (["n", "never"], [2.5, 1]), (["level", "is_on"], [21, True])]
    with pytest.raises(RowsRefused) as refusal:
        ours.insert_rows([(device, time, *row) for time, row in enumerate(rows)])
    assert [1] == list(refusal.value.errors)
    result = ours.query(f"SELECT n, level, is_on FROM {device}")
    assert [DataType.INT32, DataType.DOUBLE, DataType.BOOLEAN] == list(result.types)
    assert [(0, 7, None, None), (2, None, 21.0, True)] == [tuple(row) for row in result]
    assert 3 == len(list(ours.query(f"SHOW TIMESERIES {device}.*")))


def test_the_bytes_of_sparse_texts():
    plan = BlockPlan("root.a", two_texts())
    data = bytes.fromhex(
        "47 00000006 726f6f742e61"
        "00000021 00000002 00000001 02000000 00000008 726f6f742e612e64 ffffffff 00000000 02"  # layout, rules 2
        "0500000000000000 0600000000000000"  # times
        "01000000 02000000"  # ends
        "0100000000000000 0300000000000000"  # sizes of the texts
        "00000000 01000000"  # measurements
        "0505 000000000000"  # kinds
        "00000003 69ff74 00"  # names
        "37 277827"  # texts
    )
    assert (data, plan) == (encode_plan(plan), decode_plan(data))


def test_the_rules_for_texts_are_refused_with_other_values_and_from_clients():
    block = two_texts()
    with pytest.raises(MalformedInput, match="not for clients"):
        block_of_client(encode_plan(BlockPlan("root", block)))
    cells = replace(block.columns, kind_of=bytes((DataType.INT64, DataType.TEXT)), texts=b"'x'")
    with pytest.raises(MalformedInput, match="rules for texts"):
        decode_plan(encode_plan(BlockPlan("root.a", replace(block, columns=cells))))
