"""Computes the pages of a device scan with an aggregation (docs/internals/reads.md, "Aggregates of a scan").

The request divides its devices into *groups* and its time range into windows. One group in one window is a *bin*, and a
page has a row of partial aggregates for each bin that contains data. The whole result may be far too large for one
response, and may take too long to compute. So a page covers only the first devices, or only the first windows, and
tells the caller where to resume.

Each page uses the cheapest source that gives a correct result. A search from the *ends* of the range finds first and
last values. *Summaries*, which are precomputed hourly aggregates, cover long ranges. Otherwise the page is computed
from the *parts* of the data files, each of which has the rows of one device in one row group. The measurements of a
device may be stored in separate files, called *bands*. Bands without a wanted measurement are read only to learn
whether a window has any row, unless the request has functions of whole rows, such as their count.
"""

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial
from itertools import chain, compress
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Column, Mask, ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.series_table import ROW, SeriesTable
from iotdb_cluster.columns.values import Values, text_bytes_of
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.scan.aggregate_source import (
    END_VALUES,
    OF_NEWEST,
    OF_OLDEST,
    AggregateSource,
    ColumnFunctions,
    cheapest_source,
    without_end_values,
)
from iotdb_cluster.server.query.scan.finished_windows import FinishedWindows
from iotdb_cluster.server.query.scan.group_tables import (
    EXACT_SUM,
    Bins,
    FilledBins,
    GroupTable,
    group_tables,
    shared_tables,
)
from iotdb_cluster.server.query.scan.other_bands import parts_for_empty_windows, split_bands
from iotdb_cluster.server.query.scan.part_aggregator import PartAggregator, RunTable
from iotdb_cluster.server.query.scan.summaries.aggregator import SummaryAggregator
from iotdb_cluster.server.query.scan.summaries.reader import SummaryReader
from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, DEVICE, END, FIRST, LAST, WHOLE, between
from iotdb_cluster.storage.timeseries.read.device_scan import DeviceScanner
from iotdb_cluster.storage.timeseries.read.page_reader import (
    PageLimits,
    PageReader,
    PageStrings,
    TextsTooLong,
    empty_page,
    fitting_page,
)
from iotdb_cluster.storage.timeseries.read.scan_columns import cells_of
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch
from iotdb_cluster.storage.timeseries.summaries.planning import hour_length
from iotdb_cluster.storage.timeseries.summaries.summary import SummaryUnusable
from iotdb_cluster.types.devices import Aggregation, DeviceScan, PartialFunction, RowChoice
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

READ_PER_PAGE_CELL = 256
"""The limit on the cells that are read for one page, as a multiple of the page's own cell limit.

Reading so many cells (rows times columns) takes some seconds. A page ends with the device at which it reaches this
limit.
"""

_MOST_WINDOWS = 1 << 48
"""The maximum number of windows in a page.

With more, the number of a bin (a group of devices in one window) could overflow.
"""

_EMPTY_BINS_PER_ROW = 4
"""The number of bins per stored row above which it is faster to find the non-empty bins first.

A bin is one group of devices in one window.
"""

_LEAST_SUMMARY_HOURS = 256
"""The minimum number of hours that a page from summaries should cover.

A summary (a file of precomputed aggregates) is always unpacked as a whole. So the page takes only as many groups of
devices as leave space for the windows of these hours.
"""

_Tables = Mapping[ColumnKey, GroupTable]


def aggregate_page(scanner: DeviceScanner, aggregation: Aggregation, limits: PageLimits) -> DevicePage:
    """Return a page with the partial aggregates of the first devices of a scan."""
    names = frozenset(each.series[0] for each in aggregation.partials if each.series is not None)
    if scanner.scan.measurements != names:
        scanner = replace(scanner, scan=replace(scanner.scan, measurements=names))
    scan = scanner.scan
    with scanner.opened() as pages:
        if pages is None:
            return empty_page(len(scan.devices))

        def compute(first: int, last: int) -> DevicePage:
            own = scan if (first, last) == (scan.first, scan.last) else replace(scan, first=first, last=last)
            return fitting_page(_PageAggregator(own, aggregation, pages).page, limits)

        has_whole_windows = 0 < aggregation.width <= scan.last - scan.first
        if has_whole_windows and pages.reader.timeline.files.has_times(scan.first, scan.last):
            return FinishedWindows(pages, aggregation, limits, compute).page()
        return compute(scan.first, scan.last)


