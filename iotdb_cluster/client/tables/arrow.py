"""Converts tables of any library to Arrow, and finds their times and measurements."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime, tzinfo
from time import time_ns
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias

import numpy as np
import pyarrow as pa
from numpy.typing import ArrayLike, NDArray

from iotdb_cluster.client.tables.given_times import GivenTimes, read_single_times
from iotdb_cluster.client.tables.local_times import DeviceNumbers, place_local_times
from iotdb_cluster.client.tables.missing_values import holds_objects, is_missing, is_of_pandas, nan_as_gaps
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.storage.columns.arrow_functions import call_function
from iotdb_cluster.storage.columns.mistaken_units import UNITS_NS, mistaken_units
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import stored_node
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType, LogicalType

if TYPE_CHECKING:
    from pandas import DataFrame, Index, Series

TIME_NAMES = ("Time", "time")
DAY_MS = 86_400_000

TYPE_NAME = b"iotdb_type"
"""The key in the metadata of an Arrow field for the type of its series, as clients of Apache IoTDB 2 know it."""


class ArrowStream(Protocol):
    """A table of any library that can export it to Arrow, such as Polars."""

    def __arrow_c_stream__(self, requested_schema: object = None) -> object: ...


Table: TypeAlias = "pa.Table | DataFrame | Series | ArrowStream | Mapping[str, ArrayLike]"


def columns_of(arrow: pa.Table, time: str | None, *others: str) -> tuple[str, dict[str, DataType]]:
    """Return the name of the time column, and the type of each measurement.

    The measurements are all other columns that have values, except `others`.

    Raises `ValueRefused` for columns that can't be written.
    """
    given = [name for name in arrow.column_names if name not in others]
    wanted = TIME_NAMES if time is None else (time,)
    times = next((name for name in wanted if name in given), None)
    if times is None:
        raise ValueRefused(f"no column {' or '.join(wanted)} among {', '.join(given)}")
    names = [name for name in given if name != times]
    if not names or len(set(map(stored_node, arrow.column_names))) < len(arrow.column_names):
        raise ValueRefused(f"columns must differ, and there must be one measurement at least: {', '.join(names)}")
    for name in others:
        _check_none_missing(name, arrow.column(name).null_count)
    names = [name for name in names if arrow.column(name).null_count < len(arrow)]
    return times, {name: data_type_of(name, arrow.field(name).type) for name in names}


def _check_none_missing(name: str, missing: int) -> None:
    if missing:
        raise ValueRefused(f"{name}: {counted(missing, 'row')} without a value")


def is_table(given: object) -> bool:
    """Return True for an Arrow table or a DataFrame. This does not import pandas."""
    return isinstance(given, pa.Table) or is_of_pandas(given, "DataFrame")


def data_type_of(name: str, arrow: pa.DataType) -> DataType:
    """Return the smallest series type that holds all values of an Arrow type.

    Raises `ValueRefused` if there is none.
    """
    if pa.types.is_dictionary(arrow):
        arrow = arrow.value_type
    if pa.types.is_boolean(arrow):
        return DataType.BOOLEAN
    if pa.types.is_integer(arrow) and not pa.types.is_uint64(arrow):
        return DataType.INT64 if pa.types.is_int64(arrow) or pa.types.is_uint32(arrow) else DataType.INT32
    if pa.types.is_float64(arrow):
        return DataType.DOUBLE
    if pa.types.is_float32(arrow) or pa.types.is_float16(arrow):
        return DataType.FLOAT
    is_text = pa.types.is_string(arrow) or pa.types.is_large_string(arrow) or pa.types.is_string_view(arrow)
    if is_text or is_bytes(arrow):
        return DataType.TEXT
    raise ValueRefused(f"{name}: no series holds values of type {arrow}; cast the column first")


def type_name_of(field: pa.Field) -> str:
    """Return the type name of the series that an Arrow field was read from.

    If the field does not state it, return BLOB for bytes, and otherwise an empty string.
    """
    known: bytes = (field.metadata or {}).get(TYPE_NAME, b"")
    return known.decode() or (LogicalType.BLOB.name if is_bytes(field.type) else "")


def is_bytes(kind: pa.DataType) -> bool:
    """True for a type of bytes that need not be UTF-8."""
    tests = (pa.types.is_binary, pa.types.is_large_binary, pa.types.is_binary_view, pa.types.is_fixed_size_binary)
    return any(test(kind) for test in tests)


def times_of(name: str, given: ArrayLike, zone: tzinfo, precision: Precision) -> NDArray[np.int64]:
    """Convert timestamps, dates or integers to times in the unit of the cluster. Raises `ValueRefused`."""
    return read_times(name, given, zone, precision).values


def read_times(
    name: str, given: Any, zone: tzinfo, precision: Precision, devices: DeviceNumbers = lambda: None
) -> GivenTimes:
    """Convert a column of any library as `times_of` does, and keep what the checks of a write need to know."""
    if holds_objects(given) and any(map(_is_changed_by_arrow, given)):
        _check_none_missing(name, sum(map(is_missing, given)))
        return read_single_times(given, zone, precision, devices)
    with _refuse_errors(name):
        column = given if isinstance(given, pa.ChunkedArray) else pa.chunked_array([_time_array(given)])
        _check_none_missing(name, column.null_count)
        kind = column.type
        if not pa.types.is_timestamp(kind) and not pa.types.is_date(kind):
            if not pa.types.is_integer(kind) and len(column):
                raise ValueRefused(f"{name}: times are timestamps or integers ({precision}), not {kind}")
            numbers = column.cast(pa.int64()).to_numpy()
            return GivenTimes(numbers, numbers)
        times, rests_ns = _in_unit_of_cluster(name, column, precision)
    if not is_local(kind):
        return GivenTimes(times, rests_ns=rests_ns)
    times, changes = place_local_times(times, zone, precision, devices)
    return GivenTimes(times, rests_ns=rests_ns, clock_changes=changes)


def _is_changed_by_arrow(time: object) -> bool:
    """Tell whether Arrow could change a time, because it is a datetime with `fold`, nanoseconds or a zone.

    Arrow drops `fold` and nanoseconds. In a column that has a datetime with a zone, it takes the datetimes without a
    zone for UTC.
    """
    return isinstance(time, datetime) and bool(time.tzinfo or time.fold or getattr(time, "nanosecond", 0))


def _time_array(given: Any) -> pa.Array:
    # Arrow takes no numbers in another byte order.
    if isinstance(given, np.ndarray) and not given.dtype.isnative:
        given = given.astype(given.dtype.newbyteorder("="))
    return pa.array(given, from_pandas=True)


def _in_unit_of_cluster(name: str, column: pa.ChunkedArray, precision: Precision) -> tuple[Times, Times | None]:
    """Convert timestamps or dates to integers in the cluster's unit.

    Also returns the nanoseconds that this cuts off from each, or None if the column's unit is not finer.
    """
    unit_ns = UNITS_NS[column.type.unit] if pa.types.is_timestamp(column.type) else UNITS_NS["s"]
    if unit_ns >= UNITS_NS[precision]:
        target = pa.timestamp(precision.value, getattr(column.type, "tz", None))
        return column.cast(target).cast(pa.int64()).to_numpy(), None
    numbers = column.cast(pa.int64()).to_numpy()
    _check_unit(name, numbers, column.type.unit, precision)
    times = numbers // (UNITS_NS[precision] // unit_ns)
    return times, (numbers - times * (UNITS_NS[precision] // unit_ns)) * unit_ns


def _check_unit(name: str, numbers: Times, unit: str, precision: Precision) -> None:
    """Refuse timestamps that were made of numbers in a coarser unit, as `pandas.to_datetime` does by default.

    The column is refused only if all its timestamps look mistaken. If only some do, it more likely holds the time
    elapsed since some start.
    """
    units = mistaken_units(numbers, UNITS_NS[unit], precision, time_ns())
    if units and len(units) == len(numbers):
        raise ValueRefused(
            f"{name}: the time {numbers[0]} {unit} is in January 1970: "
            f"convert the numbers with their unit, as in pandas.to_datetime(numbers, unit='{units[0]}', utc=True)"
        )


@contextmanager
def _refuse_errors(name: str) -> Iterator[None]:
    try:
        yield
    except (pa.ArrowException, ValueError, TypeError, OverflowError) as error:
        raise ValueRefused(f"{name}: {'; '.join(map(str, error.args))}") from error


def is_local(kind: pa.DataType) -> bool:
    """True for a type of times without a zone."""
    return bool(pa.types.is_date(kind) or (pa.types.is_timestamp(kind) and kind.tz is None))


def arrow_table(table: Table, time: str | None, *others: str) -> pa.Table:
    """Convert any table to Arrow; raises `ValueRefused` if that is impossible.

    The time column and the columns named in `others` may be in the index of a DataFrame.
    """
    if isinstance(table, pa.Table):
        return table
    with _refuse_errors("the table"):
        if is_of_pandas(table, "DataFrame", "Series"):
            return _from_pandas(_with_index(_as_frame(table), time, *others))
        if isinstance(table, Mapping):
            return _from_columns(table)
        if hasattr(table, "__arrow_c_stream__"):
            return pa.table(table)
    raise ValueRefused(f"a table is a DataFrame, a pyarrow.Table or a dict of columns, not {type(table).__name__}")


def _from_columns(columns: Mapping[str, Any]) -> pa.Table:
    try:
        return pa.table(dict(columns))
    except (pa.ArrowInvalid, pa.ArrowTypeError):
        # Among Python objects, Arrow knows only None as a gap. Looking for the other marks is slow, so it comes second.
        return pa.table({name: _with_none_for_gaps(column) for name, column in columns.items()})


def _with_none_for_gaps(column: Any) -> Any:
    return [None if is_missing(value) else value for value in column] if holds_objects(column) else column


def _as_frame(table: Any) -> "DataFrame":
    if not is_of_pandas(table, "Series"):
        return table
    if table.name is None:
        raise ValueRefused("the Series has no name for its measurement: give it one, as in series.rename('pressure')")
    return table.to_frame()


def _from_pandas(frame: "DataFrame") -> pa.Table:
    table = pa.Table.from_pandas(frame, preserve_index=False)
    for place, dtype in enumerate(frame.dtypes):
        # Arrow makes gaps of NaN only in the columns that numpy holds.
        if dtype.kind == "f" and not isinstance(dtype, np.dtype):
            table = table.set_column(place, table.field(place), nan_as_gaps(table.column(place)))
    return table


def given_time_column(table: Any, name: str) -> Any:
    """Return the time column of a dict or DataFrame if it has Python objects, which Arrow may change. Else None."""
    if not isinstance(table, Mapping) and not (is_of_pandas(table, "DataFrame") and name in table.columns):
        return None
    column = table[name]
    if is_of_pandas(column, "Series", "Index") and column.dtype == object:
        return column.to_numpy()
    return column if holds_objects(column) else None


def has_index_of_times(table: Any) -> bool:
    """Return True for a DataFrame that has timestamps in its index."""
    if not is_of_pandas(table, "DataFrame"):
        return False
    return any(level.dtype.kind == "M" for level in getattr(table.index, "levels", [table.index]))


def _with_index(frame: "DataFrame", time: str | None, *others: str) -> "DataFrame":
    """Turn the index into columns if it has the times, one of `others`, or several levels.

    A level with the name of a column stays in the index. So does an unnamed level, unless it is taken for the times.
    """
    frame = frame.set_axis([str(name) for name in frame.columns], axis=1)
    levels = list(frame.index.names)
    free = [place for place, name in enumerate(levels) if name not in others]
    if time is None and len(free) == 1 and not set(TIME_NAMES) & set(frame.columns):
        # No column has the times, so they are the only level that is left.
        if _only_counts(frame.index.get_level_values(free[0])):
            raise ValueRefused(
                "the DataFrame has no times: its index only counts the rows. Give it a DatetimeIndex or a column "
                "'time', or name the column of times by time="
            )
        time = TIME_NAMES[0]
        levels[free[0]] = time
        frame = frame.rename_axis(levels)
    if len(levels) > 1 or levels[0] in {time, *others} - {None, *frame.columns}:
        frame = frame.reset_index(
            [place for place, name in enumerate(levels) if name is not None and name not in frame.columns]
        )
    return frame


def _only_counts(index: "Index") -> bool:
    """True for an unnamed index such as 0, 1, 2, the default of pandas.

    As times, these numbers would all be on 1 January 1970.
    """
    is_unnamed = index.name is None and index.dtype.kind in "iu" and len(index) > 0
    return is_unnamed and 0 <= index.min() <= index.max() < DAY_MS


def with_blob_texts(table: pa.Table) -> pa.Table:
    """Replace the binary columns of a result's page by strings, which is the type that its schema has for a BLOB.

    A value that is UTF-8 is decoded, and any other is written in hexadecimal, such as 0x01ff.
    """
    for place, field in enumerate(table.schema):
        if pa.types.is_binary(field.type):
            texts = [value and _blob_text(value) for value in table.column(place).to_pylist()]
            table = table.set_column(place, field.with_type(pa.string()), pa.array(texts, pa.string()))
    return table


def _blob_text(value: bytes) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError:
        return f"0x{value.hex()}"


def text_sizes_in(table: pa.Table) -> NDArray[np.int64]:
    """Return the total length of the strings and BLOBs in each row."""
    sizes = np.zeros(len(table), np.int64)
    for place, kind in enumerate(table.schema.types):
        if pa.types.is_string(kind) or pa.types.is_binary(kind):
            sizes += call_function("binary_length", [table.column(place)]).fill_null(0).to_numpy()
    return sizes


def in_pieces(tables: Iterable[pa.Table], size: int, text_bytes: int | None = None) -> Iterator[pa.Table]:
    """Yield the same rows in tables of `size` rows, and a last one with the rest.

    A table also ends with the row at which its strings reach `text_bytes`. The borders depend only on the rows.
    """
    waiting: list[pa.Table] = []
    rows = held_bytes = 0
    for table in tables:
        sizes = np.zeros(len(table), np.int64) if text_bytes is None else text_sizes_in(table)
        low = 0
        while low < len(table):
            ends = held_bytes + sizes[low : low + size - rows].cumsum()
            below = len(ends) if text_bytes is None else int(ends.searchsorted(text_bytes))
            count = min(len(ends), below + 1)
            waiting.append(table.slice(low, count))
            low += count
            rows += count
            held_bytes = int(ends[count - 1])
            if rows == size or below < count:
                yield pa.concat_tables(waiting)
                waiting = []
                rows = held_bytes = 0
    if rows:
        yield pa.concat_tables(waiting)
