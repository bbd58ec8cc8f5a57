"""Chooses when the leader of the meta group expires the databases that continuous queries or pipes read."""

from collections.abc import Awaitable, Callable

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.retention.expiry import needs_guard
from iotdb_cluster.cluster.controllers.retention.expiry_holds import ExpiryHolds
from iotdb_cluster.cluster.metagroup.expired_times import has_ttl
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import RequestError

log = structlog.get_logger()

EARLY_MS = 3_000
"""The shortest interval between two rounds of a database's expiry, if a round is due before the regular check."""


class ExpiryRounds:
    """Schedules the rounds of expiry for the databases that continuous queries or pipes read.

    `expire` runs one round for one database (`requests/continuous/guarded_expiry.py`).
    """

    def __init__(
        self, context: Context, cluster: ClusterView, expire: Callable[[str, Deadline], Awaitable[None]]
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._expire = expire
        self._digest = b""
        self._changed_at_ms = 0
        """When this node first saw the present set of queries."""
        self._last_ms: dict[str, int] = {}

    async def run_due(self, time_ns: int, after_round: Callable[[], Awaitable[None]]) -> None:
        """Run a round of expiry for each database that continuous queries or pipes read, if its round is due.

        `time_ns` is an estimate that only helps to choose the moment. A round itself asks the nodes for the time.
        """
        state, now_ms = self._cluster.state, self._context.clock.now_ms()
        queries = state.continuous_queries
        if not (queries.guarded or ((queries.queries or state.pipes.outgoing) and state.ttls)):
            return
        if queries.digest != self._digest:
            self._digest, self._changed_at_ms = queries.digest, now_ms
        self._last_ms = {path: at_ms for path, at_ms in self._last_ms.items() if state.database_of(path) == path}
        for database in state.databases:
            if needs_guard(state, database) and self._is_due(state, database, time_ns, now_ms):
                self._last_ms[database] = now_ms
                try:
                    await self._expire(database, self._context.write_deadline())
                except RequestError as error:
                    log.info("nothing_expires_now", reason=error.message)
                await after_round()

    def _is_due(self, state: MetaState, database: str, time_ns: int, now_ms: int) -> bool:
        interval_ms, queries = self._context.settings.ttl_check_interval_ms, state.continuous_queries
        idle_ms = now_ms - self._last_ms[database] if database in self._last_ms else interval_ms
        guard, may_be_early = queries.guard_of(database), idle_ms >= min(EARLY_MS, interval_ms)
        if guard is None:
            return may_be_early and has_ttl(state, database)
        if now_ms - self._changed_at_ms < interval_ms and any(queries.find(name) is None for name in guard.waits_for):
            return False  # A query is changed by DROP and CREATE. The points that waited for it must outlive that.
        if not state.is_read(database):
            return may_be_early and now_ms - self._changed_at_ms >= interval_ms
        if idle_ms >= interval_ms:
            return has_ttl(state, database)
        return may_be_early and bool(guard.waits_for) and not ExpiryHolds(state, database, time_ns).is_held
