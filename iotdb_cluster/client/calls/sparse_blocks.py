"""Presents the sparse pages of a scan to programs, which expect an array with a cell for each row of a column."""

from collections.abc import Iterator
from math import isqrt

import numpy as np

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.types.schema import DataType

BLOCK_CELLS = 1 << 20


class ExpandingColumns(SparseColumns):
    """Sparse columns that are looked up as plain ones.

    Iterating gives only the columns with a value, but an empty column of the scan can still be looked up.
    """

    def __getitem__(self, key: tuple[str, DataType]) -> Column:
        if key[1] not in self.cells or not self.cells[key[1]].has_name(key[0]):
            raise KeyError(key)
        column = self.column(*key)
        valid = column.valid
        return Column(column.values, None if valid is None or valid.all() else valid)


def block_bounds(columns: SparseColumns) -> Iterator[tuple[int, int]]:
    """Divide sparse rows into ranges that have at most `BLOCK_CELLS` cells in their non-empty columns, or one row."""
    width = sum([len(cells.names) for cells in columns.cells.values()])
    points = np.zeros(columns.count + 1, np.intp)
    for cells in columns.cells.values():
        points[1:] += np.bincount(cells.rows, minlength=columns.count)
    before = points.cumsum()
    low = 0
    while low < columns.count:
        count = min(isqrt(BLOCK_CELLS), columns.count - low)
        count = min(count, BLOCK_CELLS // max(1, before.item(low + count) - before.item(low)))
        high = min(columns.count, low + max(1, count, BLOCK_CELLS // width))
        yield low, high
        low = high
