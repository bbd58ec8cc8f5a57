"""Keeps the checksums of a store's periods in a file, so that a start need not read the history again.

A *period* is a set of data files whose time ranges overlap.

Layout: records of 36 bytes, little-endian: the key of a period (`Period.key`), u64 points, u64 sum, and the CRC-32 of
these 32 bytes. Another kind of checksum would come with other keys, so the file needs no version.

The file is only a cache. A key names all that its checksum depends on, so a record can never be outdated. One that is
lost or damaged is computed again. `tested_files.py` keeps its records here, too.
"""

import struct
import zlib
from collections.abc import Collection, Iterator, Mapping
from threading import Lock

import structlog

from iotdb_cluster.errors import Corruption, StorageFailure
from iotdb_cluster.storage.timeseries.history.periods import KEY_BYTES
from iotdb_cluster.storage.timeseries.jobs.leftovers import CHECKSUMS_FILE
from iotdb_cluster.types.damage import may_exist, read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.periods import Checksum

log = structlog.get_logger()

_BODY = struct.Struct(f"<{KEY_BYTES}sQQ")
_CRC = struct.Struct("<I")
RECORD_BYTES = _BODY.size + _CRC.size


class ChecksumCache:
    """The saved checksums of one store's periods (sets of overlapping data files), by `Period.key`.

    Any thread may call it, but not in a turn, because the first use reads the file.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._path = f"{directory}/{CHECKSUMS_FILE}"
        self._lock = Lock()
        self._checksums: dict[bytes, Checksum] | None = None
        self._unsaved: dict[bytes, Checksum] = {}
        self._can_append = False
        """False if the file is missing or damaged, or has many records that are no longer needed."""
        self._is_closed = False

    def __len__(self) -> int:
        with self._lock:
            return len(self._loaded())

    def get(self, key: bytes) -> Checksum | None:
        with self._lock:
            return self._loaded().get(key)

    def put(self, key: bytes, checksum: Checksum) -> None:
        """Remember a checksum. It reaches the file with the next `save`."""
        with self._lock:
            if self._loaded().get(key) != checksum:
                self._loaded()[key] = checksum
                self._unsaved[key] = checksum

    def keep_only(self, keys: Collection[bytes]) -> None:
        """Forget all checksums except those with these keys. The next `save` that writes replaces the whole file."""
        with self._lock:
            self._checksums = {key: checksum for key, checksum in self._loaded().items() if key in keys}
            self._unsaved = dict(self._checksums)
            self._can_append = False

    def save(self, spare_bytes: float) -> None:
        """Write the new checksums, unless that needs more than `spare_bytes`. Then they wait for the next call.

        They also wait if the write fails, which is only logged. Nothing is written once the cache is closed.
        """
        with self._lock:
            if self._is_closed or not self._unsaved:
                return
            data = _encoded(self._unsaved if self._can_append else self._loaded())
            if len(data) > spare_bytes:
                return
            try:
                self._write(data)
            except StorageFailure as failure:
                # No point depends on this file. If the disk is broken, the next write of the log stops the node.
                log.warning("checksums_not_saved", path=self._path, reason=str(failure))
                self._can_append = False
                return
            self._unsaved = {}
            self._can_append = True

    def close(self) -> None:
        """Stop writing the file. A later write would create the directory of a dropped replica again."""
        with self._lock:
            self._is_closed = True

    def _write(self, data: bytes) -> None:
        if not self._can_append:
            self._disk.write_durably(self._path, data)
            return
        file = self._disk.append(self._path)
        try:
            file.write(data)
            file.sync()
        finally:
            file.close()

    def _loaded(self) -> dict[bytes, Checksum]:
        if self._checksums is None:
            try:
                data = read_stored(self._disk, self._path) if may_exist(self._disk, self._path) else b""
            except Corruption:
                data = b""
            records = list(_decoded(data))
            self._checksums = dict(records)
            self._can_append = 0 < len(data) == len(records) * RECORD_BYTES
        return self._checksums


def _encoded(checksums: Mapping[bytes, Checksum]) -> bytes:
    bodies = (_BODY.pack(key, checksum.points, checksum.total) for key, checksum in sorted(checksums.items()))
    return b"".join(body + _CRC.pack(zlib.crc32(body)) for body in bodies)


def _decoded(data: bytes) -> Iterator[tuple[bytes, Checksum]]:
    for start in range(0, len(data) - RECORD_BYTES + 1, RECORD_BYTES):
        body = data[start : start + _BODY.size]
        if _CRC.unpack_from(data, start + _BODY.size) == (zlib.crc32(body),):
            key, points, total = _BODY.unpack(body)
            yield key, Checksum(points, total)
