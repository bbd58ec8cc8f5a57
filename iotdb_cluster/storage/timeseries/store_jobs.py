"""Starts the background jobs of a store, and applies their results. The work itself is in `jobs/`.

A *flush* writes the points in memory to files. A *compaction* merges or rewrites files. A *survey* reads the indexes of
files, so that a compaction can be chosen. An *install* replaces the store's content by a snapshot.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from math import inf

import structlog

from iotdb_cluster.columns.widening import WidenedSeries
from iotdb_cluster.errors import Busy, JobFailed
from iotdb_cluster.storage.timeseries.jobs.choice import Chooser, Usable, next_split
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob, CompactionTask
from iotdb_cluster.storage.timeseries.jobs.flush import DatabaseToFlush, FlushJob, FlushTask
from iotdb_cluster.storage.timeseries.jobs.install import InstallJob, InstallTask
from iotdb_cluster.storage.timeseries.jobs.job import Job
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice
from iotdb_cluster.storage.timeseries.jobs.proof import FileChecksums
from iotdb_cluster.storage.timeseries.jobs.reclaim import Reclaim
from iotdb_cluster.storage.timeseries.jobs.snapshots import StoreSnapshot
from iotdb_cluster.storage.timeseries.jobs.survey import IndexSurvey, SurveyJob, SurveyTask
from iotdb_cluster.storage.timeseries.memory.deletions import DeletionList
from iotdb_cluster.storage.timeseries.memory.memtable import MemoryTable
from iotdb_cluster.storage.timeseries.parquet.failed_jobs import MEMORY
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.storage.timeseries.read.database import Database
from iotdb_cluster.storage.timeseries.schema.file import (
    Change,
    frozen_schema,
)
from iotdb_cluster.storage.timeseries.state import StoreState, Unflushed
from iotdb_cluster.storage.timeseries.store_files import StoreFiles, Submit
from iotdb_cluster.storage.timeseries.store_health import StoreHealth
from iotdb_cluster.storage.timeseries.store_history import StoreHistory, recent_deletions
from iotdb_cluster.storage.timeseries.store_moves import StoreMoves, own_files
from iotdb_cluster.storage.timeseries.store_space import StoreSpace
from iotdb_cluster.types.buckets import Buckets
from iotdb_cluster.types.disk import WaitingSpace
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import EntryId

log = structlog.get_logger()

_DELETES_IN_MEMORY = 256
"""The number of deletes after which the store asks for a flush."""

_SURVEY_ROOM_BYTES = 16 * MIB
"""The free disk space that a survey of file indexes needs to save its results in the catalog.

