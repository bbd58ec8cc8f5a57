"""Plans a SELECT: a chain of operators for each scope, and operators over all scopes."""

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from iotdb_cluster.server.query.aggregate.fill_at_time import filled_row
from iotdb_cluster.server.query.aggregate.select_last import LastSeries, last_point_steps
from iotdb_cluster.server.query.answer import Answer
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.functions.evaluation import needs_all_rows
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.sql_types import kind_of, stored_as
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.operators.fill import fill_newest
from iotdb_cluster.server.query.operators.sort import NEWEST_FIRST, SortColumn, materialize
from iotdb_cluster.server.query.operators.streams import (
    Computed,
    Concat,
    Limit,
    Mapped,
    Pages,
    RowStream,
    Step,
    all_rows,
    in_memory,
)
from iotdb_cluster.server.query.plan.aggregate_planner import AggregatePlanner, filtered_rows
from iotdb_cluster.server.query.plan.binder import Binder, StatementCache
from iotdb_cluster.server.query.plan.by_device import DeviceBatches
from iotdb_cluster.server.query.plan.class_binder import ClassBinder
from iotdb_cluster.server.query.plan.device_scopes import DeviceScopes, device_scopes
from iotdb_cluster.server.query.plan.explain import explain
from iotdb_cluster.server.query.plan.result_chain import ResultChain
from iotdb_cluster.server.query.plan.row_order import RowOrder
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.server.query.plan.unmatched import unreadable_in_conditions
from iotdb_cluster.server.query.predicates import Predicate, all_of, time_range
from iotdb_cluster.server.query.rows import Rows, empty_rows
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.scan.reverse_scan import ReverseScan
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.row_scan import newest_span
from iotdb_cluster.server.query.scan.series_check import expecting
from iotdb_cluster.server.query.scan.series_runs import RunFinder, SeriesRun, in_batches, without_repeats
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import Catalog, KnownSeries
from iotdb_cluster.sql.expressions import text_of
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.tree import FillMethod, Query, SortBy
from iotdb_cluster.types.devices import SCAN_MAX_LIMIT, RowLimit
from iotdb_cluster.types.mixed_numbers import common_type
from iotdb_cluster.types.paths import nodes_of
from iotdb_cluster.types.patterns import is_wildcard
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType

MayRead = Callable[[str], bool] | None
Require = Callable[[Iterable[str]], None]

_LAST_PLACES = {"time": None, "timeseries": 0, "value": 1, "datatype": 2}
"""The columns by which ORDER BY can sort the rows of SELECT LAST. None is the time."""

_MORE_ROWS = 32
"""The factor by which more rows are read if the newest or oldest stored rows give too few result rows."""


