"""Rows of many devices as arrays: conversion from and to blocks, selection and sorting.

No function loops over rows, except for texts.

In this module, a *part* is one of the `DeviceRows` that are merged, and a *piece* is a range of consecutive rows of a
part. A *head* is the name, type and properties of a column.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import replace
from functools import cached_property
from itertools import chain, pairwise
from operator import attrgetter, itemgetter

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.cell_layouts import layout_of
from iotdb_cluster.columns.frames import COLUMN_BYTES, Column, Mask
from iotdb_cluster.columns.sparse import SparseColumns, cells_of, is_sparse, keys_of
from iotdb_cluster.columns.values import NATIVE, NUMBERS, TIME, Times, Values, blank, native, object_array
from iotdb_cluster.types.block import Block, BlockColumn, CellList, NumberColumns, Packed
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.schema import DataType, Properties
from iotdb_cluster.types.write_rules import V2020_WRITES, WriteRules

Positions = NDArray[np.intp]
Ends = NDArray[np.int32]

ColumnKey = tuple[str, DataType]
"""The measurement and type of a column. A series that was deleted and created again may have another type."""

ENDS = np.dtype(np.int32)

_BLOCK_BYTES = 1000
"""About the memory that the Python objects of `DeviceRows` take, without their arrays."""

_LAYOUT_OF = attrgetter("dtype", "strides")
_JOINED_AT_ONCE = 1 << 20
"""The most values that are copied while holding the interpreter lock. Other threads wait a few milliseconds."""

KEY_OF_HEAD = itemgetter(0, 1)


class NumberArrays(Mapping[ColumnKey, Column]):
    """Presents `NumberColumns` as an array for each column.

    The first reader creates the arrays, so applying a log entry needs no work per column.
    """

    def __init__(self, source: NumberColumns) -> None:
        self.source = source

    @property
    def size_bytes(self) -> int:
        """The memory, including arrays that may not exist yet, because memory is not counted again after a read."""
        return COLUMN_BYTES * len(self.source.heads) + len(self.source.values)

    @cached_property
    def arrays(self) -> Mapping[ColumnKey, Column]:
        return _typed_columns(self, table_of(self.source))

    def __getitem__(self, key: ColumnKey) -> Column:
        return self.arrays[key]

    def __iter__(self) -> Iterator[ColumnKey]:
        return map(KEY_OF_HEAD, self.source.heads)

    def __len__(self) -> int:
        return len(self.source.heads)


def table_of(columns: NumberColumns) -> NDArray[np.int64]:
    """The bits of all values, without a copy. The shape is (columns, rows)."""
    return np.frombuffer(columns.values, np.int64).reshape(len(columns.heads), -1)


def _typed_columns(keys: Iterable[ColumnKey], table: NDArray[np.int64]) -> dict[ColumnKey, Column]:
    by_type = {DataType.INT64: table, DataType.DOUBLE: table.view(np.float64)}
    return {key: Column(by_type[key[1]][at]) for at, key in enumerate(keys)}


@value
class DeviceRows:
    """Rows of many devices. The devices are sorted and distinct; `ends` holds the end of each device's rows.

    If a device has several rows with one time, the last value of each column counts. Some functions need rows that are
    sorted by time. Arrays may be big-endian. `columns` may be `SparseColumns`, which suit rows in which most cells
    would be empty.
    """

    devices: tuple[str, ...]
    ends: Ends
    times: Times
    columns: Mapping[ColumnKey, Column]

    def __len__(self) -> int:
        return len(self.times)

    @property
    def points(self) -> int:
        """The number of values."""
        if type(self.columns) is NumberArrays:
            return len(self.columns.source.values) // 8
        if isinstance(self.columns, SparseColumns):
            return self.columns.points
        masks = [column.valid for column in self.columns.values() if column.valid is not None]
        return len(self.times) * (len(self.columns) - len(masks)) + int(sum(map(np.count_nonzero, masks)))

    @property
    def cell_count(self) -> int:
        """The number of cells that it takes to send or keep the rows. A sparse value has a second one for its place."""
        return 2 * self.points if isinstance(self.columns, SparseColumns) else len(self) * len(self.columns)

    @property
    def size_bytes(self) -> int:
        own = self.columns
        if isinstance(own, (NumberArrays, SparseColumns)):
            values = own.size_bytes
        else:
            values = sum([each.size_bytes for each in own.values()])
        return _BLOCK_BYTES + 8 * len(self) + values

    @property
    def counts(self) -> NDArray[np.int32]:
        """The number of rows of each device."""
        return counts_of(self.ends)

    def bounds(self, place: int) -> tuple[int, int]:
        """The first row and the end of the rows of the device at this position."""
        return int(self.ends[place - 1]) if place else 0, int(self.ends[place])

    def where(self, keep: Mask) -> DeviceRows:
        """The rows for which `keep` is true, without devices that have no row left."""
        if keep.all():
            return self
        kept = np.flatnonzero(keep).searchsorted(self.ends).astype(ENDS)
        has_rows = np.diff(kept, prepend=np.int32(0)) > 0
        devices = tuple(self.devices[at] for at in np.flatnonzero(has_rows).tolist())
        own = self.columns
        columns = own.where(keep) if isinstance(own, SparseColumns) else {key: own[key].where(keep) for key in own}
        return DeviceRows(devices, kept[has_rows], self.times[keep], columns)

    def only(self, keys: Iterable[ColumnKey]) -> DeviceRows:
        """The same rows with only some of their columns."""
        own = self.columns
        return replace(
            self, columns=own.only(keys) if isinstance(own, SparseColumns) else {key: own[key] for key in keys}
        )

    def has_any_of(self, measurements: AbstractSet[str]) -> bool:
        """Return False only if no row has a value in one of these measurements."""
        if isinstance(self.columns, SparseColumns):
            return any(cells.has_name(name) for cells in self.columns.cells.values() for name in measurements)
        return not measurements.isdisjoint(map(itemgetter(0), self.columns))

    def of_measurements(self, measurements: AbstractSet[str]) -> DeviceRows:
        """The same rows with only the columns of these measurements, in whatever types they have."""
        return self.only(key for key in self.columns if key[0] in measurements)

    def slice(self, low: int, high: int) -> DeviceRows:
        """Rows `low` to `high`, at least one, without copying."""
        first, last = np.searchsorted(self.ends, (low, high - 1), "right").tolist()
        ends = np.minimum(self.ends[first : last + 1], high) - np.int32(low)
        return DeviceRows(self.devices[first : last + 1], ends, self.times[low:high], _sliced(self.columns, low, high))

    def of_devices(self, first: int, end: int) -> DeviceRows:
        """Return the rows of the devices from position `first` up to `end`, which must include at least one device.

        `NumberArrays` are copied and keep their class, because for a few rows an array per column would cost more than
        the copy.
        """
        low, high = self.bounds(first)[0], self.ends.item(end - 1)
        if type(self.columns) is not NumberArrays:
            return self.slice(low, high)
        source = self.columns.source
        columns = NumberArrays(NumberColumns(source.heads, table_of(source)[:, low:high].tobytes()))
        # A view of the times would keep the whole entry in memory, beside the copies of its values.
        return DeviceRows(self.devices[first:end], self.ends[first:end] - low, self.times[low:high].copy(), columns)

    def with_values(self) -> DeviceRows:
        """Drop rows without any value, and columns without any value."""
        rows, own = self.where(self.has_value()), self.columns
        if isinstance(own, SparseColumns):
            return rows
        filled = [key for key, column in own.items() if column.valid is None or column.valid.any()]
        return replace(rows, columns={key: rows.columns[key] for key in filled})

    def has_value(self) -> Mask:
        """True for each row with a value in at least one column."""
        if isinstance(self.columns, SparseColumns):
            return self.columns.has_value()
        anywhere = np.zeros(len(self), np.bool_)
        for column in self.columns.values():
            anywhere |= True if column.valid is None else column.valid
        return anywhere


def _sliced(columns: Mapping[ColumnKey, Column], low: int, high: int) -> Mapping[ColumnKey, Column]:
    if isinstance(columns, SparseColumns):
        return columns.slice(low, high)
    return {key: column.slice(low, high) for key, column in columns.items()}


def common_names(stored: Collection[str], wanted: Collection[str]) -> list[str]:
    """Return the names that are in both of two sets or mappings, at the cost of the smaller one.

    The `&` of a mapping's keys and a frozenset always visits the latter, which may have the names of a whole database.
    """
    few, many = (stored, wanted) if len(stored) < len(wanted) else (wanted, stored)
    return [name for name in few if name in many]


def counts_of(ends: Ends) -> NDArray[np.int32]:
    """Return the lengths of consecutive ranges from their ends, such as each device's rows or each text's bytes."""
    counts = ends.copy()
    counts[1:] -= ends[:-1]
    return counts


def rows_by_device(ends: Ends, rows: Positions) -> Iterator[tuple[int, Positions]]:
    """Group ascending row positions by device, and yield the position of each device with its rows."""
    places, begins = np.unique(ends.searchsorted(rows, "right"), return_index=True)
    return zip(places.tolist(), np.split(rows, begins[1:]), strict=False)


# -- blocks ------------------------------------------------------------------------------------------------------------


def rows_of(block: Block, devices: tuple[str, ...] = ()) -> DeviceRows:
    """Convert a block whose columns all have a type.

    The times and values share its memory, except for TEXT and BOOLEAN. The values of a sparse block may be copied, too.

    If `devices` is given, it must equal the block's devices. The result then uses these string objects in place of the
    block's own.
    """
    columns: Mapping[ColumnKey, Column]
    if type(block.columns) is NumberColumns:
        columns = NumberArrays(block.columns)
    elif type(block.columns) is CellList:
        columns = layout_of(block.columns).sparse_columns(block.columns)
    else:
        columns = _arrays_of(block)
    ends, times = np.frombuffer(block.row_ends, ENDS), np.frombuffer(block.times, TIME)
    return DeviceRows(devices or block.devices, ends, times, columns)


def _arrays_of(block: Block) -> dict[ColumnKey, Column]:
    rows = block.rows
    columns: dict[ColumnKey, Column] = {}
    for column in block.table:
        data_type = column.data_type
        assert data_type is not None, f"{column.name} is not typed yet"
        if data_type in NUMBERS:
            values = np.frombuffer(column.values, NATIVE[data_type])
        elif data_type is DataType.TEXT:
            values = object_array(texts_of(column, rows))
        else:
            values = np.frombuffer(column.values, np.uint8) == 1
        columns[column.name, data_type] = Column(values, None if column.present is None else present_of(column, rows))
    return columns


def block_of(
    rows: DeviceRows, props: Mapping[ColumnKey, Properties] | None = None, rules: WriteRules = V2020_WRITES
) -> Block:
    """Convert rows to a block. `props` are the properties of new series, for the columns that have some."""
    props = props or {}
    columns = tuple([block_column(*key, column, props.get(key, ())) for key, column in rows.columns.items()])
    return Block(rows.devices, packed(rows.ends), packed(rows.times.astype(TIME, copy=False)), columns, rules)


def block_column(name: str, data_type: DataType, column: Column, props: Properties = ()) -> BlockColumn:
    present = None if column.valid is None else np.packbits(column.valid, bitorder="little").tobytes()
    if data_type is DataType.TEXT:
        values = column.values if column.valid is None else np.where(column.valid, column.values, b"")
        return BlockColumn(name, data_type, packed_texts(values.tolist()), present, props)
    return BlockColumn(name, data_type, packed(native(column.values, data_type)), present, props)


def packed(array: NDArray[np.generic]) -> memoryview:
    """The bytes of an array. Copies only if they are not contiguous."""
    return np.ascontiguousarray(array).data.cast("B")


def packed_texts(texts: Sequence[bytes]) -> bytes:
    """Texts as the values of a block's column: the end of each text, then all texts."""
    ends = np.cumsum(np.fromiter(map(len, texts), ENDS, len(texts)), dtype=ENDS)
    return ends.tobytes() + b"".join(texts)


