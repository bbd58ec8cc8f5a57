"""The interface of aggregators, which compute partial aggregates of series, one block of windows at a time."""

from collections.abc import Mapping, Sequence
from typing import Protocol

from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.functions.partial_aggregates import SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid


class Aggregator(Protocol):
    """An object that computes partial aggregates, such as counts and sums, of some series for each time window."""

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """Return the partial aggregates by series position."""


class SequentialAggregator:
    """Runs several aggregators one after the other, to limit the memory that they use at once."""

    def __init__(self, aggregators: Sequence[Aggregator]) -> None:
        self._aggregators = aggregators

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """Run each aggregator in turn, and return the partial aggregates of all series."""
        found: dict[int, SeriesAggregates] = {}
        for aggregator in self._aggregators:
            found |= await aggregator.aggregate(grid)
        return found


class ConcurrentAggregator(SequentialAggregator):
    """Runs aggregators at the same time, so that calls to other nodes overlap with the work on this one."""

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        parts = await gather([each.aggregate(grid) for each in self._aggregators])
        return parts[0] if len(parts) == 1 else {at: found for part in parts for at, found in part.items()}
