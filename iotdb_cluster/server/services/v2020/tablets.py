"""Writes the tablets of `insertBatch`, which must have the types of their series, or are refused as a whole."""

from iotdb_cluster.clock import Deadline
from iotdb_cluster.errors import NO_EFFECT_CODES, OutcomeUnknown, RequestError, RowsNotWritten
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.server.requests.ingest.steps import STEP_COST
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.storage.columns.block_rows import row_ranges
from iotdb_cluster.storage.columns.tablets import block_of_tablet, first_row_of
from iotdb_cluster.types.plans import PlanKind, TabletPlan
from iotdb_cluster.types.schema import DataType


async def write_tablet(writes: Writes, device: str, plan: TabletPlan, deadline: Deadline) -> None:
    """Write a tablet that has rows. Raises `RowsNotWritten` if only some were refused.

    With too many strings for one step, only its first row travels as a tablet. That checks the types and creates the
    series, so the other rows can follow in steps, as the rows of any request do.
    """
    if plan.rows * plan.data_types.count(DataType.TEXT) <= STEP_COST:
        await writes.execute(PlanKind.BATCHINSERT, device, encode_plan(plan), deadline)
        return
    _, others = row_ranges(block_of_tablet(plan), [1, plan.rows])
    refused: dict[RequestError, list[int]] = {}
    try:
        await writes.execute(PlanKind.BATCHINSERT, device, encode_plan(first_row_of(plan)), deadline)
    except RowsNotWritten as first:
        refused[first.refusals[0][0]] = [0]
    for row, error in (await writes.insert_rows(RowBlocks(plan.rows, [PlacedBlock(*others)], []), deadline)).items():
        if error.code in NO_EFFECT_CODES:
            raise OutcomeUnknown(f"this large request may be written in part: {error.message}")
        refused.setdefault(error, []).append(row)
    if refused:
        raise RowsNotWritten(list(refused.items()))
