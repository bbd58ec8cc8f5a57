"""Builds the aggregators that compute a plan with device scans."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregators import (
    Aggregator,
    ConcurrentAggregator,
    SequentialAggregator,
)
from iotdb_cluster.server.query.aggregate.scan_aggregator import ScanAggregator
from iotdb_cluster.server.query.aggregate.scan_plan import Members, PlannedScan, WantedSeries, planned_scans
from iotdb_cluster.server.query.functions.partial_aggregates import SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.predicates import Predicate
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition, scan_condition
from iotdb_cluster.server.query.scan.sources import Sources

Point = tuple[int, Any]
"""A timestamp and a value."""


async def aggregate_once(
    sources: Sources, plan: AggregatePlan, condition: Predicate | None, grid: Grid
) -> Mapping[int, SeriesAggregates]:
    """Compute the partial aggregates of a plan for all windows at once, and return them by series position.

    The results for all windows must fit in memory.
    """
    return await aggregator_of(sources.finder, plan, condition).aggregate(grid)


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


def aggregator_of(finder: RouteFinder, plan: AggregatePlan, condition: Predicate | None) -> Aggregator:
    """Build an aggregator for the points at which a condition is true. Scans must be able to test all of it.

    It consists of one aggregator for each data group, and these run concurrently.
    """
    scanned = scan_condition(condition, plan.series)
    assert scanned.is_whole, "the planner has asked `can_scan_aggregates`"
    return ConcurrentAggregator([_by_scans(finder, plan.scans_of(group), scanned) for group in plan.groups])
