"""The interface of a sink, which stores decoded messages, and the sink that writes them to the cluster."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import NamedTuple, Protocol

import numpy as np

from iotdb_cluster.apps.line_protocol.parser import Batch
from iotdb_cluster.apps.line_protocol.paths import DevicePaths, GivenPaths
from iotdb_cluster.apps.line_protocol.writer import LineWriter, Outcome, RefusedValue
from iotdb_cluster.apps.mqtt.decoder import Decoded
from iotdb_cluster.apps.mqtt.message import Message
from iotdb_cluster.apps.mqtt.placement import Placement
from iotdb_cluster.apps.mqtt.remarks import Remarks
from iotdb_cluster.apps.mqtt.session import SubscriberSession
from iotdb_cluster.apps.mqtt.units import SeriesUnits
from iotdb_cluster.apps.mqtt.values import Point, Series, point_at, rows_of
from iotdb_cluster.client.calls.device_calls import rows_in
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.errors import ErrorKind, RequestError, RowsRefused, StatusCode, StatusError
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.refused_writes import is_listed

_CODES_OF_BAD_VALUES = frozenset(
    {
        StatusCode.PATH_ALREADY_EXIST_ERROR,
        StatusCode.PATH_NOT_EXIST_ERROR,
        StatusCode.METADATA_ERROR,
        StatusCode.OUT_OF_TTL_ERROR,
        StatusCode.PATH_ILLEGAL,
        StatusCode.EXECUTE_STATEMENT_ERROR,
    }
)

_CAUSES_REPORTED = 5
PROBES_OF_REQUEST = 1_000
BACKLOG_MIN_MESSAGES = 500
"""The least number of messages for which a batch is written directly to the leaders of the data groups.

