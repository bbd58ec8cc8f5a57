"""Gives readers one interface to data files and to blocks in memory.

A *source* is a data file or a block in memory. A *chunk* is what is decoded at once: a row group of a file, or a whole
block. A *part* is a range of consecutive rows of one device in a chunk. A *table of parts* is an integer array with a
line for each part, and the columns `SOURCE` to `LAST`.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Container, Hashable, Iterator, Sequence
from functools import cached_property
from itertools import pairwise, repeat
from operator import eq
from typing import Literal, NamedTuple, Protocol

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows, common_names
from iotdb_cluster.columns.compact_ints import CompactInts, LazyTimes
from iotdb_cluster.columns.frames import Column, Mask, ranges
from iotdb_cluster.columns.runs import Positions, RunStatistics
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.values import TIME, Times, Values, blank, native
from iotdb_cluster.columns.widening import NONE_WIDENED, WidenedSeries
from iotdb_cluster.storage.timeseries.memory.memtable import MemoryBlock
from iotdb_cluster.storage.timeseries.parquet.compact_columns import lazy_times
from iotdb_cluster.storage.timeseries.parquet.format import FIXED_COLUMNS, Fill
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, FileReader
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import DataType

SOURCE, CHUNK, DEVICE, BEGIN, END, NUMBER, WHOLE, FIRST, LAST = range(9)
"""The column numbers in a table of parts, which has a line for each part (consecutive rows of one device).

The columns say where the part is, and give its first and last timestamp. `NUMBER` is its position among the parts of
its file or block. `WHOLE` is 1 if all its points are wanted and none may be deleted or replaced, and otherwise 0.
"""

NO_PARTS = np.empty((0, 9), np.int64)

_ALL_ROWS = slice(None)

FEW_RANGES = 128
"""The number of ranges up to which a binary search in each is faster than numpy's steps for all of them."""


class Bounds(NamedTuple):
    """The least and greatest values of a column in some parts (runs of one device's rows).

    A part that is neither in `is_unknown` nor in `places` has no value in the column.
    """

    is_unknown: Mask
    places: Positions
    """The positions of the parts whose values lie from `least` to `greatest`."""
    least: Values
    greatest: Values


class Source(Protocol):
    """A data file or a block in memory, as readers see it.

    Its rows lie in chunks (row groups, or the whole block), sorted by device. A file's rows of one device are also
    sorted by time, but a block's may not be.
    """

    clean: int
    """The number of the last deletion that was applied to the source's rows."""
    min_time: int
    max_time: int

    def parts_of(self, devices: tuple[str, ...]) -> Positions:
        """Return a table of the row ranges (parts) of these sorted devices, sorted by chunk.

        Its column `DEVICE` is the position in `devices`.
        """

    def times(self, chunk: int, rows: Positions | slice = _ALL_ROWS) -> Times:
        """The times of some rows of a chunk. Choosing the rows here saves the conversion of the others."""

    def lazy_times(self, chunk: int) -> LazyTimes:
        """The times of all rows of a chunk, for a reader that searches them."""

    def columns(self, chunk: int, keys: Sequence[ColumnKey], *, keep: bool) -> list[Column | None]:
        """All rows of some columns of a chunk. None for a column that the source does not have.

        With `keep`, decoded columns stay in the cache.
        """

    @property
    def is_sparse(self) -> bool:
        """True if the source stores no empty cells."""

    def keys(self) -> Collection[ColumnKey]:
        """Return the measurement and type of each column."""

    def sparse_columns(self, chunk: int) -> SparseColumns | None:
        """Return all values of a chunk in sparse form, or None if they must be read column by column."""

    def is_filled(self, parts: Positions, key: ColumnKey) -> bool:
        """Tell whether each row in these row ranges (`parts`) is known, without a read, to have a value in a column."""

    def rows(self, chunk: int) -> int:
        """The number of rows that must be decoded to read a chunk."""


