"""Builds a page of a scan in sparse form, whose size and cost follow from its points (docs/internals/reads.md).

The terms *chunk* and *part* are explained in `chunks.py`. A *position* is a place in the order of a scan: the number of
a device in the request, and a time.

How many points a part has is only known once it is decoded. So the chunks are read in the order in which they begin.
Whenever too many points are held, the end of the page moves forward, and the points after it are dropped.
A condition is tested last, when each row has all its points. So a page may have few rows although it has read many.
"""

from dataclasses import replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Mask, last_of_equal, ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.sparse import CELLS_PER_POINT, Cells, SparseColumns, concatenated_cells, is_sparse
from iotdb_cluster.columns.values import TIME, Times, blank
from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, DEVICE, END, FIRST, LAST, Chunk, between
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits, PageReader, Position, empty_page
from iotdb_cluster.storage.timeseries.read.visible_points import VisiblePoints
from iotdb_cluster.types.devices import RowChoice
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType

MANY_COLUMNS = CELLS_PER_POINT + 1
"""The width from which a page may be sparse."""

CELLS_OF_A_POINT = 3
"""The cells that a point counts as in the size of a page. It has a row and a column number, and often a time."""

_CELLS_OF_A_NAME = 32
"""The cells that the name of a column counts as, when the devices of a page are chosen."""

_STORED_PAGES = 16
"""The number of pages' worth of stored rows after which a page ends, even if few of them have a wanted point."""


def suits_sparse_page(pages: PageReader, parts: Positions) -> bool:
    """Tell whether the caller takes a sparse page, and most cells of a page with these row ranges would be empty.

    This decodes nothing. A sparse chunk is assumed to have one point per row, and any other to be filled.
    """
    scan = pages.scan
    if not scan.takes_sparse_pages or scan.limit is not None or scan.aggregation is not None or not len(parts):
        return False
    # The page learns of a row only from its points. A row that passes a condition has a value in a tested column.
    reads_all_rows = scan.measurements is None or bool(scan.condition)
    if not (scan.rows is RowChoice.WITH_VALUES or (scan.rows is RowChoice.ALL and reads_all_rows)):
        return False
    if pages.columns.widths[-1] < MANY_COLUMNS:
        return False
    width = max(map(len, pages.columns.chosen))
    chunks = list(pages.reader.chunks(parts))
    counts = parts[:, END] - parts[:, BEGIN]
    widths = [1 if chunk.source.is_sparse else min(width, len(chunk.source.keys())) for chunk in chunks]
    points = int((counts * np.repeat(widths, [len(chunk.parts) for chunk in chunks])).sum())
    # The bands of a wide device have the same rows, which count only once.
    rows = int(np.unique(np.column_stack((parts[:, [DEVICE, FIRST, LAST]], counts)), axis=0)[:, -1].sum())
    return is_sparse(points, rows, len(pages.columns.key_set_of(pages.in_request[parts[:, DEVICE]])))


class _Piece(NamedTuple):
    """Rows that have a visible point, such as those of one chunk.

    `devices` has the number of each row's device in the request.
    """

    devices: Positions
    times: Times
    columns: SparseColumns

    def where(self, keep: Mask) -> _Piece:
        return self if keep.all() else _Piece(self.devices[keep], self.times[keep], self.columns.where(keep))

    def before(self, end: Position) -> _Piece:
        return self.where((self.devices < end.device) | ((self.devices == end.device) & (self.times < end.time)))

    def loads(self, limits: PageLimits) -> np.ndarray:
        """Return the share of a page that each row takes, by its points and by the size of its strings."""
        loads = np.zeros(len(self.times))
        for data_type, cells in self.columns.cells.items():
            loads += np.bincount(cells.rows, minlength=len(loads)) * (CELLS_OF_A_POINT / limits.cells)
            if data_type is DataType.TEXT:
                sizes = np.fromiter(map(len, cells.values.tolist()), np.int64, len(cells.values))
                loads += np.bincount(cells.rows, sizes, len(loads)) / limits.text_bytes
        return loads


def sparse_page(pages: PageReader, parts: Positions, limits: PageLimits) -> DevicePage:
    """Return a page with the first rows of these row ranges that have a value, and pass the scan's condition.

    Its first row may exceed the limits.
    """
    if pages.columns.filter is not None:
        parts = pages.columns.filter.candidates(pages.reader, parts)
    return _SparsePage(pages, parts, limits).read() if len(parts) else empty_page(len(pages.scan.devices))


