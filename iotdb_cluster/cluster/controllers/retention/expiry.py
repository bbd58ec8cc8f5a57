"""Expires points by the time to live of their database, device or pattern.

Only the leader of a group looks at the time. It proposes entries that say up to which time a database has
expired, so all members drop the same points. Expired points never return, even if the time to live is extended. So the
leader does not rely on its own clock alone: it asks the other nodes for the time, and leaves out recent jumps.

A database that continuous queries or pipes read expires by `requests/continuous/guarded_expiry.py` instead.
"""

from collections.abc import Mapping

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.clocks.guarded_time import guarded_time_ns
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.databases.time_base import TimeBase
from iotdb_cluster.cluster.metagroup.expired_times import expiry_in, expiry_of, has_ttl
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.raft.events import Propose
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.waiting import Proposal, ProposalBatch
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.moves import in_slots
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.entries import Payload
from iotdb_cluster.types.plans import ExpirePlan
from iotdb_cluster.types.ttl_rules import expired_for

log = structlog.get_logger()

STARTING_CHECK_MS = 1_000
"""The interval between checks while the node does not know the TTLs yet, in place of the regular interval."""


def expire_plan(state: MetaState, database: str, expiry: Mapping[str, int]) -> ExpirePlan:
    times = expiry_in(database, expiry)
    until = min(times.values())
    if until == max(times.values()):
        return ExpirePlan(database, until)
    return ExpirePlan(database, until, tuple(times.items()), allows_exceptions=True)


def has_points_at_stake(state: MetaState, groups: DataGroups, base: TimeBase) -> bool:
    """Tell whether this node may have points that would expire by the clock's reading, but not by the time without its
    jumps.
    """
    by_clock = expiry_of(state, base.clock_ms * 1_000_000)
    by_trusted_time = expiry_of(state, base.trusted_ms * 1_000_000)
    for member in groups:
        for database in member.store.schema.databases():
            for rule, last in expiry_in(database, by_clock).items():
                first = expired_for(rule, by_trusted_time) + 1
                if first <= last and member.store.reads.spans_times(database, first, last):
                    return True
    return False


def needs_guard(state: MetaState, database: str) -> bool:
    """Return True if the meta log limits a database's expiry, or is about to, because queries or pipes read it."""
    return state.continuous_queries.guard_of(database) is not None or state.is_read(database)


def may_expiry_wait(state: MetaState) -> bool:
    """True if the expiry of some database waits whenever a continuous query or a pipe falls behind."""
    return any(needs_guard(state, database) and has_ttl(state, database) for database in state.databases)


def is_disk_low(context: Context) -> bool:
    """Tell whether this node has so little free space that expiry must not wait for continuous queries and pipes."""
    return context.disk.free_bytes() < DiskFloors.of_mb(context.settings.disk_reserve_mb).low_bytes


class ExpiryController:
    """Proposes the deletion of expired points in the data groups that this node leads. `run_retention` drives it."""

    def __init__(self, context: Context, cluster: ClusterView, groups: DataGroups) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._look_at_ms = 0
        context.may_expiry_wait = True

    @property
    def due_in_ms(self) -> int:
        return max(0, self._look_at_ms - self._context.clock.now_ms())

    async def run(self) -> None:
        """Propose the deletion of expired points, at most once per `ttl_check_interval_ms`."""
        if self.due_in_ms > 0:
            return
        context, cluster = self._context, self._cluster
        interval_ms = context.settings.ttl_check_interval_ms
        if cluster.member is None or not cluster.member.is_up_to_date:
            self._look_at_ms = context.clock.now_ms() + min(interval_ms, STARTING_CHECK_MS)
            return
        self._look_at_ms = context.clock.now_ms() + interval_ms
        context.may_expiry_wait = may_expiry_wait(cluster.state)
        time_ns = 0
        if cluster.state.ttls:
            try:
                time_ns = await guarded_time_ns(context, cluster)
                # A time to live may have been lifted meanwhile, and older points written.
                await cluster.catch_up(Deadline.after(context.clock, context.settings.election_timeout_max_ms))
            except RequestError as error:
                log.info("nothing_expires_now", reason=error.message)
                return
        context.runtime.call_soon(lambda: self._expire(time_ns))

    def _expire(self, time_ns: int) -> None:
        """Propose expiry as of the wall-clock time `time_ns` in each group that this node leads.

        A time of 0 means that no TTL exists. It only removes the expiry times of earlier TTLs.
        """
        meta = self._cluster.member
        if meta is None or not meta.is_up_to_date or (meta.state.ttls and not time_ns):
            return
        for member in self._groups:
            if member.raft.is_leader and member.raft.has_committed_own_term:
                self._expire_in(member, expiry_of(meta.state, time_ns))

    def _expire_in(self, member: DataGroupMember, expiry: Mapping[str, int]) -> None:
        slots, store, state = member.slots.states, member.store, self._cluster.state
        due: list[ExpirePlan] = []
        for path in store.schema.databases():
            # The points of a database that is being restored do not expire yet.
            if state.database_of(path) != path or not slots.served(path):
                continue
            if needs_guard(state, path) and has_ttl(state, path):
                continue
            plan = expire_plan(state, path, expiry)
            known = store.reads.device_expiry_of(path)
            if known.refused or dict(plan.devices) != known.times or store.reads.expires(path, plan.until):
                due.append(plan)
        if due:
            # The times belong to the incarnations that the meta log has here, which may be older than the store's.
            meant = {plan.path: of_incarnations(state.named_incarnation(plan.path), encode_plan(plan)) for plan in due}
            bodies = [in_slots(slots.served(path), plan) for path, plan in meant.items()]
            payloads = tuple(Payload(member.plan_kind, body) for body in bodies)
            member.step(Propose(ProposalBatch([Proposal(payloads, (None,) * len(due))]), payloads))