def texts_of(column: BlockColumn, rows: int) -> list[bytes]:
    """The texts of a column. Rows without a value have an empty one."""
    ends, data = text_buffers(column.values, rows)
    content = bytes(data)
    return [content[start:end] for start, end in pairwise([0, *ends.tolist()])]


def text_buffers(values: Packed, rows: int) -> tuple[Ends, memoryview]:
    """The end of each text of a column, and the bytes of all texts."""
    return np.frombuffer(values, ENDS, rows), memoryview(values)[4 * rows :]


def present_of(column: BlockColumn, rows: int) -> Mask | None:
    """True for each row with a value; None if the column has no bitmap, which means that all rows have one."""
    if column.present is None:
        return None
    bits = np.frombuffer(column.present, np.uint8)
    return np.unpackbits(bits, count=rows, bitorder="little").view(np.bool_)


# -- order -------------------------------------------------------------------------------------------------------------


def joined(parts: Sequence[DeviceRows]) -> DeviceRows:
    """Merge several `DeviceRows` into one, sorted by device and time.

    If a device has several rows with one timestamp, the last value of each column counts.
    """
    order = MergedOrder(parts)
    return order.all_rows() if len(order) else DeviceRows((), np.empty(0, ENDS), np.empty(0, TIME), {})


class MergedOrder:
    """The merged order, by device and time, of the rows of several `DeviceRows` (the *parts*).

    The values are only copied when `rows` asks for a range. If a device has several rows with one time, the last value
    of each column counts. Columns that a part lacks have no value in its rows.
    """

    def __init__(self, parts: Sequence[DeviceRows]) -> None:
        self._parts = _by_device([part for part in parts if len(part.times)])
        times = [part.times for part in self._parts]
        self._starts = np.cumsum([0, *map(len, times)])
        self.devices, codes = _common_devices(self._parts, self._starts)
        self.times = _concatenated(times, TIME)
        self._order: Positions | None = None
        """For each sorted row, its position in the concatenated inputs. It is None if those are sorted already."""
        self._last: Positions | None = None
        """The positions in `_order` of the last row of each time; None if each device has each time once."""
        if not _is_sorted(codes, self.times):
            self._sort(codes, self.times)
        if self._last is not None:
            codes, self.times = codes[self._last], self.times[self._last]
        self.ends = np.searchsorted(codes, np.arange(len(self.devices)), "right").astype(ENDS)

    def __len__(self) -> int:
        return len(self.times)

    def _sort(self, codes: Ends, times: Times) -> None:
        # numpy sorts 16-bit numbers fastest. A stable sort keeps the order of rows that are sorted by time already.
        small = codes.astype(np.uint16) if len(self.devices) < 1 << 16 else codes
        order = np.argsort(small, kind="stable")
        same, after = _neighbours(codes[order], times[order])
        if (same & ~after).any():
            order = np.lexsort((times, codes))
            same, after = _neighbours(codes[order], times[order])
            if (same & ~after).any():
                self._last = np.flatnonzero(np.append(~same | after, True))
        self._order = order
        self.times = times[order]
        codes[:] = codes[order]

    @cached_property
    def keys(self) -> tuple[ColumnKey, ...]:
        """The measurement and type of each column that any of the merged inputs has, sorted."""
        return tuple(sorted(self._key_set))

    @cached_property
    def _key_set(self) -> set[ColumnKey]:
        parts = self._parts if self._numbers is None else self._parts[:1]
        sparse = [part.columns for part in parts if isinstance(part.columns, SparseColumns)]
        tables = [part.columns for part in parts if not isinstance(part.columns, SparseColumns)]
        return keys_of(sparse).union(*tables)

    @cached_property
    def is_sparse(self) -> bool:
        """True if `rows` returns `SparseColumns`.

        The points are counted only if the result would be sparse with one point per row.
        """
        shape = len(self), len(self._key_set)
        return is_sparse(len(self), *shape) and is_sparse(sum([part.points for part in self._parts]), *shape)

    @cached_property
    def _part_of(self) -> NDArray[np.int32]:
        return np.repeat(np.arange(len(self._parts), dtype=np.int32), np.diff(self._starts))

    @cached_property
    def _numbers(self) -> list[NumberColumns] | None:
        """The columns of each input, if all are `NumberArrays` with the same names, types and properties, else None.

        Such columns are copied together, as one two-dimensional array.
        """
        sources = [part.columns.source for part in self._parts if type(part.columns) is NumberArrays]
        heads = [each.heads for each in sources]
        return sources if sources and heads.count(heads[0]) == len(self._parts) else None

    def all_rows(self) -> DeviceRows:
        """Return all rows, sorted by device and time."""
        if self._numbers is None:
            return self.rows(0, len(self))
        table = np.concatenate(list(map(table_of, self._numbers)), axis=1)
        return DeviceRows(self.devices, self.ends, self.times, self._number_columns(table, self._order, self._last))

    def sparse_rows(self) -> DeviceRows:
        """Return all rows like `all_rows`, but in sparse form, however many cells are filled."""
        columns = _sparse_columns(
            [(part.columns, 0, len(part)) for part in self._parts], self._order, self._last, len(self)
        )
        return DeviceRows(self.devices, self.ends, self.times, columns)

    def _number_columns(
        self, table: NDArray[np.int64], taken: Positions | None, run_ends: Positions | None
    ) -> dict[ColumnKey, Column]:
        """Select values as `_column` does, for all columns of `_numbers` at once."""
        if taken is not None:
            # These columns have no gaps, so the last row of a time replaces the others as a whole.
            table = table.take(taken if run_ends is None else taken[run_ends], axis=1)
        columns = _typed_columns(self._parts[0].columns, table)
        return {key: columns[key] for key in sorted(columns)}

    def rows(
        self, low: int, high: int, keys: Iterable[ColumnKey] | None = None, *, as_sparse: bool = False
    ) -> DeviceRows:
        """Return the rows `low` to `high`, at least one.

        With `keys`, other columns have no value and may be left out. With `as_sparse`, rows that were sparse stay so,
        however many cells are filled.
        """
        first, last = np.searchsorted(self.ends, (low, high - 1), "right").tolist()
        ends = np.minimum(self.ends[first : last + 1], high) - np.int32(low)
        times = self.times[low:high]
        taken: Positions | None = None
        run_ends: Positions | None = None
        if self._order is None:
            bounds = np.clip(self._starts, low, high)
            row_ranges = self._row_ranges(bounds[:-1], bounds[1:])
        else:
            if self._last is not None:
                # Widen the range to the rows that are replaced by later ones of the same time.
                begin = int(self._last[low - 1]) + 1 if low else 0
                run_ends = self._last[low:high] - begin
                low, high = begin, int(self._last[high - 1]) + 1
            row_ranges, taken = self._excerpt(self._order[low:high])
        columns: Mapping[ColumnKey, Column]
        keys = self.keys if keys is None else tuple(keys)
        if self._numbers is not None and keys == self.keys:
            columns = self._number_columns(_table_of_row_ranges(self._numbers, row_ranges), taken, run_ends)
        elif as_sparse or self.is_sparse:
            columns = _sparse_columns(self._pieces(row_ranges), taken, run_ends, len(times))
        else:
            pieces = self._pieces(row_ranges)
            if len(pieces) > 1 and all(isinstance(own, SparseColumns) for own, _, _ in pieces):
                # Otherwise each column would be searched in each piece.
                pieces = [(_sparse_columns(pieces, taken, run_ends, len(times)), 0, len(times))]
                taken = run_ends = None
            alone = {} if taken is None or run_ends is None else _columns_of_one_piece(pieces, taken, run_ends)
            columns = {
                key: _column([own[0]], key, own[1], None)
                if (own := alone.get(key))
                else _column(pieces, key, taken, run_ends)
                for key in keys
            }
        return DeviceRows(self.devices[first : last + 1], ends, times, columns)

    def _excerpt(self, taken: Positions) -> tuple[list[_RowRange], Positions]:
        """Return the row range of each input that spans the rows `taken`, and the new positions of those rows.

        `taken` counts through all concatenated inputs. The new positions count through the concatenated ranges.
        """
        if len(taken) == self._starts[-1]:
            return self._row_ranges(self._starts[:-1], self._starts[1:]), taken
        parts = self._part_of[taken]
        ascending = np.sort(_edges_of_runs(taken, parts))
        at = np.searchsorted(ascending, self._starts)
        begins = ascending[np.minimum(at[:-1], len(ascending) - 1)]
        ends = np.where(at[1:] > at[:-1], ascending[at[1:] - 1] + 1, begins)
        lengths: Positions = ends - begins
        shifts: Positions = np.cumsum(lengths, dtype=np.intp) - lengths - begins
        return self._row_ranges(begins, ends), taken + shifts[parts]

    def _row_ranges(self, begins: Positions, ends: Positions) -> list[_RowRange]:
        """Convert each input's range of rows from positions in the concatenated inputs to a `_RowRange`.

        Empty ranges are left out.
        """
        used = np.flatnonzero(ends > begins)
        starts = self._starts[used]
        return list(zip(used.tolist(), (begins[used] - starts).tolist(), (ends[used] - starts).tolist(), strict=True))

    def _pieces(self, row_ranges: Iterable[_RowRange]) -> list[_ColumnSlice]:
        pieces: list[_ColumnSlice] = []
        for at, low, high in row_ranges:
            columns = self._parts[at].columns
            if type(columns) is NumberArrays:
                columns = columns.arrays  # Each column of each piece is looked up, which is fastest in a dictionary.
            is_cut = self.is_sparse or isinstance(columns, SparseColumns)
            pieces.append((_sliced(columns, low, high), 0, high - low) if is_cut else (columns, low, high))
        return pieces


