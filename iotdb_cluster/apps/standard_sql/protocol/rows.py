"""Encodes Arrow batches as PostgreSQL's rows, in text or binary format. It works on whole columns."""

import struct
from collections import defaultdict
from collections.abc import Callable, Sequence
from decimal import Decimal
from itertools import chain
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.apps.standard_sql.protocol.time_texts import date_texts, time_texts, timestamp_texts
from iotdb_cluster.protocol.postgres import pg_types
from iotdb_cluster.protocol.postgres.interval_text import interval_text
from iotdb_cluster.protocol.postgres.messages import FromServer, int32, string
from iotdb_cluster.protocol.postgres.pg_types import pg_type_of

DAYS_TO_2000 = 10_957
MICROSECONDS_TO_2000 = DAYS_TO_2000 * 86_400_000_000
"""The microseconds from 1970 to the year 2000, from which PostgreSQL's binary formats count."""

NUMERIC_BASE_DIGITS = 4
NUMERIC_NEGATIVE = 0x4000
NULL_LENGTH = -1
NO_MODIFIER = -1
COLUMNS_MAX_COUNT = 32_767

_ROW_HEAD_BYTES = 6
"""The size of a row's header: the length of the message, and the number of its columns."""
_CELL_HEAD_BYTES = 4
_ROW_HEAD = np.dtype([("kind", "S1"), ("size", ">i4"), ("column_count", ">u2")])
_ARRAY_SYNTAX = frozenset(b'{},"\\ \t\n\r\v\f')


def row_description(schema: pa.Schema, are_binary: Sequence[bool]) -> bytes:
    """Return the body of the RowDescription message, which names the columns of a result."""
    if len(schema) > COLUMNS_MAX_COUNT:
        text = f"the result has {len(schema)} columns, and the protocol allows {COLUMNS_MAX_COUNT}: select fewer"
        raise PgError(SqlState.PROGRAM_LIMIT_EXCEEDED, text)
    body = struct.pack("!H", len(schema))
    for field, is_binary in zip(schema, are_binary, strict=True):
        kind = pg_type_of(field.type)
        # The zeros say that the column is of no table.
        body += string(field.name) + struct.pack("!IhIhih", 0, 0, kind.oid, kind.size, NO_MODIFIER, is_binary)
    return body


def data_rows(
    batch: pa.RecordBatch, are_binary: Sequence[bool], time_zone: str, kind: FromServer = FromServer.DATA_ROW
) -> bytes:
    """Encode a batch as one complete message per row.

    A call of Arrow costs as much as hundreds of values. So all columns of one type are encoded together, and a single
    `take` puts the headers, the lengths and the cells in the order of the messages.
    """
    row_count, column_count = batch.shape
    columns = batch.columns
    positions_by_format: dict[tuple[pa.DataType, bool], list[int]] = defaultdict(list)
    for position, (column, is_binary) in enumerate(zip(columns, are_binary, strict=True)):
        positions_by_format[column.type, is_binary].append(position)
    parts = []
    for (_, is_binary), positions in positions_by_format.items():
        values = pa.concat_arrays([columns[position] for position in positions])
        parts.append(_binary_cells(values) if is_binary else text_cells(values, time_zone))
    cells = pa.concat_arrays(parts)

    lengths = pc.binary_length(cells)
    numbers = (lengths.fill_null(NULL_LENGTH) if cells.null_count else lengths).to_numpy()
    cell_bytes = np.maximum(numbers, 0).reshape(column_count, row_count).sum(axis=0)
    sizes = cell_bytes + (_ROW_HEAD_BYTES + _CELL_HEAD_BYTES * column_count)
    heads = np.empty(row_count, _ROW_HEAD)
    heads["kind"] = kind.value
    heads["size"] = sizes
    heads["column_count"] = column_count
    pieces = pa.concat_arrays([cells, _big_endian(numbers), _as_cells(heads)])

    # The position of each piece of the first message. In each later message, all positions are greater by one.
    first_pieces = np.empty(1 + 2 * column_count, np.int32)
    first_pieces[0] = 2 * len(cells)
    for rank, position in enumerate(chain.from_iterable(positions_by_format.values())):
        first_pieces[1 + 2 * position] = len(cells) + rank * row_count
        first_pieces[2 + 2 * position] = rank * row_count
    order = (np.arange(row_count, dtype=np.int32)[:, None] + first_pieces).ravel()
    return _joined(pieces.take(pa.Array.from_buffers(pa.int32(), len(order), [None, pa.py_buffer(order)])), sizes)


