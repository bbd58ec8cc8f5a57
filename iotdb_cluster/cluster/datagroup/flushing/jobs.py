"""Runs the flushes and compactions of a replica in the background."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import nullcontext
from typing import Protocol

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.copies import snapshots
from iotdb_cluster.cluster.datagroup.copies.installs import LoggedInstalls
from iotdb_cluster.cluster.datagroup.copies.log_keeping import LogKeeper
from iotdb_cluster.cluster.datagroup.copies.moves import GroupMoveState
from iotdb_cluster.cluster.datagroup.flushing.compaction_timing import CompactionTiming, Search
from iotdb_cluster.cluster.datagroup.flushing.flush_timing import FlushReason, FlushTiming
from iotdb_cluster.cluster.datagroup.flushing.space_policy import SpacePolicy
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.errors import Fault, JobFailed, OutcomeUnknown, RequestError
from iotdb_cluster.pending import Pending
from iotdb_cluster.storage.timeseries.jobs.flush import FlushJob
from iotdb_cluster.storage.timeseries.jobs.job import Job
from iotdb_cluster.storage.timeseries.parquet.partitions import ordered_before
from iotdb_cluster.system.background_time import Work
from iotdb_cluster.types.buckets import BucketSplit
from iotdb_cluster.types.disk import WaitingSpace
from iotdb_cluster.types.identity import EntryId, GroupId, LogIndex


class Member(snapshots.Member, Protocol):
    slots: HeldSlots
    moves: GroupMoveState
    installs: LoggedInstalls
    log_keeper: LogKeeper
    applied: EntryId

    @property
    def cluster_format(self) -> int:
        """The storage format version that all nodes of the cluster can read."""

    async def wait_applied(self, index: LogIndex, deadline: Deadline) -> None:
        """Return once everything up to `index` is applied."""


class Flusher:
    """Runs the background jobs of a replica's store, one at a time, and notifies callers that wait for a flush.

    A flush comes first, then a job that frees a low disk, then a compaction. `FlushTiming`, `SpacePolicy` and
    `CompactionTiming` say when each is due. Moves restrict them:

    - While writers wait behind a fence, only flushes begin, and the splits of files that the move needs.
    - No files are merged while the log holds an install, because a follower may still pull them.

    The methods are called in a turn, unless they say otherwise.
    """

    def __init__(
        self,
        member: Member,
        sender: snapshots.SnapshotSender,
        is_fence_up: Callable[[], bool],
        splits: Callable[[GroupId], Mapping[str, BucketSplit]],
    ) -> None:
        """Create the flusher of a replica.

        `is_fence_up` returns True while writers wait behind a fence, and then the flush that they need comes first.
        """
        self._member = member
        self._sender = sender
        self._is_fence_up = is_fence_up
        self._splits = splits
        self._job: Job | None = None
        self._waiters: list[tuple[LogIndex, Pending[None]]] = []
        self._space = SpacePolicy(member, member.context.clock)
        self._flushes = FlushTiming(member, self._space)
        self._compactions = CompactionTiming(member.context.clock.now_ms(), member.context.background, member.group)
        self._optional = member.context.optional_jobs[Work.FOLDS]
        self._restrictions: tuple[bool, frozenset[str]] = (False, frozenset())
        """The limits on compaction at the last search for work: whether only splits for a move could begin, and the
        postponed files.
        """
        self._checked_room = 0
        """The bytes that a compaction could use at the last search."""
        self._is_memory_full = False
        """True if memory has reached its limit. It is kept up to date only while a flush or compaction is failing."""

    @property
    def is_busy(self) -> bool:
        """True while a job runs in the background."""
        return self._job is not None

    @property
    def is_flushing(self) -> bool:
        return isinstance(self._job, FlushJob)

    @property
    def is_quick_to_flush(self) -> bool:
        return not self.is_busy and self._flushes.is_quick and self._member.store.awaited is None

    @property
    def is_stuck(self) -> bool:
        """True if the last flush has failed, and memory has reached its limit. For any thread."""
        return self._member.store.health.failed_jobs.flush is not None and self._is_memory_full

    def move_refusal(self) -> JobFailed | None:
        """Return an error if a job that this replica must run as the source of a move is failing. For any thread."""
        store = self._member.store
        if store.health.failed_jobs.flush is not None:
            return self._failure_of("flush")
        return self._failure_of("compaction") if store.health.failed_jobs and store.files.needs_split else None

    def _failure_of(self, job: str) -> JobFailed:
        """Return the error for a failed job.

        It leaves out the cause, which may name series that the caller must not see.
        """
        member = self._member
        return JobFailed(
            f"node {member.context.me.identifier} has given up a {job} of data group {member.group}, because it would "
            "have lost or changed points. Nothing is lost; 'iotdb-cluster status' says what to do"
        )

    def after_turn(self) -> None:
        """Begin the next job, if one is due."""
        if self._member.store.health.failed_jobs.by_input:
            self._after_failure()
        if self.is_busy:
            return
        if self._member.store.awaited is not None:
            return  # A flush would claim entries that an incomplete store has not applied.
        self._update_store()
        reason = self._flushes.check(has_time=self._has_time_to_flush())
        if reason is not None and not self._refuses_flush():
            self._flush(reason)
        elif self._is_fence_up():
            self._split_for_fence()
        elif not self._are_files_needed() and not self._reclaim() and not self._switch_to_tiles():
            self._compact()

    def _after_failure(self) -> None:
        member = self._member
        self._is_memory_full = self._flushes.is_memory_full
        if member.store.health.failed_jobs.advance(member.context.clock.now_ms()):
            self._compactions.reopen(*Search)

    def _are_files_needed(self) -> bool:
        """Tell whether the data files must not be merged or replaced now.

        That is so while the log has the install entry of a move, whose files a follower may pull, and while a copy from
        another replica counts on keeping local files.
        """
        return bool(self._member.installs) or self._member.store.history.is_copying

    def _update_store(self) -> None:
        """Tell the store the format and the planned moves, which decide how it writes its files."""
        member, store = self._member, self._member.store
        store.files.use_format(member.cluster_format)
        has_new_splits = store.files.use_splits(self._splits(member.group))
        # A file that was too large to be split may fit now.
        if has_new_splits or (store.files.needs_split and member.room.copy_room_bytes() > self._checked_room):
            self._compactions.reopen(Search.URGENT_WORK)

    def _flush(self, reason: FlushReason) -> None:
        # Writers may wait for this flush, so it must not wait for that of another group.
        is_urgent = self._flushes.is_requested and self._is_fence_up()
        self._flushes.note_begin(reason)
        job = self._member.store.jobs.begin_flush(self._member.applied, self._context_bytes())
        self.run(job, lambda: self._finish(job), is_urgent=is_urgent)

    def _refuses_flush(self) -> bool:
        """Return True if a flush has failed recently or does not fit on the disk, and fail all who wait for it."""
        failed = self._member.store.health.failed_jobs.flush
        refusal = self._failure_of("flush") if failed is not None and failed.is_paused else self._space.flush_refusal()
        if refusal is None:
            return False
        waiters, self._waiters = self._waiters, []
        for _, flushed in waiters:
            flushed.fail(refusal)
        return True

    def _reclaim(self) -> bool:
        """Start a job that rewrites a file without its deleted points, if the disk is low. Return True if it has
        started.
        """
        job = self._space.begin_reclaim()
        if job is not None:
            self.run(job, lambda: self._finish(job))
        return job is not None

    def _switch_to_tiles(self) -> bool:
        """Start the job that replaces the files of a time range by their rewritten form, which is sorted by series
        (*tiles*).

        Return False if no rewritten range is ready.
        """
        job = self._member.store.ordering.begin_switch()
        if job is not None:
            self.run(job, lambda: self._finish(job))
        return job is not None

    def look_for_work(self) -> None:
        """Make compaction search again, because files that it had to leave alone are available once more."""
        self._compactions.reopen(*Search)

    def waiting_space(self) -> Iterator[WaitingSpace]:
        """Yield the disk space that deleted points still take, if the disk is low. For any thread."""
        return self._space.waiting()

    def _has_time_to_flush(self) -> bool:
        """Return False while a flush that is not urgent would harm a move of slots.

        It could drop the move's install entry from the log before a follower has that entry. Or it could delay the
        writers that wait behind a move's fence.

        But if the fence is in this group, and files must still be split for the move, the split may need the flush. A
        move takes the files of the manifest, and compaction skips a database that was dropped, or got files by an
        install, since the last flush.
        """
        member = self._member
        if member.store.files.needs_split and member.moves.has_fence:
            return True
        return not self._is_fence_up() and not member.moves.awaits_followers

    def _check_room(self) -> int:
        """Return the bytes that a compaction may use, and remember them."""
        self._checked_room = self._member.room.copy_room_bytes()
        return self._checked_room

    def _split_for_fence(self) -> None:
        """Start a job that gives the moving buckets files of their own, if a move has stopped writes (fenced them) in
        this group.

        The move waits for these files, so the split cannot wait for the end of the move.
        """
        member = self._member
        if not (
            self._compactions.is_open(Search.URGENT_WORK) and member.store.files.has_splits and member.moves.has_fence
        ):
            return
        job = member.store.jobs.begin_compaction(self._check_room(), member.room.has_no_spare_now, only_splits=True)
        if job is None:
            self._compactions.note_nothing_found(Search.URGENT_WORK)
        else:
            self.run(job, lambda: self._finish(job))

    def _compact(self) -> None:
        store, clock = self._member.store, self._member.context.clock
        begun_ms = clock.now_ms()
        if self._compactions.take_sweep(begun_ms):
            store.jobs.begin_sweep()
            # Only a flush counts deleted rows, and a group without new points has no other reason for one.
            if store.space.has_new_deletions:
                store.jobs.request_flush()
                return
        only_splits, postponed = self._check_restrictions()
        search = self._compactions.due_search(begun_ms, self._flushes.flushed_at_ms)
        if search is None:
            return
        job = store.jobs.begin_compaction(
            self._check_room(),
            self._must_stop_compaction,
            may_fold=search is Search.ALL_WORK,
            only_splits=only_splits,
            postponed=postponed,
            ordered_before=ordered_before(clock.wall_ns(), store.files.place.settings.precision),
        )
        if job is None:
            self._compactions.note_nothing_found(search)
            return

        def finish() -> None:
            self._compactions.note_job(search, begun_ms, clock.now_ms())
            self._finish(job)

        self.run(job, finish)

    def _check_restrictions(self) -> tuple[bool, frozenset[str]]:
        """Return whether compaction may only split files for a move now, and which files it must postpone.

        If either has changed, the next search for compaction work becomes due.
        """
        restrictions = self._optional.must_wait(), frozenset(self._optional.paused(self._member.group))
        if restrictions != self._restrictions:
            self._restrictions = restrictions
            self._compactions.reopen(*Search)
        return restrictions

    def _must_stop_compaction(self) -> bool:
        """Return True if a running compaction must give way. The thread of the job calls this."""
        member = self._member
        if self._optional.must_stop():
            return True
        return self._is_fence_up() or member.store.history.is_copying or member.room.has_no_spare_now()

    def request(self) -> None:
        """Ask for a flush, even if no limit is reached. It begins after this turn, or as soon as one is possible."""
        self._flushes.is_requested = True

    async def flush_up_to(self, index: LogIndex, deadline: Deadline) -> None:
        """Flush, and wait until the files contain everything up to `index`. For any thread."""
        await self._member.wait_applied(index, deadline)
        flushed: Pending[None] = Pending()

        def ask() -> None:
            if self._member.store.covered.index >= index:
                flushed.resolve(None)
            else:
                self._waiters.append((index, flushed))
                self._flushes.is_requested = True

        self._member.context.runtime.call_soon(ask)
        await flushed.within(deadline, OutcomeUnknown(f"the files did not reach entry {index} in time"))

    def run(self, job: Job, finish: Callable[[], None], *, is_urgent: bool = False) -> None:
        """Run a job in the background, then call `finish` in a turn. A fault stops the node."""
        self._job = job
        runtime = self._member.context.runtime

        def done() -> None:
            self._job = None
            self._compactions.reopen(*Search)
            finish()

        def work() -> None:
            inputs = job.optional_inputs
            try:
                with self._optional.attempt(self._member.group, inputs) if inputs else nullcontext():
                    job.run()
            except Fault as fault:
                runtime.call_soon(raising(fault))
            except RequestError:
                runtime.call_soon(done)  # `finish` handles the error
            else:
                runtime.call_soon(done)

        self._member.context.submit(work, is_urgent=is_urgent)

    def _finish(self, job: Job) -> None:
        if isinstance(job, FlushJob):
            self._flushes.note_end()
        try:
            job.finish()
        except JobFailed:
            self._after_failure()  # The store has logged the failure, and keeps it for `status`.
        # The next job must not count on the room that this one has used.
        self._member.room.measure()
        self._member.log_keeper.shorten()
        self._sender.send_waiting(self._member)
        waiters, self._waiters = self._waiters, []
        for index, flushed in waiters:
            if self._member.store.covered.index >= index:
                flushed.resolve(None)
            else:
                self._waiters.append((index, flushed))
                self._flushes.is_requested = True

    def _context_bytes(self) -> bytes:
        membership = self._member.raft.log.membership_at(self._member.applied.index)
        assert membership is not None, "the first entry of a data group is its membership"
        return self._member.slots.context(membership)


def raising(fault: Fault) -> Callable[[], None]:
    """A function for `call_soon` that raises the fault of another thread, which stops the node."""

    def act() -> None:
        raise fault

    return act
