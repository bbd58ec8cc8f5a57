"""Joins several sources of rows by time, in bounded memory."""

from collections.abc import Sequence

import numpy as np

from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.operators.reader_memory import ReaderMemory
from iotdb_cluster.server.query.operators.streams import RowStream
from iotdb_cluster.server.query.rows import CELL_BYTES, DataTypes, Rows, concat_rows, empty_rows, join_by_time
from iotdb_cluster.storage.columns.frames import merged_times
from iotdb_cluster.storage.columns.values import TIME, Times
from iotdb_cluster.types.precision import GREATEST_TIME

_LOW_DIVISOR = 4
"""The threshold for reading a source again, which happens when a quarter of its batch is left.

Each step of the merge visits all sources. If the sources ran out one after the other, thousands of steps would each
give a row or two.
"""

_LEAST_BATCH_ROWS = 512
"""The minimum number of rows that a source's batch is assumed to have, when deciding whether to read more.

It applies only if memory allows. A shorter batch is usually the last of its source, but only the next read can confirm
that.
"""

_READ_TOGETHER = 256
"""The number of sources that are read concurrently. Each needs a coroutine."""


class _Input:
    """A source, and its rows that were read and not merged yet."""

    __slots__ = ("_begin", "_most_bytes", "_most_rows", "_rows", "has_ended", "size_bytes", "source")

    def __init__(self, source: RowStream) -> None:
        self.source = source
        self.has_ended = False
        self.size_bytes = 0
        """The memory that this input holds. The whole batch counts, because merged rows share its arrays."""
        self._rows = empty_rows(source.data_types)
        self._begin = 0
        self._most_rows = self._most_bytes = 0
        """The size of the largest batches of the source."""

    @property
    def times(self) -> Times:
        return self._rows.times[self._begin :]

    def is_low(self, least_bytes: int) -> bool:
        """Tell whether so few rows are left that the source should be read now.

        A batch is assumed to have at least `least_bytes`.
        """
        count = len(self._rows) - self._begin
        if self.has_ended or _LOW_DIVISOR * count > max(self._most_rows, _LEAST_BATCH_ROWS):
            return False
        return not count or _LOW_DIVISOR * self._rest().size_bytes <= max(self._most_bytes, least_bytes)

    async def read(self, memory: ReaderMemory) -> None:
        memory.guard.check()
        types = self.source.data_types
        # A used batch is freed before the next one is decoded.
        self._rows = self._rest() or empty_rows(types)
        self._begin = 0
        rows = await self.source.next_rows()
        self.has_ended = not len(rows)
        read_bytes = rows.size_bytes
        self._most_rows = max(self._most_rows, len(rows))
        self._most_bytes = max(self._most_bytes, read_bytes)
        growth = self._rows.size_bytes + read_bytes - self.size_bytes
        self._rows = concat_rows([self._rows, rows], types)
        self.size_bytes += growth
        memory.add(growth)

    def take(self, until: int) -> Rows:
        begin = self._begin
        self._begin = int(self._rows.times.searchsorted(until, "right"))
        return self._rows.slice(begin, self._begin)

    def _rest(self) -> Rows:
        return self._rows.slice(self._begin, len(self._rows))


class MergeByTime:
    """Joins the rows of several sources: one row for each timestamp, with the columns of all sources.

    The timestamps of a source ascend and are unique. About one batch of each source is in memory. Rows are complete up
    to the earliest last timestamp of these batches, because no source can deliver more rows before it.
    """

    def __init__(self, sources: Sequence[RowStream], memory: ReaderMemory) -> None:
        self._inputs = [*map(_Input, sources)]
        self._types = [source.data_types for source in sources]
        self._memory = memory
        self.data_types: DataTypes = tuple([each for types in self._types for each in types])
        self._times = np.empty(0, TIME)
        """The times of the next rows, for which all values were read."""

    async def next_rows(self) -> Rows:
        """Return the next rows, or an empty batch at the end. Raises if the guard stops the query."""
        self._memory.guard.check()
        if not len(self._times):
            await self._read()
            self._times = self._complete_times()
        if not len(self._times):
            self.close()
            return empty_rows(self.data_types)
        # Series with different times need far more cells than they have points.
        # The caller may still hold the previous rows, so these get half of the share.
        count = self._memory.share_of(1) // (2 * CELL_BYTES)
        times, self._times = self._times[:count], self._times[count:]
        until = int(times[-1])
        return join_by_time((each.take(until) for each in self._inputs), self._types, times)

    def close(self) -> None:
        """Close all sources."""
        inputs, self._inputs = self._inputs, []
        self._times = np.empty(0, TIME)
        self._memory.add(-sum([each.size_bytes for each in inputs]))
        for each in inputs:
            each.source.close()

    async def _read(self) -> None:
        share_bytes = self._memory.share_of(1)
        low = [each for each in self._inputs if each.is_low(share_bytes)]
        for begin in range(0, len(low), _READ_TOGETHER):
            await gather([each.read(self._memory) for each in low[begin : begin + _READ_TOGETHER]])

    def _complete_times(self) -> Times:
        until = min([int(each.times[-1]) for each in self._inputs if not each.has_ended], default=GREATEST_TIME)
        different: list[Times] = []
        for each in self._inputs:
            times = each.times
            times = times[: times.searchsorted(until, "right")]
            # The series of a device mostly have the same times.
            if len(times) and not (different and np.array_equal(times, different[-1])):
                different.append(times)
        if len(different) > 1:
            return merged_times(different)
        return different[0] if different else np.empty(0, TIME)
