"""Lists the visible points of many columns of a chunk (a row group or memory block), without its empty cells.

This is the counterpart of `visible_cells.py` for sparse rows: its work follows from the points, where that module
makes a cell for each row and column.
"""

from collections.abc import Iterable, Sequence
from itertools import repeat

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import Mask, ranges
from iotdb_cluster.columns.sparse import Cells, SparseColumns, concatenated_cells
from iotdb_cluster.columns.values import native
from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, END, Chunk
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.types.paths import WILDCARD
from iotdb_cluster.types.schema import DataType

_UNWANTED = -1


class VisiblePoints:
    """Reads the points of some columns that are neither deleted nor overwritten, one chunk at a time.

    All results number their measurements by the same sorted lists, `names`, so they can be concatenated as they are.
    """

    def __init__(self, reader: DatabaseReader, keys: Iterable[ColumnKey]) -> None:
        self._reader = reader
        self.names: dict[DataType, list[str]] = {}
        for name, data_type in sorted(keys):
            self.names.setdefault(data_type, []).append(name)
        self._numbers = {of: dict(zip(own, range(len(own)), strict=True)) for of, own in self.names.items()}
        self._measurements = set[str]().union(*self.names.values())
        self._tables: dict[DataType, tuple[Sequence[str], NDArray[np.int32]]] = {}
        """For each type, the last list of stored names, and their numbers. Consecutive chunks mostly share it."""

    def of_chunk(self, chunk: Chunk) -> SparseColumns:
        """Return the visible points in the row ranges of a chunk. Its other rows are empty in the result."""
        stored = self._stored(chunk)
        deleted, repeated = self._reader.hidden_rows(chunk, self._measurements)
        if deleted:
            is_whole_row = deleted.pop(WILDCARD, None)
            if is_whole_row is not None:
                cells = {of: own.where(~is_whole_row[own.rows]) for of, own in stored.cells.items()}
                stored = SparseColumns(stored.count, cells)
            stored = SparseColumns(stored.count, {of: _undeleted(own, deleted) for of, own in stored.cells.items()})
        for newer, rows, theirs in repeated:
            replacing = self._stored(newer)
            older_rows = np.full(replacing.count, -1)
            older_rows[theirs] = rows
            cells = dict(stored.cells)
            for data_type in cells.keys() & replacing.cells.keys():
                own, other = cells[data_type], replacing.cells[data_type].moved(older_rows)
                cells[data_type] = own.where(~np.isin(own.cell_numbers, other.cell_numbers))
            stored = SparseColumns(stored.count, cells)
        return stored

    def _stored(self, chunk: Chunk) -> SparseColumns:
        """Return the points of the wanted columns in the row ranges of a chunk, whether they are visible or not."""
        count = len(chunk.source.times(chunk.number))
        begins, ends = chunk.parts[:, BEGIN], chunk.parts[:, END]
        sparse = chunk.source.sparse_columns(chunk.number)
        if sparse is None:
            listed = self._of_columns(chunk, int(begins.min()), int(ends.max()))
        else:
            listed = {of: cells for of, cells in sparse.cells.items() if of in self.names}
        found: dict[DataType, Cells] = {}
        for data_type, cells in listed.items():
            lows, highs = cells.rows.searchsorted(begins), cells.rows.searchsorted(ends)
            if (lows[1:] == highs[:-1]).all():
                within = cells.where(slice(lows[0], highs[-1]))
            else:
                order = lows.argsort(kind="stable")
                within = cells.where(ranges(lows[order], (highs - lows)[order]))
            found[data_type] = self._renumbered(within, data_type)
        return SparseColumns(count, found)

    def _of_columns(self, chunk: Chunk, low: int, high: int) -> dict[DataType, Cells]:
        """List the points in the rows from `low` up to `high` of a chunk that has an array for each column."""
        keys = [key for key in chunk.source.keys() if key[0] in self._numbers.get(key[1], ())]  # noqa: SIM118
        rows = np.arange(low, high)
        parts: dict[DataType, list[Cells]] = {}
        for (name, data_type), column in zip(keys, chunk.source.columns(chunk.number, keys, keep=True), strict=True):
            if column is not None:
                points = column.slice(low, high).present(rows)
                numbers = np.full(len(points), self._numbers[data_type][name], np.int32)
                cells = Cells(self.names[data_type], points.times, numbers, native(points.values, data_type))
                parts.setdefault(data_type, []).append(cells)
        joined = {data_type: concatenated_cells(own) for data_type, own in parts.items()}
        return {data_type: cells.where(cells.rows.argsort(kind="stable")) for data_type, cells in joined.items()}

    def _renumbered(self, cells: Cells, data_type: DataType) -> Cells:
        """Number the measurements of some cells by `names`, and drop the values of other measurements."""
        names = self.names[data_type]
        if cells.names is names:
            return cells
        stored_names, table = self._tables.get(data_type, (None, cells.columns))
        if stored_names is not cells.names:
            table = np.fromiter(map(self._numbers[data_type].get, cells.names, repeat(_UNWANTED)), np.int32)
            self._tables[data_type] = cells.names, table
        cells = Cells(names, cells.rows, table[cells.columns], cells.values)
        return cells if cells.columns.min(initial=0) > _UNWANTED else cells.where(cells.columns != _UNWANTED)


def _undeleted(cells: Cells, deleted: dict[str, Mask]) -> Cells:
    """Drop the values that are deleted, given a mask of the deleted rows for some measurements."""
    if not deleted:
        return cells
    is_kept = np.ones(len(cells.rows), np.bool_)
    for name, is_deleted in deleted.items():
        own = cells.positions_of(name)
        is_kept[own] = ~is_deleted[cells.rows[own]]
    return cells.where(is_kept)
