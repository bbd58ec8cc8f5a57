"""Chooses how to aggregate each series: on this node or on another one, alone or with many others."""

from collections.abc import Mapping
from functools import partial
from typing import Any

from iotdb_cluster.columns.filters import is_time_range, time_bounds
from iotdb_cluster.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.query.aggregate.aggregators import (
    LAST_FUNCTIONS,
    Aggregator,
    LastPointAggregator,
    RowAggregator,
    SeriesAggregator,
    Wanted,
    aggregate_all,
)
from iotdb_cluster.query.aggregate.local_aggregator import local_aggregator
from iotdb_cluster.query.aggregate.remote_aggregator import RemoteAggregator, RequestedSeries
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.functions.partial_aggregates import SeriesAggregates
from iotdb_cluster.query.functions.windows import Grid, Windows
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.operators.streams import Lazy
from iotdb_cluster.query.predicates import Predicate, filter_of, time_range
from iotdb_cluster.query.scan.row_scan import RowScan, residual_condition
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.query.selection import Selection

Point = tuple[int, Any]
"""A time and a value."""


class AggregateScan:
    """Creates the aggregators of one query."""

    def __init__(self, node: NodeParts, context: QueryContext, sources: Sources, scan: RowScan) -> None:
        self._node = node
        self.context = context
        self._sources = sources
        self._scan = scan

    async def once(
        self, plan: AggregatePlan, condition: Predicate | None, grid: Grid
    ) -> Mapping[int, SeriesAggregates]:
        """The partial aggregates of a plan, for windows that fit in memory."""
        aggregators = self.of(plan, condition, grid.windows)
        try:
            return await aggregate_all(aggregators, grid)
        finally:
            for aggregator in aggregators:
                aggregator.close()

    async def last_points(self, plan: AggregatePlan, condition: Predicate | None) -> list[Point | None]:
        """The last point of each series, for a plan that has `last_value` of each."""
        found = await self.once(plan, condition, Grid(1))
        cells = [(found[at].together, found[at].number) for at in range(len(plan.series))]
        return [(int(each.max_time[at]), each.partials["last"][at]) if each.count[at] else None for each, at in cells]

    def of(self, plan: AggregatePlan, condition: Predicate | None, windows: Windows | None) -> list[Aggregator]:
        """Aggregators for the points at which a condition is true.

        If possible, there is one for each data group on other nodes and one for all local series, to run together.
        """
        if windows is not None:
            condition = time_range(windows.start, windows.end, condition)
        selection = Selection(plan.series, condition)
        if residual_condition(plan.series, condition) is not None:  # A series cannot be tested alone.
            positions = sorted(plan.wanted)
            return [RowAggregator(self._scan.rows(selection, positions), positions, plan.wanted)]
        one_by_one = partial(self._aggregator, selection, windows, plan.wanted)
        local = tuple(filter(self._sources.has_group, plan.groups))
        aggregators: list[Aggregator] = []
        for group, positions in plan.groups.items():
            if group not in local:
                asked = [
                    RequestedSeries(
                        at, selection.series[at], filter_of(selection.condition, at), plan.wanted[at], one_by_one(at)
                    )
                    for at in positions
                ]
                aggregators.append(RemoteAggregator(self._node, self.context, group, windows, asked))
        if local:
            _, series, devices = plan.local_part(local)
            begin = partial(self._sources.open_devices, devices, len(series.positions))
            common = filter_of(condition, series.positions[0])
            aggregators.append(local_aggregator(series, common, windows, begin, one_by_one, self.context))
        return aggregators

    def _aggregator(self, selection: Selection, windows: Windows | None, wanted: Wanted, position: int) -> Aggregator:
        """An aggregator for one series. It opens the series when it is first used."""
        series, functions = selection.series[position], wanted[position]
        if self._sources.is_local(series):
            condition = filter_of(selection.condition, position)
            if windows is None and functions <= LAST_FUNCTIONS and (condition is None or is_time_range(condition)):
                look_up = partial(self._sources.last_point, series, *time_bounds(condition))
                return LastPointAggregator(look_up, position, series.data_type, functions)
            begin = partial(self._sources.read, series, condition)
            return SeriesAggregator(begin, position, series.data_type, functions, self.context)
        stream = Lazy((series.data_type,), lambda: self._scan.rows(selection, [position]))
        return RowAggregator(stream, [position], wanted)
