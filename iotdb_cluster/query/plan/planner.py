"""Plans a SELECT of today's SQL: a chain of operators for each scope, and operators over all scopes."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice

from iotdb_cluster.query.aggregate.aggregate_scan import AggregateScan
from iotdb_cluster.query.aggregate.aggregators import aggregate_all
from iotdb_cluster.query.aggregate.select_last import last_point_rows
from iotdb_cluster.query.answer import Answer
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.functions.aggregates import STANDARD
from iotdb_cluster.query.functions.evaluation import needs_all_rows
from iotdb_cluster.query.functions.groups import runs_of_windows, time_span
from iotdb_cluster.query.functions.partial_aggregates import Grid, PartialAggregates
from iotdb_cluster.query.functions.scalars import SPARSE
from iotdb_cluster.query.functions.sql_types import ExpressionRefused, kind_of, stored_as
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.operators.expressions import (
    AggregateCall,
    CombineAggregates,
    Evaluate,
    FilterRows,
    GroupAggregate,
    Materialize,
    PrependLabels,
    SortColumn,
    UnlessTooLarge,
    merge_aggregates,
    regular_windows,
)
from iotdb_cluster.query.operators.fill import FillGaps
from iotdb_cluster.query.operators.streams import Concat, Limit, Pages, RowList, RowStream
from iotdb_cluster.query.plan.binder import bind, patterns_of
from iotdb_cluster.query.plan.pushdown import push_down
from iotdb_cluster.query.plan.scopes import BoundQuery, Scope, has_aggregate
from iotdb_cluster.query.predicates import Predicate, filter_of, time_range
from iotdb_cluster.query.rows import empty_rows
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.query.scan.reverse_scan import Measure, ReverseScan, RowSpan
from iotdb_cluster.query.scan.row_scan import RowScan
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.query.selection import OutputColumn, Selection, Target
from iotdb_cluster.sql.expressions import (
    END_OF_GROUP,
    Call,
    Expression,
    MergedSeries,
    Path,
    parts_of,
    paths_in,
    text_of,
)
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.statements import Function, GapFill
from iotdb_cluster.sql.tree import Query, SortBy, TimeGroups
from iotdb_cluster.timeseries.filters import time_bounds
from iotdb_cluster.types.schema import DataType

_TIMES = (Function.MIN_TIME, Function.MAX_TIME)
_SCOPES_TOGETHER = 1_000
"""So many devices are measured at once. Calls to other nodes take a limited number of series."""

_LAST_PLACES = {"time": None, "timeseries": 0, "value": 1, "datatype": 2}
"""The columns by which ORDER BY can sort the rows of SELECT LAST. None is the time."""


class QueryPlanner:
    """Plans one query."""

    def __init__(self, node: NodeParts, context: QueryContext) -> None:
        self._node = node
        self._context = context
        self._catalog = CatalogReader(node, context)
        self.members = self._catalog.members
        self._sources = Sources(node, context, self.members)
        self._scan = RowScan(node, context, self._sources)
        self._aggregates = AggregateScan(node, context, self._sources, self._scan)

    async def bound(self, query: Query, may_read: Callable[[str], bool] | None = None) -> BoundQuery:
        """Find the series of the query and bind it to them. Without `may_read`, all series count."""
        catalog = await self._catalog.named(patterns_of(query))
        if may_read is not None:
            catalog = {name: [each for each in found if may_read(each.path)] for name, found in catalog.items()}
        return bind(query, catalog)

    def selections(self, bound: BoundQuery) -> list[Selection]:
        """The series and conditions of each scope, for EXPLAIN."""
        return [Selection(scope.series, (), (), self._push_down(scope)[0]) for scope in bound.scopes]

    def answer(self, bound: BoundQuery) -> Answer:
        """Plan the query. Points are read when a client asks for pages."""
        if not bound.scopes:
            return Answer(bound.columns, "QUERY", (Pages(RowList(empty_rows(()), ())),))
        query = bound.query
        if query.last:
            return self._last_points(bound)
        is_aggregated = bool(bound.scopes and bound.scopes[0].aggregates)
        try:
            stream = self._all_scopes(bound)
        except BaseException:
            self._sources.close()
            raise
        has_time = not is_aggregated or query.grouping is not None
        return Answer(bound.columns, "QUERY", (Pages(stream),), has_time=has_time, sources=self._sources)

    def _last_points(self, bound: BoundQuery) -> Answer:
        """SELECT LAST."""
        query, (scope,) = bound.query, bound.scopes
        condition, is_whole = self._push_down(scope)
        if not is_whole:
            raise ExpressionRefused("the condition of SELECT LAST can only compare the time with constants")
        targets = tuple([Target(place, None) for place in range(len(scope.series))])
        stream = last_point_rows(Selection(scope.series, targets, (), condition), self._aggregates, current_path_text)
        keys: list[SortColumn] = []
        for key in query.order:
            name = str(key.by) if isinstance(key.by, SortBy) else text_of(key.by)
            keys.append(SortColumn(_LAST_PLACES.get(name.lower(), 0), descending=key.descending))
        if keys:
            stream = Materialize(stream, self._context, keys)
        stream = Limit(stream, query.offset, query.limit)
        return Answer(bound.columns, "LAST", (Pages(stream),), sources=self._sources)

    # ---- all scopes

    def _all_scopes(self, bound: BoundQuery) -> RowStream:
        """The rows of all scopes, after ORDER BY, FILL and LIMIT."""
        query = bound.query
        width = len(bound.distinct)
        keys = _sort_columns(bound)
        # Unsorted devices and tags follow each other, and FILL must not carry values from one to the next.
        fills_each_scope = not keys and (query.by_device or bool(query.tags))
        types = tuple([column.data_type for column in bound.distinct])
        types += tuple([_type_of_key(bound, place) for place in range(len(bound.scopes[0].keys))])
        stream: RowStream = Concat(types, self._scopes(bound, types, fills=fills_each_scope))
        if keys:
            stream = Materialize(stream, self._context, keys, limit=_needed_rows(query), data_types=types[:width])
        if query.fill is not None and not fills_each_scope:
            stream = self._without_gaps(stream, query.fill, bound.distinct)
        if query.offset or query.limit is not None:
            stream = Limit(stream, query.offset, query.limit)
        return stream

    def _scopes(self, bound: BoundQuery, types: tuple[DataType, ...], *, fills: bool) -> Iterator[RowStream]:
        spans: dict[tuple[str, ...], RowSpan | None] = {}

        async def span_of(scope: Scope) -> RowSpan | None:
            if scope.labels not in spans:
                first = bound.scopes.index(scope)
                spans.update(await self._row_spans(bound.scopes[first : first + _SCOPES_TOGETHER]))
            return spans[scope.labels]

        for scope in bound.scopes:
            own_types = types[len(scope.labels) :]
            stream = self._rows(bound.query, scope, own_types, partial(span_of, scope))
            if fills and bound.query.fill is not None:
                stream = self._without_gaps(stream, bound.query.fill, bound.distinct[len(scope.labels) :])
            yield PrependLabels(stream, scope.labels) if scope.labels else stream

    def _without_gaps(self, stream: RowStream, fill: GapFill, columns: Sequence[OutputColumn]) -> RowStream:
        return FillGaps(stream, fill, self._context, [column.logical_type for column in columns])

    # ---- one scope

    def _rows(self, query: Query, scope: Scope, types: tuple[DataType, ...], measure: Measure) -> RowStream:
        outputs = (*scope.outputs, *scope.keys)
        if scope.aggregates:
            stream, names = self._aggregated(scope)
            if scope.having is not None:
                stream = FilterRows(stream, names, scope.kinds, scope.having)
            return Evaluate(stream, names, scope.kinds, outputs, types)
        row_limit = _needed_rows(query)
        if can_read_backwards(query) and not needs_all_rows(scope.where, *outputs):
            return Limit(self._backwards(scope, types, measure, row_limit), 0, row_limit)
        is_sparse = any(
            isinstance(part, Call) and part.name in SPARSE
            for output in outputs
            if output is not None
            for part in parts_of(output)
        )
        if is_sparse or _order_in_scope(query) not in ([], [(SortBy.TIME, False)]):
            row_limit = None
        stream, names = self._filtered(scope, row_limit)
        stream = Limit(stream, 0, row_limit)
        if needs_all_rows(*outputs):
            stream = Materialize(stream, self._context)
        return Evaluate(stream, names, scope.kinds, outputs, types, sparse=is_sparse)

    def _backwards(
        self, scope: Scope, types: tuple[DataType, ...], measure: Measure, row_limit: int | None
    ) -> RowStream:
        """The rows of a scope from the newest to the oldest, without reading all of them first."""
        names: list[Expression] = [Path(series.path) for series in scope.series]
        condition, is_whole = self._push_down(scope)

        def between(first: int, last: int) -> RowStream:
            selection = Selection(scope.series, (), (), time_range(first, last, condition))
            stream: RowStream = self._scan.rows(selection, range(len(names)))
            if scope.where is not None and not is_whole:
                stream = FilterRows(stream, names, scope.kinds, scope.where)
            return Evaluate(stream, names, scope.kinds, scope.outputs, types)

        return ReverseScan(types, between, measure, self._context, row_limit)

    async def _row_spans(self, scopes: Sequence[Scope]) -> dict[tuple[str, ...], RowSpan | None]:
        """The first and last time of the rows of each scope, and about how many there are. The keys are the labels.

        Many scopes are measured together, because that takes about as long as to measure one.
        """
        bounds = [time_bounds(filter_of(self._push_down(scope)[0], 0)) for scope in scopes]
        times = time_range(min(first for first, _ in bounds), max(last for _, last in bounds))
        series = tuple([each for scope in scopes for each in scope.series])
        targets = tuple([Target(position, function) for position in range(len(series)) for function in _TIMES])
        aggregators = self._aggregates.of(Selection(series, targets, (), times), None)
        try:
            aggregates = await aggregate_all(aggregators, Grid(1))
        finally:
            for aggregator in aggregators:
                aggregator.close()
        found = iter([aggregates[position].alone for position in range(len(series))])
        return {scope.labels: _span_of(list(islice(found, len(scope.series)))) for scope in scopes}

    def _filtered(self, scope: Scope, row_limit: int | None = None) -> tuple[RowStream, list[Expression]]:
        """The rows of a scope at which its condition is true, and the names of their columns."""
        condition, is_whole = self._push_down(scope)
        names: list[Expression] = [Path(series.path) for series in scope.series]
        selection = Selection(scope.series, (), (), condition)
        stream: RowStream = self._scan.rows(selection, range(len(names)), row_limit if is_whole else None)
        if scope.where is not None and not is_whole:
            if needs_all_rows(scope.where):
                stream = Materialize(stream, self._context)
            stream = FilterRows(stream, names, scope.kinds, scope.where)
        return stream, names

    def _push_down(self, scope: Scope) -> tuple[Predicate | None, bool]:
        """The condition for the scan of a scope, and whether it tests all of WHERE. It is false outside all windows."""
        if needs_all_rows(scope.where):
            return None, False
        places = {series.path: place for place, series in enumerate(scope.series)}
        condition, is_whole = (None, True) if scope.where is None else push_down(scope.where, places, scope.kinds)
        if isinstance(scope.grouping, TimeGroups) and not needs_all_rows(*scope.aggregates):
            condition = time_range(*time_span(scope.grouping), condition)
        return condition, is_whole

    def _aggregated(self, scope: Scope) -> tuple[RowStream, list[Expression]]:
        """A row for each group with the results of all aggregate functions, and the names of the columns.

        If possible, points are aggregated where they are stored. Otherwise their rows are read into memory.
        """
        names: list[Expression] = [*scope.aggregates, END_OF_GROUP]
        condition, is_whole = self._push_down(scope)
        grouping = scope.grouping
        zone, precision = self._context.zone, self._context.precision
        calls = _calls_of(scope) if is_whole else None
        if calls is not None and grouping is None:
            return self._combined(scope, calls, condition, None), names
        runs = runs_of_windows(grouping, zone, precision) if calls and isinstance(grouping, TimeGroups) else []
        streams = (self._combined(scope, calls or (), time_range(*time_span(run), condition), run) for run in runs)
        if len(runs) == 1:
            return next(streams), names
        stream, series = self._filtered(scope)
        everything = Materialize(stream, self._context)
        grouped = GroupAggregate(everything, series, scope.kinds, scope.aggregates, grouping, zone, precision)
        # Each month takes calls of its own, so that is slower as long as all rows fit in memory.
        return (UnlessTooLarge(grouped, Concat(grouped.data_types, streams)) if runs else grouped), names

    def _combined(
        self, scope: Scope, calls: Sequence[AggregateCall], condition: Predicate | None, grouping: TimeGroups | None
    ) -> CombineAggregates:
        """The same rows as `GroupAggregate` gives, aggregated where the points are stored."""
        targets = tuple([Target(position, function) for function, positions, _ in calls for position in positions])
        selection = Selection(scope.series, targets, (), condition)
        windows = None if grouping is None else regular_windows(grouping)
        return CombineAggregates(self._aggregates.of(selection, windows), calls, grouping)


def _calls_of(scope: Scope) -> list[AggregateCall] | None:
    """The aggregate functions with the positions of their series. None if one needs the points themselves."""
    places = {series.path: place for place, series in enumerate(scope.series)}
    calls: list[AggregateCall] = []
    for call in scope.aggregates:
        argument = call.arguments[0]
        if call.name not in STANDARD or not isinstance(argument, Path | MergedSeries):
            return None
        paths = argument.paths if isinstance(argument, MergedSeries) else (argument.path,)
        positions = [places[path] for path in paths]
        types = {scope.series[position].data_type for position in positions} if len(positions) > 1 else ()
        if len(types) > 1 and call.name != Function.COUNT:
            return None
        calls.append((Function(call.name), positions, stored_as(scope.kinds[call])))
    return calls


def _span_of(aggregates: Sequence[PartialAggregates]) -> RowSpan | None:
    """The span of the rows that some series have together."""
    rows = max([int(each.count[0]) for each in aggregates], default=0)
    if not rows:
        return None
    total = merge_aggregates(aggregates)
    return RowSpan(int(total.min_time[0]), int(total.max_time[0]), rows)


def can_read_backwards(query: Query) -> bool:
    """True for ORDER BY TIME DESC over plain rows. They can be read backwards instead of being sorted.

    The rows of several devices are sorted all the same. So that only saves time if a limit leaves the first ones, and
    if no condition on values makes many calls for each device necessary.
    """
    return (
        _order_in_scope(query) == [(SortBy.TIME, True)]
        and (not query.by_device or (_needed_rows(query) is not None and not paths_in(query.where)))
        and not any(has_aggregate(item.expression) for item in query.items)
    )


def _order_in_scope(query: Query) -> list[tuple[SortBy | Expression, bool]]:
    """The sort keys for the rows of one scope, and whether they are descending. All these rows have the same device."""
    return [(key.by, key.descending) for key in query.order if key.by is not SortBy.DEVICE]


def _needed_rows(query: Query) -> int | None:
    """How many of the first rows a query needs. None if it needs all, as FILL may."""
    return None if query.limit is None or query.fill else query.offset + query.limit


def _type_of_key(bound: BoundQuery, place: int) -> DataType:
    """The type of a sort key."""
    for scope in bound.scopes:
        key = scope.keys[place]
        if key is not None and (kind := kind_of(key, scope.kinds)) is not None:
            return stored_as(kind)
    return DataType.TEXT


def _sort_columns(bound: BoundQuery) -> list[SortColumn]:
    """The sort keys for the rows of all scopes. Empty if the rows are already in this order."""
    query = bound.query
    is_backwards = can_read_backwards(query) and not query.by_device
    if is_backwards and not needs_all_rows(query.where, *[item.expression for item in query.items]):
        return []
    keys: list[SortColumn] = []
    # Expressions of ORDER BY are additional columns after the selected ones. They are removed after the sort.
    hidden = len(bound.distinct)
    for key in query.order:
        if key.by is SortBy.TIME:
            place = None
        elif key.by is SortBy.DEVICE:
            place = 0
        else:
            place, hidden = hidden, hidden + 1
        keys.append(SortColumn(place, descending=key.descending, nulls_first=key.nulls_first))
    if query.tags and query.grouping is not None:
        return keys or [SortColumn(None, descending=False)]
    # Without ORDER BY, rows are sorted by device, or else by time.
    natural_place = 0 if query.by_device else None
    is_natural = len(keys) == 1 and (keys[0].place, keys[0].descending) == (natural_place, False)
    return [] if is_natural else keys
