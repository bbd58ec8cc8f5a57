"""Reads the times of the newest points of series, by which the guards against wrong time units decide."""

from collections.abc import Callable, Sequence
from itertools import batched

from iotdb_cluster.errors import SlotMoving, TypeChanged
from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregate_scan import aggregate_once
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.sql.rules import Rules

_SERIES_AT_ONCE = 2_000


async def newest_times(
    node: NodeParts,
    new_context: Callable[[], QueryContext],
    patterns: Sequence[str],
    rules: Rules,
    is_enough: Callable[[int], bool] = lambda time: False,
) -> dict[str, int]:
    """Return the time of the newest point of each series that the patterns match, if it has points, by its path.

    No privilege is checked. The search may end early, once a time `is_enough`.
    """

    async def attempt() -> dict[str, int]:
        catalog = CatalogReader(node, new_context())
        matches = await catalog.matching(patterns, rules)
        distinct = {series.path: series for found in matches.values() for series in found}
        times: dict[str, int] = {}
        sources = Sources(catalog.finder)
        for some in batched(distinct.values(), _SERIES_AT_ONCE, strict=False):
            try:
                found = await aggregate_once(sources, AggregatePlan.of_each(some, Function.MAX_TIME), None, Grid(1))
            except TypeChanged as change:
                raise SlotMoving(change.message) from change
            cells = [(series.path, found[at].together, found[at].number) for at, series in enumerate(some)]
            latest = {path: int(each.max_time[at]) for path, each, at in cells if each.count[at]}
            times |= latest
            if any(map(is_enough, latest.values())):
                break
        return times

    return await node.group_client.retry_while_moving(attempt, node.context.write_deadline())
