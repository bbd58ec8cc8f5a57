"""Stores FLOAT and DOUBLE values with few decimal digits as integers, which compress several times as well.

A *scaling* is a number of digits and a formula that turns an integer back into a value. With two digits, the integer
2130 stands for 21.3, or for 21.299999237060547 if the sensor sends 32-bit floats. The writer applies the formula to
each integer, and stores the integer only if the result has the same bits as the value. All other values, such as NaN
and -0.0, are stored as they are. So the estimates here decide only the size of a file, never its values.
"""

import math
from collections.abc import Sequence
from enum import IntEnum
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.values import Values
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType

Integers = NDArray[np.int64]

DECIMAL_TYPES = (DataType.FLOAT, DataType.DOUBLE)
DIGITS_MAX = 9
"""The most digits after the decimal point."""

_POWERS = np.array([float(10**digits) for digits in range(DIGITS_MAX + 1)])
_EVERY_DIGITS = np.arange(DIGITS_MAX + 1)[:, np.newaxis]
_USUAL_DIGITS_MAX = 4
"""If a formula fits a whole sample with at most this many digits, the other formulas are not tried."""

_SAMPLE_PLACES = np.sort(np.arange(128) * (5**0.5 - 1) / 2 % 1)
"""The places at which a column is sampled, as fractions of its length.

They are uneven, because equal steps might hit only the whole numbers of a steadily rising series.
"""
_STEPS_BACK = np.array([[0], [1]])
"""Each sampled value is compared with the one before it."""
_DICTIONARY_SAMPLE = 16_384
_ESTIMATED_TOGETHER = 12
"""The number of columns whose samples share each call of numpy. Their arrays still fit into the processor's cache."""

_WORTHWHILE_SHARE = 0.75
"""The share of the values' bits that the integers may need at most for scaling to be worthwhile.

Compression would shrink the unscaled values by about as much.
"""
_DELTA_EXTRA_BITS = 2
"""The estimated extra bits of a stored difference: it needs a sign, and gets the width of the largest one near it."""
_ODD_EXTRA_BITS = 8
"""The estimated extra bits of a value that cannot be scaled, because it interrupts runs of nulls in two fields."""
_RUN_BITS = 24
"""The estimated bits for a run of equal values in a column with a dictionary."""
_ENTRY_BITS = 40
"""The compressed size of one entry of a dictionary."""


class Formula(IntEnum):
    """How a scaled integer `n` becomes a value. Data files store these numbers."""

    QUOTIENT = 0
    """`n / 10^digits`, which is what parsing a decimal number gives: 2301 becomes 230.1."""
    PRODUCT = 1
    """`n * 10^-digits`, which is how collectors scale a register: 2301 becomes 230.10000000000002."""
    WIDENED = 2
    """The quotient rounded to 32 bits, like the REAL of a PLC in a DOUBLE series: 2301 becomes 230.10000610351562."""


class Scaling(NamedTuple):
    """The number of decimal digits and the formula by which the stored integers of a column become values again."""

    digits: int
    formula: Formula = Formula.QUOTIENT

    @property
    def character(self) -> str:
        """The character that names this scaling in the footer of a data file."""
        return SCALING_CHARACTERS[(DIGITS_MAX + 1) * self.formula + self.digits]

    @classmethod
    def named(cls, character: str) -> Scaling:
        """Return the scaling that one of `SCALING_CHARACTERS` names."""
        formula, digits = divmod(SCALING_CHARACTERS.index(character), DIGITS_MAX + 1)
        return cls(digits, Formula(formula))


SCALING_CHARACTERS = "0123456789abcdefghijklmnopqrst"
"""The characters that name scalings in a footer: ten times the formula plus the digits, in base 36."""


class ScaledColumn(NamedTuple):
    """A FLOAT or DOUBLE column as it is stored: `scaled` has the values that became integers, and `plain` the others.

    A row has a value in at most one of the two.
    """

    scaled: Column
    plain: Column


