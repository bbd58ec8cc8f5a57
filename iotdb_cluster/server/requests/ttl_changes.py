"""Sets and removes times to live."""

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.clocks.guarded_time import guarded_time_ns
from iotdb_cluster.cluster.controllers.retention.expiry import expire_plan, needs_guard
from iotdb_cluster.cluster.metagroup.expired_times import expiry_of, has_ttl
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.continuous.guarded_expiry import GuardedExpiries
from iotdb_cluster.server.requests.databases import Databases
from iotdb_cluster.server.requests.regions import send_expiry
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.plans import SetTtlPlan


class TtlChanges:
    """Sets and removes TTLs, and deletes the points that have expired by them. Any thread may call it."""

    def __init__(self, context: Context, cluster: ClusterView, group_client: GroupClient) -> None:
        self._context = context
        self._cluster = cluster
        self._group_client = group_client
        self._databases = Databases(context, cluster, group_client)
        self._guarded = GuardedExpiries(context, cluster, group_client)

    async def set(self, path: str, ttl_ms: int | None, deadline: Deadline) -> None:
        """Set or remove the time to live of a database, device or pattern.

        Older points of the devices that this TTL governs are gone afterwards, unless continuous queries or pipes have
        yet to read them. Their age is measured without the recent forward jumps of the clock.
        """
        await self._cluster.catch_up(deadline)
        before, above = self._cluster.ready_state(), path.removesuffix(BELOW)
        if above in before.databases:
            path = above
        after = before.with_ttl(path, ttl_ms)
        if ttl_ms is None and path not in before.databases and after.ttls == before.ttls:
            # Below the root, the user may expect this to lift the TTL of a rule above the path. It would not.
            if above == ROOT:
                return
            raise MetadataRefused(f"{path} has no TTL of its own: SHOW ALL TTL lists the rules, and INF overrides one")
        time_ns = await guarded_time_ns(self._context, self._cluster) if after.ttls else 0
        await self._databases.record_expiry(deadline)
        guarded = await self._guard_databases(path, deadline)
        await self._group_client.one(META_GROUP, _ttl_plan(before, SetTtlPlan(path, ttl_ms)), deadline)
        await self._expire(after, databases_of_rule(after, path), guarded, time_ns, deadline)

    async def expire_all(self, deadline: Deadline) -> None:
        """Expire all databases now, instead of at the next regular check."""
        await self._cluster.catch_up(deadline)
        time_ns = await guarded_time_ns(self._context, self._cluster)
        state = self._cluster.ready_state()
        databases = [database for database in state.databases if has_ttl(state, database)]
        guarded = [database for database in databases if needs_guard(state, database)]
        await self._expire(state, databases, guarded, time_ns, deadline)

    async def expire(self, database: str, deadline: Deadline) -> None:
        """Tell the data groups of a database now what has expired by its present TTLs, even if it has none."""
        await self._cluster.catch_up(deadline)
        time_ns = await guarded_time_ns(self._context, self._cluster)
        state = self._cluster.ready_state()
        await self._expire(state, [database], [database] if needs_guard(state, database) else [], time_ns, deadline)

    async def _expire(
        self, state: MetaState, databases: list[str], guarded: list[str], time_ns: int, deadline: Deadline
    ) -> None:
        patience = self._guarded.patience(deadline)
        for database in databases:
            if database in guarded:
                await self._guarded.expire(database, self._context.write_deadline(), patience)
            else:
                plan = expire_plan(state, database, expiry_of(state, time_ns))
                await send_expiry(self._cluster, self._group_client, state, plan, deadline)

    async def log(self, plan: SetTtlPlan, deadline: Deadline) -> None:
        """Log a TTL change that a peer has sent as a plan.

        Unlike with `set`, the points expire at the next regular check.
        """
        await self._cluster.catch_up(deadline)
        await self._guard_databases(plan.path, deadline)
        await self._group_client.one(META_GROUP, _ttl_plan(self._cluster.ready_state(), plan), deadline)

    async def _guard_databases(self, rule: str, deadline: Deadline) -> list[str]:
        """Make expiry wait for continuous queries and pipes in the databases that they read.

        Only databases that a TTL on the path or pattern `rule` concerns are considered. Return those whose expiry now
        waits. Call this before the TTL changes.
        """
        state = self._cluster.ready_state()
        guarded = [database for database in databases_of_rule(state, rule) if needs_guard(state, database)]
        for database in guarded:
            await self._guarded.guard(database, deadline)
        return guarded


def databases_of_rule(state: MetaState, rule: str) -> list[str]:
    """Return the databases whose devices may be affected by a TTL on `rule`, which is a device, database or pattern."""
    above = rule.removesuffix(BELOW)
    return list(filter(None, (state.database_of(above), *state.databases_below(above))))


def _ttl_plan(state: MetaState, plan: SetTtlPlan) -> bytes:
    """Encode a TTL change with its database's incarnation, the number that tells it from others with the same path.

    Without the incarnation, a late plan would delete the points of the next database of that name.
    """
    return of_incarnations(state.named_incarnation(plan.path), encode_plan(plan))
