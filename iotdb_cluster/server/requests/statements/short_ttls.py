"""Refuses a TTL and a continuous query that do not fit together, because points expire before their window is computed.

The statement that comes second is refused if the loss is certain. Otherwise it gets a warning: if the short TTL only
governs devices that the query may read later, if the two did not fit before either, and for clients of IoTDB 0.10.
"""

from iotdb_cluster.cluster.controllers.continuous.pending_windows import first_needed
from iotdb_cluster.cluster.controllers.retention.expiry_holds import shortest_ttl_ms
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.continuous.parts import RULES
from iotdb_cluster.server.requests.dependant_names import may_list
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.types.messages.wording import duration_in_words
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.ttl_rules import rule_for

_WINDOWS_COMPARED = 31
"""The number of upcoming windows that are examined to find how long a continuous query needs its points.

One window is not enough: months differ in length, and with a long EVERY, some windows wait longer than others to be
computed.
"""


class TtlFit:
    """Compares the TTLs of a meta state with the time for which one continuous query needs its points.

    Points are kept for their TTL, plus `ttl_max_wait_s`.
    """

    def __init__(self, node: NodeParts, query: ContinuousQuery, state: MetaState, permissions: Permissions) -> None:
        precision = state.precision
        self._query = query
        self._state = state
        self._may_name = may_list(query, permissions)
        self._max_wait_ms = 1_000 * node.context.settings.ttl_max_wait_s
        now = precision.from_ns(node.context.clock.wall_ns())
        self._needed_ms = _longest_need(query, precision, now) // precision.per_ms
        self._shortest_ms = shortest_ttl_ms(state, query)

    async def check(self, catalog: CatalogReader, before: MetaState | None = None) -> None:
        """Raise `MetadataRefused` if the query is certain to lose results.

        The devices of the series that the query reads decide that or, if it has none yet, all that it may read.
        For a change of a TTL, `before` is the state without the change, and only a TTL that becomes shorter counts.
        """
        if not self._is_too_short(self._shortest_ms):
            return
        found = await catalog.matching(self._query.reads, RULES)
        devices = {split_series(each.path)[0] for series in found.values() for each in series}
        changes = [(_ttl_of(device, before), _ttl_of(device, self._state)) for device in devices]
        if not devices:
            changes = [(FOR_EVER if before is None else shortest_ttl_ms(before, self._query), self._shortest_ms)]
        ttl_ms = min((new for old, new in changes if new < old), default=FOR_EVER)
        if self._is_too_short(ttl_ms):
            drop = f"run DROP CQ {self._query.name}" if self._may_name else "ask a user with USE_CQ to drop the query"
            remedy = "" if before is None else f". To shorten the TTL anyway, first {drop}"
            raise MetadataRefused(f"nothing has changed, because {self._problem('would', ttl_ms)}{remedy}")

    def warning(self) -> str:
        """Return a warning if the TTL of any device that the query may read is too short, and otherwise ""."""
        return self._problem("may", self._shortest_ms) if self._is_too_short(self._shortest_ms) else ""

    def _is_too_short(self, ttl_ms: int) -> bool:
        return ttl_ms != FOR_EVER and self._needed_ms > ttl_ms + self._max_wait_ms

    def _problem(self, verb: str, ttl_ms: int) -> str:
        query = (
            f"the continuous query {self._query.name}" if self._may_name else "a continuous query that you may not list"
        )
        return (
            f"{query} {verb} lose results. It needs points for up to "
            f"{duration_in_words(self._needed_ms)}, but some have a TTL of {duration_in_words(ttl_ms)}, and wait for "
            f"at most {duration_in_words(self._max_wait_ms)} more (ttl_max_wait_s). Set a longer TTL, or compute "
            "these windows from the results of shorter ones"
            + (". A shorter 'max_gap' needs fewer points, too" if self._query.reach.max_gap else "")
        )


def _ttl_of(device: str, state: MetaState | None) -> int:
    return FOR_EVER if state is None else state.ttl_rules.get(rule_for(device, state.ttl_rules), FOR_EVER)


def _longest_need(query: ContinuousQuery, precision: Precision, now: int) -> int:
    """Return the greatest age that a needed point has when its window becomes due, over the query's next windows."""
    schedule = statement_of(query, precision).schedule
    first = schedule.window_at(now)
    needs = [0]
    for window in range(first, first + _WINDOWS_COMPARED):
        try:
            needs.append(schedule.due_at(window) - first_needed(query, schedule, window))
        except OverflowError:  # The calendar ends with the year 9999.
            break
    return max(needs)
