"""Reads the rows of many devices in order of time, a row group or memory block at a time, where that needs no merge.

Most devices write in order, so their row ranges (parts) follow each other in time. Their rows can then be used as they
were decoded.
"""

from collections.abc import Callable, Iterator, Sequence

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.frames import ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, DEVICE, END, FIRST, LAST, NO_PARTS, SOURCE, WHOLE
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch
from iotdb_cluster.storage.timeseries.read.visible_cells import visible_columns
from iotdb_cluster.types.precision import GREATEST_TIME


class OrderedChunks:
    """Reads the rows of many devices from `first` to `last` in order of time, without merging them.

    Devices are given by their positions in the reader.
    """

    def __init__(self, reader: DatabaseReader, first: int, last: int, check: Callable[[], None]) -> None:
        self._reader = reader
        self._batches = list(reader.walk(first, last, reader.rows_of))
        is_unordered = np.zeros(len(reader.devices), np.bool_)
        self._first_parts = NO_PARTS
        """The row ranges in the first batch of files.

        Each new table of ranges makes the reader's earlier ones invalid. So this one is built last, and is still valid
        when `pages` begins.
        """
        for batch in reversed(self._batches):
            check()
            parts = self._first_parts = self._parts_of(batch)
            device, begins, ends = parts[np.argsort(parts[:, DEVICE], kind="stable")][:, (DEVICE, FIRST, LAST)].T
            is_unordered[device[1:][(device[1:] == device[:-1]) & (begins[1:] <= ends[:-1])]] = True
        self._is_unordered = is_unordered
        self.unordered: Positions = np.flatnonzero(is_unordered)
        """The devices whose row ranges overlap or are out of order. `pages` leaves them out."""

    def pages(self, keys: Sequence[ColumnKey]) -> Iterator[tuple[Positions, DevicePage]]:
        """Yield pages of rows, each with the positions of its devices. Call this method only once.

        A row may lack a value in all of the columns `keys`.
        """
        for number, batch in enumerate(self._batches):
            parts = self._parts_of(batch) if number else self._first_parts
            yield from self._pages_of(parts[~self._is_unordered[parts[:, DEVICE]]], keys)

    def _parts_of(self, batch: FileBatch) -> Positions:
        return _by_start_of_source(self._reader.parts(*batch))

    def _pages_of(self, table: Positions, keys: Sequence[ColumnKey]) -> Iterator[tuple[Positions, DevicePage]]:
        keep = len(self._batches) == 1 and self._reader.fits_cache(table, len(keys))
        for chunk in self._reader.chunks(table):
            parts = chunk.parts
            begins, ends = parts[:, BEGIN], parts[:, END]
            if not parts[:, WHOLE].all():
                begins, ends = chunk.rows_between(parts[:, FIRST], parts[:, LAST])
            is_run = (begins[1:] == ends[:-1]).all()
            rows = slice(int(begins[0]), int(ends[-1])) if is_run else ranges(begins, ends - begins)
            found = zip(keys, visible_columns(self._reader, chunk, keys, keep=keep), strict=True)
            columns = {key: column.where(rows).expanded() for key, column in found if column is not None}
            counts = (ends - begins).astype(ENDS)
            yield parts[:, DEVICE], DevicePage(counts, chunk.source.times(chunk.number)[rows], columns)


def _by_start_of_source(parts: Positions) -> Positions:
    """Sort a table of row ranges (`parts`) by file or block, in the order of the earliest range of each.

    The order of writing would not do, because the newest file may hold old points.
    """
    sources = parts[:, SOURCE]
    starts = np.full(sources.max(initial=0) + 1, GREATEST_TIME)
    np.minimum.at(starts, sources, parts[:, FIRST])
    order = starts[sources].argsort(kind="stable")
    found: Positions = parts[order]
    return found
