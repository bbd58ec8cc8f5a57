"""The compact protocol, which some foreign clients speak. Nodes speak the binary one among themselves.

Numbers are zigzag varints. A field header holds the distance to the previous field id and, for a bool, its value.
"""

import struct
from collections.abc import Sequence
from typing import Any

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.wire.header import Header, Protocol, kind_of_message
from iotdb_cluster.protocol.wire.idl import FieldType, Kind, Struct
from iotdb_cluster.protocol.wire.walk import METHOD_NAME_BYTES, Walk

VERSION = 1
VERSION_BITS = 5
TRUE, FALSE = 1, 2

CODES = {
    Kind.BOOL: TRUE,
    Kind.BYTE: 3,
    Kind.I16: 4,
    Kind.I32: 5,
    Kind.I64: 6,
    Kind.DOUBLE: 7,
    Kind.STRING: 8,
    Kind.LIST: 9,
    Kind.SET: 10,
    Kind.MAP: 11,
    Kind.STRUCT: 12,
    Kind.UUID: 13,
}
KINDS = {code: kind for kind, code in CODES.items()} | {FALSE: Kind.BOOL}
BITS = {Kind.BYTE: 8, Kind.I16: 16, Kind.I32: 32, Kind.I64: 64}
LONG_LIST = 15
"""The size in a list header if the real size follows as a varint."""

FIXED_BYTES = {Kind.BOOL: 1, Kind.BYTE: 1, Kind.DOUBLE: 8}
LEAST_BYTES = dict.fromkeys(CODES, 1) | {Kind.DOUBLE: 8}

_DOUBLE = struct.Struct("<d")


class CompactWalk(Walk):
    """A reader for one message of the compact protocol."""

    least_bytes = LEAST_BYTES
    fixed_bytes = FIXED_BYTES
    kinds = KINDS
    double = _DOUBLE
    _bool_in_header: bool | None = None

    def message_header(self) -> Header:
        self.byte()  # the protocol, which the caller knows already
        code = self.byte()
        version = code & ((1 << VERSION_BITS) - 1)
        if version != VERSION:
            raise MalformedInput(f"version {version} of the compact protocol")
        kind = kind_of_message(code >> VERSION_BITS)
        seqid = self._varint(32)
        return Header(Protocol.COMPACT, kind, self.text(METHOD_NAME_BYTES), seqid - (1 << 32) if seqid >> 31 else seqid)

    def field_header(self, previous_id: int) -> tuple[Kind, int] | None:
        code = self.byte()
        if code == 0:
            return None
        kind = self.kind_of(code & 15)
        if kind == Kind.BOOL:
            self._bool_in_header = code & 15 == TRUE
        distance = code >> 4
        number = previous_id + distance if distance else self.integer(Kind.I16)
        if number >= 1 << 15:
            raise MalformedInput(f"field id {number}")
        return kind, number

    def elements_header(self, *, is_map: bool) -> tuple[list[Kind], int]:
        if is_map:
            count = self._varint(32)
            return list(map(self.kind_of, divmod(self.byte(), 16))) if count else [], count
        count, code = divmod(self.byte(), 16)
        count = self._varint(32) if count == LONG_LIST else count
        return [self.kind_of(code)] if count else [], count

    def integer(self, kind: Kind) -> int:
        if kind == Kind.BYTE:
            return int.from_bytes(self.take(1), signed=True)
        folded = self._varint(BITS[kind])
        return (folded >> 1) ^ -(folded & 1)

    def boolean(self) -> bool:
        if self._bool_in_header is None:
            return self.byte() == TRUE
        value, self._bool_in_header = self._bool_in_header, None
        return value

    def length(self) -> int:
        return self._varint(32)

    def _varint(self, bits: int) -> int:
        """Read an unsigned number of at most `bits` bits: seven in each byte, the lowest first."""
        value, at = 0, self.at
        for shift in range(0, bits, 7):
            byte = self.byte()
            value |= (byte & 127) << shift
            if byte < 128:
                if not value >> bits:
                    return value
                break
        raise MalformedInput(f"a number of more than {bits} bits at {at}")


def encode_message(kind: int, method: str, seqid: int, struct: Struct, values: Sequence[Any]) -> bytes:
    """Encode a message with the arguments or the result of a method. `values` follow the fields of `struct`."""
    out = bytearray((Protocol.COMPACT, VERSION | kind << VERSION_BITS))
    _write_varint(out, seqid & 0xFFFFFFFF)
    _write_bytes(out, method.encode())
    _write_struct(out, struct, values)
    return bytes(out)


def _write_varint(out: bytearray, number: int) -> None:
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    out.append(number)


def _write_integer(out: bytearray, number: int, bits: int) -> None:
    sign = number >> (bits - 1)
    if sign not in (0, -1):
        raise OverflowError(f"{number} does not fit into {bits} bits")
    _write_varint(out, (number << 1) ^ sign)


def _write_bytes(out: bytearray, data: bytes) -> None:
    _write_varint(out, len(data))
    out += data


def _write_struct(out: bytearray, struct: Struct, values: Sequence[Any]) -> None:
    previous_id = 0
    for field, value in zip(struct.fields, values, strict=True):
        if value is None and not field.required:
            continue
        is_bool = field.type.kind == Kind.BOOL
        code = (FALSE, TRUE)[value] if is_bool else CODES[field.type.kind]
        distance = field.id - previous_id
        if 0 < distance < 16:
            out.append(distance << 4 | code)
        else:
            out.append(code)
            _write_integer(out, field.id, 16)
        if not is_bool:
            write_value(out, field.type, value)
        previous_id = field.id
    out.append(0)


def write_value(out: bytearray, type: FieldType, value: Any) -> None:
    match type.kind:
        case Kind.BOOL:
            out.append((FALSE, TRUE)[value])
        case Kind.BYTE:
            out += value.to_bytes(signed=True)
        case Kind.DOUBLE:
            out += _DOUBLE.pack(value)
        case Kind.STRING:
            _write_bytes(out, value if type.is_binary else value.encode())
        case Kind.STRUCT if type.struct is not None:
            _write_struct(out, type.struct, [getattr(value, field.name) for field in type.struct.fields])
        case Kind.LIST:
            (element,) = type.inner
            out.append(min(len(value), LONG_LIST) << 4 | CODES[element.kind])
            if len(value) >= LONG_LIST:
                _write_varint(out, len(value))
            for item in value:
                write_value(out, element, item)
        case Kind.MAP:
            key_type, value_type = type.inner
            _write_varint(out, len(value))
            if value:
                out.append(CODES[key_type.kind] << 4 | CODES[value_type.kind])
            for key, item in value.items():
                write_value(out, key_type, key)
                write_value(out, value_type, item)
        case _:
            _write_integer(out, value, BITS[type.kind])
