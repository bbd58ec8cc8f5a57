"""The aggregators, which compute partial aggregates of series, one block of windows at a time."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

import numpy as np

from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.functions.partial_aggregates import Function, PartialAggregates, SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.operators.streams import RowStream, in_memory
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.hourly import hour_runs, hours_fit, hours_have
from iotdb_cluster.storage.columns.filters import is_time_range, time_bounds
from iotdb_cluster.storage.columns.frames import Column, Points
from iotdb_cluster.storage.columns.values import TIME, Value, array_of
from iotdb_cluster.storage.timeseries.read.pieces import WholePart
from iotdb_cluster.storage.timeseries.read.series_reader import SeriesReader
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.schema import DataType

LAST_FUNCTIONS = frozenset({Function.LAST_VALUE, Function.MAX_TIME})
"""Functions that need only the last point of a series."""


class Aggregator(Protocol):
    """An object that computes partial aggregates, such as counts and sums, of some series for each time window."""

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """Return the partial aggregates by series position.

        Each call must be for later windows than the previous one.
        """

    def close(self) -> None:
        """Free everything. A second call does nothing."""


@dataclass(eq=False)
class SeriesAggregator:
    """An aggregator that reads a single series in order of time.

    `begin` opens the series when it is first needed, either as a reader in a store of this node or as a stream of rows.
    If a whole part of a file (the rows of one device in one row group) lies in one window, the stored statistics of
    that part usually give the result. Otherwise its hourly statistics may do so.
    """

    _begin: Callable[[], SeriesReader | RowStream]
    _position: int
    _data_type: DataType
    _functions: frozenset[Function]
    _guard: Guard
    _reader: SeriesReader | RowStream | None = None
    _ready: Points | WholePart | None = None

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """Aggregate the points up to the end of the last window. Later points are kept for the next call."""
        aggregates = PartialAggregates(self._data_type, grid, self._functions, count_strings=self._guard.count_strings)
        while (piece := self._ready or await self._next_piece()) is not None:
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
                if self._add_hours(piece, grid, aggregates):
                    if piece.max_time > grid.last:
                        break
                    self._ready = None
                    continue
                piece = piece.points()
            aggregates.add(piece.times, piece.values)
            self._ready = None
            if int(piece.times[-1]) > grid.last:
                self._give_back(piece.between(grid.last + 1, GREATEST_TIME))
                break
        return {self._position: SeriesAggregates(aggregates)}

    def close(self) -> None:
        """Close the reader."""
        self._ready = None
        if self._reader is not None:
            self._reader.close()

    def _give_back(self, points: Points) -> None:
        """Keep points that lie after the current windows for the next call of `aggregate`.

        A `SeriesReader` drops the points and decodes them again later, because they would otherwise stay in memory
        while all other series are processed.
        """
        if isinstance(self._reader, SeriesReader):
            self._reader.release(resume=int(points.times[0]))
        else:
            self._ready = points

    def _add_hours(self, piece: WholePart, grid: Grid, aggregates: PartialAggregates) -> bool:
        """Add the hourly statistics of a part (the rows of one device in one row group) to `aggregates`.

        Returns False if these statistics cannot replace the part's points for the windows of `grid`.
        """
        names = list(aggregates.partials)
        if not (hours_fit(piece.reader, grid) and hours_have(self._data_type, names)):
            return False
        number, first, last = np.array([[piece.part.number], [piece.min_time], [piece.max_time]])
        runs = next(hour_runs(piece.reader, number, first, last, grid), None)
        if runs is None or not len(runs.answered):
            return False
        found = runs.statistics((piece.measurement, self._data_type), names)
        if found is not None:
            aggregates.merge(runs.windows[found.runs], found.counts, found.first, found.last, found.partials)
        return True

    async def _next_piece(self) -> Points | WholePart | None:
        if self._reader is None:
            self._reader = self._begin()
        if isinstance(self._reader, SeriesReader):
            return self._reader.next_piece()
        rows = await self._reader.next_rows()
        return rows.columns[0].present(rows.times) or None


@value
class WindowsOfSeries:
    """The functions to compute for one series, over the points that pass a filter."""

    path: str
    data_type: DataType
    condition: Filter | None
    functions: frozenset[Function]


def needs_only_last_point(functions: frozenset[Function], condition: Filter | None, windows: Windows | None) -> bool:
    return windows is None and functions <= LAST_FUNCTIONS and (condition is None or is_time_range(condition))


def stored_aggregator(
    series: WindowsOfSeries,
    position: int,
    windows: Windows | None,
    read: Callable[[Filter | None], SeriesReader],
    last_point: Callable[[int, int], tuple[int, Value] | None],
    guard: Guard,
) -> Aggregator:
    """Build an aggregator for a series that is stored on this node.

    If the last point is enough for all functions, there are no windows, and the condition is at most a time range, only
    that point is read.
    """
    data_type, condition = series.data_type, series.condition

    def begin() -> SeriesReader | RowStream:
        if not needs_only_last_point(series.functions, condition, windows):
            return read(condition)
        point = last_point(*time_bounds(condition))
        times, values = ([point[0]], [point[1]]) if point else ([], [])
        return in_memory(Rows(np.array(times, TIME), (Column(array_of(values, data_type)),)), (data_type,))

    return SeriesAggregator(begin, position, data_type, series.functions, guard)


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

    def close(self) -> None:
        """Close all aggregators."""
        for aggregator in self._aggregators:
            aggregator.close()


class ConcurrentAggregator(SequentialAggregator):
    """Runs aggregators at the same time, so that calls to other nodes overlap with the work on this one."""

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        parts = await gather([each.aggregate(grid) for each in self._aggregators])
        return parts[0] if len(parts) == 1 else {at: found for part in parts for at, found in part.items()}
