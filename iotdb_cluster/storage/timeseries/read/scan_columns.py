"""Determines the columns that a scan returns and tests, once for each kind of device.

A device's *kind* is its set of measurements and types, which many devices usually share.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property, partial
from itertools import chain

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.storage.timeseries.read.row_filter import RowFilter
from iotdb_cluster.storage.timeseries.read.visible_cells import RowRule
from iotdb_cluster.storage.timeseries.schema.tree import DeviceKinds
from iotdb_cluster.types.devices import DeviceScan
from iotdb_cluster.types.schema import DataType, Measurement

_CELLS_OF_A_TEXT = 8
"""The number of cells that a string counts as, because its length is unknown before it is read."""


def cells_of(data_type: DataType) -> int:
    """Return the number of cells that one value of this type counts as in the size of a page."""
    return _CELLS_OF_A_TEXT if data_type is DataType.TEXT else 1


class ScanColumns:
    """The columns that a scan returns and tests. `schema` has the devices in the order of the scan."""

    def __init__(self, scan: DeviceScan, schema: DeviceKinds) -> None:
        self._devices = scan.devices
        self.kind_of = schema.kind_of
        self._keys_of = partial(_keys_by_kind, schema.kinds, scan.readable)
        self.chosen = self._keys_of(scan.measurements)
        """For each kind of device (set of measurements and types), the columns that the scan returns."""
        self.row_rule = RowRule(partial(_all_keys, self._keys_of, None), are_all=scan.readable is None)
        tested = frozenset(test.measurement for tests in scan.condition for test in tests)
        self.filter = RowFilter(scan.condition, _all_keys(self._keys_of, tested)) if scan.condition else None
        self.tested = [] if self.filter is None else self.filter.keys

    @cached_property
    def readable(self) -> list[list[ColumnKey]]:
        """For each kind of device, the columns that the user may read."""
        return self._keys_of(None)

    @cached_property
    def widths(self) -> Positions:
        """For each device, the number of cells per row in a page that ends with this device.

        A page has the timestamp and the columns of all its devices, so the width grows from device to device.
        """
        added = np.zeros(len(self.kind_of), np.int64)
        known: set[ColumnKey] = set()
        firsts = [0] if len(self.chosen) == 1 else np.sort(np.unique(self.kind_of, return_index=True)[1]).tolist()
        for device in firsts:
            new = {*self.chosen[self.kind_of[device]], *self.tested} - known
            added[device] = sum(cells_of(data_type) for _, data_type in new)
            known |= new
        return 1 + added.cumsum()

    def used_measurements(self) -> set[str]:
        """Return the measurements whose values the scan uses.

        If the user may read only some series, all readable ones count, because they decide which rows exist.
        """
        of_kinds = self.chosen if self.row_rule.are_all else self.readable
        return {name for keys in (*of_kinds, self.tested) for name, _ in keys}

    def used_by(self, device: int) -> set[ColumnKey]:
        """Return the columns that the scan returns or tests for the device at a position."""
        return self._used_by_kind[int(self.kind_of[device])]

    @cached_property
    def _used_by_kind(self) -> list[set[ColumnKey]]:
        return [{*keys, *self.tested} for keys in self.chosen]

    def series(self, devices: Positions, of_kinds: Sequence[Sequence[ColumnKey]]) -> SeriesTable:
        """Return a `SeriesTable` with sorted columns for the devices at these positions.

        `of_kinds` has the columns to include for each kind of device (set of measurements and types).
        """
        kinds, kind_of = np.unique(self.kind_of[devices], return_inverse=True)
        present = [of_kinds[kind] for kind in kinds.tolist()]
        keys = sorted({key for own in present for key in own})
        numbers = {key: number for number, key in enumerate(keys)}
        listed = np.array([numbers[key] for own in present for key in own], np.int64)
        lengths = np.array(list(map(len, present)), np.int64)
        counts = lengths[kind_of]
        key_of = listed[ranges((lengths.cumsum() - lengths)[kind_of], counts)]
        names = [self._devices[at] for at in devices.tolist()]
        return SeriesTable(names, keys, np.arange(len(devices)).repeat(counts), key_of)

    def of_devices(self, devices: Positions) -> list[ColumnKey]:
        """Return the sorted columns that the scan returns for any of the devices at these positions."""
        return sorted(self.key_set_of(devices))

    def key_set_of(self, devices: Positions) -> set[ColumnKey]:
        """Return the columns of `of_devices` as a set."""
        if len(self.chosen) == 1 and len(devices):
            return set(self.chosen[0])
        kinds = np.flatnonzero(np.bincount(self.kind_of[devices]))
        return set[ColumnKey]().union(*map(self.chosen.__getitem__, kinds.tolist()))


def _keys_by_kind(
    kinds: Sequence[Mapping[str, Measurement]], readable: frozenset[str] | None, wanted: frozenset[str] | None
) -> list[list[ColumnKey]]:
    """Return the columns of each kind of device whose measurements are readable and wanted. None stands for all."""
    names = readable if wanted is None else wanted if readable is None else wanted & readable
    of_kinds = []
    for kind in kinds:
        own: Iterable[str] = kind
        if names is not None and len(names) < len(kind):
            # One tag of a device with thousands must not cost a look at all of them.
            own = sorted(filter(kind.__contains__, names))
        elif names is not None:
            own = filter(names.__contains__, kind)
        of_kinds.append([(name, kind[name].data_type) for name in own])
    return of_kinds


def _all_keys(
    keys_of: Callable[[frozenset[str] | None], list[list[ColumnKey]]], wanted: frozenset[str] | None
) -> list[ColumnKey]:
    """Return the sorted columns that any kind of device has for the `wanted` measurements."""
    # The order of a set would take far longer to sort.
    return sorted(dict.fromkeys(chain.from_iterable(keys_of(wanted))))
