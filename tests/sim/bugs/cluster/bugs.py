"""Known mistakes, put into a node one at a time: each must be found by the cluster simulator within its budget.

What a single group shows is in `tests/sim/bugs/group`; these live where log, files, routing and calls meet.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

import numpy as np

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.copies.log_keeping import LogKeeper
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotReceiver
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.raft import effects as fx
from iotdb_cluster.cluster.raft.events import Compact
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.cluster.replication.runtime import Runtime
from iotdb_cluster.cluster.replication.waiting import NotLeader, Outcome, ProposalBatch, WaitingProposals
from iotdb_cluster.columns.blocks import DeviceRows, MergedOrder
from iotdb_cluster.errors import OutcomeUnknown
from iotdb_cluster.server.query.scan.local_members import LocalMembers
from iotdb_cluster.storage.logstore.journal import Journal
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob
from iotdb_cluster.storage.timeseries.jobs.flush import FlushJob
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice, PartitionWork
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, DeletionList
from iotdb_cluster.storage.timeseries.memory.memtable import ROWS_PER_BLOCK, MemoryTable
from iotdb_cluster.storage.timeseries.store_jobs import StoreJobs
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import EntryId, GroupId
from iotdb_cluster.types.precision import LEAST_TIME
from tests.sim.bugs.group.bugs import Bug

BUGS: list[Bug] = []


def bug(owner: Any, attribute: str, budget: int) -> Callable[[Any], Any]:
    """Enter the decorated function as a mistake at that place; `original` is what it replaces."""

    def enter(make: Callable[[Any], Any]) -> Any:
        BUGS.append(Bug(make.__name__, owner, attribute, make(vars(owner)[attribute]), budget))
        return make

    return enter


# ---- the log ----


@bug(Journal, "_encode_notes", budget=10)
def commit_index_is_not_stored(original: Any) -> Any:
    """After a restart, the node no longer knows which entries it must keep."""
    return lambda self, parts: None


# ---- writes ----


@bug(WaitingProposals, "accepted", budget=40)
def acknowledged_when_appended(original: Any) -> Any:
    """The client hears of success before its entry is committed, or even synced."""

    def accepted(self: WaitingProposals, batch: ProposalBatch, ids: Sequence[EntryId]) -> None:
        original(self, batch, ids)
        for proposal in batch.proposals:
            proposal.pending.resolve([None] * len(proposal.payloads))

    return accepted


@bug(Runtime, "after_sync", budget=40)
def spoken_before_the_sync(original: Any) -> Any:
    """What stands on a write leaves before the write is durable."""

    def after_sync(self: Runtime, act: Callable[[], None]) -> None:
        act()

    return after_sync


@bug(Journal, "_write_batch", budget=40)
def log_is_never_synced(original: Any) -> Any:
    """Everything is written, nothing is made durable."""

    def write_batch(self: Journal) -> None:
        file = self._current.file
        sync, file.sync = file.sync, lambda: None  # type: ignore[method-assign]
        original(self)
        file.sync = sync  # type: ignore[method-assign]

    return write_batch


@bug(Journal, "_housekeeping", budget=60)
def old_log_behind_an_ended_segment(original: Any) -> Any:
    """A segment that overwrites the file of an older one ends, but the rest of that file stays."""

    def housekeeping(self: Journal) -> bool:
        file = self._current.file
        cut, file.cut = file.cut, lambda: None  # type: ignore[method-assign]
        try:
            return bool(original(self))
        finally:
            file.cut = cut  # type: ignore[method-assign]

    return housekeeping


@bug(GroupClient, "leader", budget=120)
def repeated_after_unknown(original: Any) -> Any:
    """A forwarded call is sent again although the first attempt may have taken effect."""

    async def leader(
        self: GroupClient, group: GroupId, plans: Sequence[bytes], deadline: Deadline, **how: bool
    ) -> list[Outcome]:
        while True:
            try:
                outcomes: list[Outcome] = await original(self, group, plans, deadline, **how)
            except OutcomeUnknown:
                if deadline.has_passed(self._context.clock.now_ms()):
                    raise
                continue
            return outcomes

    return leader


@bug(RaftMember, "role_changed", budget=120)
def not_leader_said_of_what_was_appended(original: Any) -> Any:
    """A leader that steps down says "not leader" of proposals that stand in its log already."""

    def role_changed(self: RaftMember, change: fx.RoleChanged) -> None:
        original(self, change)
        if change.role is not fx.Role.LEADER:
            for _, proposal, _ in self._waiting._by_index.values():
                proposal.pending.fail(NotLeader("it leads no more", change.leader))

    return role_changed


# ---- blocks ----


@bug(MemoryTable, "add", budget=40)
def deletes_reach_blocks_that_came_later(original: Any) -> Any:
    """A block does not know which deletions came before it, so they delete what it writes anew."""

    def add(self: MemoryTable, rows: DeviceRows, clean: int) -> int:
        return original(self, rows, 0)

    return add


@bug(MemoryTable, "settle", budget=40)
def a_block_overtakes_the_rows_that_wait(original: Any) -> Any:
    """Single rows that came before a block of their device count for newer than it."""

    def settle(self: MemoryTable) -> int:
        return original(self) if len(self.rows) >= ROWS_PER_BLOCK else 0

    return settle


@bug(MergedOrder, "_sort", budget=40)
def the_first_of_equal_times_is_flushed(original: Any) -> Any:
    """Of two values for one time the older one comes into the file."""

    def sort(self: MergedOrder, codes: Any, times: Any) -> None:
        original(self, codes, times)
        if self._last is not None:
            self._last = np.append(0, self._last[:-1] + 1)

    return sort


# ---- reads ----


@bug(RaftMember, "index_to_read", budget=40)
def read_without_asking_the_leader(original: Any) -> Any:
    """A strong read is answered from what happens to be here."""

    async def index_to_read(self: RaftMember, deadline: Deadline, consistency: str | None) -> int:
        return 0

    return index_to_read


@bug(LocalMembers, "catch_up", budget=40)
def statements_read_what_is_there(original: Any) -> Any:
    """A statement reads the local members as they are."""

    async def catch_up(self: LocalMembers, groups: Iterable[GroupId]) -> None:
        found = {group: self._node.groups.serving(group) for group in groups}
        self._level |= {group: member for group, member in found.items() if member is not None}

    return catch_up


@bug(RaftMember, "wait_applied", budget=40)
def read_before_the_index_is_applied(original: Any) -> Any:
    """The leader is asked, and its answer not waited for."""

    async def wait_applied(self: RaftMember, index: int, deadline: Deadline) -> None:
        return None

    return wait_applied


# ---- files ----


@bug(StoreJobs, "begin_flush", budget=40)
def flush_claims_more_than_it_covers(original: Any) -> Any:
    """The files say that they hold what was applied while they were written."""

    def begin_flush(self: StoreJobs, covered: EntryId, context: bytes) -> FlushJob:
        job: FlushJob = original(self, covered, context)
        work = job._work

        def work_with_a_claim() -> None:
            job._task.base = replace(job._task.base, covered=self._state.applied)
            work()

        job._work = work_with_a_claim  # type: ignore[method-assign]
        return job

    return begin_flush


@bug(PartitionWork, "_choice", budget=40)
def merge_skips_a_version(original: Any) -> Any:
    """Old points get a version above that of the file which has replaced them."""

    def choice(self: PartitionWork, flushes: Sequence[Any]) -> Choice:
        found: Choice = original(self, [flushes[0], flushes[-1]] if len(flushes) > 2 else flushes)
        return found

    return choice


@bug(CompactionJob, "__init__", budget=40)
def split_file_gets_a_new_version(original: Any) -> Any:
    """The parts of a file count as the newest ones of their partitions."""

    def init(self: CompactionJob, *arguments: Any, **named: Any) -> None:
        original(self, *arguments, **named)
        if len(self._task.choice.spans) > 1:
            self._version = self._task.base.root.next_version - 1

    return init


@bug(DataGroupMember, "apply_entry", budget=40)
def replay_starts_too_late(original: Any) -> Any:
    """The first entry behind what the files cover is left out."""

    def apply_entry(self: DataGroupMember, entry: Entry) -> Outcome:
        if entry.index == self.store.covered.index + 1 and self.store.applied == self.store.covered:
            self.store.mark_applied(entry.id)
            return None
        return original(self, entry)

    return apply_entry


@bug(FlushJob, "_work", budget=40)
def flush_forgets_the_deletions(original: Any) -> Any:
    """Points that were flushed before they were deleted come back with a restart."""

    def work(self: FlushJob) -> None:
        self._task.base = replace(self._task.base, deletions=())
        original(self)

    return work


def _snapshot_forgets_the_deletions() -> Bug:
    """A follower that is brought up by a snapshot shows what was deleted."""
    original = StoreJobs.begin_install

    def begin_install(self: StoreJobs, received: Any, staged: Any) -> Any:
        return original(self, replace(received, deletions=()), staged)

    return Bug("snapshot_forgets_the_deletions", StoreJobs, "begin_install", begin_install, budget=1)


SNAPSHOT_BUG = _snapshot_forgets_the_deletions()
"""To be found by a scene. Seeds have so few points that later writes and compactions nearly always hide it."""


@bug(StoreJobs, "_keep_needed_deletions", budget=40)
def deletions_during_a_flush_are_lost(original: Any) -> Any:
    """What was deleted while a flush was under way is there again when it is over."""

    def keep(self: StoreJobs, manifest: Any) -> None:
        self._state.deletions = DeletionList(manifest.deletions)

    return keep


@bug(DeletionList, "add", budget=40)
def flushed_spans_are_deleted_from_the_beginning(original: Any) -> Any:
    """Of a span that was deleted, files remember the end only."""

    def add(self: DeletionList, deletion: Deletion, pattern: Any = None) -> None:
        original(self, replace(deletion, since=LEAST_TIME), pattern)

    return add


@bug(LogKeeper, "shorten", budget=40)
def log_forgets_what_no_file_holds(original: Any) -> Any:
    """The log is shortened up to what is applied, not up to what is flushed."""

    def shorten(self: LogKeeper) -> None:
        member = self._member
        if member.applied.index > member.raft.log.snapshot.index:
            member.step(Compact(member.applied.index))

    return shorten


@bug(SnapshotReceiver, "receive", budget=120)
def snapshot_is_answered_before_it_is_installed(original: Any) -> Any:
    """The leader goes on behind a snapshot that the follower does not have."""

    async def receive(self: SnapshotReceiver, member: Any, data: bytes) -> None:
        return None

    return receive


# ---- formats ----


@bug(Introductions, "newest_format_of", budget=40)
def format_is_raised_before_all_nodes_read_it(original: Any) -> Any:
    """The leader takes its own release for that of every node."""

    def newest_format_of(self: Introductions, node: Any) -> int:
        return self.newest_format

    return newest_format_of
