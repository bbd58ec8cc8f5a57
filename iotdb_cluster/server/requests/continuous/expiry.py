"""Tells a run of a continuous query up to which time TTLs have deleted points of its input and output series."""

from collections.abc import Iterable
from functools import cache

from iotdb_cluster.cluster.controllers.clocks.guarded_time import guarded_time_ns
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.expired_times import expiry_of, has_ttl
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.continuous.guarded_expiry import GuardedExpiries
from iotdb_cluster.server.requests.continuous.results import Expiry
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.patterns import overlap
from iotdb_cluster.types.ttl_rules import expired_for


class RunExpiry:
    """Finds out up to which time the input series (sources) and output series (targets) of a query have expired.

    It serves one run of a continuous query. The run's first window begins at `start`.
    """

    def __init__(self, node: NodeParts, query: ContinuousQuery, start: int) -> None:
        self._node = node
        self._start = start
        state = node.cluster.ready_state()
        self._readers = [other for other in state.continuous_queries.queries if query.feeds(other)]
        self._opened: set[str] = set()
        """The target databases whose expiry this run has already moved back, so that they accept expired results."""

    def is_read(self, copy: Copy) -> bool:
        """Tell whether another continuous query reads the series to which this result column is written."""
        return any(overlap(reader.reads, [copy.path]) for reader in self._readers)

    async def of(self, copies: Iterable[Copy]) -> dict[str, Expiry]:
        """Return how far each output series (target) and its source series have expired, by the path of the target.

        Call this after reading the points and after catching up with the meta log, because expiry goes on meanwhile.
        """
        node, copies = self._node, list(copies)
        state = node.cluster.ready_state()
        by_ttl = expiry_of(state, await guarded_time_ns(node.context, node.cluster) if state.ttls else 0)
        ttl_of = cache(lambda device: expired_for(device, by_ttl))
        awaited = {
            copy.path: state.database_of(copy.device)
            for copy in copies
            if self._start <= ttl_of(copy.device) and self.is_read(copy)
        }
        await self._open(filter(None, awaited.values()))
        state = node.cluster.ready_state()
        recorded = dict(state.continuous_queries.expired)
        allowed = {guard.database: dict(guard.allowed) for guard in state.continuous_queries.guarded}
        follows_ttl = cache(lambda database: database not in allowed and has_ttl(state, database))

        @cache
        def deleted(device: str) -> tuple[int, bool]:
            """Return the last time that expiry may have deleted in a device, and whether it certainly has."""
            database = state.database_of(device)
            if database is not None and follows_ttl(database):
                return max(expired_for(device, recorded), ttl_of(device)), False
            return expired_for(device, recorded), True

        found: dict[str, Expiry] = {}
        for copy in copies:
            sources = [deleted(device) for device in {split_series(path)[0] for path in copy.reads}]
            not_kept = ttl_of(copy.device)
            if copy.path in awaited:
                not_kept = expired_for(copy.device, allowed.get(awaited[copy.path] or "", {}))
            found[copy.path] = Expiry(
                of_sources=max(time for time, _ in sources),
                is_exact=all(is_exact for _, is_exact in sources),
                of_target=deleted(copy.device)[0],
                target_ttl=ttl_of(copy.device),
                not_kept=not_kept,
            )
        return found

    async def _open(self, databases: Iterable[str]) -> None:
        """Run a round of expiry in these output databases, so that they accept results that are older than their TTL.

        Another continuous query still has to read those results. The round moves the limit up to which a database
        deletes points back to the first window that is yet to be computed. Each database gets one round per run.
        """
        node = self._node
        for database in sorted(set(databases) - self._opened):
            expiries = GuardedExpiries(node.context, node.cluster, node.group_client)
            await expiries.expire(database, node.context.write_deadline())
            self._opened.add(database)
