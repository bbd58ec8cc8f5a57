"""Implements CAST, which converts values from one type to another."""

import math
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.columns.arrow_arrays import ARROW
from iotdb_cluster.columns.values import DECIMALS, Values, object_array
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.types.schema import DataType, LogicalType

ARROW_TYPES = ARROW | {DataType.TEXT: pa.binary()}
_WHOLE = (DataType.INT32, DataType.INT64)
_LEAST_PLAIN, _LEAST_WITH_EXPONENT = 1e-3, 1e7


def cast_kind(name: str) -> DataType | LogicalType:
    """Return the type that CAST names. Raises an SQL error (401) for an unknown type."""
    if name in DataType.__members__:
        return DataType[name]
    if name in LogicalType.__members__:
        return LogicalType[name]
    raise ExpressionRefused(f"CAST: {name[:40]} is not a type")


def cast(array: Any, from_type: DataType, to_type: DataType) -> Any:
    """Convert an Arrow array or scalar to another data type.

    Raises an SQL error (401) if a value cannot be converted.
    """
    if from_type is to_type:
        return pc.cast(array, pa.float64(), safe=False) if to_type is DataType.DOUBLE else array
    if to_type is DataType.FLOAT and from_type in (DataType.DOUBLE, DataType.TEXT):
        wide = cast(array, from_type, DataType.DOUBLE)
        if pc.any(pc.and_(pc.is_finite(wide), pc.is_inf(pc.cast(wide, pa.float32(), safe=False)))).as_py():
            raise ExpressionRefused("cannot cast to FLOAT: a value is beyond its range of 3.4E38. Cast to DOUBLE")
    try:
        if to_type is DataType.TEXT:
            return _as_text(array, from_type)
        if from_type is DataType.TEXT:
            return _from_text(array, to_type)
        # Arithmetic with whole numbers is DOUBLE, but its values may still be whole.
        if from_type in DECIMALS and to_type in _WHOLE and not pa.types.is_integer(array.type):
            array = pc.floor(pc.add(pc.cast(array, pa.float64()), 0.5))
            # Arrow converts a value back to check it. ARM turns 2^63 into the largest INT64, which passes that check.
            if pc.any(pc.equal(array, 2.0**63)).as_py():
                raise pa.ArrowInvalid(f"{2**63} is beyond its range")
        if to_type is DataType.BOOLEAN:
            return pc.not_equal(array, pa.scalar(0, array.type))
        return pc.cast(array, ARROW_TYPES[to_type], safe=to_type in _WHOLE)
    except pa.ArrowInvalid as error:
        message = str(error).splitlines()[0][:200]
        raise ExpressionRefused(f"cannot cast to {to_type.name}: {message}") from None


def _as_text(array: Any, from_type: DataType) -> Any:
    if from_type in DECIMALS:
        texts = [None if value is None else decimal_text(value, from_type) for value in array.to_pylist()]
        return pa.array(texts, pa.string())
    return pc.cast(array, pa.string())


def _from_text(array: Any, to_type: DataType) -> Any:
    texts = pc.utf8_trim_whitespace(pc.cast(array, pa.string(), safe=False))
    if to_type is DataType.BOOLEAN:
        lowered = pc.utf8_lower(texts)
        known = pc.is_in(lowered, value_set=pa.array(["true", "false", None]))
        if not (known.as_py() if isinstance(known, pa.Scalar) else pc.all(known, min_count=0).as_py()):
            raise pa.ArrowInvalid("a text is neither true nor false")
        return pc.equal(lowered, "true")
    return pc.cast(texts, ARROW_TYPES[to_type])


def decimal_text(value: float, data_type: DataType = DataType.DOUBLE) -> str:
    """Format a floating-point number as Java prints it: `1.5`, `20.0`, `1.0E10`."""
    if not math.isfinite(value):
        return {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}[str(float(value))]
    number = np.float32(value) if data_type is DataType.FLOAT else np.float64(value)
    if value == 0 or _LEAST_PLAIN <= abs(value) < _LEAST_WITH_EXPONENT:
        return np.format_float_positional(number, trim="0")
    mantissa, exponent = np.format_float_scientific(number, trim="0").split("e")
    return f"{mantissa}E{int(exponent)}"


def decimal_texts(values: Values, data_type: DataType) -> Values:
    """Format each value like `decimal_text`, as bytes.

    Numbers without an exponent take a fast path, because Python and NumPy print them in the same way.
    """
    sizes = np.abs(values.astype(np.float64))
    is_plain = (sizes == 0) | ((sizes >= _LEAST_PLAIN) & (sizes < _LEAST_WITH_EXPONENT))
    if data_type is DataType.FLOAT:
        printed = values.astype(np.bytes_)
        is_plain &= np.char.find(printed, b"e") < 0
        texts = printed.astype(object)
    else:
        texts = object_array(" ".join(map(repr, values.tolist())).encode().split())
    for at in np.flatnonzero(~is_plain).tolist():
        texts[at] = decimal_text(float(values[at]), data_type).encode()
    return texts
