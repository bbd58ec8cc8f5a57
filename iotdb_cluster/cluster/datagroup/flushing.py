"""Flushes and compacts the store of a data group in the background."""

from collections.abc import Callable, Iterator, Mapping
from typing import Protocol

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup import snapshots
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.cluster.datagroup.installs import LoggedInstalls
from iotdb_cluster.cluster.datagroup.log_keeping import LogKeeper
from iotdb_cluster.cluster.datagroup.moves import GroupMoveState
from iotdb_cluster.cluster.datagroup.space_policy import SpacePolicy
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import Fault, OutcomeUnknown, RequestError
from iotdb_cluster.pending import Pending
from iotdb_cluster.storage.timeseries.jobs.flush import FlushJob, Job
from iotdb_cluster.types.buckets import BucketSplit
from iotdb_cluster.types.disk import WaitingSpace
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import EntryId, GroupId, LogIndex

QUICK_FLUSH_BYTES = 4 * MIB
"""A stopping node flushes a group only if it has at most this much in memory."""

FOLD_DELAY_MS = 2_000
"""Folds begin this long after a flush. So they do not slow down an import, and take a burst of late points at once."""

FOLD_SHARE = 20
"""On average, folds run for one part in so many of the time."""

FOLD_BURST_MS = 600_000
"""Folds may run for this long without a pause, if they have not used their share before."""

SWEEP_INTERVAL_MS = 7 * 86_400_000
"""A store counts flushes until its next sweep. This limits the wait of one that hardly flushes."""

CHECKS_PER_LIMIT = 1_000
"""While single writes come, the flusher checks so often until memory or the log has reached its limit."""

PHASES = 3
"""The replicas of a group flush at this many different times."""


class Member(snapshots.Member, Protocol):
    context: Context
    slots: HeldSlots
    moves: GroupMoveState
    installs: LoggedInstalls
    log_keeper: LogKeeper
    applied: EntryId

    async def wait_applied(self, index: LogIndex, deadline: Deadline) -> None:
        """Return once everything up to `index` is applied."""


