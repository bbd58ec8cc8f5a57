"""Reads a page (one response) of the rows of many devices of one database, without a loop over devices or rows.

A scan keeps no state between pages. Each page says how far it came, and the next request begins there.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.series_table import ROW
from iotdb_cluster.columns.values import Values, blank
from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.storage.timeseries.read.chunks import DEVICE, FIRST, LAST, between
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.edge_rows import with_edge_rows
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints, LastPointSearch, OpenDevices
from iotdb_cluster.storage.timeseries.read.page_extent import page_extent
from iotdb_cluster.storage.timeseries.read.page_reader import (
    PageLimits,
    PageReader,
    PageStrings,
    empty_page,
    fitting_page,
)
from iotdb_cluster.storage.timeseries.read.row_search import RowSearch
from iotdb_cluster.storage.timeseries.read.scan_columns import ScanColumns
from iotdb_cluster.storage.timeseries.read.single_device import single_device_page
from iotdb_cluster.storage.timeseries.read.sparse_pages import sparse_page, suits_sparse_page
from iotdb_cluster.storage.timeseries.schema.tree import DeviceKinds
from iotdb_cluster.types.devices import DeviceScan, RowChoice


@dataclass(frozen=True, slots=True)
class DeviceScanner:
    """Reads one page of a scan: as many rows as fit into a response.

    `check` is called between row groups and memory blocks, and may stop the scan.
    """

    scan: DeviceScan
    open_devices: OpenDevices
    kinds_of: Callable[[tuple[str, ...]], DeviceKinds]
    check: Callable[[], None]

    def page(self, limits: PageLimits) -> DevicePage:
        """Return the first page of rows of a scan that has no aggregation."""
        if self.scan.rows is RowChoice.NEWEST and not self.scan.condition:
            # The statistics of files have the last values, so this search decodes less than a page does.
            return fitting_page(self._newest_rows, limits)
        with self.opened() as pages:
            if pages is None:
                return empty_page(len(self.scan.devices))
            search = RowSearch(pages, limits, self.scan.first, self.scan.last)
            if self.scan.limit is not None:
                return self.first_rows(pages, limits, *search.range_of(self.scan.limit))
            if self.scan.rows is RowChoice.NEWEST:
                return self._page_of(pages, _newest_parts(pages, search), limits)
            return self.first_rows(pages, limits, self.scan.first, self.scan.last)

    def open(self) -> PageReader | None:
        """Open a `PageReader` on one state of the scan's devices, or return None if the store has none of them.

        The caller must close its `reader`.
        """
        readers = self.open_devices(self.scan.devices)
        try:
            if len(readers) > 1:
                # The caller still knows a database that has been replaced by several. It must route the scan again.
                raise SlotMoving(f"the devices of a scan lie in {readers[0].database} and {readers[1].database}")
            return self._page_reader(readers[0]) if readers else None
        except BaseException:
            for reader in readers:
                reader.close()
            raise

    @contextmanager
    def opened(self) -> Iterator[PageReader | None]:
        """Return a context with the result of `open`, which it closes at its end."""
        pages = self.open()
        try:
            yield pages
        finally:
            if pages is not None:
                pages.reader.close()

    def _page_reader(self, reader: DatabaseReader) -> PageReader:
        # The schema is read after the reader was opened. So it has the series of all values that the reader sees.
        columns = self._columns()
        used = columns.used_measurements()
        reader.restrict_to(used)
        if self.scan.rows is RowChoice.WITH_VALUES or self.scan.condition:
            # Only rows with a value of these measurements can count.
            reader.choose_measurements(used)
        if columns.filter is not None:
            reader.require(*columns.filter.required())
        return PageReader(self.scan, reader, columns, self.check)

    def _columns(self) -> ScanColumns:
        return ScanColumns(self.scan, self.kinds_of(tuple(self.scan.devices)))

    def first_rows(self, pages: PageReader, limits: PageLimits, first: int, last: int) -> DevicePage:
        """Return the first page of the rows from `first` to `last`."""
        if not pages.reader.timeline.is_long(first, last):
            return self._page_of(pages, pages.reader.parts(first, last), limits)
        extent = page_extent(pages, limits, first, last)
        (places,) = (pages.in_request < extent.device_count).nonzero()
        page = self._page_of(pages, pages.reader.parts(*extent.batch, places=places), limits)
        if page.resume is not None or len(page.counts) < extent.device_count:
            return page
        resume = extent.batch.last + 1 if extent.batch.last < last else None
        return replace(page, counts=page.counts[: extent.device_count], resume=resume)

    def _page_of(self, pages: PageReader, parts: Positions, limits: PageLimits) -> DevicePage:
        if self.scan.resume is not None:
            parts = pages.parts_from(parts, 0, self.scan.resume)
        if suits_sparse_page(pages, parts):
            return sparse_page(pages, parts, limits)
        parts = _with_known_rows(pages, parts, limits)
        return single_device_page(pages, parts, limits) or pages.page(parts, limits)

    def _newest_rows(self, limits: PageLimits) -> DevicePage:
        scan, columns = self.scan, self._columns()
        cells = columns.widths * np.arange(1, len(scan.devices) + 1)
        count = max(1, int(cells.searchsorted(limits.cells, "right")))
        series = columns.series(np.arange(count), [[ROW, *keys] for keys in columns.chosen])
        points = LastPoints(series, PageStrings(limits, count, int(cells[count - 1])).count)
        rows = np.flatnonzero(series.key_of == 0)
        search = LastPointSearch(points, self.open_devices, scan.first, scan.last, self.check, columns.row_rule)
        search.run(np.arange(len(series)), decided_by=rows[series.device_of])
        has_row, times = points.is_found[rows], points.times[rows]
        is_in_row = points.is_found & has_row[series.device_of] & (points.times == times[series.device_of])
        found: dict[ColumnKey, Column] = {}
        for number, key in enumerate(series.keys[1:], 1):
            own = np.flatnonzero(is_in_row & (series.key_of == number))
            values, valid = blank(count, key[1]), np.zeros(count, np.bool_)
            values[series.device_of[own]] = points.values[key[1]][own]
            valid[series.device_of[own]] = True
            found[key] = _kept_rows(values, valid, has_row)
        return DevicePage(has_row.astype(ENDS), times[has_row], found)


def _newest_parts(pages: PageReader, search: RowSearch) -> Positions:
    """Return the row ranges (parts) with the newest row of each device, narrowed to the timestamp of that row.

    For a device that has stopped writing, this row may be years older than those of the others.
    """
    has_row, newest = search.newest_times()
    (places,) = has_row[pages.in_request].nonzero()
    batch = pages.reader.timeline.at_times(np.unique(newest[has_row]).tolist())
    parts = pages.reader.parts(*batch, places=places)
    times = newest[pages.in_request[parts[:, DEVICE]]]
    return between(parts, times, times)


def _with_known_rows(pages: PageReader, parts: Positions, limits: PageLimits) -> Positions:
    """Replace row ranges (`parts`) of which only the first or last row is wanted, where `with_edge_rows` can.

    Their rows are built from the file's statistics, which saves decoding. It is done only if these rows fit into a
    page, and no other columns decide whether they exist.
    """
    columns = pages.columns
    count = int(np.count_nonzero(parts[:, FIRST] == parts[:, LAST]))
    if not 0 < count * int(columns.widths[-1]) <= limits.cells or not columns.row_rule.are_all:
        return parts
    chosen = columns.of_devices(pages.in_request[parts[:, DEVICE]])
    return with_edge_rows(pages.reader, parts, [*chosen, *columns.tested])


def _kept_rows(values: Values, valid: Mask, keep: Mask) -> Column:
    if not keep.all():
        values, valid = values[keep], valid[keep]
    return Column(values, None if valid.all() else valid)
