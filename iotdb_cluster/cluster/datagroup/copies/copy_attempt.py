"""Fetches the content of another replica into a staging directory, for a snapshot or a repair.

The source makes an *offer*: a pinned view of its files at one log entry. This module plans which local files already
have the offered points, and fetches only the others. The store's files do not change here. The caller installs the
result, which switches everything at once. If there is too little disk space for that, the result may be only one *step*
of the way.

The source is not always right, so a copy must never destroy what may be the only copy of some rows. Before it replaces
files that are damaged, disputed, or of a time range that the source has lost, it links them into the directory
`damaged`. If it replaces one side of a dispute without a person's choice, it also writes a note that `status` shows.
See docs/internals/storage.md, "Copies".
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.flushing.room import copy_floor_bytes
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.copy_limit import CopyLimit
from iotdb_cluster.cluster.transfer.copy_plan import CopyPlan, Holding, plan_copy
from iotdb_cluster.cluster.transfer.copy_steps import CopySteps
from iotdb_cluster.cluster.transfer.earlier_files import EarlierFiles
from iotdb_cluster.cluster.transfer.pull import PULL_BYTES, RateLimit, SpaceLimit, pull_file
from iotdb_cluster.cluster.transfer.range_sources import Helper, OwnSide, RangeSources, RangeUnavailable, at_hand
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.cluster.transfer.staging import StagingArea
from iotdb_cluster.errors import DiskNearlyFull, FileDamaged, MalformedInput, RequestError
from iotdb_cluster.pending import pause
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period, periods_of
from iotdb_cluster.storage.timeseries.parquet.aside import keep_aside
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, DataFile, Manifest
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import GroupId, Node
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.spans import MarkedSpan, SpanLike, overlapping
from iotdb_cluster.types.status.report import SnapshotReport
from iotdb_cluster.types.unknown_ranges import UnknownCause

log = structlog.get_logger()

JOB_WAIT_MS = 10_000
"""How long a copy waits for a running flush or compaction of the store. A compaction stops soon, because the copy asks
it to.
"""

JOB_POLL_MS = 20

CheckFetched = Callable[[Sequence[tuple[DataFile, str]]], None]
"""Tests the content of fetched files at their paths, and raises a `RequestError` for an invalid one."""


@dataclass(frozen=True, slots=True)
class StagedCopy:
    """A fetched copy that is ready to be installed. Its fields are the arguments of `StoreJobs.begin_install`."""

    manifest: Manifest
    staged: Mapping[str, str]


async def wait_for_job(context: Context, store: GroupStore) -> None:
    clock = context.clock
    deadline = Deadline.after(clock, JOB_WAIT_MS)
    while store.jobs.is_busy and not deadline.has_passed(clock.now_ms()):
        await pause(Deadline.after(clock, JOB_POLL_MS))


class CopyAttempt:
    """One attempt to fetch the files that another replica offers. The next attempt reuses the files below `directory`,
    whatever its source.

    `report` is called with the progress, and with the reason of a failure. `granted_bytes` may be used on a full disk,
    if the copy frees more than it needs. Time ranges in which the source is damaged or outvoted come from the local
    store if possible, and otherwise from `helpers`, which are other replicas.
    """

    def __init__(
        self,
        context: Context,
        group: GroupId,
        store: GroupStore,
        offer: RemoteHistory,
        directory: str,
        report: Callable[[SnapshotReport], None],
        granted_bytes: Callable[[], int] = lambda: 0,
        *,
        helpers: Sequence[Helper] = (),
        check_fetched: CheckFetched | None = None,
    ) -> None:
        self._helpers = helpers
        self._check_fetched = check_fetched
        self._context = context
        self._group = group
        self._store = store
        self._offer = offer
        self._staging = StagingArea(context.disk, directory)
        self._report = report
        self._granted_bytes = granted_bytes
        cluster_format = max(offer.manifest.format, MINIMUM_FORMAT)
        self._earlier = EarlierFiles(context.disk, store.history, cluster_format, self._note_compared)
        self._progress = SnapshotReport(0)
        self._installed_bytes = 0
        """What the earlier steps of this attempt have fetched."""
        self._checksums = {
            database.path: store.history.checksums_of(database.path, database.widened)
            for database in offer.manifest.databases
        }
        """The checksums of the local files, by database. They use the source's schema, because the kept files will be
        read with it.
        """

    @asynccontextmanager
    async def staged(self, may_take_step: Callable[[], Awaitable[bool]] | None = None) -> AsyncIterator[StagedCopy]:
        """Fetch the files that differ from the source's, and yield the result. The body of the `async with` installs
        it.

        The store keeps its files until then. If the new files do not fit on the disk, and `may_take_step` agrees, the
        result may replace only some time ranges, and leave the store incomplete. Then call this method again.
        """
        with self._store.history.copying():
            await wait_for_job(self._context, self._store)
            own = self._store.snapshots.take(with_series=False)
            in_staging: list[DataFile] = []
            try:
                self._note(self._progress)
                self._learn_disputes(own.manifest)
                plan = await self._plan(own.manifest, self._with_earlier_files(own.manifest))
                # A helper may have served a range in which it has given up a file.
                self._dispute_lost_times(own.manifest, plan.manifest, _replaced_files(own.manifest, plan.manifest))
                if may_take_step is not None and not self._fits(plan, own.manifest) and await may_take_step():
                    plan = await self._first_step(plan, own.manifest)
                else:
                    self._note_plan(plan)
                files = _new_files(plan, own.manifest)
                space_limit = await self._fetch(plan, files, own.manifest)
                in_staging = files
                if self._check_fetched is not None:
                    self._check_fetched([(file, self._staging.path_of(file)) for file in files])
                self._keep_replaced(own.manifest, plan, space_limit)
                yield StagedCopy(plan.manifest, {file.directory_path: self._staging.path_of(file) for file in files})
                self._installed_bytes += _size_of(plan.fetched)
                if self._store.history.disputes.by_database():
                    self._store.history.disputes.request_comparison()
            except RequestError as error:
                if isinstance(error, MalformedInput):
                    self._staging.discard_damaged(in_staging)
                self._note(replace(self._progress, has_failed=True, lacks_room=isinstance(error, DiskNearlyFull)))
                raise
            finally:
                self._store.snapshots.release(own)
                if self._offer.has_checksums:
                    self._store.history.cache.save(self._spare_bytes())

    async def _plan(self, own: Manifest, holdings: Mapping[str, Sequence[Holding]]) -> CopyPlan:
        # An incomplete replica takes no entries, so the log is no other way for it.
        limit = CopyLimit(self._context.clock, self._offer.log_bytes if own.awaited is None else 0)
        sources = self._range_sources(own)
        plan = await plan_copy(self._offer, holdings, between_ranges=limit.check_time, range_sources=sources)
        limit.check_size(self._staging.missing_bytes(plan.fetched))
        limit.check_replaced(has_only_copies=bool(self._kept_aside(own, plan)))
        return plan

    def _kept_aside(self, own: Manifest, plan: CopyPlan) -> set[DataFile]:
        return {*self._disputed_files(own, plan.manifest), *self._last_copies(own, plan)}

    def _linked(self, own: Manifest, plan: CopyPlan) -> set[DataFile]:
        """Return the replaced files that stay on disk under another name, such as in an earlier node's directory."""
        disk, directory = self._context.disk, self._store.history.directory
        replaced = _replaced_files(own, plan.manifest)
        return {file for file in replaced if disk.is_linked(f"{directory}/{file.directory_path}")}

    def _frees_space(self, plan: CopyPlan, own: Manifest) -> bool:
        shrunk_bytes = _size_of(own.files) - _size_of(plan.manifest.files)
        return shrunk_bytes > _size_of(self._linked(own, plan))

    def _note_plan(self, plan: CopyPlan) -> None:
        total_bytes = self._installed_bytes + _size_of(plan.fetched)
        copied_bytes = total_bytes - self._staging.missing_bytes(plan.fetched)
        self._note(SnapshotReport(total_bytes, copied_bytes, compared_bytes=self._progress.compared_bytes))

    def _fits(self, plan: CopyPlan, own: Manifest) -> bool:
        """Remove the staged files that `plan` does not need, and tell whether the files still to fetch fit beside the
        old ones.
        """
        self._staging.remove_all_but(_new_files(plan, own))
        usable_bytes = self._usable_bytes(frees_space=self._frees_space(plan, own))
        return self._staging.missing_bytes(plan.fetched) <= usable_bytes

    async def _first_step(self, plan: CopyPlan, own: Manifest) -> CopyPlan:
        """Return the part of a plan that frees disk space for the rest.

        If there is no such part, return the whole plan, which must then wait for space.
        """
        chosen = plan
        step, needed_bytes = self._step_of(plan, own)
        if step is None and plan.manifest.deletions:
            # The plan keeps files with deleted points. The source may have smaller ones for the same times.
            holdings = {path: list(map(_only_undeleted, each)) for path, each in self._holdings(own).items()}
            chosen = await self._plan(own, holdings)
            step, _ = self._step_of(chosen, own)
        if step is not None:
            self._note_plan(chosen)
            # The step brings the source's records of lost files. Later steps could not tell that these are new.
            self._keep_last_copies(own, chosen, self._space_limit(0, frees_space=False))
            return replace(chosen, manifest=step)
        self._note_plan(plan)
        self._note(replace(self._progress, freed_bytes=max(0, self._progress.needed_bytes - needed_bytes)))
        return plan

    def _step_of(self, plan: CopyPlan, own: Manifest) -> tuple[Manifest | None, int]:
        """Return the manifest of the next step of a copy (None if it does not fit), and the disk space that the step
        requires.

        A step replaces the files of some time ranges. No range is replaced unless all can be, so the required space
        includes that of the later steps.
        """
        steps = CopySteps(own, plan.manifest, self._kept_aside(own, plan) | self._linked(own, plan))
        if (step := steps.without_deleted_files()) is not None:
            return step, 0
        for unknown in plan.unavailable:
            if unknown.cause is UnknownCause.DECAYED and overlapping([unknown], _fetched_in(plan, unknown.database)):
                raise RangeUnavailable.of(unknown)
        # A step uses the staged files of its own ranges, and removes the others. Links have taken no room.
        files = [file for file in _new_files(plan, own) if file not in self._earlier]
        staged_bytes = _size_of(files) - self._staging.missing_bytes(files)
        needed_bytes = steps.needed_bytes - staged_bytes
        if needed_bytes > self._usable_bytes(frees_space=self._frees_space(plan, own)):
            return None, needed_bytes
        # The other half of the room is left to the other groups of this node.
        return steps.with_next_ranges((self._spare_bytes() + staged_bytes) // 2), needed_bytes

    def _learn_disputes(self, own: Manifest) -> None:
        """Save the time ranges in which replicas disagree, as far as the source's offer names them or its lost files
        imply them.

        This replica may have been away while the others found a difference, or gave up a file.
        """
        for database in own.databases:
            if spans := self._offer.disputed_in(database.path):
                self._store.history.disputes.add(database.path, spans)
        self._dispute_lost_times(own, self._offer.manifest, own.files)

    def _dispute_lost_times(self, own: Manifest, after: Manifest, files: Sequence[DataFile]) -> None:
        """Mark time ranges as disputed if `after` records a lost file in them that `own` does not, and one of `files`
        is intact there.

        Such a file may have the last copy of the lost rows. As in any dispute, the replica then keeps its side if it
        can, and otherwise writes a note that `status` shows.
        """
        damaged = self._store.health.damaged_paths
        for path, spans in new_losses(own, after).items():
            intact = [file for file in files if file.database == path and file.directory_path not in damaged]
            if disputed := [span for span in spans if any(_has_times_in(file, [span]) for file in intact)]:
                self._store.history.disputes.add(path, disputed)

    def _range_sources(self, own: Manifest) -> RangeSources:
        history = self._store.history
        # Without its catalog, a store does not know the index of its files. A later one would need its schema.
        is_earlier = history.knows_incarnations and own.covered.index <= self._offer.manifest.covered.index
        disputed = history.disputes.by_database()
        if self._offer.is_own or not (self._offer.unknown or disputed) or not is_earlier:
            return RangeSources(self._offer, self._helpers)
        offer = RemoteHistory.of_manifest(own, history.directory)
        own_helper = at_hand(replace(offer, unknown=history.unknown_ranges(own), is_own=True))
        intact = replace(offer, unknown=tuple(sorted(history.damaged_ranges(own.files))), is_own=True)
        own_side = OwnSide(intact, disputed) if disputed else None
        return RangeSources(self._offer, [own_helper, *self._helpers], own_side=own_side)

    def _holdings(self, own: Manifest) -> dict[str, list[Holding]]:
        """Return the local files that the plan may keep, by database.

        The store's own files come first, and then those that earlier attempts have fetched from other members.
        """
        history, source = self._store.history, self._offer.node
        offered = {database.path: database for database in self._offer.manifest.databases}
        holdings: dict[str, list[Holding]] = {path: [] for path in offered}
        for database in own.databases:
            if database.path not in offered:
                continue
            if database.incarnation == offered[database.path].incarnation or not history.knows_incarnations:
                holdings[database.path].append(self._holding(database, own, self._checksums[database.path]))
        for record in self._staging.from_other_sources(None if source is None else source.identifier):
            for database in record.databases:
                if database.path in offered:
                    widened = offered[database.path].widened
                    checksums = history.staged_checksums_of(self._staging.directory, database.path, widened)
                    holdings[database.path].append(self._holding(database, record, checksums))
        return holdings

    def _with_earlier_files(self, own: Manifest) -> dict[str, list[Holding]]:
        """Return the local files that the copy may keep, including those that an earlier node has left in this data
        directory.

        Only the first step of a copy uses the earlier node's files. Later, a link could replace one of the store's
        files with the same bytes again and again.
        """
        holdings = self._holdings(own)
        if own.awaited is None:
            for database in self._offer.manifest.databases:
                holdings[database.path] += self._earlier.holdings(database.path, database.widened)
        return holdings

    def _holding(self, database: DatabaseContent, manifest: Manifest, checksums: PeriodChecksums) -> Holding:
        checksum_of = partial(self._checksum, checksums)
        return Holding(database.files, manifest.deletions, checksum_of, checksums.damaged, manifest.recent_deletions)

    def _checksum(self, checksums: PeriodChecksums, period: Period) -> Checksum | None:
        try:
            checksum = checksums.computed(period)
        except FileDamaged:
            self._staging.discard_damaged(period.files)
            return None
        self._note_compared(period)
        return checksum

    def _note_compared(self, period: Period) -> None:
        self._note(replace(self._progress, compared_bytes=self._progress.compared_bytes + period.size))

    async def _fetch(self, plan: CopyPlan, in_staging: Sequence[DataFile], own: Manifest) -> SpaceLimit:
        """Fetch or link the files that the store lacks, verified and durable. Return the limit on disk space for the
        remaining writes of the copy.
        """
        fetched = plan.fetched
        self._staging.remove_all_but(in_staging)
        space_limit = self._space_limit(self._staging.missing_bytes(fetched), frees_space=self._frees_space(plan, own))
        for path, periods in plan.periods.items():
            for period, checksum in periods:
                if checksum is not None:
                    self._checksums[path].remember(period, checksum)
        await self._pull(plan, fetched, space_limit)
        for file in in_staging:
            if file in self._earlier and not self._context.disk.exists(self._staging.path_of(file)):
                self._earlier.link(file, self._staging.path_of(file))
        return space_limit

    def _keep_replaced(self, own: Manifest, plan: CopyPlan, space_limit: SpaceLimit) -> None:
        """Link the disputed files that the copy replaces, and files that may have the only copy of some rows, into the
        directory `damaged`.

        Also write a note for `status` about each dispute whose files the copy replaces without a person's choice.

        This comes last, because a peer may name a dispute while the files are being fetched.
        """
        self._keep_last_copies(own, plan, space_limit)
        for file in self._disputed_files(own, plan.manifest):
            self._keep_aside(file, space_limit)
        self._note_undecided(own, plan.manifest)

    def _note_undecided(self, own: Manifest, after: Manifest) -> None:
        """Write a note for `status` about each disputed time range whose files the copy replaces without a person's
        choice.

        A person has chosen if the offer is made from this replica's own store, and marks a range as outvoted.
        """
        offer, history = self._offer, self._store.history
        is_chosen = offer.is_own and any(each.cause is UnknownCause.OUTVOTED for each in offer.unknown)
        if is_chosen:
            return
        for database, spans in history.disputes.by_database().items():
            replaced = [file for file in self._disputed_files(own, after) if file.database == database]
            times = overlapping(spans, list(periods_of(replaced, ())))
            history.undecided.add(database, times, "a copy replaced the files of this node")

    async def _pull(self, plan: CopyPlan, fetched: Sequence[DataFile], space_limit: SpaceLimit) -> None:
        context = self._context
        of_nodes: dict[Node, list[DataFile]] = {}
        for file in fetched:
            of_nodes.setdefault(_node_of(plan, file), []).append(file)
        for node, files in of_nodes.items():
            self._staging.note_source(node.identifier, plan.manifest, files)
        rate_limit = RateLimit(context.clock, context.settings.slot_move_mb_per_second)
        for file in fetched:
            read = space_limit.applied_to(rate_limit.applied_to(partial(self._read, _node_of(plan, file), plan, file)))
            await pull_file(context.disk, file, self._staging.path_of(file), read)

    async def _read(self, source: Node, plan: CopyPlan, file: DataFile, offset: int) -> bytes:
        path, timeout_ms = plan.sources[file.directory_path].path, self._context.settings.connection_time_out_ms
        chunk = await self._context.peers.read_file(source, self._group, path, offset, PULL_BYTES, timeout_ms)
        self._note(replace(self._progress, copied_bytes=self._progress.copied_bytes + len(chunk)))
        return chunk

    def _spare_bytes(self) -> int:
        return self._context.disk.free_bytes() - copy_floor_bytes(self._context)

    def _usable_bytes(self, *, frees_space: bool) -> int:
        """Return the bytes that the copy may write.

        A copy that frees space may use more, because after deletions it is the remedy for a full disk.
        """
        return max(self._spare_bytes(), self._granted_bytes() if frees_space else 0)

    def _space_limit(self, needed_bytes: int, *, frees_space: bool) -> SpaceLimit:
        """Return the limit for the writes of this copy. Raise `DiskNearlyFull` unless `needed_bytes` fit."""
        disk = self._context.disk
        usable_bytes = self._usable_bytes(frees_space=frees_space)
        if needed_bytes > usable_bytes:
            raise DiskNearlyFull(
                f"a copy needs {-(-needed_bytes // MIB)} MB more, "
                f"but only {usable_bytes // MIB} MB may be used: make room"
            )
        return SpaceLimit(disk, disk.free_bytes() - usable_bytes)

    def _disputed_files(self, own: Manifest, after: Manifest) -> Iterator[DataFile]:
        """Yield the files that the copy replaces in disputed time ranges, or in a set of overlapping files that reaches
        into one.

        The files of a database that `after` no longer has are left out.
        """
        kept = {file.directory_path for file in after.files}
        remaining_databases = {database.path for database in after.databases}
        disputes = self._store.history.disputes.by_database()
        for database in own.databases:
            if database.path not in remaining_databases or database.path not in disputes:
                continue
            for period in overlapping(list(periods_of(database.files, ())), disputes[database.path]):
                yield from (file for file in period.files if file.directory_path not in kept)

    def _last_copies(self, own: Manifest, plan: CopyPlan) -> Iterator[DataFile]:
        """Yield the files that may have the only copy of some rows, in the databases that remain after the copy.

        These are the replaced files that are damaged, or whose times the source has only in invalid files. Files with
        times that the source has lost count even if they stay in use, because a change of nodes would drop them.
        """
        kept = {file.directory_path for file in plan.manifest.files}
        losses = new_losses(own, plan.manifest)
        damaged = self._store.health.damaged_paths
        for database in (each for each in own.databases if each.path in losses):
            unavailable = [each for each in plan.unavailable if each.database == database.path]
            for file in database.files:
                has_no_source = file.directory_path in damaged or _has_times_in(file, unavailable)
                if (has_no_source and file.directory_path not in kept) or _has_times_in(file, losses[database.path]):
                    yield file

    def _keep_last_copies(self, own: Manifest, plan: CopyPlan, space_limit: SpaceLimit) -> None:
        for file in self._last_copies(own, plan):
            keep_aside(self._context.disk, f"{self._store.history.directory}/{file.directory_path}", space_limit.check)

    def _keep_aside(self, file: DataFile, space_limit: SpaceLimit) -> None:
        """Keep a disputed file in `damaged`.

        Nobody knows which replica is right, so its points must survive the copy.
        """
        path = f"{self._store.history.directory}/{file.directory_path}"
        aside = keep_aside(self._context.disk, path, space_limit.check)
        if aside is not None:
            log.error("disputed_file_kept", group=self._group, path=aside, first=file.min_time, last=file.max_time)

    def _note(self, progress: SnapshotReport) -> None:
        self._progress = progress
        self._report(progress)


def _only_undeleted(holding: Holding) -> Holding:
    """Return a variant of `holding` (local files that a copy may keep) in which files with deleted points never match
    the source's.
    """
    return replace(holding, checksum_of=lambda period: None if period.deletions else holding.checksum_of(period))


def _size_of(files: Iterable[DataFile]) -> int:
    return sum(file.size for file in files)


def new_losses(own: Manifest, after: Manifest) -> dict[str, list[MarkedSpan]]:
    """Return, for each database in both manifests, the time ranges of the file losses that only `after` records."""
    before = {database.path: database for database in own.databases}
    return {each.path: each.lost_since(before[each.path]) for each in after.databases if each.path in before}


def _has_times_in(file: DataFile, spans: Iterable[SpanLike]) -> bool:
    return any(span.first <= file.max_time and file.min_time <= span.last for span in spans)


def _replaced_files(own: Manifest, after: Manifest) -> list[DataFile]:
    kept = {file.directory_path for file in after.files}
    return [file for file in own.files if file.directory_path not in kept]


def _new_files(plan: CopyPlan, own: Manifest) -> list[DataFile]:
    own_paths = {file.directory_path for file in own.files}
    return [file for file in plan.manifest.files if file.directory_path not in own_paths]


def _fetched_in(plan: CopyPlan, database: str) -> list[Period]:
    return list(periods_of([file for file in plan.fetched if file.database == database], ()))


def _node_of(plan: CopyPlan, file: DataFile) -> Node:
    node = plan.sources[file.directory_path].node
    assert node is not None, "an offer with files names its node"
    return node
