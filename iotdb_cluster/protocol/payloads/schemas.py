"""Schemas of time series, in `schemaBytes` and in file snapshots."""

import struct
from collections.abc import Collection

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, read_all, text
from iotdb_cluster.types.schema import Compression, DataType, Encoding, TimeseriesSchema

_ORDINALS = struct.Struct(">hhh")
LEAST_BYTES = 14


def encode_schema(schema: TimeseriesSchema) -> bytes:
    """Encode the schema of a series.

    The layout is `str fullPath | i16 dataType | i16 encoding | i16 compressor | i32 p | p x (str key | str value)`.
    """
    props = each(schema.props, lambda pair: text(pair[0]) + text(pair[1]))
    return text(schema.path) + _ORDINALS.pack(schema.data_type, schema.encoding, schema.compression) + props


def encode_schemas(schemas: Collection[TimeseriesSchema]) -> bytes:
    return each(schemas, encode_schema)


def decode_schemas(data: bytes) -> tuple[TimeseriesSchema, ...]:
    return read_all(read_schemas, "schemas", data)


def read_schemas(reader: PayloadReader) -> tuple[TimeseriesSchema, ...]:
    return reader.each(lambda: read_schema(reader), LEAST_BYTES)


def read_schema(reader: PayloadReader) -> TimeseriesSchema:
    path = reader.text()
    data_type = reader.ordinal(DataType, reader.i16())
    encoding = reader.ordinal(Encoding, reader.i16())
    compression = reader.ordinal(Compression, reader.i16())
    props: dict[str, str] = {}
    for _ in range(reader.count(8)):
        key = reader.text()
        if key in props:
            raise MalformedInput(f"{reader.what}: property {key!r} comes twice")
        props[key] = reader.text()
    return TimeseriesSchema(path, data_type, encoding, compression, tuple(sorted(props.items())))
