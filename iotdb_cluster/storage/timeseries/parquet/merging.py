"""Merges sorted rows of several sources in bounded memory.

Rows are sorted by their *key*, which is the device and the time. Each source delivers them in *pieces*, such as the row
groups of a file, which are read only when they are needed.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows, joined
from iotdb_cluster.columns.row_sizes import copied, memory_bytes, text_bytes
from iotdb_cluster.storage.timeseries.parquet.writer import row_groups, text_groups
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.spans import Span

Key = tuple[str, int]
"""Device and time, by which rows are sorted."""

_DEFAULTS = StoreSettings()


@dataclass(frozen=True, slots=True)
class UnreadPiece:
    """A piece of sorted rows, such as a row group, that is not read yet.

    No row is before the device and time `first`, and `read` may return no rows at all.

    `read` may be called again, and must then return the same rows.
    """

    first: Key
    read: Callable[[], DeviceRows]


class _Head:
    """The rows that one source of a merge has in memory.

    The first `taken` of them are merged already, but never all.
    """

    def __init__(self, rows: DeviceRows) -> None:
        self.rows = rows
        self.taken = 0
        self.last_key = _last_key(rows)

    @cached_property
    def size_bytes(self) -> int:
        return memory_bytes(self.rows)

    @property
    def left(self) -> int:
        return len(self.rows) - self.taken

    def key_at(self, row: int) -> Key:
        """Return the device and time of a row, counted from the first row that is not merged yet."""
        return key_at(self.rows, self.taken + row)


class _Source:
    """One input of a merge, which is read piece by piece.

    Its remaining rows come in this order: `head`, those that were dropped from `head` to save memory, later pieces.
    """

    def __init__(self, pieces: Iterable[UnreadPiece]) -> None:
        self._pieces = iter(pieces)
        self._next = next(self._pieces, None)
        self._present: UnreadPiece | None = None
        self._dropped_from: Key | None = None
        """The device and time from which the present piece was dropped from memory, and must be read again."""
        self.head: _Head | None = None

    @property
    def has_ended(self) -> bool:
        return self.head is None and self._dropped_from is None and self._next is None

    @property
    def complete_to(self) -> tuple[Key, bool]:
        """The device and time up to which this source's rows are in memory, and whether that row itself is included.

        An unread piece may begin exactly at that key, so a source with False sorts first, and is read first.
        """
        if self.head is not None:
            return self.head.last_key, True
        if self._dropped_from is not None:
            return self._dropped_from, False
        assert self._next is not None, "the source has ended"
        return self._next.first, False

    def read(self) -> None:
        if self._dropped_from is None:
            self._present = self._next
            self._next = next(self._pieces, None)
        assert self._present is not None, "the source has ended"
        rows = self._present.read()
        if self._dropped_from is not None:
            rows = rows_between(rows, self._dropped_from, _last_key(rows))
            self._dropped_from = None
        self.head = _Head(rows) if len(rows) else None

    def take(self, bound: Key) -> DeviceRows | None:
        """Remove and return the rows in memory up to the device and time `bound`. Return None if there are none."""
        head = self.head
        end = 0 if head is None else _rows_up_to(head.rows, bound)
        if head is None or end <= head.taken:
            return None
        rows = head.rows.slice(head.taken, end)
        head.taken = end
        if not head.left:
            self.head = None
        return rows

    @property
    def held_bytes(self) -> int:
        return 0 if self.head is None else self.head.size_bytes

    def can_shrink(self, due: Key) -> bool:
        """Tell whether this source has rows in memory that may be dropped to make space.

        A single row at or before `due`, the next key of the merge, must stay. Otherwise two sources could displace each
        other for ever.
        """
        return self.head is not None and (len(self.head.rows) > 1 or self.head.last_key > due)

    def shrink(self) -> None:
        """Free the rows that are merged already. If there are none, drop the later half of the others."""
        head = self.head
        assert head is not None
        count = head.left if head.taken else head.left // 2
        if count < head.left:
            self._dropped_from = head.key_at(count)
        self.head = _Head(copied(head.rows, head.taken, head.taken + count)) if count else None


def merged(
    sources: Iterable[Iterable[UnreadPiece]], row_target: int, held_bytes: int = _DEFAULTS.held_bytes
) -> Iterator[DeviceRows]:
    """Merge sorted sources. If several have a row of a device with one time, the last value of each column counts.

    A piece is read when its rows may be the next ones. Beside that piece, at most `held_bytes` of all sources stay in
    memory, or one row of each. Rows that do not fit are read again. About `row_target` rows are joined at a time.
    """
    live = [_Source(source) for source in sources]
    while live := [source for source in live if not source.has_ended]:
        least = min(live, key=lambda source: source.complete_to)
        if least.head is None:
            _make_room(live, least.complete_to[0], held_bytes)
            least.read()
            continue
        rows = row_target // sum(source.head is not None for source in live)
        yield _take(live, least.head.key_at(min(max(1, rows), least.head.left) - 1))


def _make_room(sources: Sequence[_Source], due: Key, held_bytes: int) -> None:
    """Drop rows from the sources that hold the most, until all fit into `held_bytes` or none can shrink."""
    while sum([source.held_bytes for source in sources]) > held_bytes:
        candidates = [source for source in sources if source.can_shrink(due)]
        if not candidates:
            return
        max(candidates, key=lambda source: source.held_bytes).shrink()


def _take(sources: Sequence[_Source], bound: Key) -> DeviceRows:
    """Remove the rows up to `bound` from all sources, and join them. The result keeps no other rows in memory."""
    parts = [part for source in sources if (part := source.take(bound)) is not None]
    return copied(parts[0], 0, len(parts[0])) if len(parts) == 1 else joined(parts)


def regrouped(
    pieces: Iterable[DeviceRows], row_target: int, settings: StoreSettings = _DEFAULTS
) -> Iterator[DeviceRows]:
    """Regroup sorted pieces of rows into row groups of about `row_target` rows. Long strings make them shorter."""
    waiting: list[DeviceRows] = []
    count = size = 0
    for piece in pieces:
        waiting.append(piece)
        count += len(piece)
        size += text_bytes(piece)
        has_long_texts = size > settings.group_text_bytes and size > settings.most_text_bytes_with(len(piece.columns))
        del piece
        if count >= 2 * row_target or has_long_texts:
            together = joined(waiting)
            waiting.clear()  # frees them before the rows are written
            *full, (low, high) = row_groups(together.ends, row_target)
            if has_long_texts:
                full += [(low + begin, low + end) for begin, end in text_groups(together.slice(low, high), settings)]
                low, high = full.pop()
            for begin, end in full:
                yield together.slice(begin, end)
            waiting.append(copied(together, low, high))
            count = high - low
            size = text_bytes(waiting[0])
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
    """Return the sorted rows from the device and time `first` to `last`. The result keeps no other rows in memory."""
    low, high = _rows_up_to(rows, (first[0], first[1] - 1)), _rows_up_to(rows, last)
    if high - low == len(rows):
        return rows
    return copied(rows, low, high) if low < high else rows.where(np.zeros(len(rows), np.bool_))


def _last_key(rows: DeviceRows) -> Key:
    return rows.devices[-1], int(rows.times[-1])


def key_at(rows: DeviceRows, row: int) -> Key:
    return rows.devices[int(np.searchsorted(rows.ends, row, "right"))], int(rows.times[row])


def _rows_up_to(rows: DeviceRows, key: Key) -> int:
    """Return the number of sorted rows up to and including the device and time `key`."""
    device, time = key
    if _last_key(rows) <= key:
        return len(rows)
    at = bisect_left(rows.devices, device)
    low = int(rows.ends[at - 1]) if at else 0
    if at == len(rows.devices) or rows.devices[at] != device:
        return low
    return bisect_right(rows.times, time, low, int(rows.ends[at]), key=int)
