"""Aggregates many local series together: a whole row group of a file, or a block in memory, for all its devices."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import chain, count, repeat
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.filters import is_time_range, time_bounds
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.runs import Positions, Runs, RunStatistics, joined_runs
from iotdb_cluster.query.aggregate.aggregators import Aggregator, SequentialAggregator
from iotdb_cluster.query.aggregate.hourly import hour_runs, hours_fit, hours_fit_cache, hours_have
from iotdb_cluster.query.aggregate.local_series import ColumnOfDevices, LocalSeries
from iotdb_cluster.query.context import Guard
from iotdb_cluster.query.functions.partial_aggregates import PartialAggregates, SeriesAggregates
from iotdb_cluster.query.functions.windows import Grid, Windows
from iotdb_cluster.timeseries.read.chunks import BEGIN, DEVICE, END, FIRST, LAST, NUMBER, WHOLE, Chunk, FileSource
from iotdb_cluster.timeseries.read.database_reader import VALUE_BYTES, DatabaseReader
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.schema import DataType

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
            found |= database.aggregate(grid, self._guard)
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
            _Database(each, self._series, self._bounds, only_last=self.only_last) for each in self._begin()
        ]
        self._is_open = True
        others = self._series.positions_except(
            [*chain.from_iterable(database.reader.devices for database in self._databases)]
        )
        self._others = SequentialAggregator([*map(self._one_by_one, others)])


class _Database:
    """The series of one database."""

    def __init__(
        self, reader: DatabaseReader, series: LocalSeries, bounds: tuple[int, int], *, only_last: bool
    ) -> None:
        self.reader = reader
        self._only_last = only_last
        self._parts = reader.last_parts(*bounds) if only_last else reader.parts(*bounds)
        self.lacking: Sequence[int] = ()
        """The positions of series that have no value in the last part of their device."""
        self._columns = series.columns_of(reader.devices)
        self._are_hours_kept: bool | None = None

    @cached_property
    def _fits_cache(self) -> bool:
        return self.reader.fits_cache(self._parts, len(self._columns))

    def aggregate(self, grid: Grid, guard: Guard) -> Mapping[int, SeriesAggregates]:
        """The partial aggregates of all series. Points are decoded only where no statistics answer for them."""
        tables = [_Table(column, grid) for column in self._columns]
        not_in_parts = [each for each in tables if not each.is_in_part_statistics]
        not_in_hours = [each for each in tables if not each.is_in_hours]
        parts = self._parts
        parts = parts[(parts[:, FIRST] <= grid.last) & (parts[:, LAST] >= grid.first)]
        for file, own in self.reader.files(parts):
            guard.check()
            is_answered = _add_part_statistics(file, own, tables, grid)
            self._decode(own[is_answered], not_in_parts, grid, guard)
            left = own[~is_answered]
            if len(left) and len(not_in_hours) < len(tables) and hours_fit(file.reader, grid):
                is_answered = self._add_hours(file, left, tables, grid, guard)
                self._decode(left[is_answered], not_in_hours, grid, guard)
                left = left[~is_answered]
            self._decode(left, tables, grid, guard)
        self._decode(self.reader.in_memory(parts), tables, grid, guard)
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

    def _add_hours(
        self, file: FileSource, parts: Positions, tables: Sequence["_Table"], grid: Grid, guard: Guard
    ) -> Mask:
        """Add the hourly statistics of some parts to the tables that can use them. True for those parts."""
        is_answered = np.zeros(len(parts), np.bool_)
        (places,) = self.reader.is_untouched(file, parts).nonzero()
        own = parts[places]
        fits_cache = self._hours_fit_cache(file)
        for runs in hour_runs(file.reader, own[:, NUMBER], own[:, FIRST], own[:, LAST], grid, fits_cache=fits_cache):
            guard.check()
            is_answered[places[runs.answered]] = True
            devices = own[runs.parts, DEVICE]
            for table in tables:
                found = runs.statistics(table.column.key, table.column.partials) if table.is_in_hours else None
                if found is not None:
                    table.add(devices[found.runs], runs.windows[found.runs], found)
        return is_answered

    def _hours_fit_cache(self, file: FileSource) -> bool:
        """True if the next query may find the hours of all files in the cache. They are as long as in this file."""
        if self._are_hours_kept is None:
            hours, parts, limit_bytes = file.reader.index.hours, self._parts, self.reader.cache.limit_bytes
            assert hours is not None
            columns = len(self._columns)
            self._are_hours_kept = hours_fit_cache(parts[:, FIRST], parts[:, LAST], hours.length, columns, limit_bytes)
        return self._are_hours_kept

    def _decode(self, parts: Positions, tables: Sequence["_Table"], grid: Grid, guard: Guard) -> None:
        if not tables or not len(parts):
            return

        def runs_of(chunk: Chunk) -> list[_Runs]:
            guard.check()
            return self._runs_of(chunk, grid, [table.column for table in tables])

        for chunks, found in _batches(self.reader.chunks(parts), runs_of):
            for table, of_chunks in zip(tables, zip(*found, strict=True), strict=True):
                filled = [(chunk, runs) for chunk, runs in zip(chunks, of_chunks, strict=True) if len(runs.windows)]
                if filled:
                    devices = np.concatenate([chunk.parts[runs.found.runs, DEVICE] for chunk, runs in filled])
                    windows = np.concatenate([runs.windows for _, runs in filled]) - grid.since_phase
                    table.add(devices, windows, joined_runs([runs.found for _, runs in filled]))

    def _runs_of(self, chunk: Chunk, grid: Grid, columns: Sequence[ColumnOfDevices]) -> list["_Runs"]:
        """The runs of each column in the windows. Those of whole chunks are cached, if they are much smaller."""
        is_within = grid.first <= chunk.parts[:, FIRST].min() and chunk.parts[:, LAST].max() <= grid.last
        kept, key = self.reader.cache, chunk.source.key_of(chunk)
        if key is None or not is_within:
            return self._computed(chunk, grid, columns)
        keys = [(key, grid.phase, each.key, each.partials) for each in columns]
        found: list[_Runs | None] = [kept.get(key) for key in keys]
        missing = [at for at, runs in enumerate(found) if runs is None]
        if missing:
            for at, runs in zip(missing, self._computed(chunk, grid, [columns[at] for at in missing]), strict=True):
                found[at] = runs
                if SHORTER * len(runs.windows) <= chunk.source.rows(chunk.number):
                    kept.put(keys[at], runs, VALUE_BYTES * (5 + len(runs.found.partials)) * len(runs.windows))
        return [runs for runs in found if runs is not None]

    def _computed(self, chunk: Chunk, grid: Grid, columns: Sequence[ColumnOfDevices]) -> list["_Runs"]:
        source, parts = chunk.source, chunk.parts
        if grid.windows is None and parts[:, WHOLE].all():
            # The index has the first and last time of each part.
            part_of, windows = np.arange(len(parts)), np.zeros(len(parts), np.int64)
            # Copies, because a view in the cache would keep the table of all files in memory.
            begins, ends, first, last = parts[:, BEGIN], parts[:, END], parts[:, FIRST].copy(), parts[:, LAST].copy()
        else:
            times = source.times(chunk.number)
            low, high = np.maximum(parts[:, FIRST], grid.first), np.minimum(parts[:, LAST], grid.last)
            begins, ends = chunk.rows_between(low, high)
            filled = np.flatnonzero(ends > begins)
            if not len(filled):
                return [_NO_RUNS] * len(columns)
            part_of, windows, begins, ends = grid.runs_of_parts(times, begins[filled], ends[filled])
            if not len(begins):
                return [_NO_RUNS] * len(columns)
            part_of, first, last = filled[part_of], times[begins], times[ends - 1]
        windows, counts, runs = windows + grid.since_phase, ends - begins, Runs(begins, ends)
        # Numbers of points and their times follow from the times alone.
        needs_values = [bool(each.partials) or not source.is_filled(parts, each.key) for each in columns]
        read = [each.key for each, needs in zip(columns, needs_values, strict=True) if needs]
        values = iter(source.columns(chunk.number, read, keep=self._fits_cache))
        masks = self.reader.hidden(chunk, [each.key for each in columns])
        found: list[_Runs] = []
        for each, needs, hidden in zip(columns, needs_values, masks, strict=True):
            column = next(values) if needs else Column(_NOTHING if hidden is None else hidden)
            if column is None:
                found.append(_NO_RUNS)
            elif hidden is None and column.valid is None:
                partials = {name: runs.reduced(name, column.values) for name in each.partials}
                found.append(_Runs(windows, RunStatistics(part_of, counts, first, last, partials)))
            else:
                if hidden is not None:
                    column = Column(column.values, ~hidden if column.valid is None else column.valid & ~hidden)
                own = runs.statistics(source.times(chunk.number), column, each.partials)
                found.append(_Runs(windows[own.runs], own._replace(runs=part_of[own.runs])))
        return found


def _add_part_statistics(file: FileSource, parts: Positions, tables: Sequence["_Table"], grid: Grid) -> Mask:
    """Add the statistics of the whole parts within one window to the tables that can use them. True for those parts."""
    windows = grid.windows_of(parts[:, FIRST], parts[:, LAST])
    is_answered: Mask = (windows >= 0) & (parts[:, WHOLE] == 1) & file.has_statistics(parts[:, END] - parts[:, BEGIN])
    if is_answered.any():
        own, windows = parts[is_answered], windows[is_answered]
        for table in tables:
            column = table.column
            found = file.statistics(own, column.key, column.partials) if table.is_in_part_statistics else None
            if found is not None:
                table.add(own[found.runs, DEVICE], windows[found.runs], found)
    return is_answered


class _Table:
    """The partial aggregates of one column, for all devices and windows."""

    def __init__(self, column: ColumnOfDevices, grid: Grid) -> None:
        self.column = column
        self.aggregates = PartialAggregates(column.key[1], grid, column.functions, len(column.positions))
        self.is_in_part_statistics = column.key[1] is not DataType.TEXT or not column.partials
        self.is_in_hours = hours_have(column.key[1], column.partials)

    def add(self, devices: Positions, windows: Positions, found: RunStatistics) -> None:
        """Add runs of one source, sorted by device and time. A device may have several in a window."""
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


class _Runs(NamedTuple):
    """The runs of one column in a chunk. `found.runs` has the position of the part of each."""

    windows: Positions
    """Counted from the phase of the grid, so that they are the same for other grids of this phase."""
    found: RunStatistics


_NOTHING = np.empty(0, np.int64)
_NO_RUNS = _Runs(_NOTHING, RunStatistics(_NOTHING, _NOTHING, _NOTHING, _NOTHING, {}))

SHORTER = 16
"""Runs are cached if they have this many rows on average."""

BATCH_RUNS = 65_536
"""A batch ends when it has this many runs. They include those of unwanted series, so there may be very many."""


def _batches(
    chunks: Iterable[Chunk], runs_of: Callable[[Chunk], list[_Runs]]
) -> Iterator[tuple[list[Chunk], list[list[_Runs]]]]:
    """Chunks of one source, such as row groups of a file, with their runs. One merge takes them all."""
    batch: list[Chunk] = []
    found: list[list[_Runs]] = []
    runs = 0
    for chunk in chunks:
        if batch and (runs >= BATCH_RUNS or chunk.source is not batch[-1].source):
            yield batch, found
            batch, found, runs = [], [], 0
        batch.append(chunk)
        found.append(runs_of(chunk))
        runs += sum([len(each.windows) for each in found[-1]])
    if batch:
        yield batch, found
