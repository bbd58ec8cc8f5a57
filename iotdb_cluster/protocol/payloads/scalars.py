"""Typed scalars: a byte for the type, then a value."""

from collections.abc import Callable
from typing import Any

from iotdb_cluster.protocol.payloads import reader as payload
from iotdb_cluster.protocol.payloads.reader import PayloadReader
from iotdb_cluster.types.filters import Scalar, ValueClass
from iotdb_cluster.types.schema import DataType

VALUE_CLASSES = {
    DataType.BOOLEAN: ValueClass.BOOLEAN,
    DataType.INT32: ValueClass.INTEGER,
    DataType.INT64: ValueClass.LONG,
    DataType.FLOAT: ValueClass.FLOAT,
    DataType.DOUBLE: ValueClass.DOUBLE,
    DataType.TEXT: ValueClass.BINARY,
}
_FORMS: dict[ValueClass, tuple[Callable[[PayloadReader], Any], Callable[[Any], bytes]]] = {
    ValueClass.LONG: (PayloadReader.i64, lambda value: payload.i64(int(value))),
    ValueClass.INTEGER: (PayloadReader.i32, lambda value: payload.i32(int(value))),
    ValueClass.DOUBLE: (PayloadReader.f64, payload.f64),
    ValueClass.FLOAT: (PayloadReader.f32, payload.f32),
    ValueClass.BOOLEAN: (PayloadReader.boolean, lambda value: bytes((bool(value),))),
    ValueClass.BINARY: (PayloadReader.blob, payload.blob),
    ValueClass.STRING: (PayloadReader.blob, payload.blob),
}


def encode_scalar(scalar: Scalar) -> bytes:
    _, encode = _FORMS[scalar.value_class]
    return scalar.value_class.to_bytes() + encode(scalar.value)


def encode_value(data_type: DataType, value: float | bool | bytes) -> bytes:
    return encode_scalar(Scalar(VALUE_CLASSES[data_type], value))


def read_scalar(reader: PayloadReader) -> Scalar:
    value_class = reader.ordinal(ValueClass, reader.u8())
    read, _ = _FORMS[value_class]
    return Scalar(value_class, read(reader))
