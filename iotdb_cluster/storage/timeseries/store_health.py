"""Checks the files of a store, and tells which of them are damaged."""

from collections.abc import Callable, Iterator
from functools import partial

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.parquet.catalog import read_page, verify_root
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_FILE
from iotdb_cluster.storage.timeseries.parquet.reader import WAY_OUT, verified_blocks
from iotdb_cluster.storage.timeseries.schema.file import read_schema_file
from iotdb_cluster.storage.timeseries.store_files import StoreFiles
from iotdb_cluster.types.identity import BEFORE_FIRST


class StoreHealth:
    """Checks the files of a store, and reports the damage that checks, readers and jobs have found since the start."""

    def __init__(self, files: StoreFiles) -> None:
        self._files = files
        self._disk = files.place.disk
        self._directory = files.place.directory
        self._found = files.place.health
        self.catalog = files.place.catalog
        self.failed_jobs = files.place.health.failed_jobs

    @property
    def damage(self) -> Corruption | None:
        """The damage of a file that the store needs, if one was found since the start."""
        found = self._found.damaged
        return next((damage for path, damage in list(found.items()) if self._files.has_file(path)), None)

    @property
    def damaged_paths(self) -> frozenset[str]:
        """The `directory_path` of each file that the store needs, and in which damage was found since the start."""
        return frozenset(path for path in list(self._found.damaged) if self._files.has_file(path))

    def damage_of(self, path: str) -> Corruption | None:
        return self._found.damaged.get(path)

    def note_damage(self, path: str, why: str) -> None:
        """Record damage that was found outside of the store, such as by another node or by a check of the content.

        A path that is not a data file of the store is ignored.
        """
        if self._files.has_file(path):
            self._files.access.opened.note_damage(path, Corruption(f"{self._directory}/{path}", 0, why, WAY_OUT))

    def check_file(self, path: str) -> Iterator[None]:
        """Verify a file against its checksums, one block per step of the iterator. The result shows in `damage`.

        Any thread may call this method.
        """
        file = self._files.data_file(path)
        if file is None:
            return
        try:
            yield from verified_blocks(self._disk, f"{self._directory}/{path}", file)
        except Corruption as damage:
            # A file that was merged with others meanwhile is missing.
            if self._files.has_file(path):
                self._files.access.opened.note_damage(path, damage)
            self._found.invalid.discard(path)
        else:
            if path in self._found.damaged:
                self._found.invalid.add(path)
            self._files.access.opened.note_checked(path)

    def catalog_checks(self) -> Iterator[Callable[[], object]]:
        """Yield functions that each check one catalog or schema file, and raise `Corruption` if it is damaged.

        Any thread may call them.
        """
        disk, directory = self._disk, self._directory
        if self._files.manifest.covered != BEFORE_FIRST:
            yield partial(verify_root, disk, directory)
        for page in self._files.catalog.page_files.values():
            yield partial(read_page, disk, directory, page, uncached=True)
        if self._files.manifest.schema is not None:
            yield partial(read_schema_file, disk, directory, self._files.manifest.schema, uncached=True)

    def note_catalog_damage(self, damage: Corruption) -> None:
        """Record damage of a catalog or schema file, so that the next flush writes them anew.

        The damage is ignored if a flush has replaced the file since.
        """
        if damage.path.removeprefix(f"{self._directory}/") in (MANIFEST_FILE, *self._files.catalog.other_paths):
            self.catalog.note_damage(damage)
