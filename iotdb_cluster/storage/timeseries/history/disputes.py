"""The times at which a replica differs from another one (docs/internals/storage.md, "Replicas that differ").

Layout of the file: the CRC-32 of the rest as u32, little-endian, then JSON with `[first, last]` pairs by database.
It exists only while there is a dispute.
"""

import json
import zlib
from collections.abc import Iterable, Mapping
from threading import Lock

import structlog

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.timeseries.jobs.leftovers import DISPUTES_FILE
from iotdb_cluster.storage.timeseries.parquet.manifest import decoding_json, whole_number
from iotdb_cluster.types.backlog import Span, joined
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.disk import Disk

log = structlog.get_logger()

_CRC_BYTES = 4

Spans = tuple[Span, ...]


class Disputes:
    """A copy keeps the files of these times aside before it replaces them. They outlast merges and restarts.

    Thread-safe, but not for the runtime's thread, because it reads and writes its file.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._path = f"{directory}/{DISPUTES_FILE}"
        self._lock = Lock()
        self._spans: Mapping[str, Spans] | None = None
        """It is replaced as a whole, so that callers may keep it."""
        self._is_closed = False

    def by_database(self) -> Mapping[str, Spans]:
        with self._lock:
            return self._loaded()

    def add(self, database: str, spans: Iterable[Span]) -> None:
        """The times are durable when this returns. Many spans are joined, so they may cover more."""
        with self._lock:
            before = self._loaded()
            self._replace({**before, database: joined([*before.get(database, ()), *spans])})

    def end(self, database: str, seen: Spans) -> None:
        """End the dispute that `by_database` gave before a comparison, unless `add` has renewed it since."""
        with self._lock:
            before = self._loaded()
            if before.get(database) is seen:
                self._replace({path: spans for path, spans in before.items() if path != database})

    def close(self) -> None:
        """Write no more. A later write would create the directory of a dropped replica again."""
        with self._lock:
            self._is_closed = True

    def _replace(self, spans: Mapping[str, Spans]) -> None:
        if spans != self._spans and not self._is_closed:
            if spans:
                self._disk.write_durably(self._path, _encoded(spans))
            else:
                self._disk.remove(self._path)
        self._spans = spans

    def _loaded(self) -> Mapping[str, Spans]:
        if self._spans is None:
            try:
                self._spans = _decoded(read_stored(self._disk, self._path)) if self._disk.exists(self._path) else {}
            except (Corruption, MalformedInput) as damage:
                # The next comparison of either replica notes these times again.
                log.warning("disputes_damaged", path=self._path, reason=str(damage))
                self._spans = {}
        return self._spans


def _encoded(spans: Mapping[str, Spans]) -> bytes:
    listed = {database: [[span.first, span.last] for span in own] for database, own in spans.items()}
    body = json.dumps(listed, sort_keys=True).encode("ascii")
    return _crc_of(body) + body


def _decoded(data: bytes) -> dict[str, Spans]:
    body = data[_CRC_BYTES:]
    if data[:_CRC_BYTES] != _crc_of(body):
        raise MalformedInput("the checksum is wrong")
    with decoding_json(_CRC_BYTES):
        return {
            database: joined(Span(whole_number(first), whole_number(last)) for first, last in listed)
            for database, listed in dict(json.loads(body)).items()
        }


def _crc_of(body: bytes) -> bytes:
    return zlib.crc32(body).to_bytes(_CRC_BYTES, "little")
