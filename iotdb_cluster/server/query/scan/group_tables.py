"""Collects partial aggregates for each group of devices and each window. Such a pair is called a bin."""

from collections.abc import Callable, Collection
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.frames import Column, merged_times
from iotdb_cluster.storage.columns.runs import Positions, RunStatistics, with_quiet_nans
from iotdb_cluster.storage.columns.series_table import ROW
from iotdb_cluster.storage.columns.values import Values, blank, text_bytes_of
from iotdb_cluster.types.devices import LOW_BITS, PartialFunction
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType

_LOW_MASK = (1 << LOW_BITS) - 1
PARTIAL_NAMES = {
    PartialFunction.SUM: "sum",
    PartialFunction.LEAST: "least",
    PartialFunction.GREATEST: "greatest",
    PartialFunction.FIRST: "first",
    PartialFunction.LAST: "last",
}
EXACT_SUM = frozenset({PartialFunction.SUM_HIGH, PartialFunction.SUM_LOW})
_WITH_TIMES = frozenset(
    {PartialFunction.MIN_TIME, PartialFunction.MAX_TIME, PartialFunction.FIRST, PartialFunction.LAST}
)


def partials_for(functions: Collection[PartialFunction]) -> set[str]:
    """Return the names of the partial aggregates that some functions need, apart from those for an exact sum."""
    return {PARTIAL_NAMES[function] for function in functions if function in PARTIAL_NAMES}


@dataclass(frozen=True, slots=True)
class Bins:
    """The numbering of the bins of a page, where a bin is one group of devices in one time window.

    The number of a bin is that of its group times `window_count`, plus that of its window.
    """

    group_of: Positions
    """The group of each device of the reader."""
    group_count: int
    window_count: int
    filled: Positions | None = None
    """The ascending numbers of the non-empty bins, if most bins are empty.

    Only these bins then take space in a `GroupTable`.
    """

    def __len__(self) -> int:
        return self.group_count * self.window_count if self.filled is None else len(self.filled)

    def places(self, devices: Positions, windows: Positions) -> Positions:
        numbers: Positions = (self.group_of * self.window_count)[devices] + windows
        return numbers if self.filled is None else self.filled.searchsorted(numbers)

    def groups_and_windows(self, places: Positions) -> tuple[Positions, Positions]:
        return np.divmod(places if self.filled is None else self.filled[places], self.window_count)


class FilledBins:
    """A `RunTable` that only records which bins (pairs of device group and window) have rows."""

    def __init__(self, bins: Bins) -> None:
        self.key = ROW
        self.partials: tuple[str, ...] = ()
        self.needs_times = False
        self._bins = bins
        self._found = [np.empty(0, np.int64)]
        """The numbers of the bins found so far.

        The first array is sorted and distinct. The others are merged into it when they have outgrown it.
        """
        self._waiting_count = 0

    def add(self, devices: Positions, windows: Positions, found: RunStatistics) -> None:
        self._found.append(self._bins.places(devices, windows))
        self._waiting_count += len(devices)
        if self._waiting_count > len(self._found[0]):
            self._found = [self.numbers()]
            self._waiting_count = 0

    def numbers(self) -> Positions:
        return merged_times(self._found)


class GroupTable:
    """A `RunTable` that collects partial aggregates of one column for each bin (pair of device group and window).

    Statistics have sums only as doubles. Sums of integers are exact while they stay small, which the least and the
    greatest value show. If `may_have_rounded` is true in the end, fill a new table that `splits_integers`.
    """

    def __init__(
        self,
        key: ColumnKey,
        functions: Collection[PartialFunction],
        bins: Bins,
        *,
        splits_integers: bool = False,
        count_strings: Callable[[int], None] = lambda size: None,
    ) -> None:
        """Create an empty table.

        `count_strings` is told by how many bytes the strings of the table grow, and may raise to abandon the table.
        """
        self._count_strings = count_strings
        self.key = key
        self.functions = functions
        self.needs_times = not _WITH_TIMES.isdisjoint(functions)
        self.may_have_rounded = False
        self.count = np.zeros(len(bins), np.int64)
        self._bins = bins
        self._min_time = np.full(len(bins) if self.needs_times else 0, GREATEST_TIME)
        self._max_time = np.full(len(self._min_time), LEAST_TIME)
        names = partials_for(functions)
        self._values = {name: blank(len(bins), DataType.DOUBLE if name == "sum" else key[1]) for name in names}
        self._has_exact_sum = not EXACT_SUM.isdisjoint(functions)
        self._high, self._low = np.zeros((2, len(bins) if self._has_exact_sum else 0), np.int64)
        if self._has_exact_sum:
            names |= {"high sum", "low sum"} if splits_integers else {"sum", "least", "greatest"}
        self.partials = tuple(sorted(names))

    def add(self, devices: Positions, windows: Positions, found: RunStatistics) -> None:
        places = self._bins.places(devices, windows)
        if self.needs_times:
            np.minimum.at(self._min_time, places, found.first)
            np.maximum.at(self._max_time, places, found.last)
        former_bytes = self._text_bytes_at(places)
        with np.errstate(over="ignore", invalid="ignore"):  # Infinity and NaN are valid results.
            for name in self._values:
                self._add_values(name, places, found)
        if self._has_exact_sum:
            self._add_exact_sums(places, found)
        np.add.at(self.count, places, found.counts)
        self._count_strings(self._text_bytes_at(places) - former_bytes)

    def _text_bytes_at(self, places: Positions) -> int:
        if self.key[1] is not DataType.TEXT:
            return 0
        return sum([text_bytes_of(values[merged_times([places])]) for values in self._values.values()])

    def _add_values(self, name: str, places: Positions, found: RunStatistics) -> None:
        known = self._values[name]
        values = found.partials[name]
        if name == "sum":
            np.add.at(known, places, values)
        elif name in ("first", "last"):
            wins = found.first == self._min_time[places] if name == "first" else found.last == self._max_time[places]
            known[places[wins]] = values[wins]
        else:
            values = with_quiet_nans(values)
            is_new = self.count[places] == 0
            known[places[is_new]] = values[is_new]
            # NaN is greater than every number. So it is the least value only if there is no number.
            choose = np.fmin if name == "least" else np.maximum
            choose.at(known, places, values)

    def _add_exact_sums(self, places: Positions, found: RunStatistics) -> None:
        if "high sum" in found.partials:
            np.add.at(self._high, places, found.partials["high sum"])
            sums = found.partials["low sum"]
        else:
            farthest = np.maximum(-1.0 * found.partials["least"], 1.0 * found.partials["greatest"])
            if (found.counts * farthest >= EXACT_IN_DOUBLE).any():
                self.may_have_rounded = True
                return
            sums = found.partials["sum"].astype(np.int64)
        np.add.at(self._high, places, sums >> LOW_BITS)
        np.add.at(self._low, places, sums & _LOW_MASK)

    def column(self, function: PartialFunction, places: Positions) -> Column:
        """Return the results of a function for the bins (pairs of device group and window) at `places`."""
        has_points = self.count[places] > 0
        return Column(self._results(function)[places], None if has_points.all() else has_points)

    def _results(self, function: PartialFunction) -> Values:
        match function:
            case PartialFunction.COUNT:
                return self.count
            case PartialFunction.MIN_TIME:
                return self._min_time
            case PartialFunction.MAX_TIME:
                return self._max_time
            case PartialFunction.SUM_HIGH:
                return self._high + (self._low >> LOW_BITS)
            case PartialFunction.SUM_LOW:
                return self._low & _LOW_MASK
        return self._values[PARTIAL_NAMES[function]]
