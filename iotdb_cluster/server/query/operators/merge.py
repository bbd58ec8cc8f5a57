"""Joins several sources of rows by time, in bounded memory."""

from collections.abc import Sequence

from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.context import Guard
from iotdb_cluster.server.query.operators.streams import RowStream
from iotdb_cluster.server.query.rows import DataTypes, Rows, empty_rows, join_by_time


class MergeByTime:
    """Joins the rows of several sources: one row for each time, with the columns of all sources.

    The times of a source ascend and are unique. One batch of each is in memory. The earliest last time of these batches
    is the limit of each step: up to it, no source can deliver more rows.
    """

    def __init__(self, sources: Sequence[RowStream], guard: Guard) -> None:
        self._sources = sources
        self._types = [source.data_types for source in sources]
        self._guard = guard
        self.data_types: DataTypes = tuple([each for types in self._types for each in types])
        self._unmerged = [*map(empty_rows, self._types)]
        self._sizes = dict.fromkeys(range(len(sources)), 0)
        """The sources that have not ended. A whole batch counts, because merged rows share its arrays."""

    async def next_rows(self) -> Rows:
        """The next rows; none at the end. Raises an error of the guard."""
        self._guard.check()
        await gather([self._read(at) for at in self._sizes if not len(self._unmerged[at])])
        self._guard.track_memory(self, sum(self._sizes.values()))
        if not self._sizes:
            return empty_rows(self.data_types)
        until = min([int(self._unmerged[at].times[-1]) for at in self._sizes])
        parts = [self._take(at, until) for at in range(len(self._sources))]
        return parts[0] if len(parts) == 1 else join_by_time(parts, self._types)

    def close(self) -> None:
        """Close all sources."""
        self._guard.track_memory(self, 0)
        for source in self._sources:
            source.close()

    async def _read(self, at: int) -> None:
        rows = self._unmerged[at] = await self._sources[at].next_rows()
        self._sizes[at] = rows.size_bytes
        if not len(rows):
            del self._sizes[at]

    def _take(self, at: int, until: int) -> Rows:
        rows = self._unmerged[at]
        count = int(rows.times.searchsorted(until, "right"))
        self._unmerged[at] = rows.slice(count, len(rows)) if count < len(rows) else empty_rows(self._types[at])
        return rows.slice(0, count)
