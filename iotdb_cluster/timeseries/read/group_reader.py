"""Reads many series of one storage group together: whole row groups and blocks, without a loop over series or points.

This is possible for devices whose rows lie in one source at any time. The others must be merged, series by series.
"""

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import cached_property
from itertools import pairwise, repeat
from operator import eq
from typing import Any, Protocol

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column, Mask, ranges
from iotdb_cluster.columns.values import TIME, Times, native
from iotdb_cluster.timeseries.memory.deletions import LEAST_TIME, Deletion, spans_left
from iotdb_cluster.timeseries.memory.memtable import arrays_of_rows
from iotdb_cluster.timeseries.parquet.format import FIXED_COLUMNS, FileIndex, Fill
from iotdb_cluster.timeseries.parquet.manifest import SealedFile
from iotdb_cluster.timeseries.parquet.reader import FileAccess, FileReader, ReadCache
from iotdb_cluster.timeseries.read.storage_group import GroupView
from iotdb_cluster.types.paths import Pattern, is_prefix, nodes_of
from iotdb_cluster.types.values import value

Positions = NDArray[np.int64]

SOURCE, CHUNK, DEVICE, BEGIN, END, FILL, FIRST, LAST = range(8)
"""The columns of a table of parts. A part is a run of rows of one device: where it is, and its first and last time.

`FILL` is the number of its fill pattern if it lies in a file.
"""

VALUE_BYTES = 8

_NO_PARTS = np.empty((0, 8), np.int64)


class Source(Protocol):
    """A file, or a block in memory. Its rows lie in chunks, sorted by device and time."""

    @property
    def clean(self) -> int:
        """The number of the last deletion that was applied to the rows."""

    @property
    def min_time(self) -> int:
        """The first time of all rows."""

    @property
    def max_time(self) -> int:
        """The last time of all rows."""

    def parts_of(self, devices: tuple[str, ...]) -> Positions:
        """The parts of these sorted devices, sorted by chunk. `DEVICE` is the position among the devices."""

    def unsorted(self, devices: tuple[str, ...]) -> Positions:
        """The positions of the devices whose rows are not in order."""

    def times(self, chunk: int) -> Times:
        """The times of all rows of a chunk."""

    def columns(self, chunk: int, keys: Sequence[ColumnKey], *, keep: bool) -> list[Column | None]:
        """All rows of some columns of a chunk. None for a column that the source does not have.

        With `keep`, decoded columns stay in the cache.
        """

    def is_filled(self, parts: Positions, key: ColumnKey) -> bool:
        """True if it is known, without reading, that all rows of these parts have a value of a column."""

    def rows(self, chunk: int) -> int:
        """The number of rows that must be decoded to read a chunk."""

    def kept(self, chunk: "Chunk") -> "KeptFacts | None":
        """The cached result over all rows of a chunk. None if some rows do not count, or if they may change."""


class KeptFacts:
    """Results over one chunk of a file, in the cache of its store."""

    def __init__(self, cache: ReadCache, chunk: tuple[str, int]) -> None:
        self._cache = cache
        self._chunk = chunk

    def get(self, key: Hashable) -> Any:
        """The cached value of this key, or None."""
        return self._cache.get((self._chunk, key))

    def put(self, key: Hashable, value: Any, size: int) -> None:
        """Keep a value of so many bytes for a while."""
        self._cache.put((self._chunk, key), value, size)


