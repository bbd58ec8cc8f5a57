"""Converts sparse rows to an Arrow array for each column, in little more memory than one bit for each empty cell.

An Arrow array has a slot for each row, but ignores the slots of its nulls. So columns that never have a value in the
same row can share one buffer of values, and differ only in their bitmaps. Such a shared buffer is a *layer*.

That allows Parquet files with thousands of mostly empty columns to have long row groups. With short ones, the fixed
cost of each column in each row group would dominate, and the footer would fill the memory.
"""

from collections.abc import Iterator
from itertools import pairwise
from typing import Any

import numpy as np
import pyarrow as pa

from iotdb_cluster.columns.arrow_arrays import column_to_arrow
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.sparse import Cells, SparseColumns
from iotdb_cluster.columns.values import blank
from iotdb_cluster.types.schema import DataType

BITMAP_CELLS = 1 << 28
"""The most cells, rows times columns, that are converted at a time. Each takes a bit."""
LAYER_CELLS = 1 << 22
"""The most slots in all layers of one type that are made at a time."""

Arrays = dict[tuple[int, DataType], Any]
"""The array of each column that has a value, by its position in `Cells.names` and its type. Strings are binary."""


def most_wide_rows(width: int) -> int:
    """Return the most rows that `wide_arrays` converts at a time for a table with this many columns."""
    return max(1, min(LAYER_CELLS, BITMAP_CELLS // max(1, width)))


def wide_arrays(columns: SparseColumns, most_rows: int) -> Iterator[tuple[int, int, Arrays]]:
    """Divide sparse rows into ranges that fit into memory, and yield the begin, the end and the arrays of each.

    A range is halved while its columns need too many layers. The result depends only on the points.
    """
    low, count = 0, most_rows
    while low < columns.count:
        high = min(columns.count, low + count)
        arrays = _arrays_of(columns.slice(low, high))
        if arrays is None:
            count = (high - low) // 2
            continue
        yield low, high, arrays
        del arrays  # frees them before the next ones are made
        low, count = high, min(most_rows, 2 * count)


def _arrays_of(columns: SparseColumns) -> Arrays | None:
    """Convert all columns, or return None if several rows need more than `LAYER_CELLS` slots."""
    arrays: Arrays = {}
    for data_type, by_row in columns.cells.items():
        if not len(by_row.rows):
            continue
        cells = by_row.by_column()
        used, begins = np.unique(cells.columns, return_index=True)
        bounds = np.append(begins, len(cells.rows))
        layer_of = _layers_of(cells, bounds, columns.count)
        if layer_of is None:
            return None
        counts = np.diff(bounds)
        values = blank((int(layer_of.max()) + 1) * columns.count, data_type).reshape(-1, columns.count)
        values[layer_of.repeat(counts), cells.rows] = cells.values
        layers = [column_to_arrow(Column(layer), data_type, binary=True) for layer in values]
        buffers = [layer.buffers()[1:] for layer in layers]
        bitmaps = np.zeros((len(used), (columns.count + 7) // 8), np.uint8)
        bits = (1 << (cells.rows & 7)).astype(np.uint8)
        np.add.at(bitmaps, (np.arange(len(used)).repeat(counts), cells.rows >> 3), bits)
        for column, layer, bitmap, count in zip(
            used.tolist(), layer_of.tolist(), bitmaps, counts.tolist(), strict=True
        ):
            own = [pa.py_buffer(bitmap), *buffers[layer]]
            arrays[column, data_type] = pa.Array.from_buffers(layers[0].type, columns.count, own, columns.count - count)
    return arrays


def _layers_of(cells: Cells, bounds: Positions, row_count: int) -> Positions | None:
    """Give each column the first layer in which its rows are free. Return None if that needs too many layers.

    The cells are sorted by column, and `bounds` says where each column begins and ends.
    """
    column_count = len(bounds) - 1
    most_layers = column_count if row_count == 1 else LAYER_CELLS // row_count
    fullest_row = np.bincount(cells.rows).max()
    if fullest_row == 1:
        return np.zeros(column_count, np.int64)
    if column_count <= most_layers:
        return np.arange(column_count)
    if fullest_row > most_layers:
        return None
    is_taken = np.zeros((row_count, most_layers), np.bool_)
    layer_of = np.empty(column_count, np.int64)
    for column, (begin, end) in enumerate(pairwise(bounds.tolist())):
        rows = cells.rows[begin:end]
        collides = np.logical_or.reduce(is_taken[rows], axis=0)
        layer_of[column] = layer = collides.argmin()
        if collides[layer]:
            return None
        is_taken[rows, layer] = True
    return layer_of
