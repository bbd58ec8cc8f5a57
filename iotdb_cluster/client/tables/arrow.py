"""Converts tables of any library to Arrow, and finds their times and measurements."""

import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from datetime import tzinfo
from time import time_ns
from typing import TYPE_CHECKING, Protocol, TypeAlias

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import ArrayLike, NDArray

from iotdb_cluster.client.tables.local_times import utc_times_in_order
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.storage.columns.mistaken_units import UNITS_NS, mistaken_units
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import stored_node
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType, LogicalType

if TYPE_CHECKING:
    from pandas import DataFrame, Index

TIME_NAMES = ("Time", "time")
DAY_MS = 86_400_000

TYPE_NAME = b"iotdb_type"
"""The key in the metadata of an Arrow field for the type of its series, as current clients know it."""


class ArrowStream(Protocol):
    """A table of any library that can export it to Arrow, such as Polars."""

    def __arrow_c_stream__(self, requested_schema: object = None) -> object: ...


Table: TypeAlias = "pa.Table | DataFrame | ArrowStream | Mapping[str, ArrayLike]"


def columns_of(arrow: pa.Table, time: str | None, *others: str) -> tuple[str, dict[str, DataType]]:
    """The column of times, and the types of the measurements: all other columns with values, except `others`.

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
        _check_complete(name, arrow.column(name))
    names = [name for name in names if arrow.column(name).null_count < len(arrow)]
    return times, {name: data_type_of(name, arrow.field(name).type) for name in names}


def _check_complete(name: str, column: pa.ChunkedArray) -> None:
    if column.null_count:
        raise ValueRefused(f"{name}: {counted(column.null_count, 'row')} without a value")


def is_table(given: object) -> bool:
    """True for an Arrow table or a DataFrame. Does not import pandas."""
    # While another thread imports pandas, the module is there without its classes.
    return isinstance(given, (pa.Table, getattr(sys.modules.get("pandas"), "DataFrame", ())))


def data_type_of(name: str, arrow: pa.DataType) -> DataType:
    """The smallest type that holds all values of an Arrow type; raises `ValueRefused` if there is none."""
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
    """The type of the series that a field was read from, or BLOB for other bytes; empty if unknown."""
    known: bytes = (field.metadata or {}).get(TYPE_NAME, b"")
    return known.decode() or (LogicalType.BLOB.name if is_bytes(field.type) else "")


def is_bytes(kind: pa.DataType) -> bool:
    """True for a type of bytes that need not be UTF-8."""
    tests = (pa.types.is_binary, pa.types.is_large_binary, pa.types.is_binary_view, pa.types.is_fixed_size_binary)
    return any(test(kind) for test in tests)


def times_of(
    name: str, given: ArrayLike, zone: tzinfo, precision: Precision, devices: pa.ChunkedArray | None = None
) -> NDArray[np.int64]:
    """Timestamps, dates or integers in the unit of the cluster. Raises `ValueRefused`."""
    with _refuse_errors(name):
        column = given if isinstance(given, pa.ChunkedArray) else pa.chunked_array([pa.array(given, from_pandas=True)])
        _check_complete(name, column)
        kind = column.type
        if pa.types.is_timestamp(kind):
            _check_unit(name, column, precision)
        if pa.types.is_timestamp(kind) or pa.types.is_date(kind):
            target = pa.timestamp(precision.value, kind.tz if pa.types.is_timestamp(kind) else None)
            column = pc.cast(column, options=pc.CastOptions(target, allow_time_truncate=True))
        elif not pa.types.is_integer(kind) and len(column):
            raise ValueRefused(f"{name}: times are timestamps or integers ({precision}), not {kind}")
        times: NDArray[np.int64] = column.cast(pa.int64()).to_numpy()
    return utc_times_in_order(times, zone, precision, devices) if is_local(kind) else times


def _check_unit(name: str, timestamps: pa.ChunkedArray, precision: Precision) -> None:
    """`pandas.to_datetime` takes numbers for nanoseconds unless it is told otherwise.

    One column has one unit. If only some of its times look mistaken, it rather counts the time since a start.
    """
    numbers = timestamps.cast(pa.int64()).to_numpy()
    units = mistaken_units(numbers, UNITS_NS[timestamps.type.unit], precision, time_ns())
    if units and len(units) == len(numbers):
        raise ValueRefused(
            f"{name}: the time {numbers[0]} {timestamps.type.unit} is in January 1970: "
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

    The times and the columns `others` may be in the index of a DataFrame.
    """
    if isinstance(table, pa.Table):
        return table
    with _refuse_errors("the table"):
        if is_table(table):
            return pa.Table.from_pandas(_with_index(table, time, *others), preserve_index=False)
        if isinstance(table, Mapping):
            return pa.table(dict(table))
        if hasattr(table, "__arrow_c_stream__"):
            return pa.table(table)
    raise ValueRefused(f"a table is a DataFrame, a pyarrow.Table or a dict of columns, not {type(table).__name__}")


def _with_index(frame: "DataFrame", time: str | None, *others: str) -> "DataFrame":
    """Turn the index into columns if it has the times, one of `others`, or several levels."""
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
    """True for an index such as 0, 1, 2, the default of pandas. As times, they would all be on 1 January 1970."""
    is_unnamed = index.name is None and index.dtype.kind in "iu" and len(index) > 0
    return is_unnamed and 0 <= index.min() <= index.max() < DAY_MS


def with_blob_texts(table: pa.Table) -> pa.Table:
    """The page of a result in the types of its schema, which has a string for a BLOB.

    That is the text of a value that is UTF-8, or else its digits, such as 0x01ff.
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
            sizes += pc.binary_length(table.column(place)).fill_null(0).to_numpy()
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
