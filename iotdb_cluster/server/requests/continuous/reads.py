"""Reads the source points and stored results that one run of a continuous query needs.

A run is one computation of some consecutive windows. It resolves its patterns to series once, and passes lists of these
series to all later reads.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.columns.frames import Points
from iotdb_cluster.columns.values import Times, text_bytes_of
from iotdb_cluster.server.query.aggregate.weighted import WeightedCall
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.functions.sql_types import SqlType
from iotdb_cluster.server.query.functions.weighted import Formula, Weighted, with_path
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.plan.binder import Binder, StatementCache
from iotdb_cluster.server.query.plan.planner import QueryPlanner
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.query.selection import Catalog, KnownSeries
from iotdb_cluster.server.requests.continuous.parts import PART_SERIES, RULES, kind_of_series
from iotdb_cluster.server.requests.into.select_into import PAGE_BYTES, PAGE_ROWS, TargetValues, pieces_of
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.sql.continuous import CreateContinuousQuery
from iotdb_cluster.sql.expressions import Call, Constant, Expression, Path, Time, paths_in
from iotdb_cluster.sql.tree import Item, Query, TimeGroups
from iotdb_cluster.types.devices import Aggregation, DeviceScan, Partial, PartialFunction, RowChoice
from iotdb_cluster.types.paths import ROOT, WILDCARD, split_series
from iotdb_cluster.types.patterns import ANY_NODES, BELOW

_FIRST_SERIES = 64
"""The number of series with which the search for the earliest point begins."""
_FIRST_ROW = Partial(PartialFunction.MIN_TIME)


class WindowReader:
    def __init__(self, node: NodeParts, context: QueryContext, statement: CreateContinuousQuery) -> None:
        self.context = context
        self.assumptions = context.assumptions
        self._planner = QueryPlanner(node, context, RULES)
        self._statements = StatementCache()
        """The run's own statement cache.

        A run binds its query once for each batch of series. In the node's cache, these variants would displace the
        clients' statements.
        """
        self._page_bytes = min(PAGE_BYTES, node.result_page_bytes)
        self._schedule = statement.schedule
        self._grouping = statement.query.grouping

    async def catalog(self, patterns: Sequence[str]) -> Catalog:
        self.context.begin_call()
        return await self._planner.catalog.matching(list(dict.fromkeys(patterns)), RULES)

    def bind(self, query: Query, catalog: Catalog, windows: range) -> BoundQuery:
        """Limit a query to some time windows, and resolve its paths against the series in `catalog`."""
        groups = self._schedule.groups_of(windows)
        if isinstance(query.grouping, TimeGroups):
            query = replace(query, grouping=groups)
        else:
            query = _between(query, groups.start, groups.end)
        return Binder(query, RULES, self._statements).bind(catalog)

    async def pages(self, bound: BoundQuery) -> list[Rows]:
        self.context.begin_call()
        answer, pages, size_bytes = self._planner.answer(bound), [], 0
        try:
            while len(rows := await answer.pages[0].page(PAGE_ROWS, self._page_bytes)):
                pages.append(rows)
                size_bytes += rows.size_bytes
                self.context.track_memory(pages, size_bytes)
                results = rows.columns[len(bound.scopes[0].labels) :]
                self.context.count_strings(sum([text_bytes_of(column.values) for column in results]))
                self.context.begin_call()
        finally:
            self.context.track_memory(pages, 0)
            answer.close()
        return pages

    async def points(self, series: Sequence[KnownSeries], windows: range) -> dict[str, Points]:
        """The points of series in some windows, by path."""
        if self._grouping is not None:
            # Results have the times of their windows, so their rows are dense.
            return await self._read(Query((Item(Path(ANY_NODES)),), (ROOT,)), series, windows)
        by_kind: dict[SqlType, list[KnownSeries]] = {}
        for one in series:
            by_kind.setdefault(kind_of_series(one), []).append(one)
        found: dict[str, Points] = {}
        for same_kind in by_kind.values():
            found |= await self._read(
                Query((Item(Path(WILDCARD)),), (ROOT + BELOW,), by_device=True), same_kind, windows
            )
        return found

    async def times_with_points(self, series: Sequence[KnownSeries], windows: range, max_gap: int) -> dict[str, Times]:
        """Return the starts of the windows in which each series has points, or without GROUP BY, the points'
        timestamps.

        With a `max_gap`, the windows in which the value of an earlier point still holds count, too.
        """
        if self._grouping is None:
            return {path: points.times for path, points in (await self.points(series, windows)).items()}
        query = _time_with_value(f"{max_gap}{self.context.precision}") if max_gap else _of_all("count")
        counts = await self._read(replace(query, grouping=self._grouping), series, windows)
        return {path: points.times[points.values != 0] for path, points in counts.items()}

    async def first_times(
        self, series: Sequence[KnownSeries], start: int | None = None, end: int | None = None
    ) -> dict[str, int]:
        """The time of the first point from `start` and before `end`, for the series that have one."""
        return await self._times("min_time", series, start, end)

    async def first_row_time(self, series: Sequence[KnownSeries], start: int, end: int) -> int:
        """Return the time of the first row from `start` and before `end` in the devices of some series, or else `end`.

        None of the series has an earlier point in that range. The search has no cost for each series.
        """
        self.context.begin_call()
        devices = tuple(dict.fromkeys([split_series(one.path)[0] for one in series]))
        aggregation = Aggregation([0] * len(devices), (_FIRST_ROW,))
        scan = DeviceScan(devices, None, start, end - 1, RowChoice.ALL, aggregation=aggregation)
        cursor = DeviceCursor(self._planner.catalog.finder, scan)
        while cursor.has_more:
            _, page = await cursor.next_page()
            if len(page.times):
                end = min(end, int(page.columns[_FIRST_ROW.column].values.min()))
        return end

    async def earliest_time(self, series: Sequence[KnownSeries], start: int, end: int, enough: int) -> int:
        """Return the time of the first point of any series from `start` and before `end`, or `end` if there is none.

        The search stops at any point before `enough`. It asks for growing numbers of series, and each time only for
        points before the best so far, because finding the first point of every series costs far more.
        """
        done = 0
        while done < len(series) and end >= enough:
            some = series[done : done + min(PART_SERIES, max(_FIRST_SERIES, 4 * done))]
            end = min((await self.first_times(some, start, end)).values(), default=end)
            done += len(some)
        return end

    async def last_times(
        self, series: Sequence[KnownSeries], end: int | None = None, start: int | None = None
    ) -> dict[str, int]:
        return await self._times("max_time", series, start, end)

    async def first_readings(self, calls: Sequence[WeightedCall], start: int, end: int) -> list[int | None]:
        """Return the time of the first reading of each time-weighted aggregate call, or None if it has none.

        A reading is a point at which the call's argument is not null. Only times from `start` and before `end` count.
        """
        similar: dict[tuple[Formula, str], dict[str, KnownSeries]] = {}
        for series, formula in calls if start < end else ():
            name = WILDCARD if isinstance(formula.argument, Path) else split_series(series.path)[1]
            similar.setdefault((formula, name), {})[series.path] = series
        times: dict[tuple[Formula, str], int] = {}
        for (formula, name), by_path in similar.items():
            item = Item(Call("min_time", (with_path(formula.argument, Path(name)),), written="min_time"))
            query = _between(Query((item,), (ROOT + BELOW,), by_device=True), start, end)
            for path, points in (await self._read(query, list(by_path.values()), None)).items():
                times[formula, path] = int(points.values[0])
        return [times.get((formula, series.path)) for series, formula in calls]

    async def _times(
        self, function: str, series: Sequence[KnownSeries], start: int | None, end: int | None
    ) -> dict[str, int]:
        found = await self._read(_between(_of_all(function), start, end), series, None)
        return {path: int(points.values[0]) for path, points in found.items()}

    async def _read(self, query: Query, series: Sequence[KnownSeries], windows: range | None) -> dict[str, Points]:
        """Run a query that has one pattern as if the pattern matched exactly these series, and return the points by
        path.
        """
        (pattern,) = Binder(query, RULES, self._statements).patterns
        found: dict[str, Points] = {}
        for low in range(0, len(series), PART_SERIES):
            catalog = {pattern: series[low : low + PART_SERIES]}
            bound = (
                Binder(query, RULES, self._statements).bind(catalog)
                if windows is None
                else self.bind(query, catalog, windows)
            )
            columns = list(_columns_by_series(bound))
            found |= points_by_target(pieces_of(rows, columns) for rows in await self.pages(bound))
        return found


def points_by_target(pages: Iterable[Sequence[TargetValues]]) -> dict[str, Points]:
    """Join the values of some result pages into points, by the path of their output series.

    Series without values are left out.
    """
    parts: dict[str, list[Points]] = {}
    for page in pages:
        for copy, times, column in page:
            if len(points := column.present(times)):
                parts.setdefault(copy.path, []).append(points)
    return {path: _joined(some) for path, some in parts.items()}


def _joined(parts: Sequence[Points]) -> Points:
    if len(parts) == 1:
        return parts[0]
    return Points(np.concatenate([one.times for one in parts]), np.concatenate([one.values for one in parts]))


def _columns_by_series(bound: BoundQuery) -> Iterator[Copy]:
    """Yield a `Copy` for each result column that names the column's source series as its output series.

    So the code that sorts the results of SELECT INTO by output series sorts these results by source.
    """
    for scope in bound.scopes:
        row_label = scope.labels[0] if scope.labels else None
        for place, output in enumerate(scope.outputs, len(scope.labels)):
            if output is not None:
                yield Copy((), row_label, place, *split_series(paths_in(output)[0]))


def _of_all(function: str) -> Query:
    return Query((Item(Call(function, (Path(ANY_NODES),), written=function)),), (ROOT,))


def _time_with_value(max_gap: str) -> Query:
    """Build a query that gives, for series of any type, how long each series has a value.

    A value lasts until the next point, but at most for the duration `max_gap`.
    """
    has_value, options = Call("is not null", (Path(ANY_NODES),)), (("value", "true"), ("max_gap", max_gap))
    return Query((Item(Call(Weighted.TIME_IN_STATE, (has_value,), options, Weighted.TIME_IN_STATE)),), (ROOT,))


def _between(query: Query, start: int | None, end: int | None) -> Query:
    terms: list[Expression] = [
        Call(sign, (Time(), Constant(time, str(time))))
        for sign, time in ((">=", start), ("<", end))
        if time is not None
    ]
    if query.where is not None:
        terms.append(query.where)
    if not terms:
        return query
    return replace(query, where=terms[0] if len(terms) == 1 else Call("and", tuple(terms)))
