"""Computes aggregates for *runs*: ranges of consecutive rows, such as the points of each time window.

A *partial aggregate*, such as a sum or a least value, is a result for one run that can be combined with those of other
runs.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.coded_texts import CodedTexts
from iotdb_cluster.columns.frames import Column, Mask, ranges
from iotdb_cluster.columns.values import Times, Values
from iotdb_cluster.types.devices import LOW_BITS

SKIPPED_POINTS = 4_096
"""The number of values outside the runs above which the runs are copied together before they are aggregated.

These values must also be more than three quarters of the column.
"""

PARTIALS = ("sum", "least", "greatest", "first", "last")
"""The names of the partial aggregates, in the order in which data files have them."""

_CHOSEN_BY_ROW = frozenset({"first", "last"})
"""The aggregates that pick a value by its row alone. So they also work on the dictionary codes of strings."""

Positions = NDArray[np.int64]


class RunStatistics(NamedTuple):
    """The statistics of some runs (ranges of consecutive rows), as arrays with an item for each run that has points.

    The items are the run's position among all runs, its count of points, its first and last timestamp, and its partial
    aggregates by name.
    """

    runs: Positions
    counts: Positions
    first: Times
    last: Times
    partials: Mapping[str, Values]

    def with_nan(self) -> Positions:
        """Return the positions of the items that have a NaN among their points, as far as `greatest` tells."""
        greatest = self.partials.get("greatest")
        return self.runs[:0] if greatest is None or greatest.dtype.kind != "f" else np.flatnonzero(np.isnan(greatest))

    def where(self, kept: Positions | Mask) -> RunStatistics:
        partials = {name: values[kept] for name, values in self.partials.items()}
        return RunStatistics(self.runs[kept], self.counts[kept], self.first[kept], self.last[kept], partials)


def joined_runs(found: Sequence[RunStatistics]) -> RunStatistics:
    """Concatenate one or more `RunStatistics`, which must all have the same partial aggregates."""
    if len(found) == 1:
        return found[0]
    return RunStatistics(
        np.concatenate([each.runs for each in found]),
        np.concatenate([each.counts for each in found]),
        np.concatenate([each.first for each in found]),
        np.concatenate([each.last for each in found]),
        {name: np.concatenate([each.partials[name] for each in found]) for name in found[0].partials},
    )


def equal_numbers(numbers: Positions) -> Iterator[tuple[int, Positions]]:
    """Each different number, with the ascending positions at which it occurs."""
    if len(numbers) == 1:
        return iter([(numbers.item(0), np.zeros(1, np.intp))])
    order = np.argsort(numbers, kind="stable")
    different, begins = np.unique(numbers[order], return_index=True)
    return zip(different.tolist(), np.split(order, begins[1:]), strict=False)


def with_quiet_nans(values: Values) -> Values:
    """Return the values with each NaN replaced by the ordinary, quiet one. Use this before `np.fmin` and `np.fmax`.

    These functions skip a quiet NaN. But some of their loops let a signalling NaN replace the numbers before it.
    """
    return np.where(np.isnan(values), values.dtype.type(np.nan), values) if values.dtype.kind == "f" else values


class Runs:
    """Computes aggregates for runs (ranges of consecutive rows), given where each run begins and ends.

    All columns must have the same length.
    """

    __slots__ = ("_begins", "_bounds", "_copied", "_ends")

    def __init__(self, begins: Positions, ends: Positions) -> None:
        self._begins = begins
        self._ends = ends
        self._bounds: Positions | None = None
        """The indexes for `reduceat`: begins and ends, alternating. So every second result belongs to a gap."""
        self._copied: Positions | None = None
        """The positions of the values that are copied first, or None. `_bounds` then count in the copy."""

    def statistics(self, times: Times, column: Column, names: Sequence[str]) -> RunStatistics:
        """Compute the count, the times and the named partial aggregates of a column in each run.

        No run may be empty.
        """
        if isinstance(column, CodedTexts) and _CHOSEN_BY_ROW.issuperset(names):
            coded = self.statistics(times, Column(column.codes, column.valid), names)
            return coded._replace(partials={name: column.dictionary.decode(coded.partials[name]) for name in names})
        runs, filled, points = self, np.arange(len(self._begins)), column.present(times)
        if len(points) < len(times):
            begins, ends = column.values_before(np.array([self._begins, self._ends]))
            (filled,) = (ends > begins).nonzero()
            if not len(filled):
                return RunStatistics(filled, filled, filled, filled, dict.fromkeys(names, points.values[:0]))
            runs = Runs(begins[filled], ends[filled])
        times, values = points.times, points.values
        partials = {name: runs.reduced(name, values) for name in names}
        return RunStatistics(filled, runs._ends - runs._begins, times[runs._begins], times[runs._ends - 1], partials)

    def partials(self, column: Column, names: Sequence[str]) -> dict[str, Values]:
        """The named partial aggregates of a column that has a value in each row of the runs."""
        if isinstance(column, CodedTexts) and _CHOSEN_BY_ROW.issuperset(names):
            return {name: column.dictionary.decode(self.reduced(name, column.codes)) for name in names}
        values = column.values
        return {name: self.reduced(name, values) for name in names}

    def reduced(self, name: str, values: Values) -> Values:
        """Compute the partial aggregate `name` of each run: a range of consecutive rows, such as one time window.

        The `greatest` is NaN if any value of the run is NaN. The `least` is NaN only if all of its values are.
        """
        match name:
            case "sum":
                with np.errstate(over="ignore", invalid="ignore"):  # infinity and NaN are valid sums
                    return self._reduce(np.add, values, np.dtype(np.float64))
            case "high sum":
                return self._reduce(np.add, values.astype(np.int64, copy=False) >> LOW_BITS, np.dtype(np.int64))
            case "low sum":
                return self._reduce(np.add, values & np.int64((1 << LOW_BITS) - 1), np.dtype(np.int64))
            case "least":
                return self._reduce_numbers(np.minimum, np.fmin, values)
            case "greatest":
                return self._reduce(np.maximum, values, values.dtype)
            case "greatest number":
                return self._reduce_numbers(np.maximum, np.fmax, values)
            case "first":
                return values[self._begins]
        return values[self._ends - 1]

    def _reduce_numbers(self, keeping_nan: np.ufunc, skipping_nan: np.ufunc, values: Values) -> Values:
        """Find the least or the greatest number of each run. Most columns have no NaN, and then one pass is enough."""
        reduced = self._reduce(keeping_nan, values, values.dtype)
        if values.dtype.kind == "f" and np.isnan(reduced).any():
            return self._reduce(skipping_nan, with_quiet_nans(values), values.dtype)
        return reduced

    def _reduce(self, operation: np.ufunc, values: Values, dtype: np.dtype[np.generic]) -> Values:
        computed_as = dtype if operation is np.add else None
        if len(self._begins) == 1:
            reduced = np.empty(1, dtype)
            reduced[0] = operation.reduce(values[self._begins[0] : self._ends[0]], dtype=computed_as)
            return reduced
        if self._bounds is None:
            self._bounds = self._find_bounds(len(values))
        if self._copied is not None:
            values = values[self._copied]
        elif self._ends[-2] == len(values):
            # Runs that overlap may end together, and only the last bound can be left out.
            values = np.append(values, values[-1:])
        return np.asarray(operation.reduceat(values, self._bounds, dtype=computed_as)[::2], dtype)

    def _find_bounds(self, length: int) -> Positions:
        """Return the bounds for `reduceat`, and decide whether the values of the runs are copied first.

        numpy also reduces the gaps between the runs, which are most of a row group if a query asks for one hour of a
        day.
        """
        begins, ends = self._begins, self._ends
        if length > SKIPPED_POINTS:
            counts = ends - begins
            if length - int(counts.sum()) > max(SKIPPED_POINTS, length * 3 // 4):
                # One more value, because an empty run may begin at the end.
                self._copied = np.append(ranges(begins, counts), 0)
                length, ends = len(self._copied), counts.cumsum()
                begins = ends - counts
        bounds = np.empty(2 * len(begins), np.int64)
        bounds[::2], bounds[1::2] = begins, ends
        return bounds[:-1] if bounds[-1] == length != ends[-2] else bounds