Smaller batches go to one node. They would gain nothing, and messages that arrive during the search for the leaders
would get a late arrival timestamp.
"""


class Stored(NamedTuple):
    points: int
    remarks: Remarks


class Sink(Protocol):
    @property
    def precision(self) -> Precision:
        """The timestamp precision of the destination. Raises `RequestError` if it is not known yet."""

    def find_text_series(self, marks: Sequence[Point]) -> Collection[Series]:
        """Return the series whose marks, such as `n/a`, an existing TEXT series takes. Raises like `store`."""

    def read_stored(self, stored: StoredPoints, *, has_heads: bool) -> None:
        """Add the stored points that are asked for. Raises like `store`.

        With `has_heads`, the devices in `stored` are the measurements and tags of lines.
        """

    def store(self, messages: Sequence[Message], decoded: Decoded) -> Stored:
        """Store the points of the messages, and return once they are durable. A dry run only prints them.

        Raises `RequestError` if the whole batch must be stored again.
        """


def _may_pass(error: RequestError) -> bool:
    """Return True if a write that failed with this error should be retried.

    A message is given up only if the cluster has refused its content. Anything else is worth waiting for.
    """
    return is_transient(error) or not (isinstance(error, StatusError) and error.number in _CODES_OF_BAD_VALUES)


class ClusterSink:
    def __init__(self, session: SubscriberSession, prefix: str) -> None:
        self._session = session
        self._prefix = prefix
        self._units = SeriesUnits(session.claim_units)
        self._records = LineWriter(GivenPaths(), may_pass=_may_pass)
        self._lines = LineWriter(DevicePaths(), may_pass=_may_pass)

    @property
    def precision(self) -> Precision:
        return self._session.precision

    def find_text_series(self, marks: Sequence[Point]) -> Collection[Series]:
        with self._reporting_refusal():
            return Placement(self._prefix, self._write_points, Remarks(), self._units).find_places(
                marks, self._find_texts
            )

    def read_stored(self, stored: StoredPoints, *, has_heads: bool) -> None:
        paths = (self._lines if has_heads else self._records).paths
        for heads, measurements, first, last in stored.scans():
            with self._reporting_refusal():
                devices, _ = paths.devices(self._session, self._prefix, heads)
            head_of = {device: head for device, head in zip(devices, heads, strict=True) if device}
            for page in self._session.scan_pages(list(head_of), measurements, first, last):
                stored.add_page(replace(rows_in(page), devices=tuple(map(head_of.__getitem__, page.devices))))

    def store(self, messages: Sequence[Message], decoded: Decoded) -> Stored:
        self._session.write_to_leaders(is_wanted=len(messages) >= BACKLOG_MIN_MESSAGES)
        with self._reporting_refusal():
            stored = self._store(decoded)
        if causes := list(dict.fromkeys(stored.remarks.refused.values())):
            self._session.report_refusal(causes[:_CAUSES_REPORTED])
        if stored.remarks.moved:
            self._session.report_moves(stored.remarks.moved)
        return stored

    @contextmanager
    def _reporting_refusal(self) -> Iterator[None]:
        try:
            yield
        except RequestError as error:
            if is_listed(error) and error.code != StatusCode.WRONG_LOGIN_PASSWORD_ERROR:
                self._session.report_refusal([error.message], error.code)
            raise

    def _store(self, decoded: Decoded) -> Stored:
        remarks, values = decoded.remarks.copy(), list[RefusedValue]()
        outcome = Outcome(refused=remarks.refused, refused_values=values)
        placement = Placement(self._prefix, self._write_points, remarks, self._units)
        self._units.begin_batch()
        records = [placement.without_other_units(batch, decoded.with_units) for batch in decoded.records]
        for writer, batches in ((self._records, records), (self._lines, decoded.lines)):
            for batch in batches:
                self._write(writer, batch, outcome)
        refused = [(decoded.with_spelling(_point_of(each)), each.error) for each in values]
        placed = placement.place(refused) + placement.place_marks(decoded.marks, self._find_texts)
        self._units.end_batch()
        return Stored(outcome.points + len(placed), remarks)

    def _find_texts(self, points: Sequence[Point], *, is_guess: bool) -> list[tuple[str, str]]:
        refusals = {
            start + at: error
            for start in range(0, len(points), PROBES_OF_REQUEST)
            for at, error in self._session.probe(points[start : start + PROBES_OF_REQUEST]).items()
        }
        for error in filter(_may_pass, refusals.values()):
            if not is_guess or error.code != StatusCode.NO_PERMISSION_ERROR:
                raise error
        texts = [points[at] for at in sorted(refusals) if refusals[at].kind is ErrorKind.NEEDS_QUOTES]
        return [(point.device, point.name) for point in texts]

    def _write_points(self, points: Sequence[Point]) -> dict[int, RequestError]:
        try:
            self._session.insert_columns(rows_of(points))
        except RowsRefused as refusal:
            for error in filter(_may_pass, refusal.errors.values()):
                raise error from refusal
            return refusal.errors
        except RequestError as error:
            if _may_pass(error):
                raise
            if len(points) == 1:
                return {0: error}
            half = len(points) // 2
            first, second = self._write_points(points[:half]), self._write_points(points[half:])
            return first | {half + at: each for at, each in second.items()}
        return {}

    def _write(self, writer: LineWriter, batch: Batch, outcome: Outcome) -> None:
        try:
            writer.write_batch(self._session, self._prefix, batch, outcome)
        except RequestError as error:
            if _may_pass(error):
                raise
            # The cluster has refused the whole request. Halves of it show which rows are the cause.
            if len(batch.rows) == 1:
                outcome.refused[batch.line_numbers[0]] = error.message
                return
            for half in np.array_split(np.arange(len(batch.rows)), 2):
                positions = [batch.line_numbers[row] for row in half.tolist()]
                self._write(writer, replace(batch, rows=batch.rows.take(half), line_numbers=positions), outcome)


def _point_of(value: RefusedValue) -> Point:
    position, rows, row, _ = value
    (field,) = filter(None, rows.shapes[rows.shape_of[row]])
    return point_at(rows, row, field, rows.starts[row], position)
