"""Divides a query's memory among the series that it reads together (docs/internals/reads.md, "Memory")."""

from iotdb_cluster.server.query.context import Guard

_READERS_DIVISOR = 3
"""The divisor that gives readers a third of the free memory.

The rest is for the row group that is being decoded, for joined rows and for a page.
"""

_LEAST_SERIES_BYTES = 256
"""The minimum memory of a series, which is enough for a few points even if nothing is free.

With this minimum, a query at its memory limit fails, instead of going on very slowly with tiny reads.
"""


class ReaderMemory:
    """The memory budget for the readers of one stream of rows: what they hold, and what they may hold.

    The share shrinks while other operators grow, so that reading ahead leaves memory for a sort.
    """

    def __init__(self, guard: Guard, series_count: int, most_bytes: int | None = None) -> None:
        """Create the budget. `series_count` includes the series of other streams that are open at the same time.

        `most_bytes` is the memory that another node has allotted, if the rows are read for its query.
        """
        self.guard = guard
        self._series_count = max(1, series_count)
        self._most_bytes = most_bytes
        self._held_bytes = 0

    def share_of(self, series_count: int) -> int:
        """Return the bytes that the readers of `series_count` series may hold."""
        of_all = (self.guard.spare_bytes + self._held_bytes) // _READERS_DIVISOR
        if self._most_bytes is not None:
            of_all = min(of_all, self._most_bytes)
        return series_count * max(_LEAST_SERIES_BYTES, of_all // self._series_count)

    def add(self, size_bytes: int) -> None:
        """Add to the held bytes, or subtract a negative number. The guard raises if the query exceeds its limit."""
        self._held_bytes += size_bytes
        self.guard.track_memory(self, self._held_bytes)
