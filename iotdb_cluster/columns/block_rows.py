"""Selects and merges the rows of blocks. Values stay bytes, so their columns need not have a type yet.

No function has a Python loop over rows or devices.
"""

from collections.abc import Iterator, Sequence
from itertools import chain, pairwise

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import (
    ENDS,
    Ends,
    Positions,
    counts_of,
    packed,
    present_of,
    table_of,
    text_buffers,
)
from iotdb_cluster.columns.buffer_parts import joined_parts
from iotdb_cluster.columns.cell_lists import CellArrays
from iotdb_cluster.columns.frames import Mask, ranges
from iotdb_cluster.types.block import Block, BlockColumn, CellList, NumberColumns, Packed
from iotdb_cluster.types.schema import WIDTH_BYTES

_TIME_BYTES = 8

Selection = tuple[Block, Positions]
"""A new block, and for each of its rows the position that the row had in the original rows."""


def chosen_rows(block: Block, rows: Positions) -> Block:
    """Select rows of a block by their ascending positions."""
    return _source_of((block,)).block(*devices_of_rows(block, rows), rows)


def chosen_cells(block: Block, cells: CellArrays, is_chosen: Mask) -> Selection:
    """Select at least one value of a sparse block, whose values are `cells`. Rows without such a value are left out."""
    counts = np.bincount(cells.rows[is_chosen], minlength=block.rows)
    rows = np.flatnonzero(counts)
    devices, ends = devices_of_rows(block, rows)
    times = np.frombuffer(block.times, np.int64)[rows]
    chosen = cells.chosen(np.flatnonzero(is_chosen), counts[rows])
    return Block(devices, ends.tobytes(), times.tobytes(), chosen.packed(), block.rules), rows


def row_ranges(block: Block, ends: Sequence[int]) -> Iterator[Selection]:
    """Divide a block into consecutive ranges of rows with these ascending ends. Each costs only what it holds."""
    source = _source_of((block,)) if isinstance(block.columns, CellList | NumberColumns) else None
    for low, high in pairwise([0, *ends]):
        rows = np.arange(low, high)
        devices, row_ends = devices_of_rows(block, rows)
        if source is not None:
            yield source.block(devices, row_ends, rows), rows
            continue
        times = memoryview(block.times)[_TIME_BYTES * low : _TIME_BYTES * high]
        columns = tuple([_column_range(column, block.rows, low, high) for column in block.table])
        yield Block(devices, packed(row_ends), times, columns, block.rules), rows


