"""The memtable, which holds a database's unflushed points as blocks in the order of the log.

A block is sorted by device, but not by time. A reader collects its points from all blocks. Each block has a fixed cost
for a reader, so a reader first joins the new blocks into larger ones, for the benefit of all readers.

To *join* blocks is to merge their rows into one block. Rows that arrive one at a time *wait* in a list until there are
enough for a block. A row's *shape* is its list of measurements and types.
"""

import struct
from collections import Counter
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import accumulate, chain, compress
from operator import itemgetter
from sys import intern
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows, NumberArrays, common_names
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.row_sizes import copied, has_texts
from iotdb_cluster.columns.sparse import Cells, SparseColumns, cells_of, is_sparse
from iotdb_cluster.columns.values import (
    CONVERTERS,
    TIME,
    Times,
    Value,
    array_of,
    native,
    python_value,
)
from iotdb_cluster.storage.timeseries.memory.name_list import NameList
from iotdb_cluster.types.helpers.name_caches import cache_of_names
from iotdb_cluster.types.schema import DataType

ROWS_PER_BLOCK = 512
WAITING_BYTES = 8 << 20
"""The memory at which buffered single rows are turned into a block, even if they are fewer than `ROWS_PER_BLOCK`.

A block takes far less memory. Without this limit, the rows of a wide device would fill the memtable, and be flushed,
before they are enough for the file to store scaled integers and statistics.
"""

_SINGLE_ROW_VALUES = 64
"""The most values for which a sparse block of one row is stored as a single row.

With more values, the row's `RowShape` would cost more than the block, and no other row may ever share it.
"""

_SPREAD_COLUMNS_MAX = 4_096
"""The most columns into which single rows of different shapes are spread. More of them stay in sparse form.

Each column takes about 10 microseconds, during which the node applies no other entry.
"""

_HUGE_ROW_VALUES = 10_000
_HUGE_SHAPES_MAX = 3
"""The number of different shapes at which the buffered rows are turned into a block, if the newest row is huge.

Each of their names takes a few microseconds, during which the node applies no other entry.
"""

_COPIED_BYTES = 16_384
"""The size from which a block with strings is copied when it is stored.

The strings are copies already. But the other arrays are views that keep the whole log entry in memory, and that memory
is not counted. For smaller blocks, the time of the copy would matter more than the memory.
"""

_ROW_BYTES = 160
_VALUE_BYTES = 40

JOINED_CELLS = 1 << 20
JOINED_CELLS_PER_POINT = 4
"""The most cells per point in a block of more than `JOINED_CELLS` cells that is made by merging blocks.

A result that is stored in sparse form has no empty cells, and is exempt up to `JOINED_CELLS` points.
"""

NEW_BLOCKS = 4
"""The number of newly added blocks at which the next reader merges them into larger ones."""

JOINED_BYTES = 8 << 20
"""The most bytes of blocks that are merged into one. At this size, a block's fixed cost no longer matters."""

_OLDER_FACTOR = 16
"""The factor by which an older block's rows must exceed those of the newer blocks to stay out of their merge."""


class RowShape(NamedTuple):
    """The columns of a row (measurements and types), each with the function that converts a text to its type.

    Rows with the same columns can share one such object.
    """

    keys: tuple[ColumnKey, ...]
    converters: tuple[Callable[[str], Value], ...]
    places: dict[str, int]
    """The last position of each measurement, so that readers need not search for it."""


@cache_of_names(1_024)
def shape_of(keys: tuple[ColumnKey, ...]) -> RowShape:
    """The shape of rows with these columns. Rows with equal shapes share it, unless the cache has dropped it since."""
    converters = tuple(CONVERTERS[data_type] for _, data_type in keys)
    return RowShape(keys, converters, {name: place for place, (name, _) in enumerate(keys)})


Row = tuple[str, int, RowShape, tuple[Value, ...]]
"""A single row in memory: its device, timestamp, shape and converted values."""


class BlockIndex(NamedTuple):
    """The time range of each device in a block, which readers of many devices use to skip rows."""

    first: Times
    last: Times
    """The greatest timestamp of each device. `first` has the least."""
    unsorted: tuple[str, ...]
    """The devices whose times do not ascend."""
    min_time: int
    max_time: int


