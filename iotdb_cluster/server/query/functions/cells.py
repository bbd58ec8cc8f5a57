"""Divides time into cells, the intervals between the borders of a query's windows.

Cells never overlap and leave no gaps, even if the windows do. The result of a window is the sum of its cells.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Mask, ranges
from iotdb_cluster.columns.runs import Positions, Runs
from iotdb_cluster.columns.values import Times
from iotdb_cluster.server.query.functions.windows import Groups
from iotdb_cluster.storage.timeseries.read.chunks import searched
from iotdb_cluster.types.precision import GREATEST_TIME

Amounts = NDArray[np.float64]


class QueryRange(NamedTuple):
    """The time range of a query. It contains the points from `first` to `last`, and lasts from `start` to `end`.

    `time < 10` and `time <= 10` both end at 10. They differ only in the point at that time.
    """

    first: int
    last: int
    start: int
    end: int

    @property
    def is_empty(self) -> bool:
        return self.start > self.end or self.first > self.last + 1

    def until(self, time: int) -> QueryRange:
        """Return the part of the range up to `time`. The end is capped so that the border after it cannot overflow."""
        time = min(time, GREATEST_TIME - 2)
        return self._replace(last=min(self.last, time), end=min(self.end, time))


class Cells:
    """The intervals (cells) between the borders of some windows, within a non-empty time range.

    At least one window must begin by the range's end. Cell k lasts from `edges[k]` to `edges[k + 1]`. It has the points
    from `firsts[k]` on and before `firsts[k + 1]`. So a point on an edge lies in one of the two cells there, depending
    on whether the query's windows include their start or their end.
    """

    def __init__(self, windows: Groups, within: QueryRange, *, is_left_open: bool) -> None:
        starts = windows.starts[windows.starts <= within.last + 1]
        stops = np.minimum(windows.lasts[: len(starts)], within.last + 1) + 1
        borders = np.union1d(starts, stops)
        self.firsts: Times = borders.clip(within.first, within.last + 1)
        self.edges: Times = (borders - is_left_open).clip(within.start, within.end)
        self.count = len(borders) - 1
        self._begins, self._ends = borders.searchsorted(starts), borders.searchsorted(stops)
        self._windows = windows.count

    def is_in_window(self, times: Times) -> Mask:
        """Return a mask of the timestamps that lie in a window, not between two. All must lie in the cells."""
        cells = self.firsts.searchsorted(times, "right") - 1
        found: Mask = self._begins.searchsorted(cells, "right") > self._ends.searchsorted(cells, "right")
        return found

    def by_window(self, amounts: Amounts) -> Amounts:
        """Sum a matrix with a row per series and a column per cell (interval between window borders) by window.

        Windows after the range get 0.
        """
        offsets = self.count * np.arange(len(amounts))[:, np.newaxis]
        runs = Runs((offsets + self._begins).ravel(), (offsets + self._ends).ravel())
        found = np.zeros((len(amounts), self._windows))
        found[:, : len(self._begins)] = runs.reduced("sum", amounts.ravel()).reshape(len(amounts), -1)
        return found


class CellRuns:
    """The timestamps of several series, divided into *runs*: the points of one series within one cell.

    A cell is the interval between two neighbouring borders of windows. No run is empty. The series follow each other,
    and each ends at its position in `ends`. All timestamps lie in the cells.
    """

    def __init__(self, cells: Cells, times: Times, ends: Positions) -> None:
        begins = np.append([0], ends[:-1])
        (filled,) = (ends > begins).nonzero()
        begins, ends = begins[filled], ends[filled]
        low, high = (cells.firsts.searchsorted(times[at], "right") - 1 for at in (begins, ends - 1))
        counts = high - low + 1
        numbers = ranges(low, counts)
        starts = searched(times, begins.repeat(counts), ends.repeat(counts), cells.firsts[numbers], "left")
        stops = np.append(starts[1:], len(times))
        has_points = stops > starts
        self.times = times
        self.series, self.cells = filled.repeat(counts)[has_points], numbers[has_points]
        self.begins, self.lasts = starts[has_points], stops[has_points] - 1
        self._steps: dict[int, tuple[Steps, Amounts]] = {}

    def run_of(self, points: Positions) -> Positions:
        return self.begins.searchsorted(points, "right") - 1

    def steps(self, max_gap: int) -> tuple[Steps, Amounts]:
        """Return the `Steps` from each point to the next one, and the total held time of each run.

        A run is the points of one series in one cell. A value is held until the next point, but for at most `max_gap`.

        The series of a device mostly share their timestamps, so this is computed once for all of them.
        """
        if max_gap not in self._steps:
            steps = Steps.between(self.times[:-1], self.times[1:], max_gap)
            self._steps[max_gap] = steps, self.sums(steps.held)
        return self._steps[max_gap]

    def sums(self, amounts: Amounts) -> Amounts:
        """Sum `amounts`, which has a number for each pair of neighbouring points, for each series and cell.

        Pairs that lead from one series or cell to the next do not count, and are set to zero in `amounts`.
        """
        amounts[self.lasts[:-1]] = 0
        if self.begins[-1] < len(amounts):
            return np.add.reduceat(amounts, self.begins)
        return np.append(np.add.reduceat(amounts, self.begins[:-1]), 0)  # The last run has no step.


class Steps(NamedTuple):
    """The time spans between pairs of neighbouring points of a series, as time-weighted aggregates count them."""

    held: Amounts
    """How long the value of the earlier point holds."""
    is_close: NDArray[np.bool_]
    """True if the later point is within `max_gap`."""

    @classmethod
    def between(cls, earlier: Times, later: Times, max_gap: int) -> Steps:
        lengths, limit = time_between(earlier, later), np.uint64(max_gap)
        is_close = lengths <= limit
        lengths[~is_close] = limit
        return cls(lengths.view(np.int64).astype(np.float64), is_close)


def time_between(earlier: Times, later: Times) -> NDArray[np.uint64]:
    """Return `later - earlier` as u64. The difference of two i64 may overflow, but is correct when read as u64."""
    found: NDArray[np.uint64] = (later - earlier).view(np.uint64)
    return found
