"""Streams of batches, and the simple operators: projection, limit, concatenation, pages."""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Protocol

from iotdb_cluster.server.query.predicates import Predicate, holds
from iotdb_cluster.server.query.result_bytes import rows_that_fit
from iotdb_cluster.server.query.rows import DataTypes, Rows, append_batch, concat_rows, empty_rows

Step = Callable[[], Awaitable[Rows]]
Free = Callable[[], None]


class RowStream(Protocol):
    """An operator: a stream of batches that are computed on demand."""

    @property
    def data_types(self) -> DataTypes:
        """Return the types of the columns."""

    async def next_rows(self) -> Rows:
        """Return the next batch, of any size.

        At the end of the stream, this and all later calls return an empty batch.
        """

    def close(self) -> None:
        """Free everything. A second call does nothing."""


class Mapped:
    """Applies a function to each batch of a stream. The function never gets an empty batch, but may return one."""

    def __init__(
        self, stream: RowStream, data_types: DataTypes, function: Callable[[Rows], Rows], free: Free = lambda: None
    ) -> None:
        self._free = free
        self.data_types = data_types
        self._stream = stream
        self._function = function

    async def next_rows(self) -> Rows:
        while len(rows := await self._stream.next_rows()):
            if len(rows := self._function(rows)):
                return rows
        return empty_rows(self.data_types)

    def close(self) -> None:
        self._stream.close()
        self._free()


class Computed:
    """A stream that computes each batch on demand, by awaiting the next of the async functions in `steps`.

    `free` releases what the steps share.
    """

    def __init__(self, data_types: DataTypes, steps: Iterable[Step], free: Free = lambda: None) -> None:
        self.data_types = data_types
        self._steps = iter(steps)
        self._free = free

    async def next_rows(self) -> Rows:
        for step in self._steps:
            if len(rows := await step()):
                return rows
        return empty_rows(self.data_types)

    def close(self) -> None:
        self._steps = iter(())
        self._free()


def in_memory(rows: Rows, data_types: DataTypes) -> RowStream:
    """Return a stream that consists of one batch."""

    async def whole() -> Rows:
        return rows

    return Computed(data_types, [whole])


def project(stream: RowStream, condition: Predicate | None, positions: Sequence[int]) -> RowStream:
    """Filter rows by a condition, then select columns.

    Unless all columns are selected, rows without a value in the selected ones are left out.
    """
    is_all = len(set(positions)) == len(stream.data_types)

    def projected(rows: Rows) -> Rows:
        rows = (rows if condition is None else rows.where(holds(condition, rows))).select(positions)
        return rows if is_all else rows.where(rows.has_value())

    return Mapped(stream, tuple([stream.data_types[position] for position in positions]), projected)


class Limit:
    """Skips the first `offset` rows and returns at most `limit` of the others. None means no limit."""

    def __init__(self, stream: RowStream, offset: int, limit: int | None) -> None:
        self._stream = stream
        self._to_skip = offset
        self._left = limit
        self.data_types = stream.data_types

    async def next_rows(self) -> Rows:
        """Return the next rows within the limit, or an empty batch at the end."""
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


class Concat:
    """Concatenates streams. Each is opened when the previous one has ended, so only one holds memory."""

    def __init__(self, data_types: DataTypes, streams: Iterator[RowStream]) -> None:
        self.data_types = data_types
        self._streams = streams
        self._now: RowStream | None = None

    async def next_rows(self) -> Rows:
        """Return the next rows, or an empty batch at the end."""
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


class SharedRows:
    """Reads a stream once, for several streams that each return some of its columns."""

    def __init__(self, stream: RowStream) -> None:
        self._stream = stream
        self._rows: Rows | None = None

    def columns(self, positions: Sequence[int]) -> RowStream:
        """Return a stream of all rows as one batch, with only the columns at `positions`."""

        async def selected() -> Rows:
            if self._rows is None:
                self._rows = await all_rows(self._stream)
            return self._rows.select(positions)

        return Computed(tuple([self._stream.data_types[position] for position in positions]), [selected])


async def all_rows(stream: RowStream) -> Rows:
    """Read a stream to its end, and close it."""
    try:
        parts: list[Rows] = []
        while len(rows := await stream.next_rows()):
            append_batch(parts, rows)
        return concat_rows(parts, stream.data_types)
    finally:
        stream.close()


class Pages:
    """Divides a stream into pages. Clients choose the size of each page."""

    def __init__(self, stream: RowStream) -> None:
        self._stream = stream
        self.data_types = stream.data_types
        self._ready = empty_rows(stream.data_types)
        self.is_at_end = False
        """True if all rows have been read. False may also mean that no read has reached the end yet."""

    async def page(self, count: int, max_bytes: int) -> Rows:
        """Return the next `count` rows, or fewer at the end or if more would exceed `max_bytes`.

        A row that is larger than `max_bytes` is returned alone, so that every call makes progress.
        """
        parts: list[Rows] = []
        while count > 0 and not await self.read_ahead_to_end():
            ready = self._ready
            part = ready.slice(0, min(count, len(ready)))
            fitting, size = rows_that_fit(part, max_bytes)
            if fitting < len(part):
                part = part.slice(0, fitting if fitting or parts else 1)
                count = 0
            self._ready = empty_rows(self.data_types) if part is ready else ready.slice(len(part), len(ready))
            count -= len(part)
            max_bytes -= size
            append_batch(parts, part)
            del ready, part  # The next batch can then take their memory.
        return concat_rows(parts, self._stream.data_types)

    async def read_ahead_to_end(self) -> bool:
        """Tell whether there are no more rows. This may read the next batch, and keep it for the next page."""
        if not len(self._ready) and not self.is_at_end:
            self._ready = await self._stream.next_rows()
            self.is_at_end = not len(self._ready)
        return self.is_at_end

    def close(self) -> None:
        """Free everything."""
        self._ready = empty_rows(self._stream.data_types)
        self._stream.close()