class QueryPlanner:
    """Binds and plans the queries that run in one `QueryContext`."""

    def __init__(self, node: NodeParts, context: QueryContext, rules: Rules) -> None:
        self._node = node
        self._context = context
        self._rules = rules
        self._catalog = CatalogReader(node, context)

    @property
    def catalog(self) -> CatalogReader:
        """Return the catalog reader, for a caller that binds the query by itself.

        `answer` reads from the local replicas that this reader has already brought up to date with their leaders.
        """
        return self._catalog

    async def bound(
        self,
        query: Query,
        may_read: MayRead = None,
        require: Require = lambda paths: None,
        *,
        grants: frozenset[str] | None = None,
        needs_all_series: bool = False,
        require_tested: Require = lambda paths: None,
    ) -> BoundQuery:
        """Find the series of the query and bind it to them.

        `may_read` filters the series, and without it all series count. `require` gets the series that will be read, and
        raises an error to refuse them. If these two functions restrict the user, `grants` must have the paths at and
        below which the user is not restricted. Unless `needs_all_series` is set, the scopes of a query about many
        devices may have only sample devices. In that case, `require` is not called. `require_tested` gets the series
        that a condition names, but that `may_read` has filtered out.
        """

        def seen(catalog: Catalog) -> Catalog:
            readable = _readable(catalog, may_read)
            if may_read is not None:
                require_tested(unreadable_in_conditions(query, catalog, readable))
            return readable

        binder = Binder(query, self._rules, self._node.caches.of(StatementCache))
        by_classes = None
        if (query.by_device or query.levels or query.tags) and not needs_all_series:
            by_classes = ClassBinder(self._catalog, query, self._rules, binder.patterns)
            sampled = await by_classes.bound(grants, lambda found: self._with_tags(query, seen(found)))
            if sampled is not None:
                return sampled
        runs = RunFinder(self._catalog, binder.patterns, self._rules) if binder.may_read_runs else None
        if runs is not None and await runs.has_many():
            return await self._bound_to_runs(binder, runs, may_read, require)
        catalog = await self._catalog.matching(binder.patterns, self._rules)
        if runs is not None and not runs.remember(sum(map(len, catalog.values()))) and await runs.can_list():
            return await self._bound_to_runs(binder, runs, may_read, require)
        if by_classes is not None:
            by_classes.remember(catalog)
        catalog = seen(catalog)
        if more := binder.device_patterns(catalog):
            catalog = {**catalog, **_readable(await self._catalog.matching(more, self._rules), may_read)}
        self._context.check()
        bound = _bind(binder, self._with_tags(query, catalog), may_read, require, self._context.spare_bytes)
        require(series.path for scope in bound.scopes for series in scope.series)
        return bound

    def _with_tags(self, query: Query, catalog: Catalog) -> Catalog:
        if not query.tags:
            return catalog
        with_tags = self._node.cluster.state.tag_keys.with_tags
        return {
            pattern: [KnownSeries(with_tags(each.schema), each.group) for each in found]
            for pattern, found in catalog.items()
        }

    async def _bound_to_runs(
        self, binder: Binder, finder: RunFinder, may_read: MayRead, require: Require
    ) -> BoundQuery:
        """Bind a SELECT LAST of very many series to only the first series of each pattern.

        The other series are found while the rows are read.
        """
        sample: dict[str, Sequence[KnownSeries]] = {}
        sources: list[Iterable[SeriesRun]] = []
        for pattern in binder.patterns:
            runs = await finder.runs(pattern, may_read)
            first = next(runs, None)
            if first is None:
                sample[pattern] = ()
            else:
                sample[pattern] = SeriesRun(first.devices[:1], first.measurements[:1], first.group).series
                sources.append(itertools.chain([first], runs))
        bound = _bind(binder, sample, may_read, require, self._context.spare_bytes)

        def permitted(batch: Sequence[SeriesRun]) -> Sequence[SeriesRun]:
            require(path for run in batch for path in run.paths)
            return batch

        every = sources[0] if len(sources) == 1 else without_repeats(itertools.chain.from_iterable(sources))
        return replace(bound, runs=map(permitted, in_batches(every))) if sources else bound

    async def explain(self, bound: BoundQuery, *, is_verbose: bool) -> Answer:
        """Describe what the query would read, and on which nodes."""
        return await explain(bound, Sources(self._catalog.finder), is_verbose=is_verbose)

    def finder_for(self, bound: BoundQuery) -> RouteFinder:
        """Return a finder whose scans fail if they would miss a series of the query, because it no longer exists."""
        return expecting(self._catalog.finder, bound.measurements_by_device)

    def answer(self, bound: BoundQuery) -> Answer:
        """Plan the query and return its result. No points are read until a client asks for pages."""
        query = bound.query
        if not bound.scopes:
            return Answer(bound.columns, "QUERY", (Pages(in_memory(empty_rows(()), ())),))
        plan = _Plan(bound, Sources(self.finder_for(bound)))
        if query.last:
            return Answer(bound.columns, "LAST", (Pages(plan.last_points()),))
        pages = tuple(map(Pages, [plan.rows()] if query.aligned else plan.columns_apart()))
        operation = _operation_of(bound)
        return Answer(bound.columns, operation, pages, operation != "AGGREGATION", query.aligned)


