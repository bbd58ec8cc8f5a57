"""The points and series of one data group, in memory and on disk."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from math import inf

import pyarrow as pa

from iotdb_cluster.errors import Busy, Corruption, FileDamaged, StorageGroupUnknown
from iotdb_cluster.storage.columns.widening import NONE_WIDENED
from iotdb_cluster.storage.timeseries.jobs.choice import Chooser, Usable, mixed_files, next_split
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob, CompactionTask
from iotdb_cluster.storage.timeseries.jobs.flush import DatabaseToFlush, FlushJob, FlushTask, Job, StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.install import InstallJob, InstallTask
from iotdb_cluster.storage.timeseries.jobs.leftovers import STAGED_DIRECTORY, remove_leftovers
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.jobs.move_staging import MoveStaging
from iotdb_cluster.storage.timeseries.jobs.opening import (
    damage_at_start,
    open_catalog,
    surviving_catalog,
    with_latest_indexes,
)
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice
from iotdb_cluster.storage.timeseries.jobs.reclaim import Reclaim
from iotdb_cluster.storage.timeseries.jobs.snapshots import (
    StoreSnapshot,
    restricted,
    snapshot_of,
)
from iotdb_cluster.storage.timeseries.jobs.survey import Survey, SurveyJob, SurveyTask
from iotdb_cluster.storage.timeseries.memory.deletions import DeletionList
from iotdb_cluster.storage.timeseries.memory.memtable import MemoryTable
from iotdb_cluster.storage.timeseries.parquet.catalog import Catalog, read_page, verify_root
from iotdb_cluster.storage.timeseries.parquet.catalog_health import CatalogHealth
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_FILE, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.reader import (
    WAY_OUT,
    FileAccess,
    ReadCache,
    verified_blocks,
)
from iotdb_cluster.storage.timeseries.pins import Pin, Retired
from iotdb_cluster.storage.timeseries.read.database import NO_FILES, Database
from iotdb_cluster.storage.timeseries.schema.file import (
    Change,
    frozen_schema,
    load_schema,
    read_schema_file,
    runs_in,
)
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store_history import StoreHistory, recent_deletions
from iotdb_cluster.storage.timeseries.store_moves import MoveOffer, StoreMoves, own_files
from iotdb_cluster.storage.timeseries.store_reads import StoreReads
from iotdb_cluster.storage.timeseries.store_space import StoreSpace
from iotdb_cluster.types.buckets import Buckets, BucketSplit
from iotdb_cluster.types.disk import Disk, WaitingSpace
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.generations import OLD_GENERATION, Generation
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId, LogIndex
from iotdb_cluster.types.plans import Plan

Submit = Callable[[Callable[[], None]], None]

_DELETES_IN_MEMORY = 256
"""The store asks for a flush after this many deletes."""

_SURVEY_ROOM_BYTES = 16 * MIB
"""With less room, a survey leaves its facts to the catalog of the next job."""


class GroupStore(StoreReads):
    """Applies the log of one data group, answers reads, and keeps the points in one directory.

    The runtime's thread applies plans, and begins and finishes jobs. Any thread may read. One job runs at a time, in
    any thread.

    Invariant: the files on disk hold exactly the state after the log entry `covered`. Later changes are in memory, and
    a restart reads them from the log.
    """

    def __init__(self, disk: Disk, directory: str, settings: StoreSettings, submit: Submit, catalog: Catalog) -> None:
        """Make an empty store. Use `open` instead."""
        self._place = StoreDirectory(disk, directory, settings)
        opened = OpenedFiles(disk, directory, settings.opened_files_bytes, self._place.health)
        caches = ReadCache(settings.column_cache_bytes), ReadCache(settings.statistics_cache_bytes)
        super().__init__(FileAccess(opened, *caches, ReadCache(settings.index_cache_bytes)), settings)
        self.memtable_limit_bytes = settings.memtable_limit_bytes
        """May be changed at any time."""
        self._submit = submit
        self._catalog = catalog
        self._files = {file.directory_path: file for file in catalog.files}
        """The files of the catalog by their paths in the directory."""
        self._widened = NONE_WIDENED
        """The widened series according to the manifest."""
        self._applied = catalog.root.covered
        self._job: Job | None = None
        self._is_flush_requested = False
        self._chooser = Chooser(settings, self._access.cached_index)
        self._compaction_room = inf
        self._needs_split = False
        self.space = StoreSpace(self._place, self._state, lambda: self._catalog)
        self._moves = StoreMoves(self._place)
        self.history = StoreHistory(self._place, self._state, self._unpin)

    @classmethod
    def open(
        cls, disk: Disk, directory: str, settings: StoreSettings, submit: Submit, at_least: LogIndex = 0
    ) -> "GroupStore":
        """Open the store in a directory. It is empty if the directory does not exist. An older format is converted.

        `submit` runs small tasks in the background, such as the removal of files. Raise `Corruption` with file and
        offset if the catalog, the schema or the footer of a recent file is damaged, or if a file is missing.
        `check_file` reads the rest.
        The files must cover the entry `at_least`, because the log has dropped it.
        """
        # Each request has a thread of its own, so the thread pools of pyarrow would be idle.
        pa.set_cpu_count(1)
        catalog = open_catalog(StoreDirectory(disk, directory, settings), at_least)
        store = cls(disk, directory, settings, submit, catalog)
        store._load()
        # This comes last, because a rescue may need the files that the manifest of a damaged store does not name.
        remove_leftovers(disk, directory, catalog.root, [*store._files, *catalog.other_paths])
        return store

    @classmethod
    def open_damaged(cls, disk: Disk, directory: str, settings: StoreSettings, submit: Submit) -> "GroupStore":
        """Open a store that `open` has refused, for its repair. It serves only `snapshot` and `install`.

        It has the files that its catalog names, or none if that is damaged. Open the directory again after the install.
        """
        place = StoreDirectory(disk, directory, settings)
        store = cls(disk, directory, settings, submit, surviving_catalog(place))
        store._place.health.damaged.update(damage_at_start(place, store._catalog))
        return store

    @property
    def _manifest(self) -> Manifest:
        """The root of the catalog. It has no files."""
        return self._catalog.root

    @property
    def covered(self) -> EntryId:
        """The last log entry whose effects are in files. Only later entries are needed."""
        return self._manifest.covered

    @property
    def context(self) -> bytes:
        """The owner's bytes that were saved with `covered`."""
        return self._manifest.context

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

    @property
    def is_busy(self) -> bool:
        return self._job is not None

    def wants_flush(self, *, has_time: bool = True, worth_bytes: int | None = None) -> bool:
        """True if no job runs, and memory is full, a flush was requested, or it would free more than `worth_bytes`.

        Requests and free disk space count only with `has_time`. A damaged catalog is always worth a flush.
        """
        state = self._state
        # Each delete ends a block in memory, and is compared with all blocks before it.
        full = state.active_bytes > self.memtable_limit_bytes or state.deletes >= _DELETES_IN_MEMORY
        if not supports(self._place.settings.format, Feature.SPARSE_FILES):
            # Without sparse files, a flush pays for each empty cell.
            empty_cells = sum([database.active.empty_cells for database in state.databases.values()])
            full |= 8 * empty_cells > self.memtable_limit_bytes
        is_worth = worth_bytes is not None and (self.space.is_worth_flush(worth_bytes) or bool(self.catalog.damage))
        return self._job is None and (full or (has_time and (is_worth or self._is_flush_requested)))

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

    @property
    def damage(self) -> Corruption | None:
        """The damage of a file that the store needs, if one was found since the start."""
        found = self._place.health.damaged
        return next((damage for path, damage in list(found.items()) if path in self._files), None)

    def data_file(self, path: str) -> DataFile | None:
        """The file that the manifest names at this path in the directory, if any. For any thread."""
        return self._files.get(path)

    def note_damage(self, path: str, why: str) -> None:
        """A file turned out to be damaged while another node read it."""
        if path in self._files:
            self._access.opened.note_damage(path, Corruption(f"{self._place.directory}/{path}", 0, why, WAY_OUT))

    def data_files(self) -> Iterator[DataFile]:
        """All files that the manifest names now. For any thread."""
        return self._catalog.files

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
        else:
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

    # -- jobs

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

    def begin_flush(self, covered: EntryId, context: bytes) -> FlushJob:
        """Begin to write everything applied so far to files. New points go to new memory tables.

        `covered` is the last applied entry, and `context` is saved with it. Raise `Busy` if another job runs.
        """
        self._check_idle()
        assert covered.index >= self._applied.index, f"{covered} is before {self._applied}, which was applied"
        state = self._state
        base = self._manifest
        with state.lock:
            for database in state.databases.values():
                database.frozen, database.active = database.active, MemoryTable()
            state.frozen_bytes, state.active_bytes = state.active_bytes, 0
            state.deletes = state.removable_bytes = 0
            state.has_dropped_files = False
        self._is_flush_requested = False
        self._chooser.note_flush(base.next_version, self.space.file_bytes)
        owners = {path: state.databases[path] for path in sorted(state.databases)}
        databases = tuple(
            DatabaseToFlush(it.path, it.files, it.frozen, it.take_deleted_spans()) for it in owners.values()
        )
        schema_changes: Iterable[Change] = state.journal.take()
        page_files = self._catalog.page_files
        if repaired := self.catalog.damage:
            page_files = {}
            base = replace(base, schema=None)
            schema_changes = frozen_schema(state.schema)
        task = FlushTask(
            base=replace(
                base,
                covered=covered,
                context=context,
                databases=tuple(database.bare_content() for database in owners.values()),
                deletions=state.deletions.all(),
                recent_deletions=recent_deletions(base, state.deletions.all()),
                next_version=base.next_version + 1,
                next_deletion=state.next_deletion,
                next_created=state.schema.next_created,
                ended_moves=self._moves.ended,
                format=self._place.settings.format,
            ),
            page_files=page_files,
            databases=databases,
            schema_changes=schema_changes,
            repaired=repaired,
            version=base.next_version,
            widened=state.schema.widened,
        )
        job = FlushJob(self._place, task, self._access, lambda: self._finish_flush(task, owners), self._end_job)
        self._job = job
        return job

    def _finish_flush(self, task: FlushTask, owners: Mapping[str, Database]) -> None:
        assert task.catalog is not None
        state = self._state
        with state.lock:
            for flushed in task.databases:
                owners[flushed.path].replace_files(flushed.files, task.catalog.file_sets[flushed.path])
                owners[flushed.path].frozen = MemoryTable()
            state.frozen_bytes = 0
            self._keep_needed_deletions(task.catalog.root)
        self._adopt(task.catalog)
        self._widened = task.widened
        self.catalog.note_rewritten(task.repaired)
        self._submit(task.forget_memory)

    def begin_sweep(self) -> None:
        """Let the next folds take all late and deleted points, however few they are."""
        self._chooser.begin_sweep(self.space.file_bytes)

    def begin_compaction(
        self,
        most_bytes: float = inf,
        should_stop: Callable[[], bool] = lambda: False,
        *,
        may_fold: bool = False,
        only_splits: bool = False,
    ) -> Job | None:
        """Begin to merge files or to drop deleted points. None if it is not worth the work; see `Chooser`.

        The job may be a survey that the choice needs first. So call this again after each job.

        Old and new files exist together for a while, so files of more than `most_bytes` in total are not chosen. The
        job stops without an effect if `should_stop` returns true, or if memory reaches twice its limit; for a split,
        four times. Raise `Busy` if another job runs.
        """
        self._check_idle()
        self._compaction_room = most_bytes
        usable, splits = self._usable_databases(), self._place.splits
        if only_splits:
            choice = next_split(usable, splits, most_bytes)
        else:
            choice = self._chooser.choose(usable, self._place.settings, most_bytes, splits, may_fold=may_fold)
        if isinstance(choice, Survey):
            return self._begin_survey(choice, has_room=most_bytes >= _SURVEY_ROOM_BYTES)
        return None if choice is None else self._begin_chosen(choice, lambda next_bytes: should_stop())

    def begin_reclaim(self, reclaim: Reclaim, room_bytes: Callable[[], float]) -> Job | None:
        """Like `begin_compaction`, but only to free the space of deleted points; see `Reclaimer`.

        The job stops without an effect before a write that is larger than `room_bytes`.
        """
        self._check_idle()
        choice = self.space.choose_reclaim(self._usable_databases(), reclaim)
        if choice is None:
            return None
        if isinstance(choice, Survey):
            return self._begin_survey(choice, has_room=False)

        def should_stop(next_bytes: int) -> bool:
            if is_stopped := next_bytes > room_bytes():
                self.space.reclaimer.note_stopped(choice)
            return is_stopped

        return self._begin_chosen(choice, should_stop)

    def waiting_space(self, reclaim: Reclaim) -> Iterator[WaitingSpace]:
        """The space that deleted points still take, and why. For any thread."""
        with self._state.lock:
            databases = list(self._state.databases.values())
        return self.space.waiting(self._without_damage(databases), reclaim)

    def _usable_databases(self) -> list[Usable]:
        """The databases that may be compacted. While a move is new, the catalog does not name its files yet."""
        unnamed = self._moves.unnamed_databases
        databases = self._state.databases
        return self._without_damage([databases[path] for path in sorted(databases) if path not in unnamed])

    def _without_damage(self, databases: Iterable[Database]) -> list[Usable]:
        """Only the files that are newer than all damaged ones of their database may be compacted."""
        least_versions: dict[str, float] = {}
        for file in filter(None, map(self._files.get, list(self._place.health.damaged))):
            least_versions[file.database] = max(file.version + 1, least_versions.get(file.database, -inf))
        return [Usable(database, least_versions.get(database.path, -inf)) for database in databases]

    def _begin_survey(self, survey: Survey, *, has_room: bool) -> SurveyJob:
        owner = self._state.databases[survey.database]
        before = owner.files
        may_save = has_room and supports(self._place.settings.format, Feature.STORED_PARTITIONS)
        task = SurveyTask(self._catalog, survey, before, may_save)

        def finish() -> None:
            self._chooser.note_surveyed(task.indexes)
            catalog = task.catalog or task.base.with_files(survey.database, task.files)
            with self._state.lock:
                owner.replace_files(before, task.files)
                self._keep_needed_deletions(catalog.root)
            self._adopt(catalog)

        job = SurveyJob(self._place, task, self._access.index_of, finish, self._end_job)
        self._job = job
        return job

    def _begin_chosen(self, choice: Choice, should_stop: Callable[[int], bool]) -> CompactionJob:
        state = self._state
        owner = state.databases[choice.database]
        task = CompactionTask(self._catalog, owner.files, choice, self._widened)
        stop_at_memory_bytes = (4 if choice.is_split else 2) * self.memtable_limit_bytes
        job = CompactionJob(
            self._place,
            task,
            self._access,
            on_finish=lambda: self._finish_compaction(task, owner),
            on_end=self._end_job,
            should_stop=lambda next_bytes: state.active_bytes > stop_at_memory_bytes or should_stop(next_bytes),
        )
        self._job = job
        return job

    def _finish_compaction(self, task: CompactionTask, owner: Database) -> None:
        if task.catalog is None:
            is_memory_full = self._state.active_bytes > self.memtable_limit_bytes
            self._chooser.note_stopped(task.choice, is_memory_full=is_memory_full)
            return
        self._chooser.note_done(task.choice, task.written)
        with self._state.lock:
            owner.replace_files(task.files, task.catalog.file_sets[owner.path])
            self._keep_needed_deletions(task.catalog.root)
        self._adopt(task.catalog)

    def _keep_needed_deletions(self, manifest: Manifest) -> None:
        """Forget the deletions that the manifest no longer needs. Newer ones stay."""
        later = [d for d in self._state.deletions.all() if d.number >= manifest.next_deletion]
        self._state.deletions = DeletionList((*manifest.deletions, *later))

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

    def _end_job(self) -> None:
        self._job = None

    def _check_idle(self) -> None:
        if self._job is not None:
            raise Busy("a flush or compaction of this group is running")

    def _unpin(self, pins: Sequence[Pin]) -> None:
        """Release the files of a view or snapshot, and remove those that are no longer needed."""
        with self._state.lock:
            self._state.pins.release(pins)
            while self._forgotten:
                self._state.pins.release(self._forgotten.popleft())
            free = self._state.pins.take_free()
        if free:
            self._submit(lambda: self._remove_files(free))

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

    def stage_directory(self, name: str) -> str:
        """The directory for the files of a received snapshot. They may arrive over several starts."""
        return f"{self._place.directory}/{STAGED_DIRECTORY}/{name}"

    def staged(self) -> list[str]:
        """The names of all stage directories, including those from earlier starts."""
        return self._place.disk.list_directory(f"{self._place.directory}/{STAGED_DIRECTORY}")

    def discard_staged(self, name: str) -> None:
        self._place.disk.remove_directory(self.stage_directory(name))

    def begin_install(self, received: Manifest, staged: Mapping[str, str]) -> InstallJob:
        """Begin to replace the whole store by a snapshot. `staged` maps the `directory_path` of files to their paths.

        The other files of the snapshot are files of this store, which it keeps. Until the job is finished, the store
        does not change and nothing may be applied. A damaged or missing file raises `MalformedInput` from `run` and
        `finish`, and the store stays as it is.
        """
        self._check_idle()
        task = InstallTask(received, staged, self._catalog, self._state.next_deletion, self._moves.ended)
        job = InstallJob(self._place, task, self._access, lambda: self._finish_install(task), self._end_job)
        self._job = job
        return job

    def install(self, snapshot: StoreSnapshot | Manifest, staged: Mapping[str, str]) -> None:
        """Install a snapshot and wait for it: `begin_install`, `run` and `finish` in one call."""
        job = self.begin_install(snapshot.manifest if isinstance(snapshot, StoreSnapshot) else snapshot, staged)
        try:
            job.run()
        finally:
            job.finish()

    def _finish_install(self, task: InstallTask) -> None:
        assert task.catalog is not None and task.schema is not None
        self._state.restore(task.catalog, task.schema)
        self._applied = task.catalog.root.covered
        self._widened = task.schema.widened
        self._adopt(task.catalog)
        # The next flush removes the files of a move that ended during the install.
        self._is_flush_requested = bool(self._moves.ended)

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

    def drop(self) -> None:
        """Remove the whole directory. The store must not be used afterwards."""
        self.history.close()
        self.summaries.close()
        self._place.empty_directories.close()
        self._place.disk.remove_directory(self._place.directory)

    def _load(self) -> None:
        self._catalog = with_latest_indexes(self._catalog, self._access, self._place.settings.start_files)
        self._place.health.unchecked.update(self._files)
        self._state.restore(self._catalog, load_schema(self._place.disk, self._place.directory, self._manifest.schema))
        self._widened = self._state.schema.widened
