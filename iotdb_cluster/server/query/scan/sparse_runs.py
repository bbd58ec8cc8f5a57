"""Aggregates many columns of sparse rows together, with a few array operations for each chunk.

A *run* is the points of one series in one window. One column at a time, the fixed cost for each column of each chunk
would outweigh its few points. See `part_aggregator.py` for the other terms.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import repeat
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.runs import Positions, Runs, RunStatistics, equal_numbers, joined_runs
from iotdb_cluster.columns.sparse import Cells
from iotdb_cluster.columns.values import Times, text_bytes_of
from iotdb_cluster.storage.timeseries.parquet.reader import VALUE_BYTES
from iotdb_cluster.storage.timeseries.read.chunks import Chunk
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.storage.timeseries.read.visible_points import VisiblePoints
from iotdb_cluster.types.schema import DataType


class WindowRows(NamedTuple):
    """The ascending ranges of a chunk's rows that each have one device in one window."""

    devices: Positions
    windows: Positions
    begins: Positions
    ends: Positions


class ColumnRuns(NamedTuple):
    """The runs of some columns of one type. `found.runs` has the position in `keys` of each run's column."""

    keys: Sequence[ColumnKey]
    devices: Positions
    windows: Positions
    found: RunStatistics

    def by_column(self) -> Iterator[tuple[ColumnKey, Positions, Positions, RunStatistics]]:
        """Yield each column that has runs, with their devices, windows and statistics."""
        for column, own in equal_numbers(self.found.runs):
            yield self.keys[column], self.devices[own], self.windows[own], self.found.where(own)


class _TypeRuns(NamedTuple):
    """The runs of all columns of one type in a chunk. `found.runs` has the column of each."""

    devices: Positions
    windows: Positions
    found: RunStatistics


class SparseRuns:
    """Collects the runs of some columns from several chunks, and then hands them out by type.

    `partials` has the names of the partial aggregates that are wanted for each column.
    """

    def __init__(self, reader: DatabaseReader, partials: Mapping[ColumnKey, Sequence[str]]) -> None:
        self._points = VisiblePoints(reader, partials)
        self._of_type: dict[DataType, set[str]] = {}
        for (_, data_type), names in partials.items():
            self._of_type.setdefault(data_type, set()).update(names)
        self._waiting: dict[DataType, list[_TypeRuns]] = {}
        self.size = 0
        """The number of runs that were not handed out yet. A string counts as many as numbers would fit into it."""

    def add(self, chunk: Chunk, rows: WindowRows) -> None:
        times = chunk.source.times(chunk.number)
        for data_type, cells in self._points.of_chunk(chunk).cells.items():
            if (runs := _runs_of(cells, times, rows, self._of_type[data_type])) is not None:
                self._waiting.setdefault(data_type, []).append(runs)
                self.size += len(runs.windows) + sum(map(text_bytes_of, runs.found.partials.values())) // VALUE_BYTES

    def take(self) -> Iterator[ColumnRuns]:
        """Remove all runs, and yield those of each type, in the order of their chunks."""
        waiting, self._waiting = self._waiting, {}
        self.size = 0
        for data_type, parts in waiting.items():
            yield ColumnRuns(
                list(zip(self._points.names[data_type], repeat(data_type))),
                np.concatenate([part.devices for part in parts]),
                np.concatenate([part.windows for part in parts]),
                joined_runs([part.found for part in parts]),
            )


def _runs_of(cells: Cells, times: Times, rows: WindowRows, names: set[str]) -> _TypeRuns | None:
    """Aggregate the points of one type in a chunk by column and by range of `rows`. Return None if there are none."""
    ranges = rows.ends.searchsorted(cells.rows, "right")
    is_within = np.append(rows.begins, len(times))[ranges] <= cells.rows
    cells = (cells if is_within.all() else cells.where(is_within)).by_column()
    if not len(cells.rows):
        return None
    ranges = rows.ends.searchsorted(cells.rows, "right")
    begins = np.flatnonzero(np.append(True, (cells.columns[1:] != cells.columns[:-1]) | (ranges[1:] != ranges[:-1])))
    ends = np.append(begins[1:], len(ranges))
    runs = Runs(begins, ends)
    partials = {name: runs.reduced(name, cells.values) for name in names}
    first, last = times[cells.rows[begins]], times[cells.rows[ends - 1]]
    found = RunStatistics(cells.columns[begins].astype(np.int64), ends - begins, first, last, partials)
    return _TypeRuns(rows.devices[ranges[begins]], rows.windows[ranges[begins]], found)
