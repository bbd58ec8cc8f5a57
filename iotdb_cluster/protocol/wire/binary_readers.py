"""Fast readers of the strict binary protocol.

They read structs as all generated clients write them: fields in the order of their ids, required ones present, none
unknown. For anything else, and for maps, they raise one of `GAVE_UP`. Then `BinaryWalk` reads the message again, and
either accepts it or reports the mistake. Only a list whose size is negative or exceeds the message's budget of elements
raises `MalformedInput` at once.
"""

import struct
from collections.abc import Callable
from functools import cache
from typing import Any

from iotdb_cluster.protocol.wire.binary_walk import FIXED, FIXED_BYTES, LENGTH, LIST_HEAD, STOP, VERSION, field_head
from iotdb_cluster.protocol.wire.idl import FieldType, Kind, Struct
from iotdb_cluster.protocol.wire.walk import Budget

_HEAD = struct.Struct(">3sBI")

_REPEATED_STRUCTS = frozenset({"Node", "TSStatus"})
"""The structs that are the same in most calls: the header of a data group, and the status of a success.

Equal ones may be decoded to the same object, so nobody may change such an object.
"""
_REMEMBERED_MAX_BYTES = 128

Reader = Callable[[bytes, int, Budget], tuple[Any, int]]
"""A function that reads a value at an offset, and returns the value and the offset after it."""


class NotCanonical(Exception):
    """A fast reader gives up, for example because the bytes differ from what generated clients write.

    The readers that services register with `Codec.try_reader_first` raise it, too. `Codec` then uses a slower reader.
    """


GAVE_UP = (NotCanonical, struct.error, IndexError, UnicodeDecodeError)


def read_head(data: bytes) -> tuple[int, str, int, int]:
    """Read the kind, method and sequence number of a message, and return them with the offset after them.

    Raises one of `GAVE_UP`.
    """
    version, kind, length = _HEAD.unpack_from(data)
    if version != VERSION:
        raise NotCanonical
    at = _HEAD.size + length
    (seqid,) = LENGTH.unpack_from(data, at)
    return kind, data[_HEAD.size : at].decode(), seqid, at + 4


def read_strings(data: bytes, at: int, count: int, longest: int) -> tuple[list[bytes], int]:
    """Read strings of at most `longest` bytes, and return the offset after them. Raises one of `GAVE_UP`."""
    found = []
    for _ in range(count):
        (length,) = LENGTH.unpack_from(data, at)
        begin = at + 4
        at = begin + length
        if not 0 <= length <= longest:
            raise NotCanonical
        found.append(data[begin:at])
    if at > len(data):
        raise NotCanonical
    return found, at


@cache
def reader_of(of: Struct, string_bytes: int) -> Reader:
    """Return the reader of a struct whose strings have at most `string_bytes`."""
    fields = [(field_head(field), field.required, _reader(field.type, string_bytes)) for field in of.fields]

    def read(data: bytes, at: int, budget: Budget) -> tuple[Any, int]:
        values = []
        for head, required, read_value in fields:
            value = None
            if data[at : at + 3] == head:
                value, at = read_value(data, at + 3, budget)
            elif required:
                raise NotCanonical
            values.append(value)
        if data[at] != STOP:
            raise NotCanonical
        return of.make(*values), at + 1

    return read


def _reader(type: FieldType, string_bytes: int) -> Reader:
    match type.kind:
        case Kind.STRING:
            return _string_reader(type.is_binary, string_bytes)
        case Kind.STRUCT if type.struct is not None:
            read_struct = reader_of(type.struct, string_bytes)
            return _remembering(read_struct) if type.struct.name in _REPEATED_STRUCTS else read_struct
        case Kind.LIST:
            return _list_reader(type.inner[0], string_bytes)
        case Kind.MAP:
            return _give_up  # Only logins, tags and snapshots have maps.
        case Kind.BOOL:
            return lambda data, at, budget: (data[at] == 1, at + 1)
    unpack, width, allowed = struct.Struct(f">{FIXED[type.kind]}").unpack_from, FIXED_BYTES[type.kind], type.enum_values

    def read(data: bytes, at: int, budget: Budget) -> tuple[Any, int]:
        (number,) = unpack(data, at)
        if allowed is not None and number not in allowed:
            raise NotCanonical
        return number, at + width

    return read


def _remembering(read_struct: Reader) -> Reader:
    """Return a reader that gives its last result again if the same bytes come again. Any thread may use it."""
    last: tuple[bytes, Any] | None = None

    def read(data: bytes, at: int, budget: Budget) -> tuple[Any, int]:
        nonlocal last
        if (known := last) is not None and data.startswith(known[0], at):
            return known[1], at + len(known[0])
        value, end = read_struct(data, at, budget)
        if end - at <= _REMEMBERED_MAX_BYTES:
            last = data[at:end], value
        return value, end

    return read


def _string_reader(is_binary: bool, string_bytes: int) -> Reader:
    def read(data: bytes, at: int, budget: Budget) -> tuple[bytes | str, int]:
        (length,) = LENGTH.unpack_from(data, at)
        end = at + 4 + length
        if length < 0 or end > len(data) or (length > string_bytes and not is_binary):
            raise NotCanonical
        return data[at + 4 : end] if is_binary else data[at + 4 : end].decode(), end

    return read


def _list_reader(element: FieldType, string_bytes: int) -> Reader:
    read_item, wanted = _reader(element, string_bytes), element.kind
    is_string, code = wanted is Kind.STRING, None if wanted is Kind.BOOL else FIXED.get(wanted)

    def read(data: bytes, at: int, budget: Budget) -> tuple[list[Any], int]:
        kind, count = LIST_HEAD.unpack_from(data, at)
        budget.spend(count)
        at += LIST_HEAD.size
        if count and kind != wanted:
            raise NotCanonical
        if is_string:
            strings, at = read_strings(data, at, count, len(data) if element.is_binary else string_bytes)
            return strings if element.is_binary else list(map(bytes.decode, strings)), at
        if code is not None:
            return list(struct.unpack_from(f">{count}{code}", data, at)), at + count * FIXED_BYTES[wanted]
        items = []
        for _ in range(count):
            item, at = read_item(data, at, budget)
            items.append(item)
        return items, at

    return read


def _give_up(data: bytes, at: int, budget: Budget) -> tuple[Any, int]:
    raise NotCanonical