class MemoryBlock:
    """A block of the memtable: rows that arrived together, or that were merged from several blocks.

    `clean` is the number of the last deletion before these rows. Only later deletions affect them.
    """

    def __init__(self, rows: DeviceRows, clean: int) -> None:
        self.rows = rows
        self.clean = clean
        self.points = rows.points
        self.size_bytes = rows.size_bytes

    @cached_property
    def index(self) -> BlockIndex:
        """The time range of each device in the block.

        The first reader computes it, so that later ones pay only for the rows that they need.
        """
        times, ends = self.rows.times.astype(TIME, copy=False), self.rows.ends
        begins = ends - self.rows.counts
        is_later = times[1:] > times[:-1]
        is_later[ends[:-1] - 1] = True
        unsorted: tuple[str, ...] = ()
        if len(ends) == len(times):
            first = last = times
        elif is_later.all():
            first, last = times[begins], times[ends - 1]
        else:
            first, last = np.minimum.reduceat(times, begins), np.maximum.reduceat(times, begins)
            places = np.unique(ends.searchsorted(np.flatnonzero(~is_later), "right"))
            unsorted = tuple([self.rows.devices[place] for place in places.tolist()])
        return BlockIndex(first, last, unsorted, int(first.min()), int(last.max()))


class WaitingRows(NamedTuple):
    """Single rows that have not been turned into a block yet, and the number of the last deletion before them."""

    rows: tuple[Row, ...]
    clean: int

    @property
    def times(self) -> Times:
        return np.array([row[1] for row in self.rows], dtype=TIME)

    def chosen(self, devices: Container[str], measurements: frozenset[str] | None) -> WaitingRows:
        """Return the rows of some devices. With `measurements`, only their values stay, and the rows that have one."""
        rows = [row for row in self.rows if row[0] in devices]
        if measurements is None:
            return WaitingRows(tuple(rows), self.clean)
        narrowed: dict[int, tuple[RowShape, list[int]]] = {}
        for number, shape in {id(row[2]): row[2] for row in rows}.items():
            if places := sorted([shape.places[name] for name in common_names(shape.places, measurements)]):
                narrowed[number] = shape_of(tuple([shape.keys[place] for place in places])), places
        chosen = [
            (device, time, own[0], tuple([values[place] for place in own[1]]))
            for device, time, shape, values in rows
            if (own := narrowed.get(id(shape)))
        ]
        return WaitingRows(tuple(chosen), self.clean)

    def as_block(self) -> MemoryBlock:
        return MemoryBlock(arrays_of_rows(self.rows), self.clean)


