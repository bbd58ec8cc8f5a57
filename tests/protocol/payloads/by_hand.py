"""Encoders and decoders that only tests need."""

from functools import partial

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.entries import HEADER
from iotdb_cluster.protocol.payloads.nodes import read_node
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.protocol.payloads.scalars import read_scalar
from iotdb_cluster.protocol.payloads.schemas import read_schema
from iotdb_cluster.protocol.payloads.snapshots import read_file_snapshot, read_remote_file
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.identity import EntryId

decode_node = partial(read_all, read_node, "node")
decode_scalar = partial(read_all, read_scalar, "scalar")
decode_schema = partial(read_all, read_schema, "schema")
decode_remote_file = partial(read_all, read_remote_file, "remote file")
decode_file_snapshot = partial(read_all, read_file_snapshot, "file snapshot")


def encode_entry(entry: Entry, prev: EntryId) -> bytes:
    """An entry with the id of the one before it."""
    return HEADER.pack(entry.kind, prev.index, prev.term, entry.index, entry.term) + entry.body


def decode_entry(data: bytes) -> tuple[EntryId, Entry]:
    if len(data) < HEADER.size or data[0] not in frozenset(EntryKind):
        raise MalformedInput("entry: no header, or an unknown kind")
    kind, prev_index, prev_term, index, term = HEADER.unpack_from(data)
    return EntryId(prev_term, prev_index), Entry(term, index, kind, data[HEADER.size :])
