"""Blocks are divided among data groups and merged without a change of their rows."""

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns.block_rows import chosen_rows, kind_of, merged_blocks
from iotdb_cluster.columns.blocks import ENDS, DeviceRows, block_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import array_of
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock
from iotdb_cluster.server.requests.ingest.parts import parts_of
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.block import Block, database_runs
from iotdb_cluster.types.buckets import bucket_of, buckets_of
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType
from tests.counting import calls_in
from tests.storage.timeseries.timeseries_model import rows_in

NODES = [Node(f"10.0.0.{number}", 9003, NodeId(number), 40010) for number in range(1, 5)]
TABLE = PartitionTable.initial(NODES, replica_num=3).with_spread("root.b", [NodeId(3), NodeId(1), NodeId(4)])
DEVICES = [f"root.{database}.d{number}" for database in "abc" for number in range(6)]
VALUES = {
    DataType.BOOLEAN: st.booleans(),
    DataType.INT32: st.integers(-9, 9),
    DataType.FLOAT: st.sampled_from([0.5, 1.5]),
    DataType.INT64: st.integers(-(2**63), 2**63 - 1),
    DataType.TEXT: st.binary(max_size=3),
}


@st.composite
def blocks(draw) -> Block:
    """A column of each type. Any but the first may have gaps."""
    names = sorted(draw(st.lists(st.sampled_from(DEVICES), min_size=1, max_size=12)))
    ends = {name: end for end, name in enumerate(names, 1)}

    def for_each_row(values):
        return draw(st.lists(values, min_size=len(names), max_size=len(names)))

    columns = {}
    for data_type, values in VALUES.items():
        valid = np.array(for_each_row(st.booleans())) if columns and draw(st.booleans()) else None
        columns[data_type.name, data_type] = Column(array_of(for_each_row(values), data_type), valid)
    times = np.array(for_each_row(st.integers(0, 3)), np.int64)
    return block_of(DeviceRows(tuple(ends), np.array(list(ends.values()), ENDS), times, columns))


def rows(block: Block) -> list:
    """The rows as a follower reads them. Decoding checks that the block is valid."""
    return list(rows_in(decode_plan(encode_plan(BlockPlan("root", block)))))


def places_of(block: Block) -> dict[str, range]:
    return {path: range(low, high) for path, low, high in database_runs(block.devices, lambda device: device[:6])}


@given(blocks(), st.booleans())
def test_each_row_goes_to_the_group_of_its_device_in_its_order(block: Block, may_span: bool) -> None:
    given_rows, seen = rows(block), []
    for part in parts_of(PlacedBlock(block, np.arange(block.rows)), places_of(block), TABLE, may_span=may_span):
        (placed,) = part.blocks
        positions = placed.rows.tolist()
        assert sorted(positions) == positions
        assert [given_rows[row] for row in positions] == rows(placed.block)
        assert sorted(part.databases) == sorted({device[:6] for device in placed.block.devices})
        assert may_span or 1 == len(part.databases)
        for device in placed.block.devices:
            group, (slot,) = TABLE.region_of(device[:6], device)
            assert (group, True) == (part.group, slot in part.slots)
        seen += positions
    assert list(range(block.rows)) == sorted(seen)


@given(blocks(), st.data())
def test_chosen_rows_keep_their_values(block: Block, data) -> None:
    positions = sorted(data.draw(st.sets(st.integers(0, block.rows - 1), min_size=1)))
    assert [rows(block)[row] for row in positions] == rows(chosen_rows(block, np.array(positions)))


@given(st.lists(blocks(), min_size=2, max_size=4))
def test_merged_blocks_keep_the_order_of_each_device(given_blocks: list[Block]) -> None:
    assert 1 == len(set(map(kind_of, given_blocks)))
    all_rows = [row for block in given_blocks for row in rows(block)]
    expected = sorted(range(len(all_rows)), key=lambda row: all_rows[row][0])
    merged, positions = merged_blocks(given_blocks)
    assert expected == positions.tolist()
    assert [all_rows[row] for row in expected] == rows(merged)


@given(st.lists(st.text(st.characters(exclude_categories=()))))
def test_the_buckets_of_many_devices_are_those_of_each(devices: list[str]) -> None:
    assert list(map(bucket_of, devices)) == list(buckets_of(devices))


def test_dividing_and_merging_make_no_call_for_each_device() -> None:
    def calls(count: int) -> int:
        devices = tuple(sorted(f"root.b.d{number}" for number in range(count)))
        columns = {("v", DataType.DOUBLE): Column(np.zeros(count))}
        block = block_of(DeviceRows(devices, np.arange(1, count + 1, dtype=ENDS), np.arange(count), columns))

        def work() -> None:
            merged, positions = merged_blocks([block, block])
            parts_of(PlacedBlock(merged, positions), places_of(merged), TABLE, may_span=True)

        work()
        return calls_in(work)

    assert calls(2_000) < 2 * calls(100)