class MemoryTable:
    """The points that one database received since the last flush. Changed by one thread, under the store's lock.

    Invariant: `rows` are newer than all blocks with the same devices.
    """

    def __init__(self) -> None:
        self.blocks: list[MemoryBlock] = []
        self.rows: list[Row] = []
        self.clean = 0
        """The number of the last deletion before `rows`."""
        self._row_devices: set[str] = set()
        self._row_bytes = 0
        self._new_blocks = 0
        self._names = NameList()
        self._name_bytes = 0
        """The memory of the names of the sparse blocks, including those that `put_back` has brought."""

    def __bool__(self) -> bool:
        return bool(self.blocks or self.rows)

    @property
    def points(self) -> int:
        return sum([block.points for block in self.blocks]) + sum([len(row[3]) for row in self.rows])

    @property
    def block_bytes(self) -> int:
        """The memory of the blocks and of their names."""
        return sum([block.size_bytes for block in self.blocks]) + self._name_bytes

    def add_row(self, row: Row, clean: int) -> int:
        """Add one row. Return by how many bytes the memory grew."""
        self.rows.append(row)
        self._row_devices.add(row[0])
        self.clean = clean
        grown = _ROW_BYTES + _VALUE_BYTES * len(row[3])
        for value in row[3]:
            if type(value) is bytes:
                grown += len(value)
        self._row_bytes += grown
        is_full = len(self.rows) >= ROWS_PER_BLOCK or self._row_bytes >= WAITING_BYTES
        if len(row[3]) > _HUGE_ROW_VALUES:
            is_full |= len({id(each[2]) for each in self.rows}) >= _HUGE_SHAPES_MAX
        return grown + self.settle() if is_full else grown

    def add(self, rows: DeviceRows, clean: int) -> int:
        """Add rows that are newer than all others. Return by how many bytes the memory grew."""
        is_listed = type(rows.columns) is SparseColumns
        if len(rows) == 1 and not (is_listed and rows.points > _SINGLE_ROW_VALUES):
            # As a block of its own, a row would take ten times as much memory.
            return self.add_row(_single_row(rows), clean)
        follows_waiting_rows = bool(self.rows) and not self._row_devices.isdisjoint(rows.devices)
        grown = self.settle() if follows_waiting_rows else 0
        is_table = not is_listed and type(rows.columns) is not NumberArrays
        if is_table and is_sparse(rows.points, len(rows), len(rows.columns)):
            rows = replace(rows, columns=SparseColumns.of(len(rows), cells_of(rows.columns, len(rows))))
        return grown + self._append(rows, clean)

    def settle(self) -> int:
        """Turn the buffered single rows into a block. Return by how many bytes the memory grew, usually below zero."""
        if not self.rows:
            return 0
        rows, self.rows = self.rows, []
        before, self._row_bytes = self._row_bytes, 0
        self._row_devices = set()
        return self._append(arrays_of_rows(rows), self.clean) - before

    def put_back(self, older: MemoryTable) -> int:
        """Move the rows of the memtable `older`, whose flush has failed, in front of this table's rows.

        Return the bytes that this table gained.
        """
        older.settle()
        gained = older.block_bytes
        blocks, older.blocks = older.blocks, []
        self._name_bytes, older._name_bytes = self._name_bytes + older._name_bytes, 0
        self.blocks = [*blocks, *self.blocks]
        self._new_blocks = len(self.blocks)
        return gained

    def _append(self, rows: DeviceRows, clean: int) -> int:
        name_bytes = 0
        if isinstance(rows.columns, SparseColumns):
            before = self._names.size_bytes
            rows = DeviceRows(rows.devices, rows.ends, rows.times, self._names.shared(rows.columns))
            name_bytes = self._names.size_bytes - before
            self._name_bytes += name_bytes
        block = MemoryBlock(rows, clean)
        if block.size_bytes >= _COPIED_BYTES and has_texts(rows):
            block.rows = copied(rows, 0, len(rows))
        self.blocks.append(block)
        self._new_blocks += 1
        return block.size_bytes + name_bytes

    def open_parts(self) -> list[MemoryBlock | WaitingRows]:
        """Return the blocks, oldest first, then the waiting single rows. It is quick enough to call under the lock."""
        return [*self.blocks, WaitingRows(tuple(self.rows), self.clean)] if self.rows else [*self.blocks]

    def parts(self) -> list[tuple[DeviceRows, int]]:
        """Return the rows of each block, oldest first, each with the number of the last deletion before them.

        The buffered single rows come last, converted to arrays.
        """
        parts = [(block.rows, block.clean) for block in self.blocks]
        return [*parts, (arrays_of_rows(self.rows), self.clean)] if self.rows else parts

    # -- joining -------------------------------------------------------------------------------------------------------

    def begin_joins(self) -> list[list[MemoryBlock]]:
        """Return lists of adjacent blocks that the caller should merge, each into one block, to speed up all reads.

        The result is empty until `NEW_BLOCKS` blocks were added. Then the call resets that count, so that other readers
        do not get the same work. The caller passes each merged result to `finish_join`. Until then the blocks stay in
        place.
        """
        if self._new_blocks < NEW_BLOCKS:
            return []
        end = len(self.blocks)
        first_new = max(0, end - self._new_blocks)
        self._new_blocks = 0
        runs = []
        while end > first_new:
            begin = self._begin_of_run(end, first_new)
            runs.append(self.blocks[begin:end])
            end = begin
        return [run for run in runs if len(run) > 1]

    def _begin_of_run(self, end: int, first_new: int) -> int:
        """Return the position of the oldest block that can be merged with all later blocks before the position `end`.

        The blocks from `first_new` on were added since the last merge.
        """
        newest = self.blocks[end - 1]
        rows = len(newest.rows)
        points = newest.points
        size_bytes = newest.size_bytes
        keys = set(newest.rows.columns)
        for position in reversed(range(end - 1)):
            older = self.blocks[position]
            size_bytes += older.size_bytes
            waits = position < first_new and len(older.rows) > _OLDER_FACTOR * rows
            if waits or size_bytes > JOINED_BYTES:
                return position + 1
            rows += len(older.rows)
            points += older.points
            keys.update(older.rows.columns)
            is_cheap = points <= JOINED_CELLS and is_sparse(points, rows, len(keys))
            if not is_cheap and len(keys) * rows > max(JOINED_CELLS, JOINED_CELLS_PER_POINT * points):
                return position + 1
        return 0

    def finish_join(self, before: Sequence[MemoryBlock], rows: DeviceRows, clean: int) -> int:
        """Replace the blocks `before` by one block of their merged `rows`, if they are still in this table.

        Return by how many bytes the memory grew.
        """
        at = self.blocks.index(before[0]) if before[0] in self.blocks else 0
        if self.blocks[at : at + len(before)] != before:
            return 0
        after = [MemoryBlock(rows, clean)] if len(rows) else []
        self.blocks = [*self.blocks[:at], *after, *self.blocks[at + len(before) :]]
        grown: int = sum(each.size_bytes for each in after) - sum(each.size_bytes for each in before)
        return grown


