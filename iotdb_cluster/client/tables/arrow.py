"""Relates Arrow's types to the types of series, and prepares Arrow tables for output."""

from collections.abc import Callable, Iterable, Iterator

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from pyarrow.compute import call_function

from iotdb_cluster.client.encoding.plain_values import DURATION_ADVICE
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.schema import DataType, LogicalType

TYPE_NAME = b"iotdb_type"
"""The key in the metadata of an Arrow field for the type of its series, as clients of Apache IoTDB 2 know it."""

_IDS_OF_BYTES = frozenset(each.id for each in (pa.binary(), pa.large_binary(), pa.binary_view(), pa.binary(1)))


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
    if is_text(arrow) or is_bytes(arrow):
        return DataType.TEXT
    advice = "cast the column to numbers or strings, as with astype(str)"
    if pa.types.is_duration(arrow):
        advice = DURATION_ADVICE
    elif pa.types.is_nested(arrow):
        advice = "pass each item or field as its own column, or convert the values with json.dumps"
    raise ValueRefused(f"{name}: no series holds values of type {arrow}: {advice}")


def type_name_of(field: pa.Field) -> str:
    """Return the type name of the series that an Arrow field was read from.

    If the field does not state it, return BLOB for bytes, and otherwise an empty string.
    """
    known: bytes = (field.metadata or {}).get(TYPE_NAME, b"")
    return known.decode() or (LogicalType.BLOB.name if is_bytes(field.type) else "")


def is_bytes(kind: pa.DataType) -> bool:
    """True for a type of bytes that need not be UTF-8."""
    return kind.id in _IDS_OF_BYTES


def is_text(kind: pa.DataType) -> bool:
    """True for a type of strings."""
    return bool(pa.types.is_string(kind) or pa.types.is_large_string(kind) or pa.types.is_string_view(kind))


def is_local(kind: pa.DataType) -> bool:
    """True for a type of times without a zone."""
    return bool(pa.types.is_date(kind) or (pa.types.is_timestamp(kind) and kind.tz is None))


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


def in_pieces(
    tables: Iterable[pa.Table],
    size: int,
    text_bytes: int | None = None,
    sizes_in: Callable[[pa.Table], NDArray[np.int64]] = text_sizes_in,
) -> Iterator[pa.Table]:
    """Yield the same rows in tables of `size` rows, and a last one with the rest.

    A table also ends with the row at which its strings reach `text_bytes`, as `sizes_in` measures them. The borders
    depend only on the rows.
    """
    waiting: list[pa.Table] = []
    rows = held_bytes = 0
    for table in tables:
        sizes = np.zeros(len(table), np.int64) if text_bytes is None else sizes_in(table)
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
