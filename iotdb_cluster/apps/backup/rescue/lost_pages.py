"""Finds out which deletions affect a data file whose catalog page, the file that listed it, is lost.

The result for a file is its `clean` number: only the deletions with higher numbers affect the file.

A deletion affects only the files that were written before it. The page recorded this order, and the footer of a data
file does not. Points may have been written again after a deletion, so a deletion is applied only to a file that is
proved to be older.
"""

from collections.abc import Iterator
from dataclasses import replace

from iotdb_cluster.apps.backup.rescue.footers import has_had_type, is_hidden, series_in
from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.storage.timeseries.jobs.found_files import FileOrigin, FoundFile, read_origin
from iotdb_cluster.storage.timeseries.jobs.move_content import move_of
from iotdb_cluster.storage.timeseries.memory.deletions import DeletionList
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.reader import load_index
from iotdb_cluster.storage.timeseries.read.database import Indexed
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.paths import series_path


class LostPages:
    """Reconstructs the catalog entries of the data files that lost catalog pages had listed.

    `manifest` has the usable files of the intact pages.
    """

    def __init__(self, disk: Disk, directory: str, manifest: Manifest, schema: SchemaTree) -> None:
        self._disk = disk
        self._directory = directory
        self._manifest = manifest
        self._schema = schema
        self._deletions = DeletionList(manifest.deletions)
        self._origins: dict[str, FileOrigin] = {}

    def entry_of(self, found: FoundFile) -> DataFile | None:
        """Return a file's catalog entry, such that only the deletions that provably came later affect the file.

        Returns None if the lost page cannot have listed the file: the file has points of a series that is gone, and no
        deletion hides them.
        """
        file = found.file
        clean = min(self._cleans_of_newer_files(found), default=self._manifest.next_deletion - 1)
        index = load_index(self._disk, self._directory, file)
        for device, name, data_type in series_in(index):
            if has_had_type(self._schema.measurement(device, name), data_type):
                continue
            hiding = self._hiding_clean((file, index), device, (name, data_type))
            if hiding is None:
                return None
            clean = min(clean, hiding)
        return replace(file, clean=clean)

    def _cleans_of_newer_files(self, found: FoundFile) -> Iterator[int]:
        """Yield the `clean` numbers of the files in the manifest that are provably at least as new as `found`.

        A file's `clean` number is that of the last deletion that does not affect it. A deletion that came after a newer
        file also came after `found`.

        When files are copied from another replica or move between groups, the deletions are numbered anew, by database
        and ascending time. So the number of a file proves nothing if that file is in another database, ends at an
        earlier time, or comes from another move.
        """
        if not found.origin.group:
            return
        file = found.file
        for other in self._manifest.files:
            is_comparable = other.database == file.database and move_of(other.name) == move_of(file.name)
            if is_comparable and other.max_time >= file.max_time:
                origin = self._origin_of(other)
                if origin.group == found.origin.group and origin.covered >= found.origin.covered:
                    yield other.clean

    def _origin_of(self, file: DataFile) -> FileOrigin:
        path = f"{self._directory}/{file.directory_path}"
        if path not in self._origins:
            self._origins[path] = read_origin(self._disk, path)
        return self._origins[path]

    def _hiding_clean(self, source: Indexed, device: str, key: ColumnKey) -> int | None:
        """Return the greatest `clean` number that would let deletions hide all points of a device's column in a file.

        Only deletions with a number above `clean` affect a file. Returns None if no number hides all the points.
        """
        file, index = source
        opened = OpenedFiles(self._disk, self._directory, 0, FileHealth())
        cleans = [deletion.number - 1 for deletion in self._deletions.for_series(series_path(device, key[0]))]
        for clean in sorted(cleans, reverse=True):
            if is_hidden(opened, (file.with_clean(clean), index), self._deletions, device, key):
                return clean
        return None
