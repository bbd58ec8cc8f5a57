"""Reads plain ALIGN BY DEVICE by scans of many devices, instead of opening and merging each series."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

import numpy as np

from iotdb_cluster.server.query.operators.streams import Computed, RowStream
from iotdb_cluster.server.query.plan.scopes import Scope
from iotdb_cluster.server.query.predicates import PointFilters, Predicate
from iotdb_cluster.server.query.rows import DataTypes, Rows, concat_rows, empty_column
from iotdb_cluster.server.query.scan.devices import scan_devices
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.sql.expressions import Path
from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.device_pages import DevicePage
from iotdb_cluster.storage.columns.filters import is_time_range, time_bounds
from iotdb_cluster.storage.columns.frames import Column, Mask
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.values import object_array
from iotdb_cluster.storage.columns.widening import check_no_wider
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.paths import split_series

MANY_DEVICES = 8
MANY_ROWS = 100
"""For fewer devices, or if LIMIT needs fewer rows, a scan saves nothing."""
BATCH_CELLS = 1 << 17
"""A device with more cells is read series by series. That is as fast, and keeps each series one snapshot."""
_MOST_DEVICES = 2_048
_LEAST_DEVICES = 16


@dataclass(frozen=True, slots=True)
class PlainDevices:
    """The scopes of a query whose columns are only measurements, and whose condition is only a range of times."""

    scopes: Sequence[Scope]
    devices: Sequence[str]
    keys: Sequence[ColumnKey | None]
    """For each column after the device. None if no device has it."""
    first: int
    last: int


def plain_devices(
    finder: RouteFinder, scopes: Sequence[Scope], times: Predicate | None, needed_rows: int | None
) -> PlainDevices | None:
    """None unless scans can read these scopes of ALIGN BY DEVICE, and are faster."""
    if len(scopes) < MANY_DEVICES or (needed_rows is not None and needed_rows < MANY_ROWS):
        return None
    if not supports(finder.node.cluster.state.format, Feature.DEVICE_SCANS):
        return None
    condition = PointFilters(times).of(0)
    if condition is not None and not is_time_range(condition):
        return None
    devices: list[str] = []
    keys: dict[int, ColumnKey] = {}
    for scope in scopes:
        if scope.where is not None or scope.keys:
            return None
        types = {series.path: series.data_type for series in scope.series}
        for place, output in enumerate(scope.outputs):
            if output is None:
                continue
            if not isinstance(output, Path):
                return None
            key = split_series(output.path)[1], types[output.path]
            if keys.setdefault(place, key) != key:
                return None  # An alias stands for different measurements.
        devices.append(split_series(scope.series[0].path)[0])
    in_order = [keys.get(place) for place in range(len(scopes[0].outputs))]
    return PlainDevices(scopes, devices, in_order, *time_bounds(condition))


class DeviceBatches:
    """Reads the devices in their order, as many at once as fit into a batch."""

    def __init__(self, finder: RouteFinder, plain: PlainDevices, types: DataTypes, needed_rows: int | None) -> None:
        """`types` are those of the rows, which begin with the device."""
        self._finder = finder
        self._plain = plain
        self._types = types
        self._cells = BATCH_CELLS if needed_rows is None else min(BATCH_CELLS, needed_rows * len(types))
        names = frozenset(key[0] for key in plain.keys if key is not None)
        self._scan = DeviceScan((), names, plain.first, plain.last, RowChoice.WITH_VALUES)
        self._done = 0
        """The number of devices that were read."""

    def streams(self, alone: Callable[[Scope], RowStream]) -> Iterator[RowStream]:
        """Read each stream to its end before taking the next one. `alone` reads a device that exceeds a batch."""
        scopes = self._plain.scopes
        batch_devices = _MOST_DEVICES
        long_devices = 1
        while self._done < len(scopes):
            begin = self._done
            end = min(len(scopes), begin + batch_devices)
            yield Computed(self._types, [partial(self._read, end)])
            read_devices = self._done - begin
            batch_devices = min(_MOST_DEVICES, max(_LEAST_DEVICES, 2 * read_devices))
            if read_devices:
                long_devices = 1
                continue
            # The next devices are probably long, too. Each failed attempt doubles the number that is not tried.
            yield from map(alone, scopes[begin : begin + long_devices])
            self._done = begin + long_devices
            long_devices *= 2

    async def _read(self, end: int) -> Rows:
        """The rows of the next devices before the position `end`, as far as all of their rows fit."""
        waiting = np.arange(self._done, end)
        cells = 0
        parts: list[Rows] = []
        devices_of_rows: list[Positions] = []
        while len(waiting) and cells < self._cells:
            # A scan covers one region, so it may skip devices. They wait for the next scan.
            scan = replace(self._scan, devices=[self._plain.devices[at] for at in waiting.tolist()])
            places, page = await scan_devices(self._finder, scan, None, self._cells)
            asked = waiting[places]
            in_page = asked[: len(page.counts)]
            complete_count = len(in_page) if page.resume is None else len(in_page) - 1
            if complete_count < len(asked):
                # Devices must stay in order, so the batch ends at the first one that did not fit.
                end = int(asked[complete_count])
            waiting = np.delete(waiting, places)
            waiting = waiting[waiting < end]
            cells += len(page.times) * len(self._types)
            parts.append(self._rows_of(page, in_page))
            devices_of_rows.append(in_page.repeat(page.counts))
        self._done = int(waiting[0]) if len(waiting) else end
        return self._in_order(concat_rows(parts, self._types), np.concatenate(devices_of_rows))

    def _in_order(self, rows: Rows, device_of_row: Positions) -> Rows:
        """Sort rows by device. Drop those without a value, and those of devices that a later batch reads again."""
        has_value = rows.select(range(1, len(self._types))).has_value()
        (kept,) = (has_value & (device_of_row < self._done)).nonzero()
        return rows.take(kept[np.argsort(device_of_row[kept], kind="stable")])

    def _rows_of(self, page: DevicePage, positions: Positions) -> Rows:
        """The page with the columns of the query. A device may have a measurement that its scope does not select."""
        scopes, count = [self._plain.scopes[at] for at in positions.tolist()], len(page.times)
        labels = object_array([scope.labels[0].encode("utf-8", "surrogateescape") for scope in scopes])
        is_selected: Mask = np.array([[output is not None for output in scope.outputs] for scope in scopes])
        columns = [Column(labels.repeat(page.counts))]
        for place, key in enumerate(self._plain.keys):
            if key is not None:
                check_no_wider(page.columns, key, is_selected[:, place].repeat(page.counts))
            column = None if key is None else page.columns.get(key)
            if column is None:
                column = empty_column(count, self._types[1 + place])
            elif not is_selected[:, place].all():
                valid = is_selected[:, place].repeat(page.counts)
                column = Column(column.values, valid if column.valid is None else valid & column.valid)
            columns.append(column)
        return Rows(page.times, tuple(columns))
