"""Decides by the free disk space which jobs a replica runs (docs/internals/storage.md, "A full disk")."""

from collections.abc import Iterator

from iotdb_cluster.clock import Clock
from iotdb_cluster.cluster.datagroup.copies.snapshots import Member
from iotdb_cluster.errors import DiskNearlyFull
from iotdb_cluster.storage.timeseries.jobs.job import Job
from iotdb_cluster.types.disk import Wait, WaitingSpace
from iotdb_cluster.types.helpers.sizes import MIB

WORTH_FLUSH_BYTES = MIB
"""The bytes of files, such as those of an expired partition, that an early flush must remove to be worthwhile."""

LOW_DISK_FLUSH_MS = 600_000
"""The shortest interval between flushes that deletions cause while the disk is low but not full. A TTL deletes each
minute.
"""

RECLAIM_CHECK_MS = 2_000
"""The interval at which a replica with a low disk looks for a file to rewrite without its deleted points.

A rewrite that did not fit may fit now, because other programs may have freed space.
"""


class SpacePolicy:
    """Decides which flushes fit on the disk, and when to rewrite files to free space.

    A job that fills the disk would stop the node, and again after each start, so it is refused. A job that frees space
    runs early.
    """

    def __init__(self, member: Member, clock: Clock) -> None:
        self._member = member
        self._clock = clock
        self._reclaim_at_ms = 0

    def flush_refusal(self) -> DiskNearlyFull | None:
        """The error if less than the reserve is free, and a flush is likely to fill the disk. Then not even a flush
        that is due may run.
        """
        room, store = self._member.room, self._member.store
        needed_bytes = store.memory_bytes + store.space.schema_bytes
        if not room.is_short or room.measure() >= needed_bytes:
            return None
        return DiskNearlyFull(
            f"a flush needs {needed_bytes // MIB + 1} MB, but {room.free_bytes() // MIB} MB are free: make room"
        )

    def worthwhile_bytes(self, flushed_at_ms: int) -> int | None:
        """Return how many bytes an early flush must free to be worthwhile, or None if it might fill the disk."""
        room, store = self._member.room, self._member.store
        if self._bytes_missing_for_flush():
            return None
        has_rested = self._clock.now_ms() - flushed_at_ms >= LOW_DISK_FLUSH_MS
        if room.is_short or (has_rested and room.reclaim() is not None):
            return 0
        return min(WORTH_FLUSH_BYTES, store.jobs.memtable_limit_bytes)

    def begin_reclaim(self) -> Job | None:
        """If the disk is low, begin to write a file again without its deleted points.

        Return None if no job has begun. After a search that found no file to rewrite, the next one waits for
        `RECLAIM_CHECK_MS`.
        """
        room = self._member.room
        now_ms = self._clock.now_ms()
        if now_ms < self._reclaim_at_ms or (reclaim := room.reclaim()) is None:
            return None
        # The size of the new file is only an estimate, and other groups and programs use the disk, too.
        least_free_bytes = room.free_bytes() // 8
        job = self._member.store.jobs.begin_reclaim(reclaim, lambda: room.measure() - least_free_bytes)
        if job is None:
            self._reclaim_at_ms = now_ms + RECLAIM_CHECK_MS
        return job

    def waiting(self) -> Iterator[WaitingSpace]:
        """If the disk is low, the space that deleted points still take. For any thread."""
        room, space = self._member.room, self._member.store.space
        reclaim = room.reclaim()
        if reclaim is None:
            return
        if room.misses_entries(self._member.raft):
            yield WaitingSpace(Wait.LOG)
        if space.has_new_deletions:
            missing_bytes = self._bytes_missing_for_flush()
            yield WaitingSpace(Wait.ROOM if missing_bytes else Wait.TURN, space.removable_bytes, missing_bytes)
        yield from self._member.store.jobs.waiting_space(reclaim)

    def _bytes_missing_for_flush(self) -> int:
        return max(0, self._member.store.space.flush_bytes + MIB - self._member.room.free_bytes())
