"""Rewrites this node's older data files in the background, so that they are sorted by series.

Points arrive in the order of time, so a fresh file has many series over a short time, and a query for one series over a
year reads many files. *Ordering* rewrites the files of a past time range (a *span*) as *tiles*, which have few series
over a long time. It is optional work: it waits for moves and copies, needs spare disk space, and replaces its input
files only when all tiles are written. See docs/internals/storage.md, "Ordering a span".
"""

from collections.abc import Callable
from contextlib import suppress
from math import inf

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.errors import FileDamaged, JobFailed
from iotdb_cluster.pending import Pending, pause
from iotdb_cluster.storage.timeseries.jobs.folds import span_of
from iotdb_cluster.storage.timeseries.jobs.job import Job
from iotdb_cluster.storage.timeseries.ordering.planning import OrderingLimits, TtlLimit
from iotdb_cluster.storage.timeseries.parquet.partitions import ordered_before
from iotdb_cluster.storage.timeseries.store_ordering import OrderingPlan
from iotdb_cluster.system.background_time import Work
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.paths import is_prefix
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.ttl_rules import expired_for, rule_for

log = structlog.get_logger()


IDLE_MS = 10_000

ROUND_MS = 300_000
"""How often the node looks for time ranges of old files to sort by series.

Their files must be at least this old, so that a running import can end first.
"""

POLL_MS = 100

DISK_SHARE = 1 / 20
"""The most bytes of files that one job sorts by series, as a share of the node's free space plus its data files."""

TTL_SHARE = 1 / 8
"""The longest time range of a tile (a data file that is sorted by series), as a share of the TTL.

Expired points use disk space until most of their tile has expired.
"""

ROOM_FACTOR = 2
"""The free disk space that sorting files by series needs, as a multiple of the size of the input files.

The output can be larger than the input, if series were widened to a larger type, or if a wide device's measurements are
divided among several files.
"""


class _Stopped(Exception):
    """Raised to end the sorting of old files by series when the node stops."""


