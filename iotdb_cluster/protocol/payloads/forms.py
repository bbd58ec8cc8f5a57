"""Separates what repeats in an encoded write from what does not, without decoding it (docs/internals/wire/payloads.md).

An INSERT or a BLOCK consists of its devices, its *data*, which are the timestamps and the values, and its *form*, which
is all the rest: the slots and incarnations that it names, the number of each device's rows, and their measurements and
types. If the form of a plan equals that of a valid plan, then only its devices and its data can be invalid.
"""

import struct
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.cell_layouts import layout_of, with_layout
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.blocks import SPARSE_MARKER, end_of_texts
from iotdb_cluster.protocol.payloads.cell_lists import ALIGNMENT
from iotdb_cluster.types.block import Block, BlockColumn, CellList, NumberColumns, Packed
from iotdb_cluster.types.plans import PlanKind
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType

UNREADABLE = (ValueError, IndexError, struct.error, MalformedInput)
"""The errors with which the functions of this module give up. `decode_plan` says what is wrong, if anything is."""

LAYOUT_MAX_BYTES = 16_384
"""The size of the largest form with its devices. A larger one seldom repeats, and its values outweigh its checks."""

_LENGTH = struct.Struct(">I").unpack_from
_PACK_LENGTH = struct.Struct(">I").pack
_LAYOUT_BEGIN = struct.Struct(">III").unpack_from
"""Reads the length of a block's layout, and its numbers of rows and devices."""
_CELL_COUNT = struct.Struct("<I").unpack_from
_IN_SLOTS, _OF_INCARNATIONS = int(PlanKind.IN_SLOTS), int(PlanKind.OF_INCARNATIONS)
_INSERTS = int(PlanKind.INSERT), int(PlanKind.INSERT_PREFERRING_DOUBLE)
_BLOCK = int(PlanKind.BLOCK)


def split_plan(plan: bytes) -> tuple[bytes, bytes, Packed] | None:
    """Return the form of a plan, its devices with line breaks between them, and its data. Nothing is validated.

    The data of a block are all its arrays, and those of an INSERT are its timestamp and its strings. Return None for
    any other plan and for a large form, or raise one of `UNREADABLE`.
    """
    begin = at = 5 + 8 * _LENGTH(plan, 1)[0] if plan[0] == _IN_SLOTS else 0
    if plan[at] == _OF_INCARNATIONS:
        at += 8 + 8 * _LENGTH(plan, at + 4)[0]
    if plan[at] != _BLOCK:
        return _split_insert(plan, at) if plan[at] in _INSERTS and len(plan) <= LAYOUT_MAX_BYTES else None
    at += 5 + _LENGTH(plan, at + 1)[0]
    layout_bytes, rows, device_count = _LAYOUT_BEGIN(plan, at)
    if layout_bytes > LAYOUT_MAX_BYTES:
        return None
    devices_at, end = at + 16 + 4 * device_count, at + 4 + layout_bytes
    heads_at = devices_at + _LENGTH(plan, devices_at - 4)[0]
    form = b"".join((plan[:at], plan[at + 4 : devices_at - 4], _PACK_LENGTH(end - heads_at), plan[heads_at:end]))
    data_at = end + (begin - end) % ALIGNMENT
    if plan.startswith(SPARSE_MARKER, heads_at):
        # A sparse block has the rest of its form before and after its values.
        ends_at, values_at = data_at + 8 * rows, data_at + _aligned(12 * rows)
        (count,) = _CELL_COUNT(plan, ends_at + 4 * rows - 4)
        names_at = values_at + 8 * count + _aligned(4 * count) + _aligned(count)
        names_end = names_at + 4 + _LENGTH(plan, names_at)[0]
        if layout_bytes + names_end - ends_at - 8 * count > LAYOUT_MAX_BYTES:
            return None
        form += plan[ends_at:values_at] + plan[values_at + 8 * count : names_end]
    # A view keeps the memtable from holding a copy beside the log entry. But after slots, the arrays are not aligned.
    return form, plan[devices_at:heads_at], plan[data_at:] if begin else memoryview(plan)[data_at:]


def _split_insert(plan: bytes, at: int) -> tuple[bytes, bytes, bytes]:
    names_at = at + 13 + _LENGTH(plan, at + 9)[0]
    end = names_at + 4
    for _ in range(_LENGTH(plan, names_at)[0]):
        end += 4 + _LENGTH(plan, end)[0]
    return plan[: at + 1] + plan[names_at : end + 4], plan[at + 13 : names_at], plan[at + 1 : at + 9] + plan[end + 4 :]


def _aligned(size_bytes: int) -> int:
    return size_bytes + -size_bytes % ALIGNMENT


