"""Builds the aggregators that compute a plan: from readers of single series, device scans, or streams of rows.

A `SourceChoice` decides which of the three is used for each data group.
"""

from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import partial
from typing import Any

import structlog

from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregators import (
    Aggregator,
    ConcurrentAggregator,
    SequentialAggregator,
    SeriesAggregator,
    WindowsOfSeries,
    stored_aggregator,
)
from iotdb_cluster.server.query.aggregate.scan_aggregator import ScanAggregator
from iotdb_cluster.server.query.aggregate.scan_plan import Members, PlannedScan, WantedSeries, planned_scans
from iotdb_cluster.server.query.aggregate.source_choice import ReadPath, SourceChoice
from iotdb_cluster.server.query.functions.partial_aggregates import SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.predicates import Predicate
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.row_scan import scan_rows
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition, scan_condition
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.schema import DataType

log = structlog.get_logger()

Point = tuple[int, Any]
"""A timestamp and a value."""


async def aggregate_once(
    sources: Sources, plan: AggregatePlan, condition: Predicate | None, grid: Grid
) -> Mapping[int, SeriesAggregates]:
    """Compute the partial aggregates of a plan for all windows at once, and return them by series position.

    The results for all windows must fit in memory.
    """
    with closing(aggregator_of(sources, plan, condition, grid.windows)) as aggregator:
        return await aggregator.aggregate(grid)


async def last_points(sources: Sources, plan: AggregatePlan, condition: Predicate | None) -> list[Point | None]:
    """Return the last point of each series of a plan, or None for a series without a point that meets the condition.

    The plan must compute `last_value` of each series.
    """
    found = await aggregate_once(sources, plan, condition, Grid(1))
    cells = [(found[at].together, found[at].number) for at in range(len(plan.series))]
    return [(int(each.max_time[at]), each.partials["last"][at]) if each.count[at] else None for each, at in cells]


def class_aggregator(
    finder: RouteFinder, members: Members, plan: AggregatePlan, condition: Predicate | None
) -> Aggregator:
    """Build an aggregator for many devices, from a plan that names only a few sample devices.

    Each sample stands for a class of devices that the statement treats alike, and `members` lists these devices.
    Scans must be able to test `condition` together with that of each sample. Samples with equal conditions share them.
    """
    alike: dict[str, list[WantedSeries]] = {}
    for series in plan.wanted_at(plan.wanted):
        # Python takes the constants 1 and true as equal, but a scan does not.
        alike.setdefault(repr(members.conditions.get(series.device)), []).append(series)
    common = scan_condition(condition, plan.series)
    aggregators = []
    for wanted in alike.values():
        own = members.conditions.get(wanted[0].device)
        scanned = common if own is None else common.together_with(own)
        aggregators.append(_by_scans(finder, planned_scans(wanted, members), scanned))
    return SequentialAggregator(aggregators)


def _by_scans(finder: RouteFinder, scans: Sequence[PlannedScan], condition: ScanCondition) -> Aggregator:
    return ScanAggregator(partial(DeviceCursor, finder), scans, condition, finder.context.count_strings)


def aggregator_of(
    sources: Sources, plan: AggregatePlan, condition: Predicate | None, windows: Windows | None
) -> Aggregator:
    """Build an aggregator for the points at which a condition is true.

    It consists of one aggregator for each data group, and these run concurrently. Only device scans can compute windows
    that overlap.
    """
    context = sources.context
    grid = Grid.of(windows)
    choice = SourceChoice(sources, plan, condition, grid)
    # Between two batches of windows, the rows of all series stay open.
    is_one_batch = next(grid.blocks(max(1, len(plan.calls)))).count == grid.count
    may_be_divided = grid.count > 1 and DataType.TEXT in plan.data_types
    stream_count = 1 if is_one_batch and not may_be_divided else len(plan.wanted)

    def by_rows(at: int) -> Aggregator:
        begin = partial(scan_rows, sources, plan.series, choice.condition, [at], stream_count=stream_count)
        return SeriesAggregator(begin, at, plan.series[at].data_type, plan.wanted[at], context)

    def by_reader(at: int) -> Aggregator:
        series = plan.series[at]
        asked = WindowsOfSeries(series.path, series.data_type, choice.filters.of(at), plan.wanted[at])
        read, last_point = partial(sources.read, series), partial(sources.last_point, series)
        return stored_aggregator(asked, at, windows, read, last_point, context)

    def of_group(group: GroupId) -> Aggregator:
        path = choice.path_of(group)
        if path is ReadPath.READERS:
            return SequentialAggregator([*map(by_reader, plan.groups[group])])
        if path is ReadPath.SCAN:
            return _by_scans(sources.finder, plan.scans_of(group), scan_condition(choice.condition, plan.series))
        if choice.suits_readers:
            log.info("aggregates_fall_back_to_points", group=group, why="a scan cannot test the condition")
        return SequentialAggregator([*map(by_rows, plan.groups[group])])

    return ConcurrentAggregator([*map(of_group, plan.groups)])
