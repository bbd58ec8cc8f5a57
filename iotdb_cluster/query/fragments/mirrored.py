"""Reads for the mirrored calls. Their callers look for a database in the group of its name, even if it is spread."""

from collections.abc import Sequence
from itertools import count

from iotdb_cluster.columns.filters import check_filter, fulfilled
from iotdb_cluster.columns.frames import Points
from iotdb_cluster.columns.values import Times, Values
from iotdb_cluster.errors import RequestError, UnknownGroup
from iotdb_cluster.pending import drive
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.fragments.series_checks import SeriesChecks
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.operators.streams import Pages, in_memory
from iotdb_cluster.query.predicates import time_range
from iotdb_cluster.query.rows import empty_rows
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.query.scan.row_scan import scan_rows
from iotdb_cluster.query.scan.slot_checks import storage_groups_met
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import Pattern, nodes_of
from iotdb_cluster.types.schema import DataType, TimeseriesSchema


class ScannedPoints:
    """The points of a series that fulfil a filter, from any data group."""

    def __init__(self, sources: Sources, pages: Pages, condition: Filter | None) -> None:
        self._sources = sources
        self._pages = pages
        self._condition = condition

    def next_batch(self, max_rows: int) -> tuple[Times, Values]:
        """The next points; none at the end. An error may have lost points, so all later calls fail, too."""
        context, pages = self._sources.context, self._pages
        context.begin_call()
        context.check()
        try:
            while True:
                rows = drive(pages.page(max_rows, self._sources.node.page_max_bytes), context.clock)
                if self._condition is not None and len(rows):
                    points = Points(rows.times, rows.columns[0].values)
                    rows = rows.where(fulfilled(self._condition, points, pages.data_types[0]))
                if len(rows) or pages.is_at_end:
                    return rows.times, rows.columns[0].values
        except RequestError as error:
            context.end(error.message)
            raise

    def close(self) -> None:
        self._pages.close()
        self._sources.close()


class MirroredReads:
    """Finds and reads series as a query does."""

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._query_ids = count(-1, -1)
        """The queries of clients have positive ones."""

    async def series_of(self, group: GroupId, path: str) -> Sequence[TimeseriesSchema]:
        """The sorted matches in the databases whose names belong to a group, or in the spread one that has the path.

        Raises `UnknownGroup` if the path lies in a database of another group, and that may be due to a move.
        """
        cluster, context, pattern = self._node.cluster, self._context(), Pattern.parse(path)

        def is_own(database: str) -> bool:
            return cluster.group_of_storage_group(database) == group or cluster.is_spread(path)

        if not ((database := cluster.state.storage_group_of(path)) and is_own(database)):
            await cluster.catch_up(context.deadline)
        own = list(filter(is_own, storage_groups_met(cluster.state, pattern)))
        if not own and cluster.state.storage_group_of(path) and cluster.state.moves.newest:
            raise UnknownGroup(f"{path} is not held by the data group of header {group}")
        patterns = [".".join((each, *pattern.nodes[len(nodes_of(each)) :])) for each in own]
        catalog = await CatalogReader(self._node, context).find(patterns)
        found = [each.schema for series in catalog.values() for each in series if pattern.matches(each.path)]
        return sorted(found, key=lambda schema: schema.path)

    async def open(
        self, path: str, data_type: DataType, times: tuple[int, int], condition: Filter | None = None
    ) -> ScannedPoints:
        """Open a series between two times. One that does not exist has no points."""
        context = self._context()

        async def attempt() -> ScannedPoints:
            finder = CatalogReader(self._node, context)
            series = (await finder.spread_series([path])).get(path, ())
            SeriesChecks.check_type(series[0].schema if series else None, data_type)
            if condition is not None:
                check_filter(condition, data_type if series else None)
            sources, nothing = Sources(self._node, context, finder.members), empty_rows((data_type,))
            rows = scan_rows(sources, series, time_range(*times), [0]) if series else in_memory(nothing, (data_type,))
            pages = Pages(rows)
            await pages.read_ahead_to_end()
            return ScannedPoints(sources, pages, condition)

        return await self._node.reach.until_open(attempt, context.deadline)

    def _context(self) -> QueryContext:
        return QueryContext(next(self._query_ids), self._node.context.clock, self._node.context.settings, None)
