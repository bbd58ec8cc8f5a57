"""Keeps writes from filling the disks of a data group's members.

A leader with less free space than `disk_reserve_mb` refuses writes and hands over to a member with more. Members report
to their leader when they have less. The leader refuses writes if the members with enough space are no quorum. Below
half of the reserve, a follower refuses even inserts from its leader (`DiskRoom.refuses` has the exceptions), and jobs
that need more space must wait.

The lower half of the reserve is for the way out: for deletions, and for the jobs that free their space.
"""

from collections.abc import Callable

import structlog

from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.raft.messages import AppendRequest
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import DiskNearlyFull, MalformedInput, MemoryNotFlushed
from iotdb_cluster.protocol.payloads.incarnations import named_incarnations
from iotdb_cluster.protocol.payloads.moves import named_slots
from iotdb_cluster.storage.timeseries.jobs.reclaim import Reclaim
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.entries import PLAN_FORMATS, Entry
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import GroupId, LogIndex, NodeId
from iotdb_cluster.types.plans import PlanKind

log = structlog.get_logger()

CHECK_INTERVAL_MS = 1_000
"""The interval between two checks of the free disk space, and between two reports of a nearly full disk to the
leader.
"""

REPORT_VALID_MS = 3_000
"""How long a member counts as nearly full after its last report."""

STANDSTILL_MS = 3_000
"""The time without a commit after which a group counts as standing still.

It then either gets no writes, or waits for a follower that refuses them.
"""

_FULL_RECLAIM_SHARE = 1 / 64
_LOW_RECLAIM_SHARE = 1 / 8
"""The share of a file that a rewrite must free while the disk is low, but not full.

It is higher than on a full disk, because a disk may stay low for years.
"""

_INSERTS = frozenset(
    bytes((kind,))
    for kind in (
        PlanKind.INSERT,
        PlanKind.INSERT_PREFERRING_DOUBLE,
        PlanKind.BATCHINSERT,
        PlanKind.BLOCK,
        PlanKind.BLOCK_LIST,
        PlanKind.WATCHED_BLOCK,
    )
)
_DELETIONS = frozenset(bytes((kind,)) for kind in PlanKind if kind.name.startswith(("DELETE", "EXPIRE")))


def copy_floor_bytes(context: Context) -> int:
    """Return the free space that copies and compactions must leave on the disk.

    On a low disk, expiry no longer waits until continuous queries and pipes have read the points, so these lose points.
    Work that can wait must never cause that. If no expiry can wait, or the disk is already low, only half of the
    reserve must stay free.
    """
    floors = DiskFloors.of_mb(context.settings.disk_reserve_mb)
    return floors.expiry_wait_bytes if _protects_expiry_wait(context) else floors.way_out_bytes


def _protects_expiry_wait(context: Context) -> bool:
    low_bytes = DiskFloors.of_mb(context.settings.disk_reserve_mb).low_bytes
    return context.may_expiry_wait and context.disk.free_bytes() >= low_bytes


def _plan_kind(entry: Entry) -> bytes:
    """Return the type byte of an entry's plan, or empty bytes if the entry has no plan."""
    if entry.kind not in PLAN_FORMATS:
        return b""
    try:
        _, data = named_slots(entry.body)
        _, offset = named_incarnations(data)
    except MalformedInput:
        return b""  # It may never be committed. Applying it reports the error.
    return bytes(data[offset : offset + 1])


