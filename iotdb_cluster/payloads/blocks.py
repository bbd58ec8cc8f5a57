"""The bytes of a block plan (interface page "Block").

Most clients send the same devices and measurements in every interval. One part of the plan, the layout, contains them.
So a repeated layout is found in a cache and need not be decoded again.
"""

import struct
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

import numpy as np

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.payloads.reader import PayloadReader, i32, text
from iotdb_cluster.types.block import Block, BlockColumn, Packed, are_inside
from iotdb_cluster.types.bounded_cache import BoundedCache
from iotdb_cluster.types.plans import BlockPlan, PlanKind
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType
from iotdb_cluster.types.write_rules import CURRENT_WRITES, EXACT_TEXT_WRITES, V2020_WRITES, WriteRules

_WHAT = "block"
_KIND = PlanKind.BLOCK.to_bytes()
_UNTYPED = 255
_RULES = (V2020_WRITES, CURRENT_WRITES, EXACT_TEXT_WRITES)
_ENDS = np.dtype("<i4")
_AFTER_NAME = struct.Struct(">B?i")
"""The head of a column goes on with its type, whether it has `present` bits, and the number of properties."""
_ALIGNMENT = 8
"""Numbers are read in place. That is fastest if their offset is a multiple of their width."""

_KEPT_BYTES = 16 * 1024 * 1024
"""The memory of all cached layouts. It holds 150 layouts of 1,000 devices, or 6,000 of one device with 10 columns."""
_KEPT_LAYOUT_BYTES = 256 * 1024
"""Larger layouts are not cached."""


class _ColumnHead(NamedTuple):
    name: str
    data_type: DataType | None
    has_present: bool
    """`present` bits follow the values."""
    props: tuple[tuple[str, str], ...]
    width: int | None
    """The bytes of each value; None for texts."""


class _Layout(NamedTuple):
    """The parts of a block that often repeat: devices, the rows of each, and columns."""

    rows: int
    devices: tuple[str, ...]
    row_ends: bytes
    columns: tuple[_ColumnHead, ...]
    rules: WriteRules


def encode_block(plan: BlockPlan) -> bytes:
    """Encode a block plan for `planBytes` and for a log entry."""
    block = plan.block
    layout = _encode_layout(block)
    parts: list[Packed] = [_KIND, text(plan.database), i32(len(layout)), layout]
    size = sum(map(len, parts))
    values = [block.times]
    for column in block.columns:
        values.append(column.values)
        if column.present is not None:
            values.append(column.present)
    for each in values:
        if padding := -size % _ALIGNMENT:
            parts.append(bytes(padding))
        parts.append(each)
        size += padding + len(each)
    return b"".join(parts)


def _encode_layout(block: Block) -> bytes:
    parts: list[Packed] = [i32(block.rows), i32(len(block.devices)), block.row_ends, text("\n".join(block.devices))]
    parts.append(i32(len(block.columns)))
    for column in block.columns:
        name, kind = column.name.encode(), _UNTYPED if column.data_type is None else column.data_type
        parts += (len(name).to_bytes(4), name, _AFTER_NAME.pack(kind, column.present is not None, len(column.props)))
        for pair in column.props:
            parts += map(text, pair)
    parts.append(bytes((_RULES.index(block.rules),)))
    return b"".join(parts)


def encode_positions(rows: Sequence[int]) -> bytes:
    """Positions of rows in a block."""
    return np.array(rows, _ENDS).tobytes()


def decode_positions(data: bytes) -> list[int]:
    """The counterpart of `encode_positions`; raises `MalformedInput`."""
    if len(data) % _ENDS.itemsize:
        raise MalformedInput(f"positions of rows in {len(data)} bytes")
    positions: list[int] = np.frombuffer(data, _ENDS).tolist()
    return positions


