"""Reads rows from the newest to the oldest, for ORDER BY TIME DESC.

Files can only be read forward. So time is divided into ranges, and the last range is read first. The newest rows of a
long series arrive soon, in little memory.
"""

from collections.abc import Awaitable, Callable

import numpy as np

from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.operators.streams import RowStream
from iotdb_cluster.server.query.rows import CELL_BYTES, DataTypes, Rows, append_batch, concat_rows, empty_rows
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span

ROWS_AT_ONCE = 65_536
_FACTOR = 8
"""The factor by which the length of the time ranges is adjusted while rows are read backwards, range by range.

If a range has at most 1/8 of the wanted rows and of the wanted bytes, the next one is 8 times as long. If it goes on
after more than 8 times the wanted rows, or twice the wanted bytes, it is shortened by at least the same factor.
"""

_MEMORY_DIVISOR = 8
"""The divisor for the memory of a range: it should take 1/8 of the query's free memory, and is abandoned at 1/4."""


class ReverseScan:
    """A stream of rows in descending order of time.

    The cost of the newest rows does not depend on how many older rows there are. `open_between` opens the rows between
    two times, both included. `newest_span` finds the time range of about so many newest rows up to a time. `wanted`
    is the number of rows that the query needs, if it has a limit. `stream_count` such streams are read side by side.
    """

    def __init__(
        self,
        data_types: DataTypes,
        open_between: Callable[[int, int], RowStream],
        newest_span: Callable[[int, int], Awaitable[Span | None]],
        guard: Guard,
        wanted: int | None,
        stream_count: int = 1,
    ) -> None:
        self.data_types = data_types
        self._open = open_between
        self._newest_span = newest_span
        self._guard = guard
        self._wanted_bytes = max(1, guard.spare_bytes // (_MEMORY_DIVISOR * stream_count))
        fitting = 1 + self._wanted_bytes // (CELL_BYTES * (1 + len(data_types)))
        self._wanted = min(ROWS_AT_ONCE, wanted or ROWS_AT_ONCE, fitting)
        self._last = GREATEST_TIME
        self._length = 0

    async def next_rows(self) -> Rows:
        """Return the next rows, or an empty batch at the end."""
        is_in_gap = not self._length
        while self._last >= LEAST_TIME:
            self._guard.check()
            if is_in_gap:
                if (span := await self._newest_span(1 if self._length else self._wanted, self._last)) is None:
                    break
                self._last = span[1]
                self._length = self._length or span[1] - span[0] + 1
            first = max(LEAST_TIME, self._last - self._length + 1)
            rows = await self._all_rows(first, self._last)
            is_in_gap = rows is not None and not len(rows)
            if rows is None:
                continue
            self._last = first - 1
            if len(rows) * _FACTOR <= self._wanted and rows.size_bytes * _FACTOR <= self._wanted_bytes:
                self._length *= _FACTOR
            if len(rows):
                return rows.take(np.arange(len(rows))[::-1])
        self.close()
        return empty_rows(self.data_types)

    def close(self) -> None:
        """Free the memory and return no more rows."""
        self._guard.track_memory(self, 0)
        self._last = LEAST_TIME - 1

    async def _all_rows(self, first: int, last: int) -> Rows | None:
        """Return the rows of a range. If they are far too many or too large, shorten the next range and return None."""
        self._guard.track_memory(self, 0)
        stream = self._open(first, last)
        try:
            parts: list[Rows] = []
            count = size = 0
            while len(rows := await stream.next_rows()):
                if count > _FACTOR * self._wanted or size > 2 * self._wanted_bytes:
                    excess = max(count // self._wanted, size // self._wanted_bytes)
                    read_length = int(rows.times[0]) - int(parts[0].times[0])
                    self._length = max(1, min(self._length // _FACTOR, read_length // excess))
                    return None
                append_batch(parts, rows)
                count += len(rows)
                size += rows.size_bytes
                self._guard.track_memory(self, size)
            return concat_rows(parts, self.data_types)
        finally:
            stream.close()