class Flusher:
    """Runs one job at a time. Its methods are called in a turn, unless they say otherwise."""

    def __init__(
        self,
        member: Member,
        sender: snapshots.SnapshotSender,
        is_fence_up: Callable[[], bool],
        cluster_format: Callable[[], int],
        splits: Callable[[GroupId], Mapping[str, BucketSplit]],
    ) -> None:
        """`is_fence_up` returns True while writers wait behind a fence. Then the flush that they need comes first."""
        self._member = member
        self._sender = sender
        self._is_fence_up = is_fence_up
        self._cluster_format = cluster_format
        self._splits = splits
        self._job: Job | None = None
        self._is_requested = False
        self._is_in_step = True
        """True if the other replicas probably began their last flush at the same time, or if none has flushed yet."""
        self._filling_since_ms: int | None = None
        self._waiters: list[tuple[LogIndex, Pending[None]]] = []
        self._may_compact = self._may_fold = True
        """False after a check found nothing to compact, until the next job ends. A check reads the list of files."""
        self._checked_room = 0
        """The bytes that a compaction could use at the last check."""
        self._flushed_at_ms = self._folds_paid_at_ms = member.context.clock.now_ms()
        """When the last flush ended, and when all folds so far will be within their share of the time."""
        self._sweep_at_ms = self._flushed_at_ms + SWEEP_INTERVAL_MS
        self._space = SpacePolicy(member, member.context.clock)
        self._last_turn = (0, 0)
        """The last entry and the number of all points that were applied at the end of the last turn."""
        self._check_at_index = self._check_at_bytes = 0
        """The entry and the size of memory from which on even a single write causes a check."""

    @property
    def is_busy(self) -> bool:
        """True while a job runs in the background."""
        return self._job is not None

    def after_turn(self) -> None:
        """Begin the next job, if one is due: a flush, else a compaction."""
        if self._job is not None or self._was_small_write():
            return
        member = self._member
        store = member.store
        self._check_at_index = member.applied.index + member.context.settings.log_memory_entries // CHECKS_PER_LIMIT
        self._check_at_bytes = store.memory_bytes + store.memtable_limit_bytes // CHECKS_PER_LIMIT
        self._may_fold |= store.use_format(self._cluster_format())
        self._may_compact |= store.use_splits(self._splits(member.group))
        # A file that was too large to be split may fit now.
        self._may_compact |= store.needs_split and member.room.copy_room_bytes() > self._checked_room
        worth_bytes = self._space.worthwhile_bytes(self._flushed_at_ms)
        is_early = self._is_in_step and worth_bytes is not None and self._has_filled_own_share()
        is_due = (
            self._is_requested
            or self._is_log_too_long()
            or is_early
            or (self._is_memory_old() and worth_bytes is not None)
            or store.wants_flush(has_time=self._has_time_to_flush(), worth_bytes=worth_bytes)
        )
        if is_due and not self._refuses_flush():
            self._is_in_step = not is_early and store.memory_bytes <= store.memtable_limit_bytes
            # Writers may wait for this flush, so it must not wait for that of another group.
            is_urgent = self._is_requested and self._is_fence_up()
            job = store.begin_flush(member.applied, self._context_bytes())
            self.run(job, lambda: self._finish(job), is_urgent=is_urgent)
            self._is_requested, self._filling_since_ms = False, None
        elif not self._is_fence_up():
            # A follower may still pull the files that an install in the log names, so they must not be merged.
            if not member.installs and not self._reclaim():
                self._compact()
        elif self._may_compact and store.has_splits and member.moves.has_fence:
            # The move waits for these files, so they cannot wait for its end.
            split = store.begin_compaction(self._check_room(), member.room.has_no_spare_now, only_splits=True)
            self._may_compact = split is not None
            if split is not None:
                self.run(split, lambda: self._finish(split))

    def _refuses_flush(self) -> bool:
        """True if a flush does not fit on the disk. Those who wait for it get the error."""
        refusal = self._space.flush_refusal()
        if refusal is None:
            return False
        waiters, self._waiters = self._waiters, []
        for _, flushed in waiters:
            flushed.fail(refusal)
        return True

    def _reclaim(self) -> bool:
        """True if a job has begun that frees space on a low disk."""
        job = self._space.begin_reclaim()
        if job is not None:
            self.run(job, lambda: self._finish(job))
        return job is not None

    def waiting_space(self) -> Iterator[WaitingSpace]:
        """For any thread."""
        return self._space.waiting()

    def _was_small_write(self) -> bool:
        """True if this turn has applied one write, and the group has hardly grown since the last check.

        Checking for jobs after each single row would take a twentieth of its time. Any other turn checks, so a job that
        is due waits for the next heartbeat at most.
        """
        store, index = self._member.store, self._member.applied.index
        last_index, last_points = self._last_turn
        self._last_turn = _, points = index, store.applied_points
        is_one_write = index == last_index + 1 and points > last_points
        is_small = index < self._check_at_index and store.memory_bytes < self._check_at_bytes
        return is_one_write and is_small and not self._is_requested

    def _is_log_too_long(self) -> bool:
        """True if the log has too many entries or bytes that no file covers. Only a flush lets it drop them."""
        member = self._member
        settings, covered = member.context.settings, member.store.covered.index
        if member.applied.index - covered >= settings.log_memory_entries:
            return True
        # The log also holds the points in memory. They alone must not cause a flush before memory is full.
        return member.raft.log.bytes_behind(covered) >= (settings.memtable_limit_mb + settings.log_memory_mb) * MIB

    def _has_time_to_flush(self) -> bool:
        """False while writers wait behind a fence, unless that fence is here and its move waits for a split.

        The split may need a flush that was put off. A move takes the files of the manifest, but compaction skips a
        database that was dropped, or got files by an install, since the last flush.
        """
        member = self._member
        return not self._is_fence_up() or (member.store.needs_split and member.moves.has_fence)

    def _check_room(self) -> int:
        """Return the bytes that a compaction may use, and remember them."""
        self._checked_room = self._member.room.copy_room_bytes()
        return self._checked_room

    def _compact(self) -> None:
        member, clock = self._member, self._member.context.clock
        now_ms = clock.now_ms()
        if now_ms >= self._sweep_at_ms:
            self._sweep_at_ms = now_ms + SWEEP_INTERVAL_MS
            self._may_fold = True
            member.store.begin_sweep()
        due_ms = max(self._flushed_at_ms + FOLD_DELAY_MS, self._folds_paid_at_ms - FOLD_SHARE * FOLD_BURST_MS)
        may_fold = self._may_fold and now_ms >= due_ms
        if not (self._may_compact or may_fold):
            return
        job = member.store.begin_compaction(self._check_room(), self._must_stop_compaction, may_fold=may_fold)
        if job is None:
            self._may_compact = False
            if may_fold:
                self._may_fold = False
            return

        def finish() -> None:
            if may_fold:
                self._folds_paid_at_ms = max(self._folds_paid_at_ms, now_ms) + FOLD_SHARE * (clock.now_ms() - now_ms)
            self._finish(job)

        self.run(job, finish)

    def _must_stop_compaction(self) -> bool:
        """For any thread."""
        return self._is_fence_up() or self._member.room.has_no_spare_now()

    def request(self) -> None:
        """Flush after this turn, even if no limit is reached."""
        self._is_requested = True

    async def flush_up_to(self, index: LogIndex, deadline: Deadline) -> None:
        """Flush, and wait until the files contain everything up to `index`. For any thread."""
        await self._member.wait_applied(index, deadline)
        flushed: Pending[None] = Pending()

        def ask() -> None:
            if self._member.store.covered.index >= index:
                flushed.resolve(None)
            else:
                self._waiters.append((index, flushed))
                self._is_requested = True

        self._member.context.runtime.call_soon(ask)
        await flushed.within(deadline, OutcomeUnknown(f"the files did not reach entry {index} in time"))

    def run(self, job: Job, finish: Callable[[], None], *, is_urgent: bool = False) -> None:
        """Run a job in the background, then call `finish` in a turn. A fault stops the node."""
        self._job = job
        runtime = self._member.context.runtime

        def done() -> None:
            self._job = None
            self._may_compact = self._may_fold = True
            finish()

        def work() -> None:
            try:
                job.run()
            except Fault as fault:
                runtime.call_soon(raising(fault))
            except RequestError:
                runtime.call_soon(done)  # `finish` handles the error
            else:
                runtime.call_soon(done)

        self._member.context.submit(work, is_urgent=is_urgent)

    def _is_memory_old(self) -> bool:
        """True if points have waited in memory for `flush_interval_s`."""
        context = self._member.context
        if not (context.settings.flush_interval_s and self._member.store.memory_bytes):
            return False
        if self._filling_since_ms is None:
            self._filling_since_ms = context.clock.now_ms()
        return context.clock.now_ms() - self._filling_since_ms >= context.settings.flush_interval_s * 1_000

    @property
    def is_quick_to_flush(self) -> bool:
        """True if a flush is useful, takes only a moment, and has room on the disk."""
        return (
            not self.is_busy
            and 0 < self._member.store.memory_bytes <= QUICK_FLUSH_BYTES
            and self._space.worthwhile_bytes(self._flushed_at_ms) is not None
        )

    def _has_filled_own_share(self) -> bool:
        """True if this replica should flush now, to get out of step with the others.

        A flush slows a node down. All replicas get the same points, so their memories would be full at the same time.
        """
        member, store = self._member, self._member.store
        filled = PHASES * store.memory_bytes // store.memtable_limit_bytes
        membership = member.raft.membership
        if not filled or membership is None:
            return False
        rank = sum([other < member.context.me.identifier for other in membership.members])
        return filled >= PHASES - rank % PHASES

    def _finish(self, job: Job) -> None:
        if isinstance(job, FlushJob):
            self._flushed_at_ms = self._member.context.clock.now_ms()
        job.finish()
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
                self._is_requested = True

    def _context_bytes(self) -> bytes:
        membership = self._member.raft.log.membership_at(self._member.applied.index)
        assert membership is not None, "the first entry of a data group is its membership"
        return self._member.slots.context(membership)


def raising(fault: Fault) -> Callable[[], None]:
    """A function for `call_soon` that raises the fault of another thread, which stops the node."""

    def act() -> None:
        raise fault

    return act
