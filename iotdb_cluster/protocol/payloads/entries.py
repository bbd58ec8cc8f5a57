"""Log entries as the interface carries them.

`u8 logType | i64 previousIndex | i64 previousTerm | i64 index | i64 term`, then the body.
"""

import struct
from collections.abc import Sequence

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, read_all, text
from iotdb_cluster.types.entries import CloseFile, Entry, EntryKind
from iotdb_cluster.types.identity import EntryId

HEADER = struct.Struct(">Bqqqq")
_KINDS = frozenset(int(kind) for kind in EntryKind)


def _header(data: bytes) -> tuple[int, int, int, int, int]:
    if len(data) < HEADER.size:
        raise MalformedInput(f"a log entry of {len(data)} bytes")
    header: tuple[int, int, int, int, int] = HEADER.unpack_from(data)
    if header[0] not in _KINDS:
        raise MalformedInput(f"unknown log type {header[0]}")
    return header


def encode_chain(prev: EntryId, entries: Sequence[Entry]) -> list[bytes]:
    """Encode the entries of an append, which follow `prev`."""
    befores: list[EntryId | Entry] = [prev, *entries]
    return [
        HEADER.pack(entry.kind, before.index, before.term, entry.index, entry.term) + entry.body
        for before, entry in zip(befores, entries, strict=False)
    ]


def decode_chain(entries: Sequence[bytes]) -> tuple[EntryId, tuple[Entry, ...]]:
    """Decode the entries of an append, and return the id of the entry before them together with the entries.

    Raise `MalformedInput` unless each follows the one before it: an append is accepted or refused as a whole.
    """
    if not entries:
        raise MalformedInput("an append without entries")
    _, first_index, first_term, _, _ = _header(entries[0])
    if first_index < 0 or first_term < 0:
        raise MalformedInput(f"entries after index {first_index} of term {first_term}")
    before_index, before_term = first_index, first_term
    chain = []
    for data in entries:
        kind, prev_index, prev_term, index, term = _header(data)
        if prev_index != before_index or prev_term != before_term or index != prev_index + 1 or term < prev_term:
            raise MalformedInput(
                f"no chain: entry {index} of term {term} names {prev_index} of term {prev_term} as the one before it, "
                f"which is {before_index} of term {before_term}"
            )
        chain.append(Entry(term, index, kind, data[HEADER.size :]))
        before_index, before_term = index, term
    return EntryId(first_term, first_index), tuple(chain)


def encode_close_file(body: CloseFile) -> bytes:
    return text(body.database) + bytes((body.is_sequence,))


def decode_close_file(data: bytes) -> CloseFile:
    return read_all(read_close_file, "CLOSE_FILE", data)


def read_close_file(reader: PayloadReader) -> CloseFile:
    return CloseFile(reader.text(), reader.boolean())
