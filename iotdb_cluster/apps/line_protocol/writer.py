"""Writes line protocol to a cluster, and says which lines and fields can never be written."""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

import numpy as np

from iotdb_cluster.apps.line_protocol.latest_lines import LatestLines, LineAdmission, StoredRows
from iotdb_cluster.apps.line_protocol.parser import Batch, parse
from iotdb_cluster.apps.line_protocol.paths import DevicePaths
from iotdb_cluster.apps.line_protocol.values import add_reason
from iotdb_cluster.client.calls.row_calls import TagKeysChanged
from iotdb_cluster.client.connections.statuses import TimeRefused, is_transient
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.tables.mixed_rows import MixedRows
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.columns.blocks import Positions
from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import Busy, PathIllegal, RequestError, RowsRefused, StatusCode, ValueRefused
from iotdb_cluster.types.paths import name_of
from iotdb_cluster.types.precision import Precision

_OF_WHOLE_LINES = (StatusCode.NO_PERMISSION_ERROR, StatusCode.OUT_OF_TTL_ERROR, StatusCode.STORAGE_GROUP_ERROR)
"""The status codes that refuse a whole line. Other errors may concern only one of its fields."""
_ADVICE_ON_PRECISION = ". Otherwise, check that precision names the unit of your times"


class RefusedValue(NamedTuple):
    """A single value that the cluster has refused, for example because of the type or the path of its series."""

    line_number: int
    rows: MixedRows
    row: int
    """The position of the value in `rows`, in which each row has a single value."""
    error: RequestError


class _Sent(NamedTuple):
    """The result of the first attempt to write a batch."""

    rows: MixedRows
    """The rows of the batch for which a device path was found, and which were sent."""
    places: Positions
    """The position of each sent row in the batch."""
    errors: dict[int, RequestError]
    """The reason why no device path was found for each other row, by its position in the batch."""
    refused: dict[int, RequestError]
    """The errors of the sent rows that the cluster has refused, by position in `rows`."""


@dataclass(slots=True)
class Outcome:
    """The result of writing some lines: how many points were stored, and which lines were refused and why."""

    database: str = ""
    """The path of the database that has got the lines. Only `LineWriter.write` sets it."""
    line_count: int = 0
    points: int = 0
    refused: dict[int, str] = field(default_factory=dict)
    """Why a line, or a field of it, can never be written, by line number."""
    codes: dict[int, StatusCode] = field(default_factory=dict)
    """The status of each line that the cluster has refused, wholly or in part."""
    refused_values: list[RefusedValue] | None = None
    """The single values that the cluster has refused, or None if they are to be reported in `refused`.

    A caller that can store such values in other series passes an empty list.
    """
    admission: LineAdmission | None = None
    """What compares the lines with earlier requests. It is only set within `LineWriter.resolving_collisions`."""

    @property
    def code(self) -> StatusCode:
        """The status of one of the refusals, for the metrics."""
        return next(reversed(self.codes.values()), RequestError.code)

    def note_stored(self, rows: MixedRows, batch: Batch, places: Positions) -> None:
        """Count the points of rows that the cluster has stored. `places` has the position of each row in `batch`."""
        self.points += int(rows.shapes.widths[rows.shape_of].sum())
        if self.admission is not None:
            self.admission.stored.append(StoredRows(rows, batch, places))

    def admitted(self, rows: MixedRows, batch: Batch, places: Positions) -> MixedRows:
        """Return the rows as they may be sent. `places` has the position of each row in `batch`."""
        return rows if self.admission is None else self.admission.admit(rows, batch, places)


def check_permitted(row_errors: Sequence[RequestError], row_count: int, may_write: Callable[[], bool | None]) -> None:
    """Raise the first permission error among `row_errors` if the user may write nowhere in the database.

    `may_write` asks the cluster. If the node is too old to tell, the error is raised only if all rows were denied.

    After this error, a collector repeats the batch, and sends no other meanwhile. That preserves its lines until the
    privilege is granted. But if some paths are permitted, a batch that happens to have none of them would hold up all
    later lines, so its lines are only refused.
    """
    denied = [error for error in row_errors if error.code == StatusCode.NO_PERMISSION_ERROR]
    if not denied:
        return
    is_permitted = may_write()
    if is_permitted is None:
        is_permitted = len(denied) < row_count
    if not is_permitted:
        raise denied[0]


