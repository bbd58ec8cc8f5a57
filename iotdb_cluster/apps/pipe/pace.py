"""Adapts the size and the rate of a pipe's requests to its network link, whose speed is unknown and may change."""

import time
from collections.abc import Callable
from math import inf
from typing import NamedTuple

REQUEST_S = 2.0
"""The number of seconds for which one request should occupy the link.

It is short, so that a failure of the link wastes little.
"""
FIRST_POINTS = 20_000
LEAST_POINTS = 200
MOST_POINTS = 500_000
FAST_POINTS = 100_000
"""The request size in points from which a link counts as fast: about 1 Mbit/s or more."""
REQUESTS_OF_PIECE = 4
_FITTING_MAX_POINTS = 4 * MOST_POINTS
_BYTES_PER_KBIT = 125


class Timer(NamedTuple):
    now_s: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep


class Pace:
    """Estimates the speed of a link. `max_kbit` limits the mean rate of both directions together."""

    def __init__(self, timer: Timer, max_kbit: float | None = None) -> None:
        self.timer = timer
        self._bytes_per_s = inf if max_kbit is None else max_kbit * _BYTES_PER_KBIT
        self._round_trip_s = inf
        self._fitting_points = int(max(LEAST_POINTS, min(FIRST_POINTS, self._bytes_per_s * REQUEST_S)))
        """The estimated number of points that the link carries in `REQUEST_S` seconds."""
        self.link_bytes = 0

    @property
    def request_points(self) -> int:
        return min(MOST_POINTS, self._fitting_points)

    @property
    def piece_points(self) -> int:
        """The number of points that a piece, a time range that is compared and finished as a whole, should have.

        A piece should be small, because new changes have to wait for it. On a fast link, a piece still grows beyond a
        few requests, because the edge decodes whole row groups for each piece.
        """
        return REQUESTS_OF_PIECE * self._fitting_points

    def is_worth_routing(self, points: int) -> bool:
        """Return True if a write of this many points should go directly to the leaders of the centre's data groups.

        Finding the leaders of the centre costs round trips, and bytes that a limit on the rate does not count.
        """
        return min(points, self.request_points) >= FAST_POINTS and self._bytes_per_s == inf

    def after_call(self, size_bytes: int, begun_s: float) -> None:
        """Count the bytes of a call and its response, and sleep until the rate limit allows the next call."""
        took_s = self.timer.now_s() - begun_s
        self._round_trip_s = min(self._round_trip_s, took_s)
        self.link_bytes += size_bytes
        if (early_s := size_bytes / self._bytes_per_s - took_s) > 0:
            self.timer.sleep(early_s)

    def after_write(self, points: int, begun_s: float) -> None:
        """Adjust the size of requests to the duration of a finished write.

        The size grows to at most four times that of the write. A small write reduces it only if that write was slow.
        """
        took_s = max(1e-3, self.timer.now_s() - begun_s)
        fitting = points * (REQUEST_S + 2 * self._round_trip_s) / took_s
        if fitting < points or (points >= MOST_POINTS // 2 and fitting < self._fitting_points):
            self._resize(max(fitting, self.request_points / 4))
        elif fitting > self._fitting_points:
            self._resize(min(fitting, max(4 * points, self._fitting_points)))

    def after_failure(self) -> None:
        """Reduce the size of requests to a quarter, but not below `LEAST_POINTS`.

        A link may fail so often that only small requests get through.
        """
        self._resize(self.request_points / 4)

    def _resize(self, points: float) -> None:
        self._fitting_points = int(min(_FITTING_MAX_POINTS, max(LEAST_POINTS, points)))
