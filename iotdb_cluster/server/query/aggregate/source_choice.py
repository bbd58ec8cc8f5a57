"""Chooses how each aggregate is computed, and from what (docs/internals/reads.md, "Sources of aggregates").

The operators carry this choice out, and EXPLAIN shows it.
"""

from collections.abc import Iterator, Sequence
from enum import Enum, auto

from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregators import needs_only_last_point
from iotdb_cluster.server.query.aggregate.scan_aggregator import pane_width
from iotdb_cluster.server.query.aggregate.scan_plan import partial_functions
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.predicates import PointFilters, Predicate, tested_positions, time_range
from iotdb_cluster.server.query.scan.aggregate_source import END_VALUES, AggregateSource, cheapest_source
from iotdb_cluster.server.query.scan.scan_conditions import scan_condition
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.filters import is_time_range, time_bounds
from iotdb_cluster.types.devices import SCAN_MAX_TESTS, PartialFunction
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import split_series

MANY_SERIES = 6
"""The number of series from which a scan pays off. A scan has a fixed cost, so fewer series are read one by one."""

_MOST_SPANS = 64
"""The maximum number of time ranges in a scanned condition. Each range needs a scan of its own."""


class ReadPath(Enum):
    """The way in which the partial aggregates of one data group are computed."""

    READERS = auto()
    """Each series has a reader in a store of this node."""
    SCAN = auto()
    """A member of the group aggregates all series together."""
    ROWS = auto()
    """The points of each series travel to this node as rows."""


def has_many_series(count: int) -> bool:
    return count >= MANY_SERIES


def can_scan_aggregates(plan: AggregatePlan, condition: Predicate | None, *, spare_tests: int = 1) -> bool:
    """Tell whether device scans can compute a plan, which requires that they can test the whole condition.

    A scan has a limited number of tests. `spare_tests` of them must stay free, because `results_of` adds one to leave
    out NaN.
    """
    tested = tested_positions(condition)
    if tested and len({split_series(plan.series[at].path)[0] for at in tested.union(plan.wanted)}) > 1:
        return False
    return can_scan_condition(condition, plan.series, spare_tests=spare_tests)


def can_scan_condition(condition: Predicate | None, series: Sequence[KnownSeries], *, spare_tests: int = 1) -> bool:
    """Tell whether scans can test the whole of a condition on `series`, if it tests the device that they read."""
    scanned = scan_condition(condition, series)
    is_short = len(scanned.spans) <= _MOST_SPANS and scanned.test_count + spare_tests <= SCAN_MAX_TESTS
    return scanned.is_whole and is_short


def uses_partial_aggregates(plan: AggregatePlan, condition: Predicate | None, grid: Grid) -> bool:
    """Tell whether the query can use partial aggregates, so that a `SourceChoice` applies.

    Otherwise one pass over the rows feeds all functions. Aggregating series by series is then no option: it cannot
    handle overlapping windows, and would test a condition on values once for each series.
    """
    needs_scan = grid.overlaps or (len(plan.wanted) > 1 and bool(tested_positions(condition)))
    return not needs_scan or can_scan_aggregates(plan, condition)


class SourceChoice:
    """The choice, for each data group, of how the aggregates of a plan are computed and from which data.

    The `ReadPath` says how, and the `AggregateSource` says from what, such as summaries or points. Only points at which
    `condition` is true count.
    """

    def __init__(self, sources: Sources, plan: AggregatePlan, condition: Predicate | None, grid: Grid) -> None:
        self._sources = sources
        self._plan = plan
        self._grid = grid
        self.condition = condition if grid.windows is None else time_range(grid.first, grid.last, condition)
        self.filters = PointFilters(self.condition)
        self.suits_readers = self.filters.are_enough(len(plan.series)) and not grid.overlaps
        """True if each series could be read alone, on a node that has it."""

    def path_of(self, group: GroupId) -> ReadPath:
        has_readers = self.suits_readers and self._sources.is_local(group)
        if has_readers and not self._gains_from_scan(group):
            return ReadPath.READERS
        if can_scan_aggregates(self._plan, self.condition, spare_tests=0):
            return ReadPath.SCAN
        return ReadPath.READERS if has_readers else ReadPath.ROWS

    def sources_of(self, group: GroupId, path: ReadPath) -> Iterator[tuple[Function, AggregateSource]]:
        """Yield each function with the kind of data it is computed from, for each of the plan's series in a group."""
        source = self._source_of_scan(group) if path is ReadPath.SCAN else AggregateSource.POINTS
        for function, positions, _ in self._plan.calls:
            for position in positions:
                if self._plan.series[position].group != group:
                    continue
                if path is ReadPath.READERS:
                    yield function, self._source_of_reader(position)
                elif source is AggregateSource.SUMMARIES and partial_functions([function]) & END_VALUES:
                    yield function, AggregateSource.ENDS
                else:
                    yield function, source

    def _gains_from_scan(self, group: GroupId) -> bool:
        """Tell whether a scan is better than a reader for each series of a local group.

        Only scans use summaries (precomputed aggregates), and search from both ends of the time range for first and
        last values. A reader finds a last point faster, and can skip data by its values.
        """
        positions = self._plan.groups[group]
        if has_many_series(len(positions)):
            return True
        if AggregateSource.STATISTICS not in map(self._source_of_reader, positions):
            return False
        if self._grid.windows is not None and self._summary_hour(group) is None:
            return False  # The ends of one short window are not worth a scan.
        return self._source_of_scan(group) is not AggregateSource.STATISTICS

    def _source_of_reader(self, position: int) -> AggregateSource:
        condition = self.filters.of(position)
        if needs_only_last_point(self._plan.wanted[position], condition, self._grid.windows):
            return AggregateSource.ENDS
        return AggregateSource.STATISTICS if condition is None or is_time_range(condition) else AggregateSource.POINTS

    def _source_of_scan(self, group: GroupId) -> AggregateSource:
        functions: dict[ColumnKey, set[PartialFunction]] = {}
        for series in self._plan.wanted_at(self._plan.groups[group]):
            functions.setdefault(series.key, set()).update(partial_functions(series.functions))
        width = pane_width(self._grid)
        tests_values = bool(tested_positions(self.condition))
        return cheapest_source(functions, width, self._grid.first, self._summary_hour(group), tests_values=tests_values)

    def _summary_hour(self, group: GroupId) -> int | None:
        """Return the length of an hour in timestamp units if summaries may cover a series of the group, or else None.

        This is `Sources.summary_hour` of the first series for which it is not None.
        """
        hours = (
            self._sources.summary_hour(self._plan.series[position], *time_bounds(self.filters.of(position)))
            for position in self._plan.groups[group]
        )
        return next(filter(None, hours), None)
