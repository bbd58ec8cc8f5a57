"""Rewrites one time range of a store at a time into files that are sorted by series.

This is called *ordering*, and the new files are *tiles*. It runs beside the store's other jobs
(docs/internals/storage.md, "Ordering a span").
"""

from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial

from iotdb_cluster.storage.timeseries.history.periods import deletions_of, periods_of
from iotdb_cluster.storage.timeseries.jobs.folds import SWEEP_EVERY_FLUSHES, span_of
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice
from iotdb_cluster.storage.timeseries.ordering.jobs import OrderingJob, OrderingTask, SwitchJob
from iotdb_cluster.storage.timeseries.ordering.long_partitions import LongPartitions
from iotdb_cluster.storage.timeseries.ordering.planning import DueSpan, OrderingLimits, choose_ordering, due_spans
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.pins import Pin
from iotdb_cluster.storage.timeseries.read.database import Database
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.storage.timeseries.store_files import StoreFiles
from iotdb_cluster.storage.timeseries.store_history import StoreHistory
from iotdb_cluster.storage.timeseries.store_jobs import StoreJobs
from iotdb_cluster.storage.timeseries.store_moves import StoreMoves


@dataclass(frozen=True, slots=True)
class OrderingPlan:
    """The files that were chosen to be sorted by series, and their database as it was at that moment."""

    choice: Choice
    owner: Database
    files: FileSet


class _Stage(Enum):
    WRITING = auto()
    STOPPING = auto()
    READY = auto()
    SWITCHING = auto()


@dataclass(slots=True)
class _Ordering:
    plan: OrderingPlan
    task: OrderingTask
    pins: list[Pin]
    stage: _Stage = _Stage.WRITING


