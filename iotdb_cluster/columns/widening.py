"""Converts the points that a series got before it was widened (docs/internals/storage.md, "Widened series").

To *widen* a series is to change its type to a larger one, such as INT32 to INT64. Its older points stay stored in the
*narrow* type, and readers convert them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import repeat

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.sparse import Cells, SparseColumns
from iotdb_cluster.columns.values import native
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.widening import NARROWER, check_not_widened, former_types, wider_types

WideKeys = frozenset[ColumnKey]
"""Some series of a device whose type was widened, each as its measurement and its present type."""

_UNCHANGED = -1


def wide_keys(measurements: Iterable[Measurement]) -> WideKeys:
    return frozenset([(each.name, each.data_type) for each in measurements if former_types(each.data_type, each.props)])


def are_rounded(integers: Column) -> Mask:
    """True for each row with an INT64 that a DOUBLE cannot hold."""
    doubles = integers.values.astype(np.float64)
    # The greatest integers are rounded up to 2^63, which cannot be converted back.
    differs: Mask = np.where(doubles < 2.0**63, doubles, 0).astype(np.int64) != integers.values
    return differs & _valid_of(integers)


def check_no_wider(columns: Mapping[ColumnKey, Column], key: ColumnKey, expected: Mask | bool = True) -> None:
    """Raise `TypeChanged` if a scan has returned values of the measurement of `key` in a wider type than `key` has.

    Only the rows in the mask `expected` are checked.
    """
    name, data_type = key
    for wider in wider_types(data_type):
        if (name, wider) in columns and (_valid_of(columns[name, wider]) & expected).any():
            check_not_widened(f"a series {name}", data_type, wider)


class WidenedSeries:
    """The widened series of a schema at one moment. It never changes, so any thread may use it."""

    def __init__(self, of_device: Mapping[str, WideKeys]) -> None:
        self.of_device = of_device
        self._classes: dict[frozenset[ColumnKey], Mapping[WideKeys, frozenset[str]]] = {}

    def __bool__(self) -> bool:
        return bool(self.of_device)

    @cached_property
    def _types(self) -> Mapping[ColumnKey, Mapping[str, DataType]]:
        """For each measurement and former type, the devices whose values need converting, with their present types."""
        types: dict[ColumnKey, dict[str, DataType]] = {}
        for device, keys in self.of_device.items():
            for name, data_type in keys:
                for stored in NARROWER[data_type]:
                    types.setdefault((name, stored), {})[device] = data_type
        return types

    def concerns(self, devices: Iterable[str]) -> bool:
        return bool(self.of_device) and not self.of_device.keys().isdisjoint(devices)

    def present_key(self, device: str, stored: ColumnKey) -> ColumnKey:
        """Return the measurement and present type of a device's values that are stored in the column `stored`."""
        return stored[0], self._types.get(stored, {}).get(device, stored[1])

    def with_former_keys(self, keys: Sequence[ColumnKey]) -> frozenset[ColumnKey]:
        """Return these columns, and the narrower ones whose values may be converted into them."""
        if not self._types:
            return frozenset(keys)
        narrower = [(name, stored) for name, data_type in keys for stored in NARROWER.get(data_type, ())]
        return frozenset([*keys, *self._types.keys() & narrower])

    def check_current(self, key: ColumnKey, devices: Iterable[str]) -> None:
        """Raise `TypeChanged` if one of these devices now has the measurement of `key` in a wider type than `key`."""
        if types := self._types.get(key):
            for device in filter(types.__contains__, devices):
                check_not_widened(series_path(device, key[0]), key[1], types[device])

    def classes_in(self, stored: Iterable[ColumnKey]) -> Mapping[WideKeys, frozenset[str]]:
        """Group the devices by the type conversions that their values in the `stored` columns need.

        Each group is keyed by the measurements and their present types. Devices that need no conversion are left out.
        """
        narrow = frozenset(self._types.keys() & stored)
        if narrow not in self._classes:
            needed: dict[str, set[ColumnKey]] = {}
            for key in sorted(narrow):
                for device, data_type in self._types[key].items():
                    needed.setdefault(device, set()).add((key[0], data_type))
            members: dict[WideKeys, list[str]] = {}
            for device, keys in needed.items():
                members.setdefault(frozenset(keys), []).append(device)
            self._classes[narrow] = {keys: frozenset(devices) for keys, devices in members.items()}
        return self._classes[narrow]

    def convert(self, rows: DeviceRows) -> DeviceRows:
        """Convert each value to the present type of its series. If none needs that, the result may be `rows` itself.

        Joined rows in memory may have a value in two types. The wider one counts, because it was written later.
        """
        if not self.concerns(rows.devices):
            return rows
        narrow = sorted(self._types.keys() & rows.columns.keys())
        if isinstance(rows.columns, SparseColumns):
            return replace(rows, columns=self._sparse(rows, rows.columns, narrow)) if narrow else rows
        for key in reversed(narrow):
            for data_type, is_moved in _by_type(self._targets(key, rows.devices).repeat(rows.counts)):
                rows = with_moved_values(rows, key, data_type, is_moved)
        return rows

    def _targets(self, key: ColumnKey, devices: Sequence[str]) -> NDArray[np.int8]:
        """For each device, the type to which its values in a column are converted, or `_UNCHANGED`."""
        return np.fromiter(map(self._types[key].get, devices, repeat(_UNCHANGED)), np.int8, len(devices))

    def _sparse(self, rows: DeviceRows, columns: SparseColumns, narrow: Sequence[ColumnKey]) -> SparseColumns:
        parts: list[tuple[DataType, Cells]] = []
        # Of two values for one cell, the later part counts. Narrower types have lower numbers.
        for stored, cells in sorted(columns.cells.items()):
            targets = np.full(len(cells.rows), _UNCHANGED, np.int8)
            for key in narrow:
                if key[1] is stored:
                    own = cells.positions_of(key[0])
                    targets[own] = self._targets(key, rows.devices)[rows.ends.searchsorted(cells.rows[own], "right")]
            parts.append((stored, cells.where(targets == _UNCHANGED)))
            for data_type, is_moved in _by_type(targets):
                moved = cells.where(is_moved)
                parts.append((data_type, replace(moved, values=native(moved.values, data_type))))
        return SparseColumns.of(len(rows), [part for part in parts if len(part[1].rows)])


NONE_WIDENED = WidenedSeries({})


def _by_type(targets: NDArray[np.int8]) -> Iterator[tuple[DataType, Mask]]:
    for data_type in map(DataType, NARROWER):
        if (has_type := targets == data_type).any():
            yield data_type, has_type


def with_moved_values(rows: DeviceRows, key: ColumnKey, data_type: DataType, is_moved: Mask) -> DeviceRows:
    """Move the values in the rows `is_moved` from the column `key` to that measurement's column of a wider type.

    Where the wider column already has a value, that value stays.
    """
    narrow = rows.columns.get(key)
    if narrow is None or not (is_filled := _valid_of(narrow) & is_moved).any():
        return rows
    columns = dict(rows.columns)
    values = native(narrow.values, data_type)
    if (wide := columns.get((key[0], data_type))) is not None:
        values = np.where(_valid_of(wide), wide.values, values)
        is_filled |= _valid_of(wide)
    columns[key[0], data_type] = Column(values, None if is_filled.all() else is_filled)
    if (is_left := _valid_of(narrow) & ~is_moved).any():
        columns[key] = Column(narrow.values, is_left)
    else:
        del columns[key]
    return replace(rows, columns=columns)


def _valid_of(column: Column) -> Mask:
    return np.ones(len(column.values), np.bool_) if column.valid is None else column.valid
