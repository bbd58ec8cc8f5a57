"""Asks for the stored points around some rows, because a value that moves must not displace one of them."""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.collisions.finding import are_within, value_keys
from iotdb_cluster.collisions.sent_values import RowsWrite, series_keys
from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.numbering import Coded, hashes_of
from iotdb_cluster.columns.point_groups import point_groups
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

_SCANS_MAX = 256


class Scan(NamedTuple):
    """Some series, and a time range that includes both of its ends."""

    devices: Sequence[str]
    measurements: Sequence[str]
    first: int
    last: int


class StoredPoints:
    """What the cluster has within `reach` of some rows. The caller of `resolve` adds the results of the `scans`."""

    def __init__(self, write: RowsWrite, rows: Positions, reach: int) -> None:
        self._write = write
        self._rows = rows
        self._reach = reach
        self.values: dict[int, dict[int, int]] = {}
        """The `value_keys` by timestamp, for the `series_keys` of each series."""
        self.float_series: set[int] = set()
        """The series of the type FLOAT, which has rounded the values that were sent."""

    def scans(self) -> Iterator[Scan]:
        """Cover the rows by a limited number of time ranges, which leave out the widest gaps."""
        write, reach = self._write, self._reach
        values = write.values_in(self._rows)
        order = write.times[values.rows].argsort()
        gaps = np.diff(write.times[values.rows[order]].astype(np.float64))
        wide = (gaps > 2 * reach).nonzero()[0]
        for part in filter(len, np.split(order, np.sort(wide[np.argsort(-gaps[wide])[: _SCANS_MAX - 1]]) + 1)):
            rows = values.rows[part]
            devices = set(map(write.devices.__getitem__, np.unique(rows).tolist()))
            first, last = write.times.item(rows[0]) - reach, write.times.item(rows[-1]) + reach
            names = set(values.names.take(part).values)
            yield Scan(sorted(devices), sorted(names), max(first, LEAST_TIME), min(last, GREATEST_TIME))

    def add_page(self, page: DeviceRows) -> None:
        """Add a response to a scan."""
        for group in point_groups(page):
            devices, names = (Coded(own, group.series_of) for own in zip(*group.series, strict=True))
            self.add(devices, names, group.times, group.values)

    def add(self, devices: Sequence[str], names: Sequence[str], times: Times, values: NDArray[Any]) -> None:
        """Add points of one type. Each argument has an item for each point."""
        keys = self._write.row_keys()[self._rows]
        near = are_within(hashes_of(devices) + times, keys - self._reach, keys + self._reach).nonzero()[0]
        series = series_keys(devices, near, hashes_of(names)[near], self._write.sender)
        for key, time, value in np.column_stack([series, times[near], value_keys(values[near])]).tolist():
            self.values.setdefault(key, {})[time] = value
        if values.dtype.kind == "f" and values.itemsize == 4:
            self.float_series.update(series.tolist())
