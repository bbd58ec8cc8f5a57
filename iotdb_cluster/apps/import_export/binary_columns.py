"""Columns with bytes that are not UTF-8: binary in exported files, hexadecimal digits where a format has only texts."""

from collections.abc import Iterable, Sequence

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.client.tables.arrow import type_name_of
from iotdb_cluster.types.schema import LogicalType

PREFIX = "0x"
"""The prefix of hexadecimal bytes. IoTDB writes a BLOB as 0x0aff."""


def with_binary(schema: pa.Schema, parts: Iterable[pa.Schema]) -> pa.Schema:
    """Return a schema that fits all parts of a result.

    A column is binary in it if it is a BLOB, or if it is binary in one of the parts.
    """
    places = {place for place, field in enumerate(schema) if type_name_of(field) == LogicalType.BLOB.name}
    for part in parts:
        places |= {place for place, kind in enumerate(part.types) if pa.types.is_binary(kind)}
    return pa.schema([
        field.with_type(pa.binary()) if place in places else field for place, field in enumerate(schema)
    ])  # fmt: skip


def joined(schema: pa.Schema, tables: Sequence[pa.Table]) -> pa.Table:
    """Concatenate the pages of a result, and make a column binary if it is a BLOB or is binary in any page."""
    common = with_binary(schema, [table.schema for table in tables])
    return pa.concat_tables([table.cast(common) for table in tables])


def as_digits(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Convert a binary column to texts such as 0x0aff; return others as they are."""
    if not pa.types.is_binary(column.type):
        return column
    texts = [None if value is None else PREFIX + value.hex() for value in column.to_pylist()]
    return pa.chunked_array([texts], pa.string())


def from_digits(texts: pa.Array) -> tuple[pa.Array, NDArray[np.bool_]]:
    """Convert texts such as 0x0aff to bytes, and return a mask of the texts that have another form.

    Empty cells are gaps.
    """
    values: list[bytes | None] = []
    bad = np.zeros(len(texts), np.bool_)
    for row, text in enumerate(texts.to_pylist()):
        value = None
        if text:
            try:
                value = bytes.fromhex(text.removeprefix(PREFIX))
            except ValueError:
                bad[row] = True
            bad[row] |= not text.startswith(PREFIX)
        values.append(value)
    return pa.array(values, pa.binary()), bad
