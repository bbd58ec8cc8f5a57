"""Chooses how to aggregate each series: on this node or on another one, alone or with many others."""

from collections.abc import Mapping
from contextlib import closing
from functools import partial
from typing import Any

from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregators import (
    Aggregator,
    ConcurrentAggregator,
    SequentialAggregator,
    SeriesAggregator,
    stored_aggregator,
)
from iotdb_cluster.server.query.aggregate.local_aggregator import local_aggregator
from iotdb_cluster.server.query.aggregate.remote_aggregator import RemoteAggregator
from iotdb_cluster.server.query.functions.partial_aggregates import SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.predicates import PointFilters, Predicate, time_range
from iotdb_cluster.server.query.remote.calls import WindowsOfSeries
from iotdb_cluster.server.query.scan.row_scan import scan_rows
from iotdb_cluster.server.query.scan.sources import Sources

Point = tuple[int, Any]
"""A time and a value."""


async def aggregate_once(
    sources: Sources, plan: AggregatePlan, condition: Predicate | None, grid: Grid
) -> Mapping[int, SeriesAggregates]:
    """The partial aggregates of a plan, for windows that fit in memory."""
    with closing(aggregator_of(sources, plan, condition, grid.windows)) as aggregator:
        return await aggregator.aggregate(grid)


async def last_points(sources: Sources, plan: AggregatePlan, condition: Predicate | None) -> list[Point | None]:
    """The last point of each series, for a plan that has `last_value` of each."""
    found = await aggregate_once(sources, plan, condition, Grid(1))
    cells = [(found[at].together, found[at].number) for at in range(len(plan.series))]
    return [(int(each.max_time[at]), each.partials["last"][at]) if each.count[at] else None for each, at in cells]


def aggregator_of(
    sources: Sources, plan: AggregatePlan, condition: Predicate | None, windows: Windows | None
) -> Aggregator:
    """An aggregator for the points at which a condition is true.

    If possible, it has a part for each data group on other nodes and one for all local series, which run together.
    """
    context = sources.context
    if windows is not None:
        condition = time_range(windows.start, windows.end, condition)
    filters = PointFilters(condition)

    def asked(at: int) -> WindowsOfSeries:
        return WindowsOfSeries(plan.series[at].path, plan.series[at].data_type, filters.of(at), plan.wanted[at])

    def by_rows(at: int) -> Aggregator:
        begin = partial(scan_rows, sources, plan.series, condition, [at])
        return SeriesAggregator(begin, at, plan.series[at].data_type, plan.wanted[at], context)

    def one_by_one(at: int) -> Aggregator:
        read, last_point = partial(sources.read, plan.series[at]), partial(sources.last_point, plan.series[at])
        return stored_aggregator(asked(at), at, windows, read, last_point, context)

    if not filters.are_enough(len(plan.series)):
        return SequentialAggregator([*map(by_rows, plan.wanted)])
    local = tuple(filter(sources.is_local, plan.groups))
    parts: list[Aggregator] = []
    for group, positions in plan.groups.items():
        if group not in local:
            by_points = SequentialAggregator([*map(by_rows, positions)])
            parts.append(RemoteAggregator(sources, group, windows, {at: asked(at) for at in positions}, by_points))
    if local:
        _, series, devices = plan.local_part(local)
        begin = partial(sources.open_devices, devices, len(series.positions))
        parts.append(local_aggregator(series, filters.of(series.positions[0]), windows, begin, one_by_one, context))
    return ConcurrentAggregator(parts)
