"""Writes the tablets of `insertBatch`, which must have the types of their series, or are refused as a whole."""

from iotdb_cluster.clock import Deadline
from iotdb_cluster.columns.block_rows import row_ranges
from iotdb_cluster.columns.tablets import block_of_tablet, first_row_of
from iotdb_cluster.errors import NO_EFFECT_CODES, OutcomeUnknown, RequestError, RowsNotWritten
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.server.requests.ingest.steps import STEP_COST, UNDIVIDED_STEPS, cost_of_cells, most_columns
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.types.plans import TabletPlan
from iotdb_cluster.types.schema import DataType

_IN_PART = "this large request may be written in part: "


async def write_tablet(writes: Writes, device: str, plan: TabletPlan, deadline: Deadline) -> None:
    """Write a tablet that has rows. Raises `RowsNotWritten` if only some were refused.

    If it is too large to be sent whole, only its first row travels as a tablet. That checks the types and creates the
    series, so the other rows can follow in steps, as the rows of any request do.
    """
    if _stays_whole(plan):
        await writes.insert_tablet(device, encode_plan(plan), deadline, is_step=False)
        return
    block = block_of_tablet(plan)
    refused = await _write_first_row(writes, device, plan, deadline)
    if plan.rows > 1:
        _, others = row_ranges(block, [1, plan.rows])
        errors = await writes.insert_rows(RowBlocks(plan.rows, [PlacedBlock(*others)], []), deadline)
        for row, error in errors.items():
            if error.code in NO_EFFECT_CODES:
                raise OutcomeUnknown(_IN_PART + error.message)
            refused.setdefault(error, []).append(row)
    if refused:
        raise RowsNotWritten(list(refused.items()))


def _is_too_wide(plan: TabletPlan) -> bool:
    return len(plan.columns) > UNDIVIDED_STEPS * most_columns()


def _stays_whole(plan: TabletPlan) -> bool:
    if _is_too_wide(plan):
        return False
    strings = [column for column, kind in zip(plan.columns, plan.data_types, strict=True) if kind is DataType.TEXT]
    return cost_of_cells(plan.rows, len(plan.columns), strings) <= UNDIVIDED_STEPS * STEP_COST


async def _write_first_row(
    writes: Writes, device: str, plan: TabletPlan, deadline: Deadline
) -> dict[RequestError, list[int]]:
    """Write the first row of a tablet, in several steps if it is very wide. Return its error if only it was refused."""
    refused: dict[RequestError, list[int]] = {}
    width = most_columns() if _is_too_wide(plan) else len(plan.columns)
    for number, piece in enumerate(first_row_of(plan, width)):
        try:
            await writes.insert_tablet(device, encode_plan(piece), deadline, is_step=True)
        except RowsNotWritten as first:
            refused = {first.refusals[0][0]: [0]}
        except RequestError as error:
            if number and error.code in NO_EFFECT_CODES:
                raise OutcomeUnknown(_IN_PART + error.message) from error
            if number:
                error.message = _IN_PART + error.message
            raise
    return refused
