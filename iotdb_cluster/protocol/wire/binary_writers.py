"""Writes the strict binary protocol."""

import struct
from collections.abc import Callable, Sequence
from functools import cache, lru_cache
from operator import attrgetter
from typing import Any

from iotdb_cluster.protocol.wire.binary_walk import FIXED, LENGTH, LIST_HEAD, MAP_HEAD, VERSION, field_head
from iotdb_cluster.protocol.wire.idl import FieldType, Kind, Struct

Put = Callable[[bytes], None]
Writer = Callable[[Any, Put], None]
"""A function that passes the bytes of a value, part by part, to its second argument.

Values are not checked. One that the IDL does not allow is a bug of ours, and Python raises some error.
"""


def write_head(kind: int, method: str, seqid: int) -> bytes:
    """Encode the header of a message."""
    name = method.encode()
    return b"%b%c%b%b%b" % (VERSION, kind, LENGTH.pack(len(name)), name, LENGTH.pack(seqid))


@cache
def writer_of(of: Struct, *, of_tuple: bool = False) -> Writer:
    """Return the writer of a struct, or of a tuple of its values in the order of their ids."""
    fields = [
        (at if of_tuple else field.name, field_head(field), field.required, _writer(field.type))
        for at, field in enumerate(of.fields)
    ]

    def write(value: Any, put: Put) -> None:
        values = value if of_tuple else value.__dict__
        for key, head, required, write_value in fields:
            if (each := values[key]) is not None or required:
                put(head)
                write_value(each, put)
        put(b"\0")

    return write


def _writer(type: FieldType) -> Writer:
    match type.kind:
        case Kind.STRING:
            return _write_binary if type.is_binary else _write_text
        case Kind.STRUCT if type.struct is not None:
            return _node_writer(type.struct) if type.struct.name == "Node" else writer_of(type.struct)
        case Kind.LIST:
            return _list_writer(*type.inner)
        case Kind.MAP:
            return _map_writer(*type.inner)
    pack = struct.Struct(f">{FIXED[type.kind]}").pack
    return lambda value, put: put(pack(value))


def _node_writer(of: Struct) -> Writer:
    """Return a writer that encodes each node only once. Every call to a data group names the group by a node."""
    write_struct = writer_of(of)

    @lru_cache(1_024)
    def encoded(*values: object) -> bytes:
        parts: list[bytes] = []
        write_struct(of.make(*values), parts.append)
        return b"".join(parts)

    values_of = attrgetter(*[field.name for field in of.fields])
    return lambda node, put: put(encoded(*values_of(node)))


def _write_binary(value: bytes, put: Put) -> None:
    put(LENGTH.pack(len(value)))
    put(value)


def _write_text(value: str, put: Put) -> None:
    data = value.encode()
    put(LENGTH.pack(len(data)) + data)


_FEW = 32


def _list_writer(element: FieldType) -> Writer:
    write_item, kind, code = _writer(element), element.kind, FIXED.get(element.kind)
    pack_length = LENGTH.pack

    def write(items: Sequence[Any], put: Put) -> None:
        put(LIST_HEAD.pack(kind, len(items)))
        if code is not None:
            put(struct.pack(f">{len(items)}{code}", *items))
        elif write_item is _write_text:
            put(b"".join([pack_length(len(data)) + data for data in map(str.encode, items)]))
        elif len(items) > _FEW and len(distinct := {id(item): item for item in items}) <= _FEW:
            # A response has a status for each row, but only a few different ones.
            pieces: dict[int, list[bytes]] = {key: [] for key in distinct}
            for key, item in distinct.items():
                write_item(item, pieces[key].append)
            encoded = {key: b"".join(each) for key, each in pieces.items()}
            put(b"".join([encoded[id(item)] for item in items]))
        else:
            for item in items:
                write_item(item, put)

    return write


def _map_writer(key: FieldType, value: FieldType) -> Writer:
    write_key, write_value = _writer(key), _writer(value)

    def write(pairs: dict[Any, Any], put: Put) -> None:
        put(MAP_HEAD.pack(key.kind, value.kind, len(pairs)))
        for name, item in pairs.items():
            write_key(name, put)
            write_value(item, put)

    return write
