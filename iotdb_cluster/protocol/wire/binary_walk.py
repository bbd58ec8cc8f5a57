"""Reads any message of the binary protocol, and reports exactly what is wrong with it.

The `binary_readers` are faster, but read only what generated clients write.
"""

import struct

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.wire.header import OLD_HEADER_START, Header, Protocol, kind_of_message
from iotdb_cluster.protocol.wire.idl import Field, Kind
from iotdb_cluster.protocol.wire.walk import METHOD_NAME_BYTES, Walk

STOP = 0
VERSION = b"\x80\x01\x00"

FIXED = {Kind.BOOL: "B", Kind.BYTE: "b", Kind.I16: "h", Kind.I32: "i", Kind.I64: "q", Kind.DOUBLE: "d"}
"""Types of fixed width, with their `struct` codes."""

FIXED_BYTES = {kind: struct.calcsize(f">{code}") for kind, code in FIXED.items()}
LEAST_BYTES = FIXED_BYTES | {Kind.STRING: 4, Kind.STRUCT: 1, Kind.MAP: 6, Kind.SET: 5, Kind.LIST: 5}

KINDS = {int(kind): kind for kind in Kind}
LENGTH, LIST_HEAD, MAP_HEAD = struct.Struct(">i"), struct.Struct(">Bi"), struct.Struct(">BBi")


def field_head(field: Field) -> bytes:
    return struct.pack(">bh", field.type.kind, field.id)


class BinaryWalk(Walk):
    """A reader for the binary protocol, in which numbers are big-endian, and sizes and lengths are i32."""

    least_bytes = LEAST_BYTES
    fixed_bytes = FIXED_BYTES
    kinds = KINDS
    double = struct.Struct(">d")

    def message_header(self) -> Header:
        version = self.take(3)
        if version == OLD_HEADER_START:
            self.at -= len(version)
            method = self.text(METHOD_NAME_BYTES)
            return Header(Protocol.BINARY, kind_of_message(self.byte()), method, self.integer(Kind.I32))
        if version != VERSION:
            raise MalformedInput(f"unknown version {version.hex()} of the binary protocol")
        kind = kind_of_message(self.byte())
        return Header(Protocol.BINARY, kind, self.text(METHOD_NAME_BYTES), self.integer(Kind.I32))

    def field_header(self, previous_id: int) -> tuple[Kind, int] | None:
        code = self.byte()
        return None if code == STOP else (self.kind_of(code), self.integer(Kind.I16))

    def elements_header(self, *, is_map: bool) -> tuple[list[Kind], int]:
        codes, count = self.take(1 + is_map), self.length()
        return list(map(self.kind_of, codes)) if count else [], count

    def integer(self, kind: Kind) -> int:
        return int.from_bytes(self.take(FIXED_BYTES[kind]), signed=True)

    def length(self) -> int:
        return int.from_bytes(self.take(4), signed=True)
