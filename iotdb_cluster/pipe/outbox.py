"""Collects the rows and removals for the centre, and sends them in requests of the size that the link allows."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.client.internal_session import Route
from iotdb_cluster.columns.blocks import DeviceRows, joined
from iotdb_cluster.payloads.packed_rows import CELLS_MAX, pack_rows
from iotdb_cluster.pipe.client import PipeClient
from iotdb_cluster.types.pipes import Removal
from iotdb_cluster.types.sizes import CALL_BYTES, MIB

_ROWS_MAX_BYTES = 16 * MIB
"""For the rows of a request before they are packed. Long strings that repeat themselves pack into next to nothing."""
_REMOVALS_OF_CALL = 500


@dataclass(slots=True)
class Counts:
    """What a sender has done since its start."""

    points: int = 0
    expired_points: int = 0
    """These were not stored, because the centre's TTL had passed."""
    deleted_points: int = 0


class Outbox:
    """A buffer of writes to the centre.

    Nothing is certain to be sent before `flush`. It calls `after_request` after each request.
    """

    def __init__(
        self, centre: PipeClient, fencing_token: bytes, counts: Counts, after_request: Callable[[], None]
    ) -> None:
        self._centre = centre
        self._fencing_token = fencing_token
        self._counts = counts
        self._after_request = after_request
        self._rows: list[DeviceRows] = []
        self._points = 0
        self._size_bytes = 0
        self._removals: list[Removal] = []

    def add_rows(self, rows: DeviceRows) -> None:
        rows = self._unexpired(rows)
        if not len(rows):
            return
        self._rows.append(rows)
        self._points += rows.points
        self._size_bytes += rows.size_bytes
        if self._points >= self._centre.pace.request_points or self._size_bytes >= _ROWS_MAX_BYTES:
            self._send_rows()

    def add_removals(self, removals: Iterable[Removal]) -> None:
        for removal in removals:
            self._removals.append(removal)
            if len(self._removals) >= _REMOVALS_OF_CALL:
                self._send_removals()

    def flush(self) -> None:
        if self._rows:
            self._send_rows()
        if self._removals:
            self._send_removals()

    def _send_removals(self) -> None:
        removals = self._removals
        self._removals = []
        self._centre.remove(self._fencing_token, removals)
        self._after_request()

    def _send_rows(self) -> None:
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
            expired = self._centre.write_rows(self._fencing_token, packed, route)
            pace.after_write(part.points, begun_s)
            self._counts.points += part.points - expired
            self._counts.expired_points += expired
            self._after_request()

    def _unexpired(self, rows: DeviceRows) -> DeviceRows:
        refused = self._centre.refused
        if not refused.rules or not len(rows):
            return rows
        left = rows.where(rows.times > np.array([refused.of(device) for device in rows.devices]).repeat(rows.counts))
        self._counts.expired_points += rows.points - left.points
        return left

    def _requests_of(self, rows: DeviceRows) -> Iterator[tuple[DeviceRows, bytes]]:
        """Each request has the size that the link allows when it is made."""
        low = 0
        points = rows.points
        while low < len(rows):
            fitting = min(self._centre.pace.request_points * len(rows) // points, CELLS_MAX // len(rows.columns))
            count = min(max(1, fitting), len(rows) - low)
            while (part := rows.slice(low, low + count).with_values()).size_bytes > _ROWS_MAX_BYTES and count > 1:
                count //= 2
            while len(packed := pack_rows(part)) > CALL_BYTES and count > 1:
                count = max(1, count * CALL_BYTES * 9 // (10 * len(packed)))
                part = rows.slice(low, low + count).with_values()
            yield part, packed
            low += count
