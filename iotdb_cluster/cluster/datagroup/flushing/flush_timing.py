"""Decides when a replica flushes its memory (docs/internals/storage.md, "Flushes")."""

from enum import Enum
from typing import Protocol

from iotdb_cluster.cluster.datagroup.copies import snapshots
from iotdb_cluster.cluster.datagroup.flushing.space_policy import SpacePolicy
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import EntryId

QUICK_FLUSH_BYTES = 4 * MIB
"""A stopping node flushes a group only if it has at most this much in memory."""

PHASES = 3
"""The replicas of a group flush at this many different times."""


class Member(snapshots.Member, Protocol):
    applied: EntryId


class FlushReason(Enum):
    OWN_SHARE = "this replica flushes early, to get out of step with the others"
    REQUESTED = "somebody waits for it"
    LONG_LOG = "the log can drop its entries only after a flush"
    OLD_POINTS = "points have waited for `flush_interval_s`"
    STORE = "memory is full, or the flush frees enough disk"


class Phase(Enum):
    """Whether this replica flushes at the same moments as the others.

    A flush slows a node down, and all replicas get the same points, so without staggering their memories would be full
    at the same time.
    """

    IN_STEP = "the other replicas probably began their last flush at the same time, or none has flushed yet"
    STAGGERED = "this replica's memory is full at other times than theirs"


class FlushTiming:
    """Decides whether a flush is due, and why. It starts no flush itself. Its methods are called in a turn."""

    def __init__(self, member: Member, space: SpacePolicy) -> None:
        self._member = member
        self._space = space
        self._phase = Phase.IN_STEP
        self.is_requested = False
        self.flushed_at_ms = member.context.clock.now_ms()
        """When the last flush ended."""
        self._filling_since_ms: int | None = None

    def check(self, *, has_time: bool) -> FlushReason | None:
        """Return the reason for a flush now, or None.

        Without `has_time`, a flush that only the store asks for, as to free disk space, waits unless memory is full.
        """
        store = self._member.store
        worth_bytes = self._space.worthwhile_bytes(self.flushed_at_ms)
        has_room = worth_bytes is not None
        if self._phase is Phase.IN_STEP and has_room and self._has_filled_own_share():
            return FlushReason.OWN_SHARE
        if self.is_requested:
            return FlushReason.REQUESTED
        if self._is_log_too_long():
            return FlushReason.LONG_LOG
        if self._is_memory_old() and has_room:
            return FlushReason.OLD_POINTS
        return FlushReason.STORE if store.jobs.wants_flush(has_time=has_time, worth_bytes=worth_bytes) else None

    def note_begin(self, reason: FlushReason) -> None:
        """Record the start of a flush, before the store begins it.

        Only a flush that is caused by this replica's own memory puts it out of step with the flushes of the other
        replicas. All other reasons apply to every replica at once.
        """
        store = self._member.store
        is_own = reason is FlushReason.OWN_SHARE or store.memory_bytes > store.jobs.memtable_limit_bytes
        self._phase = Phase.STAGGERED if is_own else Phase.IN_STEP
        self.is_requested = False
        self._filling_since_ms = None

    def note_end(self) -> None:
        self.flushed_at_ms = self._member.context.clock.now_ms()

    @property
    def is_quick(self) -> bool:
        """True if a flush is useful, takes only a moment, and has room on the disk."""
        is_small = 0 < self._member.store.memory_bytes <= QUICK_FLUSH_BYTES
        return is_small and self._space.worthwhile_bytes(self.flushed_at_ms) is not None

    @property
    def is_memory_full(self) -> bool:
        """True if the points in memory, or the log entries that no flush has covered yet, have reached their limit."""
        store = self._member.store
        return store.memory_bytes > store.jobs.memtable_limit_bytes or self._is_log_too_long()

    def _has_filled_own_share(self) -> bool:
        member, store = self._member, self._member.store
        filled = PHASES * store.memory_bytes // store.jobs.memtable_limit_bytes
        membership = member.raft.membership
        if not filled or membership is None:
            return False
        rank = sum([other < member.context.me.identifier for other in membership.members])
        return filled >= PHASES - rank % PHASES

    def _is_log_too_long(self) -> bool:
        """True if the log has too many entries or bytes that no file covers."""
        member = self._member
        settings, covered = member.context.settings, member.store.covered.index
        if member.applied.index - covered >= settings.log_memory_entries:
            return True
        # The log also holds the points in memory. They alone must not cause a flush before memory is full.
        return member.raft.log.bytes_behind(covered) >= (settings.memtable_limit_mb + settings.log_memory_mb) * MIB

    def _is_memory_old(self) -> bool:
        context = self._member.context
        if not (context.settings.flush_interval_s and self._member.store.memory_bytes):
            return False
        if self._filling_since_ms is None:
            self._filling_since_ms = context.clock.now_ms()
        return context.clock.now_ms() - self._filling_since_ms >= context.settings.flush_interval_s * 1_000
