"""Reads one series of a store page by page, all from the same state, for callers that address one replica."""

from dataclasses import replace

import numpy as np

from iotdb_cluster.columns.filters import fulfilled, time_bounds
from iotdb_cluster.columns.frames import Points
from iotdb_cluster.columns.values import TIME, Times, Values
from iotdb_cluster.storage.timeseries.read.device_scan import DeviceScanner
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.types.devices import SCAN_MAX_TESTS, Condition, DeviceScan, MeasurementTest, RowChoice
from iotdb_cluster.types.filters import And, Compare, Filter, FilterKind
from iotdb_cluster.types.paths import split_series

_PAGE = PageLimits(cells=1 << 17, text_bytes=16 << 20)
"""A page has about one row group. Its strings take less than a quarter of the largest frame."""

_NO_POINTS = Points(np.empty(0, TIME), np.empty(0, TIME))


def scan_of_series(path: str, condition: Filter | None) -> DeviceScan:
    """Return a scan that finds at least those points of a series that match a checked filter."""
    device, measurement = split_series(path)
    scan = DeviceScan((device,), frozenset({measurement}), *time_bounds(condition), RowChoice.WITH_VALUES)
    tests = _required_tests(measurement, condition)[:SCAN_MAX_TESTS]
    return replace(scan, rows=RowChoice.ALL, condition=tests) if tests else scan


def _required_tests(measurement: str, condition: Filter | None) -> Condition:
    match condition:
        case And(left, right):
            return _required_tests(measurement, left) + _required_tests(measurement, right)
        case Compare(op, FilterKind.VALUE, constant):
            return ((MeasurementTest(measurement, op, constant.value),),)
    return ()


class SeriesScan:
    """The points of a series that match a filter, as they were when the scan was opened. For one thread at a time.

    It keeps its files on disk until it has read its last page, or is closed.
    """

    def __init__(self, scanner: DeviceScanner, condition: Filter | None) -> None:
        self._scanner = scanner
        self._condition = condition
        self._pages = scanner.open()
        self._next_time = scanner.scan.first
        self._ready = _NO_POINTS
        if self._pages is not None and not self._pages.columns.chosen[0]:
            self.close()

    @property
    def has_more(self) -> bool:
        """False if no point is left. True does not promise one."""
        return self._pages is not None or len(self._ready) > 0

    def next_batch(self, most_points: int) -> tuple[Times, Values]:
        """Return the next points, at most `most_points`. There are none only at the end."""
        while not len(self._ready) and self._pages is not None:
            page = self._scanner.first_rows(self._pages, _PAGE, self._next_time, self._scanner.scan.last)
            if page.resume is None:
                self.close()
            else:
                self._next_time = page.resume
            for (_, data_type), column in page.columns.items():
                points = column.present(page.times)
                condition = self._condition
                self._ready = points if condition is None else points.where(fulfilled(condition, points, data_type))
        batch = self._ready.slice(0, most_points)
        self._ready = self._ready.slice(most_points, len(self._ready)) or _NO_POINTS
        return batch.times, batch.values

    def close(self) -> None:
        """Release files and memory. A second call does nothing."""
        pages, self._pages = self._pages, None
        self._ready = _NO_POINTS
        if pages is not None:
            pages.reader.close()
