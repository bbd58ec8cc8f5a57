"""Mutated blocks of `insertBlocks`, both tables and sparse ones.

The property: a block is refused with a `RequestError`, or it passes all that a node does with it, within a cap on
memory. A block that only its leader can read would stop every replica, so each one that is planned is also applied.

`python -m tests.fuzz.blocks COUNT SEED` runs it alone.
"""

import json
import sys
from contextlib import suppress
from functools import partial

import numpy as np

from iotdb_cluster.cluster.datagroup.planning.plans import Planner
from iotdb_cluster.columns.block_rows import divided_by_device, merged_blocks
from iotdb_cluster.columns.blocks import joined
from iotdb_cluster.columns.rearrangement import as_tables
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.types.plans import BlockPlan, SetStorageGroupPlan
from iotdb_cluster.types.schema import DataType
from tests.fuzz.backups import mutated_bytes
from tests.fuzz.limits import cap_memory
from tests.fuzz.outcomes import count_outcomes
from tests.storage.timeseries.timeseries_model import block, sparse_block

MEMORY_MB = 500
B, I, L, F, D, T = DataType  # noqa: E741
ROWS = [
    ("root.g.a", 1, {("b", B): True, ("i", I): -7, ("t", T): b"on"}),
    ("root.g.a", 2, {("d", D): 0.5, ("l", L): 2**60}),
    ("root.g.b", 2, {("f", F): 1.5, ("i", D): 2.0, ("t", T): b"", ("u", T): b"off"}),
]
ORIGINALS = [block("root.g", ROWS), sparse_block("root.g", ROWS, props={"l": (("aligned", "true"),)})]


def write(state, data):
    """What the node that takes a block, its leader and a replica do with it."""
    plan = decode_plan(data)
    if not isinstance(plan, BlockPlan):
        raise RequestError("another plan")
    merged, _ = merged_blocks([plan.block, plan.block])
    for part, _ in [*divided_by_device(merged, [np.array([0])]), *as_tables(merged)]:
        assert part.rows == decode_plan(encode_plan(BlockPlan(plan.database, part))).block.rows
    planner = Planner(
        holds_database=state.databases.__contains__,
        matches=lambda _: False,
        database_of=lambda path: "root.g" if path == "root.g" else None,
        auto_create=True,
        known_series=state.schema.kinds_of,
        has_series=state.has_series,
    )
    payloads = planner.prepare([data]).payloads
    for logged in [decode_plan(payload.body) for payload in payloads]:
        with suppress(RequestError):  # Each replica refuses it alike.
            state.apply(logged)
    assert len(joined([rows for rows, _ in state.databases["root.g"].active.parts()])) <= len(ROWS) + plan.block.rows


def mutated_case(chance):
    state = StoreState()
    state.apply(SetStorageGroupPlan("root.g"))
    data = encode_plan(chance.choices(ORIGINALS, (1, 3))[0])
    if chance.random() < 0.5:
        write(state, data)
    for _ in range(chance.choice([1, 1, 3])):
        data = mutated_bytes(data, chance)
    return partial(write, state, data)


def run(count, seed):
    """Count the outcomes of so many mutations."""
    return count_outcomes(mutated_case, count, seed)


if __name__ == "__main__":
    cap_memory(MEMORY_MB)
    json.dump(run(*map(int, sys.argv[1:])), sys.stdout)
