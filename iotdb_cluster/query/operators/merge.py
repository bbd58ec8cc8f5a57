"""Joins several sources of rows by time, in bounded memory."""

from collections.abc import Sequence
from typing import Protocol

import numpy as np

from iotdb_cluster.pending import gather
from iotdb_cluster.query.context import Guard
from iotdb_cluster.query.rows import DataTypes, Rows, empty_rows, join_by_time

BATCH_ROWS = 65_536
"""Rows in one read from a source. A row group of a sealed file has as many."""


class RowSource(Protocol):
    """Rows of one or more series, from this node or from another one. Times ascend and are unique."""

    @property
    def data_types(self) -> DataTypes:
        """The types of the columns."""

    async def next_rows(self, max_rows: int) -> Rows:
        """The next rows. At the end there are none, also in later calls."""

    def close(self) -> None:
        """Free everything. A second call does nothing."""


class _Buffer:
    """The batch of one source, without the rows that were already merged."""

    def __init__(self, source: RowSource) -> None:
        self.source = source
        self.rows = empty_rows(source.data_types)
        self.size_bytes = 0
        self.at_end = False

    @property
    def needs_rows(self) -> bool:
        return not len(self.rows) and not self.at_end

    async def fill(self, batch_rows: int) -> None:
        self.rows = await self.source.next_rows(batch_rows)
        self.at_end = len(self.rows) == 0
        # Merged rows share the arrays of the batch, so the whole batch counts until the next one replaces it.
        self.size_bytes = self.rows.size_bytes

    def take(self, until: int) -> Rows:
        """Remove and return the rows up to the time `until`."""
        rows = self.rows
        if not len(rows) or int(rows.times[-1]) <= until:
            self.rows = empty_rows(self.source.data_types)
            return rows
        count = int(np.searchsorted(rows.times, until, "right"))
        self.rows = rows.slice(count, len(rows))
        return rows.slice(0, count)


class MergeByTime:
    """Joins the rows of several sources: one row for each time, with the columns of all sources.

    One batch of each source is in memory. The earliest last time of these batches is the limit of each step: up to it,
    no source can deliver more rows.
    """

    def __init__(self, sources: Sequence[RowSource], guard: Guard, *, batch_rows: int = BATCH_ROWS) -> None:
        self._buffers = [_Buffer(source) for source in sources]
        self._types = [source.data_types for source in sources]
        self._guard = guard
        self._batch_rows = batch_rows
        self.data_types: DataTypes = tuple([each for types in self._types for each in types])

    async def next_rows(self) -> Rows:
        """The next rows; none at the end. Raises an error of the guard."""
        self._guard.check()
        await gather([buffer.fill(self._batch_rows) for buffer in self._buffers if buffer.needs_rows])
        self._guard.track_memory(self, sum(buffer.size_bytes for buffer in self._buffers))
        last_times = [int(buffer.rows.times[-1]) for buffer in self._buffers if not buffer.at_end]
        if not last_times:
            return empty_rows(self.data_types)
        until = min(last_times)
        parts = [buffer.take(until) for buffer in self._buffers]
        return parts[0] if len(parts) == 1 else join_by_time(parts, self._types)

    def close(self) -> None:
        """Close all sources."""
        self._guard.track_memory(self, 0)
        for buffer in self._buffers:
            buffer.source.close()