class LineWriter:
    """Parses line protocol and writes it to a cluster. Any thread may use it.

    Keep one writer for many writes, because it caches paths and remembers the latest values.

    `may_pass` chooses the errors that are transient. They are raised, so that the caller sends the lines again. Any
    other error of a row refuses its line or some of its fields. Errors that concern the whole request are raised.
    """

    def __init__(
        self, paths: DevicePaths | None = None, *, may_pass: Callable[[RequestError], bool] = is_transient
    ) -> None:
        self.paths = paths or DevicePaths()
        self.latest = LatestLines()
        self._may_pass = may_pass

    def write(
        self,
        session: InternalSession,
        database: str,
        data: bytes,
        precision: str = "ns",
        policy: str = "",
        *,
        user: str = "",
        is_of_questdb: bool = False,
        times_ns: Times | None = None,
    ) -> Outcome:
        """Parse and write line protocol, and return which lines were refused. `data` must consist of whole lines.

        Lines with exactly the same time replace each other. Values that collide with another one of this request, or of
        an earlier request of the same `user`, move to free timestamps. Those of a fast signal are refused.

        Raises `RequestError` if the user may write nowhere in the database, even if `data` has no lines, or if the
        lines should be sent again. Sending them again is harmless even if some were written, except that a line without
        a timestamp then gets a new one, and may be stored twice. A caller that knows the timestamps of an earlier
        attempt prevents that with `times_ns`, which has one for each row of a body that is a single batch.
        """
        path = self.paths.database_path(session, database, policy)
        outcome = Outcome(path)
        row_errors: list[RequestError] = []
        row_count = 0
        now_ns = time.time_ns()
        batches = parse(
            data,
            precision,
            now_ns,
            session.precision,
            recent_ns=now_ns,
            find_stored=partial(self._stored_recordings, session, path),
            is_of_questdb=is_of_questdb,
        )
        if times_ns is not None:
            batches = (_at_times(batch, times_ns, session.precision) for batch in batches)
        with self.resolving_collisions(session, outcome, user):
            for batch in batches:
                outcome.line_count += batch.line_count
                outcome.refused |= batch.refused
                row_count += len(batch.rows)
                row_errors += self.write_batch(session, path, batch, outcome).values()
        check_permitted(row_errors, row_count, partial(self.paths.may_write, session, path))
        # Tools test their settings with an empty write.
        if not outcome.line_count and self.paths.may_write(session, path) is False:
            raise RequestError(
                f"this user may write nowhere in {path}: correct the name of the database, or grant the user the "
                "privilege INSERT_TIMESERIES on it",
                code=StatusCode.NO_PERMISSION_ERROR,
            )
        return outcome

    @contextmanager
    def resolving_collisions(self, session: InternalSession, outcome: Outcome, user: str) -> Iterator[None]:
        """Move the colliding rows of the batches that are written in this context, and report that to the cluster.

        The values that cannot move are refused in `outcome`.
        """
        admission = LineAdmission(self.latest, user, session.precision, partial(_read_stored, session))
        outcome.admission = admission
        try:
            yield
        finally:
            admission.finish()
            outcome.admission = None
        if (moved := admission.moved()) and (outcome.points or moved.refused):
            session.report_moves(moved)
        for line, name, reason in admission.refusals():
            add_reason(outcome.refused, line, name_of(name), reason)
            outcome.codes.setdefault(line, ValueRefused.code)

    def write_batch(
        self, session: InternalSession, path: str, batch: Batch, outcome: Outcome
    ) -> dict[int, RequestError]:
        """Write a batch of parsed lines to the database at `path`, and add its points and refusals to `outcome`.

        The parser's refusals in `batch.refused` are left to the caller. Returns the errors of the rows that were
        refused as a whole, by their position in the batch.
        """
        rows, places, errors, refused = self._send(session, path, batch, outcome)
        if not errors and not refused:
            outcome.note_stored(rows, batch, places)
            return {}
        self._raise_transient(refused.values())
        # The cluster refuses a whole row for one value. So the values are sent again, one in a row. That includes the
        # other rows of these devices, or an earlier line would overwrite a later one.
        doubtful_rows = [
            row
            for row, error in refused.items()
            if error.code not in _OF_WHOLE_LINES and not isinstance(error, TimeRefused)
        ]
        doubtful = {rows.devices[row] for row in doubtful_rows}
        is_done = np.ones(len(rows), np.bool_)
        if doubtful:
            is_done[:] = [device not in doubtful for device in rows.devices]
        errors |= {int(places[row]): error for row, error in refused.items() if is_done[row]}
        written = np.setdiff1d(is_done.nonzero()[0], np.array(list(refused), np.intp))
        outcome.note_stored(rows.take(written), batch, places[written])
        if doubtful:
            values, origins = rows.take((~is_done).nonzero()[0]).single_values()
            self._write_values(session, path, values, places[~is_done][origins].tolist(), batch, outcome)
        for row, error in errors.items():
            advice = _ADVICE_ON_PRECISION if isinstance(error, TimeRefused) else ""
            outcome.refused[batch.line_numbers[row]] = error.message + advice
            outcome.codes[batch.line_numbers[row]] = error.code
        return errors

    def _raise_transient(self, errors: Iterable[RequestError]) -> None:
        for error in filter(self._may_pass, errors):
            raise error

    def _stored_recordings(self, session: InternalSession, path: str, heads: Sequence[str]) -> set[str]:
        """Return the measurements and tags whose stored points count from the start of a recording."""
        devices, _ = self.paths.devices(session, path, heads)
        recordings = set(session.find_recordings(sorted(set(filter(None, devices)))))
        return {head for head, device in zip(heads, devices, strict=True) if device in recordings}

    def _send(self, session: InternalSession, path: str, batch: Batch, outcome: Outcome) -> _Sent:
        """Find the device path for each row's measurement and tags, and send the rows that got one."""
        heads = batch.rows.devices
        places = np.arange(len(heads))
        if cached := self.paths.cached_devices(path, heads):
            rows = outcome.admitted(replace(batch.rows, devices=cached.devices), batch, places)
            with suppress(TagKeysChanged):
                return _Sent(rows, places, {}, _refused(session, rows, cached.tag_keys_version))
        devices, of_heads = self.paths.devices(session, path, heads)
        rows = replace(batch.rows, devices=devices)
        errors = {row: of_heads[head] for row, head in enumerate(heads) if head in of_heads} if of_heads else {}
        if errors:
            self._raise_transient([error for error in errors.values() if not isinstance(error, PathIllegal)])
            places = np.delete(places, list(errors))
            rows = rows.take(places)
        rows = outcome.admitted(rows, batch, places)
        refused: dict[int, RequestError] = {}
        for turn in self.paths.turns_of(rows.devices):
            own = _refused(session, rows if len(turn) == len(rows) else rows.take(turn))
            refused |= {int(turn[row]): error for row, error in own.items()}
        return _Sent(rows, places, errors, dict(sorted(refused.items())))

    def _write_values(
        self,
        session: InternalSession,
        path: str,
        values: MixedRows,
        origins: Sequence[int],
        batch: Batch,
        outcome: Outcome,
    ) -> None:
        """Write rows that each have a single value, so that a refused value does not affect the rest of its line.

        `origins` has the position in `batch` of the row that each value comes from. A value whose path is taken is
        tried again at the next possible device path.
        """
        refused = _refused(session, values)
        self._raise_transient(refused.values())
        written = np.delete(np.arange(len(values)), list(refused))
        outcome.note_stored(values.take(written), batch, np.array(origins, np.intp)[written])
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
                outcome.codes[batch.line_numbers[origins[row]]] = error.code
        if moved:
            values = replace(values.take(np.array(list(moved))), devices=list(moved.values()))
            self._write_values(session, path, values, [origins[row] for row in moved], batch, outcome)


def _read_stored(session: InternalSession, stored: StoredPoints) -> None:
    """Read the stored points around a collision. Any error is transient, so that the collector keeps its lines."""
    try:
        session.read_stored(stored)
    except RequestError as error:
        raise Busy(f"values collide, and the stored points around them cannot be read now: {error.message}") from error


def _at_times(batch: Batch, times_ns: Times, cluster: Precision) -> Batch:
    rows = replace(batch.rows, times=times_ns // cluster.unit_ns)
    return replace(batch, rows=rows, times_ns=times_ns, lacks_time=None)


def _refused(session: InternalSession, rows: MixedRows, tag_keys_version: int | None = None) -> dict[int, RequestError]:
    """Write rows, and return the errors of the refused ones by position, in ascending order."""
    try:
        session.insert_columns(rows, tag_keys_version=tag_keys_version)
    except RowsRefused as refusal:
        return refusal.errors
    return {}