class FileSource:
    """A data file as a source for readers. Its chunks are row groups, and its index is loaded on first use."""

    def __init__(self, access: FileAccess, file: DataFile) -> None:
        self.file = file
        self.clean, self.min_time, self.max_time = file.clean, file.min_time, file.max_time
        self._access = access
        self._opened: FileReader | None = None

    @property
    def reader(self) -> FileReader:
        """The reader of the file, opened on first use.

        It also offers what only files have, such as hourly statistics.
        """
        if self._opened is None:
            self._opened = FileReader(self._access, self.file, self._access.index_of(self.file))
        return self._opened

    def has_statistics(self, rows: Positions) -> Mask:
        """Tell, for each length in `rows`, whether the file has statistics for a device's row range of that length."""
        return np.asarray(self.reader.has_statistics(rows))

    def parts_of(self, devices: tuple[str, ...]) -> Positions:
        index = self.reader.index
        if len(devices) == 1:
            # For a few parts, plain Python is several times as fast as the array operations below.
            lines = [
                (0, chunk, 0, begin, begin + rows, number, 1, first, last)
                for chunk, begin, rows, first, last, _, number in index.parts_of(devices[0])
            ]
            return np.array(lines, np.int64) if lines else NO_PARTS
        starts, parts = index.part_starts, index.parts
        if devices == index.devices:
            found, device = np.arange(starts.at(len(devices))), np.repeat(np.arange(len(devices)), np.diff(starts[:]))
        else:
            own, wanted = _common(index.devices, devices)
            if not len(own):
                return NO_PARTS
            firsts = starts[own]
            counts = starts[own + 1] - firsts
            found, device = ranges(firsts, counts), wanted.repeat(counts)
        begins = parts.first_row[found]
        return np.column_stack((
            np.zeros(len(device), np.int64),
            parts.row_group[found],
            device,
            begins,
            begins + parts.rows[found],
            found,
            np.ones(len(device), np.int64),
            parts.min_time[found],
            parts.max_time[found],
        ))  # fmt: skip

    def times(self, chunk: int, rows: Positions | slice = _ALL_ROWS) -> Times:
        return self.lazy_times(chunk)[rows]

    def lazy_times(self, chunk: int) -> LazyTimes:
        return lazy_times(self.reader.times(chunk))

    def columns(self, chunk: int, keys: Sequence[ColumnKey], *, keep: bool) -> list[Column | None]:
        here = [key for key in keys if self.reader.index.position_of(key) is not None]
        found = dict(zip(here, self.reader.whole_columns(chunk, here, keep=keep), strict=True))
        return [found.get(key) for key in keys]

    @property
    def is_sparse(self) -> bool:
        return self.reader.index.is_sparse

    def keys(self) -> Collection[ColumnKey]:
        return self.reader.index.keys

    def sparse_columns(self, chunk: int) -> SparseColumns | None:
        return self.reader.sparse_columns(chunk) if self.is_sparse else None

    def is_filled(self, parts: Positions, key: ColumnKey) -> bool:
        return self._fills(parts, key) <= {Fill.ALL}

    def is_empty(self, parts: Positions, key: ColumnKey) -> bool:
        """Tell, by the file's index, whether no row in these row ranges (`parts`) has a value in the column `key`."""
        return self._fills(parts, key) <= {Fill.NONE}

    def has_values(self, parts: Positions, key: ColumnKey) -> Mask:
        """Return a mask of the row ranges (`parts`) in which, by the file's index, the column `key` has a value."""
        index = self.reader.index
        position = index.position_of(key)
        if position is None:
            return np.zeros(len(parts), np.bool_)
        fills = index.parts.fill[parts[:, NUMBER]].tolist()
        return np.array([index.fills[fill][position - len(FIXED_COLUMNS)] != Fill.NONE for fill in fills], np.bool_)

    def with_any_of(self, parts: Positions, measurements: frozenset[str]) -> Positions:
        """Return those row ranges (`parts`) that may have a value in one of these measurements, by the file's index."""
        index = self.reader.index
        if index.doubled:
            return parts
        places = [index.columns[name][0] - len(FIXED_COLUMNS) for name in common_names(index.columns, measurements)]
        fills = [0] * len(parts) if len(index.fills) == 1 else index.parts.fill[parts[:, NUMBER]].tolist()
        empty = {fill for fill in set(fills) if all(index.fills[fill][place] == Fill.NONE for place in places)}
        return parts[[fill not in empty for fill in fills]] if empty else parts

    def is_filled_without(self, parts: Positions, measurements: Container[str]) -> Mask:
        """Return a mask of the row ranges (`parts`) in which a measurement outside of `measurements` fills each row."""
        index = self.reader.index

        def has_full_column(pattern: str) -> bool:
            full = (name for (name, _), fill in zip(index.keys, pattern, strict=True) if fill == Fill.ALL)
            return Fill.ALL in pattern and any(name not in measurements for name in full)

        fills, fill_of = np.unique(index.parts.fill[parts[:, NUMBER]], return_inverse=True)
        return np.array([has_full_column(index.fills[fill]) for fill in fills.tolist()], np.bool_)[fill_of]

    def _fills(self, parts: Positions, key: ColumnKey) -> set[str]:
        index = self.reader.index
        position = index.position_of(key)
        if position is None:
            return {Fill.NONE}
        patterns = {0} if len(index.fills) == 1 else set(index.parts.fill[parts[:, NUMBER]].tolist())
        return {index.fills[pattern][position - len(FIXED_COLUMNS)] for pattern in patterns}

    def rows(self, chunk: int) -> int:
        return self.reader.index.row_groups[chunk]

    def key_of(self, chunk: int) -> Hashable:
        """Return a cache key for a row group of this file. Equal keys mean that row groups show the same values."""
        return self.file.directory_path, chunk

    def statistics(self, parts: Positions, key: ColumnKey, names: Sequence[str]) -> RunStatistics | None:
        """Return the stored statistics of a column in these row ranges (`parts`), or None if the file lacks the column.

        The ranges must be long enough to have statistics (`has_statistics`).
        """
        has_column = self.reader.index.position_of(key) is not None
        return self.reader.statistics(parts[:, NUMBER], key, names) if has_column else None

    def bounds(self, parts: Positions, key: ColumnKey) -> Bounds:
        """Return the least and greatest values of a column in these row ranges (`parts`), as far as statistics tell."""
        no_values = blank(0, key[1])
        is_empty = self.is_empty(parts, key)
        if is_empty or key[1] is DataType.TEXT:
            return Bounds(np.full(len(parts), not is_empty), np.empty(0, np.int64), no_values, no_values)
        is_unknown = ~self.has_statistics(self.reader.index.parts.rows[parts[:, NUMBER]])
        (described,) = (~is_unknown).nonzero()
        found = [(described[:0], no_values, no_values)]
        if len(described):
            own = self.reader.statistics(parts[described, NUMBER], key, ("least", "greatest"))
            found.append((described[own.runs], own.partials["least"], own.partials["greatest"]))
        return Bounds(is_unknown, *map(np.concatenate, zip(*found, strict=True)))


