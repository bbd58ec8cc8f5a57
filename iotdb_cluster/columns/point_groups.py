"""Presents the points of `DeviceRows` in one way, whether the rows are dense or sparse.

Code that selects, renames or converts points takes the rows apart with `point_groups`, works on each group, and puts
the rows together again with `rows_with`. So it is written once, and its cost follows the points in both forms.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows, Positions
from iotdb_cluster.columns.frames import Column, Mask, Points
from iotdb_cluster.columns.runs import equal_numbers
from iotdb_cluster.columns.sparse import Cells, SparseColumn, SparseColumns
from iotdb_cluster.columns.sparse_rows import SeriesOfPoints, series_of_points
from iotdb_cluster.columns.values import NATIVE, Times, Values, native
from iotdb_cluster.types.schema import DataType

SeriesName = tuple[str, str]
"""The device and the measurement of a series."""


@dataclass(frozen=True, eq=False)
class PointGroup:
    """Some points of one type among `rows`, sorted by device and time."""

    rows: DeviceRows
    data_type: DataType
    cells: Cells
    """Only this package may use the cells."""

    def __len__(self) -> int:
        return len(self.cells.rows)

    @property
    def times(self) -> Times:
        return self.rows.times[self.cells.rows]

    @property
    def values(self) -> Values:
        return self.cells.values

    @cached_property
    def series(self) -> list[SeriesName]:
        """The series that have a point in this group, sorted by device."""
        return list(zip(map(self.rows.devices.__getitem__, self._numbered.devices), self._numbered.names, strict=True))

    @property
    def series_of(self) -> Positions:
        """For each point, the position of its series in `series`."""
        return self._numbered.series_of

    @cached_property
    def _numbered(self) -> SeriesOfPoints:
        if len(self.cells.names) > 1:
            return series_of_points(self.rows.ends, self.cells)
        # The points of one measurement need no search for each point.
        counts = np.diff(self.cells.rows.searchsorted(self.rows.ends), prepend=0)
        (used,) = counts.nonzero()
        return SeriesOfPoints(used.tolist(), [*self.cells.names] * len(used), np.arange(len(used)).repeat(counts[used]))

    def by_series(self) -> Iterator[tuple[SeriesName, Positions]]:
        """Yield each series with the ascending positions of its points."""
        return ((self.series[number], positions) for number, positions in equal_numbers(self.series_of))

    def where(self, keep: Mask) -> PointGroup:
        return self if keep.all() else replace(self, cells=self.cells.where(keep))

    def renamed(self, measurements: Sequence[str]) -> PointGroup:
        """Return the points under other measurements, which are given in the order of `series`."""
        numbers: dict[str, int] = {}
        columns = np.array([numbers.setdefault(name, len(numbers)) for name in measurements], np.int32)
        return replace(self, cells=Cells(list(numbers), self.cells.rows, columns[self.series_of], self.values))

    def converted(self, data_type: DataType) -> PointGroup:
        """Return the points with another type of number. The caller must make sure that no value is rounded."""
        values = self.values.astype(NATIVE[data_type], copy=False)
        return PointGroup(self.rows, data_type, replace(self.cells, values=values))


def point_groups(rows: DeviceRows) -> list[PointGroup]:
    """Divide the points of some rows into groups, none of which is empty. All points of a series share a group."""
    if isinstance(rows.columns, SparseColumns):
        return [
            PointGroup(rows, data_type, cells) for data_type, cells in rows.columns.cells.items() if len(cells.rows)
        ]
    positions = np.arange(len(rows))
    first_name = np.zeros(len(rows), np.int32)
    return [
        PointGroup(rows, data_type, Cells((name,), own.times, first_name[: len(own)], native(own.values, data_type)))
        for (name, data_type), column in rows.columns.items()
        if len(own := column.present(positions))
    ]


def rows_with(rows: DeviceRows, groups: Iterable[PointGroup]) -> DeviceRows:
    """Return those of the rows that have a point in some of their groups, with only these points.

    Dense rows stay dense, unless a column would have to be divided or joined.
    """
    filled = [group for group in groups if len(group)]
    whole = {(group.cells.names[0], group.data_type): group for group in filled if len(group.cells.names) == 1}
    if isinstance(rows.columns, SparseColumns) or len(whole) < len(filled):
        cells = SparseColumns.of(len(rows), [(group.data_type, group.cells) for group in filled])
        return replace(rows, columns=cells).with_values()
    return replace(rows, columns={key: _column_of(group) for key, group in whole.items()}).with_values()


def _column_of(group: PointGroup) -> Column:
    if len(group) == len(group.rows):
        return Column(group.values)
    return SparseColumn(len(group.rows), group.data_type, group.cells.rows, group.values).expanded()


def points_where(rows: DeviceRows, is_wanted: Callable[[PointGroup], Mask]) -> DeviceRows:
    """Return the rows with only some of their points. `is_wanted` returns a mask for the points of each group."""
    return rows_with(rows, [group.where(is_wanted(group)) for group in point_groups(rows)])


def points_by_series(rows: DeviceRows) -> Iterator[tuple[SeriesName, DataType, Points]]:
    """Yield each series that has points in the rows, with its type and these points."""
    for group in point_groups(rows):
        times = group.times
        for series, positions in group.by_series():
            yield series, group.data_type, Points(times[positions], group.values[positions])


def counts_by_series(rows: DeviceRows) -> Counter[SeriesName]:
    """Count the points of each series that has any."""
    counts = Counter[SeriesName]()
    for group in point_groups(rows):
        counts.update(dict(zip(group.series, np.bincount(group.series_of).tolist(), strict=True)))
    return counts