def _row_count(parts: Positions) -> int:
    return int((parts[:, END] - parts[:, BEGIN]).sum())


class _Extent(NamedTuple):
    """The devices and windows that one response (page) of an aggregate scan covers.

    These are the first `device_count` devices of the request. `resume` is the time at which the next page continues.
    """

    device_count: int
    grid: Grid
    resume: int | None = None


class _PageAggregator:
    def __init__(self, scan: DeviceScan, aggregation: Aggregation, pages: PageReader) -> None:
        self._scan = scan
        self._aggregation = aggregation
        self._pages = pages
        self._reader = pages.reader
        self._filter = pages.columns.filter
        groups = np.array([-1, *aggregation.groups])
        is_first = groups[1:] != groups[:-1]
        (self._group_starts,) = is_first.nonzero()
        """The position in the request of the first device of each group."""
        self._group_of: Positions = (is_first.cumsum() - 1)[pages.in_request]
        """The group of each device of the reader. The groups are numbered without gaps."""
        readable = {ROW}.union(*pages.columns.chosen)
        self._partials = [each for each in aggregation.partials if (each.series or ROW) in readable]
        self._functions: dict[ColumnKey, set[PartialFunction]] = {ROW: set()}
        for each in self._partials:
            self._functions.setdefault(each.series or ROW, set()).add(each.function)
        self._row_cells = 1 + sum(cells_of(each.column[1]) for each in self._partials)
        self._read_columns = len({*self._functions, *pages.columns.tested}) - 1

    def page(self, limits: PageLimits) -> DevicePage:
        most_bins = max(1, limits.cells // self._row_cells)
        source = self._source()
        if source is AggregateSource.ENDS:
            page = self._page_of_edges(limits, most_bins)
        elif source is AggregateSource.SUMMARIES:
            page = self._page_of_summaries(limits, most_bins) or self._page_of_batch(limits, most_bins)
        else:
            page = self._page_of_batch(limits, most_bins)
        text_bytes = sum(text_bytes_of(column.values) for column in page.columns.values())
        if len(page.times) > 1 and text_bytes > limits.text_bytes:
            raise TextsTooLong(len(page.times) * self._row_cells)
        return page

    def _source(self) -> AggregateSource:
        timeline = self._reader.timeline
        wants_summaries = timeline.gains_from_summaries(self._scan.first, self._scan.last)
        hour = hour_length(timeline.files.settings) if wants_summaries else None
        width, origin = self._aggregation.width, self._aggregation.origin
        return cheapest_source(self._functions, width, origin, hour, tests_values=self._filter is not None)

    def _tables(self, functions: ColumnFunctions, bins: Bins, limits: PageLimits) -> dict[ColumnKey, GroupTable]:
        """Create an empty `GroupTable`, which collects partial aggregates, for each column.

        The tables raise `TextsTooLong` once their strings exceed the limit of the page, if the page can shrink.
        """
        strings = PageStrings(limits, len(bins), len(bins) * self._row_cells)
        return group_tables(functions, bins, strings.count)

    def _devices_in(self, group_count: int) -> int:
        """Return the number of devices in the first `group_count` groups."""
        return int(np.append(self._group_starts, len(self._scan.devices))[group_count])

    def _parts(self, batch: FileBatch, places: Positions | None = None) -> Positions:
        parts = self._reader.parts(*batch, places=places)
        return parts if self._filter is None else self._filter.candidates(self._reader, parts)

    def _page_of_batch(self, limits: PageLimits, most_bins: int) -> DevicePage:
        """Compute a page from the first batch of data files in the scan's time range.

        The page says where to resume, and the caller asks for the later batches.
        """
        wanted = partial(self._pages.wanted_series, len(self._scan.devices))
        for batch in self._reader.walk(self._scan.first, self._scan.last, wanted):
            own, others = self._split_bands(batch)
            parts = self._parts(own)
            if len(parts) or batch.files:
                break
        else:
            return empty_page(len(self._scan.devices))
        if not others.files:
            page = self._page_of_parts(parts, limits, most_bins)
        elif (grid := self._grid_for_all(parts, others, limits, most_bins)) is not None:
            page = self._page_of_bands(parts, others, grid, limits)
        else:
            page = self._page_of_parts(self._parts(batch), limits, most_bins)
        if page.resume is None and batch.last < self._scan.last:
            return replace(page, resume=batch.last + 1)
        return page

    def _page_of_parts(self, parts: Positions, limits: PageLimits, most_bins: int) -> DevicePage:
        if not len(parts):
            return empty_page(len(self._scan.devices))
        parts, extent = self._first_extent(parts, most_bins, READ_PER_PAGE_CELL * limits.cells)
        bins = Bins(self._group_of, int(self._group_starts.searchsorted(extent.device_count)), extent.grid.count)
        if len(bins) > 1 and len(bins) > min(most_bins, _EMPTY_BINS_PER_ROW * _row_count(parts)):
            filled = FilledBins(bins)
            self._fill(parts, extent.grid, limits, [filled])
            bins = replace(bins, filled=filled.numbers())
        return self._page_of([self._exact_tables(parts, bins, extent.grid, limits)], bins, extent)

    def _filled_functions(self) -> ColumnFunctions:
        """Return the functions of each column, without `ROW` if the points of the only column show the rows."""
        if self._scan.rows is RowChoice.WITH_VALUES and len(self._functions) == 2:
            return {key: functions for key, functions in self._functions.items() if key != ROW}
        return self._functions

    def _exact_tables(self, parts: Positions, bins: Bins, grid: Grid, limits: PageLimits) -> _Tables:
        fill = partial(self._fill, parts, grid, limits)
        tables = self._tables(self._filled_functions(), bins, limits)
        fill([*tables.values()])
        if rounded := sorted(key for together in shared_tables(tables) for key in together.rounded):
            # The new tables come last, so that their results replace the rounded ones in `_page_of`.
            exact = group_tables({key: self._functions[key] for key in rounded}, bins, splits_integers=True)
            tables = {key: table for key, table in tables.items() if key not in exact} | exact
            fill([tables[key] for key in rounded])
        return tables

    # ---- beside the bands of other measurements

    @cached_property
    def _measurements(self) -> list[str]:
        return sorted(self._pages.columns.used_measurements())

    def _split_bands(self, batch: FileBatch) -> tuple[FileBatch, FileBatch]:
        """Split a batch of files into those that the functions need, and those with only other measurements.

        The latter only show whether a window has a row.
        """
        if self._functions[ROW]:
            return batch, batch._replace(files=())
        return split_bands(batch, self._reader.devices, self._measurements)

    def _grid_for_all(self, parts: Positions, others: FileBatch, limits: PageLimits, most_bins: int) -> Grid | None:
        """Return the windows in which `parts` or the files in `others` may have rows, or None if they exceed one page.

        A part is the rows of one device in one row group. `others` are the files that have only unwanted measurements.
        """
        most_windows = most_bins // len(self._group_starts)
        cells = _row_count(parts) * self._read_columns
        if not most_windows or cells > READ_PER_PAGE_CELL * limits.cells:
            return None
        if not self._aggregation.width:
            return Grid(1)
        first = max(others.first, min(file.min_time for file in others.files))
        last = min(others.last, max(file.max_time for file in others.files))
        first = int(parts[:, FIRST].min(initial=first))
        last = int(parts[:, LAST].max(initial=last))
        grid, grid_last = self._windows_from(first, last, most_windows)
        return grid if last <= grid_last else None

    def _page_of_bands(self, parts: Positions, others: FileBatch, grid: Grid, limits: PageLimits) -> DevicePage:
        bins = Bins(self._group_of, len(self._group_starts), grid.count)
        tables = self._exact_tables(parts, bins, grid, limits)
        if ROW in tables:
            self._fill_empty_windows(others, grid, limits, tables[ROW])
        return self._page_of([tables], bins, _Extent(len(self._scan.devices), grid))

    def _fill_empty_windows(self, others: FileBatch, grid: Grid, limits: PageLimits, rows: GroupTable) -> None:
        if others.files:
            for parts in filter(len, parts_for_empty_windows(self._reader, others, rows, grid, self._group_of)):
                self._fill(parts, grid, limits, [rows])

    # ---- from the ends of the range

    def _page_of_edges(self, limits: PageLimits, most_bins: int) -> DevicePage:
        bins = Bins(self._group_of, min(len(self._group_starts), most_bins), 1)
        functions = set[PartialFunction]().union(*self._functions.values())
        # Without any function, the newest end tells which groups have rows.
        ends = [of_end for of_end in (OF_NEWEST, OF_OLDEST) if of_end & functions] or [OF_NEWEST]
        sources = [self._search_edge(of_end, bins, self._scan.last, limits) for of_end in ends]
        return self._page_of(sources, bins, _Extent(self._devices_in(bins.group_count), Grid(1)))

    def _search_edge(self, of_end: AbstractSet[PartialFunction], bins: Bins, last: int, limits: PageLimits) -> _Tables:
        """Compute the functions that need only the oldest or the newest end of the range up to `last`.

        The search reads from that end until each group of devices has a row, and a point in each wanted column that its
        devices have.
        """
        functions = {key: wanted & of_end for key, wanted in self._functions.items() if wanted & of_end or key == ROW}
        tables = self._tables(functions, bins, limits)
        columns = self._pages.columns
        kind_of = columns.kind_of[self._pages.in_request]
        # If only rows with a wanted value count, a group has a row as soon as it has a point.
        needs_rows = self._scan.rows is not RowChoice.WITH_VALUES
        kinds = [{ROW, *keys} if needs_rows else set(keys) for keys in columns.chosen]
        keys = [key for together in shared_tables(tables) for key in together.keys]
        has_column = np.array([list(map(kind.__contains__, keys)) for kind in kinds]).T
        lacking = has_column[:, kind_of] & (self._group_of < bins.group_count)
        batches = self._reader.growing_batches(
            self._scan.first, last, lambda: self._series_of(keys, lacking), newest_first=of_end <= OF_NEWEST
        )
        for batch in batches if lacking.any() else ():
            self._pages.check()
            unfinished = [tables[key] for key in compress(keys, np.count_nonzero(lacking, axis=1))]
            unfinished += [] if needs_rows else [tables[ROW]]
            places = np.flatnonzero(lacking.any(axis=0))
            own, others = self._split_bands(batch)
            self._fill(self._parts(own, places), Grid(1), limits, unfinished)
            self._fill_empty_windows(others, Grid(1), limits, tables[ROW])
            counts = np.concatenate([together.counts for together in shared_tables(tables)])
            lacking[:, places] &= counts[:, self._group_of[places]] == 0
            if not lacking.any():
                break
        return tables

    def _series_of(self, keys: Sequence[ColumnKey], lacking: Mask) -> SeriesTable:
        """Return the series to read for the columns and devices that still lack a result.

        `lacking` has a row for each of the `keys`, and an item for each device. If the scan has a condition, the whole
        rows of these devices are read.
        """
        if self._filter is not None:
            return self._reader.rows_of(np.flatnonzero(lacking.any(axis=0)))
        key_of, device_of = lacking.nonzero()
        return SeriesTable(self._reader.devices, keys, device_of, key_of).take(np.arange(len(key_of)))

    # ---- from summaries

    def _page_of_summaries(self, limits: PageLimits, most_bins: int) -> DevicePage | None:
        """Compute a page from summaries (precomputed aggregates), from the start of the scan's time range on.

        The page goes on for as long as summaries cover most of the time. Returns None if summaries cannot help, if
        their sums are not precise enough for an exact integer sum, or if the page would lie within a long time without
        rows. A damaged summary is left out.
        """
        while True:
            with suppress(SummaryUnusable):
                return self._summarized_page(limits, most_bins)

    def _summarized_page(self, limits: PageLimits, most_bins: int) -> DevicePage | None:
        reader = self._reader
        first = reader.first_stored_time(self._scan.first, self._scan.last)
        if first is None:
            return None
        group_count, grid, last = self._summarized_extent(first, most_bins)
        summaries = reader.timeline.coverage().between(first, last)
        if not summaries:
            return None
        if any(not EXACT_SUM.isdisjoint(functions) for functions in self._functions.values()):
            # The page may turn out to be useless, so it must not cost more than the one that replaces it.
            last = min(last, summaries[0].index.last)
        bins = Bins(self._group_of, group_count, grid.count)
        tables = self._tables(without_end_values(self._functions), bins, limits)
        places = np.flatnonzero(self._group_of < group_count)

        def add_files(batch: FileBatch) -> None:
            own, others = self._split_bands(batch)
            if len(parts := self._parts(own, places)):
                self._fill(parts, grid, limits, list(tables.values()))
            self._fill_empty_windows(others, grid, limits, tables[ROW])

        counts_rows = PartialFunction.COUNT in self._functions[ROW]
        summarized = SummaryReader(self._pages, places, first, last, counts_rows=counts_rows)
        last = SummaryAggregator(summarized, tables, grid, add_files).fill()
        if any(together.rounded for together in shared_tables(tables)):
            return None
        device_count = self._devices_in(group_count)
        has_more = last < self._scan.last and reader.first_stored_time(last + 1, self._scan.last) is not None
        edge_values = sorted(END_VALUES.intersection(each.function for each in self._partials))
        edges = [self._search_edge({function}, bins, last, limits) for function in edge_values]
        page = self._page_of([tables, *edges], bins, _Extent(device_count, grid, last + 1 if has_more else None))
        # A point of a wrong clock can lie countless windows before the next row of its block or file. Only the rows
        # tell where such a gap ends, so a page from the files must skip it.
        is_in_gap = has_more and not len(page.times) and not self._any_file_ends_in(first, last)
        return None if is_in_gap else page

    def _any_file_ends_in(self, first: int, last: int) -> bool:
        return any(file.max_time <= last for file in self._reader.timeline.files.between(first, last))

    def _summarized_extent(self, first: int, most_bins: int) -> tuple[int, Grid, int]:
        """Return the number of device groups, the windows, and the last timestamp that a page from summaries covers."""
        width = self._aggregation.width
        if not width:
            return min(len(self._group_starts), most_bins), Grid(1), self._scan.last
        last = min(self._scan.last, self._reader.max_time)
        least_length = min(last - first, _LEAST_SUMMARY_HOURS * hour_length(self._reader.timeline.files.settings))
        group_count = min(len(self._group_starts), max(1, most_bins // (least_length // width + 2)))
        grid, grid_last = self._windows_from(first, last, most_bins // group_count)
        return group_count, grid, min(grid_last, self._scan.last)

    # ---- what fits into a page

    def _first_extent(self, parts: Positions, most_bins: int, most_read: int) -> tuple[Positions, _Extent]:
        """Choose the devices and windows that the page covers. Return the `parts` within them, and the choice.

        A part is the rows of one device in one row group. The page takes as many whole groups of devices as fit. If not
        even the first group fits, it takes the first windows of that group. The page also ends with the device at which
        `most_read` cells are reached, even within a group.
        """
        if len(self._scan.devices) == 1 and not self._aggregation.width:
            return parts, _Extent(1, Grid(1))
        devices = self._pages.in_request[parts[:, DEVICE]]
        rows = np.bincount(devices, parts[:, END] - parts[:, BEGIN], len(self._scan.devices))
        device_count = min(len(rows), 1 + int((rows.cumsum() * self._read_columns).searchsorted(most_read)))
        bins_so_far = self._most_bins_of_groups(parts, rows).cumsum()
        group_count = int(bins_so_far.searchsorted(most_bins, "right"))
        most_windows = _MOST_WINDOWS
        if not group_count or not bins_so_far[group_count - 1]:
            group_count += 1
            most_windows = most_bins
        if group_count < len(self._group_starts):
            device_count = min(device_count, int(self._group_starts[group_count]))
        if device_count < len(rows):
            parts = parts[devices < device_count]
        if not self._aggregation.width:
            return parts, _Extent(device_count, Grid(1))
        grid, last = self._windows_from(int(parts[:, FIRST].min()), int(parts[:, LAST].max()), most_windows)
        if last >= int(parts[:, LAST].max()):
            return parts, _Extent(device_count, grid)
        resume = self._first_time(between(parts, last + 1, GREATEST_TIME))
        return between(parts, LEAST_TIME, last), _Extent(device_count, grid, resume)

    def _most_bins_of_groups(self, parts: Positions, rows_of_devices: Values) -> Values:
        """Return, for each group of devices, an upper bound for the number of windows in which it has rows.

        The bounds are floats, because the number of windows may exceed 64 bits.
        """
        rows: Values = np.add.reduceat(rows_of_devices, self._group_starts)
        width = self._aggregation.width
        if not width:
            return np.minimum(rows, 1)
        groups = self._group_of[parts[:, DEVICE]]
        first = np.full(len(rows), GREATEST_TIME)
        last = np.full(len(rows), LEAST_TIME)
        np.minimum.at(first, groups, parts[:, FIRST])
        np.maximum.at(last, groups, parts[:, LAST])
        # The difference of two i64 may overflow. Read as u64, the result is correct.
        windows = (last - first).view(np.uint64) // np.uint64(width) + 2.0
        return np.where(windows < rows, windows, rows)

    def _windows_from(self, first: int, last: int, most_windows: int) -> tuple[Grid, int]:
        """Return the first windows of a time range, at most `most_windows`, and the last timestamp that they cover."""
        width = self._aggregation.width
        start = first - (first - self._aggregation.origin) % width
        if start < LEAST_TIME:
            # No grid can begin there, so this window gets a page of its own.
            return Grid(1), start + width - 1
        count = min(most_windows, (last - start) // width + 1)
        end = min(GREATEST_TIME, start + count * width - 1)
        return Grid(count, Windows(start, end, width, width)), end

    def _first_time(self, parts: Positions) -> int | None:
        """Return the timestamp of the first stored row in `parts`, so that the next page can skip an empty time range.

        A part is the rows of one device in one row group.
        """
        parts = self._reader.with_exact_rows(parts, self._pages.check)
        is_whole = parts[:, WHOLE] == 1
        times = [parts[is_whole, FIRST]]
        times += [
            each.source.times(each.number)[each.parts[:, BEGIN]] for each in self._reader.chunks(parts[~is_whole])
        ]
        return int(np.concatenate(times).min()) if len(parts) else None

    # ---- reading

    def _fill(self, parts: Positions, grid: Grid, limits: PageLimits, tables: Sequence[RunTable]) -> None:
        reader, check = self._reader, self._pages.check
        # Each point counts in one source only. But a condition and a count of rows need the cells of a row together.
        needs_whole_rows = self._filter is not None or PartialFunction.COUNT in self._functions[ROW]
        if needs_whole_rows and (is_shared := reader.may_share_rows(parts)).any():
            for page in self._pages.pages(parts[is_shared], limits):
                merged = reader.over(self._rows_of(page))
                merged_parts = merged.parts(LEAST_TIME, GREATEST_TIME)
                PartAggregator(merged, merged_parts, self._read_columns, check).fill(tables, grid)
            parts = parts[~is_shared]
        row_rule = self._pages.columns.row_rule
        aggregator = PartAggregator(
            reader, parts, self._read_columns, check, row_rule, self._filter, exact_rows=bool(self._functions[ROW])
        )
        aggregator.fill(tables, grid)

    def _rows_of(self, page: DevicePage) -> DeviceRows:
        """Return the rows of a page with its devices sorted, as a reader needs them."""
        devices = self._pages.in_request
        devices = devices[devices < len(page.counts)]
        devices = devices[page.counts[devices] > 0]
        counts = page.counts[devices].astype(np.int64)
        rows = ranges(page.counts.cumsum()[devices] - counts, counts)
        names = tuple(map(self._scan.devices.__getitem__, devices.tolist()))
        columns = {key: column.where(rows) for key, column in page.columns.items()}
        return DeviceRows(names, counts.cumsum(dtype=ENDS), page.times[rows], columns)

    def _page_of(self, sources: Sequence[_Tables], bins: Bins, extent: _Extent) -> DevicePage:
        """Build the response page from the `GroupTable`s that have collected the partial aggregates.

        The rows of a group of devices are assigned to its first device. Each function has a table in one of the
        `sources`. Each of these may know only the rows of its own columns.
        """
        first, *others = [(each.get(ROW) or next(iter(each.values()))).count for each in sources]
        (places,) = sum(others, first).nonzero()
        groups, numbers = bins.groups_and_windows(places)
        counts = np.bincount(self._group_starts[groups], minlength=extent.device_count).astype(ENDS)
        windows = extent.grid.windows
        if windows is not None:
            times = np.maximum(windows.start + numbers * windows.step, self._scan.first)
        elif self._aggregation.width:
            times = np.full(len(places), self._scan.first)
        else:
            # The ends of the range may be open, and no calendar has such times.
            times = np.full(len(places), min(max(0, self._scan.first), self._scan.last))
        results: dict[PartialFunction, dict[ColumnKey, Column]] = {}
        for together in chain.from_iterable(map(shared_tables, sources)):
            for function in together.functions:
                own = zip(together.keys, together.columns(function, places), strict=True)
                results.setdefault(function, {}).update(own)
        columns = {each.column: results[each.function][each.series or ROW] for each in self._partials}
        return DevicePage(counts, times, columns, extent.resume)
