"""The directory in which the fetched files of a copy wait for its install. It outlasts restarts and changes of source.

It has a directory for each database, as a store does. A file `from-NODE` for each source is a manifest with the files
that were wanted from it, and with their deletions. Whichever of them have arrived are candidates that a copy may keep,
like the store's own files. So a copy that goes on with another member keeps them, if the checksums agree.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from iotdb_cluster.cluster.transfer.pull import PART_SUFFIX, discard_if_damaged, pulled_bytes
from iotdb_cluster.errors import Corruption, MalformedInput, UnknownVersion
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, DataFile, Manifest
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.paths import ROOT

_SOURCE_PREFIX = "from-"

_OWN_NAME = "copy"
"""The name of the staging directory within its parent. Releases before 0.8 may have left other directories there."""


class StagingArea:
    """Holds the files fetched from other nodes until they are installed.

    It removes anything else that it finds in `parent`, and only one copy may use it at a time.
    """

    def __init__(self, disk: Disk, parent: str) -> None:
        self._disk = disk
        self._parent = parent
        self.directory = f"{parent}/{_OWN_NAME}"

    def path_of(self, file: DataFile) -> str:
        return f"{self.directory}/{file.directory_path}"

    def missing_bytes(self, files: Sequence[DataFile]) -> int:
        return sum(max(0, file.size - pulled_bytes(self._disk, self.path_of(file))) for file in files)

    def note_source(self, source: NodeId, manifest: Manifest, files: Sequence[DataFile]) -> None:
        """Record the files of a manifest that come from a source, before the first of them arrives."""
        wanted = set(files)
        databases = [
            DatabaseContent(database.path, files=tuple(file for file in database.files if file in wanted))
            for database in manifest.databases
        ]
        record = replace(manifest, databases=tuple(databases), context=b"")
        self._disk.write_durably(f"{self.directory}/{_SOURCE_PREFIX}{source}", record.encode())

    def from_other_sources(self, source: NodeId | None) -> Iterator[Manifest]:
        """Yield a manifest of the complete files from each source other than `source`.

        A source whose record is unreadable is left out. The files from `source` itself are found again by their names.
        """
        for name in self._disk.list_directory(self.directory):
            if not name.startswith(_SOURCE_PREFIX) or name == f"{_SOURCE_PREFIX}{source}":
                continue
            try:
                record = Manifest.decode(read_stored(self._disk, f"{self.directory}/{name}"))
            except Corruption, MalformedInput, UnknownVersion:
                continue  # its files are fetched again
            databases = [replace(each, files=tuple(filter(self._is_complete, each.files))) for each in record.databases]
            yield replace(record, databases=tuple(databases))

    def _is_complete(self, file: DataFile) -> bool:
        return self._disk.exists(self.path_of(file))

    def remove_all_but(self, files: Sequence[DataFile]) -> None:
        """Remove all fetched files except `files`, complete or not. The records of their sources stay."""
        for name in self._disk.list_directory(self._parent):
            if name != _OWN_NAME:
                self._disk.remove_directory(f"{self._parent}/{name}")
        needed = {file.directory_path for file in files}
        for name in self._disk.list_directory(self.directory):
            if not name.startswith(f"{ROOT}."):
                continue
            paths = [f"{name}/{each}" for each in self._disk.list_directory(f"{self.directory}/{name}")]
            for path in paths:
                if path.removesuffix(PART_SUFFIX) not in needed:
                    self._disk.remove(f"{self.directory}/{path}")

    def discard_damaged(self, files: Sequence[DataFile]) -> None:
        """Remove those of the fetched `files` that no longer match their checksums, so that they are fetched again."""
        for file in filter(self._is_complete, files):
            discard_if_damaged(self._disk, file, self.path_of(file))
