"""Merges the stored rows of many devices into a page, without a loop over devices or rows.

A *page* has as many rows of a scan as fit into one response, sorted by the request's order of devices and then by time.
The terms *chunk* and *part* are explained in `chunks.py`.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey
from iotdb_cluster.columns.coded_texts import text_lengths
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Column, Mask, ranges
from iotdb_cluster.columns.page_texts import TextCollector
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.columns.values import TIME, Times, blank
from iotdb_cluster.storage.timeseries.read.chunks import (
    BEGIN,
    CHUNK,
    DEVICE,
    END,
    FIRST,
    SOURCE,
    Chunk,
    FileSource,
    between,
)
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.row_filter import RowFilter
from iotdb_cluster.storage.timeseries.read.scan_columns import ScanColumns
from iotdb_cluster.storage.timeseries.read.untested_bands import UntestedBands
from iotdb_cluster.storage.timeseries.read.visible_cells import existing_rows, visible_columns
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType

_SHRINK = 4
"""The divisor by which a page of aggregates or newest rows shrinks when its strings are too long."""

_NARROWED_PAGES = 16
"""How many pages' worth of stored rows `_first_exact_parts` examines at first, and the factor for each next step."""

_TESTED_PAGES = (1, 2, 4, 8, 16, 16, 16)
"""How many pages' worth of rows are tested against a condition in each step, until enough rows have passed.

A page ends after the last step even if it is empty, so that no request runs into its time limit.
"""


@dataclass(frozen=True, slots=True)
class PageLimits:
    """The limits on the size of a page of rows. A page's first row is allowed even if it exceeds a limit."""

    cells: int
    """The maximum of rows times columns, including the timestamps and the empty cells."""
    text_bytes: int


