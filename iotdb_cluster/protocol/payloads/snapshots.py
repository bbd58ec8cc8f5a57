"""Snapshots of the meta group, of a data group, and of one slot's files."""

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads import entries
from iotdb_cluster.protocol.payloads.nodes import LEAST_BYTES as LEAST_NODE_BYTES
from iotdb_cluster.protocol.payloads.nodes import encode_node, read_node
from iotdb_cluster.protocol.payloads.plans import encode_path_times, read_path_times, read_plan
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i32, i64, text
from iotdb_cluster.protocol.payloads.schemas import encode_schemas, read_schemas
from iotdb_cluster.types.entries import EntryKind
from iotdb_cluster.types.snapshots import DataSnapshot, FileSnapshot, MetaSnapshot, RemoteFile

_LEAST_FILE_BYTES = LEAST_NODE_BYTES + 21


def encode_meta_snapshot(snapshot: MetaSnapshot) -> bytes:
    """Encode a snapshot as `i32 n | logEntry[n] | i32 g | str[g] storageGroups`, then the extension."""
    return each(snapshot.entries, bytes) + each(snapshot.databases, text) + snapshot.extension


def decode_meta_snapshot(data: bytes) -> MetaSnapshot:
    reader = PayloadReader(data, "meta snapshot")
    found = reader.each(lambda: _read_entry(reader), entries.HEADER.size)
    groups = reader.each(reader.text, 4)
    return MetaSnapshot(found, groups, reader.rest())


def encode_data_snapshot(snapshot: DataSnapshot) -> bytes:
    """Encode a snapshot of a data group.

    The layout is `i32 s | s x (i32 slot | fileSnapshot) | i64 lastLogIndex | i64 lastLogTerm`, then the extension.
    """
    slots = each(snapshot.slots, lambda pair: i32(pair[0]) + encode_file_snapshot(pair[1]))
    return slots + i64(snapshot.last_index) + i64(snapshot.last_term) + snapshot.extension


def decode_data_snapshot(data: bytes) -> DataSnapshot:
    reader = PayloadReader(data, "data snapshot")
    slots = reader.each(lambda: (reader.i32(), read_file_snapshot(reader)), 12)
    return DataSnapshot(slots, reader.i64(), reader.i64(), reader.rest())


def encode_file_snapshot(snapshot: FileSnapshot) -> bytes:
    """Encode the snapshot of one slot as `i32 n | schema[n] | i32 f | remoteFile[f]`."""
    return encode_schemas(snapshot.schemas) + each(snapshot.files, encode_remote_file)


def encode_remote_file(file: RemoteFile) -> bytes:
    times = encode_path_times(file.start_times) + encode_path_times(file.end_times)
    versions = bytes((file.with_modification,)) + each(file.historical_versions, i64)
    return encode_node(file.source) + blob(file.md5) + text(file.path) + times + versions


def _read_entry(reader: PayloadReader) -> bytes:
    """Read the bytes of a log entry. Only decoding its body shows where it ends."""
    start = reader.at
    kind = reader.u8()
    reader.take(entries.HEADER.size - 1)
    match kind:
        case EntryKind.ADD_NODE | EntryKind.REMOVE_NODE:
            read_node(reader)
        case EntryKind.PHYSICAL_PLAN:
            read_plan(reader)
        case EntryKind.CLOSE_FILE:
            entries.read_close_file(reader)
        case EntryKind.EMPTY_CONTENT:
            pass
        case _:
            raise MalformedInput(f"{reader.what}: log type {kind} is not allowed here")
    return reader.data[start : reader.at]


def read_file_snapshot(reader: PayloadReader) -> FileSnapshot:
    schemas = read_schemas(reader)
    return FileSnapshot(schemas, reader.each(lambda: read_remote_file(reader), _LEAST_FILE_BYTES))


def read_remote_file(reader: PayloadReader) -> RemoteFile:
    return RemoteFile(
        source=read_node(reader),
        md5=reader.blob(),
        path=reader.text(),
        start_times=read_path_times(reader),
        end_times=read_path_times(reader),
        with_modification=reader.boolean(),
        historical_versions=reader.i64s(reader.count(8)),
    )
