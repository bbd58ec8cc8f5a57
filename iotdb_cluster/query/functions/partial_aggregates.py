"""Partial aggregates: count, sum, minimum and so on of some points of a series, for each window.

Partial aggregates of different points can be combined. So points are aggregated where they are stored, part by part.
Functions such as AVG follow from the combined result. NumPy does all work on points.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import repeat

import numpy as np

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.query.functions.runs import Positions, Runs
from iotdb_cluster.sql.statements import Function, Windows
from iotdb_cluster.timeseries.frames import Column, Points, ranges
from iotdb_cluster.timeseries.pieces import KEPT_ROWS, WholePart
from iotdb_cluster.timeseries.values import TIME, Times, Values, blank
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.values import value

NUMERIC = frozenset({DataType.INT32, DataType.INT64, DataType.FLOAT, DataType.DOUBLE})
LAST_TIME = 2**63 - 1

BLOCK_WINDOWS = 65_536
BLOCK_CELLS = 1_048_576
"""The most windows in memory at once, and the most windows times columns. Longer queries are processed in blocks."""

POINTS_PER_WINDOW = 4
"""With more points per window than this, a binary search for its bounds is faster than looking at every point."""


@cache
def result_type(function: Function, data_type: DataType) -> DataType:
    """The type of a function's result. Raises 401 if the function needs numbers and the series has other values."""
    match function:
        case Function.COUNT | Function.MIN_TIME | Function.MAX_TIME:
            return DataType.INT64
        case Function.SUM | Function.AVG | Function.EXTREME:
            if data_type not in NUMERIC:
                raise RequestError(
                    f"{function.value} needs numbers, not {data_type.name} values", code=StatusCode.SQL_PARSE_ERROR
                )
            return data_type if function is Function.EXTREME else DataType.DOUBLE
    return data_type


