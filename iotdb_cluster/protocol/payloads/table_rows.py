"""Encodes the rows of a table without time. Only clients do this: to the nodes, the rows are bytes.

The bytes are one zstd frame. It holds the columns one after the other. Each begins with a bitmap, in which bit 0 of the
first byte says whether the first row has a value. Then come the values of all rows, in little-endian order:

- for booleans, another bitmap,
- for strings and binary values, the length of each as an i32, and then their bytes,
- for the other types, Arrow's numbers of a fixed width.

The description of the table gives the types, the number of rows and the size. So damaged or hostile bytes cannot make
a reader use more memory than the limits allow, which the formats of Arrow and Parquet would not guarantee.
"""

from collections.abc import Iterator, Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.errors import MalformedInput, ValueRefused
from iotdb_cluster.protocol.payloads.reader import PayloadReader
from iotdb_cluster.types.relations import ColumnType, Relation, RelationColumn, RelationKind, check_table_size

_CODEC = "zstd"
_LENGTH = np.dtype("<i4")

_ARROW_TYPES = {
    ColumnType.BOOLEAN: pa.bool_(),
    ColumnType.BIGINT: pa.int64(),
    ColumnType.REAL: pa.float32(),
    ColumnType.DOUBLE_PRECISION: pa.float64(),
    ColumnType.TEXT: pa.string(),
    ColumnType.BYTEA: pa.binary(),
    ColumnType.DATE: pa.date32(),
    ColumnType.TIME: pa.time64("us"),
    ColumnType.TIMESTAMPTZ: pa.timestamp("us", "UTC"),
}
_COLUMN_TYPES = {arrow_type: column_type for column_type, arrow_type in _ARROW_TYPES.items()}
_OF_VARYING_LENGTH = (pa.string(), pa.binary())


def arrow_schema(columns: Sequence[RelationColumn]) -> pa.Schema:
    return pa.schema([(column.name, _arrow_type(column)) for column in columns])


def _arrow_type(column: RelationColumn) -> pa.DataType:
    if column.type is ColumnType.NUMERIC:
        return pa.decimal128(column.precision, column.scale)
    return _ARROW_TYPES[column.type]


def columns_of(schema: pa.Schema) -> tuple[RelationColumn, ...]:
    """Describe the columns of a table. Raises `ValueRefused` for a type that it cannot store."""
    return tuple(map(_column_of, schema))


def _column_of(field: pa.Field) -> RelationColumn:
    if pa.types.is_decimal128(field.type):
        return RelationColumn(field.name, ColumnType.NUMERIC, field.type.precision, field.type.scale)
    if field.type not in _COLUMN_TYPES:
        raise ValueRefused(f"the column {field.name!r} has the type {field.type}, which a table cannot store")
    return RelationColumn(field.name, _COLUMN_TYPES[field.type])


def encode_table(database: str, name: str, rows: pa.Table) -> tuple[Relation, bytes]:
    """Return the description and the bytes of a table. Raises a `RequestError` if no cluster would store it."""
    columns = columns_of(rows.schema)
    check_table_size(rows.num_rows, 0)
    plain = b"".join(part for column in rows.columns for part in _parts_of(column.combine_chunks()))
    relation = Relation(
        database, name, RelationKind.TABLE, columns=columns, row_count=rows.num_rows, plain_bytes=len(plain)
    )
    relation.check()
    return relation, pa.compress(plain, _CODEC, asbytes=True)


def _parts_of(values: pa.Array) -> Iterator[bytes]:
    if not len(values):
        return
    has_value = values.is_valid().to_numpy(zero_copy_only=False)
    yield _bitmap(has_value)
    if values.type == pa.bool_():
        yield _bitmap(values.fill_null(fill_value=False).to_numpy(zero_copy_only=False))
    elif values.type in _OF_VARYING_LENGTH:
        binary = values.view(pa.binary()).fill_null(b"")
        yield pc.binary_length(binary).to_numpy().astype(_LENGTH).tobytes()
        _, offsets, data = binary.buffers()
        bounds = np.frombuffer(offsets, np.int32, len(binary) + 1, binary.offset * _LENGTH.itemsize)
        yield data[int(bounds[0]) : int(bounds[-1])].to_pybytes() if data else b""
    else:
        width = values.type.byte_width
        cells = np.frombuffer(values.buffers()[1], np.uint8, len(values) * width, values.offset * width)
        # Arrow leaves any bytes below a null. With zeros, equal tables have equal bytes.
        yield (cells.reshape(-1, width) * has_value[:, np.newaxis]).tobytes()


def _bitmap(bits: np.ndarray) -> bytes:
    return np.packbits(bits, bitorder="little").tobytes()


def decode_table(relation: Relation, data: bytes) -> pa.Table:
    """Return the rows of a table, checked to the last value. Raises `MalformedInput`."""
    relation.check()
    schema = arrow_schema(relation.columns)
    what = f"the rows of the table {relation.full_name} are damaged, so import it again with --replace"
    try:
        reader = PayloadReader(pa.decompress(data, relation.plain_bytes, _CODEC, asbytes=True), what)
        rows = pa.table([_read_column(reader, field.type, relation.row_count) for field in schema], schema=schema)
        reader.expect_end()
        rows.validate(full=True)
    except (pa.ArrowException, OSError) as error:
        raise MalformedInput(f"{what}: {error}") from error
    return rows


def _read_column(reader: PayloadReader, arrow_type: pa.DataType, count: int) -> pa.Array:
    bitmap_bytes = -(-count // 8)
    parts = [reader.take(bitmap_bytes)]
    if arrow_type == pa.bool_():
        parts.append(reader.take(bitmap_bytes))
    elif arrow_type in _OF_VARYING_LENGTH:
        lengths = np.frombuffer(reader.take(count * _LENGTH.itemsize), _LENGTH)
        offsets = np.concatenate([[0], lengths.cumsum(dtype=np.int64)])
        parts += [offsets.astype(np.int32).tobytes(), reader.take(int(offsets[-1]))]
    else:
        parts.append(reader.take(count * arrow_type.byte_width))
    return pa.Array.from_buffers(arrow_type, count, [pa.py_buffer(part) for part in parts])
