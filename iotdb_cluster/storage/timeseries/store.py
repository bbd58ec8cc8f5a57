"""The points and series of one data group, in memory and on disk."""

from collections.abc import Callable, Collection, Iterable, Mapping

import pyarrow as pa

from iotdb_cluster.errors import Busy, StorageGroupUnknown
from iotdb_cluster.storage.columns.widening import WidenedSeries
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.leftovers import remove_leftovers
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.jobs.move_staging import MoveStaging
from iotdb_cluster.storage.timeseries.jobs.opening import (
    catalog_from_footers,
    keep_unnamed_files,
    missing_files,
    open_catalog,
    surviving_catalog,
    with_latest_indexes,
)
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.read_caches import NodeCaches
from iotdb_cluster.storage.timeseries.schema.file import (
    load_schema,
)
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store_files import Submit
from iotdb_cluster.storage.timeseries.store_moves import MoveOffer, own_files, widened_in
from iotdb_cluster.storage.timeseries.store_ordering import StoreOrdering
from iotdb_cluster.types.buckets import Buckets
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.generations import OLD_GENERATION, Generation
from iotdb_cluster.types.identity import EntryId, LogIndex
from iotdb_cluster.types.plans import Plan


class GroupStore(StoreOrdering):
    """Applies the log of one data group, answers reads, and keeps the points in one directory.

    The runtime's thread applies plans, and begins and finishes jobs. Any thread may read. One job runs at a time, in
    any thread. Use `open` to get a store. Its base classes have the reads, the files and the jobs.

    Invariant: the files on disk hold exactly the state after the log entry `covered`. Later changes are in memory, and
    a restart reads them from the log.
    """

    @classmethod
    def open(
        cls,
        disk: Disk,
        directory: str,
        settings: StoreSettings,
        submit: Submit,
        at_least: LogIndex = 0,
        caches: NodeCaches | None = None,
    ) -> "GroupStore":
        """Open the store in a directory. It is empty if the directory does not exist. An older format is converted.

        `submit` runs small tasks in the background, such as the removal of files. Raise `Corruption` with file and
        offset if the catalog or the schema is damaged. A missing data file, or a damaged footer of a recent one, only
        shows in `damage`. `check_file` reads the rest.
        The files must cover the entry `at_least`, because the log has dropped it.
        Without the `caches` of a node, the store has its own.
        """
        # Each request has a thread of its own, so the thread pools of pyarrow would be idle.
        pa.set_cpu_count(1)
        catalog = open_catalog(StoreDirectory(disk, directory, settings), at_least)
        store = cls(disk, directory, settings, submit, catalog, caches or NodeCaches(settings))
        store._load()
        if store.damage is not None:
            keep_unnamed_files(store._place, catalog)
        # This comes last, because a rescue may need the files that the manifest of a damaged store does not name.
        remove_leftovers(disk, directory, catalog.root, [*store._files, *catalog.other_paths])
        return store

    @classmethod
    def open_damaged(
        cls,
        disk: Disk,
        directory: str,
        settings: StoreSettings,
        submit: Submit,
        at_least: LogIndex = 0,
        on_read: Callable[[int], None] = lambda size: None,
    ) -> "GroupStore":
        """Open a store that `open` has refused, for its repair. It serves only `snapshot` and `install`.

        It has the files that its catalog names. If that is lost, it reads all data files of the directory, and calls
        `on_read` with the size of each. It removes no file: open the directory again after the install.
        """
        place = StoreDirectory(disk, directory, settings)
        surviving = surviving_catalog(place, at_least)
        catalog = surviving or catalog_from_footers(place, on_read)
        # Nobody drops this store, so shared caches would keep its files open.
        store = cls(disk, directory, settings, submit, catalog, NodeCaches(settings))
        store.history.knows_generations = surviving is not None
        store._place.empty_directories.close()
        store._place.health.damaged.update(missing_files(place, store._catalog))
        return store

    def _load(self) -> None:
        self._catalog = with_latest_indexes(self._catalog, self._access, self._place.settings.start_files)
        self._place.health.damaged.update(missing_files(self._place, self._catalog))
        self._place.health.unchecked.update(self._files)
        self._state.restore(self._catalog, load_schema(self._place.disk, self._place.directory, self._manifest.schema))
        self._widened = self._state.schema.widened

    @property
    def applied(self) -> EntryId:
        """The last applied log entry, whatever its outcome."""
        return self._applied

    @property
    def is_flush_behind(self) -> bool:
        """True if a flush runs, and the points since its start have filled the memory again. For any thread."""
        return self.memory_bytes > self._state.active_bytes > self.memtable_limit_bytes

    @property
    def memory_bytes(self) -> int:
        """The approximate size of the points in memory, including those that are being flushed."""
        return self._state.active_bytes + self._state.frozen_bytes

    @property
    def applied_points(self) -> int:
        """The points that came by the log since the start."""
        return self._state.applied_points

    def apply(
        self, entry_id: EntryId, plan: Plan, buckets: Buckets | None = None, generation: Generation = OLD_GENERATION
    ) -> None:
        """Apply a plan of the group's log. A `RequestError` is its outcome.

        A delete affects only `buckets`. A new database gets `generation`.
        """
        self._applied = entry_id
        self._state.apply(plan, buckets, generation)

    def close_file(self, entry_id: EntryId, database: str) -> None:
        """Apply a CLOSE_FILE entry, which requests a flush. Raise `StorageGroupUnknown` if the database is not here."""
        self._applied = entry_id
        if database not in self._state.databases:
            raise StorageGroupUnknown(f"{database} is not a database of this data group")
        self._is_flush_requested = True

    def mark_applied(self, entry_id: EntryId) -> None:
        """Note that an entry without an effect on the store was applied."""
        self._applied = entry_id

    def drop(self) -> None:
        """Remove the whole directory. The store must not be used afterwards."""
        self.history.close()
        self.summaries.close()
        self._access.opened.close()
        self._place.empty_directories.close()
        self._place.disk.remove_directory(self._place.directory)

    # -- moves

    def check_split(self, parts: Mapping[str, Buckets | None]) -> None:
        """Raise like `own_files` while these buckets of databases share files with others. For any thread."""
        if any(parts.values()):
            own_files(self._catalog.files, parts, self._compaction_room)

    def offer_move(self, parts: Mapping[str, Buckets | None], *, is_final: bool = True) -> MoveOffer:
        """Databases, or buckets of them, at `covered`. Their files stay until `release(offer.snapshot)`.

        An offer before the fence has no series, and may be outdated when it arrives. But unchanged files keep their
        digest, so they are not pulled again. A final one has the present series, which the fence keeps from changing.
        """
        snapshot = self.snapshot(parts, with_series=False)
        try:
            return MoveOffer.of(snapshot, parts, self._state.schema if is_final else SchemaTree())
        except Busy:
            self.release(snapshot)
            raise

    def widened_in(self, parts: Mapping[str, Buckets | None]) -> WidenedSeries:
        """The widened series of databases, or of buckets of them. For any thread."""
        with self._state.lock:
            widened = self._state.schema.widened
        return widened_in(widened, parts)

    def moved_checksums_of(self, move: int, database: str, widened: WidenedSeries) -> PeriodChecksums:
        """The checksums of the staged files of a move. For any thread but the runtime's."""
        return self._moves.checksums_of(move, database, widened)

    def staging(self, move: int) -> MoveStaging:
        """The staged files of a move, including those from earlier starts."""
        return self._moves.staging(move)

    def staged_moves(self) -> list[int]:
        """The moves with staged files here, including those from earlier starts."""
        return self._moves.staged()

    def prepare_move(self, move: int, content: MoveContent) -> None:
        """Read the files of a move in advance, so that its install is fast. They must be complete. For any thread.

        Raise `MalformedInput` if a deletion affects other databases, and `Corruption` for a damaged file.
        """
        self._moves.prepare(move, content)

    def prepare_moved_file(self, move: int, file: DataFile) -> None:
        """Like `prepare_move`, for one file of the present format."""
        self._moves.prepare_file(move, file)

    def unprepared_files(self, move: int, content: MoveContent) -> list[DataFile]:
        return self._moves.unprepared(move, content)

    def install_move(self, entry_id: EntryId, move: int, content: MoveContent, spread: Collection[str] = ()) -> None:
        """Apply an install entry: add the databases of a move. Of those here, only `spread` ones get more.

        The first manifest that covers this entry names the files. Until then, a replay of the entry finds them again.
        Raise `Corruption` if a file is missing.
        """
        self._applied = entry_id
        self._moves.install(move, content, self._state, spread, entry_id.index)

    def release_databases(self, entry_id: EntryId, databases: Iterable[str]) -> None:
        """Delete databases that were moved away, or whose move was aborted. Ignore those that are not here.

        Open readers continue. The files are removed after the next flush, which is requested here.
        """
        self._applied = entry_id
        for path in databases:
            if path in self._state.databases:
                self._state.drop(path)
                self._is_flush_requested = True

    def release_buckets(self, entry_id: EntryId, database: str, buckets: Buckets) -> None:
        """Like `release_databases`, for the devices of some buckets."""
        self._applied = entry_id
        self._state.delete_series(database, buckets, is_release=True)
        self._is_flush_requested = True

    def end_move(self, entry_id: EntryId, move: int) -> None:
        """A move has ended. Its staged files that are not part of the store are no longer needed.

        They are removed after the next flush, which is requested here. Until then, a replay may need them.
        """
        self._applied = max(self._applied, entry_id)
        if move not in self._moves.ended:
            self._moves.end(move)
            self._is_flush_requested = True