class FileSource:
    """A sealed file. Its chunks are row groups."""

    def __init__(self, access: FileAccess, file: SealedFile, index: FileIndex) -> None:
        self._reader = FileReader(access, file, index)
        self._cache = access.cache
        self.clean, self.min_time, self.max_time = file.clean, file.min_time, file.max_time

    def parts_of(self, devices: tuple[str, ...]) -> Positions:
        index = self._reader.index
        starts, parts = index.part_starts, index.parts
        found: slice | Positions
        if devices == index.devices:
            found, device = slice(None), np.repeat(np.arange(len(devices)), np.diff(starts[:]))
        else:
            own, wanted = _common(index.devices, devices)
            if not len(own):
                return _NO_PARTS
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
            parts.fill[found],
            parts.min_time[found],
            parts.max_time[found],
        ))  # fmt: skip

    def unsorted(self, devices: tuple[str, ...]) -> Positions:
        return np.empty(0, np.int64)

    def times(self, chunk: int) -> Times:
        return self._reader.whole_columns(chunk, [None], keep=True)[0].values

    def columns(self, chunk: int, keys: Sequence[ColumnKey], *, keep: bool) -> list[Column | None]:
        own = self._reader.index.columns
        here = [key for key in keys if own.get(key[0], (0, None))[1] is key[1]]
        found = dict(zip(here, self._reader.whole_columns(chunk, here, keep=keep), strict=True))
        return [found.get(key) for key in keys]

    def is_filled(self, parts: Positions, key: ColumnKey) -> bool:
        index = self._reader.index
        position, data_type = index.columns.get(key[0], (0, None))
        at = position - len(FIXED_COLUMNS)
        return data_type is key[1] and all(index.fills[fill][at] == Fill.ALL for fill in set(parts[:, FILL].tolist()))

    def rows(self, chunk: int) -> int:
        return self._reader.index.row_groups[chunk]

    def kept(self, chunk: "Chunk") -> KeptFacts | None:
        if (len(chunk.parts), chunk.first, chunk.last) != self._reader.index.extent_of(chunk.number):
            return None
        return KeptFacts(self._cache, (self._reader.file.folder_path, chunk.number))


class BlockSource:
    """A block in memory. It is its only chunk."""

    def __init__(self, rows: DeviceRows, clean: int) -> None:
        self._rows = rows
        self._times = rows.times.astype(TIME, copy=False)
        self.clean = clean
        self.min_time, self.max_time = int(self._times.min()), int(self._times.max())

    @cached_property
    def _out_of_order(self) -> Positions:
        """The rows behind which a row of the same device is not later."""
        is_later = self._times[1:] > self._times[:-1]
        is_later[self._rows.ends[:-1] - 1] = True
        return np.flatnonzero(~is_later)

    def parts_of(self, devices: tuple[str, ...]) -> Positions:
        rows = self._rows
        own, wanted = _common(rows.devices, devices)
        ends = rows.ends.astype(np.int64)
        begins = ends - rows.counts
        if len(self._out_of_order):
            first, last = np.minimum.reduceat(self._times, begins), np.maximum.reduceat(self._times, begins)
        else:
            first, last = self._times[begins], self._times[ends - 1]
        nothing = np.zeros(len(own), np.int64)
        return np.column_stack((nothing, nothing, wanted, begins[own], ends[own], nothing, first[own], last[own]))

    def unsorted(self, devices: tuple[str, ...]) -> Positions:
        if not len(self._out_of_order):
            return self._out_of_order
        places = np.unique(np.searchsorted(self._rows.ends, self._out_of_order, "right"))
        names = tuple([self._rows.devices[place] for place in places.tolist()])
        return _common(names, devices)[1]

    def times(self, chunk: int) -> Times:
        return self._times

    def columns(self, chunk: int, keys: Sequence[ColumnKey], *, keep: bool) -> list[Column | None]:
        found = [self._rows.columns.get(key) for key in keys]
        return [
            None if column is None else Column(native(column.values, key[1]), column.valid)
            for key, column in zip(keys, found, strict=True)
        ]

    def is_filled(self, parts: Positions, key: ColumnKey) -> bool:
        column = self._rows.columns.get(key)
        return column is not None and column.valid is None

    def rows(self, chunk: int) -> int:
        return 0

    def kept(self, chunk: "Chunk") -> KeptFacts | None:
        return None


