"""The files of a store: which ones count, which are damaged, and when replaced ones leave the disk."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from iotdb_cluster.errors import Corruption, FileDamaged
from iotdb_cluster.storage.timeseries.jobs.choice import mixed_files
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.snapshots import (
    StoreSnapshot,
    restricted,
    snapshot_of,
)
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, read_page, verify_root
from iotdb_cluster.storage.timeseries.parquet.catalog_health import CatalogHealth
from iotdb_cluster.storage.timeseries.parquet.failed_jobs import FailedJobs
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_FILE, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.read_caches import NodeCaches
from iotdb_cluster.storage.timeseries.parquet.reader import (
    WAY_OUT,
    FileAccess,
    verified_blocks,
)
from iotdb_cluster.storage.timeseries.pins import Pin, Retired
from iotdb_cluster.storage.timeseries.read.database import NO_FILES
from iotdb_cluster.storage.timeseries.schema.file import (
    load_schema,
    read_schema_file,
    runs_in,
)
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store_history import StoreHistory
from iotdb_cluster.storage.timeseries.store_moves import StoreMoves
from iotdb_cluster.storage.timeseries.store_reads import StoreReads
from iotdb_cluster.storage.timeseries.store_space import StoreSpace
from iotdb_cluster.types.buckets import BucketSplit
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId

Submit = Callable[[Callable[[], None]], None]


class StoreFiles(StoreReads):
    """The part of `GroupStore` that holds the catalog.

    A file is removed only after a durable catalog has dropped it, and its last reader or snapshot has ended.
    """

    def __init__(
        self, disk: Disk, directory: str, settings: StoreSettings, submit: Submit, catalog: Catalog, caches: NodeCaches
    ) -> None:
        self._place = StoreDirectory(disk, directory, settings)
        access = FileAccess(
            OpenedFiles(disk, directory, caches.idle_files, self._place.health),
            caches.columns.new_section(),
            caches.statistics.new_section(),
            caches.indexes.new_section(),
        )
        super().__init__(access, caches.summaries.new_section(), settings)
        self._submit = submit
        self._catalog = catalog
        self._files = {file.directory_path: file for file in catalog.files}
        """The files of the catalog by their paths in the directory."""
        self._needs_split = False
        self.space = StoreSpace(self._place, self._state, lambda: self._catalog)
        self._moves = StoreMoves(self._place)
        self.history = StoreHistory(self._place, self._state, self._unpin)

    @property
    def _manifest(self) -> Manifest:
        """The root of the catalog. It has no files."""
        return self._catalog.root

    @property
    def covered(self) -> EntryId:
        """The last log entry whose effects are in files. Only later entries are needed."""
        return self._manifest.covered

    @property
    def awaited(self) -> EntryId | None:
        """None unless the store is incomplete. Then it needs a snapshot that reaches this entry. For any thread."""
        return self._catalog.root.awaited

    @property
    def context(self) -> bytes:
        """The owner's bytes that were saved with `covered`."""
        return self._manifest.context

    def data_file(self, path: str) -> DataFile | None:
        """The file that the manifest names at this path in the directory, if any. For any thread."""
        return self._files.get(path)

    def data_files(self) -> Iterator[DataFile]:
        """All files that the manifest names now. For any thread."""
        return self._catalog.files

    # -- damage

    @property
    def damage(self) -> Corruption | None:
        """The damage of a file that the store needs, if one was found since the start."""
        found = self._place.health.damaged
        return next((damage for path, damage in list(found.items()) if path in self._files), None)

    @property
    def damaged_paths(self) -> frozenset[str]:
        """The `directory_path` of each file that the store needs, and in which damage was found since the start."""
        return frozenset(path for path in list(self._place.health.damaged) if path in self._files)

    def damage_of(self, path: str) -> Corruption | None:
        return self._place.health.damaged.get(path)

    @property
    def failed_jobs(self) -> FailedJobs:
        return self._place.health.failed_jobs

    def note_damage(self, path: str, why: str) -> None:
        """A file turned out to be damaged while another node read it."""
        if path in self._files:
            self._access.opened.note_damage(path, Corruption(f"{self._place.directory}/{path}", 0, why, WAY_OUT))

    def check_file(self, path: str) -> Iterator[None]:
        """Compare a file with its checksums, one block at each step, for any thread. See `damage` afterwards."""
        file = self._files.get(path)
        if file is None:
            return
        try:
            yield from verified_blocks(self._place.disk, f"{self._place.directory}/{path}", file)
        except Corruption as damage:
            # A file that was merged with others meanwhile is missing.
            if path in self._files:
                self._access.opened.note_damage(path, damage)
            self._place.health.invalid.discard(path)
        else:
            if path in self._place.health.damaged:
                self._place.health.invalid.add(path)
            self._access.opened.note_checked(path)

    @property
    def catalog(self) -> CatalogHealth:
        return self._place.catalog

    def catalog_checks(self) -> Iterator[Callable[[], object]]:
        """Functions for any thread that raise `Corruption` if the catalog or the schema file is damaged."""
        disk, directory = self._place.disk, self._place.directory
        if self.covered != BEFORE_FIRST:
            yield partial(verify_root, disk, directory)
        for page in self._catalog.page_files.values():
            yield partial(read_page, disk, directory, page, uncached=True)
        if self._manifest.schema is not None:
            yield partial(read_schema_file, disk, directory, self._manifest.schema, uncached=True)

    def note_catalog_damage(self, damage: Corruption) -> None:
        """Let the next flush write the catalog and the schema file anew, unless one has replaced the file since."""
        if damage.path.removeprefix(f"{self._place.directory}/") in (MANIFEST_FILE, *self._catalog.other_paths):
            self.catalog.note_damage(damage)

    # -- the layout of new files

    def use_format(self, number: int) -> bool:
        """Write the next files in this format. True if it is another one than before.

        After a start, the meta log may not be applied yet. Sparse files must not become dense meanwhile.
        """
        number = max(number, self._manifest.format)
        if is_new := number != self._place.settings.format:
            self._place = replace(self._place, settings=replace(self._place.settings, format=number))
        return is_new

    def use_splits(self, splits: Mapping[str, BucketSplit]) -> bool:
        """Divide all files like this from now on. True if that is new."""
        if is_new := splits != self._place.splits:
            self._place = replace(self._place, splits=splits)
            self._look_for_mixed_files()
        return is_new

    @property
    def has_splits(self) -> bool:
        return bool(self._place.splits)

    @property
    def needs_split(self) -> bool:
        """True if the manifest names a file that mixes buckets which go to different groups.

        `check_split` makes moves wait then.
        """
        return self._needs_split

    def _look_for_mixed_files(self) -> None:
        file_sets, splits = self._catalog.file_sets, self._place.splits
        mixed = (file for path in splits for file in mixed_files(file_sets.get(path, NO_FILES), splits[path]))
        self._needs_split = next(mixed, None) is not None

    # -- snapshots

    def snapshot(self, databases: Iterable[str] | None = None, *, with_series: bool = True) -> StoreSnapshot:
        """The state at `covered`, of all or some databases. Its files stay on disk until `release`.

        Raise `FileDamaged` while the schema file is damaged.
        """
        with self._state.lock:
            catalog = self._catalog
            root = catalog.root if databases is None else restricted(catalog.root, set(databases))
            root = root if with_series else replace(root, schema=None)
            pins = tuple(catalog.file_sets[database.path] for database in root.databases)
            self._state.pins.add([*pins, *root.paths])
        manifest = replace(catalog, root=root).plain()
        if manifest.schema is not None:
            try:
                schema = load_schema(self._place.disk, self._place.directory, manifest.schema)
            except Corruption as damage:
                self.note_catalog_damage(damage)
                self._unpin([*pins, *root.paths])
                raise FileDamaged(f"{damage.path} is damaged. The node writes it again; then retry") from damage
            with_runs = tuple(replace(each, runs=runs_in(schema, each.path)) for each in manifest.databases)
            self._unpin(root.paths)
            manifest = replace(manifest, databases=with_runs, schema=None)
        return snapshot_of(manifest, self._place.directory, self._access, pins)

    def release(self, snapshot: StoreSnapshot) -> None:
        self._unpin(snapshot.pins)

    # -- replaced files

    def _adopt(self, catalog: Catalog) -> None:
        """Replace the catalog by one whose list of files is durable. Remove files that only the old one names."""
        old = self._catalog
        before = {file.directory_path: file for file in self._moves.take_covered(catalog.root)}
        after: dict[str, DataFile] = {}
        for path in old.file_sets.keys() | catalog.file_sets.keys():
            removed, added = catalog.file_sets.get(path, NO_FILES).changes_since(old.file_sets.get(path, NO_FILES))
            before |= {file.directory_path: file for file in removed}
            after |= {file.directory_path: file for file in added}
        self._files.update(after)
        # A deleted series gives new facts to all files of the history. They stay, so none of them is searched.
        unmatched = [file for path, file in before.items() if path not in after]
        gone = [file for file in unmatched if file not in catalog.file_sets.get(file.database, NO_FILES)]
        for file in gone:
            self._files.pop(file.directory_path, None)
        self.failed_jobs.forget(file.directory_path for file in gone)
        retired: list[Retired] = [*gone, *(old.other_paths - catalog.other_paths)]
        with self._state.lock:
            self._catalog = catalog
            self._state.pins.retire(retired)
        self._look_for_mixed_files()
        self._unpin(())
        remove = self._moves.remover(catalog.root, self._kept_paths)
        if remove is not None:
            self._submit(remove)

    def _kept_paths(self) -> set[str]:
        with self._state.lock:
            held = self._state.pins.waiting_paths
        return held | self._files.keys()

    def _remove_files(self, paths: list[str]) -> None:
        for path in paths:
            self._access.opened.forget(path)
            self._access.indexes.forget(path)
            self._place.health.unchecked.discard(path)
            self._place.empty_directories.remove_file(self._place.disk, self._place.directory, path)

    def _unpin(self, pins: Sequence[Pin]) -> None:
        """Release the files of a view or snapshot, and remove those that are no longer needed."""
        with self._state.lock:
            self._state.pins.release(pins)
            while self._forgotten:
                self._state.pins.release(self._forgotten.popleft())
            free = self._state.pins.take_free()
        if free:
            self._submit(lambda: self._remove_files(free))