def _single_row(rows: DeviceRows) -> Row:
    if type(rows.columns) is NumberArrays:
        shape = shape_of(tuple(rows.columns))
        numbers = struct.unpack(_format_of(shape.keys), rows.columns.source.values)
        return rows.devices[0], int(rows.times[0]), shape, numbers
    if isinstance(rows.columns, SparseColumns):
        by_type = rows.columns.cells.items()
        keys = tuple([(cells.names[at], data_type) for data_type, cells in by_type for at in cells.columns.tolist()])
        listed = tuple([value for _, cells in by_type for value in cells.values.tolist()])
        return rows.devices[0], int(rows.times[0]), shape_of(keys), listed
    present = [(key, column) for key, column in rows.columns.items() if column.valid is None or column.valid[0]]
    values = tuple([python_value(native(column.values, key[1]), 0) for key, column in present])
    return rows.devices[0], int(rows.times[0]), shape_of(tuple([key for key, _ in present])), values


def _format_of(keys: Sequence[ColumnKey]) -> str:
    """The format of `struct` for a row of `NumberArrays`."""
    return "<" + "".join(["d" if data_type is DataType.DOUBLE else "q" for _, data_type in keys])


def arrays_of_rows(rows: Sequence[Row]) -> DeviceRows:
    """Convert single rows to arrays. The rows of a device stay in their order."""
    rows = sorted(rows, key=itemgetter(0))
    counts = Counter(map(itemgetter(0), rows))
    times = np.array([row[1] for row in rows], dtype=TIME)
    return DeviceRows(tuple(counts), np.cumsum(list(counts.values()), dtype=ENDS), times, _columns_of(rows))


def _columns_of(rows: Sequence[Row]) -> Mapping[ColumnKey, Column]:
    shape = rows[0][2]
    if all(row[2] == shape for row in rows):
        by_column = zip(shape.keys, zip(*(row[3] for row in rows), strict=True), strict=True)
        return {key: Column(array_of(values, key[1])) for key, values in by_column}
    columns = SparseColumns.of(len(rows), _cells_by_type(rows))
    if len(columns) > _SPREAD_COLUMNS_MAX or is_sparse(columns.points, len(rows), len(columns)):
        return columns
    return {key: Column(column.values, column.valid) for key, column in columns.items()}


def _cells_by_type(rows: Sequence[Row]) -> Iterator[tuple[DataType, Cells]]:
    """Yield the values of single rows as sparse cells, one `Cells` for each data type.

    This runs in the node's event loop, for up to 200,000 values. An object for each value would start long garbage
    collections.
    """
    shapes = {id(row[2]): row[2] for row in rows}
    keys = [key for shape in shapes.values() for key in shape.keys]
    first_keys = dict(zip(shapes, accumulate([len(shape.keys) for shape in shapes.values()], initial=0), strict=False))
    values = list(chain.from_iterable(map(itemgetter(3), rows)))
    counts = np.array([len(row[3]) for row in rows])
    row_of_value = np.arange(len(rows)).repeat(counts)
    shifts = np.array([first_keys[id(row[2])] for row in rows]) - (counts.cumsum() - counts)
    key_of_value = (np.arange(len(values)) + shifts[row_of_value]).astype(np.int32)
    names = tuple([intern(name) for name, _ in keys])
    types = [data_type for _, data_type in keys]
    type_of_value = np.array(types)[key_of_value]
    for data_type in dict.fromkeys(types):
        is_own = type_of_value == data_type
        own_values = array_of(list(compress(values, is_own.tolist())), data_type)
        yield data_type, Cells(names, row_of_value[is_own], key_of_value[is_own], own_values)
