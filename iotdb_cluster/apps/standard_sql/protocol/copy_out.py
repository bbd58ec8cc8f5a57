"""Encodes a result for `COPY ... TO STDOUT`. Clients expect one message for each row."""

import re
import struct
from collections.abc import Iterable, Iterator

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.standard_sql.protocol.commands import CopyFormat
from iotdb_cluster.apps.standard_sql.protocol.rows import data_rows, row_messages, text_cells
from iotdb_cluster.protocol.postgres.messages import FromServer, int32

_BINARY_HEADER = b"PGCOPY\n\xff\r\n\0" + int32(0) + int32(0)
_BINARY_TRAILER = struct.pack("!h", -1)
_ESCAPES = {"\\": "\\\\", "\b": "\\b", "\f": "\\f", "\n": "\\n", "\r": "\\r", "\t": "\\t", "\v": "\\v"}
_LENGTH_BYTES = 4
_MESSAGE_HEAD_BYTES = 1 + _LENGTH_BYTES


def copy_response(column_count: int, form: CopyFormat) -> bytes:
    """Return the body of the CopyOutResponse message, which begins the copy."""
    is_binary = form.name == "binary"
    return struct.pack(f"!bH{column_count}h", is_binary, column_count, *[is_binary] * column_count)


def copy_messages(
    schema: pa.Schema, batches: Iterable[pa.RecordBatch], form: CopyFormat, time_zone: str
) -> Iterator[bytes]:
    """Yield the encoded messages of a result, one batch at a time. No batch may be empty."""
    if form.name == "binary":
        yield from _binary_messages(batches, time_zone)
        return
    if form.has_header:
        yield _lines([pa.array([name.encode()], pa.binary()) for name in schema.names], form)
    for batch in batches:
        yield _lines([text_cells(column, time_zone) for column in batch.columns], form)


def _binary_messages(batches: Iterable[pa.RecordBatch], time_zone: str) -> Iterator[bytes]:
    """Yield the messages of a binary COPY, whose rows have the same layout as those of a query.

    The header goes into the message of the first row, where drivers look for it.
    """
    header = _BINARY_HEADER
    for batch in batches:
        rows = data_rows(batch, [True] * batch.num_columns, time_zone, FromServer.COPY_DATA)
        if header:
            end = 1 + int.from_bytes(rows[1:_MESSAGE_HEAD_BYTES])
            rows, header = _message(header + rows[_MESSAGE_HEAD_BYTES:end]) + rows[end:], b""
        yield rows
    yield _message(header + _BINARY_TRAILER)


def _lines(columns: list[pa.Array], form: CopyFormat) -> bytes:
    encode = _quoted if form.name == "csv" else _escaped
    cells = [encode(column, form).fill_null(form.null.encode()) for column in columns]
    lines = pc.binary_join_element_wise(*cells, form.delimiter.encode())
    sizes = _LENGTH_BYTES + pc.binary_length(lines).to_numpy() + len(b"\n")
    return row_messages(FromServer.COPY_DATA, sizes, [lines, b"\n"])


def _escaped(cells: pa.Array, form: CopyFormat) -> pa.Array:
    content = _content_of(cells)
    for character, escape in (_ESCAPES | {form.delimiter: _ESCAPES.get(form.delimiter, f"\\{form.delimiter}")}).items():
        if character.encode() in content:
            cells = pc.replace_substring(cells, character, escape)
    return cells


def _quoted(cells: pa.Array, form: CopyFormat) -> pa.Array:
    """Quote the CSV cells that need it, including values that look like null or like the end-of-data marker."""
    is_like_null = pc.equal(cells, form.null.encode())
    content = _content_of(cells)
    may_have_syntax = any(character.encode() in content for character in f'"\r\n\\{form.delimiter}')
    if not may_have_syntax and not is_like_null.true_count:
        return cells
    has_syntax = pc.match_substring_regex(cells, rf'["\r\n{re.escape(form.delimiter)}]|^\\\.$')
    quoted = pc.binary_join_element_wise(b'"', pc.replace_substring(cells, '"', '""'), b'"', b"")
    return pc.if_else(pc.or_(has_syntax, is_like_null), quoted, cells)


def _content_of(cells: pa.Array) -> bytes:
    """Return the data buffer of a binary array, which contains at least the bytes of all its cells.

    Most columns have no character that needs escaping. One search in this buffer shows that, and saves the work per
    cell."""
    return bytes(cells.buffers()[-1] or b"")


def _message(body: bytes) -> bytes:
    return FromServer.COPY_DATA.value + int32(len(body) + _LENGTH_BYTES) + body
