"""Collects partial aggregates for each group of devices and each window. Such a pair is called a bin."""

from collections.abc import Callable, Collection, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from itertools import count, repeat

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Column, merged_times
from iotdb_cluster.columns.runs import Positions, RunStatistics, with_quiet_nans
from iotdb_cluster.columns.series_table import ROW
from iotdb_cluster.columns.values import Values, blank, text_bytes_of
from iotdb_cluster.server.query.scan.sparse_runs import ColumnRuns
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

_UNUSED = np.empty(0, np.int64)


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
        self.together = None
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


class GroupTables:
    """Collects the partial aggregates of columns with one type and the same functions, for each bin.

    A bin is a pair of device group and window. Each array has the bins of the first column, then those of the second
    one, and so on. So thousands of columns share the fixed cost of an array operation.

    Statistics have sums only as doubles. Sums of integers are exact while they stay small, which the least and the
    greatest value show. For the columns that are `rounded` in the end, fill new tables with `splits_integers`.
    """

    def __init__(
        self,
        keys: Sequence[ColumnKey],
        functions: Collection[PartialFunction],
        bins: Bins,
        *,
        splits_integers: bool = False,
        count_strings: Callable[[int], None] = lambda size: None,
    ) -> None:
        """Create empty tables.

        `count_strings` is told by how many bytes the strings of the tables grow, and may raise to abandon them.
        """
        self._count_strings = count_strings
        self.keys = keys
        self.functions = functions
        self.needs_times = not _WITH_TIMES.isdisjoint(functions)
        self.rounded: set[ColumnKey] = set()
        """The columns whose exact sums are wrong, because the sums in the statistics may have lost digits."""
        self._data_type = data_type = keys[0][1]
        self._bins = bins
        size = len(keys) * len(bins)
        self._count = np.zeros(size, np.int64)
        self._min_time = np.full(size, GREATEST_TIME) if self.needs_times else _UNUSED
        self._max_time = np.full(size, LEAST_TIME) if self.needs_times else _UNUSED
        names = partials_for(functions)
        self._values = {name: blank(size, DataType.DOUBLE if name == "sum" else data_type) for name in names}
        self._has_exact_sum = not EXACT_SUM.isdisjoint(functions)
        self._high, self._low = np.zeros((2, size), np.int64) if self._has_exact_sum else (_UNUSED, _UNUSED)
        if self._has_exact_sum:
            names |= {"high sum", "low sum"} if splits_integers else {"sum", "least", "greatest"}
        self.partials = tuple(sorted(names))

    @property
    def counts(self) -> Positions:
        """The number of points, with a row for each column and an item for each bin."""
        return self._by_column(self._count)

    def _by_column(self, values: Values) -> Values:
        return values.reshape(len(self.keys), len(self._bins))

    def add_runs(self, runs: ColumnRuns) -> None:
        """Add those of some runs that belong to the columns of these tables."""
        numbers = dict(zip(self.keys, count()))
        columns = np.fromiter(map(numbers.get, runs.keys, repeat(-1)), np.int64)[runs.found.runs]
        (own,) = (columns >= 0).nonzero()
        self.add(columns[own], runs.devices[own], runs.windows[own], runs.found.where(own))

    def add(self, columns: Positions | int, devices: Positions, windows: Positions, found: RunStatistics) -> None:
        """Add partial aggregates. `columns` has the position in `keys` of each, or one position for all."""
        places = self._bins.places(devices, windows) + columns * len(self._bins)
        if self.needs_times:
            np.minimum.at(self._min_time, places, found.first)
            np.maximum.at(self._max_time, places, found.last)
        former_bytes = self._text_bytes_at(places)
        with np.errstate(over="ignore", invalid="ignore"):  # Infinity and NaN are valid results.
            for name in self._values:
                self._add_values(name, places, found)
        if self._has_exact_sum:
            self._add_exact_sums(places, found)
        np.add.at(self._count, places, found.counts)
        self._count_strings(self._text_bytes_at(places) - former_bytes)

    def _text_bytes_at(self, places: Positions) -> int:
        if self._data_type is not DataType.TEXT:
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
            is_new = self._count[places] == 0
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
            may_round = found.counts * farthest >= EXACT_IN_DOUBLE
            if may_round.any():
                self.rounded.update(
                    map(self.keys.__getitem__, np.unique(places[may_round] // len(self._bins)).tolist())
                )
            sums = np.where(may_round, 0, found.partials["sum"]).astype(np.int64)
        np.add.at(self._high, places, sums >> LOW_BITS)
        np.add.at(self._low, places, sums & _LOW_MASK)

    def columns(self, function: PartialFunction, places: Positions) -> list[Column]:
        """Return, for each of `keys`, the results of a function in the bins at `places`."""
        results = self._by_column(self._results(function)).take(places, axis=1)
        counts = self.counts.take(places, axis=1)
        if np.count_nonzero(counts) == counts.size:
            return [Column(results[number]) for number in range(len(results))]
        has_points = counts > 0
        masks = [None if is_full else mask for mask, is_full in zip(has_points, has_points.all(axis=1), strict=True)]
        return list(map(Column, results, masks, strict=False))

    def _results(self, function: PartialFunction) -> Values:
        match function:
            case PartialFunction.COUNT:
                return self._count
            case PartialFunction.MIN_TIME:
                return self._min_time
            case PartialFunction.MAX_TIME:
                return self._max_time
            case PartialFunction.SUM_HIGH:
                return self._high + (self._low >> LOW_BITS)
            case PartialFunction.SUM_LOW:
                return self._low & _LOW_MASK
        return self._values[PARTIAL_NAMES[function]]


class GroupTable:
    """A `RunTable` for the column with the position `number` in some `GroupTables`."""

    __slots__ = ("_number", "key", "needs_times", "partials", "together")

    def __init__(self, together: GroupTables, number: int = 0) -> None:
        self.together = together
        self._number = number
        self.key = together.keys[number]
        self.partials = together.partials
        self.needs_times = together.needs_times

    @property
    def count(self) -> Positions:
        """The number of points in each bin."""
        counts: Positions = self.together.counts[self._number]
        return counts

    def add(self, devices: Positions, windows: Positions, found: RunStatistics) -> None:
        self.together.add(self._number, devices, windows, found)


def group_tables(
    functions: Mapping[ColumnKey, AbstractSet[PartialFunction]],
    bins: Bins,
    count_strings: Callable[[int], None] = lambda size: None,
    *,
    splits_integers: bool = False,
) -> dict[ColumnKey, GroupTable]:
    """Create an empty table for each column. Columns with the same type and functions share their `GroupTables`."""
    alike: dict[tuple[DataType, frozenset[PartialFunction]], list[ColumnKey]] = {}
    for key, wanted in functions.items():
        alike.setdefault((key[1], frozenset(wanted)), []).append(key)
    tables: dict[ColumnKey, GroupTable] = {}
    for (_, wanted), keys in alike.items():
        together = GroupTables(keys, wanted, bins, splits_integers=splits_integers, count_strings=count_strings)
        tables.update(zip(keys, map(GroupTable, repeat(together), count()), strict=False))
    return tables


def shared_tables(tables: Mapping[ColumnKey, GroupTable]) -> list[GroupTables]:
    """Return the distinct `GroupTables` behind the tables of some columns."""
    return list(dict.fromkeys([table.together for table in tables.values()]))
