"""Aggregates the stored rows of many devices by window, from statistics if possible, and otherwise by decoding.

A *part* is the rows of one device in one row group. A *chunk* is a set of parts that are decoded together, and a *run*
is the rows of one part in one window. A whole part within one window is taken from its statistics, if it has suitable
ones and no filter applies. Otherwise its hourly statistics may serve, and only the remaining parts are decoded, a chunk
at a time.

Scans of devices and the builder of summaries both use this module, each with its own tables to collect the results.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import zip_longest
from typing import NamedTuple, Protocol

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.runs import PARTIALS, Positions, Runs, RunStatistics, joined_runs
from iotdb_cluster.columns.series_table import ROW
from iotdb_cluster.columns.sparse import SparseColumn
from iotdb_cluster.columns.values import Times, text_bytes_of
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.scan.group_tables import GroupTables
from iotdb_cluster.server.query.scan.hourly import hour_runs, hours_fit, hours_fit_cache, hours_have
from iotdb_cluster.server.query.scan.sparse_runs import ColumnRuns, SparseRuns, WindowRows
from iotdb_cluster.storage.timeseries.parquet.reader import VALUE_BYTES
from iotdb_cluster.storage.timeseries.read.chunks import (
    BEGIN,
    DEVICE,
    END,
    FIRST,
    LAST,
    NUMBER,
    WHOLE,
    Chunk,
    FileSource,
)
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.row_filter import RowFilter
from iotdb_cluster.storage.timeseries.read.visible_cells import RowRule, existing_rows
from iotdb_cluster.types.schema import DataType

SHORTER = 16
"""The average number of rows per aggregated run (the rows of one part in one window) from which runs are cached.

The runs are then much smaller than the row group that they were computed from.
"""

BATCH_RUNS = 65_536
"""The number of runs (aggregates of one device in one window) that are collected before they are merged.

