"""Sends rows of many devices to a node, and finds out which of them were written."""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np

from iotdb_cluster.client.calls.leader_calls import NumberedBlock, by_leader, run_in_parallel
from iotdb_cluster.client.connections.logins import Login, Logins
from iotdb_cluster.client.connections.statuses import (
    TimeRefused,
    check,
    error_of_rows,
    error_of_status,
    had_no_effect,
    node_too_old,
)
from iotdb_cluster.client.tables.blocks import TableBlock
from iotdb_cluster.errors import MalformedInput, OutcomeUnknown, RequestError, RowsRefused, ValueRefused
from iotdb_cluster.protocol.payloads.blocks import decode_positions
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.plans import BlockPlan

Refused = dict[int, RequestError]
"""The rows that were not written, by number, with the reason."""


class TagKeysChanged(RequestError):
    """Raised if a node cannot confirm the version of the tag keys from which the caller has derived its devices.

    Tag keys say which tag of line protocol goes to which level of a device's path.
    """


class TextRow(NamedTuple):
    """One row as `insertRowInBatch` sends it, with its values as strings."""

    device: str
    time: int
    measurements: list[str]
    values: list[str]


class RowCalls:
    """Sends rows and blocks of rows to the nodes, and retries the writes that certainly had no effect.

    With `repeatable`, it also retries a call that may have had an effect. Without `repeatable`, a call with blocks is
    retried only if none of its rows had an effect.
    """

    def __init__(self, logins: Logins, *, repeatable: bool) -> None:
        self._logins = logins
        self._repeatable = repeatable

    def insert_rows(self, rows: Sequence[TextRow]) -> Refused:
        """Write rows, and return the refused ones with their errors.

        Rows whose write had no effect are sent again, without the others. With `repeatable`, so are rows whose outcome
        is unknown. If the attempts end before any row was written or refused for good, the error is raised instead.
        """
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
            again = {row: error for row, error in errors.items() if _may_repeat(error, repeatable=self._repeatable)}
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

    def insert_blocks(self, parts: Sequence[TableBlock], tag_keys_version: int | None = None) -> Refused:
        """Write blocks in their order, and return the refused rows with their errors.

        Raises `TagKeysChanged` if any node cannot confirm `tag_keys_version`. Other errors are raised only if all calls
        have failed without a result for single rows.
        """
        shares = by_leader(self._logins, [NumberedBlock(part.block, part.rows) for part in parts])
        calls = {
            failover: _BlockCall(share, tag_keys_version, repeatable=self._repeatable)
            for failover, share in shares.items()
        }
        outcomes = run_in_parallel({at: call.attempt for at, call in calls.items()}, repeatable=self._repeatable)
        failed = {call: error for call, error in zip(calls.values(), outcomes, strict=True) if error is not None}
        for error in failed.values():
            if isinstance(error, TagKeysChanged):
                raise error
        if len(failed) == len(calls) and all(call.refused is None for call in failed):
            # The error must not say that nothing was written if one call may have had an effect.
            raise max(failed.values(), key=lambda error: isinstance(error, OutcomeUnknown))
        refused: Refused = {}
        for call in calls.values():
            refused |= call.refused_after(failed.get(call))
        return refused


class _BlockCall:
    """The request that sends some blocks to one node. It keeps their outcome across all attempts."""

    def __init__(self, blocks: Sequence[NumberedBlock], tag_keys_version: int | None, *, repeatable: bool) -> None:
        self._plans = [encode_plan(BlockPlan(ROOT, each.block)) for each in blocks]
        self._rows = np.concatenate([each.rows for each in blocks])
        self._has_sparse_blocks = any(each.block.is_sparse for each in blocks)
        self._tag_keys_version = tag_keys_version
        self._repeatable = repeatable
        self.refused: Refused | None = None
        """The refused rows of the last response that had a result for single rows.

        None until there is such a response.
        """

    def attempt(self, login: Login, timeout_ms: int) -> None:
        """Send the blocks once, and record the refused rows. Raises an error if all blocks should be sent again.

        A repeatable call is also sent again if only some of the data groups have failed. It is sent as a whole, because
        the rows of a device must keep their order.
        """
        if login.node_format is None and (self._tag_keys_version is not None or self._has_sparse_blocks):
            # Such a node would ignore the version without a word, and take a sparse block for a damaged one.
            raise node_too_old(f"the node at {login.client.name} cannot read this write")
        request = structs.InsertBlocksRequest(
            sessionId=login.session_id, blocks=self._plans, tagKeysVersion=self._tag_keys_version
        )
        answer = login.client.call("insertBlocks", (request,), timeout_ms)
        by_position = refusals_in(answer)
        refused = dict(zip(self._rows[list(by_position)].tolist(), by_position.values(), strict=True))
        errors = list(refused.values())
        again = [error for error in errors if _may_repeat(error, repeatable=self._repeatable)]
        is_unknown = all(isinstance(error, OutcomeUnknown) for error in errors)
        if len(errors) == len(self._rows) and (is_unknown or len(again) == len(errors)):
            raise errors[0]
        self.refused = refused
        if again and self._repeatable:
            raise again[0]

    def refused_after(self, failure: RequestError | None) -> Refused:
        """Return the rows that are not known to be written. `failure` is the error that has ended the attempts."""
        if failure is None:
            return self.refused or {}
        if self.refused is None:
            return dict.fromkeys(self._rows.tolist(), failure)
        # A repetition may have written the rows on which the last response had no effect.
        is_unknown = isinstance(failure, OutcomeUnknown)
        return {row: failure if is_unknown and had_no_effect(error) else error for row, error in self.refused.items()}


def refusals_in(answer: structs.InsertBlocksAnswer) -> Refused:
    """Return the rows that the response to `insertBlocks` refuses. Rows are numbered through all blocks of the call.

    An error that concerns the whole call is raised, for example `TagKeysChanged`.
    """
    if answer.hasOtherTagKeys:
        raise TagKeysChanged("the tag keys have changed")
    if not answer.refused:
        check(answer.status)
    refused: Refused = {}
    for rows in answer.refused:
        refused |= dict.fromkeys(decode_positions(rows.rows), error_of_rows(rows))
    return refused


def _may_repeat(error: RequestError, *, repeatable: bool) -> bool:
    return had_no_effect(error) or (repeatable and isinstance(error, OutcomeUnknown))


class TimesRefused(RowsRefused, ValueRefused):
    """Rows were refused, and all of them for the unit of their timestamps."""


def check_all_written(refused: Refused, count: int) -> None:
    if refused:
        error = TimesRefused if all(isinstance(each, TimeRefused) for each in refused.values()) else RowsRefused
        raise error(dict(sorted(refused.items())), count)