@value
class Chunk:
    """Parts of some devices in one chunk of a source."""

    source: Source
    number: int
    parts: Positions
    first: int
    last: int
    """The first and the last time that count."""


class GroupReader:
    """Some devices of one storage group as they were when the reader was opened."""

    def __init__(
        self,
        storage_group: str,
        devices: Sequence[str],
        sources: Sequence[Source],
        deletions: Sequence[Deletion],
        cache_bytes: int,
    ) -> None:
        self.storage_group = storage_group
        self._cache_bytes = cache_bytes
        self.devices = tuple(sorted(devices))
        self._sources = sources
        self._of_all = [each for each in deletions if is_prefix(each.path, storage_group)]
        """The deletions of the whole storage group."""
        self._of_some = [each for each in deletions if each not in self._of_all]
        self._on_close: Callable[[], None] | None = None

    def when_closed(self, action: Callable[[], None]) -> None:
        """Call `action` once, when the reader is closed."""
        self._on_close = action

    def close(self) -> None:
        """Release files and memory. A second call does nothing."""
        self._sources = ()
        action, self._on_close = self._on_close, None
        if action is not None:
            action()

    def parts(self, first: int, last: int) -> tuple[Positions, Positions]:
        """The parts with times between two times, both included, and the devices that must be merged instead.

        `FIRST` and `LAST` are the bounds of what counts. So a part may begin with earlier rows and end with later ones.
        """
        to_merge = np.zeros(len(self.devices), np.bool_)
        every = np.arange(len(self.devices))
        tables = [self._parts_in(number, every, first, last, to_merge) for number in range(len(self._sources))]
        return self._without_merged(tables, to_merge)

    def last_parts(self, first: int, last: int) -> tuple[Positions, Positions]:
        """Like `parts`, but only the last part of each device.

        After years there are many files, and the newest ones usually have the last rows of all devices.
        """
        to_merge = np.zeros(len(self.devices), np.bool_)
        begins = np.full(len(self.devices), LEAST_TIME)
        """Where the last part of each device begins, as far as it is known."""
        tables: list[Positions] = []
        for number in sorted(range(len(self._sources)), key=lambda at: self._sources[at].max_time, reverse=True):
            wanted = np.flatnonzero(begins <= self._sources[number].max_time)
            if not len(wanted):
                break
            found = self._parts_in(number, wanted, first, last, to_merge)
            tables.append(found)
            np.maximum.at(begins, found[:, DEVICE], found[:, FIRST])
        table, merged = self._without_merged(tables, to_merge)
        order = np.lexsort((table[:, LAST], table[:, DEVICE]))
        device = table[order, DEVICE]
        is_last = np.ones(len(table), np.bool_)
        np.not_equal(device[1:], device[:-1], out=is_last[:-1])
        return table[np.sort(order[is_last])], merged

    def _parts_in(self, number: int, places: Positions, first: int, last: int, to_merge: Mask) -> Positions:
        """The parts of some devices in one source. Mark those in `to_merge` whose rows there must be merged."""
        source = self._sources[number]
        spans = spans_left(self._of_all, source.clean, first, last)
        if not spans or source.min_time > spans[-1][1] or source.max_time < spans[0][0]:
            return _NO_PARTS
        low, high = spans[0][0], spans[-1][1]
        is_every = len(places) == len(self.devices)
        devices = self.devices if is_every else tuple([self.devices[place] for place in places.tolist()])
        parts = source.parts_of(devices)
        parts = parts[(parts[:, LAST] >= low) & (parts[:, FIRST] <= high)]
        if not len(parts):
            return _NO_PARTS
        parts[:, SOURCE] = number
        parts[:, DEVICE] = places[parts[:, DEVICE]]
        if low > source.min_time or high < source.max_time:
            np.clip(parts[:, FIRST:], low, high, out=parts[:, FIRST:])
        to_merge[places[source.unsorted(devices)]] = True
        if len(spans) > 1:
            to_merge[parts[:, DEVICE]] = True
        for deletion in self._of_some:
            if deletion.number > source.clean:
                to_merge[self._affected(deletion, parts)] = True
        return parts

    @staticmethod
    def _without_merged(tables: Sequence[Positions], to_merge: Mask) -> tuple[Positions, Positions]:
        """Join tables, and leave out devices that must be merged. These are returned, too."""
        table = np.concatenate(tables) if tables else _NO_PARTS
        if len(tables) > 1:
            to_merge[_overlapping(table)] = True
        if to_merge.any():
            table = table[~to_merge[table[:, DEVICE]]]
        return table, np.flatnonzero(to_merge)

    def chunks(self, parts: Positions) -> Iterator[Chunk]:
        """The parts of a table, divided by the chunks in which they are."""
        if not len(parts):
            return
        begins = np.concatenate(([0], np.flatnonzero((parts[1:, :2] != parts[:-1, :2]).any(axis=1)) + 1))
        first, last = np.minimum.reduceat(parts[:, FIRST], begins), np.maximum.reduceat(parts[:, LAST], begins)
        places = parts[begins, :2].tolist()
        bounds = pairwise([*begins.tolist(), len(parts)])
        for (source, number), (begin, end), *times in zip(places, bounds, first.tolist(), last.tolist(), strict=True):
            yield Chunk(self._sources[source], number, parts[begin:end], *times)

    def fits_cache(self, parts: Positions, columns: int) -> bool:
        """True if the next query may find everything in the cache that must be decoded for these parts."""
        rows = sum(chunk.source.rows(chunk.number) for chunk in self.chunks(parts))
        return VALUE_BYTES * rows * (columns + 1) <= self._cache_bytes

    def _affected(self, deletion: Deletion, parts: Positions) -> Positions:
        """The devices of which a deletion may remove points."""
        parts = parts[(parts[:, FIRST] <= deletion.until) & (parts[:, LAST] >= deletion.since)]
        pattern = Pattern.parse(deletion.path)
        found = [
            device
            for device in np.unique(parts[:, DEVICE]).tolist()
            if pattern.measurement_of(nodes_of(self.devices[device])) is not None
        ]
        return np.array(found, np.int64)


