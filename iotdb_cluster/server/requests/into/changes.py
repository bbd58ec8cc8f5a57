"""Executes EXPLAIN CHANGES: compares the rows of a SELECT INTO with the series it would write, and writes nothing."""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import closing

from iotdb_cluster.columns.comparison import PointComparison, compare_series
from iotdb_cluster.columns.frames import Points
from iotdb_cluster.columns.point_groups import counts_by_series
from iotdb_cluster.server.query.answer import Answer, Cell, table_answer
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.plan.binder import Binder, StatementCache
from iotdb_cluster.server.query.plan.planner import QueryPlanner
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.into.copied_points import CopiedPoints, scanned_rows
from iotdb_cluster.server.requests.into.select_into import (
    PAGE_BYTES,
    PAGE_ROWS,
    checked_targets,
    pieces_of,
    stored_rows,
)
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.server.requests.permissions import READ_TIMESERIES, Permissions
from iotdb_cluster.sql.expressions import Call, Constant, Path, Time, paths_in
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.sql.tree import Item, Query
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.patterns import ANY_NODES
from iotdb_cluster.types.schema import DataType

_COLUMNS = [
    ("TargetTimeseries", DataType.TEXT),
    ("Points", DataType.INT64),
    ("Missing", DataType.INT64),
    ("Different", DataType.INT64),
]


class IntoChanges:
    """Executes one EXPLAIN CHANGES of a SELECT INTO: counts the points that the targets lack or have with other values.

    The targets are the series after INTO. Only one page of the query's rows and one page of the targets' stored rows
    are in memory at a time.
    """

    def __init__(self, planner: QueryPlanner, context: QueryContext, permissions: Permissions) -> None:
        self._context = context
        self._permissions = permissions
        self._planner = planner
        self._readable: dict[Copy, KnownSeries] = {}
        self._points = Counter[tuple[str, str]]()
        """The points of the query, by the device and measurement of their target. So are the next two counts."""
        self._present = Counter[tuple[str, str]]()
        self._different = Counter[tuple[str, str]]()

    async def answer(self, bound: BoundQuery) -> Answer:
        """Compare the query's rows with its targets, and return a row of counts for each target.

        A target that the user may not read is not compared.
        """
        targets = await checked_targets(self._planner.catalog, bound, self._permissions)
        self._readable = {copy: series for copy, series in targets.items() if series and self._may_read(series)}
        if (points := CopiedPoints.of(bound, list(targets))) is not None:
            await self._count_copied(points, self._planner.finder_for(bound))
        else:
            with closing(self._planner.answer(bound)) as source:
                while len(rows := await source.pages[0].page(PAGE_ROWS, PAGE_BYTES)):
                    self._context.check()
                    await self._count(stored_rows(rows, source), list(targets))
                    self._context.begin_call()
        return table_answer(_COLUMNS, [self._row_of(copy, series) for copy, series in targets.items()])

    def _may_read(self, series: KnownSeries) -> bool:
        return self._permissions.is_unlimited or self._permissions.on_paths(READ_TIMESERIES)(series.path)

    def _row_of(self, copy: Copy, series: KnownSeries | None) -> tuple[Cell, ...]:
        path = current_path_text(copy.path)
        key = copy.device, copy.measurement
        points = self._points[key]
        if series is not None and copy not in self._readable:
            return path, points, None, None
        return path, points, points - self._present[key], self._different[key]

    async def _count_copied(self, points: CopiedPoints, finder: RouteFinder) -> None:
        """Compare the points of a plain copy with a scan of each target device over the same time range."""
        readable: dict[str, set[str]] = {}
        for copy in self._readable:
            readable.setdefault(copy.device, set()).add(copy.measurement)
        async for page in points.pages(finder):
            for rows in page:
                counts = counts_by_series(rows)
                self._points.update(counts)
                if names := readable.get(rows.devices[0]):
                    first, last = rows.times.item(0), rows.times.item(-1)
                    scan = DeviceScan(
                        rows.devices, frozenset(names), first, last, RowChoice.WITH_VALUES, takes_sparse_pages=True
                    )
                    comparison = PointComparison(rows)
                    async for stored in scanned_rows(finder, scan):
                        comparison.add(stored)
                    self._present.update(counts - counts_by_series(comparison.missing))
                    self._different.update(counts_by_series(comparison.different))
            self._context.begin_call()

    async def _count(self, rows: Rows, copies: Sequence[Copy]) -> None:
        by_device: dict[str, dict[Copy, Points]] = {}
        for copy, times, column in pieces_of(rows, copies):
            points = column.present(times)
            self._points[copy.device, copy.measurement] += len(points)
            if len(points) and copy in self._readable:
                by_device.setdefault(copy.device, {})[copy] = points
        for new_points in by_device.values():
            await self._compare(new_points)

    async def _compare(self, new_points: Mapping[Copy, Points]) -> None:
        first = min(int(points.times.min()) for points in new_points.values())
        last = max(int(points.times.max()) for points in new_points.values())
        series = {self._readable[copy].path: self._readable[copy] for copy in new_points}
        bound = _select(list(series.values()), first, last)
        places = {paths_in(output)[0]: place for place, output in enumerate(bound.scopes[0].outputs)}
        # Only the pages are closed here. To close their answer would also end the source's readers on other nodes.
        with closing(self._planner.answer(bound).pages[0]) as pages:
            while len(rows := await pages.page(PAGE_ROWS, PAGE_BYTES)):
                for copy, points in new_points.items():
                    column = rows.columns[places[self._readable[copy].path]]
                    is_stored, is_same = compare_series(points, column.present(rows.times))
                    self._present[copy.device, copy.measurement] += int(is_stored.sum())
                    self._different[copy.device, copy.measurement] += int((is_stored & ~is_same).sum())


def _select(series: Sequence[KnownSeries], first: int, last: int) -> BoundQuery:
    bounds = tuple(Call(sign, (Time(), Constant(time, str(time)))) for sign, time in ((">=", first), ("<=", last)))
    binder = Binder(Query((Item(Path(ANY_NODES)),), (ROOT,), Call("and", bounds)), CURRENT, StatementCache())
    return binder.bind(dict.fromkeys(binder.patterns, series))
