"""Remembers where rows have moved to, so that later rows keep their order, and a repeated row finds its place again."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from operator import itemgetter
from typing import NamedTuple

import numpy as np

from iotdb_cluster.collisions.finding import NO_ROWS, are_within
from iotdb_cluster.collisions.sent_values import RowsWrite
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

_POINT_BYTES, _TIMELINE_BYTES = 300, 600
_POINTS_OF_SERIES_MAX = 20_000
_SPANS_MAX = 20_000
_GIVEN = itemgetter(0)


class Occupant(NamedTuple):
    """The value that a series has at some timestamp."""

    value: int
    own_time: int
    """The timestamp that the value would have if it had not moved."""


class Timeline:
    """The known points of one series around its collisions."""

    __slots__ = ("fast", "occupants", "order")

    def __init__(self) -> None:
        self.occupants: dict[int, Occupant] = {}
        self.order: list[tuple[int, int]] = []
        """The given time in nanoseconds and the timestamp of each point, sorted."""
        self.fast = range(0)
        """The timestamps at which the series was last found to be a fast signal."""

    def add(self, given_ns: int, time: int, occupant: Occupant) -> None:
        self.occupants[time] = occupant
        place = bisect_left(self.order, (given_ns, time))
        if self.order[place : place + 1] != [(given_ns, time)]:
            self.order.insert(place, (given_ns, time))

    def times_of(self, given_ns: int) -> list[int]:
        """Return the ascending timestamps of the points that were sent with exactly this time."""
        order = self.order
        first, end = bisect_left(order, given_ns, key=_GIVEN), bisect_right(order, given_ns, key=_GIVEN)
        return [time for _, time in order[first:end]]

    def neighbours(self, given_ns: int) -> tuple[int, int]:
        """Return the timestamps of the predecessor and the successor of a new point with this time."""
        order, place = self.order, bisect_right(self.order, given_ns, key=_GIVEN)
        return order[place - 1][1] if place else LEAST_TIME, order[place][1] if place < len(order) else GREATEST_TIME

    def trim(self) -> None:
        if len(self.order) > _POINTS_OF_SERIES_MAX:
            del self.order[: -_POINTS_OF_SERIES_MAX // 2]
            self.occupants = {time: self.occupants[time] for _, time in self.order}

    @property
    def size_bytes(self) -> int:
        return _TIMELINE_BYTES + _POINT_BYTES * len(self.order)


class Timelines:
    """The `Timeline` of each series that has recently had a collision, and the time ranges that moves have touched.

    Such a range is a *span*. It reaches from the own timestamp of a row to the one that the row has moved to.
    """

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._by_series: dict[int, tuple[Timeline, int]] = {}
        """The timelines with their counted sizes, the least recently used first."""
        self._size_bytes = 0
        self._spans = np.empty((3, 0), np.int64)
        """For each span, the hash of its device plus that of its sender, and its first and last timestamp."""
        self.newest = LEAST_TIME
        """A timestamp that no span exceeds."""

    def of_series(self, series: int) -> Timeline:
        """Return the timeline with this `series_keys`. A new one lasts only if it is passed to `keep`."""
        return self._by_series[series][0] if series in self._by_series else Timeline()

    def keep(self, timelines: Iterable[tuple[int, Timeline]]) -> None:
        """Remember new or changed timelines by their series, and forget others if the memory is full."""
        for series, timeline in timelines:
            timeline.trim()
            self._size_bytes += timeline.size_bytes - self._by_series.pop(series, (None, 0))[1]
            self._by_series[series] = timeline, timeline.size_bytes
        while self._size_bytes > self._max_bytes:
            self._size_bytes -= self._by_series.pop(next(iter(self._by_series)))[1]

    def add_spans(self, write: RowsWrite, rows: Positions, new_times: Times) -> None:
        """Note that some rows of a write have moved to other timestamps, or have lost values at their own."""
        times = write.times[rows]
        owners = write.row_keys()[rows] - times + hash(write.sender)
        spans = np.array([owners, np.minimum(times, new_times), np.maximum(times, new_times)])
        spans = spans[:, np.lexsort((spans[1], owners))]
        # The spans of a burst overlap, and become one.
        is_first = np.append(True, (np.diff(spans[0]) != 0) | (spans[1, 1:] > spans[2, :-1]))
        lasts = np.maximum.reduceat(spans[2], is_first.nonzero()[0])
        spans = np.array([*spans[:2, is_first], lasts])[:, lasts.argsort()]
        self._spans = np.hstack([self._spans, spans])[:, -_SPANS_MAX:]
        self.newest = int(self._spans[2].max())

    def rows_in_spans(self, write: RowsWrite) -> Positions:
        """Return the rows of a write whose timestamp lies in a span of their device."""
        if write.oldest > self.newest or not (is_near := self._are_between(write.oldest, write.newest)).any():
            return NO_ROWS
        owners, firsts, lasts = self._spans[:, is_near]
        return are_within(write.row_keys() + hash(write.sender), owners + firsts, owners + lasts).nonzero()[0]

    def has_span_at(self, device: str, time: int, sender: str) -> bool:
        owners = self._spans[0, self._are_between(time, time)]
        return bool((owners - hash(sender) == hash(device)).any())

    def _are_between(self, first: int, last: int) -> Mask:
        is_near: Mask = (self._spans[1] <= last) & (self._spans[2] >= first)
        return is_near