class BlockSource:
    """A block of rows in memory as a source for readers. The whole block is a single chunk."""

    def __init__(self, block: MemoryBlock, widened: WidenedSeries = NONE_WIDENED) -> None:
        self.stored = block.rows
        self._widened = widened
        self.clean = block.clean
        self._index = block.index
        self.is_sorted = not self._index.unsorted
        self.min_time, self.max_time = self._index.min_time, self._index.max_time

    @cached_property
    def block(self) -> DeviceRows:
        """The block's rows, converted to the present types of their series.

        The conversion runs on first use, so a query that reads no values does not pay for it.
        """
        return self._widened.convert(self.stored)

    @cached_property
    def _times(self) -> Times:
        return self.stored.times.astype(TIME, copy=False)

    def parts_of(self, devices: tuple[str, ...]) -> Positions:
        own, wanted = _common(self.stored.devices, devices)
        parts = np.zeros((len(own), NO_PARTS.shape[1]), np.int64)
        parts[:, DEVICE] = wanted
        parts[:, END] = self.stored.ends[own]
        parts[:, BEGIN] = parts[:, END] - self.stored.counts[own]
        parts[:, NUMBER] = own
        parts[:, WHOLE] = 1
        parts[:, FIRST] = self._index.first[own]
        parts[:, LAST] = self._index.last[own]
        return parts

    def unsorted(self, devices: tuple[str, ...]) -> Positions:
        """The positions of the devices whose rows are not in order."""
        return _common(self._index.unsorted, devices)[1] if self._index.unsorted else np.empty(0, np.int64)

    def times(self, chunk: int, rows: Positions | slice = _ALL_ROWS) -> Times:
        return self._times[rows]

    def lazy_times(self, chunk: int) -> LazyTimes:
        return self._times

    def columns(self, chunk: int, keys: Sequence[ColumnKey], *, keep: bool) -> list[Column | None]:
        found = [self.block.columns.get(key) for key in keys]
        if isinstance(self.block.columns, SparseColumns):
            return found
        return [
            None if column is None else Column(native(column.values, key[1]), column.valid)
            for key, column in zip(keys, found, strict=True)
        ]

    @property
    def is_sparse(self) -> bool:
        return isinstance(self.stored.columns, SparseColumns)

    def keys(self) -> Collection[ColumnKey]:
        return self.block.columns.keys()

    def sparse_columns(self, chunk: int) -> SparseColumns | None:
        columns = self.block.columns
        return columns if isinstance(columns, SparseColumns) else None

    def is_filled(self, parts: Positions, key: ColumnKey) -> bool:
        column = self.block.columns.get(key)
        return column is not None and column.valid is None

    def rows(self, chunk: int) -> int:
        return 0


