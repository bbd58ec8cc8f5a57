"""Plans a SELECT: a chain of operators for each scope, and operators over all scopes."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, islice

from iotdb_cluster.columns.filters import LAST_TIME, time_bounds
from iotdb_cluster.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.query.aggregate.aggregate_scan import aggregate_once
from iotdb_cluster.query.aggregate.fill_at_time import filled_row
from iotdb_cluster.query.aggregate.select_last import last_point_rows
from iotdb_cluster.query.answer import Answer
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.functions.evaluation import Layout, needs_all_rows
from iotdb_cluster.query.functions.options import ExpressionRefused
from iotdb_cluster.query.functions.partial_aggregates import Function, PartialAggregates
from iotdb_cluster.query.functions.sql_types import NUMBERS, kind_of, stored_as
from iotdb_cluster.query.functions.windows import Grid
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.operators.evaluate import evaluate, filter_rows
from iotdb_cluster.query.operators.fill import fill_gaps
from iotdb_cluster.query.operators.sort import SortColumn, materialize
from iotdb_cluster.query.operators.streams import Computed, Concat, Limit, Pages, RowStream, in_memory
from iotdb_cluster.query.plan.aggregate_planner import AggregatePlanner, filtered_rows
from iotdb_cluster.query.plan.binder import Binder
from iotdb_cluster.query.plan.explain import explain
from iotdb_cluster.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.query.predicates import PointFilters, all_of, time_range
from iotdb_cluster.query.rows import DataTypes, Rows, empty_rows
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.query.scan.reverse_scan import LastRow, ReverseScan
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.query.selection import Catalog, KnownSeries
from iotdb_cluster.sql.expressions import text_of
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.tree import FillMethod, Query, SortBy
from iotdb_cluster.types.schema import DataType

MayRead = Callable[[str], bool] | None

_SCOPES_TOGETHER = 1_000
"""So many devices are measured at once. Calls to other nodes take a limited number of series."""

_LAST_PLACES = {"time": None, "timeseries": 0, "value": 1, "datatype": 2}
"""The columns by which ORDER BY can sort the rows of SELECT LAST. None is the time."""

_NEWEST_FIRST = SortColumn(None, descending=True)


class QueryPlanner:
    """Binds and plans one query."""

    def __init__(self, node: NodeParts, context: QueryContext, rules: Rules) -> None:
        self._node = node
        self._context = context
        self._rules = rules
        self._catalog = CatalogReader(node, context)
        self._sources = Sources(node, context, self._catalog.members)

    async def bound(
        self, query: Query, may_read: MayRead = None, require: Callable[[Iterable[str]], None] = lambda paths: None
    ) -> BoundQuery:
        """Find the series of the query and bind it to them. Without `may_read`, all series count.

        `require` gets the series that will be read, and raises an error to refuse them.
        """
        binder = Binder(query, self._rules)

        def bind(catalog: Catalog) -> BoundQuery:
            self._context.check()
            bound = binder.bind(catalog)
            require(series.path for scope in bound.scopes for series in scope.series)
            return bound

        if binder.may_bind_in_parts:
            parts = await self._catalog.in_parts(binder.patterns[0], self._rules)
            readable = (_readable(part, may_read) for part in parts)
            bounds = (bind(part) for part in readable if any(part.values()))
            if (first := next(bounds, None)) is None:
                return bind({binder.patterns[0]: ()})
            later = (scope for bound in bounds for scope in bound.scopes)
            return BoundQuery(query, first.columns, first.distinct, first.scopes, first.times, later)
        catalog = _readable(await self._catalog.matching(binder.patterns, self._rules), may_read)
        if more := binder.device_patterns(catalog):
            catalog = {**catalog, **_readable(await self._catalog.matching(more, self._rules), may_read)}
        if query.tags:
            with_tags = self._node.cluster.state.tag_keys.with_tags
            catalog = {
                pattern: [KnownSeries(with_tags(each.schema), each.group) for each in found]
                for pattern, found in catalog.items()
            }
        return bind(catalog)

    async def explain(self, bound: BoundQuery) -> Answer:
        """What the query would read, and where."""
        return await explain(bound, self._sources)

    def answer(self, bound: BoundQuery) -> Answer:
        """Plan the query. Points are read when a client asks for pages."""
        query = bound.query
        if not bound.scopes:
            return Answer(bound.columns, "QUERY", (Pages(in_memory(empty_rows(()), ())),))
        plan = _Plan(bound, self._sources)
        if query.last:
            return Answer(bound.columns, "LAST", (Pages(plan.last_points()),), on_close=self._sources.close)
        pages = tuple(map(Pages, [plan.rows()] if query.aligned else plan.columns_apart()))
        is_total = bool(bound.scopes[0].aggregates) and query.grouping is None
        operation = "AGGREGATION" if is_total else "GROUPBY" if query.grouping else "FILL" if query.fill_at else "QUERY"
        return Answer(bound.columns, operation, pages, not is_total, query.aligned, self._sources.close)


def _readable(catalog: Catalog, may_read: MayRead) -> Catalog:
    if may_read is None:
        return catalog
    return {name: [each for each in found if may_read(each.path)] for name, found in catalog.items()}


class _Plan:
    """The operators of one query. No series is opened before its rows are needed.

    Within a scope, rows have its labels, its outputs, and then the expressions of ORDER BY, which only sorts need.
    """

    def __init__(self, bound: BoundQuery, sources: Sources) -> None:
        self._bound = bound
        self._query = query = bound.query
        self._context = sources.context
        self._sources = sources
        self.groups = AggregatePlanner(bound, sources)
        self._needed_rows = None if query.limit is None or query.fill else query.offset + query.limit
        """How many of the first rows the answer needs. None means all, as FILL may."""
        self._last_rows: dict[Scope, LastRow | None] = {}

    def last_points(self) -> RowStream:
        """SELECT LAST."""
        query, bound = self._query, self._bound

        async def rows_of(scope: Scope) -> Rows:
            plan, condition = scope.stored or AggregatePlan((), ()), all_of(bound.times, scope.pushed[0])
            return await last_point_rows(self._sources, plan, condition, scope.rules)

        steps = (partial(rows_of, scope) for scope in chain(bound.scopes, bound.later_scopes))
        stream = Computed((DataType.TEXT,) * 3, steps)
        keys: list[SortColumn] = []
        for key in query.order:
            name = str(key.by) if isinstance(key.by, SortBy) else text_of(key.by)
            if name.lower() not in _LAST_PLACES:
                raise ExpressionRefused(f"SELECT LAST can be sorted by {', '.join(_LAST_PLACES)}, not by {name[:60]}")
            keys.append(SortColumn(_LAST_PLACES[name.lower()], key.descending))
        return self._limited(materialize(stream, self._context, keys) if keys else stream)

    def columns_apart(self) -> list[RowStream]:
        """DISABLE ALIGN: an independent stream for each column."""
        bound = self._bound
        return [
            _Plan(BoundQuery(self._query, (column,), (column,), (scope,), bound.times), self._sources).rows()
            for column, scope in zip(bound.distinct, bound.scopes, strict=True)
        ]

    def rows(self) -> RowStream:
        """The rows of all scopes, after FILL, ORDER BY and LIMIT."""
        query, scopes = self._query, list(self._bound.scopes)
        shown = tuple([column.data_type for column in self._bound.distinct])
        types = shown + tuple([_type_of_key(scopes, place) for place in range(len(scopes[0].keys))])
        keys = _sort_columns(query, len(shown))
        own_keys = [key for key in keys if key.place != 0 or not query.by_device]
        if own_keys == [SortColumn(None)]:
            own_keys = []
        if query.by_device and keys and keys[0].place == 0:
            scopes.sort(key=lambda scope: scope.labels, reverse=keys[0].descending)
            keys = []
        elif len(scopes) == 1:
            keys = []
        # Each window is a row, even without points. So LIMIT and OFFSET can choose them before any point is read.
        is_cut = self.groups.calendar is not None and not (keys or own_keys or query.fill or query.having)
        is_cut = is_cut and not any(scope.needs_all_rows for scope in scopes)
        streams = self._scopes(scopes, types, own_keys, is_sorted_later=bool(keys), is_cut=is_cut)
        stream: RowStream = Concat(types, streams)
        if keys:
            stream = materialize(stream, self._context, keys, self._needed_rows)
        if len(types) > len(shown):
            stream = evaluate(stream, Layout((), {}), range(len(shown)), shown)
        return stream if is_cut else self._limited(stream)

    def _limited(self, stream: RowStream) -> RowStream:
        query = self._query
        return Limit(stream, query.offset, query.limit) if query.offset or query.limit is not None else stream

    # ---- one scope

    def _scopes(
        self, scopes: Sequence[Scope], types: DataTypes, keys: list[SortColumn], *, is_sorted_later: bool, is_cut: bool
    ) -> Iterator[RowStream]:
        """The filled rows of each scope, so that FILL never takes a value from another one. `keys` sort within it."""
        query, fill = self._query, self._query.fill
        inputs: Iterator[tuple[Scope, RowStream | None]] = ((scope, None) for scope in scopes)
        if scopes[0].aggregates:
            inputs = self.groups.streams(scopes, *((query.offset, query.limit) if is_cut else (0, None)))
        for scope, groups in inputs:
            is_sorted = not keys
            if groups is not None:
                stream = self._results(scope, groups, types)
            elif keys == [_NEWEST_FIRST] and self._can_read_backwards(scope):
                stream, is_sorted = self._backwards(scope, scopes, types), True
            else:
                stream = self._plain(scope, types, None if keys else self._needed_rows)
            # A line between two points needs the order of time. The previous row is the one above in the answer.
            fills_first = fill is not None and fill.method is not FillMethod.PREVIOUS
            if fills_first:
                stream = self._filled(scope, stream)
            if not is_sorted and (not is_sorted_later or (fill is not None and not fills_first)):
                stream = materialize(stream, self._context, keys, self._needed_rows)
            yield stream if fills_first else self._filled(scope, stream)

    def _filled(self, scope: Scope, stream: RowStream) -> RowStream:
        if self._query.fill is None:
            return stream
        # If paths need a match, a series that a device lacks is not one whose values are null.
        outputs = enumerate(scope.outputs, len(scope.labels))
        places = [place for place, output in outputs if output is not None or not scope.rules.needs_match]
        columns = {place: self._bound.distinct[place] for place in places}
        return fill_gaps(stream, self._query.fill, columns, self._context)

    def _results(self, scope: Scope, stream: RowStream, types: DataTypes) -> RowStream:
        """The outputs of a scope, from the results of its aggregates."""
        if scope.needs_all_rows:
            stream = materialize(stream, self._context)
        if scope.having is not None:
            stream = filter_rows(stream, scope.result_layout, scope.having)
        is_sparse = not scope.rules.keeps_empty_rows and self._query.grouping is None
        return self._outputs(scope, stream, types, is_sparse=is_sparse)

    def _plain(self, scope: Scope, types: DataTypes, limit: int | None, *span: int) -> RowStream:
        """The outputs of a scope without aggregates, in order of time. `span` are a first and a last time."""
        fill_at, times = self._query.fill_at, self._bound.times
        if fill_at is not None:
            row = partial(filled_row, scope.series, fill_at, self._sources)
            return self._outputs(scope, Computed(tuple([each.data_type for each in scope.series]), [row]), types)
        times = time_range(span[0], span[1], times) if span else times
        stream = filtered_rows(scope, times, self._sources, limit)
        if scope.needs_all_rows:
            stream = materialize(Limit(stream, 0, None if scope.scanned is None else limit), self._context)
        is_sparse = scope.scanned is None and (not scope.rules.keeps_empty_rows or scope.is_sparse)
        stream = self._outputs(scope, stream, types, is_sparse=is_sparse)
        return stream if limit is None or not scope.labels else Limit(stream, 0, limit)

    def _outputs(self, scope: Scope, stream: RowStream, types: DataTypes, *, is_sparse: bool = False) -> RowStream:
        """With `is_sparse`, rows in which no output has a value are left out."""
        if not is_sparse and scope.projection == list(range(len(stream.data_types))):
            return stream
        needed = range(len(scope.labels), len(scope.labels) + len(scope.outputs)) if is_sparse else None
        return evaluate(stream, scope.result_layout, scope.projection, types, needed)

    # ---- ORDER BY TIME DESC

    def _can_read_backwards(self, scope: Scope) -> bool:
        """True if plain rows are read backwards instead of being sorted.

        For several devices, that only saves time if a limit leaves the first rows, and if no condition on values makes
        many calls for each device necessary.
        """
        if self._query.fill_at or scope.needs_all_rows or needs_all_rows(scope.where):
            return False
        return not scope.labels or (self._needed_rows is not None and scope.where is None)

    def _backwards(self, scope: Scope, scopes: Sequence[Scope], types: DataTypes) -> RowStream:
        async def last_until(time: int) -> LastRow | None:
            if time < LAST_TIME:
                return (await self._last_rows_of([scope], time))[scope]
            if scope not in self._last_rows:
                first = scopes.index(scope)
                self._last_rows |= await self._last_rows_of(scopes[first : first + _SCOPES_TOGETHER], time)
            return self._last_rows[scope]

        between = partial(self._plain, scope, types, None)
        return Limit(ReverseScan(types, between, last_until, self._context, self._needed_rows), 0, self._needed_rows)

    async def _last_rows_of(self, scopes: Sequence[Scope], until: int) -> dict[Scope, LastRow | None]:
        """The last row of each scope up to a time. To find those of many scopes takes about as long as for one."""
        bounds = [time_bounds(PointFilters(all_of(self._bound.times, scope.pushed[0])).of(0)) for scope in scopes]
        times = time_range(min(first for first, _ in bounds), min(until, max(last for _, last in bounds)))
        plan = AggregatePlan.of_each([each for scope in scopes for each in scope.series], Function.MAX_TIME)
        aggregates = await aggregate_once(self._sources, plan, times, Grid(1))
        every = (aggregates[position].alone for position in range(len(plan.series)))
        return {scope: _last_row(islice(every, len(scope.series))) for scope in scopes}


def _last_row(series: Iterable[PartialAggregates]) -> LastRow | None:
    """The last points of some series may come with some earlier ones, which tell how frequent they are."""
    found = [(int(each.max_time[0]), int(each.min_time[0]), int(each.count[0])) for each in series if each.count[0]]
    steps = [(last - first) // (count - 1) for last, first, count in found if count > 1]
    return LastRow(max(found)[0], min(steps, default=1)) if found else None


def _type_of_key(scopes: Sequence[Scope], place: int) -> DataType:
    """The type of a sort key. If devices have different numbers, it is DOUBLE."""
    kinds = {kind_of(key, scope.kinds) for scope in scopes if (key := scope.keys[place]) is not None}
    types = {stored_as(kind) for kind in kinds if kind is not None}
    if len(types) > 1 and not NUMBERS.issuperset(types):
        raise ExpressionRefused(
            f"a key of ORDER BY is {' and '.join(sorted(each.name for each in types))} in the devices"
        )
    return DataType.DOUBLE if len(types) > 1 else next(iter(types), DataType.TEXT)


def _sort_columns(query: Query, hidden: int) -> list[SortColumn]:
    """The keys of ORDER BY. The columns of its expressions begin at `hidden`."""
    keys: list[SortColumn] = []
    for key in query.order:
        if isinstance(key.by, SortBy):
            keys.append(SortColumn(0 if key.by is SortBy.DEVICE else None, key.descending))
        else:
            keys.append(SortColumn(hidden, key.descending, key.nulls_first))
            hidden += 1
    return keys or ([SortColumn(None)] if query.tags and query.grouping else [])
