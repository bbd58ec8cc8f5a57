"""Aggregates series on another node, with one call for each data group."""

from collections.abc import Mapping
from dataclasses import dataclass

import structlog

from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.server.query.aggregate.aggregators import Aggregator
from iotdb_cluster.server.query.functions.partial_aggregates import SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.remote.aggregate_bytes import MAX_CELLS, decode_aggregates
from iotdb_cluster.server.query.remote.calls import WindowsOfSeries, WindowsRequest
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.types.identity import GroupId

log = structlog.get_logger()


@dataclass(eq=False)
class RemoteAggregator:
    """Aggregates the series of one data group on another node.

    One member computes all windows in one answer. If the windows are too many for one answer, or if the call fails,
    `by_points` reads the points from the other node and aggregates them here. `series` are given by position.
    """

    _sources: Sources
    _group: GroupId
    _windows: Windows | None
    _series: Mapping[int, WindowsOfSeries]
    _by_points: Aggregator
    _has_failed: bool = False

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """The partial aggregates by position of the series. Raises if the fallback fails, too."""
        count = Grid.of(self._windows).count
        if grid.count == count and count * len(self._series) <= MAX_CELLS and not self._has_failed:
            try:
                return await self._aggregate_there(grid)
            except RequestError as error:
                # Do not start the fallback if the query has ended or has no time left.
                self._sources.context.check()
                log.info("aggregates_fall_back_to_points", group=self._group, why=error.message)
                self._has_failed = True
        return await self._by_points.aggregate(grid)

    def close(self) -> None:
        """Close the fallback."""
        self._by_points.close()

    async def _aggregate_there(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        node, context = self._sources.node, self._sources.context
        request = WindowsRequest(self._group, context.consistency, 0, [*self._series.values()], grid.windows)
        _, answer = await node.ask_remote_member(node.calls.windows, request, context)
        if len(answer) != len(self._series):
            raise MalformedInput(f"the other node aggregated {len(answer)} series instead of {len(self._series)}")
        return {
            position: SeriesAggregates(decode_aggregates(data, one.data_type, grid, one.functions))
            for (position, one), data in zip(self._series.items(), answer, strict=True)
        }
