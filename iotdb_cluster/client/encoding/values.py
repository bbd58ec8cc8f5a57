"""Encodes Python values for the client port: as strings for rows, and packed for tablets.

docs/internals/wire/client-2020.md describes both forms.
"""

import math
from collections.abc import Sequence
from datetime import datetime, tzinfo
from typing import Any

import numpy as np
from numpy.typing import ArrayLike, NDArray

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.protocol.payloads.reader import blob
from iotdb_cluster.storage.columns.values import PACKED, object_array
from iotdb_cluster.types.dates.datetimes import from_datetime
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision
from iotdb_cluster.types.schema import DataType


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

    Floats keep a decimal point: a series that is created for a number without one is INT64.
    """
    if isinstance(value, np.generic):
        value = value.item()
    match value:
        case bool():
            return "true" if value else "false"
        case int():
            return str(value)
        case float():
            return _text_of_float(value)
        case str():
            return f"'{value}'"
    raise ValueRefused(f"{value!r} is a {type(value).__name__}: bool, int, float or str are needed")


def time_of(time: object, zone: tzinfo, precision: Precision = Precision.MS) -> int:
    """Convert an integer or a datetime to a timestamp in the cluster's unit. Raises `ValueRefused`.

    `zone` applies to a datetime that has no zone.
    """
    given = time
    if isinstance(time, datetime):
        # The timestamps of pandas have nanoseconds, too.
        finer = precision.from_ns(getattr(time, "nanosecond", 0))
        time = from_datetime(time if time.tzinfo else time.replace(tzinfo=zone), precision) + finer
    if isinstance(time, bool) or not isinstance(time, int | np.integer):
        raise ValueRefused(
            f"the time {time!r} is a {type(time).__name__}: a datetime or a number of {precision} is needed"
        )
    if not LEAST_TIME <= time <= GREATEST_TIME:
        unit = f": the cluster counts in {precision}, {precision.span}" if isinstance(given, datetime) else ""
        raise ValueRefused(f"the time {given} does not fit into 64 bits{unit}")
    return int(time)


def typed_column(name: str, data_type: DataType, values: ArrayLike | Sequence[str]) -> NDArray[Any]:
    """Convert the values of one series to the numpy type in which a tablet sends them, or to bytes objects for TEXT.

    Raises `ValueRefused` for values of another kind, and for integers beyond the range of INT32 or INT64. FLOAT and
    DOUBLE round instead, and a number that is too large for FLOAT becomes infinite.
    """
    if data_type is DataType.TEXT:
        return object_array([_text(name, value) for value in values])  # type: ignore[union-attr]
    array = np.asarray(values)
    if array.ndim != 1:
        raise ValueRefused(f"{name}: a column has one dimension, not {array.ndim}")
    if data_type is DataType.BOOLEAN:
        if array.dtype.kind != "b" and len(array):
            raise ValueRefused(f"{name}: {array.dtype} values for a BOOLEAN series")
        return array.astype("u1")
    if data_type in (DataType.INT32, DataType.INT64):
        return _integers(array, name, PACKED[data_type])
    if array.dtype.kind not in "fiu":
        raise ValueRefused(f"{name}: {array.dtype} values for a {data_type.name} series")
    return array.astype(PACKED[data_type])


def packed_column(name: str, data_type: DataType, values: ArrayLike | Sequence[str]) -> bytes:
    """Return the values of one series as the bytes of a tablet. Raises `ValueRefused` as `typed_column` does."""
    typed = typed_column(name, data_type, values)
    return b"".join(map(blob, typed)) if data_type is DataType.TEXT else typed.tobytes()


def _text_of_float(value: float) -> str:
    if math.isnan(value):
        return "NaN"
    if math.isinf(value):
        return "Infinity" if value > 0 else "-Infinity"
    mantissa, letter, exponent = repr(value).partition("e")
    return (mantissa if "." in mantissa else f"{mantissa}.0") + letter + exponent


def _integers(array: NDArray[Any], name: str, packed: np.dtype[Any]) -> NDArray[Any]:
    """Convert integers to a packed type; raises `ValueRefused` instead of wrapping around."""
    if array.dtype.kind not in "iu" and len(array):
        raise ValueRefused(f"{name}: {array.dtype} values where integers are needed")
    bounds = np.iinfo(packed)
    if len(array) and (array.min() < bounds.min or array.max() > bounds.max):
        raise ValueRefused(f"{name}: {array.min()} to {array.max()} does not fit into {bounds.bits} bits")
    return array.astype(packed)


def _text(name: str, value: object) -> bytes:
    if not isinstance(value, str | bytes):
        raise ValueRefused(f"{name}: {value!r} is a {type(value).__name__}, and the series is TEXT")
    return value.encode() if isinstance(value, str) else value
