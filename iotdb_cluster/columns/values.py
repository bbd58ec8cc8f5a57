"""Values of the six types: converted from text, unpacked from the wire, and as numpy arrays.

A *native* array has bool, int32, int64, float32, float64, or for TEXT objects that are `bytes`. An array from
`unpacked_column` may still have the big-endian form of the wire.
"""

import math
import re
import struct
from collections.abc import Callable
from contextlib import suppress
from fractions import Fraction
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.errors import MalformedInput, NeedsQuotes, ValueRefused, WrongType
from iotdb_cluster.types.block import Packed
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, WIDTH_BYTES, DataType
from iotdb_cluster.types.widening import widening_advice, wider_types

Times = NDArray[np.int64]
Values = NDArray[Any]
Value = bool | int | float | bytes

NATIVE: dict[DataType, np.dtype[Any]] = {
    DataType.BOOLEAN: np.dtype(np.bool_),
    DataType.INT32: np.dtype(np.int32),
    DataType.INT64: np.dtype(np.int64),
    DataType.FLOAT: np.dtype(np.float32),
    DataType.DOUBLE: np.dtype(np.float64),
    DataType.TEXT: np.dtype(object),
}
PACKED: dict[DataType, np.dtype[Any]] = {
    DataType.BOOLEAN: np.dtype("u1"),
    DataType.INT32: np.dtype(">i4"),
    DataType.INT64: np.dtype(">i8"),
    DataType.FLOAT: np.dtype(">f4"),
    DataType.DOUBLE: np.dtype(">f8"),
}
PACKED_TIME = np.dtype(">i8")
TIME = np.dtype(np.int64)

_INTEGER = re.compile(r"[+-]?[0-9]+")
_DECIMAL_CHARACTERS = frozenset("0123456789+-.eE")
_NAMED_NUMBERS = frozenset(sign + name for sign in ("", "+", "-") for name in ("NaN", "Infinity"))
_BOOLEANS = {"true": True, "1": True, "false": False, "0": False}
_LENGTH = struct.Struct(">i")
_FLOAT = struct.Struct("<f")
_SHOWN_CHARACTERS = 60
_LARGE_DIGITS = 16
"""An integer beyond 2^53 has at least so many digits."""
_INT64_CHARACTERS = 20
"""An INT64 has at most so many characters, with its sign."""


def converted(text: str, data_type: DataType, measurement: str) -> Value:
    """Convert a text to a value (docs/internals/wire/client-2020.md, "Inserting").

    Raises `ValueRefused` if it does not fit the type. A FLOAT is rounded to the nearest float32.
    A decimal number beyond the range becomes infinite, as in IoTDB 0.10.
    """
    try:
        return CONVERTERS[data_type](text)
    except ValueError as error:
        raise refused(text, data_type, measurement) from error


def refused(text: str, data_type: DataType, measurement: str) -> ValueRefused:
    """The error for a text that cannot be converted. For TEXT, it says to use quotes."""
    shown = text if len(text) <= _SHOWN_CHARACTERS else text[:_SHOWN_CHARACTERS] + "..."
    if data_type is DataType.TEXT:
        return NeedsQuotes(f"{measurement}: {shown!r} is not a valid TEXT value: put it in quotes, as in 'text'")
    return ValueRefused(
        f"{measurement}: {shown!r} is not a valid {data_type.name} value{advice_for_text(text, data_type)}"
    )


def advice_for_text(text: str, data_type: DataType) -> str:
    """Return the advice to widen a series if a wider type would accept this text, and otherwise an empty string."""
    for wider in wider_types(data_type):
        with suppress(ValueError):
            CONVERTERS[wider](text)
            return widening_advice(data_type, wider)
    return ""


def is_large_integer(text: str) -> bool:
    """True for an INT64 beyond 2^53."""
    if not _LARGE_DIGITS <= len(text) <= _INT64_CHARACTERS or not _INTEGER.fullmatch(text):
        return False
    return abs(number := int(text)) > EXACT_IN_DOUBLE and -(2**63) <= number < 2**63


