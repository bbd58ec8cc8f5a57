"""Windows of equal length, groups of any length, and the points that lie in each."""

from collections.abc import Iterator, Sequence
from itertools import pairwise

import numpy as np

from iotdb_cluster.columns.compact_ints import LazyTimes
from iotdb_cluster.columns.frames import ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import TIME, Times
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

BLOCK_WINDOWS = 65_536
BLOCK_CELLS = 1_048_576
"""The maximum of windows times columns in memory at once.

`BLOCK_WINDOWS` limits the windows alone. Longer queries are processed in blocks.
"""

POINTS_PER_WINDOW = 4
"""The number of points per window above which a binary search for its bounds is faster than visiting each point."""


def block_size(columns: int) -> int:
    """Return the number of windows whose results, with this number of columns, fit in memory."""
    return max(1, min(BLOCK_WINDOWS, BLOCK_CELLS // columns))


@value
class Windows:
    """The definition of a sequence of equally long time windows.

    Window k begins at `start + k * step` and has the length `unit`. No window goes beyond `end`, which is inclusive.
    """

    start: int
    end: int
    unit: int
    step: int


@value
class Grid:
    """A sequence of time windows of equal length and distance. Without GROUP BY there is one window for all points.

    The methods that assign timestamps to windows need windows that do not overlap.
    """

    count: int
    windows: Windows | None = None

    @classmethod
    def of(cls, windows: Windows | None) -> Grid:
        """Return the grid of all windows of a query. If `windows` is None, there is one window for all points."""
        if windows is None:
            return cls(1)
        if windows.start > windows.end:
            return cls(0, windows)
        return cls((windows.end - windows.start) // windows.step + 1, windows)

    def blocks(self, columns: int) -> Iterator[Grid]:
        """Divide the windows into consecutive grids whose results, with this number of columns, fit in memory."""
        most = block_size(columns)
        if self.count <= most:
            yield self
            return
        for number in range(0, self.count, most):
            yield self.part(range(number, min(number + most, self.count)))

    def part(self, numbers: range) -> Grid:
        """Return the grid of the consecutive windows with these numbers."""
        windows = self.windows
        if windows is None or len(numbers) == self.count:
            return self
        start = windows.start + numbers.start * windows.step
        end = min(windows.end, start + (len(numbers) - 1) * windows.step + windows.unit - 1)
        return Grid(len(numbers), Windows(start, end, windows.unit, windows.step))

    @property
    def overlaps(self) -> bool:
        """Tell whether a timestamp can lie in several windows."""
        return self.windows is not None and self.windows.unit > self.windows.step

    @property
    def first(self) -> int:
        """Return the first timestamp that can lie in a window."""
        return LEAST_TIME if self.windows is None else self.windows.start

    @property
    def last(self) -> int:
        """Return the last timestamp that can lie in a window."""
        return GREATEST_TIME if self.windows is None else self.windows.end

    def starts(self) -> Times:
        """Return the first timestamp of each window, or a single 0 without GROUP BY."""
        if self.windows is None:
            return np.zeros(1, TIME)
        return self.windows.start + np.arange(self.count, dtype=TIME) * self.windows.step

    def lasts(self) -> Times:
        """Return the last timestamp of each window."""
        if self.windows is None:
            return np.full(1, GREATEST_TIME, TIME)
        starts = self.starts()
        # The difference of two i64 may overflow. Read as u64, the result is correct.
        left = (np.int64(self.windows.end) - starts).view(np.uint64)
        return starts + np.minimum(left, np.uint64(self.windows.unit - 1)).view(TIME)

    def window_of(self, first: int, last: int) -> int | None:
        """Return the number of the window that contains both timestamps, or None."""
        windows = self.windows
        if windows is None:
            return 0
        if first < windows.start or last > windows.end:
            return None
        number = (first - windows.start) // windows.step
        return number if last - windows.start - number * windows.step < windows.unit else None

    def windows_of(self, first: Times, last: Times) -> Positions:
        """Return, for each pair of timestamps, the number of the window that contains both, or -1."""
        windows = self.windows
        if windows is None:
            return np.zeros(len(first), np.int64)
        begin, end = ((times - np.int64(windows.start)).view(np.uint64) for times in (first, last))
        numbers = begin // np.uint64(windows.step)
        is_inside = end - numbers * np.uint64(windows.step) < np.uint64(windows.unit)
        return np.where(is_inside & (first >= windows.start) & (last <= windows.end), numbers.view(np.int64), -1)

    def runs(self, times: Times) -> tuple[Positions, Positions, Positions]:
        """Divide ascending times into runs, one for each window that contains some of them.

        Returns three arrays: the numbers of the windows, and where each run begins and ends in `times`. All times must
        lie between `first` and `last`.
        """
        if self.windows is None:
            return _ONE, _ONE, np.array([len(times)])
        windows = self.windows
        low = (int(times[0]) - windows.start) // windows.step
        high = (int(times[-1]) - windows.start) // windows.step
        if (high - low + 1) * POINTS_PER_WINDOW > len(times):
            return _runs_point_by_point(windows, times, _ONE)
        numbers = np.arange(low, high + 1)
        starts = windows.start + numbers * windows.step
        begins = np.searchsorted(times, starts)
        last = np.where(starts > GREATEST_TIME - windows.unit + 1, GREATEST_TIME, starts + (windows.unit - 1))
        ends = np.searchsorted(times, last, "right")
        filled = ends > begins
        return (numbers, begins, ends) if filled.all() else (numbers[filled], begins[filled], ends[filled])

    def runs_of_parts(self, times: LazyTimes, begins: Positions, ends: Positions) -> tuple[Positions, ...]:
        """Divide several slices of `times` (parts), such as the rows of devices, into a run for each window.

        Returns four arrays: the part of each run, and the three arrays of `runs`. The parts follow each other. The
        times of each part ascend, and each part has at least one. All times must lie between `first` and `last`.
        """
        windows = self.windows
        every = np.arange(len(begins))
        if windows is None:
            return every, np.zeros(len(begins), np.int64), begins, ends
        counts = ends - begins
        if len(begins) <= FEW_PARTS:
            found = [self.runs(times[begin:end]) for begin, end in zip(begins.tolist(), ends.tolist(), strict=True)]
            numbers, low, high = (np.concatenate(each) for each in zip(*found, strict=True))
            parts = np.repeat(every, [len(each[0]) for each in found])
            return parts, numbers, low + begins[parts], high + begins[parts]
        offset = int(begins[0])
        if 2 * int(counts.sum()) >= int(ends[-1]) - offset:
            # To divide the rows between the parts as well costs less than to copy the others.
            borders = np.concatenate((begins, ends[:-1])) - offset
            numbers, low, high = _runs_point_by_point(windows, times[offset : ends[-1]], borders)
            low, high = low + offset, high + offset
            first_runs = low.searchsorted(begins)
            run_counts = low.searchsorted(ends) - first_runs
            kept = slice(None) if run_counts.sum() == len(low) else ranges(first_runs, run_counts)
            return every.repeat(run_counts), numbers[kept], low[kept], high[kept]
        starts = np.cumsum(counts) - counts
        rows = ranges(begins, counts)
        numbers, low, high = _runs_point_by_point(windows, times[rows], starts)
        return np.searchsorted(starts, low, "right") - 1, numbers, rows[low], rows[low] + (high - low)


def _runs_point_by_point(windows: Windows, times: Times, starts: Positions) -> tuple[Positions, Positions, Positions]:
    """Divide timestamps into a run for each window, like `Grid.runs`, by computing the window of each timestamp.

    The timestamps ascend from each of `starts` on, and a run never goes beyond the next start.
    """
    # The difference of two i64 may overflow. Read as u64, the result is correct.
    since = (times - np.int64(windows.start)).view(np.uint64)
    of_each = since // np.uint64(windows.step)
    is_new = np.empty(len(times), np.bool_)
    np.not_equal(of_each[1:], of_each[:-1], out=is_new[1:])
    is_new[starts] = True
    begins = np.flatnonzero(is_new)
    if windows.unit >= windows.step:
        return of_each[begins].astype(np.int64), begins, np.append(begins[1:], len(times))
    # The points of a window come first, followed by those in the gap after it.
    inside = since - of_each * np.uint64(windows.step) < np.uint64(windows.unit)
    lengths = np.add.reduceat(inside.astype(np.int64), begins)
    begins, lengths = begins[lengths > 0], lengths[lengths > 0]
    return of_each[begins].astype(np.int64), begins, begins + lengths


@value
class Groups:
    """The groups of a GROUP BY as time ranges of any length, each given by its first and last timestamp, inclusive.

    Both arrays ascend, and groups may overlap. Timestamps do not ascend through the rows of several devices, so row
    positions take their place there.
    """

    starts: Times
    lasts: Times

    @classmethod
    def of(cls, grid: Grid) -> Groups:
        """Return a group for each window."""
        return cls(np.full(1, grid.first, TIME) if grid.windows is None else grid.starts(), grid.lasts())

    @classmethod
    def of_all(cls, grids: Sequence[Grid]) -> Groups:
        """Return a group for each window of consecutive grids."""
        parts = list(map(cls.of, grids))
        return cls(np.concatenate([part.starts for part in parts]), np.concatenate([part.lasts for part in parts]))

    def in_parts(self, times: Times, ends: Positions) -> Groups:
        """Locate these groups in each of several consecutive slices (parts) of `times`, such as the rows of devices.

        The result has all groups of the first part, then those of the second one, and so on, with row positions in
        place of timestamps. The parts end at `ends`, and the timestamps of each part ascend. The last row of an empty
        group precedes its first.
        """
        borders = np.append([0], ends)
        if self.count == 1 and (not len(times) or self.first <= times.min() <= times.max() <= self.last):
            return Groups(borders[:-1], borders[1:] - 1)
        begins, after = np.zeros((2, len(ends), self.count), np.int64)
        for part, (begin, end) in enumerate(pairwise(borders.tolist())):
            if begin < end:
                begins[part] = times[begin:end].searchsorted(self.starts)
                after[part] = times[begin:end].searchsorted(self.lasts, "right")
        offsets = borders[:-1, None]
        return Groups((begins + offsets).ravel(), (after + offsets).ravel() - 1)

    @property
    def count(self) -> int:
        return len(self.starts)

    @property
    def first(self) -> int:
        return int(self.starts[0])

    @property
    def last(self) -> int:
        return int(self.lasts[-1])

    def runs(self, times: Times) -> tuple[Positions, Positions, Positions]:
        """Return the numbers of the groups that contain any of `times`, and the begin and end of each in `times`.

        This is the counterpart of `Grid.runs`.
        """
        if not len(times):
            return times, times, times
        numbers = np.arange(self.lasts.searchsorted(times[0]), self.starts.searchsorted(times[-1], "right"))
        begins, ends = times.searchsorted(self.starts[numbers]), times.searchsorted(self.lasts[numbers], "right")
        filled = ends > begins
        return numbers[filled], begins[filled], ends[filled]


FEW_PARTS = 16
"""The number of slices of rows up to which `Grid.runs_of_parts` is faster with a loop than with one NumPy step."""

_ONE = np.zeros(1, np.int64)