@value
class Chunk:
    """One row group of a file or one block in memory, with the row ranges (parts) that are to be read from it.

    In a result of `chunks_of` with `columns=1`, the ranges may also lie in other row groups of the same file.
    """

    source: Source
    number: int
    parts: Positions

    def rows_between(self, first: int | Times, last: int | Times) -> tuple[Positions, Positions]:
        """Return the begin and end of the rows with timestamps from `first` to `last` in each range of `parts`."""
        if len(self.parts) == 1:
            begin: int = self.parts.item(0, BEGIN)
            part_times = self.source.times(self.number, slice(begin, self.parts.item(0, END)))
            low, high = part_times.searchsorted(first), part_times.searchsorted(last, "right")
            return np.atleast_1d(begin + low), np.atleast_1d(begin + high)
        times = self.source.lazy_times(self.number)
        begins, ends = self.parts[:, BEGIN].copy(), self.parts[:, END].copy()
        # A range of times mostly cuts a chunk on one side at most.
        if (times[begins] < first).any():
            begins = searched(times, begins, ends, first, "left")
        if (times[ends - 1] > last).any():
            ends = searched(times, begins, ends, last, "right")
        return begins, ends


def chunks_of(parts: Positions, sources: Sequence[Source], columns: int = 2) -> Iterator[Chunk]:
    """Split a table of row ranges (`parts`) into a `Chunk` for each stretch that lies in one row group or block.

    With `columns=1`, it is split only where the file or block changes.
    """
    if len(parts) == 1:
        yield Chunk(sources[parts.item(0, SOURCE)], parts.item(0, CHUNK), parts)
    elif len(parts):
        numbers = parts[:, SOURCE] if columns == 1 else parts[:, SOURCE] << 32 | parts[:, CHUNK]
        changes = (numbers[1:] != numbers[:-1]).nonzero()[0] + 1
        for begin, end in pairwise([0, *changes.tolist(), len(parts)]):
            yield Chunk(sources[parts.item(begin, SOURCE)], parts.item(begin, CHUNK), parts[begin:end])


