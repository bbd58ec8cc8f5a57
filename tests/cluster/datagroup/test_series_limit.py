"""What a leader enters into its log when only some new series fit."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.datagroup.planning.series_limit import Allowance
from iotdb_cluster.errors import TooManySeries
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.storage.timeseries.schema.growth import SchemaGrowth
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.plans import CreateSeriesPlan
from iotdb_cluster.types.schema import DataType, Measurement
from tests.cluster.datagroup.test_planning import DEVICE, KNOWN, made_of, planner
from tests.storage.timeseries.timeseries_model import block, rows_in, sparse_block

OLD, NEW, MISTYPED = ("i", DataType.INT32), ("n", DataType.INT32), ("b", DataType.INT32)


def prepared_with(allowed_bytes, *plans):
    schema = SchemaTree()
    schema.add_database("root.sg")
    schema.add_series("root.sg", DEVICE, tuple(Measurement(*each) for each in KNOWN.items()))
    allowance = Allowance(allowed_bytes, "10.0.0.2:9003")
    limited = replace(planner(), series_allowance=lambda: allowance, schema_growth=lambda: SchemaGrowth(schema))
    return limited.prepare(map(encode_plan, plans))


def refusals_of(prepared):
    (outcome,) = prepared.outcomes([None] * len(prepared.payloads))
    return [(isinstance(error, TooManySeries), list(rows)) for error, rows in outcome.refusals]


@pytest.mark.parametrize("block_of", [block, sparse_block])
def test_a_row_with_a_new_series_keeps_its_other_values_and_its_position(block_of):
    rows = [
        (DEVICE, 1, {MISTYPED: 7}),
        (DEVICE, 2, {OLD: 2}),
        (DEVICE, 3, {OLD: 3, NEW: 3}),
        ("root.sg.e", 4, {OLD: 4}),
    ]
    prepared = prepared_with(0, block_of("root.sg", rows))
    (plan,) = prepared.plans
    assert [(DEVICE, 2, {OLD: 2}), (DEVICE, 3, {OLD: 3})] == rows_in(plan)
    assert [(False, [0]), (True, [2, 3])] == refusals_of(prepared)


@pytest.mark.parametrize("block_of", [block, sparse_block])
def test_devices_are_admitted_until_the_allowance_is_used_up(block_of):
    prepared = prepared_with(2_500, block_of("root.sg", [(f"root.sg.{name}", 1, {NEW: 1}) for name in "efgh"]))
    assert [("root.sg.e.n", DataType.INT32), ("root.sg.f.n", DataType.INT32)] == made_of(prepared.plans)
    assert [(True, [2, 3])] == refusals_of(prepared)


def test_a_restore_that_is_repeated_at_the_limit_is_not_refused_for_the_series_that_exist():
    assert [0] == prepared_with(0, CreateSeriesPlan("root.sg", (DEVICE,), (Measurement(*OLD),))).results


def test_a_new_leader_catches_up_before_it_refuses_a_series_that_may_exist():
    assert prepared_with(0, block("root.sg", [(DEVICE, 1, {NEW: 1})])).may_be_behind()
