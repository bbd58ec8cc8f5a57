"""Stores FLOAT and DOUBLE values with few decimal digits as integers, which compress several times as well.

A value is stored as an integer only if dividing that by a power of ten gives the same bits again. All others, such as
NaN and -0.0, are stored as they are. So the estimates here decide only the size of a file, never its values.
"""

import math
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.storage.columns.frames import Column, Mask
from iotdb_cluster.storage.columns.values import Values
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType

Integers = NDArray[np.int64]

DECIMAL_TYPES = (DataType.FLOAT, DataType.DOUBLE)
DIGITS_MAX = 9
"""The most digits after the decimal point."""

_POWERS = np.array([float(10**digits) for digits in range(DIGITS_MAX + 1)])

_SAMPLE_PLACES = np.sort(np.arange(128) * (5**0.5 - 1) / 2 % 1)
"""Where a column is sampled, as shares of its length. Equal steps could meet only the whole numbers of a ramp."""
_DICTIONARY_SAMPLE = 16_384

_WORTHWHILE_SHARE = 0.75
"""Integers must need at most this share of the bits of the values. Compression would save about as much on those."""
_DELTA_EXTRA_BITS = 2
"""A difference needs a sign, and gets the width of the largest one near it."""
_ODD_EXTRA_BITS = 8
"""A value that stays as it is interrupts the runs of nulls in both fields."""
_RUN_BITS = 24
"""A run of equal values in a column with a dictionary."""


class ScaledColumn(NamedTuple):
    """The two fields of a stored column. A row has a value in at most one of them."""

    scaled: Column
    plain: Column


def scale(values: Values, digits: int | Integers) -> Integers:
    """At least one value times 10 to the power of `digits`, rounded. NaN and results that are too large give 0."""
    with np.errstate(over="ignore", invalid="ignore"):
        products = np.multiply(values, _POWERS[digits], dtype=np.float64)
        np.rint(products, out=products)
        # NaN fails this test, too.
        if not -EXACT_IN_DOUBLE < products.min() <= products.max() < EXACT_IN_DOUBLE:
            products[~(np.abs(products) < EXACT_IN_DOUBLE)] = 0
    integers: Integers = products.astype(np.int64)
    return integers


def unscale(integers: Values, digits: int | Integers, dtype: np.dtype[Any]) -> Values:
    """The counterpart of `scale`. IEEE 754 defines each step, so all machines get the same bits."""
    values: Values = np.divide(integers, _POWERS[digits], dtype=np.float64).astype(dtype, copy=False)
    return values


def bits_of(values: Values) -> NDArray[np.signedinteger[Any]]:
    """The bits of FLOAT or DOUBLE values, as integers of the same size."""
    return values.view(f"i{values.itemsize}")


def _is_exact(values: Values, integers: Integers, digits: int | Integers) -> Mask:
    is_exact: Mask = bits_of(unscale(integers, digits, values.dtype)) == bits_of(values)
    return is_exact


def split(column: Column, digits: int | None) -> ScaledColumn:
    """Divide a column into its two fields. With None for `digits`, all values stay as they are."""
    rows = len(column.values)
    if digits is None:
        return ScaledColumn(Column(np.zeros(rows, np.int64), np.zeros(rows, np.bool_)), column)
    integers = scale(column.values, digits)
    is_scaled = _is_exact(column.values, integers, digits)
    is_plain = ~is_scaled
    if column.valid is not None:
        is_scaled &= column.valid
        is_plain &= column.valid
    return ScaledColumn(Column(integers, None if is_scaled.all() else is_scaled), Column(column.values, is_plain))


def with_plain(unscaled: Column, plain: Column) -> Column:
    """Add the values of the field `plain` to those that were unscaled, whose array is changed."""
    if plain.valid is None or unscaled.valid is None:
        return plain if plain.valid is None else unscaled
    np.copyto(unscaled.values, plain.values, where=plain.valid)
    valid = unscaled.valid | plain.valid
    return Column(unscaled.values, None if valid.all() else valid)


def digits_for(column: Column) -> int | None:
    """The digits with which a column is smallest. None if it is smaller without scaling."""
    values = column.values if column.valid is None else column.values[column.valid]
    if not len(values):
        return None
    estimate = estimate_digits(values)
    if estimate.bits > _WORTHWHILE_SHARE * 8 * values.itemsize:
        return None
    # Counting the different values takes longer than scaling them. The small sample often has enough of them.
    if estimate.loses_to_dictionary(len(set(values[_places_in(values)].tolist()))):
        distinct = distinct_if_few(values)
        if distinct is not None and estimate.loses_to_dictionary(distinct):
            return None
    return estimate.digits


class Estimate(NamedTuple):
    """What a sample says about some values."""

    digits: int
    bits: float
    """The size of one value with these digits."""
    changing: float
    """The share of the values that differ from the one before."""

    def loses_to_dictionary(self, distinct: int) -> bool:
        """True for a few distant values, and for long runs of one value."""
        return min(math.log2(distinct), _RUN_BITS * self.changing) < self.bits


def _places_in(values: Values) -> Integers:
    return (_SAMPLE_PLACES * len(values)).astype(np.int64)


def estimate_digits(values: Values) -> Estimate:
    """Find the digits with which the differences between values need the fewest bits. There must be a value."""
    places = _places_in(values)
    sample, before = values[places], values[np.maximum(places - 1, 0)]
    every = np.arange(DIGITS_MAX + 1)[:, np.newaxis]
    integers = scale(sample, every)
    delta_bits = np.log2(1 + np.abs(integers - scale(before, every))) + _DELTA_EXTRA_BITS
    bits = np.where(_is_exact(sample, integers, every), delta_bits, 8 * values.itemsize + _ODD_EXTRA_BITS).mean(axis=1)
    digits = int(bits.argmin())
    return Estimate(digits, float(bits[digits]), np.count_nonzero(bits_of(sample) != bits_of(before)) / len(sample))


def distinct_if_few(values: Values) -> int | None:
    """About how many different values there are, if each comes more than four times on average. Otherwise None.

    A dictionary then needs less than half the space of the values, and is faster to read.
    """
    # Faster than `np.unique`, which hashes the values.
    sample = np.sort(values[:: len(values) // _DICTIONARY_SAMPLE + 1])
    distinct = 1 + int(np.count_nonzero(sample[1:] != sample[:-1]))
    return distinct if 4 * distinct < len(sample) else None
