"""Aggregators compute partial aggregates of series, block by block."""

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

import numpy as np

from iotdb_cluster.columns.filters import LAST_TIME
from iotdb_cluster.columns.frames import Points
from iotdb_cluster.columns.values import TIME, Value, array_of
from iotdb_cluster.pending import gather
from iotdb_cluster.query.context import Guard
from iotdb_cluster.query.functions.partial_aggregates import Function, PartialAggregates, SeriesAggregates
from iotdb_cluster.query.functions.windows import Grid
from iotdb_cluster.query.operators.streams import RowStream
from iotdb_cluster.query.rows import Rows, empty_rows
from iotdb_cluster.timeseries.read.pieces import WholePart
from iotdb_cluster.types.schema import DataType

Wanted = Mapping[int, frozenset[Function]]
"""The functions to compute for each series, by its position in a selection."""


class Aggregator(Protocol):
    """Computes partial aggregates of some series of a selection."""

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """The partial aggregates by position of the series. Each call is for later windows than the previous one."""

    def close(self) -> None:
        """Free everything. A second call does nothing."""


class RowAggregator:
    """Aggregates rows: those of another node, or those of a condition that needs several series.

    The columns of `stream` are the series at `positions` of a selection.
    """

    def __init__(self, stream: RowStream, positions: Sequence[int], wanted: Wanted) -> None:
        self._stream = stream
        self._wanted = [(at, position, wanted[position]) for at, position in enumerate(positions) if position in wanted]
        self._ready = empty_rows(stream.data_types)

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """Aggregate up to the end of the windows. Points after it are kept for the next call."""
        types = self._stream.data_types
        aggregates = {
            position: PartialAggregates(types[at], grid, functions) for at, position, functions in self._wanted
        }
        found = {position: SeriesAggregates(partials) for position, partials in aggregates.items()}
        while True:
            if not len(self._ready):
                self._ready = await self._stream.next_rows()
                if not len(self._ready):
                    return found
            rows, self._ready = _split(self._ready, grid.last)
            if len(rows):
                for at, position, _ in self._wanted:
                    points = rows.columns[at].present(rows.times)
                    aggregates[position].add(points.times, points.values)
            if len(self._ready):
                return found

    def close(self) -> None:
        """Close the source of the rows."""
        self._stream.close()


class PieceReader(Protocol):
    """Reads one series of this node in pieces."""

    def next_piece(self) -> Points | WholePart | None:
        """The next points, or a part of a file that was not read yet. None at the end."""

    def close(self) -> None:
        """Free files and memory. A second call does nothing."""


class SeriesAggregator:
    """Aggregates one series of this node.

    If a whole part of a file lies in one window, its statistics usually answer.
    """

    def __init__(
        self,
        begin: Callable[[], PieceReader],
        position: int,
        data_type: DataType,
        functions: frozenset[Function],
        guard: Guard,
    ) -> None:
        self._begin = begin
        self._position = position
        self._data_type = data_type
        self._functions = functions
        self._guard = guard
        self._reader: PieceReader | None = None
        self._ready: Points | WholePart | None = None

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """Aggregate up to the end of the windows. Points after it are kept for the next call."""
        aggregates = PartialAggregates(self._data_type, grid, self._functions)
        if self._reader is None:
            self._reader = self._begin()
        while (piece := self._ready or self._reader.next_piece()) is not None:
            self._guard.check()
            if isinstance(piece, WholePart):
                self._ready = piece
                if piece.min_time > grid.last:
                    break
                at = grid.window_of(piece.min_time, piece.max_time)
                if at is not None:
                    self._ready = None
                    aggregates.add_part(at, piece)
                    continue
                piece = piece.points()
            within = piece.between(grid.first, grid.last)
            aggregates.add(within.times, within.values)
            self._ready = piece.between(grid.last + 1, LAST_TIME) if int(piece.times[-1]) > grid.last else None
            if self._ready is not None:
                break
        return {self._position: SeriesAggregates(aggregates)}

    def close(self) -> None:
        """Close the reader."""
        self._ready = None
        if self._reader is not None:
            self._reader.close()


class LastPointAggregator:
    """Looks up only the last point of one series. Without windows, that is enough for `LAST_FUNCTIONS`."""

    def __init__(
        self,
        look_up: Callable[[], tuple[int, Value] | None],
        position: int,
        data_type: DataType,
        functions: frozenset[Function],
    ) -> None:
        self._look_up = look_up
        self._position = position
        self._data_type = data_type
        self._functions = functions

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """The last point as partial aggregates."""
        aggregates = PartialAggregates(self._data_type, grid, self._functions)
        point = self._look_up()
        if point is not None:
            aggregates.add(np.array([point[0]], TIME), array_of([point[1]], self._data_type))
        return {self._position: SeriesAggregates(aggregates)}

    def close(self) -> None:
        """Nothing is open."""


LAST_FUNCTIONS = frozenset({Function.LAST_VALUE, Function.MAX_TIME})
"""Functions that need only the last point of a series."""


def _split(rows: Rows, last: int) -> tuple[Rows, Rows]:
    """Divide rows into those up to a time and the later ones."""
    if int(rows.times[-1]) <= last:
        return rows, rows.slice(len(rows), len(rows))
    count = int(rows.times.searchsorted(last, "right"))
    return rows.slice(0, count), rows.slice(count, len(rows))


class SequentialAggregator:
    """Runs several aggregators one after the other, so that only one holds memory."""

    def __init__(self, aggregators: Sequence[Aggregator]) -> None:
        self._aggregators = aggregators

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """The partial aggregates of all series."""
        found: dict[int, SeriesAggregates] = {}
        for aggregator in self._aggregators:
            found |= await aggregator.aggregate(grid)
        return found

    def close(self) -> None:
        """Close all aggregators."""
        for aggregator in self._aggregators:
            aggregator.close()


async def aggregate_all(aggregators: Sequence[Aggregator], grid: Grid) -> dict[int, SeriesAggregates]:
    """Run aggregators at the same time, so that calls to other nodes overlap with the work on this one."""
    found: dict[int, SeriesAggregates] = {}
    for part in await gather([each.aggregate(grid) for each in aggregators]):
        found |= part
    return found
