"""Points of one series, and columns of rows. When points are merged, the later value wins."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.values import TIME, Times, Values

Mask = NDArray[np.bool_]
Rows = Mask | NDArray[np.intp] | slice
"""A choice of rows: a mask, an array of positions, or a slice."""

COLUMN_BYTES = 300
_TEXT_BYTES = 90
"""The estimated memory of a `bytes` object without its content, plus the list slots that refer to it."""


@dataclass(frozen=True, slots=True)
class Points:
    """Times and native values of the same length, usually the points of one series with strictly ascending times.

    `between` relies on that order. It need not hold for points that were taken from rows of several devices.
    """

    times: Times
    values: Values

    def __len__(self) -> int:
        return len(self.times)

    def slice(self, low: int, high: int) -> Points:
        """Points `low` to `high`, without copying."""
        return Points(self.times[low:high], self.values[low:high])

    def where(self, keep: Mask) -> Points:
        return self if keep.all() else Points(self.times[keep], self.values[keep])

    def between(self, first: int, last: int) -> Points:
        """The points with `first <= time <= last`, without copying. The bounds may exceed an i64."""
        if first > last or not len(self) or first > self.times[-1]:
            return self.slice(0, 0)
        low = 0 if first <= self.times[0] else int(np.searchsorted(self.times, first, "left"))
        high = len(self) if last >= self.times[-1] else int(np.searchsorted(self.times, last, "right"))
        return self.slice(low, high)


@dataclass(slots=True)
class Column:
    """One measurement of some rows. `valid` is true for rows with a value; None if all rows have one.

    Never changed, but not declared frozen: each tablet makes many, and a frozen one takes more than twice as long.
    """

    values: Values
    valid: Mask | None = None

    @property
    def size_bytes(self) -> int:
        size = COLUMN_BYTES + self.values.nbytes + (0 if self.valid is None else len(self.valid))
        if self.values.dtype.hasobject:
            size += sum(map(len, self.values.tolist())) + _TEXT_BYTES * len(self.values)
        return size

    def present(self, times: Times) -> Points:
        """The rows with a value, as points."""
        return Points(times, self.values) if self.valid is None else Points(times[self.valid], self.values[self.valid])

    def filled(self) -> tuple[NDArray[np.intp] | None, Column]:
        """Return the positions of the rows with a value, or None if that is all rows, and a column of these rows."""
        if self.valid is None:
            return None, self
        (rows,) = self.valid.nonzero()
        return rows, self.where(rows).with_valid(None)

    def values_before(self, rows: NDArray[np.intp]) -> NDArray[np.intp]:
        """How many values come before each of these rows."""
        return rows if self.valid is None else self.valid.nonzero()[0].searchsorted(rows)

    def slice(self, low: int, high: int) -> Column:
        """Rows `low` to `high`, without copying."""
        return Column(self.values[low:high], None if self.valid is None else self.valid[low:high])

    def where(self, keep: Rows) -> Column:
        """Some of the rows."""
        return Column(self.values[keep], None if self.valid is None else self.valid[keep])

    def with_valid(self, valid: Mask | None) -> Column:
        """Return a column with the same cells, in which `valid` says which of them have a value."""
        return Column(self.values, valid)

    def without(self, hidden: Mask | None) -> Column:
        """The same rows, of which the hidden ones have no value."""
        if hidden is None:
            return self
        return self.with_valid(~hidden if self.valid is None else self.valid & ~hidden)

    def expanded(self) -> Column:
        """Return a plain `Column` with stored arrays. Subclasses compute their arrays again for each use."""
        return self if type(self) is Column else Column(self.values, self.valid)


def last_of_equal(times: Times) -> Mask:
    """True for the last of each run of equal numbers, such as times. The numbers must be sorted."""
    keep = np.ones(len(times), dtype=np.bool_)
    np.not_equal(times[1:], times[:-1], out=keep[:-1])
    return keep


def merged_times(sources: Sequence[Times]) -> Times:
    """All numbers, such as times, of some ascending arrays, sorted and each once."""
    # `np.unique` does not use that they ascend, and takes 70 times as long.
    times = np.sort(np.concatenate(sources), kind="stable")
    return times[last_of_equal(times)]


def selection_of_latest(times: Times) -> NDArray[np.intp] | None:
    """Positions that sort the times and keep the last of equal ones; None if the times ascend strictly already."""
    if len(times) < 2 or (times[1:] > times[:-1]).all():
        return None
    order = np.argsort(times, kind="stable")
    return order[last_of_equal(times[order])]


def merged_points(sources: Sequence[Points]) -> Points:
    """Merge the points of all sources. At equal times, the last source counts."""
    filled = [source for source in sources if len(source)]
    if len(filled) == 1:
        return filled[0]
    if not filled:
        return sources[0] if sources else Points(np.empty(0, TIME), np.empty(0, TIME))
    times = np.concatenate([source.times for source in filled])
    values = np.concatenate([source.values for source in filled])
    chosen = selection_of_latest(times)
    return Points(times, values) if chosen is None else Points(times[chosen], values[chosen])


def ranges(begins: NDArray[np.int64], counts: NDArray[np.int64]) -> NDArray[np.int64]:
    """Concatenate ranges of successive numbers. For example, the begins 5, 20 and the counts 2, 1 give 5, 6, 20."""
    offsets: NDArray[np.int64] = (begins - counts.cumsum() + counts).repeat(counts)
    return offsets + np.arange(len(offsets))