def row_messages(kind: FromServer, sizes: np.ndarray, parts: Sequence[pa.Array | bytes]) -> bytes:
    """Build one protocol message of the given kind for each row, and return all messages concatenated.

    The body of a message consists of the row's element of each array in `parts`, while an item of plain bytes is the
    same for all rows. `sizes` has the length field of each message, which counts its own four bytes too."""
    rows = pc.binary_join_element_wise(kind.value, _big_endian(sizes.astype(np.int32)), *parts, b"")
    return _joined(rows, sizes)


def _joined(pieces: pa.Array, sizes: np.ndarray) -> bytes:
    """Return the bytes of a newly computed array that holds whole messages, given their length fields."""
    # The values of a new array lie one after the other in its last buffer. Each row has one byte for its kind.
    joined: bytes = pieces.buffers()[-1][: int(sizes.sum()) + len(sizes)].to_pybytes()
    return joined


def text_cells(column: pa.Array, time_zone: str) -> pa.Array:
    """Return each value of a column as the bytes of its text format."""
    kind = pg_type_of(column.type)
    if kind.element is not None:
        return _array_cells(column, lambda items: _array_text(items, time_zone))
    match kind:
        case pg_types.BOOL:
            texts = pc.if_else(column, "t", "f")
        case pg_types.FLOAT4 | pg_types.FLOAT8:
            texts = _float_texts(column)
        case pg_types.NUMERIC:
            return _each(column, lambda value: f"{value:f}".encode())
        case pg_types.BYTEA:
            return _each(column, lambda value: b"\\x" + value.hex().encode())
        case pg_types.INTERVAL:
            return _each(column, lambda value: interval_text(value).encode())
        case pg_types.DATE:
            texts = date_texts(column)
        case pg_types.TIME:
            texts = time_texts(column)
        case pg_types.TIMESTAMP | pg_types.TIMESTAMPTZ:
            texts = timestamp_texts(column, time_zone)
        case _:
            texts = column.cast(pa.string())
    return texts.view(pa.binary())


