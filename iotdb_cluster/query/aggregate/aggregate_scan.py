"""Chooses how to aggregate each series: on this node or on another one, alone or with many others."""

from dataclasses import replace
from functools import partial

from iotdb_cluster.query.aggregate.aggregate_plan import AggregatePlan, aggregate_plan
from iotdb_cluster.query.aggregate.aggregators import (
    LAST_FUNCTIONS,
    AggregateRows,
    Aggregator,
    LastPointAggregator,
    RowAggregator,
    SeriesAggregator,
    Wanted,
)
from iotdb_cluster.query.aggregate.local_aggregator import local_aggregator
from iotdb_cluster.query.aggregate.remote_aggregator import RemoteAggregator, RequestedSeries
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.operators.streams import Lazy
from iotdb_cluster.query.predicates import filter_of, time_range
from iotdb_cluster.query.scan.row_scan import RowScan, residual_condition
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.query.selection import Selection
from iotdb_cluster.sql.statements import Windows
from iotdb_cluster.timeseries.filters import is_time_range, time_bounds


class AggregateScan:
    """Creates the aggregators of one query."""

    def __init__(self, node: NodeParts, context: QueryContext, sources: Sources, scan: RowScan) -> None:
        self._node = node
        self._context = context
        self._sources = sources
        self._scan = scan

    def rows(self, selection: Selection, windows: Windows | None) -> AggregateRows:
        """The functions of the selection's targets: a row for each window, or one row for all points."""
        plan = aggregate_plan(selection)
        return AggregateRows(self._aggregators(selection, windows, plan), plan.columns, plan.data_types, windows)

    def of(self, selection: Selection, windows: Windows | None) -> list[Aggregator]:
        """Aggregators for the selection's targets, over the points at which its condition is true."""
        return self._aggregators(selection, windows, aggregate_plan(selection))

    def _aggregators(self, selection: Selection, windows: Windows | None, plan: AggregatePlan) -> list[Aggregator]:
        """If possible, one for each data group on other nodes and one for all local series, to run together."""
        selection = _within_windows(selection, windows)
        if not is_independent(selection):
            positions = sorted(plan.wanted)
            return [RowAggregator(self._scan.rows(selection, positions), positions, None, plan.wanted)]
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
                aggregators.append(RemoteAggregator(self._node, self._context, group, windows, asked))
        if local:
            _, series, devices = plan.local_part(local)
            begin = partial(self._sources.open_devices, devices, len(series.positions))
            condition = filter_of(selection.condition, series.positions[0])
            aggregators.append(local_aggregator(series, condition, windows, begin, one_by_one, self._context))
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
            return SeriesAggregator(begin, position, series.data_type, functions, self._context)
        stream = Lazy((series.data_type,), lambda: self._scan.rows(selection, [position]))
        return RowAggregator(stream, [position], None, wanted)


def is_independent(selection: Selection) -> bool:
    """True if each series can be read alone, because its own filter tests the whole condition."""
    return residual_condition(selection.series, selection.condition) is None


def _within_windows(selection: Selection, windows: Windows | None) -> Selection:
    """Restrict a selection to times that can lie in a window."""
    if windows is None:
        return selection
    return replace(selection, condition=time_range(windows.start, windows.end, selection.condition))
