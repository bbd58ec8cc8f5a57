"""The type of a column for the types of its series, and the conversion of their values."""

from collections.abc import Collection

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.times import TIMESTAMPTZ, to_timestamps
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType, LogicalType

SeriesType = DataType | LogicalType

_FAMILIES: list[dict[SeriesType, pa.DataType]] = [
    {
        DataType.INT32: pa.int32(),
        DataType.INT64: pa.int64(),
        DataType.FLOAT: pa.float32(),
        DataType.DOUBLE: pa.float64(),
    },
    {DataType.BOOLEAN: pa.bool_()},
    {DataType.TEXT: pa.string(), LogicalType.STRING: pa.string()},
    {LogicalType.BLOB: pa.binary()},
    {LogicalType.TIMESTAMP: TIMESTAMPTZ},
    {LogicalType.DATE: pa.date32()},
]
"""Series of one name share a column if their types are of one family. Columns are numbered in this order."""
FAMILY_NAMES = ("number", "boolean", "text", "bytea", "timestamp", "date")
"""The columns of a measurement with several families have these in their names, as in `state__text`."""

_FAMILY_OF = {series_type: number for number, family in enumerate(_FAMILIES) for series_type in family}


def family_of(series_type: SeriesType) -> int:
    return _FAMILY_OF[series_type]


def stored_type(series_type: SeriesType) -> DataType:
    return series_type.stored_as if isinstance(series_type, LogicalType) else series_type


def column_type(series_types: Collection[SeriesType]) -> pa.DataType:
    """The type of a column with series of one family."""
    types = {_FAMILIES[family_of(each)][each] for each in series_types}
    if len(types) == 1:
        return types.pop()
    return pa.int64() if all(map(pa.types.is_integer, types)) else pa.float64()


def converted(stored: pa.Array, target: pa.DataType, precision: Precision) -> pa.Array:
    """Convert stored values to the type of their column."""
    if stored.type == target:
        return stored
    if target == TIMESTAMPTZ:
        return to_timestamps(stored, precision)
    if target == pa.date32():
        return _dates(stored)
    if target == pa.string():
        return _strings(stored)
    # An INT64 beyond 2^53 is rounded if it shares a column with decimals.
    return stored.cast(target, safe=False)


def _dates(stored: pa.Array) -> pa.Array:
    """Convert numbers such as 20240305."""
    numbers = stored.fill_null(1970_01_01).to_numpy().astype(np.int64)
    months = (numbers // 10_000 - 1970) * 12 + numbers // 100 % 100 - 1
    days = months.astype("datetime64[M]").astype("datetime64[D]") + (numbers % 100 - 1)
    return pa.array(days, pa.date32(), mask=stored.is_null().to_numpy(zero_copy_only=False))


def _strings(stored: pa.Array) -> pa.Array:
    try:
        return stored.cast(pa.string())
    except pa.ArrowInvalid:
        # TEXT may hold any bytes, but DuckDB and the clients need UTF-8.
        texts = [None if each is None else each.decode(errors="replace") for each in stored.to_pylist()]
        return pa.array(texts, pa.string())
