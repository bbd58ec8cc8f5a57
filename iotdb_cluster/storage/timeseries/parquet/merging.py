"""Merges sorted rows of several sources in bounded memory."""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.storage.columns.blocks import DeviceRows, joined
from iotdb_cluster.storage.timeseries.parquet.writer import row_groups
from iotdb_cluster.types.spans import Span

Key = tuple[str, int]
"""Device and time, by which rows are sorted."""


@dataclass(frozen=True, slots=True)
class UnreadPiece:
    """Sorted rows that are not read yet. None of them is before `first`, and `read` may return none at all."""

    first: Key
    read: Callable[[], DeviceRows]


class _Source:
    """The pieces of one source. `head` has the rows that were read and not yet merged."""

    def __init__(self, pieces: Iterable[UnreadPiece]) -> None:
        self._pieces = iter(pieces)
        self._next = next(self._pieces, None)
        self.head: DeviceRows | None = None

    @property
    def has_ended(self) -> bool:
        return self.head is None and self._next is None

    @property
    def complete_to(self) -> tuple[Key, bool]:
        """Up to which key its rows were read. An unread piece may begin with this key, so it sorts first."""
        if self.head is not None:
            return _last_key(self.head), True
        assert self._next is not None, "the source has ended"
        return self._next.first, False

    def read(self) -> None:
        assert self._next is not None, "the source has ended"
        rows = self._next.read()
        self.head = rows if len(rows) else None
        self._next = next(self._pieces, None)

    def take(self, bound: Key) -> DeviceRows | None:
        """Remove the rows up to `bound` from `head`."""
        head = self.head
        count = 0 if head is None else _rows_up_to(head, bound)
        if head is None or not count:
            return None
        self.head = head.slice(count, len(head)) if count < len(head) else None
        return head.slice(0, count)


def merged(sources: Iterable[Iterable[UnreadPiece]], row_target: int) -> Iterator[DeviceRows]:
    """Merge sorted sources. If several have a row of a device with one time, the last value of each column counts.

    A piece is read when its rows may be the next ones. So at most one piece of each source is in memory, and of sources
    that follow each other only one or two in all. About `row_target` rows are joined at a time.
    """
    live = [_Source(source) for source in sources]
    while live := [source for source in live if not source.has_ended]:
        least = min(live, key=lambda source: source.complete_to)
        if least.head is None:
            least.read()
            continue
        rows = row_target // sum(source.head is not None for source in live)
        yield _take(live, _key_at(least.head, min(max(1, rows), len(least.head)) - 1))


def _take(sources: Sequence[_Source], bound: Key) -> DeviceRows:
    """Remove the rows up to `bound` from all sources, and join them."""
    parts = [part for source in sources if (part := source.take(bound)) is not None]
    return parts[0] if len(parts) == 1 else joined(parts)


def regrouped(pieces: Iterable[DeviceRows], row_target: int) -> Iterator[DeviceRows]:
    """Regroup sorted pieces into pieces of the size of a row group."""
    waiting: list[DeviceRows] = []
    count = 0
    for piece in pieces:
        waiting.append(piece)
        count += len(piece)
        del piece
        if count >= 2 * row_target:
            together = joined(waiting)
            waiting.clear()  # frees them before the rows are written
            *full, (low, high) = row_groups(together.ends, row_target)
            for begin, end in full:
                yield together.slice(begin, end)
            # A slice would keep all the rows in memory.
            waiting, count = [together.where(np.arange(high) >= low)], high - low
            del together
    if waiting:
        together = joined(waiting)
        waiting.clear()
        for low, high in row_groups(together.ends, row_target):
            yield together.slice(low, high)


def rows_within(rows: DeviceRows, span: Span) -> DeviceRows:
    """The rows from a first to a last time."""
    return rows.where((rows.times >= span[0]) & (rows.times <= span[1]))


def rows_between(rows: DeviceRows, first: Key, last: Key) -> DeviceRows:
    """The sorted rows from a first to a last key."""
    low, high = _rows_up_to(rows, (first[0], first[1] - 1)), _rows_up_to(rows, last)
    return rows.slice(low, high) if low < high else rows.where(np.zeros(len(rows), np.bool_))


def _last_key(rows: DeviceRows) -> Key:
    return rows.devices[-1], int(rows.times[-1])


def _key_at(rows: DeviceRows, row: int) -> Key:
    return rows.devices[int(np.searchsorted(rows.ends, row, "right"))], int(rows.times[row])


def _rows_up_to(rows: DeviceRows, key: Key) -> int:
    """The number of rows up to a key."""
    device, time = key
    if _last_key(rows) <= key:
        return len(rows)
    at = bisect_left(rows.devices, device)
    low = int(rows.ends[at - 1]) if at else 0
    if at == len(rows.devices) or rows.devices[at] != device:
        return low
    return bisect_right(rows.times, time, low, int(rows.ends[at]), key=int)