With less, the results are saved by the next job that writes the catalog.
"""


class StoreJobs:
    """Runs a store's jobs, one at a time: flushes, compactions, surveys of file indexes, and installs of snapshots.

    A job is begun and finished only in a turn. Until it is finished, readers see the state before it.
    """

    def __init__(
        self,
        state: StoreState,
        files: StoreFiles,
        health: StoreHealth,
        moves: StoreMoves,
        space: StoreSpace,
        history: StoreHistory,
        submit: Submit,
    ) -> None:
        self._state = state
        self._files = files
        self._health = health
        self._moves = moves
        self._space = space
        self._history = history
        self._submit = submit
        self.memtable_limit_bytes = files.place.settings.memtable_limit_bytes
        """The size of the points in memory at which the store wants a flush. It may be changed at any time."""
        self.swept_version = 0
        """The file version at the last `begin_sweep`. All files from before that sweep have lower versions."""
        self._job: Job | None = None
        self._compacted: Choice | None = None
        """The files that the running job has chosen, if it is a compaction."""
        self._is_flush_requested = False
        self._chooser = Chooser(files.place.settings, files.access.cached_index)
        self._compaction_room = inf
        self._reserved_paths: frozenset[str] = frozenset()

    @property
    def is_busy(self) -> bool:
        return self._job is not None

    def begin_job(self, job: Job) -> None:
        """Block other jobs until `job` calls `end_job`. Call `check_idle` before the job is prepared."""
        self._job = job

    def end_job(self) -> None:
        self._job = None
        self._compacted = None

    def check_idle(self) -> None:
        if self._job is not None:
            raise Busy("a flush or compaction of this group is running")

    def _keep_needed_deletions(self, manifest: Manifest) -> None:
        """Drop from memory the deletions that `manifest` has dropped. Those that are newer than `manifest` stay."""
        later = [d for d in self._state.deletions.all() if d.number >= manifest.next_deletion]
        self._state.deletions = DeletionList((*manifest.deletions, *later))

    def remember_checksums(self, widened: WidenedSeries, database: str, written: FileChecksums, files: FileSet) -> None:
        """Save the checksums that a job has computed while verifying its new files. A job's thread calls this.

        Copies and comparisons then need not read these files.
        """
        self._history.checksums_of(database, widened).remember_proved(written, files)

    # -- flushes

    def request_flush(self) -> None:
        self._is_flush_requested = True

    def wants_flush(self, *, has_time: bool = True, worth_bytes: int | None = None) -> bool:
        """Return True if a flush should begin now.

        That is so if no job runs, and memory is full, or `_DELETES_IN_MEMORY` deletes have gathered, or a flush was
        requested, or it would free more than `worth_bytes`.

        A request, the space that it would free, and a damaged catalog count only with `has_time`. The last two also
        need `worth_bytes`. A damaged catalog is worth a flush however little space is freed.
        """
        state = self._state
        # Each delete ends a block in memory, and is compared with all blocks before it.
        full = state.active_bytes > self.memtable_limit_bytes or state.deletes >= _DELETES_IN_MEMORY
        is_worth = worth_bytes is not None and (
            self._space.is_worth_flush(worth_bytes) or bool(self._health.catalog.damage)
        )
        return self._job is None and (full or (has_time and (is_worth or self._is_flush_requested)))

    def begin_flush(self, covered: EntryId, context: bytes) -> FlushJob:
        """Begin to write everything applied so far to files. New points go to new memory tables.

        `covered` is the last applied entry, and `context` is saved with it. Raise `Busy` if another job runs.
        """
        self.check_idle()
        assert covered.index >= self._state.applied.index, (
            f"{covered} is before {self._state.applied}, which was applied"
        )
        state = self._state
        base = self._files.manifest
        unflushed = state.freeze()
        self._is_flush_requested = False
        self._chooser.note_flush(base.next_version, self._space.file_bytes)
        owners = {path: state.databases[path] for path in sorted(state.databases)}
        databases = tuple(
            DatabaseToFlush(it.path, it.files, it.frozen, it.take_deleted_spans()) for it in owners.values()
        )
        epochs = {path: base.epochs.get(path, ()) for path, owner in owners.items() if owner.continues_epochs}
        for owner in owners.values():
            owner.continues_epochs = True
        schema_changes: Iterable[Change] = unflushed.journal.changes
        page_files = self._files.catalog.page_files
        if repaired := self._health.catalog.damage:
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
                epochs=epochs,
                next_version=base.next_version + 1,
                next_deletion=state.next_deletion,
                next_created=state.schema.next_created,
                ended_moves=self._moves.ended,
                format=self._files.place.settings.format,
            ),
            page_files=page_files,
            databases=databases,
            schema_changes=schema_changes,
            schema_bytes=state.schema.size_bytes,
            repaired=repaired,
            version=base.next_version,
            widened=state.schema.widened,
        )
        job = FlushJob(
            self._files.place,
            task,
            self._files.access,
            on_finish=lambda: self._finish_flush(task, owners),
            on_end=self.end_job,
            on_failure=partial(self._undo_flush, task, owners, unflushed),
            on_proved=partial(self.remember_checksums, task.widened),
        )
        self.begin_job(job)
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
        self._files.adopt(task.catalog, task.widened)
        self._health.catalog.note_rewritten(task.repaired)
        self._health.failed_jobs.forget([MEMORY])
        self._submit(task.forget_memory)

    def _undo_flush(
        self, task: FlushTask, owners: Mapping[str, Database], unflushed: Unflushed, failure: JobFailed
    ) -> None:
        """Restore the state from before a failed flush. `covered` has not changed, so the log keeps its entries."""
        self._state.thaw(unflushed)
        for database in task.databases:
            owners[database.path].deleted_spans += database.deleted_spans
            owners[database.path].continues_epochs &= database.path in task.base.epochs
        self._is_flush_requested = True
        self._health.failed_jobs.note([MEMORY], failure.message)
        log.error("flush_failed", directory=self._files.place.directory, reason=failure.message)

    # -- compaction

    def begin_sweep(self) -> None:
        """Start a sweep, the periodic pass in which compaction and ordering lower their thresholds.

        They then also rewrite files for late or deleted points that would otherwise be too few to be worth it.
        """
        self._chooser.begin_sweep(self._space.file_bytes)
        self.swept_version = self._files.next_version

    def is_compacting(self, database: str, first: int, last: int) -> bool:
        """Return True if the running compaction replaces files of the database that overlap this time range."""
        if self._compacted is None or self._compacted.database != database:
            return False
        return any(file.min_time <= last and first <= file.max_time for file in self._compacted.files)

    def reserve(self, files: Iterable[DataFile]) -> None:
        """Keep compaction away from these files, instead of the files of the previous call."""
        self._reserved_paths = frozenset(file.directory_path for file in files)

    def begin_compaction(
        self,
        most_bytes: float = inf,
        should_stop: Callable[[], bool] = lambda: False,
        *,
        may_fold: bool = False,
        only_splits: bool = False,
        postponed: frozenset[str] = frozenset(),
        ordered_before: float = -inf,
    ) -> Job | None:
        """Begin a job that merges files or drops deleted points, or return None if none is worth it; see `Chooser`.

        The job may instead be a survey, which loads the file indexes that the choice needs first. So call this again
        after each job.

        Old and new files exist together for a while, so no job is chosen whose new files are expected to exceed
        `most_bytes` in total. The job stops without an effect if `should_stop` returns true, or if the points in memory
        exceed twice their limit. Raise `Busy` if another job runs.

        A *split* is a job that writes separate files for the buckets (hash partitions of the devices) that are moving
        to another data group. It may continue up to four times the memory limit. With `only_splits`, no other job is
        chosen. Only a split takes a `postponed` file, whose compaction is paused after a lack of memory or repeated
        crashes.

        `may_fold` also allows jobs that rewrite much data for a few late or deleted points. Data before the timestamp
        `ordered_before` will probably be rewritten sorted by series soon, so its files are merged less eagerly.
        """
        self.check_idle()
        self._compaction_room = most_bytes
        usable = self._usable_databases(postponed, ordered_before)
        splits = self._files.place.splits
        if only_splits:
            choice = next_split(usable, splits, most_bytes)
        else:
            choice = self._chooser.choose(usable, self._files.place.settings, most_bytes, splits, may_fold=may_fold)
        if isinstance(choice, IndexSurvey):
            return self._begin_survey(choice, has_room=most_bytes >= _SURVEY_ROOM_BYTES)
        if choice is None:
            return None
        job = self._begin_chosen(choice, lambda next_bytes: should_stop())
        job.optional_inputs = () if choice.is_split else choice.files
        return job

    def begin_reclaim(self, reclaim: Reclaim, room_bytes: Callable[[], float]) -> Job | None:
        """Begin a compaction that only frees the space of deleted points, or return None; see `Reclaimer`.

        The job may instead be a survey, which first counts the deleted rows of files. The compaction stops without an
        effect before a write that is larger than `room_bytes`.
        """
        self.check_idle()
        choice = self._space.choose_reclaim(self._usable_databases(), reclaim)
        if choice is None:
            return None
        if isinstance(choice, IndexSurvey):
            return self._begin_survey(choice, has_room=False)

        def should_stop(next_bytes: int) -> bool:
            if is_stopped := next_bytes > room_bytes():
                self._space.reclaimer.note_stopped(choice)
            return is_stopped

        return self._begin_chosen(choice, should_stop)

    def check_split(self, parts: Mapping[str, Buckets | None]) -> None:
        """Raise `Busy` while buckets that are to move may share files with other buckets. For any thread.

        `parts` gives the moving buckets (hash partitions) by database, or None for a whole database. It raises
        `DiskNearlyFull` instead if the disk lacks the space to split such a file.
        """
        if any(parts.values()):
            own_files(self._files.catalog.files, parts, self._compaction_room)

    def waiting_space(self, reclaim: Reclaim) -> Iterator[WaitingSpace]:
        """Yield the disk space that deleted points still take, with the reasons. Any thread may call this method."""
        with self._state.lock:
            databases = list(self._state.databases.values())
        unusable = self._files.place.health.unusable
        return self._space.waiting([Usable(database, unusable) for database in databases], reclaim)

    def _usable_databases(self, postponed: frozenset[str] = frozenset(), ordered_before: float = -inf) -> list[Usable]:
        """Return the databases that may be compacted.

        A database is left out while it has files from a move that no saved catalog lists yet.
        """
        unnamed = self._moves.unnamed_databases
        databases = self._state.databases
        paused = self._files.place.health.unusable | self._reserved_paths
        return [
            Usable(databases[path], paused, postponed, ordered_before)
            for path in sorted(databases)
            if path not in unnamed
        ]

    def _begin_survey(self, survey: IndexSurvey, *, has_room: bool) -> SurveyJob:
        owner = self._state.databases[survey.database]
        before = owner.files
        task = SurveyTask(self._files.catalog, survey, before, may_save=has_room)

        def finish() -> None:
            self._chooser.note_surveyed(task.indexes)
            catalog = task.catalog or task.base.with_files(survey.database, task.files)
            with self._state.lock:
                owner.replace_files(before, task.files)
                self._keep_needed_deletions(catalog.root)
            self._files.adopt(catalog)

        job = SurveyJob(self._files.place, task, self._files.access.index_of, finish, self.end_job)
        self.begin_job(job)
        return job

    def _begin_chosen(self, choice: Choice, should_stop: Callable[[int], bool]) -> CompactionJob:
        state = self._state
        owner = state.databases[choice.database]
        task = CompactionTask(self._files.catalog, owner.files, choice, self._files.widened)
        stop_at_memory_bytes = (4 if choice.is_split else 2) * self.memtable_limit_bytes
        job = CompactionJob(
            self._files.place,
            task,
            self._files.access,
            on_finish=lambda: self.finish_compaction(task, owner),
            on_end=self.end_job,
            on_failure=partial(self.pause, choice),
            on_proved=partial(self.remember_checksums, task.widened),
            should_stop=lambda next_bytes: state.active_bytes > stop_at_memory_bytes or should_stop(next_bytes),
            proved_checksum=self._history.tested.proved_checksum,
        )
        self.begin_job(job)
        self._compacted = choice
        return job

    def pause(self, choice: Choice, failure: JobFailed) -> None:
        """Pause the input files of a failed job, so that the next jobs leave them alone."""
        inputs = [file.directory_path for file in choice.files]
        self._health.failed_jobs.note(inputs, failure.message)
        log.error("compaction_failed", directory=self._files.place.directory, files=inputs, reason=failure.message)

    def finish_compaction(self, task: CompactionTask, owner: Database) -> None:
        """Put the new files in the place of the inputs, unless the job has stopped without an effect."""
        if task.catalog is None:
            is_memory_full = self._state.active_bytes > self.memtable_limit_bytes
            self._chooser.note_stopped(task.choice, is_memory_full=is_memory_full)
            return
        self._chooser.note_done(task.choice, task.written)
        with self._state.lock:
            owner.replace_files(task.files, task.catalog.file_sets[owner.path])
            self._keep_needed_deletions(task.catalog.root)
        self._files.adopt(task.catalog)

    # -- installs

    def begin_install(self, received: Manifest, staged: Mapping[str, str]) -> InstallJob:
        """Begin to replace the whole store by a snapshot. `staged` maps the `directory_path` of files to their paths.

        The other files of the snapshot are files of this store, which it keeps. Until the job is finished, the store
        does not change and nothing may be applied. A file that is neither staged nor in the store's catalog, or a
        staged file with a damaged footer, raises `MalformedInput` from `run` and `finish`. The store stays as it is.
        """
        self.check_idle()
        task = InstallTask(received, staged, self._files.catalog, self._state.next_deletion, self._moves.ended)
        job = InstallJob(self._files.place, task, self._files.access, lambda: self._finish_install(task), self.end_job)
        self.begin_job(job)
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
        self._health.failed_jobs.forget([MEMORY])
        self._files.adopt(task.catalog, task.schema.widened)
        # The next flush removes the files of a move that ended during the install.
        self._is_flush_requested = bool(self._moves.ended)
