"""Equal sparse blocks share their layout, and a store checks it once for each state of its schema."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from iotdb_cluster.columns.blocks import rows_of
from iotdb_cluster.columns.cell_layouts import layout_of
from iotdb_cluster.errors import MalformedInput, RowsNotWritten
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.storage.timeseries.memory import visible_points
from iotdb_cluster.storage.timeseries.schema import shapes
from iotdb_cluster.types.plans import DeleteTimeseriesPlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import read_all, sparse_block

LOAD, NOTE = ("load", DataType.DOUBLE), ("note", DataType.TEXT)


def request(time, devices="aab", note=NOTE):
    """The layout does not depend on the devices of the three rows."""
    cells = [{LOAD: time + 0.5}, {note: b"x" * time}, {LOAD: -1.0}]
    return sparse_block("root.sg", [(f"root.sg.{name}", time, own) for name, own in zip(devices, cells, strict=True)])


@pytest.fixture
def plant(bench):
    bench.device("root.sg.a", load=DataType.DOUBLE, note=DataType.TEXT)
    bench.device("root.sg.b", load=DataType.DOUBLE)
    bench.write(request(1))
    return bench


def test_a_repeated_layout_is_not_checked_again_and_keeps_its_own_values(plant):
    with patch.object(shapes, "types_of_series", wraps=shapes.types_of_series) as check:
        plant.write(request(2), request(3))

    assert 0 == check.call_count
    assert [(1, b"x"), (2, b"xx"), (3, b"xxx")] == read_all(plant.store, "root.sg.a.note")


@pytest.mark.parametrize("other", [{"devices": "aac"}, {"devices": "abb"}, {"note": ("remark", DataType.TEXT)}])
def test_a_check_serves_neither_other_devices_nor_other_rows_nor_other_names(plant, other):
    for _ in range(2):
        with pytest.raises(RowsNotWritten):
            plant.write(request(2, **other))


def test_a_check_does_not_outlive_its_series(plant):
    plant.write(DeleteTimeseriesPlan("root.sg.a.note"))
    with pytest.raises(RowsNotWritten):
        plant.write(request(2))


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ({"names": ("note", "load")}, "not sorted"),
        ({"kind_of": b"\xff" * 3}, "kind 255"),
        ({"name_of": bytes(12)}, "without a value"),
        ({"ends": bytes(8) + b"\3\0\0\0"}, "a row without values"),
        ({"ends": b"\xff" * 12}, "a row without values"),
    ],
)
def test_a_malformed_layout_is_refused_each_time(fault, reason):
    plan = request(1)
    data = encode_plan(replace(plan, block=replace(plan.block, columns=replace(plan.block.columns, **fault))))
    for _ in range(2):
        with pytest.raises(MalformedInput, match=reason):
            decode_plan(data)


def wide_block(names):
    return sparse_block("root.sg", [("root.sg.a", 1, {(name, DataType.DOUBLE): 1.5 for name in names})])


def decoded_layout(data):
    return layout_of(decode_plan(data).block.columns)


def test_a_huge_layout_is_not_kept():
    data = encode_plan(wide_block([f"{at:2000}" for at in range(800)]))
    assert decoded_layout(data) is not decoded_layout(data)


def test_a_large_layout_serves_both_decodings_of_its_block():
    data = encode_plan(wide_block([f"{at:400}" for at in range(800)]))
    assert decoded_layout(data) is decoded_layout(data)


def test_a_changed_copy_of_a_block_does_not_inherit_its_layout():
    cells = decode_plan(encode_plan(request(1))).block.columns
    assert ("a", "b") == layout_of(replace(cells, names=("a", "b"))).names


def test_a_proof_hashes_small_blocks_once_for_each_type():
    blocks = [(rows_of(request(time, "abc").block), 0) for time in range(50)]

    with patch.object(visible_points, "point_hashes", wraps=visible_points.point_hashes) as hashes:
        assert 150 == visible_points.checksum_of_blocks(blocks, []).points

    assert 2 == hashes.call_count
