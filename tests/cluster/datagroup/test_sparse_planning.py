"""A leader makes the same of a sparse block as of a table with the same rows."""

from dataclasses import replace
from itertools import product
from random import Random

import pytest

from iotdb_cluster.cluster.datagroup.planning.block_planning import BlockPlanner
from iotdb_cluster.cluster.datagroup.planning.plans import Planner
from iotdb_cluster.cluster.datagroup.planning.sparse_planning import SparsePlanner
from iotdb_cluster.cluster.datagroup.planning.sparse_text_planning import SparseTextPlanner
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.server.requests.ingest.layout import blocks_of_rows
from iotdb_cluster.storage.timeseries.schema.tree import device_kinds
from iotdb_cluster.types.plans import BlockListPlan, BlockPlan
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.write_rules import CURRENT_TEXT_WRITES, CURRENT_WRITES, EXACT_TEXT_WRITES, V2020_WRITES
from tests.storage.timeseries.timeseries_model import block, rows_in, sparse_block

B, I, L, F, D, T = DataType  # noqa: E741
VALUES = {
    B: [True, False],
    I: [0, 1, -7, 2**31 - 1],
    L: [1, 2**40, 2**53 + 1, 2**60],
    F: [0.0, 1.0, 2.5],
    D: [1.0, -2.5, 1e300, float(2**40)],
    T: [b"", b"on", b"1"],
}


def meaning(found):
    """The rows for the log, the new series, and the errors by row."""
    rows = [] if found.plan is None else rows_in(decode_plan(encode_plan(found.plan)))
    created = {(device, new) for each in found.creations for device in each.devices for new in each.measurements}
    refused = {(row, type(error), str(error)) for error, own in found.refusals for row in own.tolist()}
    return rows, None if found.kept is None else found.kept.tolist(), created, refused


@pytest.mark.parametrize(("rules", "auto_create"), list(product([V2020_WRITES, CURRENT_WRITES], [True, False])))
def test_random_rows_get_the_same_values_series_and_refusals(rules, auto_create):
    for seed in range(100):
        random = Random(seed)
        names, types = ["s", "t", "u", "no.name"][: random.choice([3, 3, 4])], random.sample(list(DataType), 3)
        rows = []
        for time in range(random.randint(1, 6)):
            keys = [(name, random.choice(types)) for name in random.sample(names, random.randint(1, 3))]
            rows.append((f"root.g.{random.choice('abc')}", time, {key: random.choice(VALUES[key[1]]) for key in keys}))
        table, sparse = block("root.g", rows), sparse_block("root.g", rows)
        lists = [random.sample("stu", random.randint(0, 3)) for _ in table.block.devices]
        known = device_kinds([{name: Measurement(name, random.choice(types)) for name in own} for own in lists])
        expected, found = [
            meaning(
                planner(replace(plan, block=replace(plan.block, rules=rules)), known, auto_create=auto_create).prepare()
            )
            for planner, plan in ((BlockPlanner, table), (SparsePlanner, sparse))
        ]
        assert expected == found, seed


TEXTS = [
    "1",
    "-7",
    "2.5",
    "1e39",
    "1e999",
    str(2**53 + 1),
    str(2**40),
    "true",
    "-Infinity",
    "'on'",
    "''",
    "'é'",
    "on",
    "",
]


@pytest.mark.parametrize("auto_create", [True, False])
@pytest.mark.parametrize("rules", [EXACT_TEXT_WRITES, CURRENT_TEXT_WRITES])
def test_random_texts_get_the_same_values_series_and_refusals(rules, auto_create):
    sparse_count = 0
    for seed in range(200):
        random = Random(seed)
        names, texts = ["s", "t", "u", "v"], random.sample(TEXTS, 3)
        lists = [random.sample(names, random.randint(1, 2)) for _ in range(random.randint(2, 8))]
        values = [[random.choice(texts) for _ in own] for own in lists]
        rows = [f"root.g.{random.choice('ab')}" for _ in lists], range(len(lists)), lists, values
        (table,), (sparse,) = (blocks_of_rows(*rows, allows_sparse=allows).blocks for allows in (False, True))
        sparse_count += sparse.block.has_sparse_texts
        if not sparse.block.has_sparse_texts:
            continue
        stored = [random.sample(names, random.randint(0, 4)) for _ in table.block.devices]
        known = device_kinds(
            [{name: Measurement(name, random.choice(list(DataType))) for name in own} for own in stored]
        )
        (*expected, all_errors), (*found, errors) = [
            meaning(planner(BlockPlan("root.g", replace(own, rules=rules)), known, auto_create=auto_create).prepare())
            for planner, own in ((BlockPlanner, table.block), (SparseTextPlanner, sparse.block))
        ]
        assert expected == found, seed
        # A table may give a second reason for a text that shows no type.
        assert errors <= all_errors, seed
        assert {row for row, *_ in all_errors} == {row for row, *_ in errors}, seed
    assert sparse_count > 150


def test_each_new_series_gets_the_properties_of_its_first_value():
    plan = sparse_block("root.g", [("root.g.a", 1, {("at", L): 5, ("n", L): 6})], props={"at": (("k", "v"),)})
    (creation,) = SparsePlanner(plan, device_kinds([{}]), auto_create=True).prepare().creations
    assert [("at", (("k", "v"),)), ("n", ())] == [(each.name, each.props) for each in creation.measurements]


def test_a_sparse_block_is_logged_alone_and_in_a_list():
    planner = Planner(lambda _: True, lambda _: False, lambda _: "root.g", auto_create=True)
    alone = sparse_block("root.g", [("root.g.a", 1, {("s", L): 5})])
    plans = [encode_plan(alone), encode_plan(BlockListPlan("root.g", (alone.block,)))]
    prepared = planner.prepare(plans)
    assert [None, None] == prepared.outcomes([None] * len(prepared.payloads))
