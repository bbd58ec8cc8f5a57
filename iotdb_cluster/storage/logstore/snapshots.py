"""The snapshot file of the meta group, always replaced as a whole."""

import struct
import threading
import zlib
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.paths import TEMPORARY_SUFFIX
from iotdb_cluster.types.damage import may_exist, read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.formats import release_too_old
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import EntryId

FORMAT_VERSION = 1
META_SNAPSHOT_FILE = "raft/meta-snapshot"
_MAGIC = b"METASNAP"
_HEADER = struct.Struct(">8sIqqQI")
_STEP_BYTES = MIB


@dataclass(frozen=True, slots=True)
class StoredSnapshot:
    """State of the meta group up to `last`."""

    last: EntryId
    data: bytes


class MetaSnapshotFile:
    """The file with the newest snapshot of the meta group.

    The snapshot is durable when `save` returns. Only then may the log drop its entries.
    """

    def __init__(self, disk: Disk, path: str = META_SNAPSHOT_FILE) -> None:
        self._disk = disk
        self._path = path
        self._must_exist = False
        self._lock = threading.Lock()
        self._saved_index = 0

    def save(self, last: EntryId, *parts: bytes) -> None:
        """Replace the file, unless a newer snapshot was saved meanwhile. Any thread may call this method."""
        size_bytes = sum(map(len, parts))
        fields = _HEADER.pack(_MAGIC, FORMAT_VERSION, last.term, last.index, size_bytes, 0)[:-4]
        checksum = zlib.crc32(fields)
        for part in parts:
            checksum = zlib.crc32(part, checksum)
        content = (fields, checksum.to_bytes(4, "big"), *parts)
        with self._lock:
            if last.index < self._saved_index:
                return
            if size_bytes <= _STEP_BYTES:
                self._disk.write_durably(self._path, b"".join(content))
            else:
                self._write_in_steps(content)
            self._saved_index = last.index
            self._must_exist = True

    def _write_in_steps(self, parts: Sequence[bytes]) -> None:
        """Replace the file like `write_durably`, but sync often, because a sync of the log may wait for each."""
        beside = self._path + TEMPORARY_SUFFIX
        with closing(self._disk.append(beside, truncate_to=0)) as file:
            step = bytearray()
            for part in parts:
                step += part
                if len(step) >= _STEP_BYTES:
                    file.write_durably(step)
                    step = bytearray()
            file.write(step)
            file.sync()
        self._disk.rename(beside, self._path)

    def load(self) -> StoredSnapshot | None:
        if not may_exist(self._disk, self._path):
            return None
        self._must_exist = True
        return self._decode(read_stored(self._disk, self._path))

    def verify(self) -> None:
        """Raise `Corruption` if the file has been damaged or removed since it was loaded or saved.

        Any thread may call this method.
        """
        if self._must_exist:
            self._decode(read_stored(self._disk, self._path, uncached=True))

    def _decode(self, content: bytes) -> StoredSnapshot:
        if len(content) < _HEADER.size:
            raise Corruption(self._path, len(content), "the snapshot's header is cut off")
        magic, version, term, index, length, checksum = _HEADER.unpack_from(content)
        if magic != _MAGIC:
            raise Corruption(self._path, 0, "this is not a snapshot of the meta group")
        data = content[_HEADER.size :]
        if checksum != zlib.crc32(data, zlib.crc32(content[: _HEADER.size - 4])):
            raise Corruption(self._path, 0, "the snapshot's checksum is wrong")
        if length != len(data):
            raise Corruption(self._path, len(content), f"the snapshot has {len(data)} bytes of {length}")
        if version != FORMAT_VERSION:
            raise release_too_old(f"{self._path} has version {version}")
        return StoredSnapshot(EntryId(term, index), data)
