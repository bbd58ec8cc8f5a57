"""Reads rows from the newest to the oldest, for ORDER BY TIME DESC.

Files can only be read forward. So time is divided into ranges, and the last range is read first. The newest rows of a
long series arrive soon, in little memory.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.query.context import Guard
from iotdb_cluster.query.operators.streams import RowStream
from iotdb_cluster.query.rows import DataTypes, Rows, concat_rows, empty_rows

ROWS_AT_ONCE = 65_536
_FACTOR = 8
"""If a range has less than 1/8 of the wanted rows, the next one is 8 times as long. If it has 8 times as many, the next
one is shorter by the same factor."""


@dataclass(frozen=True, slots=True)
class RowSpan:
    """The first and last time of some rows, and their approximate number."""

    first: int
    last: int
    rows: int


Measure = Callable[[], Awaitable[RowSpan | None]]
"""Returns the span of the rows to read. None if there are none."""


class ReverseScan:
    """Returns rows in descending order of time.

    `open_between` opens the rows between two times, both included. `wanted` is the number of rows that the query needs,
    if it has a limit.
    """

    def __init__(
        self,
        data_types: DataTypes,
        open_between: Callable[[int, int], RowStream],
        measure: Measure,
        guard: Guard,
        wanted: int | None,
    ) -> None:
        self.data_types = data_types
        self._open = open_between
        self._measure = measure
        self._guard = guard
        self._wanted = min(ROWS_AT_ONCE, wanted or ROWS_AT_ONCE)
        self._extent: RowSpan | None = None
        self._last: int | None = None
        self._length = 0

    async def next_rows(self) -> Rows:
        """The next rows; none at the end."""
        if self._last is None:
            await self._begin()
        extent = self._extent
        while extent is not None and self._last is not None and self._last >= extent.first:
            self._guard.check()
            first = max(extent.first, self._last - self._length + 1)
            rows = await self._all_rows(first, self._last)
            self._last = first - 1
            if len(rows) * _FACTOR < self._wanted:
                self._length *= _FACTOR
            elif len(rows) > _FACTOR * self._wanted:
                self._length = max(1, self._length // _FACTOR)
            if len(rows):
                return rows.take(np.arange(len(rows))[::-1])
        return empty_rows(self.data_types)

    def close(self) -> None:
        """Free the memory and return no more rows."""
        self._guard.track_memory(self, 0)
        self._extent, self._last = None, 0

    async def _begin(self) -> None:
        self._extent = extent = await self._measure()
        if extent is None:
            self._last = 0
            return
        self._last = extent.last
        self._length = max(1, (extent.last - extent.first + 1) * self._wanted // max(1, extent.rows))

    async def _all_rows(self, first: int, last: int) -> Rows:
        stream = self._open(first, last)
        try:
            parts: list[Rows] = []
            while len(rows := await stream.next_rows()):
                parts.append(rows)
                self._guard.track_memory(self, sum(part.size_bytes for part in parts))
            return concat_rows(parts, self.data_types)
        finally:
            stream.close()