class _SparsePage:
    def __init__(self, pages: PageReader, parts: Positions, limits: PageLimits) -> None:
        self._pages = pages
        self._limits = limits
        devices = pages.in_request[parts[:, DEVICE]]
        fitting = int(pages.columns.widths.searchsorted(limits.cells // _CELLS_OF_A_NAME, "right"))
        # Devices that add no column to the first one cost nothing.
        alike = int(pages.columns.widths.searchsorted(pages.columns.widths[devices.min()], "right"))
        self._end = Position(max(fitting, alike), LEAST_TIME)
        """The position at which the next page begins, as far as is known."""
        self._parts = parts[devices < self._end.device]
        self._chosen = pages.columns.key_set_of(devices[devices < self._end.device])
        self._points = VisiblePoints(pages.reader, self._chosen.union(pages.columns.tested))
        self._pieces: list[_Piece] = []
        self._load = 0.0
        """The size of the pieces, in pages."""

    def read(self) -> DevicePage:
        chunks = [(self._bounds(chunk), chunk) for chunk in self._pages.reader.chunks(self._parts)]
        reached = Position(0, LEAST_TIME)
        stored_rows = 0
        for (begin, last), chunk in sorted(chunks, key=lambda pair: pair[0]):
            is_enough = self._load >= 1 / 2 or CELLS_OF_A_POINT * stored_rows > _STORED_PAGES * self._limits.cells
            if is_enough and begin > reached:
                self._end = min(self._end, begin)
            if begin >= self._end:
                break
            self._pages.check()
            self._add(chunk)
            reached = max(reached, last)
            stored_rows += int((chunk.parts[:, END] - chunk.parts[:, BEGIN]).sum())
            if self._load > 2:
                self._cut()
        if self._load > 1:
            self._cut()
        return self._page()

    def _bounds(self, chunk: Chunk) -> tuple[Position, Position]:
        """Return the first and the last position of a chunk's row ranges."""
        devices = self._pages.in_request[chunk.parts[:, DEVICE]]
        low, high = devices.argmin(), devices.argmax()
        first, last = chunk.parts.item(low, FIRST), chunk.parts.item(high, LAST)
        return Position(devices.item(low), first), Position(devices.item(high), last)

    def _add(self, chunk: Chunk) -> None:
        """Read the points of a chunk that lie before the end of the page."""
        in_request, end = self._pages.in_request, self._end
        parts = chunk.parts[in_request[chunk.parts[:, DEVICE]] <= end.device]
        parts = between(parts, LEAST_TIME, np.where(in_request[parts[:, DEVICE]] < end.device, GREATEST_TIME, end.time))
        parts = self._pages.reader.with_exact_rows(parts, self._pages.check)
        if not len(parts):
            return
        columns = self._points.of_chunk(Chunk(chunk.source, chunk.number, parts))
        counts = parts[:, END] - parts[:, BEGIN]
        devices = np.zeros(columns.count, np.int64)
        devices[ranges(parts[:, BEGIN], counts)] = in_request[parts[:, DEVICE]].repeat(counts)
        piece = _Piece(devices, chunk.source.times(chunk.number), columns).where(columns.has_value()).before(end)
        if len(piece.times):
            self._pieces.append(piece)
            self._load += float(piece.loads(self._limits).sum())

    def _merged_rows(self) -> tuple[Positions, Times, Positions]:
        """Return the device and time of each distinct row, sorted, and where each row of the pieces is among them."""
        devices = np.concatenate([np.empty(0, np.int64), *(piece.devices for piece in self._pieces)])
        times = np.concatenate([np.empty(0, TIME), *(piece.times for piece in self._pieces)])
        if ((devices[1:] > devices[:-1]) | ((devices[1:] == devices[:-1]) & (times[1:] > times[:-1]))).all():
            return devices, times, np.arange(len(times))
        order = np.lexsort((times, devices))
        devices, times = devices[order], times[order]
        is_last = last_of_equal(devices) | last_of_equal(times)
        targets = np.empty_like(order)
        targets[order] = is_last.cumsum() - is_last
        return devices[is_last], times[is_last], targets

    def _cut(self) -> None:
        """Move the end of the page forward, so that the rows before it fit. The first row always stays."""
        devices, times, targets = self._merged_rows()
        loads = np.bincount(targets, np.concatenate([piece.loads(self._limits) for piece in self._pieces])).cumsum()
        count = max(1, int(loads.searchsorted(1, "right")))
        if count < len(times):
            self._end = Position(devices.item(count), times.item(count))
            self._pieces = [kept for piece in self._pieces if len((kept := piece.before(self._end)).times)]
            self._load = float(loads[count - 1])

    def _page(self) -> DevicePage:
        devices, times, targets = self._merged_rows()
        own_targets = np.split(targets, np.cumsum([len(piece.times) for piece in self._pieces]))
        cells: dict[DataType, Cells] = {}
        for data_type, names in self._points.names.items():
            parts = [Cells(names, np.empty(0, np.intp), np.empty(0, np.int32), blank(0, data_type))]
            for piece, own in zip(self._pieces, own_targets, strict=False):
                if (found := piece.columns.cells.get(data_type)) is not None:
                    parts.append(replace(found, rows=own[found.rows]))
            cells[data_type] = concatenated_cells(parts).in_order()
        rows = _Piece(devices, times, SparseColumns(len(times), cells))
        if (row_filter := self._pages.columns.filter) is not None:
            rows = rows.where(row_filter.holds(rows.columns, len(times)))
            rows = rows._replace(columns=rows.columns.only(self._chosen))
        end = self._end
        read, resume = (end.device, None) if end.time == LEAST_TIME else (end.device + 1, end.time)
        counts = np.bincount(rows.devices, minlength=read).astype(ENDS)
        return DevicePage(counts, rows.times, rows.columns, resume)
