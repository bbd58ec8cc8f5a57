"""Warns if points will expire before a continuous query can compute their window."""

from collections.abc import Iterable

from iotdb_cluster.cluster.controllers.retention.expiry import has_ttl
from iotdb_cluster.cluster.controllers.retention.expiry_holds import ExpiryHolds
from iotdb_cluster.cluster.controllers.retention.pending_windows import first_needed, statement_of
from iotdb_cluster.cluster.metagroup.derived.continuous_query import ContinuousQuery
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.messages.wording import duration_in_words
from iotdb_cluster.types.precision import Precision

_WINDOWS_COMPARED = 31
"""The number of upcoming windows that are examined to find how long a continuous query needs its points.

One window is not enough: months differ in length, and with a long EVERY, some windows wait longer than others to be
computed.
"""


def short_ttl_warnings(node: NodeParts, databases: Iterable[str], query_name: str | None = None) -> list[str]:
    """Return a warning for each continuous query that needs points for longer than their database keeps them.

    Points are kept for their TTL, plus `ttl_max_wait_s`. With `query_name`, only that query is checked.
    """
    state, time_ns = node.cluster.ready_state(), node.context.clock.wall_ns()
    max_wait_s = node.context.settings.ttl_max_wait_s
    precision, warnings = state.precision, []
    for database in databases:
        readers = [query for query in state.continuous_queries.readers_of(database) if query_name in (None, query.name)]
        if not (readers and has_ttl(state, database)):
            continue
        holds = ExpiryHolds(state, database, time_ns)
        for query in readers:
            ttl, needed = holds.shortest_ttl_of(query), _longest_need(query, precision, precision.from_ns(time_ns))
            if ttl is not None and needed > ttl + max_wait_s * precision.per_second:
                warnings.append(
                    f"the continuous query {query.name} will lose results. It needs points of "
                    f"{current_path_text(database)} for up to {duration_in_words(needed // precision.per_ms)}, but "
                    f"their TTL is {duration_in_words(ttl // precision.per_ms)}, and they wait for at most "
                    f"{duration_in_words(1_000 * max_wait_s)} more (ttl_max_wait_s). Set a longer TTL, or compute "
                    "these windows from the results of shorter ones"
                    + (". A shorter 'max_gap' needs fewer points, too" if query.reach.max_gap else "")
                )
    return warnings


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