_RowRange = tuple[int, int, int]
"""Consecutive rows of one input of a merge: the position of the input, the first row and the end."""

_ColumnSlice = tuple[Mapping[ColumnKey, Column], int, int]
"""Consecutive rows of one input of a merge: its columns, the first row and the end.

For sparse rows, the columns are cut to these rows already.
"""


def _table_of_row_ranges(sources: Sequence[NumberColumns], row_ranges: Sequence[_RowRange]) -> NDArray[np.int64]:
    """Join some rows of columns with the same heads into one table of the shape (columns, rows)."""
    width = len(sources[0].heads)
    own = [
        (memoryview(sources[at].values), len(sources[at].values) // width, 8 * low, 8 * high)
        for at, low, high in row_ranges
    ]
    # numpy would hand the interpreter lock to another thread for each range.
    slices = [values[at * size + low : at * size + high] for at in range(width) for values, size, low, high in own]
    return np.frombuffer(bytearray().join(slices), np.int64).reshape(width, -1)


def _edges_of_runs(rows: Positions, parts: NDArray[np.int32]) -> Positions:
    """Shorten `rows` by keeping only the first and last number of each stretch that counts up by one.

    `parts` says which input of the merge each row comes from, and a stretch also ends where the input changes. So the
    result still has the least and the greatest row of each input, and is cheaper to sort.
    """
    continues = (rows[1:] == rows[:-1] + 1) & (parts[1:] == parts[:-1])
    is_edge = np.ones(len(rows), np.bool_)
    is_edge[1:-1] = ~(continues[:-1] & continues[1:])
    return rows[is_edge]


def _sparse_columns(
    pieces: Sequence[_ColumnSlice], taken: Positions | None, run_ends: Positions | None, count: int
) -> SparseColumns:
    """Select values as `_column` does, for all columns at once, and return them as `count` sparse rows."""
    if len(pieces) == 1 and taken is None and isinstance(pieces[0][0], SparseColumns):
        return pieces[0][0]
    ends = np.cumsum([rows for _, _, rows in pieces])
    targets = np.arange(ends[-1])
    if taken is not None:
        targets[:] = -1
        targets[taken] = np.arange(count) if run_ends is None else run_ends.searchsorted(np.arange(len(taken)))
    parts = (
        (data_type, cells.moved(targets[end - rows : end]))
        for (columns, _, rows), end in zip(pieces, ends, strict=True)
        for data_type, cells in cells_of(columns, rows)
    )
    return SparseColumns.of(count, parts)


def _columns_of_one_piece(
    pieces: Sequence[_ColumnSlice], taken: Positions, run_ends: Positions
) -> dict[ColumnKey, tuple[_ColumnSlice, Positions]]:
    """Find the columns that need no merge, if each piece has each selected device and timestamp exactly once.

    These are the columns that only one piece has. Each comes with that piece, and with the selected positions in it.
    A very wide table is written in such slices, and to look for each column in each slice would take quadratic time.
    """
    if len(taken) != len(pieces) * len(run_ends) or (np.diff(run_ends, prepend=-1) != len(pieces)).any():
        return {}
    lengths = np.array([high - low for _, low, high in pieces])
    # Rows with the same device and timestamp are in the order of their pieces.
    positions = taken.reshape(-1, len(pieces)) - (lengths.cumsum() - lengths)
    if ((positions < 0) | (positions >= lengths)).any():
        return {}
    counts = Counter(chain.from_iterable(columns for columns, _, _ in pieces))
    return {key: own for own in zip(pieces, positions.T, strict=True) for key in own[0][0] if counts[key] == 1}


def _column(
    pieces: Sequence[_ColumnSlice], key: ColumnKey, taken: Positions | None, run_ends: Positions | None
) -> Column:
    """Concatenate one column of some row ranges (`pieces`), and select the positions `taken`, or all for None.

    If `run_ends` is given, it has the last position of each group of selected rows with the same device and timestamp.
    Only the last value of each group is kept.
    """
    values, valid = joined_column(pieces, key)
    if taken is not None:
        values, valid = values[taken], None if valid is None else valid[taken]
    if run_ends is None:
        return Column(values, None if valid is None or valid.all() else valid)
    if valid is None:
        return Column(values[run_ends])
    latest = np.maximum.accumulate(np.where(valid, np.arange(len(valid)), -1))[run_ends]
    valid = latest >= np.append(0, run_ends[:-1] + 1)
    return Column(values[np.where(valid, latest, 0)], None if valid.all() else valid)


def joined_column(pieces: Sequence[_ColumnSlice], key: ColumnKey) -> tuple[Values, Mask | None]:
    """Concatenate one column of some row ranges (`pieces`). Return its values and a mask of the rows that have one.

    The mask is None if every piece has the column, without a mask of its own. All rows then have a value.
    """
    found = [(columns.get(key), low, high) for columns, low, high in pieces]
    values = [blank(high - low, key[1]) if column is None else column.values[low:high] for column, low, high in found]
    if key[1] is DataType.BOOLEAN:
        values = [native(each, key[1]) for each in values]
    joined_values = _concatenated(values, NATIVE[key[1]])
    if not [column for column, _, _ in found if column is None or column.valid is not None]:
        return joined_values, None
    valid = np.ones(len(joined_values), np.bool_)
    end = 0
    for column, low, high in found:
        begin, end = end, end + high - low
        if column is None:
            valid[begin:end] = False
        elif column.valid is not None:
            valid[begin:end] = column.valid[low:high]
    return joined_values, valid


def _concatenated(arrays: Sequence[Values], dtype: np.dtype[np.generic]) -> Values:
    """Join arrays into one native array. The byte order changes while the values are copied."""
    if len(arrays) == 1:
        return arrays[0].astype(dtype, copy=False)
    if not arrays:
        return np.empty(0, dtype)
    given = arrays[0].dtype
    is_plain = not given.hasobject and set(map(_LAYOUT_OF, arrays)) == {(given, (given.itemsize,))}
    if is_plain and sum(map(len, arrays)) <= _JOINED_AT_ONCE:
        # numpy would hand the interpreter lock to another thread for each array.
        return np.frombuffer(bytearray().join(arrays), given).astype(dtype, copy=False)
    return np.concatenate(arrays, dtype=dtype)


def _by_device(parts: list[DeviceRows]) -> list[DeviceRows]:
    """Sort the inputs of a merge by device, if each has only one device, as a tablet does.

    That usually sorts all rows, because the tablets of one device stay in their order.
    """
    if all(len(part.devices) == 1 for part in parts):
        parts.sort(key=lambda part: part.devices)
    return parts


def _is_sorted(codes: Ends, times: Times) -> bool:
    """True if the rows are sorted by device and time, and no device has a time twice."""
    same, after = _neighbours(codes, times)
    return bool((after | ~same).all() and (codes[1:] >= codes[:-1]).all())


def _neighbours(codes: Ends, times: Times) -> tuple[Mask, Mask]:
    """For each row but the last: whether the next row has the same device, and whether it is later."""
    return codes[1:] == codes[:-1], times[1:] > times[:-1]


def _common_devices(parts: Sequence[DeviceRows], starts: Positions) -> tuple[tuple[str, ...], Ends]:
    """Return the sorted devices of all `parts`, and for each row the position of its device among them.

    `starts` has the position of each part's first row among all rows.
    """
    # Hashing a tuple visits each of its names. So each tuple is hashed once, and is known by a number afterwards.
    different: dict[tuple[str, ...], int] = {}
    numbers = [different.setdefault(part.devices, len(different)) for part in parts]
    if len(different) == 1:
        devices = parts[0].devices
        codes = np.tile(np.arange(len(devices), dtype=ENDS), len(parts))
    else:
        # Unlike a set, a dictionary keeps the sorted runs of the parts. Other threads wait during the sort.
        devices = tuple(sorted(dict.fromkeys(chain.from_iterable(different))))
        place_of = dict(zip(devices, range(len(devices)), strict=True)).__getitem__
        codes = np.fromiter(map(place_of, chain.from_iterable(different)), ENDS)
        if len(different) < len(parts):
            places = np.split(codes, np.cumsum(list(map(len, different)))[:-1])
            codes = _concatenated([places[number] for number in numbers], ENDS)
    own_ends = [part.ends for part in parts]
    ends = _concatenated(own_ends, ENDS) + starts[:-1].astype(ENDS).repeat(list(map(len, own_ends)))
    return devices, codes.repeat(counts_of(ends))
