"""Collects the rows and removals for the centre, and sends them in requests of the size that the link allows."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC

import numpy as np

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.saved_values import SavedValues
from iotdb_cluster.apps.pipe.schema_differences import series_text
from iotdb_cluster.client.internal_session import Route
from iotdb_cluster.columns.blocks import DeviceRows, joined
from iotdb_cluster.columns.row_sizes import text_sizes
from iotdb_cluster.columns.time_lists import grouped
from iotdb_cluster.errors import RequestError, ValueRefused
from iotdb_cluster.protocol.payloads.packed_rows import most_packed_rows, pack_rows
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.helpers.sizes import CALL_BYTES, MIB
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.span_lists import DeletedTimes, parts_of
from iotdb_cluster.types.spans import MarkedSpan

_ROWS_MAX_BYTES = 16 * MIB
"""The most bytes that the rows of a request may have before compression, unless it has only one row.

A limit on the compressed size is not enough, because long, repetitive strings compress to almost nothing.
"""
_WAITING_REMOVALS_MAX = 500


@dataclass(slots=True)
class Counts:
    """The numbers of points that a sender has handled since it started."""

    points: int = 0
    expired_points: int = 0
    """The number of points that the centre did not store, because they were older than its TTL."""
    deleted_points: int = 0


class Outbox:
    """A buffer of the rows and removals that a pipe sends to the centre (target).

    Nothing is certain to be sent before `flush`. It calls `after_request` after each request. `saved` has the centre's
    values that will be overwritten. It is flushed before any rows are sent, so no value is replaced before its copy is
    durable.
    """

    def __init__(
        self,
        centre: PipeClient,
        fencing_token: bytes,
        counts: Counts,
        saved: SavedValues | None,
        after_request: Callable[[], None],
    ) -> None:
        self._centre = centre
        self._fencing_token = fencing_token
        self._counts = counts
        self._saved = saved
        self._after_request = after_request
        self._rows: list[DeviceRows] = []
        self._points = 0
        self._size_bytes = 0
        self._removals: list[DeletedTimes] = []
        self.too_old: dict[str, MarkedSpan] = {}
        """For each device, a time range that covers the points which were too old for the centre's TTL.

        The centre does not say which rows of a request it has refused, so all devices of that request are listed.
        """

    def add_rows(self, rows: DeviceRows) -> None:
        rows = self._unexpired(rows)
        if not len(rows):
            return
        self._rows.append(rows)
        self._points += rows.points
        self._size_bytes += rows.size_bytes
        if self._points >= self._centre.pace.request_points or self._size_bytes >= _ROWS_MAX_BYTES:
            self._send_rows()

    def add_removals(self, removals: Iterable[DeletedTimes]) -> None:
        for removal in removals:
            self._removals.append(removal)
            if len(self._removals) >= _WAITING_REMOVALS_MAX:
                self._send_removals()

    def flush(self) -> None:
        if self._rows:
            self._send_rows()
        if self._removals:
            self._send_removals()

    def _send_removals(self) -> None:
        removals = self._removals
        self._removals = []
        for part in parts_of(grouped(removals)):
            self._centre.remove(self._fencing_token, part)
            self._after_request()

    def _send_rows(self) -> None:
        if self._saved is not None:
            self._saved.flush()
        rows = self._rows[0] if len(self._rows) == 1 else joined(self._rows)
        shares = self._centre.by_leader(rows) if self._centre.pace.is_worth_routing(self._points) else [(None, rows)]
        self._rows = []
        self._points = 0
        self._size_bytes = 0
        for route, share in shares:
            self._send_share(share, route)

    def _send_share(self, rows: DeviceRows, route: Route | None) -> None:
        pace = self._centre.pace
        for part, packed in self._requests_of(rows):
            begun_s = pace.timer.now_s()
            expired = self._write(part, packed, route)
            pace.after_write(part.points, begun_s)
            self._counts.points += part.points - expired
            self._counts.expired_points += expired
            if expired:
                self._note_too_old(part)  # The centre does not tell which of these rows it has refused.
            self._after_request()

    def _write(self, rows: DeviceRows, packed: bytes, route: Route | None) -> int:
        try:
            return self._centre.write_rows(self._fencing_token, packed, route)
        except RequestError as error:
            # A frame or an entry that is too large has no code of its own. The row stays pending, so a wrong guess
            # costs nothing.
            if error.code == RequestError.code and (row := self._largest_row_text(rows)):
                remedy = "Raise frame_max_mb at the centre"
                raise ValueRefused(f"{row} cannot be sent. {remedy}. The error was {error.message}") from error
            raise

    def _largest_row_text(self, rows: DeviceRows) -> str | None:
        """Describe the row with the most bytes of strings, for an error message.

        Return None if no row has more than `CALL_BYTES` of strings, a size that fits even the smallest limit that the
        centre may set for a request.
        """
        sizes = text_sizes(rows)
        at = int(sizes.argmax())
        if sizes[at] <= CALL_BYTES:
            return None
        texts = {
            name: column.values[0]
            for (name, of), column in rows.slice(at, at + 1).columns.items()
            if of is DataType.TEXT
        }
        name = max(texts, key=lambda name: len(texts[name] or b""))
        series = series_text(self._centre.database.path, rows.slice(at, at + 1).devices[0], name)
        time = int(rows.times[at])
        return (
            f"a row of {sizes[at]:,} bytes for {series} at {exact_time_text(time, UTC, self._centre.precision) or time}"
        )

    def _unexpired(self, rows: DeviceRows) -> DeviceRows:
        refused = self._centre.refused
        if not refused.rules or not len(rows):
            return rows
        is_old = rows.times <= np.array([refused.of(device) for device in rows.devices]).repeat(rows.counts)
        if not is_old.any():
            return rows
        expired = rows.where(is_old)
        self._counts.expired_points += expired.points
        self._note_too_old(expired)
        return rows.where(~is_old)

    def _note_too_old(self, rows: DeviceRows) -> None:
        starts = rows.ends - rows.counts
        firsts = np.minimum.reduceat(rows.times, starts).tolist()
        lasts = np.maximum.reduceat(rows.times, starts).tolist()
        for device, first, last in zip(rows.devices, firsts, lasts, strict=True):
            known = self.too_old.get(device, MarkedSpan(first, last))
            self.too_old[device] = MarkedSpan(min(first, known.first), max(last, known.last))

    def _requests_of(self, rows: DeviceRows) -> Iterator[tuple[DeviceRows, bytes]]:
        """Split rows into requests, and yield the rows and the packed bytes of each.

        Each request gets the size that the link allows at the moment when it is made.
        """
        low = 0
        points = rows.points
        most_rows = most_packed_rows(rows)
        while low < len(rows):
            fitting = min(self._centre.pace.request_points * len(rows) // points, most_rows)
            count = min(max(1, fitting), len(rows) - low)
            while (part := rows.slice(low, low + count).with_values()).size_bytes > _ROWS_MAX_BYTES and count > 1:
                count //= 2
            while len(packed := pack_rows(part)) > CALL_BYTES and count > 1:
                count = max(1, count * CALL_BYTES * 9 // (10 * len(packed)))
                part = rows.slice(low, low + count).with_values()
            yield part, packed
            low += count