def read_texts[V](data: bytes, at: int, converters: Sequence[Callable[[str], V]]) -> tuple[V, ...]:
    """Read and convert the strings with which an INSERT ends, one for each converter. Raises one of `UNREADABLE`."""
    values = []
    for convert in converters:
        begin = at + 4
        at = begin + _LENGTH(data, at)[0]
        values.append(convert(data[begin:at].decode()))
    if at != len(data):
        raise ValueError("the plan does not end with its last value")
    return tuple(values)


def has_fixed_form(block: Block) -> bool:
    """Tell whether the form of a block says which series get values, and of which types.

    That is not so for a table with gaps, or for strings that the leader has yet to convert.
    """
    if type(block.columns) is NumberColumns:
        return True
    return not block.untyped and (block.is_sparse or all(column.present is None for column in block.table))


class ValuePlace(NamedTuple):
    """The place of one number in the data of a block."""

    row: int
    name: str
    offset: int
    width: int


class BlockForm:
    """The decoded form of a block that `has_fixed_form`. It reads the data of other blocks with that form."""

    def __init__(self, block: Block, data: Packed) -> None:
        """`data` is what `split_plan` returns for the block. Neither is kept in memory."""
        self._row_ends, self._rules, self._rows = bytes(block.row_ends), block.rules, block.rows
        columns = block.columns
        if isinstance(columns, CellList):
            arrays = bytes(columns.ends), bytes(columns.name_of), bytes(columns.kind_of)
            self._cells: CellList | None = CellList(columns.names, columns.special_kinds, *arrays, b"", b"")
            self._layout = layout_of(columns)
            self._texts_at = len(data) - len(columns.texts)
            has_texts, self.size_bytes = DataType.TEXT in self._layout.positions, self._layout.size_bytes
        else:
            self._cells, self._heads, self._are_numbers = None, block.heads, type(columns) is NumberColumns
            has_texts = not self._are_numbers and any(column.data_type is DataType.TEXT for column in columns)
            self.size_bytes = 200 * len(columns)
        self.data_bytes = None if has_texts else len(data)
        """The size of the data, or None if they include strings."""

    def block_of(self, devices: tuple[str, ...], data: Packed) -> Block:
        """Return the block with this form and these data, or raise one of `UNREADABLE`."""
        view, rows = memoryview(data), self._rows
        columns: Sequence[BlockColumn] | CellList
        if (cells := self._cells) is not None:
            values_at = _aligned(12 * rows)
            values, texts = view[values_at : values_at + 8 * len(cells.kind_of)], view[self._texts_at :]
            end = self.data_bytes or self._texts_at + self._text_bytes(values)
            filled = CellList(cells.names, cells.special_kinds, cells.ends, cells.name_of, cells.kind_of, values, texts)
            columns = with_layout(filled, self._layout)
        elif self._are_numbers:
            columns, end = NumberColumns(self._heads, view[8 * rows :]), 8 * rows * (1 + len(self._heads))
        else:
            columns, end = self._columns_in(view)
        if end != len(data):
            raise ValueError("the plan does not end with its last value")
        return Block(devices, self._row_ends, view[: 8 * rows], columns, self._rules)

    def _text_bytes(self, values: Packed) -> int:
        # Unlike those of numpy, Python's integers cannot wrap around.
        return sum(np.frombuffer(values, "<u8")[self._layout.positions[DataType.TEXT]].tolist())

    def _columns_in(self, data: memoryview) -> tuple[Sequence[BlockColumn], int]:
        columns, rows, end = [], self._rows, 8 * self._rows
        for name, data_type, props in self._heads:
            assert data_type is not None, "a fixed form has all its types"
            begin, width = _aligned(end), WIDTH_BYTES.get(data_type)
            end = end_of_texts(data, begin, name, rows) if width is None else begin + width * rows
            columns.append(BlockColumn(name, data_type, data[begin:end], None, props))
        return tuple(columns), end


def value_places(block: Block) -> Iterator[ValuePlace]:
    """Yield the place of each value in the data of a block with a fixed form and without strings, in their order."""
    rows, columns = block.rows, block.columns
    if isinstance(columns, CellList):
        name_of, bounds = np.frombuffer(columns.name_of, "<i4").tolist(), np.frombuffer(columns.ends, "<i4").tolist()
        for row, (first, end) in enumerate(pairwise([0, *bounds])):
            for cell in range(first, end):
                yield ValuePlace(row, columns.names[name_of[cell]], _aligned(12 * rows) + 8 * cell, 8)
        return
    at = 8 * rows
    for column in columns:
        width = len(column.values) // rows
        for row in range(rows):
            yield ValuePlace(row, column.name, at + width * row, width)
        at += _aligned(width * rows)
