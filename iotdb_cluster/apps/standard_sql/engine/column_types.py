"""Chooses the type of a table column from the types of its series, and converts stored values to that type."""

from collections.abc import Collection

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.times import TIMESTAMPTZ, to_timestamps
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.columns.arrow_arrays import column_from_arrow, column_to_arrow
from iotdb_cluster.columns.mixed_numbers import IntegerRounded, in_common_type
from iotdb_cluster.types.mixed_numbers import common_type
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
"""The families of series types, with the Arrow type of each member.

Series of the same name share a column if their types are in the same family. Columns are numbered in the order of this
list.
"""
FAMILY_NAMES = ("number", "boolean", "text", "bytea", "timestamp", "date")
"""The name of each family. It is the column's suffix if a measurement has several families, as in `state__text`."""

_FAMILY_OF = {series_type: number for number, family in enumerate(_FAMILIES) for series_type in family}


def family_of(series_type: SeriesType) -> int:
    return _FAMILY_OF[series_type]


def stored_type(series_type: SeriesType) -> DataType:
    return series_type.stored_as if isinstance(series_type, LogicalType) else series_type


def column_type(series_types: Collection[SeriesType]) -> pa.DataType:
    """Return the Arrow type of a column whose series have these types. The types must be able to share a column, as all
    numeric types can."""
    common = common_type(series_types)
    series_type = next(iter(series_types)) if common is None else common
    return _FAMILIES[family_of(series_type)][series_type]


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
    return stored.cast(target, safe=False)


def as_doubles(numbers: pa.Array, own: DataType, name: str) -> pa.Array:
    """Convert the values of a series of the type `own` to doubles, for a column that series of several numeric types
    share.

    Raises `PgError` if an integer would be rounded."""
    try:
        column = in_common_type(column_from_arrow(pa.chunked_array([numbers]), own), own, DataType.DOUBLE, name)
    except IntegerRounded as rounded:
        remedy = "Leave out its device with a condition on tags or on device, and read that series in IoTDB's SQL"
        raise PgError(SqlState.NUMERIC_VALUE_OUT_OF_RANGE, f"{rounded}. {remedy}") from None
    return column_to_arrow(column, DataType.DOUBLE)


def _dates(stored: pa.Array) -> pa.Array:
    """Convert dates that are stored as numbers such as 20240305 to Arrow dates."""
    numbers = stored.fill_null(1970_01_01).to_numpy().astype(np.int64)
    months = (numbers // 10_000 - 1970) * 12 + numbers // 100 % 100 - 1
    days = months.astype("datetime64[M]").astype("datetime64[D]") + (numbers % 100 - 1).astype("timedelta64[D]")
    return pa.array(days, pa.date32(), mask=stored.is_null().to_numpy(zero_copy_only=False))


def _strings(stored: pa.Array) -> pa.Array:
    try:
        return stored.cast(pa.string())
    except pa.ArrowInvalid:
        # TEXT may hold any bytes, but DuckDB and the clients need UTF-8.
        texts = [None if each is None else each.decode(errors="replace") for each in stored.to_pylist()]
        return pa.array(texts, pa.string())
