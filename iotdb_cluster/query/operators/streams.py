"""Streams of batches, and the simple operators: projection, limit, concatenation, pages."""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Protocol

from iotdb_cluster.query.predicates import Predicate, holds
from iotdb_cluster.query.result_bytes import rows_that_fit
from iotdb_cluster.query.rows import DataTypes, Rows, concat_rows, empty_rows


class RowStream(Protocol):
    """An operator: a stream of batches that are computed on demand."""

    @property
    def data_types(self) -> DataTypes:
        """The types of the columns."""

    async def next_rows(self) -> Rows:
        """The next batch, of any size. At the end it is empty, also in later calls."""

    def close(self) -> None:
        """Free everything. A second call does nothing."""


class Project:
    """Filters rows by a condition, then selects columns. Rows without a value in these columns are left out."""

    def __init__(self, stream: RowStream, condition: Predicate | None, positions: Sequence[int]) -> None:
        self._stream = stream
        self._condition = condition
        self._positions = tuple(positions)
        self._is_all = len(set(positions)) == len(stream.data_types)
        self.data_types: DataTypes = tuple([stream.data_types[position] for position in positions])

    async def next_rows(self) -> Rows:
        """The next remaining rows; none at the end."""
        while len(rows := await self._stream.next_rows()):
            if self._condition is not None:
                rows = rows.where(holds(self._condition, rows))
            rows = rows.select(self._positions)
            if not self._is_all:
                rows = rows.where(rows.has_value())
            if len(rows):
                return rows
        return empty_rows(self.data_types)

    def close(self) -> None:
        """Close the source of the rows."""
        self._stream.close()


class Limit:
    """Skips the first `offset` rows and returns at most `limit` of the others. None means no limit."""

    def __init__(self, stream: RowStream, offset: int, limit: int | None) -> None:
        self._stream = stream
        self._to_skip = offset
        self._left = limit
        self.data_types = stream.data_types

    async def next_rows(self) -> Rows:
        """The next remaining rows; none at the end."""
        while self._left != 0 and len(rows := await self._stream.next_rows()):
            skipped = min(self._to_skip, len(rows))
            self._to_skip -= skipped
            rows = rows.slice(skipped, len(rows) if self._left is None else min(len(rows), skipped + self._left))
            if len(rows):
                if self._left is not None:
                    self._left -= len(rows)
                return rows
        self._stream.close()
        return empty_rows(self.data_types)

    def close(self) -> None:
        """Close the source of the rows."""
        self._stream.close()


class Lazy:
    """Opens a stream when its first rows are needed, so that waiting streams hold no files."""

    def __init__(self, data_types: DataTypes, begin: Callable[[], RowStream]) -> None:
        self.data_types = data_types
        self._begin = begin
        self._stream: RowStream | None = None
        self._is_closed = False

    async def next_rows(self) -> Rows:
        """The next rows; none at the end."""
        if self._is_closed:
            return empty_rows(self.data_types)
        if self._stream is None:
            self._stream = self._begin()
        return await self._stream.next_rows()

    def close(self) -> None:
        """Close the stream, or never begin it."""
        self._is_closed = True
        if self._stream is not None:
            self._stream.close()


class Concat:
    """Concatenates streams. Each is opened when the previous one has ended, so only one holds memory."""

    def __init__(self, data_types: DataTypes, streams: Iterator[RowStream]) -> None:
        self.data_types = data_types
        self._streams = streams
        self._now: RowStream | None = None

    async def next_rows(self) -> Rows:
        """The next rows; none at the end."""
        while True:
            if self._now is None:
                self._now = next(self._streams, None)
                if self._now is None:
                    return empty_rows(self.data_types)
            rows = await self._now.next_rows()
            if len(rows):
                return rows
            self._now.close()
            self._now = None

    def close(self) -> None:
        """Close the open stream. No other one is opened."""
        self._streams = iter(())
        if self._now is not None:
            self._now.close()


class RowList:
    """Returns rows that are in memory."""

    def __init__(self, rows: Rows, data_types: DataTypes) -> None:
        self._rows = rows
        self.data_types = data_types

    async def next_rows(self) -> Rows:
        """All rows in one batch; none in later calls."""
        rows, self._rows = self._rows, empty_rows(self.data_types)
        return rows

    def close(self) -> None:
        """Free the rows."""
        self._rows = empty_rows(self.data_types)


class Computed:
    """Computes one batch when it is needed."""

    def __init__(self, data_types: DataTypes, compute: Callable[[], Awaitable[Rows]]) -> None:
        self.data_types = data_types
        self._compute: Callable[[], Awaitable[Rows]] | None = compute

    async def next_rows(self) -> Rows:
        """All rows in one batch; none in later calls."""
        compute, self._compute = self._compute, None
        return empty_rows(self.data_types) if compute is None else await compute()

    def close(self) -> None:
        """Return no more rows."""
        self._compute = None


class SharedRows:
    """Reads a stream once, for several streams that each return some of its columns."""

    def __init__(self, stream: RowStream) -> None:
        self._stream = stream
        self._rows: Rows | None = None

    def columns(self, positions: Sequence[int]) -> RowStream:
        """All rows with the columns at these positions, as one batch."""

        async def selected() -> Rows:
            if self._rows is None:
                self._rows = await all_rows(self._stream)
            return self._rows.select(positions)

        return Computed(tuple([self._stream.data_types[position] for position in positions]), selected)


async def all_rows(stream: RowStream) -> Rows:
    """Read a stream to its end, and close it."""
    try:
        parts: list[Rows] = []
        while len(rows := await stream.next_rows()):
            parts.append(rows)
        return concat_rows(parts, stream.data_types)
    finally:
        stream.close()


class Pages:
    """Divides a stream into pages. Clients choose the size of each page."""

    def __init__(self, stream: RowStream) -> None:
        self._stream = stream
        self.data_types = stream.data_types
        self._ready = empty_rows(stream.data_types)
        self._at_end = False

    async def page(self, count: int, max_bytes: int) -> Rows:
        """The next `count` rows, or fewer at the end or if more would exceed `max_bytes`.

        A row that is larger than `max_bytes` is returned alone, so that every call makes progress.
        """
        parts: list[Rows] = []
        while count > 0:
            if not len(self._ready):
                await self._read_batch()
                if self._at_end:
                    break
            ready = self._ready
            part = ready.slice(0, min(count, len(ready)))
            fitting, size = rows_that_fit(part, max_bytes)
            if fitting < len(part):
                part = part.slice(0, fitting if fitting or parts else 1)
                count = 0
            self._ready = empty_rows(self.data_types) if part is ready else ready.slice(len(part), len(ready))
            count -= len(part)
            max_bytes -= size
            parts.append(part)
        return concat_rows(parts, self._stream.data_types)

    async def read_ahead_to_end(self) -> bool:
        """True if there are no more rows. To find out, this may read the next batch and keep it for the next page."""
        if not len(self._ready):
            await self._read_batch()
        return self._at_end

    @property
    def is_at_end(self) -> bool:
        """True if the end was reached. False may also mean that rows were not read to the end yet."""
        return self._at_end

    def close(self) -> None:
        """Free everything."""
        self._ready = empty_rows(self._stream.data_types)
        self._stream.close()

    async def _read_batch(self) -> None:
        if not self._at_end:
            self._ready = await self._stream.next_rows()
            self._at_end = not len(self._ready)