@dataclass(frozen=True, slots=True)
class Grid:
    """Consecutive windows of equal length. Without GROUP BY there is one window for all points."""

    count: int
    windows: Windows | None = None

    @classmethod
    def of(cls, windows: Windows | None) -> "Grid":
        """All windows of a query. None means one window for all points."""
        if windows is None:
            return cls(1)
        if windows.start > windows.end:
            return cls(0, windows)
        return cls((windows.end - windows.start) // windows.step + 1, windows)

    def blocks(self, columns: int) -> Iterator["Grid"]:
        """Divide the windows into blocks that fit in memory with this number of columns."""
        windows = self.windows
        if windows is None:
            yield self
            return
        most = max(1, min(BLOCK_WINDOWS, BLOCK_CELLS // columns))
        for number in range(0, self.count, most):
            count = min(most, self.count - number)
            start = windows.start + number * windows.step
            end = min(windows.end, start + count * windows.step - 1)
            yield Grid(count, Windows(start, end, windows.unit, windows.step))

    @property
    def first(self) -> int:
        """The first time that can lie in a window."""
        return -LAST_TIME - 1 if self.windows is None else self.windows.start

    @property
    def last(self) -> int:
        """The last time that can lie in a window."""
        return LAST_TIME if self.windows is None else self.windows.end

    @property
    def phase(self) -> tuple[int, int, int] | None:
        """The first start at or after time 0, the length and the step of the windows.

        Queries with the same phase divide time in the same way, so they can share cached results.
        """
        windows = self.windows
        return None if windows is None else (windows.start % windows.step, windows.unit, windows.step)

    @property
    def since_phase(self) -> int:
        """The number of the first window, counted from the window that the phase describes."""
        return 0 if self.windows is None else self.windows.start // self.windows.step

    def starts(self) -> Times:
        """The time of each row."""
        if self.windows is None:
            return np.zeros(1, TIME)
        return self.windows.start + np.arange(self.count, dtype=TIME) * self.windows.step

    def window_of(self, first: int, last: int) -> int | None:
        """The number of the window that contains both times, or None."""
        windows = self.windows
        if windows is None:
            return 0
        if first < windows.start or last > windows.end:
            return None
        number = (first - windows.start) // windows.step
        return number if last - windows.start - number * windows.step < windows.unit else None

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
        if (high - low + 1) * POINTS_PER_WINDOW <= len(times):
            numbers = np.arange(low, high + 1)
            starts = windows.start + numbers * windows.step
            begins = np.searchsorted(times, starts)
            last = np.where(starts > LAST_TIME - windows.unit + 1, LAST_TIME, starts + (windows.unit - 1))
            ends = np.searchsorted(times, last, "right")
        else:
            # The difference of two i64 may overflow. Read as u64, the result is correct.
            since = (times - np.int64(windows.start)).view(np.uint64)
            of_each = since // np.uint64(windows.step)
            inside = since - of_each * np.uint64(windows.step) < np.uint64(windows.unit)
            changes = np.flatnonzero(of_each[1:] != of_each[:-1]) + 1
            begins = np.concatenate((_ONE, changes))
            numbers = of_each[begins].astype(np.int64)
            # If a window is shorter than the step, its points come first, followed by those in the gap.
            ends = begins + np.add.reduceat(inside.astype(np.int64), begins)
        filled = ends > begins
        return (numbers, begins, ends) if filled.all() else (numbers[filled], begins[filled], ends[filled])

    def runs_of_parts(self, times: Times, begins: Positions, ends: Positions) -> tuple[Positions, ...]:
        """As `runs`, but for several parts of `times`, such as devices. The first array has the part of each run.

        The times of each part ascend, and each part has at least one. All must lie between `first` and `last`.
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
        starts = np.cumsum(counts) - counts
        rows = ranges(begins, counts)
        since = (times[rows] - np.int64(windows.start)).view(np.uint64)
        of_each = since // np.uint64(windows.step)
        is_new = np.empty(len(rows), np.bool_)
        np.not_equal(of_each[1:], of_each[:-1], out=is_new[1:])
        is_new[starts] = True
        at = np.flatnonzero(is_new)
        parts = np.searchsorted(starts, at, "right") - 1
        if windows.unit >= windows.step:
            lengths = np.diff(at, append=len(rows))
        else:
            inside = since - of_each * np.uint64(windows.step) < np.uint64(windows.unit)
            lengths = np.add.reduceat(inside.astype(np.int64), at)
        low = rows[at]
        numbers = of_each[at].astype(np.int64)
        filled = lengths > 0
        return parts[filled], numbers[filled], low[filled], (low + lengths)[filled]


FEW_PARTS = 16
"""Up to this number, a loop over the parts is faster than one step for all."""

_ONE = np.zeros(1, np.int64)

_PARTIALS_OF = {
    Function.SUM: ("sum",),
    Function.AVG: ("sum",),
    Function.MIN_VALUE: ("least",),
    Function.MAX_VALUE: ("greatest",),
    Function.FIRST_VALUE: ("first",),
    Function.LAST_VALUE: ("last",),
    Function.EXTREME: ("least", "greatest"),
}
"""The partial aggregates that each function needs. Other functions need only the number of points and their times."""
_PARTIALS = ("sum", "least", "greatest", "first", "last")


def partials_of(functions: frozenset[Function]) -> tuple[str, ...]:
    """The partial aggregates that some functions need, in a fixed order."""
    wanted = {name for function in functions for name in _PARTIALS_OF.get(function, ())}
    return tuple([name for name in _PARTIALS if name in wanted])


class PartialAggregates:
    """The partial aggregates of some series, for each window.

    Each array has the windows of the first series, then those of the second one, and so on. `partials` has an array for
    each name in `partials_of(functions)`. Where `count` is 0, the other arrays have no meaning.
    """

    def __init__(self, data_type: DataType, grid: Grid, functions: frozenset[Function], series: int = 1) -> None:
        cells = series * grid.count
        self.data_type = data_type
        self.grid = grid
        self.count = np.zeros(cells, np.int64)
        self.min_time, self.max_time = np.zeros(cells, TIME), np.zeros(cells, TIME)
        self.partials: dict[str, Values] = {
            name: blank(cells, DataType.DOUBLE if name == "sum" else data_type) for name in partials_of(functions)
        }
        self._results: dict[tuple[Function, bool], list[Column]] = {}

    def add(self, times: Times, values: Values) -> None:
        """Aggregate points of a single series. Their times ascend."""
        points = Points(times, values).between(self.grid.first, self.grid.last)
        if not len(points):
            return
        times, values = points.times, points.values
        at, begins, ends = self.grid.runs(times)
        if len(at):
            runs = Runs(begins, ends)
            found = {name: runs.reduced(name, values) for name in self.partials}
            self.merge(at, ends - begins, times[begins], times[ends - 1], found)

    def add_part(self, at: int, part: WholePart) -> None:
        """Aggregate a part of a file that lies in one window. It reads only what the functions need."""
        count = np.array([part.count])
        if self.data_type is DataType.TEXT or part.count < KEPT_ROWS:
            values = part.values() if self.partials else _ONE
            found = {name: Runs(_ONE, count).reduced(name, values) for name in self.partials}
        else:
            found = {name: np.array([fact]) for name, fact in part.partials(self.partials).items()}
        self.merge(np.array([at]), count, np.array([part.min_time], TIME), np.array([part.max_time], TIME), found)

    def merge(self, at: Positions, counts: Positions, first: Times, last: Times, found: Mapping[str, Values]) -> None:
        """Combine with the partial aggregates of other points. `at` are the positions in the arrays of this object."""
        seen = self.count[at] > 0
        self.count[at] += counts
        self._results.clear()
        if not seen.any():
            self.min_time[at], self.max_time[at] = first, last
            for name, known in self.partials.items():
                known[at] = known[at] + found[name] if name == "sum" else found[name]
            return
        is_first = ~seen | (first < self.min_time[at])
        is_last = ~seen | (last > self.max_time[at])
        self.min_time[at] = np.where(is_first, first, self.min_time[at])
        self.max_time[at] = np.where(is_last, last, self.max_time[at])
        for name, known in self.partials.items():
            old, new = known[at], found[name]
            match name:
                case "sum":
                    with np.errstate(over="ignore", invalid="ignore"):  # infinity and NaN are valid sums
                        known[at] = old + new
                case "first":
                    known[at] = np.where(is_first, new, old)
                case "last":
                    known[at] = np.where(is_last, new, old)
                case _:
                    # NaN is greater than every number. So it is the least value only if there is no number.
                    choose = np.fmin if name == "least" else np.maximum
                    known[at] = np.where(seen, choose(old, new), new)

    def of_series(self, number: int) -> "PartialAggregates":
        """The partial aggregates of one of the series. They share the arrays."""
        if len(self.count) == self.grid.count:
            return self
        here = slice(number * self.grid.count, (number + 1) * self.grid.count)
        found = PartialAggregates(self.data_type, self.grid, frozenset(), 0)
        found.count, found.min_time, found.max_time = self.count[here], self.min_time[here], self.max_time[here]
        found.partials = {name: values[here] for name, values in self.partials.items()}
        return found

    def with_others(self, other: "PartialAggregates") -> "PartialAggregates":
        """The combination with another series over the same windows."""
        found = PartialAggregates(self.data_type, self.grid, frozenset(), 0)
        found.count, found.min_time, found.max_time = self.count.copy(), self.min_time.copy(), self.max_time.copy()
        found.partials = {name: values.copy() for name, values in self.partials.items()}
        at = np.flatnonzero(other.count)
        theirs = {name: values[at] for name, values in other.partials.items()}
        found.merge(at, other.count[at], other.min_time[at], other.max_time[at], theirs)
        return found

    def results(self, function: Function, *, empty_sum_is_zero: bool) -> Sequence[Column]:
        """The results of a function for all windows, with a column for each series.

        Counts without points are 0. `empty_sum_is_zero` decides between 0 and null for sums.
        """
        known = self._results.get((function, empty_sum_is_zero))
        if known is None:
            values = self._values(function).reshape(-1, self.grid.count)
            is_always = function is Function.COUNT or (function is Function.SUM and empty_sum_is_zero)
            masks = repeat(None) if is_always or self.count.all() else (self.count > 0).reshape(values.shape)
            known = self._results[function, empty_sum_is_zero] = list(map(Column, values, masks))
        return known

    def _values(self, function: Function) -> Values:
        match function:
            case Function.COUNT:
                return self.count
            case Function.SUM:
                return self.partials["sum"]
            case Function.AVG:
                return self.partials["sum"] / np.maximum(self.count, 1)
            case Function.MIN_TIME:
                return self.min_time
            case Function.MAX_TIME:
                return self.max_time
            case Function.EXTREME:
                return farthest(self.partials["least"], self.partials["greatest"])
        (name,) = _PARTIALS_OF[function]
        return self.partials[name]


@value
class SeriesAggregates:
    """The partial aggregates of one series in the arrays of several ones."""

    together: PartialAggregates
    number: int = 0

    @property
    def alone(self) -> PartialAggregates:
        """The partial aggregates of this series only."""
        return self.together.of_series(self.number)

    def result(self, function: Function, *, empty_sum_is_zero: bool = True) -> Column:
        """The column of this series among `PartialAggregates.results`."""
        return self.together.results(function, empty_sum_is_zero=empty_sum_is_zero)[self.number]


def farthest(least: Values, greatest: Values) -> Values:
    """EXTREME: the value with the greater absolute value. If both are equal, the positive one."""
    # `abs` of the smallest integer would overflow. The sum only matters if the signs differ, and then it does not.
    with np.errstate(over="ignore", invalid="ignore"):
        is_positive = (least >= 0) | ((greatest > 0) & (greatest + least >= 0))
    return np.where(is_positive, greatest, least)
