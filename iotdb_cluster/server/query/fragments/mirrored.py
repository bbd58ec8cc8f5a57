"""Reads series for the *mirrored* calls, which are the node-to-node calls of IoTDB 0.10's cluster interface.

Their callers look for a database in the data group that its name hashes to, even if the database is spread (sharded)
over several groups.
"""

from collections.abc import Sequence
from functools import partial

from iotdb_cluster.cluster.datagroup.readers import RemoteReader
from iotdb_cluster.columns.filters import check_filter, fulfilled, time_bounds
from iotdb_cluster.columns.frames import Column, Points
from iotdb_cluster.columns.listed_series import measurements_of_paths
from iotdb_cluster.errors import WrongGroup
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.fragments.open_rows import OpenRows
from iotdb_cluster.server.query.fragments.series_checks import check_type
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.operators.streams import Computed, Mapped, RowStream
from iotdb_cluster.server.query.predicates import time_range
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.scan.row_scan import scan_rows
from iotdb_cluster.server.query.scan.series_check import expecting
from iotdb_cluster.server.query.scan.slot_checks import databases_met
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.storage.timeseries.read.series_scan import SeriesScan
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.identity import GroupId, NodeId
from iotdb_cluster.types.paths import nodes_of
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.schema import DataType, TimeseriesSchema


class OpenSeries(RemoteReader):
    """A series that a caller has asked for, either to read its points or to look up values by timestamp.

    For look-ups, this object is the open reader, and the series is read anew for each timestamp.
    """

    opened_by = "querySingleSeriesByTimestamp"

    def __init__(self, group: GroupId, requester: NodeId, query_id: int, path: str, data_type: DataType) -> None:
        super().__init__(group, requester, query_id)
        self.path = path
        self.data_type = data_type


class OpenPoints(OpenRows):
    opened_by = "querySingleSeries"


class MirroredReads:
    """Finds and reads series for the node-to-node calls of IoTDB 0.10, in the same way as a query does."""

    def __init__(self, node: NodeParts) -> None:
        self._node = node

    async def series_of(self, group: GroupId, path: str) -> Sequence[TimeseriesSchema]:
        """Return the series that match `path`, sorted by path.

        The search covers the databases whose names hash to `group`, or the spread (sharded) database that contains the
        path.

        Raises `WrongGroup` if the path lies in a database of another group, and a move of data between groups may be
        the reason.
        """
        cluster, context, pattern = self._node.cluster, self._context(), Pattern.parse(path)

        def is_own(database: str) -> bool:
            return cluster.group_of_database(database) == group or cluster.is_spread(path)

        if not ((database := cluster.state.database_of(path)) and is_own(database)):
            await cluster.catch_up(context.deadline)
        own = list(filter(is_own, databases_met(cluster.state, pattern)))
        if not own and cluster.state.database_of(path) and cluster.state.moves.newest:
            raise WrongGroup(f"{path} is not held by the data group of header {group}")
        patterns = [".".join((each, *pattern.nodes[len(nodes_of(each)) :])) for each in own]
        catalog = await CatalogReader(self._node, context).find(patterns)
        found = [each.schema for series in catalog.values() for each in series if pattern.matches(each.path)]
        return sorted(found, key=lambda schema: schema.path)

    def local_points(self, asked: OpenSeries, scan: SeriesScan) -> OpenPoints:
        """Wrap the scan of a local series as `OpenPoints`, which then owns the scan."""

        async def next_rows() -> Rows:
            times, values = scan.next_batch(self._node.context.settings.fetch_size)
            return Rows(times, (Column(values),))

        steps = (next_rows for _ in iter(lambda: scan.has_more, False))
        return _open_points(asked, Computed((asked.data_type,), steps, scan.close), self._context())

    async def spread_points(self, asked: OpenSeries, condition: Filter | None) -> OpenPoints:
        """Open the points of a series whose database is sharded over several data groups.

        A series that does not exist has no points.
        """
        context, types = self._context(), (asked.data_type,)

        def matching(rows: Rows) -> Rows:
            points = Points(rows.times, rows.columns[0].values)
            return rows if condition is None else rows.where(fulfilled(condition, points, asked.data_type))

        async def attempt() -> OpenPoints:
            finder = CatalogReader(self._node, context)
            series = (await finder.spread_series([asked.path])).get(asked.path, ())
            check_type(series[0].schema if series else None, asked.data_type)
            if condition is not None:
                check_filter(condition, asked.data_type if series else None)
            sources = Sources(expecting(finder.finder, partial(measurements_of_paths, [asked.path])))
            times = time_range(*time_bounds(condition))
            rows = scan_rows(sources, series, times, [0]) if series else Computed(types, ())
            found = _open_points(asked, Mapped(rows, types, matching), context)
            try:
                await found.pages.read_ahead_to_end()
            except BaseException:
                found.close()
                raise
            return found

        return await self._node.group_client.retry_while_moving(attempt, context.deadline)

    def _context(self) -> QueryContext:
        node = self._node.context
        return QueryContext(0, node.clock, node.settings, None, others=node.large_queries)


def _open_points(asked: OpenSeries, stream: RowStream, context: QueryContext) -> OpenPoints:
    return OpenPoints(asked.group, asked.requester, asked.query_id, context, stream, None)