def scale(values: Values, digits: int | Integers) -> Integers:
    """Multiply values by 10 to the power of `digits`, and round them to integers.

    There must be at least one value. NaN and results that are too large give 0.
    """
    with np.errstate(over="ignore", invalid="ignore"):
        products = np.multiply(values, _POWERS[digits], dtype=np.float64)
        np.rint(products, out=products)
        # NaN fails this test, too.
        if not -EXACT_IN_DOUBLE < products.min() <= products.max() < EXACT_IN_DOUBLE:
            products[~(np.abs(products) < EXACT_IN_DOUBLE)] = 0
    integers: Integers = products.astype(np.int64)
    return integers


def unscale(
    integers: Values, digits: int | Integers, dtype: np.dtype[Any], formula: Formula = Formula.QUOTIENT
) -> Values:
    """Turn scaled integers back into values. IEEE 754 defines each step, so all machines get the same bits."""
    values: Values
    if formula is Formula.PRODUCT:
        values = np.multiply(integers, 1 / _POWERS[digits], dtype=np.float64)
    else:
        values = np.divide(integers, _POWERS[digits], dtype=np.float64)
    if formula is Formula.WIDENED:
        values = values.astype(np.float32)
    return values.astype(dtype, copy=False)


def bits_of(values: Values) -> NDArray[np.signedinteger[Any]]:
    """The bits of FLOAT or DOUBLE values, as integers of the same size."""
    return values.view(f"i{values.itemsize}")


def _is_exact(values: Values, integers: Integers, digits: int | Integers, formula: Formula) -> Mask:
    is_exact: Mask = bits_of(unscale(integers, digits, values.dtype, formula)) == bits_of(values)
    return is_exact


def split(column: Column, digits: int | None, formula: Formula = Formula.QUOTIENT) -> ScaledColumn:
    """Divide a column into the values that can be stored exactly as scaled integers, and the others.

    With None for `digits`, all values stay as they are.
    """
    rows = len(column.values)
    if digits is None:
        return ScaledColumn(Column(np.zeros(rows, np.int64), np.zeros(rows, np.bool_)), column)
    integers = scale(column.values, digits)
    is_scaled = _is_exact(column.values, integers, digits, formula)
    is_plain = ~is_scaled
    if column.valid is not None:
        is_scaled &= column.valid
        is_plain &= column.valid
    return ScaledColumn(Column(integers, None if is_scaled.all() else is_scaled), Column(column.values, is_plain))


def with_plain(unscaled: Column, plain: Column) -> Column:
    """Combine the values that were restored from scaled integers with `plain`, those that were stored as they are.

    The array of `unscaled` is changed in place.
    """
    if plain.valid is None or unscaled.valid is None:
        return plain if plain.valid is None else unscaled
    np.copyto(unscaled.values, plain.values, where=plain.valid)
    valid = unscaled.valid | plain.valid
    return Column(unscaled.values, None if valid.all() else valid)


def present_values(column: Column) -> Values:
    """Return the values of a column without its empty cells."""
    return column.values if column.valid is None else column.values[column.valid]


def scalings_for(
    columns: Sequence[Column], formulas: Sequence[Formula], have_dictionary: Sequence[bool]
) -> list[Scaling | None]:
    """Choose for each column the digits and formula with which it is smallest when its values are stored as integers.

    The columns must have one data type. A column gets None if scaling would save too little.

    `have_dictionary` says for each column whether the values that are not scaled would be stored in a dictionary.
    """
    scalings: list[Scaling | None] = [None] * len(columns)
    for low in range(0, len(columns), _ESTIMATED_TOGETHER):
        batch = enumerate(map(present_values, columns[low : low + _ESTIMATED_TOGETHER]), low)
        if filled := {at: values for at, values in batch if len(values)}:
            for at, estimate in zip(filled, _estimates(list(filled.values()), formulas), strict=True):
                scalings[at] = _scaling_if_smaller(filled[at], estimate, has_dictionary=have_dictionary[at])
    return scalings


