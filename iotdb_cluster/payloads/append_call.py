"""Encodes the arguments of `appendEntries` directly from log entries.

This copies each body only once. For 32 entries of 200 bytes it takes 7 microseconds, encoding the structs takes 25.
"""

import struct
from collections.abc import Iterable
from typing import Any

from iotdb_cluster.payloads.entries import HEADER
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.wire.binary_walk import STOP
from iotdb_cluster.wire.binary_writers import writer_of
from iotdb_cluster.wire.codec import EncodedArguments
from iotdb_cluster.wire.idl import STRUCTS, Kind

_BEGIN = struct.Struct(">bh bhq bhBi")
_ENTRY = struct.Struct(">iBqqqq")
_HEADER_FIELD = struct.pack(">bh", Kind.STRUCT, 3)
_END = bytes((STOP, STOP))
_write_node = writer_of(STRUCTS["Node"])


def append_arguments(term: int, prev: EntryId, entries: Iterable[Entry], header: Any) -> EncodedArguments:
    """`entries` follow `prev`. `header` is a struct `Node`, or None for the meta group."""
    parts = [b""]
    before_index, before_term = prev.index, prev.term
    for entry in entries:
        index, entry_term, body = entry.index, entry.term, entry.body
        parts += (
            _ENTRY.pack(HEADER.size + len(body), entry.kind, before_index, before_term, index, entry_term),
            body,
        )
        before_index, before_term = index, entry_term
    count = len(parts) // 2
    parts[0] = _BEGIN.pack(Kind.STRUCT, 1, Kind.I64, 1, term, Kind.LIST, 2, Kind.STRING, count)
    if header is not None:
        parts.append(_HEADER_FIELD)
        _write_node(header, parts.append)
    parts.append(_END)
    return EncodedArguments(parts)
