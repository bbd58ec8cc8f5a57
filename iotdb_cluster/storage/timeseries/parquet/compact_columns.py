"""Keeps decoded numbers in as few bytes as their range allows.

The read cache then holds more columns. Only the rows that a reader selects are converted back to 32 or 64 bits.
"""

from typing import Any, NamedTuple

import numpy as np

from iotdb_cluster.columns.compact_ints import CompactInts, LazyTimes
from iotdb_cluster.columns.frames import COLUMN_BYTES, Column, Mask, Rows
from iotdb_cluster.columns.values import Times, Values
from iotdb_cluster.storage.timeseries.parquet.decimals import Scaling, unscale


class _Decimals(NamedTuple):
    """The rule that turns the integers of a compact FLOAT or DOUBLE column back into values."""

    scaling: Scaling
    plain: Values
    """The values that could not be scaled, such as NaN and -0.0. They have the type of the column."""
    first_plain: int
    """The integer that stands for the first value of `plain`. The next integer stands for the second, and so on.

    The integers of all scaled values are smaller.
    """

    def values_of(self, integers: Times) -> Values:
        values = unscale(integers, self.scaling.digits, self.plain.dtype, self.scaling.formula)
        if len(self.plain):
            (rows,) = (integers >= self.first_plain).nonzero()
            values[rows] = self.plain[integers[rows] - self.first_plain]
        return values


class CompactColumn(Column):
    """A column of timestamps or decimals that is kept as small integers.

    Each use of `values` computes all rows, so choose the rows first.
    """

    __slots__ = ("_decimals", "_integers")

    def __init__(self, integers: CompactInts, decimals: _Decimals | None = None, valid: Mask | None = None) -> None:
        self._integers = integers
        self._decimals = decimals
        self.valid = valid

    @property
    def values(self) -> Values:  # type: ignore[override]
        return self._values_at(slice(None))

    @property
    def size_bytes(self) -> int:
        of_decimals = 0 if self._decimals is None else COLUMN_BYTES + self._decimals.plain.nbytes
        return of_decimals + Column(self._integers.differences, self.valid).size_bytes

    def slice(self, low: int, high: int) -> Column:
        return self.where(slice(low, high))

    def where(self, keep: Rows) -> Column:
        return Column(self._values_at(keep), None if self.valid is None else self.valid[keep])

    def with_valid(self, valid: Mask | None) -> Column:
        return CompactColumn(self._integers, self._decimals, valid)

    def _values_at(self, rows: Rows) -> Values:
        integers = self._integers[rows]
        return integers if self._decimals is None else self._decimals.values_of(integers)


def lazy_times(times: Column) -> LazyTimes:
    """Return the values of a column of timestamps without computing them."""
    return times._integers if isinstance(times, CompactColumn) else times.values


def compact_decimals(scaled: Column, plain: Column | None, scaling: Scaling, dtype: np.dtype[Any]) -> CompactColumn:
    """Build a compact column from a stored FLOAT or DOUBLE column, given as its two fields.

    `scaled` has the values that are stored as integers, and `plain` the others. `plain` may be None if `scaled` has all
    rows.
    """
    if plain is None or scaled.valid is None:
        return CompactColumn(CompactInts.of(scaled.values), _Decimals(scaling, np.empty(0, dtype), 0))
    is_plain = np.ones_like(scaled.valid) if plain.valid is None else plain.valid
    (plain_rows,) = is_plain.nonzero()
    # A row without a scaled value has any bits. It takes those of another row, so that it does not widen the range.
    integers = scaled.values.copy()
    np.copyto(integers, integers[scaled.valid.argmax()] if scaled.valid.any() else 0, where=~scaled.valid)
    decimals = _Decimals(scaling, plain.values[plain_rows], int(integers.max()) + 1)
    integers[plain_rows] = decimals.first_plain + np.arange(len(plain_rows))
    valid = scaled.valid | is_plain
    return CompactColumn(CompactInts.of(integers), decimals, None if valid.all() else valid)
