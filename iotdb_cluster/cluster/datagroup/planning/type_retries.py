"""Retries inserted rows whose series got another data type after the rows were prepared, but before they were applied.

That happens when another request creates the series first, or widens its type.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import cast

import numpy as np

from iotdb_cluster.cluster.datagroup.planning.block_planning import PreparedBlock, is_mistyped, mistyped_rows
from iotdb_cluster.cluster.datagroup.planning.plans import PlannedBlock, Prepared
from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.columns.block_rows import chosen_rows
from iotdb_cluster.errors import RequestError, RowsNotWritten
from iotdb_cluster.protocol.payloads.incarnations import named_incarnations, of_incarnations
from iotdb_cluster.protocol.payloads.moves import in_slots, named_slots
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.types.plans import BlockPlan


class TypeRetries:
    """The retries of one request's rows that were refused because their series had just got another data type.

    `execute` prepares the rows again, so their values are converted to the present types. A retry never raises, because
    the caller would then assume that nothing of its request was written.
    """

    def __init__(self, execute: Callable[[Sequence[bytes]], Awaitable[list[Outcome]]]) -> None:
        self._execute = execute

    async def retried(self, plans: Sequence[bytes], prepared: Prepared, applied: Sequence[Outcome]) -> list[Outcome]:
        """The outcome of each plan after the retries. `applied` has the outcome of each payload of `prepared`."""
        outcomes = prepared.outcomes(applied)
        for position, result in enumerate(prepared.results):
            if isinstance(result, PlannedBlock) and result.position is not None:
                if (refusal := applied[result.position]) is not None:
                    outcomes[position] = await self._block(
                        plans[position], result.prepared, refusal, outcomes[position]
                    )
            elif isinstance(result, int) and is_mistyped(applied[result]):
                # A tablet has no gaps, so none of its rows was written.
                outcomes[position] = await self._outcome_of(plans[position])
        return outcomes

    async def _block(self, data: bytes, prepared: PreparedBlock, applied: Outcome, outcome: Outcome) -> Outcome:
        """Write the mistyped rows of a block again, and return the outcome of the whole block."""
        rows = mistyped_rows(prepared, applied)
        if not rows:
            return outcome
        assert isinstance(outcome, RowsNotWritten)
        slots, data = named_slots(data)
        incarnations, offset = named_incarnations(data)
        plan = cast(BlockPlan, decode_plan(data, offset))
        again = encode_plan(BlockPlan(plan.database, chosen_rows(plan.block, np.array(rows))))
        found = await self._outcome_of(in_slots(slots, of_incarnations(incarnations, again)))
        retried = set(rows)
        others = [(error, [row for row in refused if row not in retried]) for error, refused in outcome.refusals]
        refusals = [(error, refused) for error, refused in others if refused]
        if isinstance(found, RowsNotWritten):
            refusals += [(error, [rows[row] for row in refused]) for error, refused in found.refusals]
        elif found is not None:
            refusals.append((found, rows))
        return RowsNotWritten(refusals) if refusals else None

    async def _outcome_of(self, plan: bytes) -> Outcome:
        try:
            (outcome,) = await self._execute([plan])
        except RequestError as failure:
            return failure.detached()
        return outcome