class OrderingKeeper:
    """Chooses the time ranges (spans) of old files to sort by series, and rewrites them, in a thread of its own.

    It orders one span at a time, so the data groups never compete for disk space.
    """

    def __init__(
        self, context: Context, cluster: ClusterView, groups: DataGroups, offers: OfferedFiles, end: Pending[None]
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._offers = offers
        self._end = end
        self._floors = DiskFloors.of_mb(context.settings.disk_reserve_mb)
        self._optional = context.optional_jobs[Work.ORDERING]
        self._round_at_ms = 0
        self._takes_earlier_releases = False
        self._latest_versions: dict[DataGroupMember, int] = {}
        self._settled_versions: dict[DataGroupMember, int] = {}
        """The next file version of each store when the previous round began. Only older files are sorted by series."""

    async def run(self) -> None:
        """Sort old files by series whenever some are due, until `end` is resolved."""
        with suppress(_Stopped):
            while True:
                await self._pause(IDLE_MS)
                if self._cluster.member is not None and self._has_news():
                    await self.order_due_spans()

    async def order_due_spans(self) -> None:
        """Sort the files of one past time range of each database by series, in rotation, while any may begin."""
        has_worked = True
        while has_worked:
            has_worked = False
            self._begin_round_if_due()
            self._takes_earlier_releases = self._cluster.state.orders_earlier_history
            databases = [(member, path) for member in list(self._groups) for path in member.store.schema.databases()]
            self._context.background.note_pending(Work.ORDERING, sum(self._pending_files(*each) for each in databases))
            for member, database in databases:
                while wait_ms := self._context.background.wait_ms(Work.ORDERING):
                    await self._pause(wait_ms)
                plan = self._plan(member, database)
                has_worked |= plan is not None and await self._order(member, plan)

    def _has_news(self) -> bool:
        is_newly_asked = self._cluster.state.orders_earlier_history and not self._takes_earlier_releases
        return is_newly_asked or self._context.clock.now_ms() >= self._round_at_ms

    def _begin_round_if_due(self) -> None:
        now_ms = self._context.clock.now_ms()
        if now_ms >= self._round_at_ms:
            self._round_at_ms = now_ms + ROUND_MS
            self._settled_versions = self._latest_versions
            self._latest_versions = {member: member.store.files.next_version for member in list(self._groups)}

    # ---- the choice

    def _limits(self, member: DataGroupMember, database: str, *, minds_room: bool) -> OrderingLimits:
        state = self._cluster.state
        free_bytes = self._context.disk.free_bytes()
        file_bytes = sum(each.store.space.file_bytes for each in list(self._groups))
        return OrderingLimits(
            most_bytes=DISK_SHARE * (free_bytes + file_bytes),
            room_bytes=(free_bytes - self._floors.ample_bytes) / ROOM_FACTOR if minds_room else inf,
            ttls=self._ttl_limits(member, database),
            ended_before=ordered_before(self._context.clock.wall_ns(), state.precision),
            settled_version=self._settled_versions.get(member, -inf),
        )

    def _ttl_limits(self, member: DataGroupMember, database: str) -> set[TtlLimit]:
        """Return how long a time range the TTLs of a database allow for each of its files that are sorted by series.

        Each limit also has the timestamp up to which its devices have expired. If all devices expire together, that
        timestamp is not set, because the store itself skips the time ranges that expiry has reached.
        """
        state = self._cluster.state
        ttls_ms = {rule: ttl_ms for rule, ttl_ms in state.ttl_rules.items() if is_prefix(database, rule)}
        if inherited := rule_for(database + BELOW, state.ttl_rules):
            ttls_ms[database + BELOW] = state.ttl_rules[inherited]
        expired = member.store.reads.device_expiry_of(database).times
        return {
            TtlLimit(TTL_SHARE * ttl_ms * state.precision.per_ms, expired_for(rule, expired))
            for rule, ttl_ms in ttls_ms.items()
        }

    def _pending_files(self, member: DataGroupMember, database: str) -> int:
        """Count a database's files that are due to be sorted by series, including those that wait for disk space.

        Time ranges of an earlier release count only if the cluster sorts its earlier history.
        """
        with self._context.background.step(Work.ORDERING):
            spans = member.store.ordering.due_spans(database, self._limits(member, database, minds_room=False))
        return sum(len(due.unordered) for due in spans if self._takes_earlier_releases or not due.is_of_earlier_release)

    def _plan(self, member: DataGroupMember, database: str) -> OrderingPlan | None:
        # A copy or a backup that reads from this node would keep the old files on the disk beside the tiles.
        if self._must_wait(member) or self._offers.serves_copy or self._optional.must_wait():
            return None
        limits = self._limits(member, database, minds_room=True)
        # The store has noted the damage for its repair.
        with suppress(FileDamaged), self._context.background.step(Work.ORDERING):
            return member.store.ordering.plan(
                database,
                limits,
                takes_earlier_releases=self._takes_earlier_releases,
                postponed=self._optional.paused(member.group),
            )
        return None

    def _must_wait(self, member: DataGroupMember) -> bool:
        """Tell whether sorting files by series must wait: the node or replica closes, or files are moved or copied.

        Moves and copies rely on the present files, and need the disk space.
        """
        is_copying = any(each.store.history.is_copying for each in list(self._groups))
        is_moving = bool(self._cluster.state.moves.records) or member.store.files.has_splits
        return self._end.done or member.is_closed or member.store.awaited is not None or is_copying or is_moving

    def _must_stop(self, member: DataGroupMember, next_bytes: int) -> bool:
        """Tell whether a running job must stop, because of `_must_wait`, or because the disk would become too full.

        Writing `next_bytes` more must not take the free space below `expiry_wait_bytes`. That keeps a margin above
        the level at which expired points are deleted without waiting for continuous queries and pipes to read them.
        """
        free_bytes = self._context.disk.free_bytes() if next_bytes else member.room.free_bytes()
        return self._must_wait(member) or free_bytes - next_bytes < self._floors.expiry_wait_bytes

    # ---- one span

    async def _order(self, member: DataGroupMember, plan: OrderingPlan) -> bool:
        """Rewrite the files of one time range sorted by series, and return True if the new files have replaced them.

        Otherwise a later round tries again.
        """
        store, inputs = member.store, plan.choice.files

        def must_stop(next_bytes: int) -> bool:
            return (
                self._optional.must_stop() or self._must_stop(member, next_bytes) or store.ordering.is_disputed(inputs)
            )

        job = await self._in_turn(lambda: None if member.is_closed else store.ordering.begin(plan, must_stop))
        if job is None:
            return False
        await self._write(job, member, plan)
        # The replica switches to the new files as its next job.
        while store.ordering.is_running:
            await self._pause(POLL_MS)
            if must_stop(0):
                await self._in_turn(store.ordering.stop)
        await self._in_turn(member.flushing.look_for_work)
        is_done = store.ordering.has_switched
        first, last = span_of(inputs)
        event = "span_ordered" if is_done else "span_postponed"
        log.info(event, group=member.group, database=plan.choice.database, first=first, last=last, files=len(inputs))
        return is_done

    async def _write(self, job: Job, member: DataGroupMember, plan: OrderingPlan) -> None:
        """Run the job that writes the files sorted by series, and then finish it in the node's event loop.

        `finish` hands a failure to the store, which logs it, pauses the input files, and keeps it for `status`.
        """
        attempt = self._optional.attempt(member.group, plan.choice.files)
        with suppress(JobFailed), self._context.background.step(Work.ORDERING), attempt:
            job.run()
        with suppress(JobFailed):
            await self._in_turn(job.finish)

    async def _in_turn[T](self, work: Callable[[], T]) -> T:
        result = self._context.runtime.run_in_turn(work)
        while not result.done:
            await pause(Deadline.after(self._context.clock, POLL_MS), result)
            self._check_end()
        return result.result()

    async def _pause(self, duration_ms: int) -> None:
        await pause(Deadline.after(self._context.clock, duration_ms), self._end)
        self._check_end()

    def _check_end(self) -> None:
        if self._end.done:
            raise _Stopped