Runs of unwanted series count, too, so there may be very many.
"""

MANY_SPARSE_COLUMNS = 8
"""The number of wanted columns from which those of sparse rows are aggregated together, instead of one by one."""

_ALL_ROWS = RowRule(tuple, are_all=True)


class RunTable(Protocol):
    """A collector for the partial aggregates of one column, by device and window.

    If its key is `ROW`, it collects those of the rows themselves, such as their number.
    """

    key: ColumnKey
    partials: tuple[str, ...]
    needs_times: bool
    """If false, the first and last timestamps may be left out of the statistics that `add` gets."""

    @property
    def together(self) -> GroupTables | None:
        """The collector that takes the results of this column and of similar ones in one call, if there is one."""

    def add(self, devices: Positions, windows: Positions, found: RunStatistics) -> None:
        """Add partial aggregates, each for one device and one window. A device may have several in a window.

        A `PartAggregator` passes those of one file or other source at a time, sorted by device and time.
        """


class _Runs(NamedTuple):
    """The partial aggregates of one column for each run (the rows of one part in one window) of a decoded chunk.

    A part is the rows of one device in one row group. `found.runs` has the position of each run's part in the chunk.
    """

    windows: Positions
    found: RunStatistics

    @property
    def text_bytes(self) -> int:
        return sum(map(text_bytes_of, self.found.partials.values()))


_NOTHING = np.empty(0, np.int64)
_NO_RUNS = _Runs(_NOTHING, RunStatistics(_NOTHING, _NOTHING, _NOTHING, _NOTHING, {}))


class PartAggregator:
    """Aggregates `column_count` columns of some parts, each of which is the rows of one device in one row group.

    `check` is called between row groups, and may stop the query. With a filter, and for a count of rows, no two parts
    may have cells of the same row. Without `exact_rows`, the `RunTable` with the key `ROW` learns only which windows
    have rows, and not their number or their timestamps.
    """

    def __init__(
        self,
        reader: DatabaseReader,
        parts: Positions,
        column_count: int,
        check: Callable[[], None],
        row_rule: RowRule = _ALL_ROWS,
        row_filter: RowFilter | None = None,
        *,
        exact_rows: bool = True,
    ) -> None:
        self._reader = reader
        self._parts = parts
        self._column_count = column_count
        self._check = check
        self._row_rule = row_rule
        self._filter = row_filter
        self._exact_rows = exact_rows
        self._are_hours_kept: bool | None = None

    def fill(self, tables: Sequence[RunTable], grid: Grid) -> None:
        """Aggregate the points in the windows of `grid`, and add each column's results to its collector in `tables`.

        Points are decoded only where statistics do not suffice.
        """
        parts = self._parts
        if grid.windows is not None:
            parts = parts[(parts[:, FIRST] <= grid.last) & (parts[:, LAST] >= grid.first)]
        for file, own in self._reader.files(parts):
            self._check()
            # A band has few of the columns of its device.
            stored = file.reader.index.columns
            self._add_file(file, own, [each for each in tables if each.key == ROW or each.key[0] in stored], grid)
        self._decode(self._reader.in_memory(parts), tables, grid)

    def _add_file(self, file: FileSource, parts: Positions, tables: Sequence[RunTable], grid: Grid) -> None:
        in_parts = [each for each in tables if self._is_stored(each) and _parts_have(each)]
        if grid.windows is None and in_parts and all(each.key == ROW and not each.needs_times for each in tables):
            parts = self._count_rows(file, parts, tables)
        if in_parts:
            is_answered = _add_part_statistics(file, parts, in_parts, grid)
            parts = self._unanswered(parts, is_answered, _without(tables, in_parts), grid)
        in_hours = [each for each in in_parts if hours_have(each.key[1], each.partials)] if len(parts) else []
        if in_hours and hours_fit(file.reader, grid):
            is_answered = self._add_hours(file, parts, in_hours, grid)
            parts = self._unanswered(parts, is_answered, _without(tables, in_hours), grid)
        self._decode(parts, tables, grid)

    def _count_rows(self, file: FileSource, parts: Positions, tables: Sequence[RunTable]) -> Positions:
        """Count the rows of the parts in which nothing is deleted or replaced, and return the other parts.

        Such a count needs only the positions of the first and the last wanted row, even if the time range cuts a part.
        """
        is_untouched = self._reader.is_untouched(file, parts)
        exact = self._reader.with_exact_rows(parts[is_untouched], self._check)
        counts = RunStatistics(np.arange(len(exact)), exact[:, END] - exact[:, BEGIN], _NOTHING, _NOTHING, {})
        for table in tables if len(exact) else ():
            table.add(exact[:, DEVICE], np.zeros(len(exact), np.int64), counts)
        return parts[~is_untouched]

    def _unanswered(self, parts: Positions, is_answered: Mask, others: Sequence[RunTable], grid: Grid) -> Positions:
        """Return the parts (rows of one device in one row group) for which stored statistics did not give the result.

        The remaining parts, marked by `is_answered`, are decoded now for `others`, the collectors that cannot use those
        statistics.
        """
        if others:
            self._decode(parts[is_answered], others, grid)
        return parts.compress(~is_answered, axis=0)

    def _is_stored(self, table: RunTable) -> bool:
        """Tell whether a collector wants all stored rows, so that its result depends on neither a filter nor grants.

        Only then can stored statistics or cached results serve it.
        """
        return self._filter is None and (table.key != ROW or self._row_rule.are_all)

    @cached_property
    def _fits_cache(self) -> bool:
        return self._reader.fits_cache(self._parts, self._column_count)

    def _add_hours(self, file: FileSource, parts: Positions, tables: Sequence[RunTable], grid: Grid) -> Mask:
        """Add hourly statistics to `tables` for the parts whose points they can replace, and return a mask of these.

        A part is the rows of one device in one row group.
        """
        is_answered = np.zeros(len(parts), np.bool_)
        (places,) = self._reader.is_untouched(file, parts).nonzero()
        own = parts[places]
        fits_cache = self._hours_fit_cache(file)
        for runs in hour_runs(file.reader, own[:, NUMBER], own[:, FIRST], own[:, LAST], grid, fits_cache=fits_cache):
            self._check()
            is_answered[places[runs.answered]] = True
            devices = own[runs.parts, DEVICE]
            for table in tables:
                found = runs.statistics(table.key, table.partials)
                if found is not None:
                    table.add(devices[found.runs], runs.windows[found.runs], found)
        return is_answered

    def _hours_fit_cache(self, file: FileSource) -> bool:
        """Tell whether the hourly statistics of all files fit into the cache, where the next query may find them.

        Hours are assumed to have the same length in all files as in `file`.
        """
        if self._are_hours_kept is None:
            hours = file.reader.index.hours
            assert hours is not None
            first, last = self._parts[:, FIRST], self._parts[:, LAST]
            limit_bytes = self._reader.cache.limit_bytes
            self._are_hours_kept = hours_fit_cache(first, last, hours.length, self._column_count, limit_bytes)
        return self._are_hours_kept

    def _decode(self, parts: Positions, tables: Sequence[RunTable], grid: Grid) -> None:
        if not tables or not len(parts):
            return
        stored = {table.key: table for table in tables if table.key != ROW}
        if len(stored) >= MANY_SPARSE_COLUMNS and self._filter is None:
            chunks = list(self._reader.chunks(parts))
            is_sparse = np.repeat([each.source.is_sparse for each in chunks], [len(each.parts) for each in chunks])
            self._decode_sparse([each for each in chunks if each.source.is_sparse], stored, grid)
            self._decode_columns(parts[is_sparse], [table for table in tables if table.key == ROW], grid)
            parts = parts[~is_sparse]
        self._decode_columns(parts, tables, grid)

    def _decode_sparse(self, chunks: Sequence[Chunk], tables: Mapping[ColumnKey, RunTable], grid: Grid) -> None:
        """Aggregate all columns of sparse chunks together."""
        if not chunks:
            return
        found = SparseRuns(self._reader, {key: table.partials for key, table in tables.items()})
        for chunk, following in zip_longest(chunks, chunks[1:]):
            self._check()
            if (runs := _row_runs(chunk, grid)) is not None:
                found.add(chunk, runs.window_rows())
            if following is None or following.source is not chunk.source or found.size >= BATCH_RUNS:
                for of_type in found.take():
                    _add_runs(of_type, tables)

    def _decode_columns(self, parts: Positions, tables: Sequence[RunTable], grid: Grid) -> None:
        if not tables:
            return

        def runs_of(chunk: Chunk) -> list[_Runs]:
            self._check()
            return self._runs_of(chunk, grid, tables)

        for chunks, found in _batches(self._reader.chunks(parts), runs_of):
            for table, of_chunks in zip(tables, zip(*found, strict=True), strict=True):
                filled = [(chunk, runs) for chunk, runs in zip(chunks, of_chunks, strict=True) if len(runs.windows)]
                if filled:
                    devices = np.concatenate([chunk.parts[:, DEVICE][runs.found.runs] for chunk, runs in filled])
                    windows = np.concatenate([runs.windows for _, runs in filled])
                    table.add(devices, windows, joined_runs([runs.found for _, runs in filled]))

    def _runs_of(self, chunk: Chunk, grid: Grid, tables: Sequence[RunTable]) -> list[_Runs]:
        """Return, for each table's column, the partial aggregates of a chunk by device and window.

        A chunk is the rows of one row group that are decoded together. An aggregate without windows cannot use the
        cache of `finished_windows.py`. So its results are cached here, if no filter or grants affect them, and the
        chunk has a cache key and is much larger than these results.
        """
        key = self._reader.key_of(chunk) if grid.windows is None else None
        if key is None or not all(map(self._is_stored, tables)):
            return self._computed(chunk, grid, tables)
        kept = self._reader.cache
        keys = [(key, each.key, each.partials, each.needs_times, self._exact_rows) for each in tables]
        found: list[_Runs | None] = [kept.get(key) for key in keys]
        missing = [at for at, runs in enumerate(found) if runs is None]
        if missing:
            for at, runs in zip(missing, self._computed(chunk, grid, [tables[at] for at in missing]), strict=True):
                found[at] = runs
                if SHORTER * len(runs.windows) <= chunk.source.rows(chunk.number):
                    array_bytes = VALUE_BYTES * (5 + len(runs.found.partials)) * len(runs.windows)
                    kept.put(keys[at], runs, array_bytes + runs.text_bytes)
        return [runs for runs in found if runs is not None]

    def _computed(self, chunk: Chunk, grid: Grid, tables: Sequence[RunTable]) -> list[_Runs]:
        runs = _row_runs(chunk, grid)
        if runs is not None and self._filter is not None:
            runs = runs.only(self._filter.passing_rows(self._reader, chunk))
        if runs is None:
            return [_NO_RUNS] * len(tables)
        stored = [table for table in tables if table.key != ROW]
        of_columns = [
            _NO_RUNS if column is None else runs.of_column(column, table.partials, with_times=table.needs_times)
            for table, column in zip(stored, self._columns(chunk, stored), strict=True)
        ]
        remaining = iter(of_columns)
        return [
            self._of_rows(chunk, runs, table, of_columns) if table.key == ROW else next(remaining) for table in tables
        ]

    def _of_rows(self, chunk: Chunk, runs: _RowRuns, table: RunTable, of_columns: Sequence[_Runs]) -> _Runs:
        """Aggregate the rows themselves, rather than a column: count the rows that exist for the query in each run.

        A run is the rows of one device in one window. Finding the existing rows may read all columns of the devices, so
        this comes last.
        """
        has_points_in_all = any(len(of_column.windows) == len(runs) for of_column in of_columns)
        # A row that passes a filter has a value, so it exists.
        takes_all = self._filter is not None or (has_points_in_all and not self._exact_rows)
        exists = None if takes_all else existing_rows(self._reader, chunk, self._row_rule)
        return runs.of_column(Column(_NOTHING, exists), table.partials, with_times=table.needs_times)

    def _columns(self, chunk: Chunk, tables: Sequence[RunTable]) -> Iterator[Column | None]:
        """Yield the column of each table from a chunk of rows, without the cells that are deleted or overwritten.

        Values are left out if the table needs only their count and timestamps, and the column is known to be filled in
        all rows.
        """
        source = chunk.source
        read = [each.key for each in tables if each.partials or not source.is_filled(chunk.parts, each.key)]
        decoded = source.columns(chunk.number, read, keep=self._fits_cache) if read else []
        columns = dict(zip(read, decoded, strict=True))
        masks = self._reader.hidden(chunk, [each.key for each in tables])
        for table in tables:
            column = columns.get(table.key, Column(_NOTHING))
            hidden = next(masks)
            yield None if column is None else column.without(hidden)


class _RowRuns:
    """The rows of a decoded chunk, divided into *runs*: the rows of one device in one window. No run is empty.

    If only some `rows` count, `begins` and `ends` are positions among these.
    """

    def __init__(
        self,
        chunk: Chunk,
        part_of: Positions,
        windows: Positions,
        begins: Positions,
        ends: Positions,
        rows: Positions | None = None,
    ) -> None:
        self._chunk = chunk
        self._part_of = part_of
        self._windows = windows
        self._begins = begins
        self._ends = ends
        self._rows = rows
        self._counts = ends - begins
        # Only these rows are taken from a column, because it may compute its values for each use.
        low = int(begins.min())
        span = slice(low, int(ends.max()))
        self._taken = span if rows is None else rows[span]
        self._runs = Runs(begins - low, ends - low)

    def __len__(self) -> int:
        return len(self._windows)

    def window_rows(self) -> WindowRows:
        """Return the device, the window and the rows of each run. All rows must count."""
        return WindowRows(self._chunk.parts[self._part_of, DEVICE], self._windows, self._begins, self._ends)

    def only(self, kept: Positions) -> _RowRuns | None:
        """Return the runs with only the rows at the ascending positions `kept`, or None if no run is left."""
        begins, ends = kept.searchsorted(self._begins), kept.searchsorted(self._ends)
        (filled,) = (ends > begins).nonzero()
        if not len(filled):
            return None
        rows = kept if self._rows is None else self._rows[kept]
        return _RowRuns(self._chunk, self._part_of[filled], self._windows[filled], begins[filled], ends[filled], rows)

    def of_column(self, column: Column, names: Sequence[str], *, with_times: bool) -> _Runs:
        if isinstance(column, SparseColumn) and self._rows is None:
            return self._of_sparse(column, names, with_times=with_times)
        if column.valid is not None:
            with_values = self.only(np.flatnonzero(column.valid if self._rows is None else column.valid[self._rows]))
            if with_values is None:
                return _NO_RUNS
            return with_values.of_column(column.with_valid(None), names, with_times=with_times)
        partials = self._runs.partials(column.where(self._taken) if names else column, names)
        first, last = self._times if with_times else (_NOTHING, _NOTHING)
        return _Runs(self._windows, RunStatistics(self._part_of, self._counts, first, last, partials))

    def _of_sparse(self, column: SparseColumn, names: Sequence[str], *, with_times: bool) -> _Runs:
        """Aggregate a sparse column by visiting only its values.

        Its row group may have rows for thousands of other columns.
        """
        found = Runs(self._begins, self._ends).statistics(self._all_times, column, names)
        first, last = (found.first, found.last) if with_times else (_NOTHING, _NOTHING)
        of_parts = RunStatistics(self._part_of[found.runs], found.counts, first, last, found.partials)
        return _Runs(self._windows[found.runs], of_parts)

    @cached_property
    def _all_times(self) -> Times:
        return self._chunk.source.times(self._chunk.number)

    @cached_property
    def _times(self) -> tuple[Positions, Positions]:
        """Return the first and the last timestamp of each run."""
        parts = self._chunk.parts
        is_by_part = len(self._counts) == len(parts) and parts[:, WHOLE].all()
        if is_by_part and np.array_equal(self._counts, (parts[:, END] - parts[:, BEGIN])[self._part_of]):
            return parts[self._part_of, FIRST], parts[self._part_of, LAST]
        times = self._chunk.source.lazy_times(self._chunk.number)
        if self._rows is None:
            return times[self._begins], times[self._ends - 1]
        return times[self._rows[self._begins]], times[self._rows[self._ends - 1]]


def _row_runs(chunk: Chunk, grid: Grid) -> _RowRuns | None:
    """Divide the rows of a chunk into a run for each device and window. Returns None if no row lies in a window."""
    parts = chunk.parts
    if grid.windows is None and parts[:, WHOLE].all():
        return _RowRuns(chunk, np.arange(len(parts)), np.zeros(len(parts), np.int64), parts[:, BEGIN], parts[:, END])
    begins, ends = chunk.rows_between(np.maximum(parts[:, FIRST], grid.first), np.minimum(parts[:, LAST], grid.last))
    (filled,) = (ends > begins).nonzero()
    if not len(filled):
        return None
    times = chunk.source.lazy_times(chunk.number)
    part_of, windows, begins, ends = grid.runs_of_parts(times, begins[filled], ends[filled])
    return _RowRuns(chunk, filled[part_of], windows, begins, ends) if len(begins) else None


def _add_runs(runs: ColumnRuns, tables: Mapping[ColumnKey, RunTable]) -> None:
    """Add the runs of some columns to their collectors, with one call for the columns that share one."""
    for together in dict.fromkeys([tables[key].together for key in runs.keys]):
        if together is not None:
            together.add_runs(runs)
            continue
        for key, devices, windows, found in runs.by_column():
            if tables[key].together is None:
                tables[key].add(devices, windows, found)


def _parts_have(table: RunTable) -> bool:
    """Tell whether the statistics that files store for each device and row group have all that `table` needs."""
    return not table.partials or (table.key[1] is not DataType.TEXT and set(table.partials).issubset(PARTIALS))


def _without(tables: Sequence[RunTable], answered: Sequence[RunTable]) -> list[RunTable]:
    left_out = set(map(id, answered))
    return [each for each in tables if id(each) not in left_out]


def _add_part_statistics(file: FileSource, parts: Positions, tables: Sequence[RunTable], grid: Grid) -> Mask:
    """Add the statistics of the whole parts that lie within one window, and return a mask of these parts.

    A part is the rows of one device in one row group. Its stored statistics are added to each collector in `tables`. A
    part for which the file has no statistics is left out, unless only rows are aggregated.
    """
    windows = grid.windows_of(parts[:, FIRST], parts[:, LAST])
    is_answered: Mask = (windows >= 0) & (parts[:, WHOLE] == 1)
    if any(table.key != ROW for table in tables):
        is_answered &= file.has_statistics(parts[:, END] - parts[:, BEGIN])
    if np.count_nonzero(is_answered):
        own, windows = parts.compress(is_answered, axis=0), windows[is_answered]
        devices = own[:, DEVICE]
        for table in tables:
            if table.key == ROW:
                counts = own[:, END] - own[:, BEGIN]
                table.add(devices, windows, RunStatistics(np.arange(len(own)), counts, own[:, FIRST], own[:, LAST], {}))
            elif (found := file.statistics(own, table.key, table.partials)) is not None:
                table.add(devices[found.runs], windows[found.runs], found)
    return is_answered


def _batches(
    chunks: Iterable[Chunk], runs_of: Callable[[Chunk], list[_Runs]]
) -> Iterator[tuple[list[Chunk], list[list[_Runs]]]]:
    """Yield batches of chunks of one source, such as row groups of a file, with the results of `runs_of` for each.

    The caller merges the results of a whole batch in one step.
    """
    batch: list[Chunk] = []
    found: list[list[_Runs]] = []
    runs = 0
    for chunk in chunks:
        if batch and (runs >= BATCH_RUNS or chunk.source is not batch[-1].source):
            yield batch, found
            batch, found, runs = [], [], 0
        batch.append(chunk)
        found.append(runs_of(chunk))
        # A string counts as many runs as numbers would fit into it.
        runs += sum([len(each.windows) + each.text_bytes // VALUE_BYTES for each in found[-1]])
    if batch:
        yield batch, found