class DiskRoom:
    """The free space on the disks of a group's members, as one member knows it.

    A member whose memory is full, and whose flush fails, cannot store further points either. So it counts as full.
    """

    def __init__(self, context: Context, group: GroupId, is_flush_stuck: Callable[[], bool]) -> None:
        self._is_flush_stuck = is_flush_stuck
        self._context = context
        self._group = group
        self._floors = DiskFloors.of_mb(context.settings.disk_reserve_mb)
        self._free_bytes = 0
        self._checked_at_ms: int | None = None
        self._reported_to: NodeId | None = None
        self._reported_at_ms = 0
        self._full_until_ms: dict[NodeId, int] = {}
        self._is_refusing = False
        self._short_leader_since_ms: int | None = None
        self._leader_commit: LogIndex = 0
        self._committed_at_ms = 0
        self._floor_bytes: int | None = None
        self._unflushed_refusal: tuple[LogIndex, int] | None = None
        """The leader's commit index when this follower last refused inserts because its flushes fail, and since when it
        refuses at that index.
        """

    def refusal(self, raft: Raft) -> DiskNearlyFull | None:
        """The error for new writes on this leader, or None. Deletes are always allowed. For any thread."""
        free_bytes = self.free_bytes()
        if free_bytes < self._floors.reserve_bytes:
            reserve_mb = self._floors.reserve_bytes // MIB
            return DiskNearlyFull(f"{free_bytes // MIB} MB are free, disk_reserve_mb is {reserve_mb}: make room")
        if self._is_flush_stuck():
            return self._not_flushed()
        if not self._full_until_ms:
            return None
        now_ms = self._context.clock.now_ms()
        full = {peer for peer in list(self._full_until_ms) if self.is_full(peer)}
        membership = raft.membership
        if not full or membership is None:
            return None
        heard_after = now_ms - self._context.settings.election_timeout_max_ms
        live = {peer for peer, seen in list(raft.progress.items()) if seen.last_contact_ms > heard_after} | {raft.me}
        if membership.has_quorum(live) and not membership.has_quorum(live - full):
            names = ", ".join(map(str, sorted(full & live)))
            return DiskNearlyFull(
                f"the disks of nodes {names} are nearly full, and the others are no quorum: make room. "
                "If they have room, their flushes fail, and 'iotdb-cluster status' says what to do"
            )
        return None

    def should_hand_over(self, now_ms: int) -> bool:
        """Tell whether this leader should hand its group over, because its disk is nearly full or its flushes are
        stuck.

        It first waits until the other members have had time to report the same trouble.
        """
        if not (self.is_short or self._is_flush_stuck()):
            self._short_leader_since_ms = None
            return False
        if self._short_leader_since_ms is None:
            self._short_leader_since_ms = now_ms
        return now_ms - self._short_leader_since_ms >= REPORT_VALID_MS

    def is_full(self, peer: NodeId) -> bool:
        return self._context.clock.now_ms() < self._full_until_ms.get(peer, 0)

    def note_full(self, peer: NodeId) -> None:
        """Record that another member has reported less free space than its reserve, or stuck flushes. For any
        thread.
        """
        self._full_until_ms[peer] = self._context.clock.now_ms() + REPORT_VALID_MS

    def note_leader_commit(self, index: LogIndex, now_ms: int) -> None:
        if index > self._leader_commit:
            self._leader_commit = index
            self._committed_at_ms = now_ms

    def refuses(self, request: AppendRequest) -> DiskNearlyFull | None:
        """The error if a follower refuses these entries, or None. Only inserts are refused; other entries are small.

        A deletion cannot overtake the inserts before it. So a follower takes them if a deletion comes with them. It
        also takes them if the group stands still, because then no deletion may be committed without this follower. In
        both cases, the entries must fit into `bytes_to_catch_up`. A follower whose flushes are stuck may refuse them
        all the same, as `_refuses_for_memory` decides.
        """
        if self._is_flush_stuck() and self._refuses_for_memory(request):
            return self._not_flushed()
        if self.spare_bytes() >= 0:
            self._log_change(is_refusing=False)
            return None
        kinds = set(map(_plan_kind, request.entries))
        if kinds.isdisjoint(_INSERTS):
            return None
        stands_still = self._context.clock.now_ms() - self._committed_at_ms >= STANDSTILL_MS
        may_help = stands_still or not kinds.isdisjoint(_DELETIONS)
        if may_help and sum([len(entry.body) for entry in request.entries]) <= self.bytes_to_catch_up():
            self._log_change(is_refusing=False)
            return None
        self._log_change(is_refusing=True)
        return DiskNearlyFull(f"{self._free_bytes // MIB} MB are free: this member refuses inserts from its leader")

    def _refuses_for_memory(self, request: AppendRequest) -> bool:
        """Return True if this follower, whose flushes fail, refuses the inserts of a request.

        It takes them only if the group cannot commit them without it, because reads would stop, too. Such inserts are
        few: the leader refuses more writes once it has heard that its quorum is full.
        """
        if _INSERTS.isdisjoint(map(_plan_kind, request.entries)):
            return False
        now_ms = self._context.clock.now_ms()
        if self._unflushed_refusal is None or self._leader_commit > self._unflushed_refusal[0]:
            self._unflushed_refusal = self._leader_commit, now_ms
        commit_index, since_ms = self._unflushed_refusal
        return request.prev.index < commit_index or now_ms - since_ms < STANDSTILL_MS

    def _not_flushed(self) -> MemoryNotFlushed:
        return MemoryNotFlushed(
            f"the memory of node {self._context.me.identifier} is full, because its flushes fail. "
            "All earlier writes are safe; 'iotdb-cluster status' says what to do"
        )

    def misses_entries(self, raft: Raft) -> bool:
        """True if this follower lacks committed entries, and has too little room to take them as usual."""
        return self.spare_bytes() < 0 and raft.last_id.index < self._leader_commit

    def bytes_to_catch_up(self) -> int:
        """Return how many bytes a follower with a full disk may write in order to get its leader's deletions.

        Of the lower half of the reserve, or of what other programs have left of it, one half stays free for the flush
        that will carry these deletions out.
        """
        free_bytes = self.measure()
        floor_bytes = self._floor_bytes or max(MIB, min(free_bytes, self._floors.way_out_bytes) // 2)
        self._floor_bytes = floor_bytes
        return max(0, free_bytes - floor_bytes)

    def bytes_for_smaller_snapshot(self) -> int:
        """Return how many bytes a follower may write for a snapshot that is smaller than its own files.

        Inserts may have used up `bytes_to_catch_up` long before. No flush must follow a snapshot, so it may also take
        most of the space that was kept for one. But like any copy, it must not make the disk so low that expiry stops
        waiting for continuous queries and pipes.
        """
        free_bytes = self.measure()
        if _protects_expiry_wait(self._context):
            return self.copy_room_bytes()
        return max(0, free_bytes - max(MIB, free_bytes // 4))

    def reclaim(self) -> Reclaim | None:
        """Return the rule for rewriting files to free the space of deleted points, or None unless the disk is low."""
        free_bytes = self.free_bytes()
        if free_bytes >= self._floors.low_bytes:
            return None
        if self.is_short:
            return Reclaim(_FULL_RECLAIM_SHARE, free_bytes * 3 // 4)
        # Writes still go on. The new file must not make the node refuse inserts from its leaders.
        return Reclaim(_LOW_RECLAIM_SHARE, self.spare_bytes())

    @property
    def is_short(self) -> bool:
        return self.free_bytes() < self._floors.reserve_bytes

    def spare_bytes(self) -> int:
        """The bytes that may be written until half of the reserve is left; negative if there is less."""
        return self.free_bytes() - self._floors.way_out_bytes

    def copy_room_bytes(self) -> int:
        """The bytes that a copy or a compaction may write now."""
        return max(0, self.free_bytes() - copy_floor_bytes(self._context))

    def archive_room_bytes(self) -> int:
        """Return the free disk space that the archive of old log entries may use. It reaches 0 long before the disk is
        low.
        """
        return self.free_bytes() - self._floors.ample_bytes

    def has_no_spare_now(self) -> bool:
        """Measure the disk, and return True if less than half of the reserve is free, so that a running job must stop.

        Other writes may have taken the job's space, or a quota may have refused it.
        """
        return self.measure() < self._floors.way_out_bytes

    def report_to(self, leader: NodeId | None, now_ms: int) -> None:
        """Tell the leader, once per second, that this member's disk is nearly full or its flushes are stuck, if that is
        so.
        """
        if leader is None or leader == self._context.me.identifier:
            return
        self._short_leader_since_ms = None
        # A new leader hears it at once. Until then, it would append inserts that it cannot commit.
        if leader == self._reported_to and now_ms - self._reported_at_ms < CHECK_INTERVAL_MS:
            return
        self._reported_to = leader
        self._reported_at_ms = now_ms
        address = self._context.address_book.find(leader)
        if address is not None and (self.is_short or self._is_flush_stuck()):
            self._context.peers.tell_nearly_full(address, self._group)

    def free_bytes(self) -> int:
        """The free space on this disk, at most a second ago."""
        now_ms = self._context.clock.now_ms()
        if self._checked_at_ms is None or now_ms - self._checked_at_ms >= CHECK_INTERVAL_MS:
            return self.measure()
        return self._free_bytes

    def measure(self) -> int:
        """The free space on this disk now."""
        self._free_bytes = self._context.disk.free_bytes()
        self._checked_at_ms = self._context.clock.now_ms()
        if self._free_bytes >= self._floors.reserve_bytes:
            self._floor_bytes = None
        return self._free_bytes

    def _log_change(self, *, is_refusing: bool) -> None:
        if is_refusing != self._is_refusing:
            self._is_refusing = is_refusing
            if is_refusing:
                log.error("disk_nearly_full", group=self._group, free_mb=self._free_bytes // MIB, inserts="refused")
            else:
                log.info("disk_has_room_again", group=self._group, free_mb=self._free_bytes // MIB)
