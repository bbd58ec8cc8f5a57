"""Chooses the next compaction of a store (docs/internals/storage.md, "Compaction").

There are four kinds of job. A *merge* joins flushes of a similar size, where a flush means all files of one version. A
*rewrite* drops the deleted rows of one flush. A *split* separates the buckets that a move sends to different groups. A
*fold* writes much for a small gain, such as a few late points, so folds run only when nothing else is due (`folds.py`).

The choice runs in a turn of the node's runtime, so its work must stay bounded, however long the history is. It reads no
file, and looks only at a batch of the partitions whose state says that they may need work. If it needs an index that is
not in memory, or has more partitions to look at, it returns a *survey* instead of a compaction. The survey loads the
indexes in the background, and the choice continues afterwards.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, islice
from math import inf

from iotdb_cluster.storage.timeseries.jobs.folds import SWEEP_EVERY_FLUSHES, SWEPT_SHARE, FoldPolicy
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice, DatabaseTimes, PartitionWork
from iotdb_cluster.storage.timeseries.jobs.survey import SURVEY_FILES, IndexSurvey
from iotdb_cluster.storage.timeseries.parquet.file_facts import BucketShares
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.partitions import Partition, PartitionState
from iotdb_cluster.storage.timeseries.read.database import Database
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.buckets import BucketSplit

_DOUBLINGS_MAX = 10
"""The most times that the wait of a rewrite is doubled when full memory keeps stopping it."""

_FILES_PER_STEP = 256
"""The approximate number of files that each of the two steps of a choice looks at, in whole partitions."""


@dataclass(frozen=True, slots=True)
class Usable:
    """A database that may be compacted, and the files that compaction must leave alone for now."""

    database: Database
    paused: frozenset[str]
    """The paths of the files that are damaged, are being rewritten sorted by series, or wait after a failed job."""
    postponed: frozenset[str] = frozenset()
    """The paths of the files that compaction may take only to separate the buckets of a move; see `OptionalJobs`."""
    ordered_before: float = -inf

    @property
    def times(self) -> DatabaseTimes:
        return DatabaseTimes(self.database.expired, self.database.expiry_times, self.ordered_before)

    def allows(self, file: DataFile) -> bool:
        """True if a job may take this file alone."""
        return file.directory_path not in self.paused

    def least_version_in(self, partition: Partition) -> float:
        """Return the least file version that a merge in this partition may take.

        A merge must take all versions between its oldest and its newest input, so it cannot reach across a paused or
        postponed file. The newer files of the partition are still merged.
        """
        files = self.database.files.between(*partition.span) if self.paused or self.postponed else ()
        waiting = [file for file in files if not self.allows(file) or file.directory_path in self.postponed]
        return max([file.version + 1 for file in waiting], default=-inf)


class _IndexMissing(Exception):
    """The choice needs an index that is not in memory."""


class Chooser:
    """Chooses the next compaction, and records in each partition's state when it must be looked at again.

    The first step looks in a batch of changed, and then deferred, partitions for files to merge, or to rewrite without
    deleted rows. The second step is a *round* through all deferred partitions, from the latest to the earliest. It also
    looks for *folds*, which rewrite much data for a few late or deleted points. A round runs only while `may_fold` is
    true, and over as many choices as it needs. After a merge was stopped early, the chooser picks smaller merges.
    """

    def __init__(self, settings: StoreSettings, cached_index: Callable[[DataFile], FileIndex | None]) -> None:
        self._most_cells = self._merge_cells = settings.compacted_max_cells
        self._least_sweep_bytes = settings.least_sweep_bytes
        self._stopped_rewrites = 0
        self._flushes_until_rewrite = 0
        self._has_merged_last = False
        """True if the last choice was a merge, so that a split for a move has priority now.

        An import always leaves something to merge, and would otherwise hold the move up.
        """
        self._folds = FoldPolicy()
        self._is_sweep_new = False
        self._cached_index = cached_index
        self._surveyed: Mapping[str, FileIndex] = {}
        """The file indexes from the last survey. The cache may be too small for all that one partition needs."""
        self._round: dict[str, int] = {}
        """For each database, the first time of the last partition that the present search has finished."""

    def choose(
        self,
        databases: Sequence[Usable],
        settings: StoreSettings,
        most_bytes: float,
        splits: Mapping[str, BucketSplit],
        *,
        may_fold: bool,
    ) -> Choice | IndexSurvey | None:
        """Return the next compaction, or the files whose indexes must be loaded first, or None if there is no work.

        The merge of the most flushes alternates with a split for a move. Next comes the rewrite whose deleted rows have
        waited longest, and then, with `may_fold`, any fold for a few late or deleted points. Rewrites and folds are
        not chosen for some flushes after full memory has stopped a rewrite.
        """
        size = int(min(settings.compacted_max_bytes, most_bytes))
        settings = replace(settings, compacted_max_cells=self._merge_cells, compacted_max_bytes=size)
        found = self._urgent_work(databases, settings, most_bytes, splits)
        if found is None and may_fold and not self._flushes_until_rewrite:
            found = self._next_of_round(databases, settings, most_bytes)
        if found is None:
            self._allow_larger_merges()
            self._surveyed = {}
        return found

    def _urgent_work(
        self, databases: Sequence[Usable], settings: StoreSettings, most_bytes: float, splits: Mapping[str, BucketSplit]
    ) -> Choice | IndexSurvey | None:
        states = PartitionState.CHANGED, PartitionState.DEFERRED
        batch = list(_batch(chain.from_iterable(_partitions_in(databases, {state}, {}) for state in states)))
        merges: list[Choice] = []
        rewrites: list[Choice] = []
        surveys: list[IndexSurvey] = []
        idle: list[PartitionWork] = []
        for usable, partition in batch:
            work = self._work_in(usable, partition, settings)
            count = len(merges) + len(rewrites) + len(surveys)
            try:
                if (needed := _survey_for(work)) is None:
                    merges += work.merges()
                    rewrites += () if self._flushes_until_rewrite else work.rewrites(most_bytes)
                elif work.is_filling:  # The facts of older partitions can wait for a round, which is rationed.
                    surveys.append(needed)
            except _IndexMissing:
                if partition.state is PartitionState.CHANGED:
                    surveys.append(IndexSurvey(work.database, tuple(work.files)))
            if count == len(merges) + len(rewrites) + len(surveys):
                idle.append(work)
        # They are deferred at once. Otherwise, partitions whose indexes displace each other would take turns for ever.
        more = _defer(databases, idle)
        best = max(merges, key=lambda choice: choice.flushes, default=None)
        rewrite = min(rewrites, key=lambda choice: min(file.clean for file in choice.files), default=None)
        split = next_split(databases, splits, most_bytes) if best is None or self._has_merged_last else None
        self._has_merged_last = split is None and best is not None
        return split or best or rewrite or next(iter(surveys), more)

    def _next_of_round(
        self, databases: Sequence[Usable], settings: StoreSettings, most_bytes: float
    ) -> Choice | IndexSurvey | None:
        if self._is_sweep_new:
            self._is_sweep_new = False
            for usable in databases:
                _reopen_wasteful(usable.database, settings.compact_at_deleted)
        states = {PartitionState.DEFERRED, PartitionState.JOINED}
        if self._folds.is_sweeping:
            states.add(PartitionState.AWAITS_SWEEP)
        finished: dict[str, dict[Partition, PartitionState]] = {}
        found: Choice | IndexSurvey | None = None
        for usable, partition in _batch(_partitions_in(databases, states, self._round)):
            work = self._work_in(usable, partition, settings)
            try:
                choices = chain(work.merges(), work.rewrites(most_bytes), work.folds(self._folds, most_bytes))
                found = _survey_for(work) or next(choices, None)
                if found is None:
                    state = self._state_without_work(work, most_bytes)
                    finished.setdefault(work.database, {})[partition] = state
                    self._round[work.database] = partition.first
            except _IndexMissing:
                found = IndexSurvey(work.database, tuple(work.files))
            if found is not None:
                break
        for usable in databases:
            database = usable.database
            database.files = database.files.with_states(finished.get(database.path, {}))
        left = next(_partitions_in(databases, states, self._round), None)
        if found is None and left is not None:
            return IndexSurvey(left[0].database.path)
        if found is None:
            self._round = {}
            self._folds.end_sweep()
        return found

    def _state_without_work(self, work: PartitionWork, most_bytes: float) -> PartitionState:
        """Return the new state of a partition in which no job was found.

        The partition stays deferred if a temporary cause, such as a lack of disk space, may have hidden a job.
        """
        had_room = most_bytes >= sum([file.size for file in work.files])
        was_limited = not (had_room and work.is_whole and self._merge_cells == self._most_cells)
        if was_limited or work.is_filling:
            return PartitionState.DEFERRED
        sweep = FoldPolicy()
        sweep.begin_sweep(inf)
        return PartitionState.TIDY if next(work.folds(sweep, inf), None) is None else PartitionState.AWAITS_SWEEP

    def _work_in(self, usable: Usable, partition: Partition, settings: StoreSettings) -> PartitionWork:
        return PartitionWork(
            usable.database.files, partition, usable.least_version_in(partition), settings, self._index_of, usable.times
        )

    def _index_of(self, file: DataFile) -> FileIndex:
        index = self._surveyed.get(file.directory_path) or self._cached_index(file)
        if index is None:
            raise _IndexMissing
        return index

    def begin_sweep(self, store_bytes: int) -> None:
        self._folds.begin_sweep(max(self._least_sweep_bytes, SWEPT_SHARE * store_bytes))
        self._is_sweep_new = True
        self._round = {}

    def note_flush(self, version: int, store_bytes: int) -> None:
        """Record a flush, and begin a sweep (the weekly, more thorough pass of compaction) if one is due.

        The search through deferred partitions also begins again at the latest one, so that today's late points need not
        wait for the work on years of history.
        """
        if version % SWEEP_EVERY_FLUSHES == 0:
            self.begin_sweep(store_bytes)
        self._round = {}
        self._flushes_until_rewrite = max(0, self._flushes_until_rewrite - 1)

    def note_surveyed(self, indexes: Mapping[str, FileIndex]) -> None:
        self._surveyed = indexes

    def note_done(self, choice: Choice, written: Iterable[DataFile]) -> None:
        if choice.is_fold:
            self._folds.note_folded(written, is_merge=choice.flushes > 1)
        if choice.flushes == 1:
            self._stopped_rewrites = 0
        # The job may have changed a partition that the round has passed.
        last = max([file.max_time for file in choice.files])
        if choice.database in self._round:
            self._round[choice.database] = max(self._round[choice.database], last + 1)
        self._allow_larger_merges()

    def note_stopped(self, choice: Choice, *, is_memory_full: bool) -> None:
        """Record that a job was stopped early, which may make the next job smaller or delay it.

        If the job was a merge, the limit on the cells of a merge is halved. If full memory has stopped a rewrite, the
        next rewrite waits for twice as many flushes as the last one did, up to `_DOUBLINGS_MAX` doublings.
        """
        if choice.flushes > 1:
            self._merge_cells = max(1, self._merge_cells // 2)
        elif is_memory_full:
            self._stopped_rewrites += 1
            self._flushes_until_rewrite = 1 << min(self._stopped_rewrites, _DOUBLINGS_MAX)

    def _allow_larger_merges(self) -> None:
        self._merge_cells = min(2 * self._merge_cells, self._most_cells)


def _partitions_in(
    databases: Sequence[Usable], states: set[PartitionState], before: Mapping[str, int]
) -> Iterator[tuple[Usable, Partition]]:
    for usable in databases:
        database = usable.database
        for partition in database.files.partitions_in(states, before.get(database.path, inf)):
            yield usable, partition


def _reopen_wasteful(database: Database, least_share: float) -> None:
    """Mark the finished (`TIDY`) partitions that have many deleted rows, so that the sweep looks at them again.

    They were left for a TTL to drop, but that TTL may have been removed since.
    """
    wasteful = [
        partition
        for page in database.files.pages
        if page.greatest_deleted_share >= least_share
        for partition in page.partitions
        if partition.state is PartitionState.TIDY and any(file.deleted_share >= least_share for file in partition.files)
    ]
    database.files = database.files.with_states(dict.fromkeys(wasteful, PartitionState.AWAITS_SWEEP))


def _batch(partitions: Iterable[tuple[Usable, Partition]]) -> Iterator[tuple[Usable, Partition]]:
    files = 0
    for usable, partition in partitions:
        yield usable, partition
        files += len(partition.files)
        if files >= _FILES_PER_STEP:
            return


def _survey_for(work: PartitionWork) -> IndexSurvey | None:
    files = tuple(islice((file for file in reversed(work.files) if not file.is_surveyed), SURVEY_FILES))
    return IndexSurvey(work.database, files) if files else None


def _defer(databases: Sequence[Usable], idle: Sequence[PartitionWork]) -> IndexSurvey | None:
    """Mark partitions without urgent work as deferred, which leaves them to the slower pass through all history.

    If other changed partitions remain, return a survey without files. It makes the choice continue in a later iteration
    of the event loop.
    """
    deferred: dict[str, dict[Partition, PartitionState]] = {}
    for work in idle:
        deferred.setdefault(work.database, {})[work.partition] = PartitionState.DEFERRED
    for usable in databases:
        database = usable.database
        database.files = database.files.with_states(deferred.get(database.path, {}))
    left = next(_partitions_in(databases, {PartitionState.CHANGED}, {}), None)
    return None if left is None else IndexSurvey(left[0].database.path)


def next_split(
    databases: Sequence[Usable], splits: Mapping[str, BucketSplit], most_bytes: float
) -> Choice | IndexSurvey | None:
    """Choose a file that must be split because its devices will move to different groups.

    The databases are searched in the given order, each from its latest file.

    Paused files, and files larger than `most_bytes`, are not chosen. If the search first reaches a file that is not
    paused and whose buckets are not known yet, return a survey that reads its index instead.
    """
    for usable in databases:
        path = usable.database.path
        if path not in splits:
            continue
        files = filter(usable.allows, mixed_files(usable.database.files, splits[path]))
        for file in files:
            if file.facts is None:
                others = (each for each in islice(files, SURVEY_FILES - 1) if each.facts is None)
                return IndexSurvey(path, (file, *others))
            if file.size <= most_bytes:
                return Choice(path, (file,), is_split=True)
    return None


def mixed_files(files: FileSet, split: BucketSplit) -> Iterator[DataFile]:
    """Yield the files that may have devices which `split` sends to different groups. The latest file comes first."""
    known: dict[BucketShares | None, bool] = {None: True}

    def is_mixed(shares: BucketShares | None) -> bool:
        if shares is not None and shares not in known:
            known[shares] = len({split[bucket] for bucket in shares.buckets}) > 1
        return known[shares]

    for page in reversed(files.pages):
        if any(map(is_mixed, page.bytes_by_shares)):
            yield from (file for file in reversed(page.files) if file.facts is None or is_mixed(file.facts.shares))
