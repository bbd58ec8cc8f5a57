"""Converts the column of a measurement, of any library, to an Arrow column that a series can hold."""

from datetime import date, datetime, tzinfo
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from iotdb_cluster.client.encoding.plain_values import plain_value
from iotdb_cluster.client.encoding.values import time_of
from iotdb_cluster.client.tables.arrow import TYPE_NAME, is_local
from iotdb_cluster.client.tables.containers import ColumnErrors, cells_of, cells_of_objects, decoded, value_type
from iotdb_cluster.client.tables.local_times import utc_times
from iotdb_cluster.client.tables.time_columns import in_unit_of_cluster
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import LogicalType


class _Converted(NamedTuple):
    """The values of a column as they are stored, with the type of a new series if the stored type does not tell it."""

    column: pa.ChunkedArray
    logical_type: LogicalType | None = None


def read_values(
    name: str, given: Any, metadata: dict[bytes, bytes] | None, zone: tzinfo, precision: Precision
) -> tuple[pa.Field, pa.ChunkedArray]:
    """Convert the values of one measurement. Raises `ValueRefused`.

    Dates, timestamps and decimals become the numbers that are stored for them. The field keeps the given `metadata`,
    or states the type DATE or TIMESTAMP in it. `arrow.data_type_of` refuses a type that no series holds.
    """
    with ColumnErrors(name):
        cells = cells_of(given)
        column, logical_type = (_of_objects if isinstance(cells, list) else _of_arrow)(cells, zone, precision)
    if logical_type is not None:
        metadata = {TYPE_NAME: logical_type.name.encode()}
    return pa.field(name, column.type, metadata=metadata), column


def _of_arrow(column: pa.ChunkedArray, zone: tzinfo, precision: Precision) -> _Converted:
    kind = value_type(column)
    if pa.types.is_floating(kind):
        return _Converted(column)
    if pa.types.is_date(kind):
        return _Converted(_date_numbers(decoded(column).cast(pa.date32())), LogicalType.DATE)
    if pa.types.is_timestamp(kind):
        column = decoded(column)
        times, _ = in_unit_of_cluster(column.fill_null(pa.scalar(0, kind)), precision)
        times = utc_times(times, zone, precision)[0] if is_local(kind) else times
        return _Converted(_with_gaps_of(column, times), LogicalType.TIMESTAMP)
    if pa.types.is_uint64(kind):
        try:
            return _Converted(decoded(column).cast(pa.int64()))
        except pa.ArrowInvalid:
            raise ValueRefused("an integer is too large for INT64: cast the column to float64 or to strings") from None
    if pa.types.is_decimal(kind):
        return _of_objects(decoded(column).to_pylist(), zone, precision)
    return _Converted(column)


def _of_objects(objects: list[Any], zone: tzinfo, precision: Precision) -> _Converted:
    values: list[Any] = [None if each is None else plain_value(each) for each in objects]
    present = [value for value in values if value is not None]
    if present and all(isinstance(value, datetime) for value in present):
        times = [None if value is None else time_of(value, zone, precision) for value in values]
        return _Converted(pa.chunked_array([times], pa.int64()), LogicalType.TIMESTAMP)
    if present and all(isinstance(value, date) and not isinstance(value, datetime) for value in present):
        return _of_arrow(pa.chunked_array([values], pa.date32()), zone, precision)
    if any(type(value) in (int, float) for value in present):
        values = [int(value) if isinstance(value, bool) else value for value in values]
    column = cells_of_objects(values)
    if isinstance(column, list):
        names = " and ".join(sorted({type(value).__name__ for value in present}))
        raise ValueRefused(
            f"a series has one type, but the column has values of {names}: convert them to one type, as with "
            "pandas.to_numeric, pandas.to_datetime or str, or split the column"
        )
    return _Converted(column)


def _date_numbers(dates: pa.ChunkedArray) -> pa.ChunkedArray:
    """Convert dates to their stored form, such as 20250131."""
    days = dates.cast(pa.int32()).fill_null(0).to_numpy().astype("datetime64[D]")
    months = days.astype("datetime64[M]")
    years, month = np.divmod(months.astype(np.int64) + 1970 * 12, 12)
    if ((years < date.min.year) | (years > date.max.year)).any():
        raise ValueRefused("a DATE is in the years 1 to 9999: cast other dates to timestamps")
    numbers = years * 10_000 + (month + 1) * 100 + (days - months).astype(np.int64) + 1
    return _with_gaps_of(dates, numbers.astype(np.int32))


def _with_gaps_of(column: pa.ChunkedArray, numbers: np.ndarray) -> pa.ChunkedArray:
    return pa.chunked_array([pa.array(numbers, mask=column.is_null().to_numpy())])
