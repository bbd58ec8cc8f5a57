"""Expires the databases that continuous queries or pipes read (docs/internals/retention.md, "Expiry that waits").

The data groups of such a database delete only what the meta log allows. One round has four steps:

1. The groups refuse clients' writes of expired points. So no new work arises before the expiry.
2. The groups confirm that they have reported their earlier changes. So the meta group knows all pending windows.
3. An entry of the meta log allows the deletion up to the first pending window, and records the wait or the loss.
4. The groups delete.

Any node may run a round at any time. An entry that was planned from an outdated state has no effect.
"""

from dataclasses import dataclass, replace

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.clocks.guarded_time import guarded_time_ns
from iotdb_cluster.cluster.controllers.retention.expiry import expire_plan, is_disk_low
from iotdb_cluster.cluster.controllers.retention.expiry_holds import ExpiryHolds
from iotdb_cluster.cluster.metagroup.continuous.steps import ExpiryAllowed
from iotdb_cluster.cluster.metagroup.databases.ttls import Ttls
from iotdb_cluster.cluster.metagroup.expired_times import expiry_in, expiry_of, has_ttl
from iotdb_cluster.cluster.metagroup.member import continuous_query_plan
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import ChangeRunning, RequestError
from iotdb_cluster.pending import gather, pause
from iotdb_cluster.server.requests.regions import send_expiry, to_database
from iotdb_cluster.types.identity import META_GROUP, Node, NodeId
from iotdb_cluster.types.plans import CheckReportedPlan
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.ttl_rules import expired_for

log = structlog.get_logger()

REPORT_WAIT_MS = 4_000
"""How long a statement waits for the data groups to report their changes, which they do once per second."""
_ASK_AGAIN_MS = 100
_ATTEMPTS = 5
"""The number of attempts to plan and log an expiry entry, if the meta group's state keeps changing meanwhile."""


@dataclass(slots=True)
class _Refusal:
    """The TTLs and the current time that a round of expiry has used to tell the data groups which writes to refuse."""

    database: str
    ttls: Ttls | None = None
    """The TTLs that the data groups were told, or None until they were told."""
    time_ns: int = 0


