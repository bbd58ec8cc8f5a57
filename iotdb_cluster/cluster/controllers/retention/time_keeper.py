"""Keeps the *time base* in the meta log, against which clock jumps are measured.

See docs/internals/retention.md, "Guarded time".
"""

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.clocks.agreed_time import StepWatch, agreed_time_ns
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.metagroup.databases.time_base import RECORD_INTERVAL_MS, TOLERANCE_MS, KnownBase, TimeBase
from iotdb_cluster.cluster.metagroup.expired_times import expiry_in, expiry_of
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.identity import META_GROUP, GroupId, LogIndex
from iotdb_cluster.types.precision import LEAST_TIME

log = structlog.get_logger()

REPLAY_WAIT_MS = 60_000
"""The longest wait for the data groups to replay their logs, before the first reference for clock jumps (time base) is
taken.

A data group without a majority must not delay the expiry of the others for longer.
"""


class TimeKeeper:
    """Compares the clocks with the time that has elapsed, so that a jump of the clocks expires no points.

    The meta leader records the result in the meta log. It does so without a TTL, too, because the first SET TTL may
    come while the clock is wrong. `run_retention` calls `run` regularly.
    """

    def __init__(self, context: Context, cluster: ClusterView, groups: DataGroups, group_client: GroupClient) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._group_client = group_client
        self._steps = StepWatch(context.clock)
        self._due_at_ms = context.clock.now_ms()
        self._replay_deadline: Deadline | None = None
        self._log_ends: dict[GroupId, LogIndex] = {}
        """The last log index of each data group at the moment when the first time base was needed."""

    @property
    def is_ready(self) -> bool:
        """True once expiry may run: an earlier reading (the time base) exists against which to check the clock, or this
        node has caught up with the meta log and there is no TTL.
        """
        meta = self._cluster.member
        return self._cluster.time_base is not None or (meta is not None and meta.is_up_to_date and not meta.state.ttls)

    async def run(self) -> None:
        """Read the nodes' clocks if that is due, and update the time base, which is the reference for detecting clock
        jumps. Only the meta leader does that.
        """
        meta = self._cluster.member
        if meta is None or not (meta.is_up_to_date and meta.raft.is_leader):
            return
        now_ms = self._context.clock.now_ms()
        is_due = now_ms >= self._due_at_ms or self._steps.has_stepped
        if (self.is_ready and not is_due) or self._awaits_replay(now_ms):
            return
        self._steps.reset()
        try:
            await self._read_clocks()
        except RequestError as error:
            log.debug("time_not_recorded", reason=error.message)
            self._due_at_ms = now_ms
        else:
            self._due_at_ms = now_ms + RECORD_INTERVAL_MS

    def _awaits_replay(self, now_ms: int) -> bool:
        """Return True while the first reference for clock jumps (the time base) must wait for the data groups to replay
        their logs.

        It needs the last expiry of the data groups, which may be only in their logs.
        """
        if self.is_ready:
            return False
        if self._replay_deadline is None:
            self._replay_deadline = Deadline(now_ms + REPLAY_WAIT_MS)
            self._log_ends = {member.group: member.raft.log.last_index for member in self._groups}
        is_replaying = any(member.applied.index < self._log_ends.get(member.group, 0) for member in self._groups)
        return is_replaying and not self._replay_deadline.has_passed(now_ms)

    async def _read_clocks(self) -> None:
        context, cluster = self._context, self._cluster
        stored = cluster.state.time_base
        clock_ms = await agreed_time_ns(context, cluster) // 1_000_000
        known = cluster.time_base
        now_ms = context.clock.now_ms()
        if known is None or (known.base.was_never_set and not cluster.state.ttls):
            known = KnownBase(TimeBase.trusting(self._last_expiry_ms(clock_ms)), now_ms)
        base = known.at(now_ms, clock_ms)
        await self._group_client.one(META_GROUP, plan_of(base.payload_after(stored)), context.write_deadline())
        _log_step(known.base, base)

    def _last_expiry_ms(self, clock_ms: int) -> int:
        """Return the wall-clock time at which points last expired on this node.

        After an upgrade, this is the first reference against which clock jumps are measured. A database gets no expiry
        entry while it has nothing to delete. So only the databases count in which the reading `clock_ms` would delete
        points. If there are none, the reading is trusted.
        """
        state = self._cluster.state
        expiry = expiry_of(state, clock_ms * 1_000_000)
        times_ms: list[int] = []
        for member in self._groups:
            for database in member.store.schema.databases():
                until = max(expiry_in(database, expiry).values())
                before = member.store.reads.latest_expired(database)
                if LEAST_TIME < before < until and member.store.reads.expires(database, until):
                    times_ms.append(clock_ms - (until - before) // state.precision.per_ms)
        return max(times_ms, default=clock_ms)


def _log_step(before: TimeBase, after: TimeBase) -> None:
    has_jumped = after.ahead_ms > max(0, before.ahead_ms) + TOLERANCE_MS
    if after.is_far_behind and not before.is_far_behind:
        log.warning("clock_behind", behind_s=-after.ahead_ms // 1_000, remedy="set the clock; run NTP")
    elif has_jumped and after.is_in_doubt:
        log.warning("clock_jumped", ahead_s=after.ahead_ms // 1_000, remedy="set the clock, or run ACCEPT CLOCK")
    elif has_jumped:
        log.info("expiry_delayed", by_s=after.ahead_ms // 1_000)
