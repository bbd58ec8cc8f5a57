"""Reads the rows of many devices of one database as a page, without a loop over devices or rows.

A scan keeps no state between pages. Each page says how far it came, and the next request begins there.
"""

from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import Column, Mask, ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import TIME, Times, Values, blank
from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.timeseries.read.chunks import BEGIN, DEVICE, END, FIRST, LAST, WHOLE, Chunk
from iotdb_cluster.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.timeseries.read.last_points import LastPoints, LastPointSearch, OpenDevices, SeriesTable
from iotdb_cluster.timeseries.read.visible_cells import ROW, RowRule, existing_rows, visible_columns
from iotdb_cluster.timeseries.schema.tree import DeviceKinds
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.schema import DataType

_CELLS_OF_A_TEXT = 8
"""A string counts as so many cells, because its length is unknown before it is read."""
_SHRINK = 4
"""If the strings of a page are too long, it is read again with a fraction of its rows."""


@dataclass(frozen=True, slots=True)
class PageLimits:
    """A page has at least one row, even if that exceeds a limit."""

    cells: int
    """Rows times columns, including the times and the empty cells."""
    text_bytes: int


class _TextsTooLong(Exception):
    """The strings of a page with several rows exceed its limit. `cells` is a smaller limit to try."""

    def __init__(self, cells: int) -> None:
        self.cells = max(1, cells // _SHRINK)


class _Position(NamedTuple):
    """A place in the order of a scan: the position of a device in the request, and a time."""

    device: int
    time: int


class _Columns:
    """The columns that a scan reads, for each kind of device."""

    def __init__(self, scan: DeviceScan, schema: DeviceKinds) -> None:
        self.kind_of = schema.kind_of
        self.chosen: list[list[ColumnKey]] = []
        readable: set[ColumnKey] = set()
        for kind in schema.kinds:
            keys = [(name, each.data_type) for name, each in kind.items()]
            keys = [key for key in keys if scan.readable is None or key[0] in scan.readable]
            readable.update(keys)
            self.chosen.append([key for key in keys if scan.measurements is None or key[0] in scan.measurements])
        self.row_rule = RowRule(sorted(readable), are_all=scan.readable is None)
        self.widths = self._widths()
        """For each device, the cells of a row in a page that ends with this device."""

    def _widths(self) -> Positions:
        added = np.zeros(len(self.kind_of), np.int64)
        known: set[ColumnKey] = set()
        for device in np.sort(np.unique(self.kind_of, return_index=True)[1]).tolist():
            new = set(self.chosen[self.kind_of[device]]) - known
            added[device] = sum(_CELLS_OF_A_TEXT if data_type is DataType.TEXT else 1 for _, data_type in new)
            known |= new
        return 1 + added.cumsum()

    def of_devices(self, devices: Positions) -> list[ColumnKey]:
        """The chosen columns of the devices at some positions, sorted."""
        kinds = np.flatnonzero(np.bincount(self.kind_of[devices]))  # There may be a position for each row of a page.
        return sorted({key for kind in kinds.tolist() for key in self.chosen[kind]})


@dataclass(frozen=True, slots=True)
class DeviceScanner:
    """Reads one page of a scan. `check` is called between chunks, and may stop the scan."""

    scan: DeviceScan
    open_devices: OpenDevices
    kinds_of: Callable[[tuple[str, ...]], DeviceKinds]
    check: Callable[[], None]

    def page(self, limits: PageLimits) -> DevicePage:
        read = self._newest_rows if self.scan.rows is RowChoice.NEWEST else self._rows
        while True:
            try:
                return read(limits)
            except _TextsTooLong as too_long:
                limits = replace(limits, cells=too_long.cells)

    def _columns(self) -> _Columns:
        return _Columns(self.scan, self.kinds_of(tuple(self.scan.devices)))

    def _rows(self, limits: PageLimits) -> DevicePage:
        devices = self.scan.devices
        with ExitStack() as stack:
            readers = [stack.enter_context(closing(each)) for each in self.open_devices(devices, len(devices))]
            if not readers:
                return _empty_page(len(devices))
            if len(readers) > 1:
                # The caller still knows a database that has been replaced by several. It must route the scan again.
                raise SlotMoving(f"the devices of a scan lie in {readers[0].database} and {readers[1].database}")
            # The schema is read after the reader was opened. So it has the series of all values that the reader sees.
            return _PageReader(self.scan, readers[0], self._columns(), limits, self.check).page()

    def _newest_rows(self, limits: PageLimits) -> DevicePage:
        scan, columns = self.scan, self._columns()
        cells = columns.widths * np.arange(1, len(scan.devices) + 1)
        count = max(1, int(cells.searchsorted(limits.cells, "right")))
        series = _series_with_rows(scan.devices[:count], columns)
        points, rows = LastPoints(series), np.flatnonzero(series.key_of == 0)
        search = LastPointSearch(points, self.open_devices, scan.first, scan.last, self.check, columns.row_rule)
        search.search_last_parts(np.arange(len(series)))
        search.search_all_parts(np.flatnonzero(~points.is_found[rows][series.device_of]))
        has_row, times = points.is_found[rows], points.times[rows]
        is_in_row = points.is_found & has_row[series.device_of] & (points.times == times[series.device_of])
        found: dict[ColumnKey, Column] = {}
        for number, key in enumerate(series.keys[1:], 1):
            own = np.flatnonzero(is_in_row & (series.key_of == number))
            values, valid = blank(count, key[1]), np.zeros(count, np.bool_)
            values[series.device_of[own]] = points.values[key[1]][own]
            valid[series.device_of[own]] = True
            found[key] = _kept_rows(values, valid, has_row)
        if count > 1 and sum(_text_bytes(column.values) for column in found.values()) > limits.text_bytes:
            raise _TextsTooLong(int(cells[count - 1]))
        return DevicePage(has_row.astype(ENDS), times[has_row], found)


def _series_with_rows(devices: Sequence[str], columns: _Columns) -> SeriesTable:
    """The chosen series of the first devices of a scan, and for each one a series of the first key, `ROW`."""
    every = np.arange(len(devices))
    keys = [ROW, *columns.of_devices(every)]
    numbers = {key: number for number, key in enumerate(keys)}
    kind_of = columns.kind_of[every].tolist()
    of_kind = {kind: np.array([numbers[key] for key in (ROW, *columns.chosen[kind])]) for kind in set(kind_of)}
    of_device = [of_kind[kind] for kind in kind_of]
    return SeriesTable(devices, keys, every.repeat([len(each) for each in of_device]), np.concatenate(of_device))


class _PageReader:
    """Chooses the parts of a page, merges their times, and then copies each value to its row."""

    def __init__(
        self, scan: DeviceScan, reader: DatabaseReader, columns: _Columns, limits: PageLimits, check: Callable[[], None]
    ) -> None:
        self._scan = scan
        self._reader = reader
        self._columns = columns
        self._limits = limits
        self._check = check
        positions = {device: at for at, device in enumerate(scan.devices)}
        self._in_request = np.array([positions[device] for device in reader.devices])
        """For each device of the reader, its position in the request."""

    def page(self) -> DevicePage:
        parts = self._parts_in_range()
        if not len(parts):
            return _empty_page(len(self._scan.devices))
        parts, end = self._first_parts(parts)
        chunks = list(self._reader.chunks(parts))
        rows = [ranges(chunk.parts[:, BEGIN], chunk.parts[:, END] - chunk.parts[:, BEGIN]) for chunk in chunks]
        devices = self._in_request[parts[:, DEVICE]].repeat(parts[:, END] - parts[:, BEGIN])
        times = np.concatenate([each.source.times(each.number)[own] for each, own in zip(chunks, rows, strict=True)])
        devices, times, targets = _merged(devices, times)
        count, end = self._cut(devices, times, end)
        devices, times = devices[:count], times[:count]
        builder = _PageBuilder(self._columns.of_devices(devices), count)
        for chunk, own, own_targets in zip(chunks, rows, np.split(targets, np.cumsum([*map(len, rows)])), strict=False):
            self._check()
            self._copy(chunk, own[own_targets < count], own_targets[own_targets < count], builder)
            if count > 1 and builder.text_bytes > self._limits.text_bytes:
                raise _TextsTooLong(count * int(self._columns.widths[devices[-1]]))
        read, resume = len(self._scan.devices), None
        if end is not None:
            has_begun = bool((self._in_request[parts[:, DEVICE]] == end.device).any())
            read, resume = (end.device + 1, end.time) if has_begun else (end.device, None)
        counts = np.bincount(devices[builder.exists], minlength=read).astype(ENDS)
        return DevicePage(counts, times[builder.exists], builder.columns(), resume)

    def _parts_in_range(self) -> Positions:
        """The parts of all devices. `BEGIN` and `END` enclose exactly the rows that the scan still needs."""
        scan = self._scan
        parts = self._reader.parts(scan.first, scan.last)
        if scan.resume is not None:
            is_begun = (self._in_request[parts[:, DEVICE]] == 0) & (parts[:, FIRST] < scan.resume)
            parts[is_begun, FIRST], parts[is_begun, WHOLE] = scan.resume, 0
            parts = parts[parts[:, FIRST] <= parts[:, LAST]]
        is_cut = parts[:, WHOLE] == 0
        cut = parts[is_cut]
        for chunk in self._reader.chunks(cut):
            self._check()
            chunk.parts[:, BEGIN], chunk.parts[:, END] = chunk.rows_between(chunk.parts[:, FIRST], chunk.parts[:, LAST])
        parts[is_cut] = cut
        found: Positions = parts[parts[:, BEGIN] < parts[:, END]]
        return found

    def _first_parts(self, parts: Positions) -> tuple[Positions, _Position | None]:
        """The parts that fit into the page, and where the first of the others begins."""
        order = np.lexsort((parts[:, FIRST], self._in_request[parts[:, DEVICE]]))
        devices, firsts = self._in_request[parts[order, DEVICE]], parts[order, FIRST]
        cells = (parts[order, END] - parts[order, BEGIN]).cumsum() * self._columns.widths[devices]
        last = max(0, int(cells.searchsorted(self._limits.cells, "right")) - 1)
        # Parts that begin together stay together. Otherwise the page could end where it begins.
        count = last + int(np.count_nonzero((devices[last:] == devices[last]) & (firsts[last:] == firsts[last])))
        if count == len(parts):
            return parts, None
        return parts[np.sort(order[:count])], _Position(int(devices[count]), int(firsts[count]))

    def _cut(self, devices: Positions, times: Times, end: _Position | None) -> tuple[int, _Position | None]:
        """How many of the merged rows the page has, and where the next page begins.

        Rows from `end` on may have further values in parts that were not chosen.
        """
        count = len(times)
        if end is not None:
            count = int(np.count_nonzero((devices < end.device) | (times < end.time)))
        most = max(1, self._limits.cells // int(self._columns.widths[devices[-1]]))
        if count <= most:
            return count, end
        return most, _Position(int(devices[most]), int(times[most]))

    def _copy(self, chunk: Chunk, rows: Positions, targets: Positions, builder: "_PageBuilder") -> None:
        """Copy some rows of a chunk to their rows in the page."""
        if not len(rows):
            return
        keys = self._columns.of_devices(self._in_request[chunk.parts[:, DEVICE]])
        keys = [key for key in keys if key in builder.values]
        source, target = _as_slice(rows), _as_slice(targets)
        for key, column in zip(keys, visible_columns(self._reader, chunk, keys), strict=True):
            if column is None:
                continue
            if column.valid is None:
                builder.put(key, target, column.values[source])
            else:
                has_value = column.valid[source]
                builder.put(key, targets[has_value], column.values[source][has_value])
        if self._scan.rows is RowChoice.ALL:
            exists = existing_rows(self._reader, chunk, self._columns.row_rule)
            builder.exists[target if exists is None else targets[exists[source]]] = True


class _PageBuilder:
    """The columns of a page while they are filled. A cell gets at most one value, because replaced ones are hidden."""

    def __init__(self, keys: Sequence[ColumnKey], count: int) -> None:
        self.values = {key: blank(count, key[1]) for key in keys}
        self._valid = {key: np.zeros(count, np.bool_) for key in keys}
        self.exists = np.zeros(count, np.bool_)
        self.text_bytes = 0

    def put(self, key: ColumnKey, rows: Positions | slice, values: Values) -> None:
        self.values[key][rows] = values
        self._valid[key][rows] = True
        self.exists[rows] = True
        self.text_bytes += _text_bytes(values)

    def columns(self) -> dict[ColumnKey, Column]:
        """The columns with only the rows that exist."""
        return {key: _kept_rows(values, self._valid[key], self.exists) for key, values in self.values.items()}


def _merged(devices: Positions, times: Times) -> tuple[Positions, Times, Positions]:
    """The different pairs of device and time, sorted, and for each given row the position of its pair."""
    if _is_sorted(devices, times):
        return devices, times, np.arange(len(times))
    # Sources mostly follow each other in time, and then a sort by device is enough.
    order = np.argsort(devices, kind="stable")
    if not _is_sorted(devices[order], times[order]):
        order = np.lexsort((times, devices))
    devices, times = devices[order], times[order]
    is_new = np.append(True, (devices[1:] != devices[:-1]) | (times[1:] != times[:-1]))
    targets = np.empty(len(order), np.int64)
    targets[order] = is_new.cumsum() - 1
    return devices[is_new], times[is_new], targets


def _is_sorted(devices: Positions, times: Times) -> bool:
    """True if rows are sorted by device and time, and no device has a time twice."""
    return bool(((devices[1:] > devices[:-1]) | ((devices[1:] == devices[:-1]) & (times[1:] > times[:-1]))).all())


def _as_slice(positions: Positions) -> Positions | slice:
    """A slice if the positions are consecutive. It copies several times as fast."""
    is_run = (np.diff(positions) == 1).all()
    return slice(int(positions[0]), int(positions[-1]) + 1) if is_run else positions


def _kept_rows(values: Values, valid: Mask, keep: Mask) -> Column:
    if not keep.all():
        values, valid = values[keep], valid[keep]
    return Column(values, None if valid.all() else valid)


def _text_bytes(values: Values) -> int:
    return sum(map(len, values)) if values.dtype.hasobject else 0


def _empty_page(devices: int) -> DevicePage:
    return DevicePage(np.zeros(devices, ENDS), np.empty(0, TIME), {})