def read_block(reader: PayloadReader) -> BlockPlan:
    """Read a block plan after its kind; raises `MalformedInput`."""
    database = reader.text()
    layout = _layout_of(reader.take(reader.i32()))
    if not are_inside(layout.devices, database):
        raise MalformedInput(f"{_WHAT}: a device that does not lie in {database}")
    rows, data = layout.rows, memoryview(reader.data)
    begin = reader.at + -reader.at % _ALIGNMENT
    end = begin + 8 * rows
    times = data[begin:end]
    columns: list[BlockColumn] = []
    # A slice beyond the end is only too short. So one check after the last column is enough.
    for name, data_type, has_present, props, width in layout.columns:
        begin = end + -end % _ALIGNMENT
        end = _end_of_texts(data, begin, name, rows) if width is None else begin + width * rows
        values, present = data[begin:end], None
        if has_present:
            begin = end + -end % _ALIGNMENT
            end = begin + (rows + 7) // 8
            present = data[begin:end]
        columns.append(BlockColumn(name, data_type, values, present, props))
    reader.view(end - reader.at)
    block = Block(layout.devices, layout.row_ends, times, tuple(columns), layout.rules)
    return BlockPlan(database, block)


def _end_of_texts(data: memoryview, begin: int, name: str, rows: int) -> int:
    """Where a column of texts ends. It has the end offsets of the texts, followed by the texts."""
    end = begin + 4 * rows
    if end > len(data):
        return end
    ends = np.frombuffer(data[begin:end], _ENDS)
    if ends[0] < 0 or (ends[1:] < ends[:-1]).any():
        raise MalformedInput(f"{_WHAT}: the texts of {name} do not follow each other")
    return end + int(ends[-1])


_KEPT: BoundedCache[bytes, _Layout] = BoundedCache(_KEPT_BYTES)


def _layout_of(data: bytes) -> _Layout:
    """Decode a layout, or find it in the cache."""
    if len(data) > _KEPT_LAYOUT_BYTES:
        return _decode_layout(data)
    layout = _KEPT.get(data)
    if layout is None:
        layout = _decode_layout(data)
        # The cache holds the names encoded and decoded. Each object takes about 64 bytes more.
        objects = 6 + len(layout.devices) + sum([3 + 3 * len(column.props) for column in layout.columns])
        _KEPT.put(data, layout, 2 * len(data) + 64 * objects)
    return layout


def _decode_layout(data: bytes) -> _Layout:
    reader = PayloadReader(data, _WHAT)
    rows, count = reader.i32(), reader.i32()
    row_ends = reader.take(4 * count)
    devices = tuple(reader.text().split("\n"))
    if len(devices) != count or any(a >= b for a, b in pairwise(devices)):
        raise MalformedInput(f"{_WHAT}: {len(devices)} devices, {count} are expected, sorted and each once")
    ends = np.frombuffer(row_ends, _ENDS)
    if not 0 < ends[0] <= ends[-1] == rows or (ends[1:] <= ends[:-1]).any():
        raise MalformedInput(f"{_WHAT}: the rows of the devices do not add up to {rows}")
    columns = tuple(_read_head(reader) for _ in range(reader.count(10)))
    number = reader.u8()
    if number >= len(_RULES) or not (_RULES[number].rounds_texts or all(each.data_type is None for each in columns)):
        raise MalformedInput(f"{_WHAT}: the rules {number} do not exist for these columns")
    reader.expect_end()
    if not columns or len({(column.name, column.data_type) for column in columns}) < len(columns):
        raise MalformedInput(f"{_WHAT}: no columns, or the same one twice")
    return _Layout(rows, devices, row_ends, columns, _RULES[number])


def _read_head(reader: PayloadReader) -> _ColumnHead:
    name, kind = reader.text(), reader.u8()
    data_type = None if kind == _UNTYPED else reader.ordinal(DataType, kind)
    has_present = reader.boolean()
    props = tuple((reader.text(), reader.text()) for _ in range(reader.count(8)))
    return _ColumnHead(name, data_type, has_present, props, None if data_type is None else WIDTH_BYTES.get(data_type))
