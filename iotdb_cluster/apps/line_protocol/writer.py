"""Writes line protocol to a cluster, and says which lines and fields can never be written."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.apps.line_protocol.parser import Batch, parse
from iotdb_cluster.apps.line_protocol.paths import DevicePaths
from iotdb_cluster.apps.line_protocol.recordings import Recordings
from iotdb_cluster.apps.line_protocol.values import add_reason
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.client.session import Session
from iotdb_cluster.client.tables.mixed_rows import MixedRows
from iotdb_cluster.errors import PathIllegal, RequestError, RowsRefused, StatusCode
from iotdb_cluster.types.paths import name_of

_OF_WHOLE_LINES = (StatusCode.NO_PERMISSION_ERROR, StatusCode.OUT_OF_TTL_ERROR, StatusCode.STORAGE_GROUP_ERROR)
"""Other errors may concern only one field."""


class RefusedValue(NamedTuple):
    """A single value that its series or its path does not take."""

    line_number: int
    rows: MixedRows
    row: int
    """Its position in `rows`, each of which has one value."""
    error: RequestError


@dataclass(slots=True)
class Outcome:
    line_count: int = 0
    points: int = 0
    refused: dict[int, str] = field(default_factory=dict)
    """Why a line, or a field of it, can never be written, by line number."""
    code: StatusCode = RequestError.code
    """For the metrics: the status of one of these refusals."""
    refused_values: list[RefusedValue] | None = None
    """A caller that has other places for single values passes a list. They are then listed here, not in `refused`."""


class LineWriter:
    """Keep one for many writes, because it caches paths. Any thread may use it.

    `may_pass` chooses the errors that are raised, so that the caller sends the lines again. Others refuse their line.
    """

    def __init__(
        self, paths: DevicePaths | None = None, *, may_pass: Callable[[RequestError], bool] = is_transient
    ) -> None:
        self.paths = paths or DevicePaths()
        self._may_pass = may_pass

    def write(
        self,
        session: Session,
        database: str,
        data: bytes,
        precision: str = "ns",
        policy: str = "",
        *,
        recordings: Recordings | None = None,
    ) -> Outcome:
        """Write whole lines. For each series and time, the last value counts.

        Raises `RequestError` if the user may write none of the lines, or if they should be sent again. That is harmless
        even if some were written.
        """
        path = self.paths.database_path(session, database, policy)
        outcome = Outcome()
        denied: list[RequestError] = []
        row_count = 0
        now_ns = time.time_ns()
        for batch in parse(data, precision, now_ns, session.precision, recent_ns=now_ns, recordings=recordings):
            outcome.line_count += batch.line_count
            outcome.refused |= batch.refused
            row_count += len(batch.rows)
            errors = self.write_batch(session, path, batch, outcome)
            denied += [error for error in errors.values() if error.code == StatusCode.NO_PERMISSION_ERROR]
        if denied and len(denied) == row_count:
            raise denied[0]
        return outcome

    def write_batch(self, session: Session, path: str, batch: Batch, outcome: Outcome) -> dict[int, RequestError]:
        """Write rows to the database at `path`, and add them to `outcome`. Returns the errors of whole rows."""
        heads = batch.rows.devices
        devices, of_heads = self.paths.devices(session, path, heads)
        for error in of_heads.values():
            if not isinstance(error, PathIllegal) and self._may_pass(error):
                raise error
        rows, places = replace(batch.rows, devices=devices), np.arange(len(heads))
        errors = {row: of_heads[head] for row, head in enumerate(heads) if head in of_heads} if of_heads else {}
        if errors:
            places = np.delete(places, list(errors))
            rows = rows.take(places)
        refused = self._refused(session, rows)
        # The cluster refuses a whole row for one value. So the values are sent again, one in a row. That includes the
        # other rows of these devices, or an earlier line would overwrite a later one.
        doubtful = {rows.devices[row] for row, error in refused.items() if error.code not in _OF_WHOLE_LINES}
        is_done = np.ones(len(rows), np.bool_)
        if doubtful:
            is_done[:] = [device not in doubtful for device in rows.devices]
        errors |= {int(places[row]): error for row, error in refused.items() if is_done[row]}
        widths = rows.shapes.widths[rows.shape_of]
        widths[list(refused)] = 0
        outcome.points += int(widths[is_done].sum())
        if doubtful:
            values, origins = rows.take((~is_done).nonzero()[0]).single_values()
            self._write_values(session, path, values, places[~is_done][origins].tolist(), batch, outcome)
        for row, error in errors.items():
            outcome.refused[batch.line_numbers[row]] = error.message
            outcome.code = error.code
        return errors

    def _write_values(
        self, session: Session, path: str, values: MixedRows, origins: Sequence[int], batch: Batch, outcome: Outcome
    ) -> None:
        """Write rows of one value each. `origins` are their rows in the batch."""
        refused = self._refused(session, values)
        outcome.points += len(values) - len(refused)
        moved: dict[int, str] = {}
        for row, error in refused.items():
            is_taken = error.code == StatusCode.PATH_ALREADY_EXIST_ERROR
            head = batch.rows.devices[origins[row]]
            if is_taken and (device := self.paths.next_device(path, head, values.devices[row])):
                moved[row] = device
            elif outcome.refused_values is not None:
                outcome.refused_values.append(RefusedValue(batch.line_numbers[origins[row]], values, row, error))
            else:
                (only,) = filter(None, values.shapes[values.shape_of[row]])
                add_reason(outcome.refused, batch.line_numbers[origins[row]], name_of(only.name), error.message)
                outcome.code = error.code
        if moved:
            values = replace(values.take(np.array(list(moved))), devices=list(moved.values()))
            self._write_values(session, path, values, [origins[row] for row in moved], batch, outcome)

    def _refused(self, session: Session, rows: MixedRows) -> dict[int, RequestError]:
        """Write rows, and return the errors of the refused ones in their order. Raises an error that may pass."""
        try:
            session.insert_columns(rows)
        except RowsRefused as refusal:
            for error in filter(self._may_pass, refusal.errors.values()):
                raise error from refusal
            return refusal.errors
        return {}
