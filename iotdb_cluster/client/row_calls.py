"""Sends rows of many devices to a node, and finds out which of them were written."""

from collections.abc import Sequence
from typing import NamedTuple

from iotdb_cluster.client.logins import Login, Logins
from iotdb_cluster.client.statuses import check, error_of_status, had_no_effect
from iotdb_cluster.client.tables.blocks import TableBlock
from iotdb_cluster.errors import MalformedInput, OutcomeUnknown, RequestError, RowsRefused
from iotdb_cluster.payloads.blocks import decode_positions
from iotdb_cluster.payloads.plans import encode_plan
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.plans import BlockPlan
from iotdb_cluster.wire import structs

Refused = dict[int, RequestError]
"""The rows that were not written, by number, with the reason."""


class TextRow(NamedTuple):
    device: str
    time: int
    measurements: list[str]
    values: list[str]


class RowCalls:
    """`repeatable`: also repeat a call that may have had an effect."""

    def __init__(self, logins: Logins, *, repeatable: bool) -> None:
        self._logins = logins
        self._repeatable = repeatable

    def insert_rows(self, rows: Sequence[TextRow]) -> Refused:
        """Write rows. Those that had no effect are sent again, without the others."""
        refused: Refused = {}
        unsent = list(range(len(rows)))

        def attempt(login: Login, timeout_ms: int) -> None:
            request = structs.TSInsertInBatchReq(
                sessionId=login.session_id,
                deviceIds=[rows[row].device for row in unsent],
                measurementsList=[rows[row].measurements for row in unsent],
                valuesList=[rows[row].values for row in unsent],
                timestamps=[rows[row].time for row in unsent],
            )
            answer = login.client.call("insertRowInBatch", (request,), timeout_ms)
            outcomes = [error_of_status(status) for status in answer.statusList]
            if len(outcomes) != len(unsent):
                raise next((error for error in outcomes if error), MalformedInput("fewer statuses than rows"))
            errors = {row: error for row, error in zip(unsent, outcomes, strict=True) if error is not None}
            again = {row: error for row, error in errors.items() if self._may_repeat(error)}
            refused.update((row, error) for row, error in errors.items() if row not in again)
            unsent[:] = again
            if again:
                raise again[unsent[0]]

        try:
            self._logins.failover_for().run(attempt, repeatable=self._repeatable)
        except RequestError as error:
            if len(unsent) == len(rows):
                raise
            refused.update(dict.fromkeys(unsent, error))
        return refused

    def insert_blocks(self, parts: Sequence[TableBlock]) -> Refused:
        blocks = [encode_plan(BlockPlan(ROOT, part.block)) for part in parts]
        rows = [row for part in parts for row in part.rows.tolist()]

        def attempt(login: Login, timeout_ms: int) -> Refused:
            request = structs.InsertBlocksRequest(sessionId=login.session_id, blocks=blocks)
            answer = login.client.call("insertBlocks", (request,), timeout_ms)
            if not answer.refused:
                check(answer.status)
            refused: Refused = {}
            for each in answer.refused:
                error = error_of_status(each.status) or MalformedInput("rows were refused without a reason")
                refused.update((rows[position], error) for position in decode_positions(each.rows))
            errors = list(refused.values())
            is_unknown = all(isinstance(error, OutcomeUnknown) for error in errors)
            if len(errors) == len(rows) and (is_unknown or all(map(self._may_repeat, errors))):
                raise errors[0]
            return refused

        return self._logins.failover_for(parts[0].block.devices[0]).run(attempt, repeatable=self._repeatable)

    def _may_repeat(self, error: RequestError) -> bool:
        return had_no_effect(error) or (self._repeatable and isinstance(error, OutcomeUnknown))


def check_all_written(refused: Refused, count: int) -> None:
    if refused:
        raise RowsRefused(dict(sorted(refused.items())), count)