class TextsTooLong(Exception):
    """The strings of a page with several rows exceed its limit. `cells` is a smaller limit to try."""

    def __init__(self, cells: int) -> None:
        self.cells = max(1, cells // _SHRINK)


class PageStrings:
    """Adds up the size of a page's strings while they are read, to enforce its limit. A single row has no limit."""

    def __init__(self, limits: PageLimits, rows: int, cells: int) -> None:
        self._left_bytes = limits.text_bytes
        self._can_shrink = rows > 1 and limits.cells > 1
        self._cells = min(cells, limits.cells)

    def count(self, size_bytes: int) -> None:
        """Count more bytes of strings. Raises `TextsTooLong` if they exceed the limit and the page can shrink."""
        self._left_bytes -= size_bytes
        if self._left_bytes < 0 and self._can_shrink:
            raise TextsTooLong(self._cells)


def fitting_page[Page](read: Callable[[PageLimits], Page], limits: PageLimits) -> Page:
    """Read a page, with fewer and fewer cells as long as its strings are too long."""
    while True:
        try:
            return read(limits)
        except TextsTooLong as too_long:
            limits = replace(limits, cells=too_long.cells)


class Position(NamedTuple):
    """A place in the order of a scan: the position of a device in the request, and a time."""

    device: int
    time: int


_Selection = Positions | slice
"""Some rows. Consecutive ones are a slice, which copies several times as fast."""


class _PageRows(NamedTuple):
    """The devices and timestamps of a page's rows, sorted by the request's order of devices and then by time."""

    ends: Positions
    """For each device of the request, the position after its last row."""
    times: Times

    @property
    def counts(self) -> Positions:
        counts = self.ends.copy()
        counts[1:] -= self.ends[:-1]
        return counts

    def position_of(self, row: int) -> Position:
        return Position(int(self.ends.searchsorted(row, "right")), self.times.item(row))

    def count_before(self, position: Position) -> int:
        begin: int = self.ends.item(position.device - 1) if position.device else 0
        return begin + int(self.times[begin : self.ends.item(position.device)].searchsorted(position.time))

    def first(self, count: int) -> _PageRows:
        return self if count == len(self.times) else _PageRows(np.minimum(self.ends, count), self.times[:count].copy())

    def take(self, rows: Positions) -> _PageRows:
        """Return the rows at some ascending positions."""
        return _PageRows(rows.searchsorted(self.ends), self.times[rows])


class PageReader:
    """Builds the pages (responses) of a scan.

    It chooses the stored row ranges (parts) for a page, merges their timestamps, and copies each value to its row.
    `check` is called between row groups and memory blocks, and may stop the scan.
    """

    def __init__(
        self, scan: DeviceScan, reader: DatabaseReader, columns: ScanColumns, check: Callable[[], None]
    ) -> None:
        self.scan = scan
        self.reader = reader
        self.columns = columns
        self.check = check
        self.in_request = _positions_in(scan.devices, reader.devices)
        """For each device of the reader, its position in the request."""

    def wanted_series(self, device_count: int) -> SeriesTable:
        """Return the series of the request's first devices without which a time range has no rows for the scan."""
        columns = self.columns
        if self.scan.rows is not RowChoice.WITH_VALUES and columns.filter is None:
            return self.reader.rows_of(np.flatnonzero(self.in_request < device_count))
        return columns.series(np.arange(device_count), [sorted({*keys, *columns.tested}) for keys in columns.chosen])

    def pages(self, parts: Positions, limits: PageLimits) -> Iterator[DevicePage]:
        """Yield in pages all rows of these row ranges (`parts`) that pass the scan's condition.

        The `counts` of each page begin with the request's first device.
        """
        while len(parts):
            page = self.page(parts, limits)
            if len(page.times):
                yield page
            if page.resume is None:
                parts = self.parts_from(parts, len(page.counts), LEAST_TIME)
            else:
                parts = self.parts_from(parts, len(page.counts) - 1, page.resume)

    def parts_from(self, parts: Positions, device: int, time: int) -> Positions:
        """Return the row ranges of `parts` that remain when a scan resumes at the request's device number `device`.

        That device keeps its rows from `time` on, and the later devices keep all their rows.
        """
        parts = parts[self.in_request[parts[:, DEVICE]] >= device]
        return between(parts, np.where(self.in_request[parts[:, DEVICE]] == device, time, LEAST_TIME), GREATEST_TIME)

    def page(self, parts: Positions, limits: PageLimits) -> DevicePage:
        """Return a page with the first rows of these row ranges (`parts`) that pass the scan's condition.

        Ranges that may hold cells of the same row must be given in the same call.
        """
        row_filter = self.columns.filter
        if row_filter is None:
            parts, end = self._first_exact_parts(parts, limits.cells)
        else:
            parts, end = self._first_passing(row_filter, parts, limits.cells)
        rows = _PageRows(np.zeros(len(self.scan.devices), np.int64), np.empty(0, TIME))
        columns: dict[ColumnKey, Column] = {}
        if len(parts):
            rows, columns, end = self._merged_rows(parts, end, limits)
        read, resume = len(self.scan.devices), None
        if end is not None:
            # With a condition, a device may have begun although none of its parts is in the page.
            has_begun = row_filter is not None or bool((self.in_request[parts[:, DEVICE]] == end.device).any())
            read, resume = (end.device + 1, end.time) if has_begun else (end.device, None)
        return DevicePage(rows.counts[:read].astype(ENDS), rows.times, columns, resume)

    def _first_exact_parts(self, parts: Positions, most_cells: int) -> tuple[Positions, Position | None]:
        """Return the first row ranges (parts) in scan order that fit into `most_cells`, and where the rest begins.

        The ranges are narrowed to their wanted rows, which decodes their timestamps. In a tile (a file with few series
        over a long time), even a short time range cuts a long row range of each device. So only the first devices are
        narrowed, and then more until the page is full. As in `_first_parts`, the result may exceed `most_cells`.
        """
        stored_cells = _NARROWED_PAGES * most_cells
        while True:
            _, stored_end = self._first_parts(parts, stored_cells)
            near = parts if stored_end is None else parts[self.in_request[parts[:, DEVICE]] <= stored_end.device]
            exact = self.reader.with_exact_rows(near, self.check)
            is_taken, end = self._first_parts(exact, most_cells)
            if end is not None or len(near) == len(parts):
                return exact[is_taken], end
            stored_cells *= _NARROWED_PAGES

    def _first_parts(self, parts: Positions, most_cells: int) -> tuple[Mask, Position | None]:
        """Return a mask of the first row ranges (parts) in scan order that fit into `most_cells`.

        Also return where the first of the other ranges begins, or None if all are taken. Even if they do not fit, the
        first range is taken, and so are ranges that begin at the same device and time as a taken one.
        """
        is_taken = np.ones(len(parts), np.bool_)
        rows = parts[:, END] - parts[:, BEGIN]
        if int(rows.sum()) * int(self.columns.widths[-1]) <= most_cells:
            return is_taken, None
        order = np.lexsort((parts[:, FIRST], self.in_request[parts[:, DEVICE]]))
        devices, firsts = self.in_request[parts[order, DEVICE]], parts[order, FIRST]
        cells = rows[order].cumsum() * self.columns.widths[devices]
        last = max(0, int(cells.searchsorted(most_cells, "right")) - 1)
        # Parts that begin together stay together. Otherwise the page could end where it begins.
        count = last + int(np.count_nonzero((devices[last:] == devices[last]) & (firsts[last:] == firsts[last])))
        is_taken[order[count:]] = False
        return is_taken, None if count == len(parts) else Position(int(devices[count]), int(firsts[count]))

    def _first_passing(
        self, row_filter: RowFilter, parts: Positions, most_cells: int
    ) -> tuple[Positions, Position | None]:
        """Return the first row ranges (parts) that fit into `most_cells` after filtering, and where the rest begins.

        The ranges are narrowed to the rows that pass, except for ranges whose rows can only be tested after a merge.
        As in `_first_parts`, the result may exceed `most_cells`.
        """
        reader = self.reader
        bands = UntestedBands(reader, parts, row_filter)
        waiting = row_filter.candidates(reader, bands.tested, bands.must_be_merged)
        found: list[Positions] = []
        tested_end = None
        for pages in _TESTED_PAGES:
            is_taken, tested_end = self._first_parts(waiting, pages * most_cells)
            taken = reader.with_exact_rows(waiting[is_taken], self.check)
            waiting = waiting[~is_taken]
            is_shared = bands.must_be_merged(taken)
            found.append(taken[is_shared])
            for chunk in reader.chunks(taken[~is_shared]):
                self.check()
                found.append(row_filter.passing_runs(reader, chunk))
            found = [np.concatenate(found)]
            rows = int((found[0][:, END] - found[0][:, BEGIN]).sum())
            if tested_end is None or 2 * rows * int(self.columns.widths[tested_end.device]) >= most_cells:
                break
        (runs,) = found
        is_taken, page_end = self._first_parts(runs, most_cells)
        runs = runs[is_taken]
        runs = np.concatenate((runs, bands.parts_beside(runs, self.check)))
        order = np.lexsort((runs[:, BEGIN], runs[:, CHUNK], runs[:, SOURCE]))
        return runs[order], min(filter(None, (tested_end, page_end)), default=None)

    def _merged_rows(
        self, parts: Positions, end: Position | None, limits: PageLimits
    ) -> tuple[_PageRows, dict[ColumnKey, Column], Position | None]:
        """Return the rows of the page, their values, and where the next page begins."""
        devices = self.in_request[parts[:, DEVICE]]
        most_rows = max(1, limits.cells // self.columns.widths.item(devices.max()))
        # All bands of a device begin together. Of each, only a page of rows and the one after them can matter.
        counts = np.minimum(parts[:, END] - parts[:, BEGIN], most_rows + 1)
        chunks = list(self.reader.chunks(parts))
        of_chunks = [slice(*each) for each in pairwise(accumulate([len(each.parts) for each in chunks], initial=0))]
        sources = [_selection(parts[own, BEGIN], counts[own]) for own in of_chunks]
        times = np.concatenate([each.source.times(each.number, own) for each, own in zip(chunks, sources, strict=True)])
        rows, targets = _merged(devices, counts, times, of_chunks, len(self.scan.devices))
        # Rows from `end` on may have more values in row ranges that were not chosen.
        count = len(rows.times) if end is None else rows.count_before(end)
        if count > most_rows:
            count = most_rows
            end = rows.position_of(count)
        rows = rows.first(count)
        chosen = self.columns.of_devices(np.flatnonzero(rows.counts))
        builder = PageBuilder([*dict.fromkeys([*chosen, *self.columns.tested])], count)
        for chunk, source, target in zip(chunks, sources, targets, strict=True):
            self.check()
            if (copied := _within_page(source, target, count)) is not None:
                self._copy(chunk, *copied, builder)
            if (fitting := builder.keep_fitting(limits.text_bytes)) < count:
                count = fitting
                end = rows.position_of(count)
                rows = rows.first(count)
                chosen = self.columns.of_devices(np.flatnonzero(rows.counts))
        if self.columns.filter is not None:
            builder.keep_passing(self.columns.filter)
        existing = None if builder.exists.all() else np.flatnonzero(builder.exists)
        return rows if existing is None else rows.take(existing), builder.columns(chosen, existing), end

    def _copy(self, chunk: Chunk, source: _Selection, target: _Selection, builder: PageBuilder) -> None:
        """Copy some rows of a chunk to their rows in the page."""
        keys = self._keys_in(chunk, builder)
        for key, column in zip(keys, visible_columns(self.reader, chunk, keys), strict=True):
            if column is not None:
                own = column.slice(source.start, source.stop) if isinstance(source, slice) else column.where(source)
                filled, cells = own.filled()
                builder.put(key, target if filled is None else _some_of(target, filled), cells)
        if self.scan.rows is not RowChoice.WITH_VALUES and self.columns.filter is None:
            exists = existing_rows(self.reader, chunk, self.columns.row_rule)
            builder.exists[target if exists is None else _some_of(target, np.flatnonzero(exists[source]))] = True

    def _keys_in(self, chunk: Chunk, builder: PageBuilder) -> list[ColumnKey]:
        """The columns of the page that a chunk may have values for."""
        devices = self.in_request[chunk.parts[:, DEVICE]]
        if len(devices) == 1 and isinstance(chunk.source, FileSource) and chunk.source.file.is_tile:
            # A band has few of the columns of its device, so its own are the ones to look at.
            used = self.columns.used_by(devices.item())
            return [key for key in chunk.source.reader.index.keys if key in used and builder.has(key)]
        keys = self.columns.of_devices(devices)
        return [key for key in dict.fromkeys([*keys, *self.columns.tested]) if builder.has(key)]


def _positions_in(devices: Sequence[str], some: tuple[str, ...]) -> Positions:
    if devices == some:
        return np.arange(len(some))
    positions = dict(zip(devices, range(len(devices)), strict=True))
    return np.fromiter(map(positions.__getitem__, some), np.int64, len(some))


class PageBuilder:
    """The columns of a page of rows while they are filled.

    A cell gets at most one value, because the reader hides values that were overwritten.
    """

    def __init__(self, keys: Sequence[ColumnKey], count: int) -> None:
        self._numbers = {key: blank(count, key[1]) for key in keys if key[1] is not DataType.TEXT}
        self._texts = {key: TextCollector(count) for key in keys if key[1] is DataType.TEXT}
        self._valid = {key: np.zeros(count, np.bool_) for key in keys}
        self.exists = np.zeros(count, np.bool_)
        self._text_sizes = np.zeros(count if self._texts else 0, np.int64)
        self._text_bytes = 0

    def has(self, key: ColumnKey) -> bool:
        return key in self._valid

    def put(self, key: ColumnKey, rows: _Selection, cells: Column) -> None:
        """Set the values of some rows in one column. Each of the `cells` must have a value."""
        self._valid[key][rows] = True
        self.exists[rows] = True
        if key in self._numbers:
            self._numbers[key][rows] = cells.values
            return
        self._texts[key].put(rows, cells)
        lengths = text_lengths(cells)
        self._text_sizes[rows] += lengths
        self._text_bytes += int(lengths.sum())

    def keep_fitting(self, text_bytes: int) -> int:
        """Drop the last rows until the strings of the others take at most `text_bytes`, but keep at least one row.

        Return the number of rows that are left.
        """
        if self._text_bytes > text_bytes:
            count = max(1, int(self._text_sizes.cumsum().searchsorted(text_bytes, "right")))
            self._numbers = {key: values[:count].copy() for key, values in self._numbers.items()}
            for texts in self._texts.values():
                texts.keep_first(count)
            self._valid = {key: valid[:count] for key, valid in self._valid.items()}
            self.exists = self.exists[:count]
            self._text_sizes = self._text_sizes[:count]
            self._text_bytes = int(self._text_sizes.sum())
        return len(self.exists)

    def keep_passing(self, row_filter: RowFilter) -> None:
        """Mark only the rows that pass the filter as existing."""
        tested = {key: self._column(key, slice(None)) for key in row_filter.keys}
        self.exists = row_filter.holds(tested, len(self.exists))

    def columns(self, keys: Sequence[ColumnKey], rows: Positions | None) -> dict[ColumnKey, Column]:
        """Return these columns with the rows at some positions, or with all rows."""
        return {key: self._column(key, slice(None) if rows is None else rows) for key in keys}

    def _column(self, key: ColumnKey, rows: _Selection) -> Column:
        has_value = self._valid[key][rows]
        valid = None if has_value.all() else has_value
        return Column(self._numbers[key][rows], valid) if key in self._numbers else self._texts[key].column(rows, valid)


def _merged(
    of_parts: Positions, counts: Positions, times: Times, of_chunks: Sequence[slice], device_count: int
) -> tuple[_PageRows, list[_Selection]]:
    """Merge the rows of several row ranges (parts) by device and timestamp.

    Returns the distinct rows, and for each chunk the positions of its rows among them. `of_parts` has the device of
    each range, `counts` its number of rows, which is at least one, and `of_chunks` the ranges of each chunk.
    """
    ends = counts.cumsum()
    begins = ends - counts
    order = np.lexsort((times[begins], of_parts))
    earlier, later = order[:-1], order[1:]
    if ((of_parts[earlier] != of_parts[later]) | (times[ends[earlier] - 1] < times[begins[later]])).all():
        # The parts of a device mostly follow each other in time. Then only they must be sorted, and not their rows.
        sorted_ends = counts[order].cumsum()
        targets = np.empty_like(counts)
        targets[order] = sorted_ends - counts[order]
        if (earlier > later).any():
            times = times[ranges(begins[order], counts[order])]
        device_ends = np.append(0, sorted_ends)[of_parts[order].searchsorted(np.arange(device_count), "right")]
        return _PageRows(device_ends, times), [_selection(targets[own], counts[own]) for own in of_chunks]
    devices = of_parts.repeat(counts)
    order = np.lexsort((times, devices))
    devices, times = devices[order], times[order]
    is_new = np.append(True, (devices[1:] != devices[:-1]) | (times[1:] != times[:-1]))
    targets = np.empty(len(order), np.int64)
    targets[order] = is_new.cumsum() - 1
    rows = _PageRows(devices[is_new].searchsorted(np.arange(device_count), "right"), times[is_new])
    return rows, [_as_selection(targets[begins[own.start] : ends[own.stop - 1]]) for own in of_chunks]


def _selection(begins: Positions, counts: Positions) -> _Selection:
    """Return the rows of some ranges, each of which has a begin and a count."""
    if len(begins) == 1 or (begins[1:] == begins[:-1] + counts[:-1]).all():
        return slice(begins.item(0), begins.item(-1) + counts.item(-1))
    return ranges(begins, counts)


def _as_selection(rows: Positions) -> _Selection:
    return slice(rows.item(0), rows.item(-1) + 1) if (np.diff(rows) == 1).all() else rows


def _some_of(rows: _Selection, places: Positions) -> Positions:
    """Return the items at some `places` of a selection."""
    return places + rows.start if isinstance(rows, slice) else rows[places]


def _within_page(source: _Selection, target: _Selection, count: int) -> tuple[_Selection, _Selection] | None:
    """Leave out the rows of `source` whose `target` is not among the `count` rows of a page. None if no row is left."""
    if not isinstance(target, slice):
        (kept,) = (target < count).nonzero()
        if len(kept) == len(target):
            return source, target
        return (_as_selection(_some_of(source, kept)), target[kept]) if len(kept) else None
    length = min(target.stop, count) - target.start
    if length <= 0:
        return None
    own = slice(source.start, source.start + length) if isinstance(source, slice) else source[:length]
    return own, slice(target.start, target.start + length)


def empty_page(devices: int) -> DevicePage:
    return DevicePage(np.zeros(devices, ENDS), np.empty(0, TIME), {})