def _binary_cells(column: pa.Array) -> pa.Array:
    kind = pg_type_of(column.type)
    if kind.element is not None:
        return _array_cells(column, _array_binary)
    match kind:
        case pg_types.BOOL:
            return _number_cells(column.cast(pa.int8()))
        case pg_types.INT2 | pg_types.INT4 | pg_types.INT8 | pg_types.FLOAT4 | pg_types.FLOAT8:
            return _number_cells(column)
        case pg_types.TIME:
            return _number_cells(column.cast(pa.int64()))
        case pg_types.DATE:
            return _number_cells(_since_2000(column.cast(pa.int32()), DAYS_TO_2000))
        case pg_types.TIMESTAMP | pg_types.TIMESTAMPTZ:
            return _number_cells(_since_2000(column.cast(pa.int64()), MICROSECONDS_TO_2000))
        case pg_types.NUMERIC:
            return _each(column, _numeric_binary)
        case pg_types.INTERVAL:
            return _each(column, lambda value: struct.pack("!qii", value.nanoseconds // 1000, value.days, value.months))
        case _:
            return column.cast(pa.binary())


def _each(column: pa.Array, encode: Callable[[Any], bytes]) -> pa.Array:
    return pa.array([None if value is None else encode(value) for value in column.to_pylist()], pa.binary())


def _big_endian(numbers: np.ndarray) -> pa.Array:
    return _as_cells(numbers.astype(numbers.dtype.newbyteorder(">")))


def _as_cells(items: np.ndarray) -> pa.Array:
    """Return a binary array with the bytes of each item."""
    offsets = np.arange(0, items.nbytes + 1, items.itemsize, dtype=np.int32)
    return pa.Array.from_buffers(pa.binary(), len(items), [None, pa.py_buffer(offsets), pa.py_buffer(items)])


def _number_cells(column: pa.Array) -> pa.Array:
    cells = _big_endian(column.fill_null(0).to_numpy())
    return pc.if_else(column.is_valid(), cells, None) if column.null_count else cells


def _since_2000(numbers: pa.Array, offset: int) -> pa.Array:
    """Convert days or microseconds since 1970 to those since 2000, keeping infinities.

    The engine's infinities are the largest number and its negative, while PostgreSQL's are the largest and the smallest
    number.
    """
    largest = pa.scalar(2 ** (numbers.type.bit_width - 1) - 1, numbers.type)
    shifted = pc.subtract(numbers, pa.scalar(offset, numbers.type))
    shifted = pc.if_else(pc.equal(numbers, largest), largest, shifted)
    return pc.if_else(pc.equal(numbers, pc.negate(largest)), pc.bit_wise_not(largest), shifted)


def _float_texts(column: pa.Array) -> pa.Array:
    texts = column.cast(pa.string())
    if not pc.is_finite(column).false_count:
        return texts
    return pc.if_else(pc.is_nan(column), "NaN", pc.replace_substring(texts, "inf", "Infinity"))


def _numeric_binary(value: Decimal) -> bytes:
    """Encode a numeric in binary format: its digits in base 10,000, and the weight of the first digit."""
    whole, _, fraction = f"{value.copy_abs():f}".partition(".")
    digits = "0" * (-len(whole) % NUMERIC_BASE_DIGITS) + whole
    weight = len(digits) // NUMERIC_BASE_DIGITS - 1
    digits += fraction + "0" * (-len(fraction) % NUMERIC_BASE_DIGITS)
    groups = [int(digits[at : at + NUMERIC_BASE_DIGITS]) for at in range(0, len(digits), NUMERIC_BASE_DIGITS)]
    while groups and groups[0] == 0:
        del groups[0]
        weight -= 1
    sign = NUMERIC_NEGATIVE if value < 0 else 0
    return struct.pack(f"!hhHh{len(groups)}h", len(groups), weight if groups else 0, sign, len(fraction), *groups)


def _array_cells(column: pa.Array, encode: Callable[[pa.Array], bytes]) -> pa.Array:
    return pa.array([encode(row.values) if row.is_valid else None for row in column], pa.binary())


def _array_text(items: pa.Array, time_zone: str) -> bytes:
    cells = []
    for cell in text_cells(items, time_zone).to_pylist():
        if cell is None:
            cells.append(b"NULL")
        elif cell and cell.upper() != b"NULL" and _ARRAY_SYNTAX.isdisjoint(cell):
            cells.append(cell)
        else:
            cells.append(b'"' + cell.replace(b"\\", b"\\\\").replace(b'"', b'\\"') + b'"')
    return b"{" + b",".join(cells) + b"}"


def _array_binary(items: pa.Array) -> bytes:
    # An empty array has no dimensions. The others have one, with its length and its first index.
    dimensions = [struct.pack("!ii", len(items), 1)] if len(items) else []
    head = struct.pack("!iiI", len(dimensions), items.null_count > 0, pg_type_of(items.type).oid)
    cells = _binary_cells(items).to_pylist()
    values = [int32(NULL_LENGTH) if cell is None else int32(len(cell)) + cell for cell in cells]
    return b"".join([head, *dimensions, *values])
