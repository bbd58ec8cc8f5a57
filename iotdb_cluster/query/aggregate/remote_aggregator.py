"""Aggregates series on another node, with one call for each data group."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import structlog

from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.query.aggregate.aggregators import Aggregator, SequentialAggregator
from iotdb_cluster.query.context import QueryContext
from iotdb_cluster.query.functions.partial_aggregates import Function, SeriesAggregates
from iotdb_cluster.query.functions.windows import Grid, Windows
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.remote.aggregate_bytes import MAX_CELLS, decode_aggregates
from iotdb_cluster.query.remote.calls import WindowsOfSeries, WindowsRequest
from iotdb_cluster.query.selection import KnownSeries
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.identity import GroupId

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class RequestedSeries:
    """A series at a position of a selection, with its filter and its functions.

    `by_points` is the fallback: it reads the points from the other node and aggregates them here.
    """

    position: int
    series: KnownSeries
    condition: Filter | None
    functions: frozenset[Function]
    by_points: Aggregator


class RemoteAggregator:
    """Aggregates the series of one data group on another node.

    One member computes all windows in one answer. If the windows are too many for one answer, or if the call fails, the
    points are read from the other node and aggregated here.
    """

    def __init__(
        self,
        node: NodeParts,
        context: QueryContext,
        group: GroupId,
        windows: Windows | None,
        series: Sequence[RequestedSeries],
    ) -> None:
        self._node = node
        self._context = context
        self._group = group
        self._series = series
        self._count = Grid.of(windows).count
        self._is_pushed_down = self._count * len(series) <= MAX_CELLS
        self._by_points = SequentialAggregator([one.by_points for one in series])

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
        request = WindowsRequest(
            group=self._group,
            consistency=self._context.consistency,
            timeout_ms=self._context.left_ms,
            series=[
                WindowsOfSeries(one.series.path, one.series.data_type, one.condition, one.functions)
                for one in self._series
            ],
            windows=grid.windows,
        )

        _, answer = await self._node.ask_remote_member(self._node.calls.windows, request, self._context)
        if len(answer) != len(self._series):
            raise MalformedInput(f"the other node aggregated {len(answer)} series instead of {len(self._series)}")
        return {
            one.position: SeriesAggregates(decode_aggregates(data, one.series.data_type, grid, one.functions))
            for one, data in zip(self._series, answer, strict=True)
        }
