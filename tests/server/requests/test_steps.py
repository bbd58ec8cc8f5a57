"""A large write is divided into steps that together hold exactly its values."""

import random
from types import SimpleNamespace

import numpy as np
import pytest

from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.errors import NoLeader, OutcomeUnknown, ValueRefused
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.server.requests.ingest import steps
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.server.requests.ingest.router import Router
from iotdb_cluster.system.budgets.admission import Admission
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import block, rows_in, sparse_block

VALUES = {DataType.TEXT: lambda row: b"x" * (row % 4), DataType.INT32: int, DataType.DOUBLE: float}


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(steps, "STEP_COST", 100)
    monkeypatch.setattr(steps, "_BLOCK_COST", 1)


def placed(plan):
    return PlacedBlock(plan.block, np.arange(plan.block.rows))


def cells_of(blocks):
    """Each value with its row in the request, after the encoding and the checks of a log entry."""
    cells = []
    for each in blocks:
        rows = rows_in(decode_plan(encode_plan(BlockPlan("root.sg", each.block))))
        assert all(values for _, _, values in rows)
        for position, (device, time, values) in zip(each.rows.tolist(), rows, strict=True):
            cells += [(device, key, position, time, value) for key, value in values.items()]
    return sorted(cells, key=lambda cell: cell[:2])


@pytest.mark.parametrize("block_of", [block, sparse_block])
@pytest.mark.parametrize("seed", range(20))
def test_the_steps_have_every_value_once_and_in_the_order_of_its_series(block_of, seed):
    chance = random.Random(seed)
    types = chance.choice([list(VALUES), [DataType.DOUBLE], [DataType.TEXT]])
    keys = [(f"s{number}", chance.choice(types)) for number in range(chance.choice([1, 4, 13]))]
    devices, share = chance.choice([1, 3, 40]), chance.choice([0.3, 1])
    rows = [
        (f"root.sg.d{chance.randrange(devices)}", row, {key: VALUES[key[1]](row) for key in own})
        for row in range(300)
        if (own := [key for key in keys if chance.random() < share])
    ]
    whole = placed(block_of("root.sg", rows))
    pieces = [piece for step in steps.steps_of([whole]) for piece in step]
    assert cells_of([whole]) == cells_of(pieces)
    assert max(steps._cost_of(piece.block) for piece in pieces) <= 3 * steps.STEP_COST + 2


@pytest.mark.parametrize("data_type", [DataType.INT32, DataType.DOUBLE])
def test_six_numbers_count_as_one_string(data_type):
    rows = [("root.sg.d", row, {("a", data_type): 1, ("b", data_type): 2}) for row in range(600)]
    assert steps.stays_whole([placed(block("root.sg", rows[:200]))])
    whole = placed(block("root.sg", rows))
    pieces = [piece for step in steps.steps_of([whole]) for piece in step]
    assert (False, [200] * 3) == (steps.stays_whole([whole]), [piece.block.rows for piece in pieces])
    assert cells_of([whole]) == cells_of(pieces)


@pytest.mark.parametrize(("count", "is_whole"), [(120, True), (130, False)])
def test_a_write_is_only_divided_if_it_needs_more_than_two_steps(count, is_whole):
    whole = placed(block("root.sg", [("root.sg.d", row, {("s", DataType.TEXT): b""}) for row in range(count)]))
    assert is_whole == steps.stays_whole([whole])


@pytest.mark.parametrize("block_of", [block, sparse_block])
def test_long_strings_count_by_their_bytes(block_of):
    whole = placed(block_of("root.sg", [("root.sg.d", row, {("s", DataType.TEXT): b"x" * 700}) for row in range(10)]))
    pieces = [piece for step in steps.steps_of([whole]) for piece in step]
    assert not steps.stays_whole([whole])
    assert [2] * 5 == [piece.block.rows for piece in pieces]
    assert cells_of([whole]) == cells_of(pieces)


@pytest.mark.parametrize("block_of", [block, sparse_block])
def test_long_names_of_devices_and_columns_count_by_their_bytes(block_of):
    devices = [(f"root.sg.d{at}".ljust(1_000, "x"), 1, {("s", DataType.DOUBLE): 1.0}) for at in range(3)]
    columns = [("root.sg.d", 1, {(f"s{at}".ljust(1_000, "x"), DataType.DOUBLE): 1.0 for at in range(3)})]
    for whole in (placed(block_of("root.sg", rows)) for rows in (devices, columns)):
        pieces = [piece for step in steps.steps_of([whole]) for piece in step]
        assert (False, 3) == (steps.stays_whole([whole]), len(pieces))
        assert cells_of([whole]) == cells_of(pieces)


def test_a_sparse_block_with_many_names_is_divided_between_its_rows():
    rows = [("root.sg.d", row, {(f"{name}{row}", DataType.DOUBLE): 1.0 for name in "ab"}) for row in range(30)]
    whole = placed(sparse_block("root.sg", rows))
    assert steps.stays_whole([placed(sparse_block("root.sg", rows[:1]))])
    assert not steps.stays_whole([whole])
    pieces = [piece for step in steps.steps_of([whole]) for piece in step]
    assert list(range(30)) == [row for piece in pieces for row in piece.rows]
    assert max(len(piece.block.columns.names) for piece in pieces) <= steps.most_columns() + 1


def test_a_sparse_row_with_too_many_values_is_divided_by_its_names():
    whole = placed(sparse_block("root.sg", [("root.sg.d", 1, {(f"s{at}", DataType.DOUBLE): 1.0 for at in range(10)})]))
    pieces = [piece for step in steps.steps_of([whole]) for piece in step]
    assert [3, 3, 3, 1] == [len(piece.block.columns.names) for piece in pieces]
    assert cells_of([whole]) == cells_of(pieces)


def written_with(*errors):
    """Write 255 strings in three steps, which end with these errors. Return the errors of each step's first row."""
    clock, left = MonotonicClock(), list(errors)
    router = Router.__new__(Router)
    router._context = SimpleNamespace(clock=clock, admission=Admission())
    router._group_client = SimpleNamespace(note_progress=lambda: None)

    async def insert_step(blocks, *_):
        error = left.pop(0)
        return {} if error is None else dict.fromkeys(blocks[0].rows.tolist(), error)

    router._insert_step = insert_step
    whole = placed(block("root.sg", [("root.sg.d", row, {("s", DataType.TEXT): b""}) for row in range(255)]))
    refused = drive(router.insert(RowBlocks(255, [whole], []), Deadline.after(clock, 1_000)), clock)
    assert not left
    return [type(refused[row]) if row in refused else None for row in (0, 85, 170)]


def test_refused_values_do_not_stop_the_later_steps():
    assert [None, ValueRefused, None] == written_with(None, ValueRefused("wrong"), None)


def test_no_step_follows_one_that_may_still_take_effect():
    assert [OutcomeUnknown] * 3 == written_with(OutcomeUnknown("late"))


def test_only_a_request_without_any_effect_says_so():
    assert [NoLeader] * 3 == written_with(NoLeader("none"))
    assert [None, OutcomeUnknown, OutcomeUnknown] == written_with(None, NoLeader("none"))
