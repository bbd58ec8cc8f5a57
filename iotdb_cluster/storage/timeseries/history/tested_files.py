"""Records which data files this node has decoded and checked in full (docs/internals/storage.md, "Usable files")."""

import hashlib
import json
from collections.abc import Iterable, Mapping

import pyarrow as pa

from iotdb_cluster.storage.timeseries.history.checksum_cache import ChecksumCache
from iotdb_cluster.storage.timeseries.history.periods import KEY_BYTES
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.periods import Checksum


class TestedFiles:
    """The set of data files whose rows and statistics this node has decoded and checked in full.

    The same decoder gets the same rows from the same bytes, so a later check of these files compares only their CRCs.

    A record is a key in the cache of checksums. Its value is the checksum of the file's points if this node has proved
    the file, and is otherwise empty. A lost record costs only another test.
    """

    def __init__(self, cache: ChecksumCache) -> None:
        self._cache = cache

    def __contains__(self, file: DataFile) -> bool:
        return self._cache.get(record_key(file)) is not None

    def add(self, files: Iterable[DataFile]) -> None:
        """Record files that this node has decoded and checked in full. A check by another node does not count."""
        for file in files:
            self._cache.put(record_key(file), Checksum())

    def add_proved(self, checksums: Mapping[DataFile, Checksum]) -> None:
        """Record the new files of a job, each with the checksum that its proof has computed from its rows."""
        for file, checksum in checksums.items():
            self._cache.put(record_key(file), checksum)

    def proved_checksum(self, file: DataFile) -> Checksum | None:
        """Return the checksum of all points that a file stores, if a job of this node has written and proved it."""
        checksum = self._cache.get(record_key(file))
        return checksum if checksum is not None and checksum.points else None


def record_key(file: DataFile) -> bytes:
    """Return the cache key that records a file as checked in full.

    It is a digest of all that the check depends on: the decoder, the bytes, and what the catalog says about them.

    The same cache has the checksums of periods. None has such a key, so a checksum from another replica cannot pass for
    a record.

    The key does not name the test itself. A release that makes the test stricter must add something to the key,
    because the files that have passed the earlier test would otherwise never meet the new one.
    """
    content = [file.digest.hex(), file.block_checks, file.rows, file.min_time, file.max_time, file.series]
    text = json.dumps([pa.__version__, *content])
    return hashlib.blake2b(text.encode(), digest_size=KEY_BYTES, person=b"tested file").digest()
