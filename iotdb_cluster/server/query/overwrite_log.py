"""Remembers for a while that gateways have reported overwritten points, so that `status` can warn of them."""

import threading

from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.report import OverwriteReport

WARNING_LASTS_MS = 3_600_000
"""The time without overwritten points after which a node forgets the earlier ones."""


class OverwriteLog:
    """Adds up the overwritten points that are reported to one node. Any thread may use it."""

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._points = 0
        self._finer_unit: Precision | None = None
        self._last_at_ms = 0

    def add(self, points: int, finer_unit: Precision | None, now_ms: int) -> None:
        """Count the points of one request. Of all units that requests would have needed, the finest one is kept."""
        with self._guard:
            self._expire(now_ms)
            self._points += points
            units = filter(None, (self._finer_unit, finer_unit))
            self._finer_unit = max(units, key=lambda unit: unit.per_second, default=None)
            self._last_at_ms = now_ms

    def report(self, now_ms: int) -> OverwriteReport:
        with self._guard:
            self._expire(now_ms)
            return OverwriteReport(self._points, self._finer_unit or "")

    def _expire(self, now_ms: int) -> None:
        if now_ms - self._last_at_ms >= WARNING_LASTS_MS:
            self._points = 0
            self._finer_unit = None