def may_not_fit(text: str) -> bool:
    """Return False if no type of series has a `rounding_error` for a text. This is quick for ordinary values."""
    if len(text) < _LARGE_DIGITS and "e" not in text and "E" not in text:
        return False
    return is_large_integer(text) or _overflows_float(text)


def _overflows_float(text: str) -> bool:
    """Tell whether only a DOUBLE can hold a number. One that no type can hold, such as 1e999, means an infinity."""
    try:
        number = float(text)
    except ValueError:
        return False
    return math.isfinite(number) and math.isinf(_narrowed(number))


def rounding_error(text: str, data_type: DataType, measurement: str) -> WrongType | None:
    """Return the error for a number that a FLOAT or DOUBLE series would change by more than its last digits.

    That is an INT64 beyond 2^53 that it would round, or a DOUBLE that would become infinite as a FLOAT.
    """
    if data_type is DataType.FLOAT and _overflows_float(text):
        advice = widening_advice(data_type, DataType.DOUBLE)
        return WrongType(f"{measurement} is {data_type.name}, and {text[:60]} is beyond its range{advice}")
    if data_type not in DECIMALS or not is_large_integer(text) or CONVERTERS[data_type](text) == int(text):
        return None
    return WrongType(
        f"{measurement} is {data_type.name} and would round the integer {text}: "
        f"use an INT64 series, or send the decimal {text}.0 to accept that"
    )


def _boolean(text: str) -> bool:
    try:
        return _BOOLEANS[text.lower()]
    except KeyError:
        raise ValueError("not a BOOLEAN") from None


def _integer(limit: int, text: str) -> int:
    if not (text.isdigit() and text.isascii()) and not _INTEGER.fullmatch(text):
        raise ValueError("not a decimal integer")
    number = int(text)
    if not -limit <= number < limit:
        raise ValueError("out of range")
    return number


def _double(text: str) -> float:
    # `float` also accepts white space, "_", "inf" and digits of other scripts.
    if not _DECIMAL_CHARACTERS.issuperset(text) and text not in _NAMED_NUMBERS:
        raise ValueError("not a decimal number")
    return float(text)


def _float(text: str) -> float:
    """The float32 nearest to the decimal number, as a Python float.

    A conversion through a double rounds twice. This matters only if the double is exactly between two float32 values.
    """
    near = _double(text)
    narrow = _narrowed(near)
    if narrow == near or not math.isfinite(narrow):
        return narrow
    other = 2 * near - narrow
    if _narrowed(other) != other:
        return narrow
    exact, middle = Fraction(text), Fraction(near)
    if exact == middle:
        return narrow
    return max(narrow, other) if exact > middle else min(narrow, other)


def _narrowed(number: float) -> float:
    try:
        narrow: float = _FLOAT.unpack(_FLOAT.pack(number))[0]
    except OverflowError:
        return math.copysign(math.inf, number)
    return narrow


def _text(text: str) -> bytes:
    if len(text) < 2 or text[0] not in "'\"" or text[-1] != text[0]:
        raise ValueError("not quoted")
    # Lone surrogates stand for bytes that are not valid UTF-8. UnicodeEncodeError is a ValueError.
    return text[1:-1].encode("utf-8", "surrogateescape")


WIDER: dict[DataType, frozenset[DataType]] = {
    DataType.INT32: frozenset({DataType.INT64, DataType.FLOAT, DataType.DOUBLE}),
    DataType.INT64: frozenset({DataType.DOUBLE}),
    DataType.FLOAT: frozenset({DataType.DOUBLE}),
}
"""For each type of a value, the other types of series that accept it, as in Apache IoTDB."""

_WHOLE = {DataType.BOOLEAN: (0, 2), DataType.INT32: (-(2**31), 2**31), DataType.INT64: (-(2**63), 2**63)}
"""The least whole number of each type, and the one after the greatest."""

DECIMALS = frozenset({DataType.FLOAT, DataType.DOUBLE})
NUMBERS = DECIMALS | {DataType.INT32, DataType.INT64}

