"""Aggregates series on another node, with one call for each data group."""

from collections.abc import Mapping

import structlog

from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.query.aggregate.aggregators import Aggregator
from iotdb_cluster.query.functions.partial_aggregates import SeriesAggregates
from iotdb_cluster.query.functions.windows import Grid, Windows
from iotdb_cluster.query.remote.aggregate_bytes import MAX_CELLS, decode_aggregates
from iotdb_cluster.query.remote.calls import WindowsOfSeries, WindowsRequest
from iotdb_cluster.query.scan.sources import Sources
from iotdb_cluster.types.identity import GroupId

log = structlog.get_logger()


class RemoteAggregator:
    """Aggregates the series of one data group on another node.

    One member computes all windows in one answer. If the windows are too many for one answer, or if the call fails,
    `by_points` reads the points from the other node and aggregates them here. `series` are given by position.
    """

    def __init__(
        self,
        sources: Sources,
        group: GroupId,
        windows: Windows | None,
        series: Mapping[int, WindowsOfSeries],
        by_points: Aggregator,
    ) -> None:
        self._node, self._context = sources.node, sources.context
        self._group = group
        self._series = series
        self._count = Grid.of(windows).count
        self._is_pushed_down = self._count * len(series) <= MAX_CELLS
        self._by_points = by_points

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """The partial aggregates by position of the series. Raises if the fallback fails, too."""
        if self._is_pushed_down and grid.count == self._count:
            try:
                return await self._aggregate_there(grid)
            except RequestError as error:
                # Do not start the fallback if the query has ended or has no time left.
                self._context.check()
                log.info("aggregates_fall_back_to_points", group=self._group, why=error.message)
                self._is_pushed_down = False
        return await self._by_points.aggregate(grid)

    def close(self) -> None:
        """Close the fallback."""
        self._by_points.close()

    async def _aggregate_there(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        request = WindowsRequest(self._group, self._context.consistency, 0, [*self._series.values()], grid.windows)
        _, answer = await self._node.ask_remote_member(self._node.calls.windows, request, self._context)
        if len(answer) != len(self._series):
            raise MalformedInput(f"the other node aggregated {len(answer)} series instead of {len(self._series)}")
        return {
            position: SeriesAggregates(decode_aggregates(data, one.data_type, grid, one.functions))
            for (position, one), data in zip(self._series.items(), answer, strict=True)
        }
