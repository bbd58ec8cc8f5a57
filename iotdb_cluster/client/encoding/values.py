"""Encodes Python values for the client port: as strings for rows, and packed for tablets.

docs/internals/wire/client-2020.md describes both forms.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, tzinfo
from decimal import Decimal
from typing import Any

import numpy as np
from numpy.typing import ArrayLike, NDArray

from iotdb_cluster.client.encoding.plain_values import plain_time, plain_value
from iotdb_cluster.columns.values import DECIMALS, NATIVE, PACKED, object_array
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.protocol.payloads.reader import blob
from iotdb_cluster.types.dates.datetimes import from_datetime
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType

_NUMBER_ADVICE = "convert them, as with astype(), or pass a table, whose columns bring their own types"


def type_of(data_type: DataType | str) -> DataType:
    """Return the data type with a name, or a data type as it is. Raises `ValueRefused` for an unknown name."""
    if isinstance(data_type, DataType):
        return data_type
    try:
        return DataType[data_type.upper()]
    except KeyError:
        raise ValueRefused(f"{data_type!r} is not a data type: {', '.join(DataType.__members__)}") from None


def text_of(value: object) -> str:
    """Format a value as the string that a row write sends. The server can tell the type, because TEXT is in quotes.

    Floats keep a decimal point: in the 2020 dialect, a number without one creates an INT64 series.
    """
    formatter = _FORMATTERS.get(type(value))
    if formatter is None:
        value = plain_value(value)
        formatter = _FORMATTERS.get(type(value))
    if formatter is None:
        raise ValueRefused(f"{value!r:.80} is a {type(value).__name__}, which cannot be sent as a string")
    return formatter(value)


def time_of(time: object, zone: tzinfo, precision: Precision = Precision.MS) -> int:
    """Convert an integer, a datetime or a date to a timestamp in the cluster's unit. Raises `ValueRefused`.

    `zone` applies to a datetime that has no zone.
    """
    given = time = plain_time(time)
    if isinstance(time, datetime):
        # The timestamps of pandas have nanoseconds, too.
        finer = precision.from_ns(getattr(time, "nanosecond", 0))
        time = from_datetime(time if time.tzinfo else time.replace(tzinfo=zone), precision) + finer
    if isinstance(time, bool | np.timedelta64) or not isinstance(time, int | np.integer):
        raise ValueRefused(
            f"the time {time!r} is a {type(time).__name__}: a datetime or a number of {precision} is needed"
        )
    if not LEAST_TIME <= time <= GREATEST_TIME:
        unit = f": the cluster counts in {precision}, {precision.span}" if isinstance(given, datetime) else ""
        raise ValueRefused(f"the time {given} does not fit into 64 bits{unit}")
    return int(time)


def typed_column(name: str, data_type: DataType, values: ArrayLike | Sequence[str]) -> NDArray[Any]:
    """Convert the values of one series to the numpy type in which a tablet sends them, or to bytes objects for TEXT.

    Raises `ValueRefused` for values of another kind, and for numbers beyond the range of the type.
    """
    if data_type is DataType.TEXT:
        return object_array([_text(name, value) for value in values])  # type: ignore[union-attr]
    array = _as_array(name, values)
    # numpy also makes floats of a list that has both signed and unsigned integers.
    may_be_mixed = array.dtype.kind == "f" and data_type not in DECIMALS and isinstance(values, list | tuple)
    if array.ndim == 1 and (array.dtype.hasobject or may_be_mixed):
        array = np.array([_number(name, data_type, value) for value in np.array(values, object)])
    if array.ndim != 1:
        raise ValueRefused(f"{name}: a column has one dimension, not {array.ndim}")
    if data_type is DataType.BOOLEAN:
        if array.dtype.kind != "b" and len(array):
            raise ValueRefused(f"{name}: {array.dtype} values for a BOOLEAN series: convert them, as with values != 0")
        return array.astype("u1")
    if data_type in (DataType.INT32, DataType.INT64):
        return _integers(array, name, PACKED[data_type])
    if array.dtype.kind not in "fiu":
        raise ValueRefused(f"{name}: {array.dtype} values for a {data_type.name} series: {_NUMBER_ADVICE}")
    if data_type is DataType.DOUBLE or array.dtype.kind != "f" or array.dtype.itemsize <= 4:
        return array.astype(PACKED[data_type])
    try:
        with np.errstate(over="raise"):
            return array.astype(PACKED[data_type])
    except FloatingPointError:
        largest = np.abs(array[np.isfinite(array)]).max()
        raise ValueRefused(f"{name}: {largest} is beyond the range of FLOAT: use a DOUBLE series") from None


def packed_column(name: str, data_type: DataType, values: ArrayLike | Sequence[str]) -> bytes:
    """Return the values of one series as the bytes of a tablet. Raises `ValueRefused` as `typed_column` does."""
    typed = typed_column(name, data_type, values)
    return b"".join(map(blob, typed)) if data_type is DataType.TEXT else typed.tobytes()


def _text_of_float(value: float) -> str:
    if "." in (text := repr(value)):
        return text
    if math.isnan(value):
        return "NaN"
    if math.isinf(value):
        return "Infinity" if value > 0 else "-Infinity"
    return text.replace("e", ".0e")


_FORMATTERS: Mapping[type, Callable[[Any], str]] = {
    bool: lambda truth: "true" if truth else "false",
    int: str,
    float: _text_of_float,
    str: "'{}'".format,
}


def _as_array(name: str, values: Any) -> NDArray[Any]:
    try:
        return np.asarray(values)
    except ValueError:
        raise ValueRefused(f"{name}: a column has one dimension, but some of its values are lists") from None


def _number(name: str, data_type: DataType, value: object) -> object:
    """Convert one object of a column with a declared type. Even such a column never rounds a whole `Decimal`."""
    plain = plain_value(value)
    if not isinstance(value, Decimal) or not isinstance(plain, int | float):
        return plain
    if data_type not in DECIMALS:
        return int(plain) if math.isfinite(plain) and value == int(plain) else plain
    if isinstance(plain, int) and abs(plain) > EXACT_IN_DOUBLE and plain != int(NATIVE[data_type].type(plain)):
        raise ValueRefused(f"{name}: a {data_type.name} would round {value!r}: convert it with float() to accept that")
    return plain


def _integers(array: NDArray[Any], name: str, packed: np.dtype[Any]) -> NDArray[Any]:
    """Convert integers to a packed type; raises `ValueRefused` instead of wrapping around."""
    if array.dtype.kind not in "iu" and len(array):
        raise ValueRefused(f"{name}: {array.dtype} values where integers are needed: {_NUMBER_ADVICE}")
    if len(array) and not np.can_cast(array.dtype, packed):
        bounds = np.iinfo(packed)
        if array.min() < bounds.min or array.max() > bounds.max:
            raise ValueRefused(f"{name}: {array.min()} to {array.max()} does not fit into {bounds.bits} bits")
    return array.astype(packed)


def _text(name: str, value: object) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    raise ValueRefused(
        f"{name}: {value!r:.80} is a {type(value).__name__}, and the series is TEXT: convert it with str()"
    )
