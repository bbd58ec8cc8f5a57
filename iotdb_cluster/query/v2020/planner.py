"""Plans a SELECT of 2020: from the statement to a stream of rows."""

from iotdb_cluster.query.aggregate.aggregate_plan import aggregate_plan
from iotdb_cluster.query.aggregate.aggregate_scan import AggregateScan
from iotdb_cluster.query.aggregate.fill_at_time import FillAtTime
from iotdb_cluster.query.aggregate.select_last import COLUMNS, last_point_rows
from iotdb_cluster.query.answer import Answer
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.operators.fill import FillGaps
from iotdb_cluster.query.operators.streams import Concat, Limit, Pages, Project, RowStream
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.query.scan.row_scan import RowScan
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.query.selection import Selection
from iotdb_cluster.query.v2020.binder import BoundSelect, bind, condition_patterns, devices_of, selected_patterns
from iotdb_cluster.query.v2020.concat_devices import ConcatDevices
from iotdb_cluster.query.v2020.point_lookup import PointLookup
from iotdb_cluster.sql.calendar import regular_runs
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.sql.statements import Select, Windows


class SelectPlanner:
    """Plans one SELECT."""

    def __init__(self, node: NodeParts, context: QueryContext) -> None:
        self._node = node
        self._context = context
        self._catalog = CatalogReader(node, context)
        self.members = self._catalog.members
        self._sources = Sources(node, context, self.members)
        self._scan = RowScan(node, context, self._sources)
        self._aggregates = AggregateScan(node, context, self._sources, self._scan)
        self._lookup = PointLookup(node, context, self._sources)

    async def bound(self, select: Select) -> BoundSelect:
        """Find the series of the statement and bind it to them. Raises 401 if a path matches none."""
        patterns = selected_patterns(select)
        if not select.by_device:
            catalog = await self._catalog.find([*patterns, *condition_patterns(select, select.prefixes)])
            return bind(select, catalog, self._context.zone, self._context.precision)
        catalog = await self._catalog.find(patterns)
        compared = await self._catalog.find(condition_patterns(select, devices_of(select, catalog)))
        return bind(select, {**catalog, **compared}, self._context.zone, self._context.precision)

    def answer(self, bound: BoundSelect) -> Answer:
        """Plan the query. Points are read when a client asks for pages."""
        select = bound.select
        try:
            if not select.aligned:
                pages = tuple(
                    [
                        Pages(Limit(stream, select.offset, select.limit))
                        for selection in bound.selections
                        for stream in self._unaligned(select, selection)
                    ]
                )
                return Answer(bound.columns, "QUERY", pages, aligned=False, sources=self._sources)
            stream: RowStream
            if select.by_device:
                stream = ConcatDevices(bound, lambda selection: self._rows(select, selection))
            elif select.last:
                stream = last_point_rows(bound.selections[0], self._aggregates, path_text)
            else:
                stream = self._rows(select, bound.selections[0])
            is_cut = select.windows is not None and select.gap_fill is None
            if not is_cut and (select.offset or select.limit is not None):
                stream = Limit(stream, select.offset, select.limit)
        except BaseException:
            self._sources.close()
            raise
        operation, has_time = _operation(select)
        columns = COLUMNS if select.last else bound.columns
        return Answer(columns, operation, (Pages(stream),), has_time=has_time, sources=self._sources)

    # -- the rows of one selection -----------------------------------------------------------------------------------

    def _rows(self, select: Select, selection: Selection) -> RowStream:
        if select.fill is not None:
            return FillAtTime(selection, select.fill, self._lookup)
        if select.windows is not None:
            rows = self._windows(select.windows, selection)
            return rows if select.gap_fill is None else FillGaps(rows, select.gap_fill, self._context)
        if select.has_functions:
            return self._aggregates.rows(selection, None)
        return self._plain(select, selection)

    def _plain(self, select: Select, selection: Selection) -> RowStream:
        wanted = list(dict.fromkeys(target.position for target in selection.targets))
        stream = self._scan.rows(selection, wanted, _row_limit(select))
        places = {position: place for place, position in enumerate(wanted)}
        positions = [places[target.position] for target in selection.targets]
        return stream if positions == list(range(len(wanted))) else Project(stream, None, positions)

    def _unaligned(self, select: Select, selection: Selection) -> list[RowStream]:
        """DISABLE ALIGN: an independent stream for each distinct column."""
        limit = _row_limit(select)
        return [self._scan.rows(selection, [target.position], limit) for target in selection.targets]

    def _windows(self, windows: Windows, selection: Selection) -> RowStream:
        """A row for each window. Windows of days or months can differ in length: each run of equal ones is a stream."""
        types = aggregate_plan(selection).data_types
        runs = regular_runs(windows, self._context.zone, selection.windows, self._context.precision)
        return Concat(types, (self._aggregates.rows(selection, run) for run in runs))


def _row_limit(select: Select) -> int | None:
    """How many rows the answer can need at most, from any of its streams. None means no limit."""
    return None if select.limit is None else select.offset + select.limit


def _operation(select: Select) -> tuple[str, bool]:
    """The operation type that clients expect, and whether the rows have a time."""
    if select.last:
        return "LAST", True
    if select.fill is not None:
        return "FILL", True
    if select.windows is not None:
        return "GROUPBY", True
    if select.has_functions:
        return "AGGREGATION", False
    return "QUERY", True