def _column_range(column: BlockColumn, height: int, low: int, high: int) -> BlockColumn:
    values: Packed
    if width := _width_of(column):
        values = memoryview(column.values)[width * low : width * high]
    else:
        ends, texts = text_buffers(column.values, height)
        begin = ends.item(low - 1) if low else 0
        values = (ends[low:high] - begin).tobytes() + texts[begin : ends[high - 1]]
    present = None
    if column.present is not None:
        bits = np.unpackbits(np.frombuffer(column.present, np.uint8)[low // 8 : (high + 7) // 8], bitorder="little")
        present = np.packbits(bits[low % 8 :][: high - low], bitorder="little").tobytes()
    return BlockColumn(column.name, column.data_type, values, present, column.props)


def rows_with_values(block: Block) -> Positions | None:
    """Return the positions of a table's rows that have a value in some column, or None if all rows have one."""
    bits = 0
    for column in block.table:
        if column.present is None:
            return None
        bits |= int.from_bytes(column.present, "little")
    anywhere = np.frombuffer(bits.to_bytes(block.rows // 8 + 1, "little"), np.uint8)
    has_value = np.unpackbits(anywhere, count=block.rows, bitorder="little")
    return None if has_value.all() else np.flatnonzero(has_value)


def devices_of_rows(block: Block, rows: Positions) -> tuple[tuple[str, ...], Ends]:
    """The devices of the rows at some ascending positions, and where the rows of each end among these."""
    ends = np.searchsorted(rows, np.frombuffer(block.row_ends, ENDS)).astype(ENDS)
    (places,) = counts_of(ends).nonzero()
    return _devices_at(block, places), ends[places]


def filled_cells(block: Block) -> tuple[Sequence[str], Positions, Positions]:
    """Return the measurements of a block, and two arrays that locate each of its values, sorted by row.

    The first array has the row of each value, and the second the position of its measurement.
    """
    if isinstance(block.columns, CellList):
        cells = CellArrays.of(block.columns)
        return cells.names, cells.rows, cells.name_of.astype(np.intp)
    has_value = np.ones((block.rows, len(block.columns)), np.bool_)
    for at, column in enumerate(block.columns):
        if column.present is not None:
            has_value[:, at] = present_of(column, block.rows)
    rows, columns = has_value.nonzero()
    return [name for name, _, _ in block.heads], rows, columns


def divided_by_device(block: Block, shares: Sequence[Positions]) -> Iterator[Selection]:
    """Divide a block into one block for each item of `shares`, which has the ascending positions of some devices."""
    source, ends = _source_of((block,)), np.frombuffer(block.row_ends, ENDS)
    for places in shares:
        rows, own_ends = _rows_of_devices(ends, places)
        yield source.block(_devices_at(block, places), own_ends, rows), rows


def kind_of(block: Block) -> object:
    """Return a key that is equal for blocks that can be merged.

    Such blocks have the same `WriteRules`, which say how a write converts values and creates series. They also have the
    same columns, or they are sparse (a list of cells instead of columns) and have the same `special_kinds`, which are
    the pairs of a data type and series properties for the cells that have properties.
    """
    if isinstance(block.columns, CellList):
        return block.rules, CellList, block.columns.special_kinds
    return block.rules, block.heads


def merged_blocks(blocks: Sequence[Block]) -> Selection:
    """Merge blocks for which `kind_of` is equal into one block, and return it with the origin of each row.

    The rows of a device keep the order of the blocks, so the last write of a timestamp still wins. The origin of a row
    is its position among the rows of all given blocks.
    """
    names = list(chain.from_iterable([block.devices for block in blocks]))
    order = sorted(range(len(names)), key=names.__getitem__)
    counts = np.concatenate([counts_of(np.frombuffer(block.row_ends, ENDS)) for block in blocks])
    rows, ends = _rows_of_devices(counts.cumsum(dtype=ENDS), np.fromiter(order, np.intp, len(order)))
    # A device of several blocks comes several times in a row. The dictionary keeps its last end.
    end_by_device = dict(zip(map(names.__getitem__, order), ends.tolist(), strict=True))
    ends = np.fromiter(end_by_device.values(), ENDS, len(end_by_device))
    return _source_of(blocks).block(tuple(end_by_device), ends, rows), rows


def _devices_at(block: Block, places: Positions) -> tuple[str, ...]:
    return tuple(map(block.devices.__getitem__, places.tolist()))


def _rows_of_devices(ends: Ends, places: Positions) -> tuple[Positions, Ends]:
    """Return the rows of the devices at the positions `places`, and where each device ends among those rows."""
    has_one_row_each = len(ends) == ends[-1]
    if has_one_row_each:
        return places, np.arange(1, len(places) + 1, dtype=ENDS)
    counts = counts_of(ends)[places].astype(np.int64)
    return ranges(ends[places] - counts, counts), counts.cumsum(dtype=ENDS)


def _source_of(blocks: Sequence[Block]) -> _NumberSource | _CellSource | _RowSource:
    if blocks[0].is_sparse:
        return _CellSource(blocks)
    numbers = [block.columns for block in blocks if type(block.columns) is NumberColumns]
    return _NumberSource(blocks, numbers) if len(numbers) == len(blocks) else _RowSource(blocks)


class _NumberSource:
    """Builds new blocks from the rows of blocks of `NumberColumns`, like `_RowSource`."""

    def __init__(self, blocks: Sequence[Block], columns: Sequence[NumberColumns]) -> None:
        self._rules, self._heads = blocks[0].rules, columns[0].heads
        self._times = np.frombuffer(b"".join([block.times for block in blocks]), np.int64)
        tables = list(map(table_of, columns))
        self._table = tables[0] if len(tables) == 1 else np.concatenate(tables, axis=1)

    def block(self, devices: tuple[str, ...], ends: Ends, rows: Positions) -> Block:
        columns = NumberColumns(self._heads, packed(self._table.take(rows, axis=1).reshape(-1)))
        return Block(devices, packed(ends), packed(self._times[rows]), columns, self._rules)


class _CellSource:
    """Builds new blocks from the rows of sparse blocks, like `_RowSource`."""

    def __init__(self, blocks: Sequence[Block]) -> None:
        self._rules = blocks[0].rules
        self._times = np.frombuffer(b"".join([block.times for block in blocks]), np.int64)
        lists = [block.columns for block in blocks if isinstance(block.columns, CellList)]
        self._cells = CellArrays.joined(list(map(CellArrays.of, lists)))

    def block(self, devices: tuple[str, ...], ends: Ends, rows: Positions) -> Block:
        counts = self._cells.counts[rows]
        cells = self._cells.chosen(ranges(self._cells.ends[rows] - counts, counts), counts)
        return Block(devices, packed(ends), packed(self._times[rows]), cells.packed(), self._rules)


class _RowSource:
    """Builds new blocks from chosen rows of blocks with the same columns. Row positions count through all blocks.

    Times and numbers of the same width share an array. numpy hands the interpreter lock to another thread in each
    operation, so one operation for all columns costs much less than one for each.
    """

    def __init__(self, blocks: Sequence[Block]) -> None:
        self._rules = blocks[0].rules
        self._heights = [block.rows for block in blocks]
        self._pieces: list[Sequence[BlockColumn]] = list(zip(*[block.table for block in blocks], strict=True))
        """For each column, its piece in each block."""
        by_width: dict[int, list[Packed]] = {_TIME_BYTES: [block.times for block in blocks]}
        for pieces in self._pieces:
            if width := _width_of(pieces[0]):
                by_width.setdefault(width, []).extend([piece.values for piece in pieces])
        self._numbers: dict[int, NDArray[np.generic]] = {
            width: np.frombuffer(b"".join(values), f"u{width}").reshape(-1, sum(self._heights))
            for width, values in by_width.items()
        }

    def block(self, devices: tuple[str, ...], ends: Ends, rows: Positions) -> Block:
        """A block of the rows at these positions, which belong to these devices."""
        numbers = {width: map(packed, table.take(rows, axis=1)) for width, table in self._numbers.items()}
        times = next(numbers[_TIME_BYTES])
        columns: list[BlockColumn] = []
        for pieces in self._pieces:
            first = pieces[0]
            width = _width_of(first)
            values = next(numbers[width]) if width else self._texts(pieces, rows)
            columns.append(BlockColumn(first.name, first.data_type, values, self._present(pieces, rows), first.props))
        return Block(devices, packed(ends), times, tuple(columns), self._rules)

    def _texts(self, pieces: Sequence[BlockColumn], rows: Positions) -> Packed:
        if not len(rows):
            return b""
        buffers = [text_buffers(piece.values, height) for piece, height in zip(pieces, self._heights, strict=True)]
        sizes = np.concatenate([counts_of(ends) for ends, _ in buffers], dtype=np.intp)
        starts = sizes.cumsum() - sizes
        content = np.frombuffer(b"".join([texts for _, texts in buffers]), np.uint8)
        ends, texts = joined_parts(content, starts[rows], sizes[rows])
        return ends.tobytes() + texts[: ends[-1]]

    def _present(self, pieces: Sequence[BlockColumn], rows: Positions) -> Packed | None:
        if not [piece for piece in pieces if piece.present is not None]:
            return None
        masks = []
        for piece, height in zip(pieces, self._heights, strict=True):
            present = present_of(piece, height)
            masks.append(np.ones(height, np.bool_) if present is None else present)
        return np.packbits(np.concatenate(masks)[rows], bitorder="little").tobytes()


def _width_of(column: BlockColumn) -> int | None:
    """Return the size in bytes of one value of a column, or None if the column holds strings."""
    return None if column.data_type is None else WIDTH_BYTES.get(column.data_type)
