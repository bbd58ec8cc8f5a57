"""Partial aggregates: count, sum, minimum and so on of some points of a series, for each window.

Partial aggregates of different points can be combined. So points are aggregated where they are stored, a portion at a
time. Functions such as AVG follow from the combined result. NumPy does all work on points.
"""

from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from functools import cache
from itertools import repeat

import numpy as np

from iotdb_cluster.columns.frames import Column, Points
from iotdb_cluster.columns.runs import PARTIALS, Positions, Runs, with_quiet_nans
from iotdb_cluster.columns.values import NUMBERS, TIME, Times, Values, blank, text_bytes_of
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.server.query.functions.runs import farthest
from iotdb_cluster.server.query.functions.windows import Grid, Groups
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType


class Function(StrEnum):
    """The aggregate functions that can be computed where the points are stored. Other nodes know these names."""

    COUNT = "count"
    SUM = "sum"
    AVG = "avg"
    MIN_TIME = "min_time"
    MAX_TIME = "max_time"
    MIN_VALUE = "min_value"
    MAX_VALUE = "max_value"
    FIRST_VALUE = "first_value"
    LAST_VALUE = "last_value"
    EXTREME = "extreme"
    """The value that is farthest from 0."""


@cache
def result_type(function: Function, data_type: DataType) -> DataType:
    """Return the type of a function's result.

    Raises an SQL error (401) if the function needs numbers and the series has other values.
    """
    match function:
        case Function.COUNT | Function.MIN_TIME | Function.MAX_TIME:
            return DataType.INT64
        case Function.SUM | Function.AVG | Function.EXTREME:
            if data_type not in NUMBERS:
                raise RequestError(
                    f"{function.value} needs numbers, not {data_type.name} values", code=StatusCode.SQL_PARSE_ERROR
                )
            return data_type if function is Function.EXTREME else DataType.DOUBLE
    return data_type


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


def partials_of(functions: frozenset[Function]) -> tuple[str, ...]:
    """Return the partial aggregates that some functions need, in a fixed order."""
    wanted = {name for function in functions for name in _PARTIALS_OF.get(function, ())}
    return tuple([name for name in PARTIALS if name in wanted])


def _type_of(partial: str, data_type: DataType) -> DataType:
    return DataType.DOUBLE if partial == "sum" else data_type


class PartialAggregates:
    """The partial aggregates of some series, for each window.

    Each array has the windows of the first series, then those of the second one, and so on. `partials` has an array for
    each name in `partials_of(functions)`. Where `count` is 0, the other arrays have no meaning.
    """

    def __init__(
        self,
        data_type: DataType,
        grid: Grid | Groups,
        functions: frozenset[Function],
        series: int = 1,
        count_strings: Callable[[int], None] | None = None,
    ) -> None:
        """Create empty aggregates.

        `count_strings` is told by how many bytes the strings of the results grow, and may raise to abandon the
        computation.
        """
        self._count_strings = count_strings if data_type is DataType.TEXT else None
        cells = series * grid.count
        self.data_type = data_type
        self.grid = grid
        self.count = np.zeros(cells, np.int64)
        self.min_time, self.max_time = np.zeros(cells, TIME), np.zeros(cells, TIME)
        self.partials = {name: blank(cells, _type_of(name, data_type)) for name in partials_of(functions)}
        self._results: dict[tuple[Function, bool], list[Column]] = {}
        self._rounded: dict[Function, list[bool]] = {}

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

    def merge(self, at: Positions, counts: Positions, first: Times, last: Times, found: Mapping[str, Values]) -> None:
        """Merge in the partial aggregates of other points: their counts, first and last times, and values by name.

        `at` has the position of each in the arrays of this object.
        """
        if self._count_strings is None:
            self._merge(at, counts, first, last, found)
            return
        former_bytes = self._text_bytes_at(at)
        self._merge(at, counts, first, last, found)
        self._count_strings(self._text_bytes_at(at) - former_bytes)

    def _text_bytes_at(self, at: Positions) -> int:
        return sum([text_bytes_of(known[at]) for known in self.partials.values()])

    def _merge(self, at: Positions, counts: Positions, first: Times, last: Times, found: Mapping[str, Values]) -> None:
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
                    known[at] = np.where(seen, choose(with_quiet_nans(old), with_quiet_nans(new)), new)

    def results(self, function: Function, *, empty_sum_is_zero: bool) -> Sequence[Column]:
        """Return the results of a function for all windows, with a column for each series.

        Counts without points are 0. `empty_sum_is_zero` decides between 0 and null for sums.
        """
        known = self._results.get((function, empty_sum_is_zero))
        if known is None:
            values = self._values(function).reshape(-1, self.grid.count)
            is_always = function is Function.COUNT or (function is Function.SUM and empty_sum_is_zero)
            masks = repeat(None) if is_always or self.count.all() else (self.count > 0).reshape(values.shape)
            known = self._results[function, empty_sum_is_zero] = list(map(Column, values, masks, strict=False))
        return known

    def may_round(self, function: Function, number: int) -> bool:
        """Tell whether SUM or AVG of a series of integers may have lost digits. Call this after the last merge.

        Values beyond 2^53 are detected by the partial aggregates `least` and `greatest`. An INT32 series has no such
        values, so it may lack these two.
        """
        if function not in self._rounded:
            least, greatest = (self.partials.get(name, np.zeros(1)) for name in ("least", "greatest"))
            found = (least < -EXACT_IN_DOUBLE) | (greatest > EXACT_IN_DOUBLE)
            # With both signs, a subtotal can exceed the sum, but not by more than what the other sign cancels.
            cancelled = self.count * np.minimum(-1.0 * least, greatest).clip(0)
            found = found | ((np.abs(self.partials["sum"]) + cancelled >= EXACT_IN_DOUBLE) & (function is Function.SUM))
            self._rounded[function] = found.reshape(-1, self.grid.count).any(axis=1).tolist()
        return self._rounded[function][number]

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
    """A reference to one series within a `PartialAggregates` that may hold several series."""

    together: PartialAggregates
    number: int = 0

    @property
    def alone(self) -> PartialAggregates:
        """Return the partial aggregates of this series only, as views of the shared arrays."""
        every, grid = self.together, self.together.grid
        if len(every.count) == grid.count:
            return every
        here = slice(self.number * grid.count, (self.number + 1) * grid.count)
        found = PartialAggregates(every.data_type, grid, frozenset(), 0)
        found.count, found.min_time, found.max_time = every.count[here], every.min_time[here], every.max_time[here]
        found.partials = {name: values[here] for name, values in every.partials.items()}
        return found

    def result(self, function: Function, empty_sum_is_zero: bool = False) -> Column:
        """Return the column of this series among `PartialAggregates.results`."""
        return self.together.results(function, empty_sum_is_zero=empty_sum_is_zero)[self.number]


def merged(parts: Sequence[SeriesAggregates]) -> SeriesAggregates:
    """Merge the partial aggregates of several series, as if all their points belonged to one series."""
    if len(parts) == 1:
        return parts[0]
    first = parts[0].together
    found = PartialAggregates(first.data_type, first.grid, frozenset())
    each = [part.alone for part in parts]
    names = set(first.partials).intersection(*[part.partials for part in each])
    found.partials = {name: blank(first.grid.count, _type_of(name, first.data_type)) for name in names}
    for part in each:
        at = np.flatnonzero(part.count)
        theirs = {name: part.partials[name][at] for name in names}
        found.merge(at, part.count[at], part.min_time[at], part.max_time[at], theirs)
    return SeriesAggregates(found)
