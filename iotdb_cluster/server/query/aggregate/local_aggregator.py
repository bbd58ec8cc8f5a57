"""Aggregates many local series together: a whole row group of a file, or a block in memory, for all its devices."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, compress, count, repeat

import numpy as np

from iotdb_cluster.server.query.aggregate.aggregators import Aggregator, SequentialAggregator
from iotdb_cluster.server.query.aggregate.local_series import ColumnOfDevices, LocalSeries
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.functions.partial_aggregates import PartialAggregates, SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.scan.part_aggregator import PartAggregator
from iotdb_cluster.storage.columns.filters import is_time_range, time_bounds
from iotdb_cluster.storage.columns.runs import Positions, Runs, RunStatistics
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.types.filters import Filter

MANY = 6
"""From this number of series on, it is faster to read them together."""


def local_aggregator(
    series: LocalSeries,
    condition: Filter | None,
    windows: Windows | None,
    begin: Callable[[], Sequence[DatabaseReader]],
    one_by_one: Callable[[int], Aggregator],
    guard: Guard,
) -> Aggregator:
    """An aggregator for the points of local series that fulfil a condition.

    `begin` opens their devices. `one_by_one` creates an aggregator for the series at a position.
    """
    if len(series.positions) < MANY or not (condition is None or is_time_range(condition)):
        return SequentialAggregator([*map(one_by_one, series.positions)])
    only_last = windows is None and series.need_only_last
    return LocalAggregator(begin, series, time_bounds(condition), one_by_one, guard, only_last=only_last)


@dataclass(eq=False)
class LocalAggregator:
    """Aggregates many series between two times.

    With `only_last`, the last point of each series is enough. `one_by_one` creates aggregators for the series that the
    last rows of their device lack, and for those whose device no longer exists.
    """

    _begin: Callable[[], Sequence[DatabaseReader]]
    _series: LocalSeries
    _bounds: tuple[int, int]
    _one_by_one: Callable[[int], Aggregator]
    _guard: Guard
    only_last: bool = field(kw_only=True)
    _is_open: bool = False
    _databases: "Sequence[_Database]" = ()
    _others: Aggregator = field(default_factory=lambda: SequentialAggregator([]))

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """The partial aggregates by position of the series."""
        if not self._is_open:
            self._open()
        found: dict[int, SeriesAggregates] = {}
        for database in self._databases:
            found |= database.aggregate(grid)
        found |= await self._others.aggregate(grid)
        if self.only_last:
            lacking = [position for database in self._databases for position in database.lacking]
            found |= await SequentialAggregator([self._one_by_one(position) for position in lacking]).aggregate(grid)
        if self._bounds[1] <= grid.last:
            self.close()
        return found

    def close(self) -> None:
        """Close all readers."""
        for database in self._databases:
            database.reader.close()
        self._others.close()

    def _open(self) -> None:
        self._databases = [
            _Database(each, self._series, self._bounds, self._guard, only_last=self.only_last) for each in self._begin()
        ]
        for database in self._databases:
            database.check_types()
        self._is_open = True
        others = self._series.positions_except(
            [*chain.from_iterable(database.reader.devices for database in self._databases)]
        )
        self._others = SequentialAggregator([*map(self._one_by_one, others)])


class _Database:
    """The series of one database."""

    def __init__(
        self, reader: DatabaseReader, series: LocalSeries, bounds: tuple[int, int], guard: Guard, *, only_last: bool
    ) -> None:
        self.reader = reader
        self._only_last = only_last
        self.lacking: Sequence[int] = ()
        """The positions of series that have no value in the last part of their device."""
        self._columns = series.columns_of(reader.devices)
        parts = reader.last_parts(*bounds) if only_last else reader.parts(*bounds)
        self._aggregator = PartAggregator(reader, parts, len(self._columns), guard.check)

    def check_types(self) -> None:
        for column in self._columns if self.reader.widened else ():
            self.reader.widened.check_current(column.key, compress(self.reader.devices, column.place_of >= 0))

    def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """The partial aggregates of all series."""
        tables = [_Table(column, grid) for column in self._columns]
        self._aggregator.fill(tables, grid)
        aggregates: dict[int, SeriesAggregates] = {}
        for table in tables:
            each = map(SeriesAggregates, repeat(table.aggregates), count())
            aggregates.update(zip(table.column.positions, each, strict=False))
        if self._only_last:
            self.lacking = [
                each.column.positions[at]
                for each in tables
                for at in np.flatnonzero(each.aggregates.count == 0).tolist()
            ]
        return aggregates


class _Table:
    """A `RunTable` with the partial aggregates of one column, for all devices and windows."""

    def __init__(self, column: ColumnOfDevices, grid: Grid) -> None:
        self.column = column
        self.aggregates = PartialAggregates(column.key[1], grid, column.functions, len(column.positions))
        self.key = column.key
        self.partials = column.partials
        self.needs_times = True

    def add(self, devices: Positions, windows: Positions, found: RunStatistics) -> None:
        places = self.column.place_of[devices]
        cells = places * self.aggregates.grid.count + windows
        _, counts, first, last, partials = found
        if not self.column.is_everywhere:
            cells, counts, first, last = (each[places >= 0] for each in (cells, counts, first, last))
            partials = {name: values[places >= 0] for name, values in partials.items()}
        if (is_same := cells[1:] == cells[:-1]).any():
            begins = np.flatnonzero(np.append(True, ~is_same))
            ends = np.append(begins[1:], len(cells))
            cells, counts, first, last = cells[begins], np.add.reduceat(counts, begins), first[begins], last[ends - 1]
            partials = {name: Runs(begins, ends).reduced(name, values) for name, values in partials.items()}
        if len(cells):
            self.aggregates.merge(cells, counts, first, last, partials)
