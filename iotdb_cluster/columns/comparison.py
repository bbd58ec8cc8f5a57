"""Compares points with the stored ones. Whatever copies, merges, verifies or recomputes points uses this module.

Two points match if they have the same series and timestamp. Their values are the same if they have the same bits in
the type of the stored one, so that writing the point would change nothing. The stored checksums have the same rule.
So -0.0 differs from 0.0, and a NaN equals only a NaN with the same bits.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cached_property

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows, Positions
from iotdb_cluster.columns.frames import Mask, Points
from iotdb_cluster.columns.point_groups import PointGroup, SeriesName, point_groups, points_by_series, rows_with
from iotdb_cluster.columns.sparse import SparseColumns, cells_of
from iotdb_cluster.columns.sparse_rows import common_cells
from iotdb_cluster.columns.values import Value, Values, native, python_value
from iotdb_cluster.types.schema import DataType

_MISSING, _SAME, _DIFFERENT = range(3)


def same_values(values: Values, stored: Values) -> Mask:
    """Tell for each value whether it is the same as the stored one at its position."""
    if stored.dtype.kind == "f" and not values.dtype.hasobject:
        decimal, bits = f"f{stored.itemsize}", f"i{stored.itemsize}"
        with np.errstate(over="ignore", invalid="ignore"):
            values = values.astype(decimal, copy=False).view(bits)
        stored = stored.astype(decimal, copy=False).view(bits)
    is_same: Mask = values == stored
    return is_same


def compare_series(points: Points, stored: Points) -> tuple[Mask, Mask]:
    """Tell for each point of one series whether its timestamp is stored, and whether that has the same value.

    The stored timestamps must ascend.
    """
    places, theirs = _common(stored.times, points.times)
    is_stored, is_same = np.zeros((2, len(points)), np.bool_)
    is_stored[theirs] = True
    is_same[theirs] = same_values(points.values[theirs], stored.values[places])
    return is_stored, is_same


class PointComparison:
    """Finds the points of some rows that are missing in the stored rows, or have another value there.

    In `rows`, the timestamps of each device must ascend strictly. `stored` are the pages of a scan, of which only one
    is kept at a time. They may have other devices, series and timestamps, too. Both may be dense or sparse, and a
    series may have another type in each.
    """

    def __init__(self, rows: DeviceRows, stored: Iterable[DeviceRows] = ()) -> None:
        self._rows = rows
        self._groups = point_groups(rows)
        self._states = [np.full(len(group), _MISSING, np.int8) for group in self._groups]
        self._other_values: list[PointGroup] = []
        for page in stored:
            self.add(page)

    def add(self, page: DeviceRows) -> None:
        """Compare one more page of stored rows. Call this only before you read the results."""
        find = self._sparse_matches if isinstance(self._rows.columns, SparseColumns) else self._dense_matches
        for number, places, data_type, values in find(page, _positions_in(self._rows, page)):
            cells = self._groups[number].cells
            differs = ~same_values(cells.values[places], values)
            self._states[number][places] = np.where(differs, _DIFFERENT, _SAME)
            if differs.any():
                other = replace(cells.where(places[differs]), values=native(values[differs], data_type))
                self._other_values.append(PointGroup(self._rows, data_type, other))

    @cached_property
    def missing(self) -> DeviceRows:
        """The points for whose series and timestamp nothing is stored."""
        return self._with_state(_MISSING)

    @cached_property
    def different(self) -> DeviceRows:
        """The points for which another value is stored."""
        return self._with_state(_DIFFERENT)

    def other_value(self, series: SeriesName, time: int) -> Value:
        """Return the stored value that matches one of the `different` points."""
        others = rows_with(self._rows, self._other_values)
        matches = (points.between(time, time) for name, _, points in points_by_series(others) if name == series)
        return python_value(next(filter(len, matches)).values, 0)

    def _with_state(self, state: int) -> DeviceRows:
        groups = (group.where(states == state) for group, states in zip(self._groups, self._states, strict=True))
        return rows_with(self._rows, groups)

    def _dense_matches(self, page: DeviceRows, positions: Positions) -> Iterator[_Match]:
        numbers: dict[str, list[int]] = {}
        for number, group in enumerate(self._groups):
            numbers.setdefault(group.cells.names[0], []).append(number)
        for name, data_type in page.columns:
            for number in numbers.get(name, ()):
                stored = page.columns[name, data_type].present(positions)
                own_rows = self._groups[number].cells.rows
                if len(own_rows) == len(self._rows):
                    stored = stored.where(stored.times >= 0)
                    yield number, stored.times, data_type, stored.values
                else:
                    places, theirs = _common(own_rows, stored.times)
                    yield number, places, data_type, stored.values[theirs]

    def _sparse_matches(self, page: DeviceRows, positions: Positions) -> Iterator[_Match]:
        for data_type, cells in cells_of(page.columns, len(page)):
            stored = cells.moved(positions)
            for number, group in enumerate(self._groups):
                places, theirs = common_cells(group.cells, stored)
                yield number, places, data_type, stored.values[theirs]


type _Match = tuple[int, Positions, DataType, Values]
"""The number of a group, the positions of some of its points, and the type and the values of their stored points."""


def _common(ascending: Positions, wanted: Positions) -> tuple[Positions, Positions]:
    """Return the positions in `ascending` and in `wanted` of the numbers that both have."""
    if not len(ascending):
        return np.empty(0, np.intp), np.empty(0, np.intp)
    places = ascending.searchsorted(wanted).clip(max=len(ascending) - 1)
    (found,) = (ascending[places] == wanted).nonzero()
    return places[found], found


def _positions_in(rows: DeviceRows, page: DeviceRows) -> Positions:
    """For each row of `page`, return the position of the row of `rows` with its device and timestamp, or else -1."""
    positions = np.full(len(page), -1, np.intp)
    if not len(rows):
        return positions
    begin = 0
    for device, end in zip(page.devices, page.ends.tolist(), strict=True):
        place = bisect_left(rows.devices, device)
        if rows.devices[place : place + 1] == (device,):
            low, high = rows.bounds(place)
            positions[begin:end] = low + rows.times[low : high - 1].searchsorted(page.times[begin:end])
        begin = end
    return np.where(rows.times[positions] == page.times, positions, -1)