def group_reader(view: GroupView, access: FileAccess) -> GroupReader:
    """A reader for a view of some devices."""
    sources: list[Source] = [FileSource(access, file, index) for file, index in view.files]
    for rows, clean in view.memory:
        sources.append(BlockSource(rows if isinstance(rows, DeviceRows) else arrays_of_rows(rows), clean))
    return GroupReader(view.storage_group, view.devices, sources, view.deletions, access.cache.limit_bytes)


def _overlapping(parts: Positions) -> Positions:
    """The devices that have parts with common times."""
    order = np.lexsort((parts[:, FIRST], parts[:, DEVICE]))
    device, first, last = parts[order][:, (DEVICE, FIRST, LAST)].T
    # A long part may reach beyond the next one, but then it overlaps with that one, too.
    found: Positions = device[1:][(device[1:] == device[:-1]) & (first[1:] <= last[:-1])]
    return found


def _common(own: tuple[str, ...], wanted: tuple[str, ...]) -> tuple[Positions, Positions]:
    """The positions of common devices in both sorted lists."""
    if own == wanted:
        every = np.arange(len(own))
        return every, every
    if len(own) < len(wanted):
        wanted_at, own_at = _common(wanted, own)
        return own_at, wanted_at
    nearest = np.fromiter(map(bisect_left, repeat(own), wanted, repeat(0), repeat(len(own) - 1)), np.int64, len(wanted))
    is_there = np.fromiter(map(eq, map(own.__getitem__, nearest.tolist()), wanted), np.bool_, len(wanted))
    return nearest[is_there], np.flatnonzero(is_there)
