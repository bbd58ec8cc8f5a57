"""Writes summaries of old data files in the background (docs/internals/storage.md, "Summaries").

A summary holds precomputed aggregates, which make queries faster.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.flushing.room import copy_floor_bytes
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.pending import Pending, pause
from iotdb_cluster.server.query.scan.summaries.upkeep import unfolded_files, unsummarized_files, write_next_summary
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.system.background_time import Work
from iotdb_cluster.types.disk_floors import DiskFloors

IDLE_MS = 10_000


class _Stopped(Exception):
    """Raised to abandon a summary when the node stops, is short of memory, or has given up the replica."""


class SummaryKeeper:
    """Writes precomputed summaries of old data files, in a thread of its own.

    Summaries only make queries faster. No result depends on how many are written.
    """

    def __init__(self, context: Context, cluster: ClusterView, groups: DataGroups, end: Pending[None]) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._end = end

    async def run(self) -> None:
        """Write one summary for each data group in rotation, as long as there is work. Returns soon after `end`."""
        clock = self._context.clock
        has_worked = False
        while not self._end.done:
            if not has_worked:
                await pause(Deadline.after(clock, IDLE_MS), self._end)
            has_worked = False
            members = list(self._groups) if self._cluster.member is not None else []
            self._count_pending(members)
            for member in members:
                begun_at_ms = clock.now_ms()
                if self._write_next(member):
                    has_worked = True
                    await self._pay(max(1, clock.now_ms() - begun_at_ms))

    def _count_pending(self, members: list[DataGroupMember]) -> None:
        """Count the files that wait for a summary, and those that wait for a major compaction (a fold).

        The second count is made in this thread too, because it would take too long in the node's event loop.
        """
        background = self._context.background
        background.note_pending(Work.SUMMARIES, sum(unsummarized_files(member.store) for member in members))
        background.note_pending(Work.FOLDS, sum(unfolded_files(member.store) for member in members))

    async def _pay(self, spent_ms: int) -> None:
        background = self._context.background
        background.charge(Work.SUMMARIES, spent_ms)
        while not self._end.done and (wait_ms := background.wait_ms(Work.SUMMARIES)):
            await pause(Deadline.after(self._context.clock, wait_ms), self._end)

    def _write_next(self, member: DataGroupMember) -> bool:
        optional = self._context.optional_jobs[Work.SUMMARIES]

        def check() -> None:
            if optional.must_stop() or member.store.summaries.is_closed:
                raise _Stopped

        @contextmanager
        def attempt(inputs: Sequence[DataFile]) -> Iterator[None]:
            with optional.attempt(member.group, inputs), suppress(_Stopped):
                yield

        if optional.must_wait() or member.store.summaries.is_closed:
            return False
        return write_next_summary(member.store, self._has_room_for, check, attempt, optional.paused(member.group))

    def _has_room_for(self, size: int) -> bool:
        """Return True if the disk has enough free space for a summary of this size.

        A summary only makes queries faster. So it must not use the disk reserve, and must leave at least as much space
        free as a copy of files from another node must.
        """
        context = self._context
        floor_bytes = max(DiskFloors.of_mb(context.settings.disk_reserve_mb).reserve_bytes, copy_floor_bytes(context))
        return context.disk.free_bytes() - size >= floor_bytes