def _operation_of(bound: BoundQuery) -> str:
    """Return the kind of a query, by the name that is reported to clients."""
    if bound.query.grouping is not None:
        return "GROUPBY"
    if bound.scopes[0].aggregates:
        return "AGGREGATION"
    return "FILL" if bound.query.fill_at else "QUERY"


def _bind(binder: Binder, catalog: Catalog, may_read: MayRead, require: Require, spare_bytes: int) -> BoundQuery:
    """Bind a query to the series that the user may see.

    If the query fails or finds nothing, `require` first gets its patterns that lie where the user sees nothing. So the
    error names the missing privilege instead of a missing series. It does not reveal whether such series exist.
    """

    def require_hidden_patterns() -> None:
        if may_read is not None:
            require(pattern for pattern, found in catalog.items() if not found and not may_read(_fixed_part(pattern)))

    try:
        bound = binder.bind(catalog, spare_bytes)
    except ExpressionRefused:
        require_hidden_patterns()
        raise
    if not any(catalog.values()):
        require_hidden_patterns()
    return bound


def _fixed_part(pattern: str) -> str:
    """Return the path before the first wildcard of a pattern. All matches lie at or below it."""
    return ".".join(itertools.takewhile(lambda node: not is_wildcard(node), nodes_of(pattern)))


def _readable(catalog: Catalog, may_read: MayRead) -> Catalog:
    if may_read is None:
        return catalog
    return {name: [each for each in found if may_read(each.path)] for name, found in catalog.items()}


