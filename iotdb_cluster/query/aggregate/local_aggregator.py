"""Aggregates many local series together: a whole row group of a file, or a block in memory, for all its devices."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import accumulate, chain, count, repeat

import numpy as np

from iotdb_cluster.columns.filters import is_time_range, time_bounds
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions, Runs
from iotdb_cluster.columns.values import Times, Values
from iotdb_cluster.query.aggregate.aggregators import Aggregator, SequentialAggregator
from iotdb_cluster.query.aggregate.local_series import ColumnOfDevices, LocalSeries
from iotdb_cluster.query.context import Guard
from iotdb_cluster.query.functions.partial_aggregates import PartialAggregates, SeriesAggregates
from iotdb_cluster.query.functions.windows import Grid, Windows
from iotdb_cluster.timeseries.read.group_reader import (
    BEGIN,
    DEVICE,
    END,
    FIRST,
    LAST,
    VALUE_BYTES,
    Chunk,
    GroupReader,
)
from iotdb_cluster.types.filters import Filter
from iotdb_cluster.types.values import value

MANY = 6
"""From this number of series on, it is faster to read them together."""


def local_aggregator(
    series: LocalSeries,
    condition: Filter | None,
    windows: Windows | None,
    begin: Callable[[], Sequence[GroupReader]],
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


class LocalAggregator:
    """Aggregates many series between two times.

    `one_by_one` creates aggregators for single series. Devices whose rows overlap or have deletions need them. With
    `only_last`, the last point of each series is enough.
    """

    def __init__(
        self,
        begin: Callable[[], Sequence[GroupReader]],
        series: LocalSeries,
        bounds: tuple[int, int],
        one_by_one: Callable[[int], Aggregator],
        guard: Guard,
        *,
        only_last: bool,
    ) -> None:
        self._begin = begin
        self._series = series
        self._bounds = bounds
        self._one_by_one = one_by_one
        self._guard = guard
        self._only_last = only_last
        self._groups: list[_Group] | None = None
        self._others = SequentialAggregator([])

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        """The partial aggregates by position of the series."""
        if self._groups is None:
            self._open()
        found: dict[int, SeriesAggregates] = {}
        for group in self._groups or ():
            found |= group.aggregate(grid, self._guard)
        found |= await self._others.aggregate(grid)
        if self._only_last:
            # The last row of a device need not have a value of each series.
            lacking = [position for group in self._groups or () for position in group.lacking]
            found |= await SequentialAggregator([self._one_by_one(position) for position in lacking]).aggregate(grid)
        if self._bounds[1] <= grid.last:
            self.close()
        return found

    def close(self) -> None:
        """Close all readers."""
        for group in self._groups or ():
            group.reader.close()
        self._others.close()

    def _open(self) -> None:
        self._groups = [_Group(each, self._series, self._bounds, only_last=self._only_last) for each in self._begin()]
        others = self._series.positions_except([*chain.from_iterable(group.devices for group in self._groups)])
        self._others = SequentialAggregator([*map(self._one_by_one, others)])


class _Group:
    """The series of one storage group."""

    def __init__(self, reader: GroupReader, series: LocalSeries, bounds: tuple[int, int], *, only_last: bool) -> None:
        self.reader = reader
        self._only_last = only_last
        self._parts, to_merge = reader.last_parts(*bounds) if only_last else reader.parts(*bounds)
        merged = frozenset(to_merge.tolist())
        self.lacking: Sequence[int] = ()
        """The positions of series that have no value in the last row of their device."""
        self.devices = (
            [each for at, each in enumerate(reader.devices) if at not in merged] if merged else reader.devices
        )
        """The devices that are read together."""
        self._columns = series.columns_of(reader.devices, merged)

    @cached_property
    def _fits_cache(self) -> bool:
        return self.reader.fits_cache(self._parts, len(self._columns))

    def aggregate(self, grid: Grid, guard: Guard) -> Mapping[int, SeriesAggregates]:
        """The partial aggregates of the series that are read together."""
        columns = self._columns
        tables = [PartialAggregates(each.key[1], grid, each.functions, len(each.positions)) for each in columns]
        parts = self._parts
        parts = parts[(parts[:, FIRST] <= grid.last) & (parts[:, LAST] >= grid.first)]

        def runs_of(chunk: Chunk) -> list[_RunAggregates]:
            guard.check()
            return _runs_of(chunk, grid, columns, only_last=self._only_last, keep=lambda: self._fits_cache)

        for chunks, found in _batches(self.reader.chunks(parts), runs_of):
            devices = np.concatenate([chunk.parts for chunk in chunks])[:, DEVICE]
            for column, table, of_chunks in zip(columns, tables, zip(*found, strict=True), strict=True):
                runs = _joined(chunks, of_chunks)
                if len(runs.parts):
                    places = column.place_of[devices[runs.parts]]
                    if not column.is_everywhere:
                        runs, places = runs.where(places >= 0), places[places >= 0]
                    cells = places * grid.count + (runs.windows - grid.since_phase)
                    table.merge(cells, runs.counts, runs.first, runs.last, runs.partials)
        if self._only_last:
            self.lacking = [
                column.positions[number]
                for column, table in zip(columns, tables, strict=True)
                for number in np.flatnonzero(table.count == 0).tolist()
            ]
        aggregates: dict[int, SeriesAggregates] = {}
        for column, table in zip(columns, tables, strict=True):
            aggregates.update(zip(column.positions, map(SeriesAggregates, repeat(table), count()), strict=False))
        return aggregates


@value
class _RunAggregates:
    """Partial aggregates of runs of one column. Each array has an element for each run."""

    parts: Positions
    windows: Positions
    """Counted from the phase of the grid, so that they are the same for other grids of this phase."""
    counts: Positions
    first: Times
    last: Times
    partials: Mapping[str, Values]

    def where(self, keep: Mask) -> "_RunAggregates":
        """The runs for which `keep` is true."""
        partials = {name: values[keep] for name, values in self.partials.items()}
        return _RunAggregates(
            self.parts[keep], self.windows[keep], self.counts[keep], self.first[keep], self.last[keep], partials
        )

    @property
    def size_bytes(self) -> int:
        return VALUE_BYTES * (5 + len(self.partials)) * len(self.parts)


_NOTHING = np.empty(0, np.int64)
_NO_RUNS = _RunAggregates(_NOTHING, _NOTHING, _NOTHING, _NOTHING, _NOTHING, {})


BATCH_RUNS = 65_536
"""A batch ends when it has this many runs. They include those of unwanted series, so there may be very many."""


def _batches(
    chunks: Iterable[Chunk], runs_of: Callable[[Chunk], list[_RunAggregates]]
) -> Iterator[tuple[list[Chunk], list[list[_RunAggregates]]]]:
    """Chunks that have no device in common, such as row groups of a file, with their runs. One merge takes them all."""
    batch: list[Chunk] = []
    found: list[list[_RunAggregates]] = []
    runs = 0
    for chunk in chunks:
        if batch and (runs >= BATCH_RUNS or chunk.parts[0, DEVICE] <= batch[-1].parts[-1, DEVICE]):
            yield batch, found
            batch, found, runs = [], [], 0
        batch.append(chunk)
        found.append(runs_of(chunk))
        runs += sum([len(each.parts) for each in found[-1]])
    if batch:
        yield batch, found


def _joined(chunks: Sequence[Chunk], of_chunks: Sequence[_RunAggregates]) -> _RunAggregates:
    """The runs of several chunks. Their parts are counted through all chunks."""
    if len(chunks) == 1:
        return of_chunks[0]
    filled = [runs for runs in of_chunks if len(runs.parts)]
    if not filled:
        return _NO_RUNS
    starts = list(accumulate([len(chunk.parts) for chunk in chunks[:-1]], initial=0))
    return _RunAggregates(
        np.concatenate([runs.parts for runs in filled]) + np.repeat(starts, [len(runs.parts) for runs in of_chunks]),
        np.concatenate([runs.windows for runs in filled]),
        np.concatenate([runs.counts for runs in filled]),
        np.concatenate([runs.first for runs in filled]),
        np.concatenate([runs.last for runs in filled]),
        {name: np.concatenate([runs.partials[name] for runs in filled]) for name in filled[0].partials},
    )


def _runs_of(
    chunk: Chunk, grid: Grid, columns: Sequence[ColumnOfDevices], *, only_last: bool, keep: Callable[[], bool]
) -> list[_RunAggregates]:
    """The runs of each column in the windows. Those of whole chunks are cached, if they are much smaller."""
    is_within = grid.first <= chunk.first and chunk.last <= grid.last
    kept = chunk.source.kept(chunk) if is_within else None
    if kept is None:
        return _computed(chunk, grid, columns, only_last=only_last, keep=keep)
    keys = [(only_last, grid.phase, each.key, each.partials) for each in columns]
    found: list[_RunAggregates | None] = [kept.get(key) for key in keys]
    missing = [at for at, runs in enumerate(found) if runs is None]
    if missing:
        made = _computed(chunk, grid, [columns[at] for at in missing], only_last=only_last, keep=keep)
        for at, runs in zip(missing, made, strict=True):
            found[at] = runs
            if SHORTER * len(runs.parts) <= chunk.source.rows(chunk.number):
                kept.put(keys[at], runs, runs.size_bytes)
    return [runs for runs in found if runs is not None]


SHORTER = 16
"""Runs are cached if they have this many rows on average."""


def _computed(
    chunk: Chunk, grid: Grid, columns: Sequence[ColumnOfDevices], *, only_last: bool, keep: Callable[[], bool]
) -> list[_RunAggregates]:
    source, parts = chunk.source, chunk.parts
    if grid.windows is None and source.kept(chunk) is not None:
        # All rows count, and the index of the file has the first and last time of each part.
        part_of, windows = np.arange(len(parts)), np.zeros(len(parts), np.int64)
        # Copies, because a view in the cache would keep the table of all files in memory.
        ends, last = parts[:, END], parts[:, LAST].copy()
        begins, first = (ends - 1, last) if only_last else (parts[:, BEGIN], parts[:, FIRST].copy())
    else:
        times = source.times(chunk.number)
        low, high = np.maximum(parts[:, FIRST], grid.first), np.minimum(parts[:, LAST], grid.last)
        begins, ends = _within(times, parts[:, BEGIN], parts[:, END], low, high)
        filled = np.flatnonzero(ends > begins)
        if not len(filled):
            return [_NO_RUNS] * len(columns)
        begins, ends = begins[filled], ends[filled]
        if only_last:
            begins = ends - 1
        part_of, windows, begins, ends = grid.runs_of_parts(times, begins, ends)
        if not len(begins):
            return [_NO_RUNS] * len(columns)
        part_of = filled[part_of]
        first, last = times[begins], times[ends - 1]
    counts = ends - begins
    # Numbers of points and their times follow from the times alone.
    of_times = _RunAggregates(part_of, windows + grid.since_phase, counts, first, last, {})
    needs_values = [bool(each.partials) or not source.is_filled(parts, each.key) for each in columns]
    read = [each.key for each, needs in zip(columns, needs_values, strict=True) if needs]
    values = iter(source.columns(chunk.number, read, keep=keep()))
    runs = Runs(begins, ends)
    found: list[_RunAggregates] = []
    for each, needs in zip(columns, needs_values, strict=True):
        column = next(values) if needs else None
        if not needs:
            found.append(of_times)
        elif column is None:
            found.append(_NO_RUNS)
        elif column.valid is None:
            partials = {name: runs.reduced(name, column.values) for name in each.partials}
            found.append(_RunAggregates(part_of, of_times.windows, counts, first, last, partials))
        else:
            points = column.present(source.times(chunk.number))
            before = np.concatenate(([0], np.cumsum(column.valid)))
            has_points = before[ends] > before[begins]
            low, high = before[begins[has_points]], before[ends[has_points]]
            if len(low):
                present = Runs(low, high)
                partials = {name: present.reduced(name, points.values) for name in each.partials}
                bounds = points.times[low], points.times[high - 1]
                found.append(
                    _RunAggregates(part_of[has_points], of_times.windows[has_points], high - low, *bounds, partials)
                )
            else:
                found.append(_NO_RUNS)
    return found


def _within(times: Times, begins: Positions, ends: Positions, low: Times, high: Times) -> tuple[Positions, Positions]:
    """The rows of each part from its time `low` to `high`."""
    begins, ends = begins.copy(), ends.copy()
    for part in np.flatnonzero((times[begins] < low) | (times[ends - 1] > high)).tolist():
        begin, end = int(begins[part]), int(ends[part])
        here = times[begin:end]
        begins[part] = begin + int(np.searchsorted(here, low[part], "left"))
        ends[part] = begin + int(np.searchsorted(here, high[part], "right"))
    return begins, ends