CONVERTERS: dict[DataType, Callable[[str], Value]] = {
    DataType.BOOLEAN: _boolean,
    DataType.INT32: partial(_integer, 1 << 31),
    DataType.INT64: partial(_integer, 1 << 63),
    DataType.FLOAT: _float,
    DataType.DOUBLE: _double,
    DataType.TEXT: _text,
}
"""For each type a function that converts a text, or raises `ValueError`."""


def unpacked_column(data: Packed, data_type: DataType, rows: int, measurement: str) -> Values:
    """A packed column as an array, which may be big-endian and share `data`. Raise `MalformedInput` for a wrong size.

    BOOLEAN values are u1: call `native` to convert them.
    """
    if data_type is DataType.TEXT:
        return object_array(_unpacked_texts(bytes(data), rows, measurement))
    if len(data) != rows * WIDTH_BYTES[data_type]:
        raise MalformedInput(
            f"{measurement}: {len(data)} bytes for {rows} {data_type.name} values of {WIDTH_BYTES[data_type]} bytes"
        )
    return np.frombuffer(data, PACKED[data_type])


def _unpacked_texts(data: bytes, rows: int, measurement: str) -> list[bytes]:
    found: list[bytes] = []
    offset, end = 0, len(data)
    for row in range(rows):
        start = offset + 4
        if start > end:
            raise MalformedInput(f"{measurement}: the column ends at row {row} of {rows}")
        (length,) = _LENGTH.unpack_from(data, offset)
        offset = start + length
        if length < 0 or offset > end:
            raise MalformedInput(f"{measurement}: row {row} says {length} bytes of {end - start}")
        found.append(data[start:offset])
    if offset != end:
        raise MalformedInput(f"{measurement}: {end - offset} bytes after the last of {rows} rows")
    return found


def blank(count: int, data_type: DataType) -> Values:
    """An array for `count` values that are not known yet or do not exist. TEXT cells are empty bytes, not 0."""
    return np.full(count, b"" if data_type is DataType.TEXT else 0, NATIVE[data_type])


def object_array(values: list[bytes] | tuple[bytes, ...]) -> Values:
    """TEXT values as an array of objects. numpy alone would give them a fixed width and cut trailing NULs."""
    array = np.empty(len(values), dtype=object)
    array[:] = values
    return array


def fitting(numbers: Values, data_type: DataType) -> NDArray[np.bool_]:
    """Tell which numbers a type can hold.

    FLOAT holds all but the largest ones, although with fewer digits. BOOLEAN holds 0 and 1. An integer type does not
    take a float that is so large that it may be a rounded integer, which for a double means beyond 2^53.
    """
    if data_type not in _WHOLE:
        is_too_large: NDArray[np.bool_] = np.abs(numbers) > np.finfo(NATIVE[data_type]).max
        is_infinite: NDArray[np.bool_] = np.isinf(numbers)
        return ~is_too_large | is_infinite
    least, end = _WHOLE[data_type]
    fits: NDArray[np.bool_] = (numbers == np.floor(numbers)) & (numbers >= least) & (numbers < end)
    if numbers.dtype.kind == "f":
        # A larger float may be the rounded form of another integer, so it does not count as exact.
        fits &= np.abs(numbers) <= 2.0 ** (np.finfo(numbers.dtype).nmant + 1)
    return fits


def array_of(values: list[Any] | tuple[Any, ...], data_type: DataType) -> Values:
    """Converted values as a native array."""
    if data_type is DataType.TEXT:
        return object_array(values)
    return np.array(values, dtype=NATIVE[data_type])


def native(values: Values, data_type: DataType) -> Values:
    """Convert packed or native values to native ones. Copies only if necessary."""
    wanted = NATIVE[data_type]
    if values.dtype == wanted and values.dtype.isnative:
        return values
    if data_type is DataType.BOOLEAN:
        truths: Values = values == 1
        return truths
    return values.astype(wanted)


def python_value(values: Values, position: int) -> Value:
    """One value of a native array as bool, int, float or bytes."""
    found = values[position]
    value: Value = bytes(found) if values.dtype == object else found.item()
    return value


def text_bytes_of(values: Values) -> int:
    """Return the total length of the values if they are strings, and otherwise 0."""
    return sum(map(len, values.tolist())) if values.dtype.hasobject else 0
