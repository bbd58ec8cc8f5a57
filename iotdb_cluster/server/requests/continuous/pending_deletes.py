"""Finds the windows of a continuous query that the pending DELETEs of each source series affect.

A DELETE by value may list many time ranges for many series. So each list is reduced to windows once, and the series
that share the list share that result.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.time_lists import bounds_of
from iotdb_cluster.columns.values import TIME, Times
from iotdb_cluster.sql.continuous import Schedule
from iotdb_cluster.types.listed_deletes import listed_items
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.span_lists import SpanList
from iotdb_cluster.types.spans import MarkedSpan, SpanKind

_NO_TIMES: Times = np.empty(0, TIME)


@dataclass(frozen=True, slots=True)
class DeletedWindows:
    """Time ranges of deletes, each widened to the windows that it affects, sorted by their starts.

    A window is affected if it begins from one of the `starts` to the time at the same position in `lasts`.
    """

    starts: Times
    lasts: Times

    @classmethod
    def of(cls, starts: Times, lasts: Times) -> DeletedWindows:
        """Sort the ranges, and keep only the longest of those with the same start."""
        order = np.lexsort((lasts, starts))
        is_longest = np.append(np.diff(starts[order]) != 0, True)[: len(order)]
        return cls(starts[order[is_longest]], lasts[order[is_longest]])

    def __len__(self) -> int:
        return len(self.starts)

    def ending_after(self, time: int) -> DeletedWindows:
        is_later = self.lasts > time
        return DeletedWindows(self.starts[is_later], self.lasts[is_later])

    def affect(self, windows: Times) -> Mask:
        """Return a mask of the affected ones among the windows with these start times."""
        reach = np.maximum.accumulate(self.lasts)
        return self.starts.searchsorted(windows, "right") > reach.searchsorted(windows, "left")


class PendingDeletes:
    """The deletes in a query's backlog that begin before `end`, the start of the first window after a run."""

    def __init__(self, query: ContinuousQuery, schedule: Schedule, end: int) -> None:
        self._query = query
        self._schedule = schedule
        self._end = end
        self._ranges: list[tuple[Times, Times]] = []
        """The first and the last times of each delete or list. They are widened by the reach of the query."""
        self._by_pattern: list[tuple[MarkedSpan, int]] = []
        self._by_series: dict[str, list[int]] = {}
        """The positions in `_ranges` of the lists that name a series."""
        self._results: dict[tuple[int, ...], DeletedWindows] = {}
        for span in query.backlog.taken:
            if span.deleted and span.first < end:
                self._add(span)

    def __bool__(self) -> bool:
        return bool(self._ranges)

    def of_series(self, paths: Collection[str]) -> DeletedWindows:
        """Return the windows in which a delete may have removed points of one of these series."""
        places = {at for span, at in self._by_pattern if any(map(span.pattern.matches, paths))}
        key = tuple(sorted(places.union(*(self._by_series.get(path, ()) for path in paths))))
        if key not in self._results:
            firsts, lasts = (np.concatenate([_NO_TIMES, *(self._ranges[at][end] for at in key)]) for end in (0, 1))
            # A time before the first window counts as part of that window.
            windows = np.maximum(self._window_starts.searchsorted(firsts, "right") - 1, 0)
            self._results[key] = DeletedWindows.of(self._window_starts[windows], lasts)
        return self._results[key]

    def _add(self, span: MarkedSpan) -> None:
        if span.kind is not SpanKind.LISTED_DELETE:
            self._by_pattern.append((span, len(self._ranges)))
            self._ranges.append((np.array([span.first], TIME), np.array([span.last], TIME)))
            return
        for device, names, spans in listed_items(span.deleted):
            for name in names:
                self._by_series.setdefault(series_path(device, name), []).append(len(self._ranges))
            self._ranges.append(self._widened(spans, span))

    def _widened(self, spans: SpanList, span: MarkedSpan) -> tuple[Times, Times]:
        """Widen listed ranges like `ContinuousQuery.affected_by`, and return the parts that lie in their `span`."""
        look_back, gap = self._query.look_back, self._query.reach.longest_gap
        firsts, lasts = bounds_of(spans.within(span.first - gap, self._end - 1 + look_back))
        firsts = np.maximum(firsts, span.first + look_back) - look_back
        lasts = np.minimum(np.minimum(lasts, max(LEAST_TIME, span.last - gap)) + gap, span.last)
        return firsts[firsts <= lasts], lasts[firsts <= lasts]

    @cached_property
    def _window_starts(self) -> Times:
        """The ascending starts of the windows in which a range begins."""
        firsts = np.unique(np.concatenate([_NO_TIMES, *(firsts for firsts, _ in self._ranges)]))
        return np.array(_starts_of_windows(self._schedule, firsts.tolist()), TIME)


def _starts_of_windows(schedule: Schedule, times: Sequence[int]) -> list[int]:
    """Return the starts of the different windows that `Schedule.window_at` gives for some ascending times."""
    starts: list[int] = []
    window = schedule.window_at(times[0]) if times else 0
    at = 0
    while at < len(times):
        # The next window is usually near, and `window_at` would search all of them.
        distance = 1
        while schedule.start_of(window + distance) <= times[at]:
            distance *= 2
        window += bisect_right(range(window + 1, window + distance), times[at], key=schedule.start_of)
        starts.append(schedule.start_of(window))
        at = bisect_left(times, schedule.start_of(window + 1), at + 1)
    return starts
