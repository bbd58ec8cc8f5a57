"""Rows that differ become few blocks, which keep every value and the order of each device's rows."""

from random import Random

import numpy as np
import pytest

from iotdb_cluster.columns import arrangement
from iotdb_cluster.columns.block_rows import chosen_rows, merged_blocks
from iotdb_cluster.columns.rearrangement import as_tables, blocks_without_empty_cells, rearranged
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import block, device_rows, rows_in, sparse_block

B, I, L, F, D, T = DataType  # noqa: E741
VALUES = {B: [True, False], I: [-7, 3], L: [-(2**63), 5], F: [-1.5, 0.25], D: [1e300, -0.5], T: [b"", b"on", b"\0"]}


def random_rows(random):
    """Sorted by device. Some devices always have the same fields."""
    fixed = {"a": [("s", D), ("t", L)], "b": [("t", L), ("s", D)], "c": [("u", T)]}
    rows = []
    for device in sorted(random.choices("abcde", k=random.randint(1, 20))):
        keys = fixed.get(device) or [(name, random.choice(list(DataType))) for name in random.sample("stuvw", 2)]
        rows.append((f"root.g.{device}", random.randrange(3), {key: random.choice(VALUES[key[1]]) for key in keys}))
    return rows


def read_back(found):
    return rows_in(decode_plan(encode_plan(BlockPlan("root.g", found))))


def assert_same_rows(rows, selections):
    placed = [pair for found, own in selections for pair in zip(own.tolist(), read_back(found), strict=True)]
    assert list(enumerate(rows)) == sorted(placed, key=lambda pair: pair[1][0])


@pytest.mark.parametrize("limits", [{}, {"OWN_TABLE_VALUES": 4, "VALUES_PER_COLUMN": 1}, {"SMALL_TABLE_CELLS": 0}])
def test_each_way_of_arranging_keeps_the_values_and_their_order(monkeypatch, limits):
    for name, limit in limits.items():
        monkeypatch.setattr(arrangement, name, limit)
    for seed in range(30):
        rows = random_rows(Random(seed))
        table, sparse = block("root.g", rows).block, sparse_block("root.g", rows).block
        assert_same_rows(rows, rearranged([table], allows_sparse=True))
        assert_same_rows(rows, rearranged([sparse], allows_sparse=True))
        assert_same_rows(rows, as_tables(sparse))
        assert not any(found.is_sparse for found, _ in as_tables(sparse))


def test_sparse_blocks_are_merged_and_divided_row_by_row():
    for seed in range(30):
        random = Random(seed)
        first, second = random_rows(random), random_rows(random)
        merged, origins = merged_blocks([sparse_block("root.g", rows).block for rows in (first, second)])
        rows = sorted(first + second, key=lambda row: row[0])
        assert rows == read_back(merged) == [(first + second)[row] for row in origins]
        chosen = sorted(random.sample(range(len(rows)), 2))
        assert [rows[row] for row in chosen] == read_back(chosen_rows(merged, np.array(chosen)))


def test_a_large_kind_of_device_gets_a_table_and_the_others_share_a_sparse_block():
    rows = [(f"root.g.a{at:03}", 1, {("s", D): 0.5, ("t", D): 1.5}) for at in range(300)]
    rows += [(f"root.g.b{at:03}", 1, {(f"v{at}", D): 2.5}) for at in range(100)]
    found = rearranged([sparse_block("root.g", rows).block], allows_sparse=True)
    assert [(False, 300), (True, 100)] == [(each.is_sparse, each.rows) for each, _ in found]


def test_rows_with_one_value_each_do_not_grow_to_rows_times_columns():
    rows = [("root.g.a", at, {(f"s{at}", D): 0.5}) for at in range(300)]
    ((found, _),) = blocks_without_empty_cells(device_rows(rows))
    assert rows == read_back(found)
    assert 40 * len(rows) > len(encode_plan(BlockPlan("root.g", found)))


def numbers(dtype, *values):
    return np.array(values, dtype).tobytes()


@pytest.mark.parametrize(
    ("field", "damaged", "cause"),
    [
        ("ends", numbers("<i4", 0, 3), "a row without values"),
        ("ends", numbers("<i4", 3, 3), "a row without values"),
        ("ends", numbers("<i4", 2, 2**31 - 1), "bytes wanted"),
        ("names", ("t", "s"), "not sorted"),
        ("names", ("s", "s"), "comes twice"),
        ("names", ("s", "t", "u"), "a measurement without a value"),
        ("names", ("",) * 4, "4 measurements for 3 values"),
        ("name_of", numbers("<i4", 1, 1, 0), "ascending"),
        ("name_of", numbers("<i4", 0, 2, 0), "of 2 measurements"),
        ("name_of", numbers("<i4", 0, 1, -1), "of 2 measurements"),
        ("kind_of", bytes((4, 6, 4)), "the kind 6"),
        ("values", numbers("<i8", 0, -1, 0), "a text of"),
        ("values", numbers("<i8", 0, 3, 0), "bytes wanted"),
        ("special_kinds", tuple((D, (("k", str(at)),)) for at in range(251)), "251 kinds"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_a_sparse_block_whose_parts_do_not_fit_is_refused(field, damaged, cause):
    plan = sparse_block("root.g", [("root.g.a", 1, {("s", D): 0.5, ("t", T): b"on"}), ("root.g.a", 2, {("s", D): 1.5})])
    setattr(plan.block.columns, field, damaged)
    with pytest.raises(MalformedInput, match=cause):
        decode_plan(encode_plan(plan))