class GuardedExpiries:
    """Runs the expiry of guarded databases, whose expired points are kept until queries and pipes have read them.

    Any thread may call it.
    """

    def __init__(self, context: Context, cluster: ClusterView, group_client: GroupClient) -> None:
        self._context = context
        self._cluster = cluster
        self._group_client = group_client

    async def guard(self, database: str, deadline: Deadline) -> None:
        """Make a database's expiry wait for the continuous queries and pipes that read it, if it does not yet.

        The meta log also records up to which time the database's TTL has deleted points so far.
        """
        for attempts_left in reversed(range(_ATTEMPTS)):
            state = await self._fresh_state(deadline)
            is_guarded = state.continuous_queries.guard_of(database) is not None
            if is_guarded or not state.is_read(database) or database not in state.databases:
                return
            time_ns = await self._time_ns(state, database)
            if time_ns:
                # The record must be exact, or a run would take the points before it for history that came later.
                plan = expire_plan(state, database, expiry_of(state, time_ns))
                await send_expiry(self._cluster, self._group_client, state, plan, deadline)
            if await self._enter(ExpiryHolds(state, database, time_ns).first_step(), deadline, attempts_left):
                return

    async def expire(self, database: str, deadline: Deadline, patience: Deadline | None = None) -> None:
        """Delete the expired points of a database, except those that still wait for continuous queries or pipes.

        Points wait for a query only for a limited time, and do not wait at all if disk space is low. This call is one
        round of expiry. Afterwards, this node has applied the round's entry of the meta log.

        Until `patience`, the round waits for the data groups to report their changed time ranges, and for continuous
        queries to compute them. So work that takes only a second or two does not postpone the deletion.

        If the database is not guarded and no continuous query or pipe reads it, this call deletes nothing.
        """
        await self.guard(database, deadline)
        refusal = _Refusal(database)
        for attempts_left in reversed(range(_ATTEMPTS)):
            step = await self._plan(refusal, deadline, patience or Deadline(0))
            if step is None:
                return
            if await self._enter(step, deadline, attempts_left):
                for loss in step.losses:
                    log.warning("expired_before_computed", query=loss.owner, database=database)
                break
        await self._tell_groups(await self._fresh_state(deadline), refusal, deadline)

    async def has_reported(self, database: str, until: int, deadline: Deadline) -> bool:
        """Tell whether all data groups of a database have reported their changed time ranges up to the time `until`.

        The groups report to the meta group, which thereby learns what continuous queries and pipes have yet to read.
        """
        state, question = self._cluster.ready_state(), CheckReportedPlan(database, until)
        try:
            await to_database(self._cluster, self._group_client, state, database, question, deadline)
        except ChangeRunning:  # `ChangesUnreported`, which has only its code if another node leads the group
            return False
        return True

    def patience(self, deadline: Deadline) -> Deadline:
        """Return the time until which a statement with this deadline waits for the data groups' reports of changes."""
        clock = self._context.clock
        return Deadline.after(clock, min(REPORT_WAIT_MS, deadline.left_ms(clock.now_ms()) // 2))

    async def pause_for_reports(self) -> None:
        await pause(Deadline.after(self._context.clock, _ASK_AGAIN_MS))

    async def _plan(self, refusal: _Refusal, deadline: Deadline, patience: Deadline) -> ExpiryAllowed | None:
        """Plan the meta log entry that says up to which time the expired points of a database may be deleted.

        First, the data groups are told to refuse writes of expired points, and get until `patience` to report their
        changed time ranges. These are the first two steps of a round of expiry. The result is None if the database is
        not guarded, which means that its expiry does not wait for continuous queries or pipes.
        """
        database = refusal.database
        while True:
            state = await self._fresh_state(deadline)
            if state.continuous_queries.guard_of(database) is None:
                return None
            if state.ttls != refusal.ttls:
                # An entry must not allow the deletion of points that clients can still write.
                await self._tell_groups(state, refusal, deadline)
                continue
            holds = ExpiryHolds(state, database, refusal.time_ns)
            is_last = patience.has_passed(self._context.clock.now_ms())
            if is_last or not holds.is_held:
                until = holds.must_know_until
                knows_changes = until == LEAST_TIME or await self.has_reported(database, until, deadline)
                if knows_changes or is_last:
                    break
            await self.pause_for_reports()
        waits = holds.is_held or bool(holds.holding_pipes) or not knows_changes
        return holds.step(
            knows_changes=knows_changes,
            max_wait_s=self._context.settings.ttl_max_wait_s,
            interval_ms=self._context.settings.ttl_check_interval_ms,
            is_disk_low=waits and await self._has_low_disk(state, database),
        )

    async def _enter(self, step: ExpiryAllowed, deadline: Deadline, attempts_left: int) -> bool:
        """Append an expiry entry to the meta log. Return False if it was outdated and may be planned again."""
        try:
            await self._group_client.one(META_GROUP, continuous_query_plan(step), deadline)
        except ChangeRunning:  # `PlanOutdated`, which has only its code if another node leads the meta group
            if not attempts_left:
                raise
            return False
        return True

    async def _tell_groups(self, state: MetaState, refusal: _Refusal, deadline: Deadline) -> None:
        """Tell the data groups which writes to refuse and which points to delete, as of the time of this round.

        A round of expiry keeps using the time in `refusal`, unless a TTL changes. The clock is then read again, because
        that time is only a placeholder (0) while the database has no TTL.
        """
        if state.ttls != refusal.ttls:
            refusal.ttls, refusal.time_ns = state.ttls, await self._time_ns(state, refusal.database)
        await self._send_allowed(state, refusal.database, refusal.time_ns, deadline)

    async def _send_allowed(self, state: MetaState, database: str, time_ns: int, deadline: Deadline) -> None:
        """Tell the data groups of a database which writes to refuse as expired, and which points to delete.

        The plan carries the meta log index of `state`, so that a group can tell a newer plan from an older one.
        """
        guard = state.continuous_queries.guard_of(database)
        refused = expiry_in(database, expiry_of(state, time_ns))
        allowed = refused if guard is None else dict(guard.allowed)
        deleted = {rule: min(expired_for(rule, allowed), expired_for(rule, refused)) for rule in (*refused, *allowed)}
        limits = tuple(refused.items()) if has_ttl(state, database) else ()
        plan = replace(expire_plan(state, database, deleted), number=state.applied, refused=limits)
        await send_expiry(self._cluster, self._group_client, state, plan, deadline)

    async def _fresh_state(self, deadline: Deadline) -> MetaState:
        await self._cluster.catch_up(deadline)
        return self._cluster.ready_state()

    async def _time_ns(self, state: MetaState, database: str) -> int:
        """Return the time against which a database's TTL is measured: the cluster's time without recent forward jumps.

        If the database has no TTL, the time does not matter, and is 0.
        """
        return await guarded_time_ns(self._context, self._cluster) if has_ttl(state, database) else 0

    async def _has_low_disk(self, state: MetaState, database: str) -> bool:
        """Tell whether any replica of the database is about to run out of disk space.

        Nodes that do not respond are ignored.
        """
        regions = self._cluster.ready_table().regions_of(database)
        replicas = {node.identifier: node for region in regions for node in state.members_of(NodeId(region.group))}
        return any(await gather([self._is_disk_low_at(replicas[each]) for each in sorted(replicas)]))

    async def _is_disk_low_at(self, node: Node) -> bool:
        context = self._context
        if node.identifier == context.me.identifier:
            return is_disk_low(context)
        try:
            peer = await context.peers.introduce(node.ip, node.meta_port, context.settings.election_timeout_max_ms)
        except RequestError:
            return False
        return bool(peer.is_disk_low)