class _Plan:
    """The operators of one query. No series is opened before its rows are needed.

    A scope is an independently computed part of the query, such as one device. Its rows have its labels (such as the
    device name), its selected outputs, and then the expressions of ORDER BY, which only sorts need.
    """

    def __init__(self, bound: BoundQuery, sources: Sources) -> None:
        self._bound = bound
        self._query = query = bound.query
        self._context = sources.context
        self._sources = sources
        self._aggregates = AggregatePlanner(bound, sources)
        self._needed_rows = None if query.limit is None or query.fill else query.offset + query.limit
        """How many of the first rows the result needs. None means all rows, which FILL may need."""

    def last_points(self) -> RowStream:
        """Return the rows of a SELECT LAST, after ORDER BY and LIMIT."""
        query = self._query
        stream = Computed((DataType.TEXT,) * 3, self._last_point_steps())
        keys: list[SortColumn] = []
        for key in query.order:
            name = str(key.by) if isinstance(key.by, SortBy) else text_of(key.by)
            if name.lower() not in _LAST_PLACES:
                raise ExpressionRefused(f"SELECT LAST can be sorted by {', '.join(_LAST_PLACES)}, not by {name[:60]}")
            keys.append(SortColumn(_LAST_PLACES[name.lower()], key.descending))
        return self._limited(materialize(stream, self._context, keys, self._needed_rows) if keys else stream)

    def _last_point_steps(self) -> Iterable[Step]:
        bound, sources = self._bound, self._sources
        (scope,) = bound.scopes
        condition = all_of(bound.times, scope.pushed[0])
        batches: Iterable[LastSeries] = [scope.last_series] if scope.series else []
        if bound.runs is not None:
            batches = (LastSeries.of(runs, scope.rules, scope.aliases) for runs in bound.runs)
        return (step for series in batches for step in last_point_steps(sources, series, condition))

    def columns_apart(self) -> list[RowStream]:
        """Return an independent stream for each column, for DISABLE ALIGN."""
        self._sources.stream_count = len(self._bound.scopes)
        streams = []
        for column, scope in zip(self._bound.distinct, self._bound.scopes, strict=True):
            alone = BoundQuery(self._query, (column,), (column,), (scope,), self._bound.times)
            streams.append(_Plan(alone, self._sources).rows())
        return streams

    def rows(self) -> RowStream:
        """Return the rows of all scopes, after FILL, ORDER BY and LIMIT."""
        scopes = self._bound.scopes
        shown = tuple([column.data_type for column in self._bound.distinct])
        types = shown + tuple([_type_of_key(scopes, place) for place in range(len(scopes[0].keys))])
        order = RowOrder.of(self._bound, len(shown))
        chain = ResultChain(self._bound, order, types, self._context, self._needed_rows)
        devices = device_scopes(self._sources.finder, self._bound, order.scopes)
        if devices is not None and self._needs_only_edge(order):
            stream: RowStream = Computed(types, [partial(self._rows_at_edge, devices, chain)])
        else:
            stream = self._ordered_rows(devices, chain)
        if len(types) > len(shown):
            stream = Mapped(stream, shown, lambda rows: rows.select(range(len(shown))))
        return stream if devices is None and self._limit_chooses_windows(order) else self._limited(stream)

    def _ordered_rows(self, devices: DeviceScopes | None, chain: ResultChain) -> RowStream:
        if devices is None:
            streams = self._scope_streams(chain)
        else:
            needed_rows = None if chain.order.across_scopes else self._needed_rows
            streams = self._batches(devices, chain).streams(partial(self._alone, chain), needed_rows)
        return chain.sorted(Concat(chain.types, streams), chain.order.across_scopes)

    def _limit_chooses_windows(self, order: RowOrder) -> bool:
        """Tell whether LIMIT and OFFSET can select windows before any point is read.

        That is possible if each window is a row, which it is even if it has no points.
        """
        calendar = self._aggregates.calendar
        if calendar is None or calendar.may_skip_windows or order.needs_sort or self._query.fill or self._query.having:
            return False
        return not any(scope.needs_all_rows for scope in order.scopes)

    def _limited(self, stream: RowStream) -> RowStream:
        query = self._query
        return Limit(stream, query.offset, query.limit) if query.offset or query.limit is not None else stream

    # ---- batches of devices

    def _batches(self, devices: DeviceScopes, chain: ResultChain) -> DeviceBatches:
        return DeviceBatches(self._sources.finder, self._bound, devices, self._aggregates, chain)

    def _needs_only_edge(self, order: RowOrder) -> bool:
        """Tell whether LIMIT takes the newest or oldest rows of all devices, and these depend on no other rows."""
        if not self._needed_rows or not order.across_scopes or order.across_scopes[0].place is not None:
            return False
        return not any(
            scope.aggregates or scope.needs_all_rows or needs_all_rows(scope.where) for scope in order.scopes
        )

    async def _rows_at_edge(self, devices: DeviceScopes, chain: ResultChain) -> Rows:
        """Compute the query for only the time range of the newest or oldest stored rows.

        The range is widened if it gives too few rows.
        """
        assert self._needed_rows, "there is a limit"
        batches, is_newest = self._batches(devices, chain), chain.order.across_scopes[0].descending
        count = self._needed_rows
        while count <= SCAN_MAX_LIMIT:
            edge = await batches.edge_time(RowLimit(count, is_newest=is_newest))
            if edge is None:
                break
            span = (edge, GREATEST_TIME) if is_newest else (LEAST_TIME, edge)
            narrow = _Plan(replace(self._bound, times=time_range(*span, self._bound.times)), self._sources)
            rows = await all_rows(narrow._ordered_rows(devices, chain))
            if len(rows) >= self._needed_rows:
                return rows
            count = _MORE_ROWS * max(count, len(devices.devices))
        return await all_rows(self._ordered_rows(devices, chain))

    # ---- scopes

    def _scope_streams(self, chain: ResultChain) -> Iterator[RowStream]:
        """Yield a stream of rows for each scope, such as a device.

        FILL is applied to each scope separately, so a scope never gets a value from another one.
        """
        query, scopes = self._query, chain.order.scopes
        if not scopes[0].aggregates:
            yield from map(partial(self._alone, chain), scopes)
            return
        offset, limit = (query.offset, query.limit) if self._limit_chooses_windows(chain.order) else (0, None)
        yield from itertools.starmap(chain.result, self._aggregates.streams(scopes, offset, limit))

    def _alone(self, chain: ResultChain, scope: Scope) -> RowStream:
        """Return all result rows of one scope, such as a device that is too large for a batch."""
        if scope.aggregates:
            return chain.result(scope, self._aggregates.of_scope(scope))
        if chain.order.within_scope == [NEWEST_FIRST] and self._can_read_backwards(scope):
            return self._filled_backwards(chain, scope, self._backwards(chain, scope))
        limit = None if chain.order.within_scope else self._needed_rows
        stream = chain.result(scope, self._rows_of(scope, self._bound.times, limit))
        return stream if limit is None or not scope.labels else Limit(stream, 0, limit)

    def _rows_of(self, scope: Scope, times: Predicate | None, limit: int | None = None) -> RowStream:
        """Return the rows that meet WHERE and `times` in a scope without aggregates, in order of time."""
        if self._query.fill_at is not None:
            row = partial(filled_row, scope.series, self._query.fill_at, self._sources)
            return Computed(tuple([each.data_type for each in scope.series]), [row])
        stream = filtered_rows(scope, times, self._sources, limit)
        return Limit(stream, 0, limit) if scope.needs_all_rows and scope.scanned is not None else stream

    # ---- ORDER BY TIME DESC

    def _can_read_backwards(self, scope: Scope) -> bool:
        """Tell whether the raw rows of a scope should be read backwards instead of being sorted.

        For several devices, that saves time only if LIMIT needs just the first rows, and only without a condition on
        values, which could need many reads for each device.
        """
        if self._query.fill_at or scope.needs_all_rows or needs_all_rows(scope.where):
            return False
        fill = self._query.fill
        if fill is not None and fill.method is FillMethod.PREVIOUS and self._query.limit is None:
            return False
        return not scope.labels or (self._needed_rows is not None and scope.where is None)

    def _filled_backwards(self, chain: ResultChain, scope: Scope, stream: RowStream) -> RowStream:
        """Apply FILL to rows that come newest first."""
        query = self._query
        if query.fill is None or query.fill.method is not FillMethod.PREVIOUS:
            return chain.filled(scope, stream)
        assert query.limit is not None, "only a query with a limit is read backwards"
        # A column without a series would make the search for its previous value read all rows.
        places = [place for place, output in enumerate(scope.outputs, len(scope.labels)) if output is not None]
        step = partial(fill_newest, stream, query.offset + query.limit, places, query.fill.within, self._context)
        return Computed(stream.data_types, [step], stream.close)

    def _backwards(self, chain: ResultChain, scope: Scope) -> RowStream:
        def between(first: int, last: int) -> RowStream:
            return chain.outputs(scope, self._rows_of(scope, time_range(first, last, self._bound.times)))

        newest = partial(newest_span, self._sources.finder, scope.series, all_of(self._bound.times, scope.pushed[0]))
        scan = ReverseScan(chain.types, between, newest, self._context, self._needed_rows, self._sources.stream_count)
        return Limit(scan, 0, self._needed_rows)


def _type_of_key(scopes: Sequence[Scope], place: int) -> DataType:
    """Return the type of a sort key. If the devices have different numeric types, return their common type."""
    kinds = {kind_of(key, scope.kinds) for scope in scopes if (key := scope.keys[place]) is not None}
    types = {stored_as(kind) for kind in kinds if kind is not None}
    if (common := common_type(types)) is not None:
        return common
    if len(types) > 1:
        raise ExpressionRefused(
            f"a key of ORDER BY is {' and '.join(sorted(each.name for each in types))} in the devices"
        )
    return next(iter(types), DataType.TEXT)
