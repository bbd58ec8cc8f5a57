"""Runs of values, such as the points of each window, and one partial aggregate for each run."""

from collections.abc import Iterator

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import ranges
from iotdb_cluster.columns.values import Values
from iotdb_cluster.query.functions.numbers import differ, is_nan

SKIPPED_POINTS = 4_096
"""Runs are copied before they are reduced if this saves so many points, and three quarters of all."""

_GATHERED_VALUES = 1 << 20
"""About so many values of runs are copied at once. A value is in many runs if they overlap."""

Positions = NDArray[np.int64]


class Runs:
    """Where runs begin and end. All columns that are reduced must have the same length."""

    __slots__ = ("_begins", "_bounds", "_copied", "_ends")

    def __init__(self, begins: Positions, ends: Positions) -> None:
        self._begins = begins
        self._ends = ends
        self._bounds: Positions | None = None
        """The argument of `reduceat`: begins and ends in turn. So every second result is that of a gap."""
        self._copied: Positions | None = None
        """The positions of the values that are copied first, or None. `_bounds` then count in the copy."""

    def reduced(self, name: str, values: Values) -> Values:
        """One partial aggregate for each run. NaN is the `greatest`, but the `least` only if there is no number."""
        match name:
            case "sum":
                with np.errstate(over="ignore", invalid="ignore"):  # infinity and NaN are valid sums
                    return self._reduce(np.add, values, np.dtype(np.float64))
            case "least":
                return self._reduce(np.logical_and if values.dtype == np.bool_ else np.fmin, values, values.dtype)
            case "greatest":
                return self._reduce(np.logical_or if values.dtype == np.bool_ else np.maximum, values, values.dtype)
            case "greatest number":
                return self._reduce(np.fmax, values, values.dtype)
            case "first":
                return values[self._begins]
        return values[self._ends - 1]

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
        """numpy reduces the gaps, too. They are most of a row group if a query asks for one hour of a day."""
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


def gathered(begins: Positions, ends: Positions) -> Iterator[tuple[Positions, Positions, Runs, Positions]]:
    """Some runs at a time: their numbers, the positions of their values, the runs among these, and their lengths."""
    counts = ends - begins
    if len(counts) == 1:
        yield np.zeros(1, np.int64), np.arange(begins[0], ends[0]), Runs(begins - begins, counts), counts
        return
    cuts = np.flatnonzero(np.diff(counts.cumsum() // _GATHERED_VALUES)) + 1
    for some in np.split(np.arange(len(counts)), cuts) if len(counts) else ():
        after = counts[some].cumsum()
        yield some, ranges(begins[some], counts[some]), Runs(after - counts[some], after), counts[some]


def best_places(partial: str, values: Values, begins: Positions, ends: Positions) -> Positions:
    """The first position of the `least` or a greatest value in each run."""
    found = np.empty(len(begins), np.int64)
    for some, places, runs, counts in gathered(begins, ends):
        own = values[places]
        hits = np.flatnonzero(~differ(own, runs.reduced(partial, own).repeat(counts)))
        found[some] = places[hits[hits.searchsorted(counts.cumsum() - counts)]]
    return found


def farthest(least: Values, greatest: Values) -> Values:
    """EXTREME: the value with the greater absolute value. If both are equal, the positive one. NaN is the greatest."""
    # `abs` of the smallest integer would overflow. The sum only matters if the signs differ, and then it does not.
    # The sum of both infinities is NaN.
    with np.errstate(over="ignore", invalid="ignore"):
        is_positive = (least >= 0) | ((greatest > 0) & ~(greatest + least < 0)) | is_nan(greatest)
    return np.where(is_positive, greatest, least)