def _scaling_if_smaller(values: Values, estimate: Estimate, *, has_dictionary: bool) -> Scaling | None:
    if estimate.bits > _WORTHWHILE_SHARE * 8 * values.itemsize:
        return None
    # Counting the different values takes longer than scaling them. The small sample often has enough of them.
    if has_dictionary and estimate.loses_to_dictionary(len(set(values[sample_places(values)].tolist())), len(values)):
        distinct = distinct_if_few(values)
        if distinct is not None and estimate.loses_to_dictionary(distinct, len(values)):
            return None
    return Scaling(estimate.digits, estimate.formula)


class Estimate(NamedTuple):
    """The best digits and formula for storing a sample of decimals as integers, and how well they compress it."""

    digits: int
    formula: Formula
    bits: float
    """The size of one value with this scaling."""
    changing: float
    """The share of the values that differ from the one before."""

    def loses_to_dictionary(self, distinct: int, count: int) -> bool:
        """Tell whether a dictionary with `distinct` entries would store `count` values in fewer bits.

        It does for a few distant values, and for long runs of one value.
        """
        code_bits = min(math.log2(distinct), _RUN_BITS * self.changing)
        return code_bits + _ENTRY_BITS * distinct / count < self.bits


def sample_places(values: Values) -> Integers:
    """Return the positions of a small sample that is spread over a non-empty array."""
    return (_SAMPLE_PLACES * len(values)).astype(np.int64)


def estimate_digits(values: Values, formulas: Sequence[Formula] = (Formula.QUOTIENT,)) -> Estimate:
    """Find the digits and formula that turn decimals into the integers whose differences need the fewest bits.

    There must be at least one value. Among equally good formulas, the first one wins.
    """
    return _estimates([values], formulas)[0]


def _estimates(columns: Sequence[Values], formulas: Sequence[Formula]) -> list[Estimate]:
    """Do the work of `estimate_digits` for several non-empty arrays of one data type at once."""
    pairs = np.array([values[np.maximum(sample_places(values) - _STEPS_BACK, 0)] for values in columns])
    # Each of the following arrays has an axis for the column, the number of digits, and the place in the sample.
    sample, before = both = pairs.swapaxes(0, 1)[:, :, np.newaxis]
    integers, integers_before = scale(both, _EVERY_DIGITS)
    changing = [np.count_nonzero(own) / own.size for own in bits_of(sample) != bits_of(before)]
    delta_bits = np.log2(1 + np.abs(integers - integers_before)) + _DELTA_EXTRA_BITS
    estimates: list[list[Estimate]] = [[] for _ in columns]
    unsettled = set(range(len(columns)))
    for formula in formulas:
        is_exact = _is_exact(sample, integers, _EVERY_DIGITS, formula)
        bits = np.where(is_exact, delta_bits, 8 * sample.itemsize + _ODD_EXTRA_BITS).sum(axis=2) / len(_SAMPLE_PLACES)
        best_digits = bits.argmin(axis=1).tolist()
        for at in sorted(unsettled):
            digits = best_digits[at]
            estimates[at].append(Estimate(digits, formula, bits.item(at, digits), changing[at]))
            if digits <= _USUAL_DIGITS_MAX and is_exact[at, digits].all():
                unsettled.remove(at)
        if not unsettled:
            break
    return [min(own, key=lambda estimate: estimate.bits) for own in estimates]


def distinct_if_few(values: Values) -> int | None:
    """Estimate the number of different values. Return None unless each comes more than four times on average.

    A dictionary then needs less than half the space of the values, and is faster to read.
    """
    # Faster than `np.unique`, which hashes the values.
    sample = np.sort(values[:: len(values) // _DICTIONARY_SAMPLE + 1])
    distinct = 1 + int(np.count_nonzero(sample[1:] != sample[:-1]))
    return distinct if 4 * distinct < len(sample) else None