def between(parts: Positions, first: int | Times, last: int | Times) -> Positions:
    """Return a copy of a table of parts (row ranges of single devices), narrowed to the times `first` to `last`.

    Parts that lose timestamps are no longer marked as `WHOLE`.
    """
    if len(parts) == 1 and isinstance(first, int) and isinstance(last, int):
        *place, whole, own_first, own_last = parts.tolist()[0]
        span = max(own_first, first), min(own_last, last)
        is_whole = whole and span == (own_first, own_last)
        return np.array([(*place, is_whole, *span)], np.int64) if span[0] <= span[1] else NO_PARTS
    firsts = np.maximum(parts[:, FIRST], first)
    lasts = np.minimum(parts[:, LAST], last)
    (kept,) = (firsts <= lasts).nonzero()
    found = parts.take(kept, axis=0)
    firsts, lasts = firsts[kept], lasts[kept]
    found[:, WHOLE] &= (firsts == found[:, FIRST]) & (lasts == found[:, LAST])
    found[:, FIRST], found[:, LAST] = firsts, lasts
    return found


def _common(own: tuple[str, ...], wanted: tuple[str, ...]) -> tuple[Positions, Positions]:
    """Return the positions in `own` and in `wanted` of the devices that both sorted lists have."""
    if own == wanted:
        every = np.arange(len(own))
        return every, every
    if len(own) < len(wanted):
        wanted_at, own_at = _common(wanted, own)
        return own_at, wanted_at
    if wanted and own[(low := bisect_left(own, wanted[0])) : low + len(wanted)] == wanted:
        return np.arange(low, low + len(wanted)), np.arange(len(wanted))
    nearest = np.fromiter(map(bisect_left, repeat(own), wanted, repeat(0), repeat(len(own) - 1)), np.int64, len(wanted))
    is_there = np.fromiter(map(eq, map(own.__getitem__, nearest.tolist()), wanted, strict=True), np.bool_, len(wanted))
    return nearest[is_there], np.flatnonzero(is_there)


def searched(
    times: LazyTimes,
    begins: Positions,
    ends: Positions,
    wanted: int | Times,
    side: Literal["left", "right"],
) -> Positions:
    """Do `np.searchsorted` in many ranges of `times` at once. Each range has a begin, an end and a wanted time."""
    least, stored = (times.least, times.differences) if isinstance(times, CompactInts) else (0, times)
    if len(begins) <= FEW_RANGES and stored.flags.aligned:
        search = bisect_left if side == "left" else bisect_right
        # Python's integers cannot overflow.
        is_array = isinstance(wanted, np.ndarray)
        each_wanted = [time - least for time in np.ravel(wanted).tolist()] if is_array else repeat(int(wanted) - least)
        places = map(search, repeat(stored.data), each_wanted, begins.tolist(), ends.tolist())
        return np.fromiter(places, np.int64, len(begins))
    found, targets = begins.copy(), np.broadcast_to(wanted, begins.shape)
    is_before = np.less if side == "left" else np.less_equal
    # Most ranges lie on one side of their time.
    (left,) = (begins < ends).nonzero()
    left = left[is_before(times[begins[left]], targets[left])]
    found[left] = ends[left]
    left = left[~is_before(times[ends[left] - 1], targets[left])]
    low, high, targets = begins[left], ends[left] - 1, targets[left]
    for _ in range(int((high - low).max(initial=0)).bit_length()):
        middle = (low + high) >> 1
        is_later = is_before(times[middle], targets)
        low, high = np.where(is_later, middle + 1, low), np.where(is_later, high, middle)
    found[left] = low
    return found
