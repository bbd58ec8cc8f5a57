"""Chooses how to aggregate series: each by its own reader, by a scan of their devices, or from rows."""

from collections.abc import Mapping
from contextlib import closing
from functools import partial
from typing import Any

import structlog

from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregators import (
    LAST_FUNCTIONS,
    Aggregator,
    ConcurrentAggregator,
    SequentialAggregator,
    SeriesAggregator,
    stored_aggregator,
)
from iotdb_cluster.server.query.aggregate.scan_aggregator import ScanAggregator, pane_width
from iotdb_cluster.server.query.aggregate.scan_plan import Members, partial_functions, planned_scans
from iotdb_cluster.server.query.functions.partial_aggregates import Function, SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.predicates import PointFilters, Predicate, tested_positions, time_range
from iotdb_cluster.server.query.remote.calls import WindowsOfSeries
from iotdb_cluster.server.query.scan.aggregate_pages import suits_summaries
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.row_scan import scan_rows
from iotdb_cluster.server.query.scan.scan_conditions import scan_condition
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.storage.columns.filters import is_time_range, time_bounds
from iotdb_cluster.types.devices import SCAN_MAX_TESTS
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.paths import split_series

log = structlog.get_logger()

MANY_SERIES = 6
"""A scan has a fixed cost. So fewer series are read one by one."""

_MOST_SPANS = 64
"""Each time range of a condition needs a scan of its own."""

_EDGE_FUNCTIONS = LAST_FUNCTIONS | {Function.FIRST_VALUE, Function.MIN_TIME}
"""Functions that need only the first and the last point of a series."""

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


def has_many_series(count: int) -> bool:
    return count >= MANY_SERIES


def can_scan(node: NodeParts) -> bool:
    """False during an upgrade from a release whose scans have no conditions and no aggregates."""
    return supports(node.cluster.state.format, Feature.SCAN_CLAUSES)


def can_scan_aggregates(plan: AggregatePlan, condition: Predicate | None, *, spare_tests: int = 1) -> bool:
    """True if scans can test the whole condition. `results_of` needs the spare test to leave out NaN."""
    tested = tested_positions(condition)
    if tested and len({split_series(plan.series[at].path)[0] for at in tested.union(plan.wanted)}) > 1:
        return False
    scanned = scan_condition(condition, plan.series)
    is_short = len(scanned.spans) <= _MOST_SPANS and scanned.test_count + spare_tests <= SCAN_MAX_TESTS
    return scanned.is_whole and is_short


def class_aggregator(
    finder: RouteFinder, members: Members, plan: AggregatePlan, condition: Predicate | None
) -> Aggregator:
    """An aggregator for a plan of samples. `can_scan_aggregates` must be true."""
    scans = planned_scans(plan.wanted_at(plan.wanted), members)
    return ScanAggregator(partial(DeviceCursor, finder), scans, scan_condition(condition, plan.series))


def aggregator_of(
    sources: Sources, plan: AggregatePlan, condition: Predicate | None, windows: Windows | None
) -> Aggregator:
    """An aggregator for the points at which a condition is true. Only scans can compute windows that overlap.

    It has a part for each data group, and these run together.
    """
    context = sources.context
    if windows is not None:
        condition = time_range(windows.start, windows.end, condition)
    filters = PointFilters(condition)
    grid = Grid.of(windows)

    def by_rows(at: int) -> Aggregator:
        begin = partial(scan_rows, sources, plan.series, condition, [at])
        return SeriesAggregator(begin, at, plan.series[at].data_type, plan.wanted[at], context)

    def by_reader(at: int) -> Aggregator:
        series = plan.series[at]
        asked = WindowsOfSeries(series.path, series.data_type, filters.of(at), plan.wanted[at])
        read, last_point = partial(sources.read, series), partial(sources.last_point, series)
        return stored_aggregator(asked, at, windows, read, last_point, context)

    def gains_from_scan(at: int) -> bool:
        """Only scans use summaries, and search both ends. A reader finds a last point faster, and skips by values."""
        series = plan.series[at]
        times = filters.of(at)
        if (windows is None and plan.wanted[at] <= LAST_FUNCTIONS) or (times and not is_time_range(times)):
            return False
        if windows is None and plan.wanted[at] <= _EDGE_FUNCTIONS:
            return True
        hour = sources.summary_hour(series, *time_bounds(times))
        if hour is None:
            return False
        functions = {(split_series(series.path)[1], series.data_type): partial_functions(plan.wanted[at])}
        return suits_summaries(functions, pane_width(grid), grid.first, hour)

    may_read_alone = filters.are_enough(len(plan.series)) and not grid.overlaps
    parts: list[Aggregator] = []
    for group, positions in plan.groups.items():
        has_readers = may_read_alone and sources.is_local(group)
        wants_scan = not has_readers or has_many_series(len(positions)) or any(map(gains_from_scan, positions))
        if wants_scan and can_scan(sources.node) and can_scan_aggregates(plan, condition, spare_tests=0):
            scanned = scan_condition(condition, plan.series)
            parts.append(ScanAggregator(partial(DeviceCursor, sources.finder), plan.scans_of(group), scanned))
            continue
        if may_read_alone and not has_readers:
            why = "a scan cannot test the condition" if can_scan(sources.node) else "the upgrade is not finished"
            log.info("aggregates_fall_back_to_points", group=group, why=why)
        parts.append(SequentialAggregator([*map(by_reader if has_readers else by_rows, positions)]))
    return ConcurrentAggregator(parts)
