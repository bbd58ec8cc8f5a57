"""Tells whether scans can compute aggregates, and from what (docs/internals/reads.md, "Sources of aggregates")."""

from collections.abc import Iterator, Sequence

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.scan_aggregator import pane_width
from iotdb_cluster.server.query.aggregate.scan_plan import partial_functions
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.predicates import Predicate, tested_positions, time_range
from iotdb_cluster.server.query.scan.aggregate_source import END_VALUES, AggregateSource, cheapest_source
from iotdb_cluster.server.query.scan.scan_conditions import scan_condition
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.types.devices import SCAN_MAX_TESTS, PartialFunction
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import split_series

_MOST_SPANS = 64
"""The maximum number of time ranges in a scanned condition. Each range needs a scan of its own."""


def can_scan_aggregates(plan: AggregatePlan, condition: Predicate | None) -> bool:
    """Tell whether device scans can compute a plan, which requires that they can test the whole condition.

    Otherwise one pass over the rows feeds all functions.
    """
    tested = tested_positions(condition)
    if tested and len({split_series(plan.series[at].path)[0] for at in tested.union(plan.wanted)}) > 1:
        return False
    return can_scan_condition(condition, plan.series)


def can_scan_condition(condition: Predicate | None, series: Sequence[KnownSeries]) -> bool:
    """Tell whether scans can test the whole of a condition on `series`, if it tests the device that they read.

    A scan has a limited number of tests. One of them must stay free, because `results_of` adds one to leave out NaN.
    """
    scanned = scan_condition(condition, series)
    return scanned.is_whole and len(scanned.spans) <= _MOST_SPANS and scanned.test_count < SCAN_MAX_TESTS


def scanned_sources(
    sources: Sources, plan: AggregatePlan, condition: Predicate | None, grid: Grid, group: GroupId
) -> Iterator[tuple[Function, AggregateSource]]:
    """Yield each function of a plan with the kind of data that the scans of a data group compute it from."""
    functions: dict[ColumnKey, set[PartialFunction]] = {}
    for series in plan.wanted_at(plan.groups[group]):
        functions.setdefault(series.key, set()).update(partial_functions(series.functions))
    scanned = scan_condition(time_range(grid.first, grid.last, condition), plan.series)
    hours = (sources.summary_hour(plan.series[position], *scanned.bounds) for position in plan.groups[group])
    hour = next(filter(None, hours), None)
    source = cheapest_source(functions, pane_width(grid), grid.first, hour, tests_values=bool(scanned.values))
    for function, positions, _ in plan.calls:
        if any(plan.series[position].group == group for position in positions):
            is_at_end = source is AggregateSource.SUMMARIES and partial_functions([function]) & END_VALUES
            yield function, AggregateSource.ENDS if is_at_end else source
