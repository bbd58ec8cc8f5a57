"""Tracks which files belong to a store, how new files are laid out, and when replaced files may leave the disk."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from iotdb_cluster.columns.widening import NONE_WIDENED, WidenedSeries
from iotdb_cluster.storage.timeseries.jobs.choice import mixed_files
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.opening import missing_files, with_latest_indexes
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.node_caches import NodeCaches
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.pins import Pin, Retired
from iotdb_cluster.storage.timeseries.read.database import NO_FILES
from iotdb_cluster.storage.timeseries.schema.file import load_schema
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.storage.timeseries.store_moves import StoreMoves
from iotdb_cluster.types.buckets import BucketSplit
from iotdb_cluster.types.formats import MINIMUM_FORMAT

Submit = Callable[[Callable[[], None]], None]


class StoreFiles:
    """Holds a store's catalog of files, and removes replaced files. The store's other components only read its fields.

    A file is removed only after a durable catalog has dropped it, and its last reader or snapshot has ended.
    """

    def __init__(
        self,
        place: StoreDirectory,
        catalog: Catalog,
        state: StoreState,
        moves: StoreMoves,
        caches: NodeCaches,
        submit: Submit,
    ) -> None:
        self.place = place
        """The directory and the layout rules for new files.

        The object is replaced by `use_format` and `use_splits`. A running job keeps the object that it got.
        """
        self.access = FileAccess(
            OpenedFiles(place.disk, place.directory, caches.idle_files, place.health),
            caches.columns.new_section(),
            caches.statistics.new_section(),
            caches.indexes.new_section(),
        )
        self.catalog = catalog
        self.widened = NONE_WIDENED
        """The series whose data type was widened, according to the manifest."""
        self._state = state
        self._moves = moves
        self._submit = submit
        self._by_path = {file.directory_path: file for file in catalog.files}
        """The files of the catalog by their paths in the directory."""
        self._needs_split = False
        self._forgotten: deque[Sequence[Pin]] = deque()
        """The files of readers that were garbage-collected without being closed."""

    def load(self) -> None:
        """Read the schema and the indexes of the latest files, and restore the state in memory from them."""
        self.catalog = with_latest_indexes(self.catalog, self.access, self.place.settings.start_files)
        self.note_missing()
        self.place.health.unchecked.update(self._by_path)
        self._state.restore(self.catalog, load_schema(self.place.disk, self.place.directory, self.manifest.schema))
        self.widened = self._state.schema.widened

    def note_missing(self) -> None:
        """Record as damaged the files that the catalog names but the directory lacks."""
        self.place.health.damaged.update(missing_files(self.place, self.catalog))

    def drop(self) -> None:
        """Remove the whole directory, after closing its cached files, which would otherwise keep their disk space."""
        self.access.opened.close()
        self.place.empty_directories.close()
        self.place.disk.remove_directory(self.place.directory)

    @property
    def manifest(self) -> Manifest:
        """The root of the catalog, which has everything except the lists of files."""
        return self.catalog.root

    @property
    def next_version(self) -> int:
        """The version of the next flush's files. All files of the catalog have lower ones. Any thread may read it."""
        return self.catalog.root.next_version

    @property
    def data_paths(self) -> Iterable[str]:
        return self._by_path.keys()

    def has_file(self, path: str) -> bool:
        return path in self._by_path

    def data_file(self, path: str) -> DataFile | None:
        """The file that the manifest names at this path in the directory, if any. For any thread."""
        return self._by_path.get(path)

    def data_files(self) -> Iterator[DataFile]:
        """All files that the manifest names now. For any thread."""
        return self.catalog.files

    # -- the layout of new files

    def use_format(self, number: int) -> None:
        """Let future jobs write in this format, which the cluster has reached.

        The format never falls below the minimum, or below that of the manifest. After a start, the node may not have
        applied the meta log yet.
        """
        number = max(number, self.manifest.format, MINIMUM_FORMAT)
        if number != self.place.settings.format:
            self.place = replace(self.place, settings=replace(self.place.settings, format=number))

    def use_splits(self, splits: Mapping[str, BucketSplit]) -> bool:
        """From now on, keep buckets that will move to different groups in separate files. Return True on a change.

        `splits` gives, by database, the destination of each bucket (hash partition of the devices).
        """
        if is_new := splits != self.place.splits:
            self.place = replace(self.place, splits=splits)
            self._look_for_mixed_files()
        return is_new

    @property
    def has_splits(self) -> bool:
        return bool(self.place.splits)

    @property
    def needs_split(self) -> bool:
        """True if a data file may mix buckets (hash partitions of the devices) that will move to different groups.

        `StoreJobs.check_split` makes moves wait then.
        """
        return self._needs_split

    def _look_for_mixed_files(self) -> None:
        file_sets, splits = self.catalog.file_sets, self.place.splits
        mixed = (file for path in splits for file in mixed_files(file_sets.get(path, NO_FILES), splits[path]))
        self._needs_split = next(mixed, None) is not None

    # -- replaced files

    def adopt(self, catalog: Catalog, widened: WidenedSeries | None = None) -> None:
        """Switch to a new catalog that is already durable. Remove the files that only the old catalog lists.

        A file that a reader still holds is removed later. If the new catalog has another schema, `widened` gives the
        series whose data type was widened in that schema.
        """
        old = self.catalog
        before = {file.directory_path: file for file in self._moves.take_covered(catalog.root)}
        after: dict[str, DataFile] = {}
        for path in old.file_sets.keys() | catalog.file_sets.keys():
            removed, added = catalog.file_sets.get(path, NO_FILES).changes_since(old.file_sets.get(path, NO_FILES))
            before |= {file.directory_path: file for file in removed}
            after |= {file.directory_path: file for file in added}
        self._by_path.update(after)
        # A deleted series gives new facts to all files of the history. They stay, so none of them is searched.
        unmatched = [file for path, file in before.items() if path not in after]
        gone = [file for file in unmatched if file not in catalog.file_sets.get(file.database, NO_FILES)]
        for file in gone:
            self._by_path.pop(file.directory_path, None)
        self.place.health.failed_jobs.forget(file.directory_path for file in gone)
        retired: list[Retired] = [*gone, *(old.other_paths - catalog.other_paths)]
        with self._state.lock:
            self.catalog = catalog
            self._state.pins.retire(retired)
        if widened is not None:
            self.widened = widened
        self._look_for_mixed_files()
        self.unpin(())
        remove = self._moves.remover(catalog.root, self._kept_paths)
        if remove is not None:
            self._submit(remove)

    def _kept_paths(self) -> set[str]:
        with self._state.lock:
            held = self._state.pins.waiting_paths
        return held | self._by_path.keys()

    def discard(self, paths: list[str]) -> None:
        """Remove files in the background. No catalog may name them, and no reader may hold them."""
        self._submit(partial(self._remove, paths))

    def _remove(self, paths: list[str]) -> None:
        for path in paths:
            self.access.opened.forget(path)
            self.access.indexes.forget(path)
            self.place.health.unchecked.discard(path)
            self.place.empty_directories.remove_file(self.place.disk, self.place.directory, path)

    def unpin(self, pins: Sequence[Pin]) -> None:
        """Release the files of a view or snapshot, and remove those that are no longer needed."""
        with self._state.lock:
            self._state.pins.release(pins)
            while self._forgotten:
                self._state.pins.release(self._forgotten.popleft())
            free = self._state.pins.take_free()
        if free:
            self.discard(free)

    def unpin_later(self, pins: Sequence[Pin]) -> None:
        """Let the next `unpin` release these files. This takes no lock, so a finalizer may call it."""
        self._forgotten.append(pins)