class StoreOrdering:
    """Rewrites a store's history into tiles, the data files that are sorted by series.

    `plan` chooses the files, `begin` returns the job that writes the tiles, and `begin_switch` the job that puts them
    into the catalog. Only the second job excludes other jobs. Call the methods in a turn, unless they say otherwise.
    Call `due_spans` and `plan` outside of turns, because they may read files.
    """

    def __init__(
        self, state: StoreState, files: StoreFiles, moves: StoreMoves, history: StoreHistory, jobs: StoreJobs
    ) -> None:
        self._state = state
        self._files = files
        self._moves = moves
        self._history = history
        self._jobs = jobs
        self._ordering: _Ordering | None = None
        self._attempts = 0
        self._long_partitions = LongPartitions(files.access, files.place.settings)
        self.has_switched = False
        """True if the job that began last has put its files into the catalog."""

    @property
    def is_running(self) -> bool:
        """True from `begin` until the tiles are in the catalog or are given up. Any thread may read it."""
        return self._ordering is not None

    # -- the choice, for any thread but the runtime's

    def due_spans(self, database: str, limits: OrderingLimits) -> list[DueSpan]:
        """Return the time ranges of a database that wait to be sorted by series.

        Some may not be allowed to begin yet.
        """
        owner = self._state.databases.get(database)
        if owner is None:
            return []
        spans = due_spans(owner.files, self._with_sweep(limits))
        return [due for due in spans if not (_is_expiring(due, owner) or self._long_partitions.is_ruled_out(due))]

    def plan(
        self, database: str, limits: OrderingLimits, *, takes_earlier_releases: bool, postponed: Container[str] = ()
    ) -> OrderingPlan | None:
        """Choose the next files of a database to sort by series, or return None if none are due and allowed.

        Raises `FileDamaged` if an index cannot be read. The next plan leaves that time range out.
        """
        with self._history.pinned(database) as present:
            if present is None:
                return None
            checksums = self._history.checksums_of(database, present.widened)
            deletions = deletions_of(database, present.all_deletions)

            def has_checksums(due: DueSpan) -> bool:
                """Tell whether each period (set of overlapping files) in the range has a checksum, or is expiring.

                A backup needs these checksums to recognise the points of its own files in the rewritten files. A period
                that a TTL is still deleting gets no checksum.
                """
                periods = (each for each in periods_of(due.files, deletions) if _lies_in(each.files, due))
                awaited = (period for period in periods if not period.is_expiring(present.expiry_times))
                return all(checksums.known(period) is not None for period in awaited)

            def is_allowed(due: DueSpan) -> bool:
                if _is_expiring(due, present.owner) or self.is_disputed(due.files):
                    return False
                if any(file.directory_path in postponed for file in due.files):
                    return False
                # A file may cross the span. A plan that `_holds` refuses for its other times would be chosen for ever.
                if not self._are_usable(present.files.between(*span_of(due.files))):
                    return False
                if due.is_of_earlier_release and not (takes_earlier_releases and has_checksums(due)):
                    return False
                return not due.needs_bands or self._long_partitions.gains_bands(due)

            choice = choose_ordering(present.files, self._with_sweep(limits), is_allowed, self._files.access.index_of)
            return None if choice is None else OrderingPlan(choice, present.owner, present.files)

    def is_disputed(self, files: Sequence[DataFile]) -> bool:
        """Return True if another replica differs within the time range of these files.

        Sorting the files by series would extend that dispute, because each new file covers the whole time range.
        """
        first, last = span_of(files)
        spans = self._history.disputes.by_database().get(files[0].database, ())
        return any(span.first <= last and first <= span.last for span in spans)

    def _with_sweep(self, limits: OrderingLimits) -> OrderingLimits:
        by_flushes = self._files.next_version - self._files.next_version % SWEEP_EVERY_FLUSHES
        return replace(limits, swept_version=max(self._jobs.swept_version, by_flushes))

    def _are_usable(self, files: Sequence[DataFile]) -> bool:
        return self._files.place.health.unusable.isdisjoint(file.directory_path for file in files)

    # -- writing

    def begin(
        self, plan: OrderingPlan, should_stop: Callable[[int], bool] = lambda next_bytes: False
    ) -> OrderingJob | None:
        """Return the job that writes a plan's files again, sorted by series.

        The result is None if the job cannot begin, or if the plan is outdated.

        See `CompactionJob` for `should_stop`.
        """
        if self.is_running or not self._holds(plan):
            return None
        # The result of that compaction would outdate the plan, and all tiles would be written in vain.
        if self._jobs.is_compacting(plan.choice.database, *span_of(plan.choice.files)):
            return None
        self.has_switched = False
        self._attempts += 1
        task = OrderingTask(
            self._files.catalog, plan.owner.files, plan.choice, self._files.widened, attempt=self._attempts
        )
        # Other jobs may drop the inputs and the schema file meanwhile.
        ordering = _Ordering(plan, task, [task.files, *self._files.manifest.paths])
        with self._state.lock:
            self._state.pins.add(ordering.pins)
        self._ordering = ordering
        # If compaction could take the inputs, one late point would make the span begin again.
        self._jobs.reserve(plan.choice.files)

        def must_stop(next_bytes: int) -> bool:
            return ordering.stage is _Stage.STOPPING or not self._is_present(plan.owner) or should_stop(next_bytes)

        return OrderingJob(
            self._files.place,
            task,
            self._files.access,
            on_finish=lambda: None,
            on_end=partial(self._end_writing, ordering),
            on_failure=partial(self._jobs.pause, plan.choice),
            on_proved=partial(self._jobs.remember_checksums, task.widened),
            should_stop=must_stop,
            proved_checksum=self._history.tested.proved_checksum,
        )

    def _end_writing(self, ordering: _Ordering) -> None:
        if ordering.task.proved is None or ordering.stage is _Stage.STOPPING:
            self._give_up(ordering)
        else:
            ordering.stage = _Stage.READY

    def stop(self) -> bool:
        """Give up the running rewrite by series, unless its switch has begun.

        Return False while its job still uses the store's directory.
        """
        ordering = self._ordering
        if ordering is not None and ordering.stage is _Stage.WRITING:
            ordering.stage = _Stage.STOPPING
        elif ordering is not None and ordering.stage is _Stage.READY:
            self._give_up(ordering)
        return not self.is_running

    def _give_up(self, ordering: _Ordering) -> None:
        self._files.discard([file.directory_path for file, _ in ordering.task.proved or ()])
        self._end_ordering(ordering)

    def _end_ordering(self, ordering: _Ordering) -> None:
        self._files.unpin(ordering.pins)
        self._jobs.reserve(())
        self._ordering = None

    # -- the switch

    def begin_switch(self) -> SwitchJob | None:
        """Return the job that puts the finished files, sorted by series, into the catalog. None if there are none.

        Raises `Busy` if another job runs. If the finished files can no longer replace their inputs, they are discarded,
        and the result is None as well.
        """
        ordering = self._ordering
        if ordering is None or ordering.stage is not _Stage.READY:
            return None
        self._jobs.check_idle()
        if not self._holds(ordering.plan):
            self._give_up(ordering)
            return None
        ordering.stage = _Stage.SWITCHING
        owner = ordering.plan.owner
        task = replace(ordering.task, base=self._files.catalog, files=owner.files)

        def finish() -> None:
            self._jobs.finish_compaction(task, owner)
            self.has_switched = True
            self._end_ordering(ordering)

        on_proved = partial(self._jobs.remember_checksums, task.widened)
        job = SwitchJob(self._files.place, task, self._files.access, finish, self._jobs.end_job, on_proved)
        self._jobs.begin_job(job)
        return job

    def _holds(self, plan: OrderingPlan) -> bool:
        """Return True if the new files of a plan can still replace its inputs.

        Later flushes do not matter, because a file with a greater version overrides the new files as it did the inputs.
        No other file of this time range may have been added or removed. For example, if a flush has dropped a wholly
        deleted input, it has also dropped that deletion, and the new files would bring the points back.
        """
        database = plan.choice.database
        if not self._is_present(plan.owner) or database in self._moves.unnamed_databases or self._files.has_splits:
            return False
        span = span_of(plan.choice.files)
        version = max(file.version for file in plan.choice.files)

        def older_names(files: FileSet) -> list[str]:
            return [file.name for file in files.between(*span) if file.version <= version]

        files = plan.owner.files
        return older_names(files) == older_names(plan.files) and self._are_usable(files.between(*span))

    def _is_present(self, owner: Database) -> bool:
        """Return True if `owner` is still the store's object for its database.

        A DROP and the install of a copy replace this object.
        """
        return self._state.databases.get(owner.path) is owner


def _is_expiring(due: DueSpan, owner: Database) -> bool:
    """True if all devices have begun to expire in a time range. Its files are about to be dropped, one by one."""
    return span_of(due.files)[0] <= owner.expired


def _lies_in(files: Sequence[DataFile], due: DueSpan) -> bool:
    """Return True if these files, which overlap each other in time, all lie within the time range of `due`.

    A set of files that reaches beyond the range may have more members outside of it, and is split first.
    """
    first, last = span_of(files)
    return due.span[0] <= first and last <= due.span[1]
