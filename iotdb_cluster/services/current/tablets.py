"""Converts tablets of current clients to blocks. A tablet has rows of one device, with their values by column."""

from collections.abc import Sequence
from functools import lru_cache
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows, block_of, chosen_rows, packed_texts, rows_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import blank, unpacked_column
from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.requests.ingest.layout import (
    PlacedBlock,
    Refusals,
    RowBlocks,
    RowColumn,
    parts_by_block,
    stored_device,
)
from iotdb_cluster.requests.ingest.records import TYPES, columns_of
from iotdb_cluster.services.columns import column_end
from iotdb_cluster.types.block import Block, BlockColumn, Packed
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType
from iotdb_cluster.types.write_rules import CURRENT_WRITES


class Tablet(NamedTuple):
    """A tablet as the client sent it. `types` are the numbers of types."""

    device: str
    measurements: Sequence[str]
    types: Sequence[int]
    rows: int
    times: bytes
    values: bytes


class _Shape(NamedTuple):
    """What follows from the measurements and types of a tablet. Clients repeat them."""

    columns: Sequence[RowColumn]
    runs: Sequence[tuple[DataType, Sequence[str]]]
    """The names of neighbours of the same type. One operation converts them all."""


_NUMBERS = {width: np.dtype(f"u{width}") for width in WIDTH_BYTES.values()}

_KEPT_SHAPES = 64
_KEPT_SHAPE_CHARACTERS = 4_096
"""Shapes with longer names in all are not cached."""


def blocks_of_tablets(tablets: Sequence[Tablet], *, is_aligned: bool) -> RowBlocks:
    """The tablets of a request as blocks. All rows of a tablet have the position of the tablet."""
    refusals: Refusals = []
    found: list[PlacedBlock] = []
    kinds: list[Sequence[RowColumn]] = []
    for position, tablet in enumerate(tablets):
        try:
            block, shape = _read(tablet, is_aligned=is_aligned)
        except RequestError as refusal:
            refusals.append((refusal, [position]))
            continue
        if block.rows and block.columns:
            found.append(PlacedBlock(block, np.frombuffer(position.to_bytes(8, "little") * block.rows, "<i8")))
            kinds.append(shape.columns)
    if len(found) > 1:
        by_device: dict[str, list[int]] = {}
        for at, each in enumerate(found):
            by_device.setdefault(each.block.devices[0], []).append(at)
        shared = parts_by_block(by_device, [each.block.rows for each in found], range(len(found)), kinds)
        found = [_stacked([found[at] for own in parts.values() for at in own]) for parts in shared]
    return RowBlocks(len(tablets), found, refusals)


def _read(tablet: Tablet, *, is_aligned: bool) -> tuple[Block, _Shape]:
    """Decode a tablet, without rows that have no value; raises `RequestError` if it is invalid."""
    device = stored_device(tablet.device)
    rows, measurements, types = tablet.rows, tablet.measurements, tablet.types
    if rows < 0 or len(tablet.times) != 8 * rows:
        raise MalformedInput(f"{device}: {len(tablet.times)} bytes of times for {rows} rows")
    if len(types) != len(measurements) or not TYPES.keys() >= set(types):
        raise MalformedInput(f"{device}: the types {types} for {len(measurements)} measurements")
    is_small = sum(map(len, measurements)) <= _KEPT_SHAPE_CHARACTERS
    shape = (_kept_shape if is_small else _shape)(tuple(measurements), tuple(types), is_aligned)
    values, end = _values(tablet.values, shape, rows)
    has_bitmaps = end < len(tablet.values)
    bits = _present(measurements, rows, tablet.values[end:]) if has_bitmaps else [None] * len(values)
    columns = [
        BlockColumn(name, data_type, own, present, props)
        for (name, data_type, props), own, present in zip(shape.columns, values, bits, strict=True)
    ]
    times = _little_endian(tablet.times, 8)
    block = Block((device,), rows.to_bytes(4, "little"), times, tuple(columns), CURRENT_WRITES)
    if rows and None not in bits:
        block = chosen_rows(block, np.flatnonzero(rows_of(block).has_value()))
    return block, shape


def _shape(measurements: tuple[str, ...], types: tuple[int, ...], is_aligned: bool) -> _Shape:
    columns = columns_of(measurements, types, is_aligned=is_aligned)
    if isinstance(columns, RequestError):
        raise columns
    runs = groupby(columns, attrgetter("data_type"))
    return _Shape(columns, [(data_type, [column.name for column in run]) for data_type, run in runs])


_kept_shape = lru_cache(_KEPT_SHAPES)(_shape)


def _values(data: bytes, shape: _Shape, rows: int) -> tuple[list[Packed], int]:
    """The values of each column as a block has them, and where they end in `data`."""
    view, end = memoryview(data), 0
    found: list[Packed] = []
    for data_type, names in shape.runs:
        width = WIDTH_BYTES.get(data_type)
        if width is None:
            for name in names:
                begin, end = end, column_end(data, end, data_type, rows)
                found.append(packed_texts(unpacked_column(view[begin:end], data_type, rows, name).tolist()))
            continue
        size = width * rows
        begin, end = end, end + size * len(names)
        if end > len(data):
            wanted = f"{rows * len(names)} {data_type.name} values of {width} bytes"
            raise MalformedInput(f"{', '.join(names)}: {len(data) - begin} bytes for {wanted}")
        run = _little_endian(view[begin:end], width)
        found += [run[at * size : (at + 1) * size] for at in range(len(names))]
    return found, end


def _little_endian(data: Packed, width: int) -> memoryview:
    """Convert big-endian numbers. `astype` would hand the interpreter lock to another thread."""
    numbers = bytearray(data)
    np.frombuffer(numbers, _NUMBERS[width]).byteswap(inplace=True)
    return memoryview(numbers)


def _present(measurements: Sequence[str], rows: int, data: bytes) -> list[bytes | None]:
    """`BlockColumn.present` for each column, from the bitmaps of empty cells. Bits after the last row are ignored."""
    masks: list[bytes | None] = []
    width = rows // 8 + 1
    at = 0
    for measurement in measurements:
        has_empty_cells = data[at : at + 1]
        at += 1
        if has_empty_cells == b"\x00":
            masks.append(None)
            continue
        if has_empty_cells != b"\x01" or at + width > len(data):
            raise MalformedInput(f"the bitmap of the empty cells of {measurement} is cut off")
        bits = np.unpackbits(np.frombuffer(data, np.uint8, width, at), count=rows, bitorder="little")
        masks.append(np.packbits(bits == 0, bitorder="little").tobytes())
        at += width
    if at != len(data):
        raise MalformedInput(f"{len(data) - at} bytes behind the tablet")
    return masks


def _stacked(tablets: Sequence[PlacedBlock]) -> PlacedBlock:
    """Join tablets, which are sorted by device, to one block."""
    parts = [rows_of(each.block) for each in tablets]
    props = {
        (column.name, column.data_type): column.props
        for each in reversed(tablets)
        for column in each.block.columns
        if column.data_type is not None
    }
    keys = dict.fromkeys(key for part in parts for key in part.columns)
    columns = {key: _joined_column(parts, key) for key in keys}
    last = [at for at, part in enumerate(parts) if at + 1 == len(parts) or parts[at + 1].devices != part.devices]
    ends = np.cumsum([len(part) for part in parts], dtype=ENDS)[last]
    times = np.concatenate([part.times for part in parts])
    rows = DeviceRows(tuple(parts[at].devices[0] for at in last), ends, times, columns)
    return PlacedBlock(block_of(rows, props, CURRENT_WRITES), np.concatenate([each.rows for each in tablets]))


def _joined_column(parts: Sequence[DeviceRows], key: ColumnKey) -> Column:
    """Join a column of all tablets. Tablets without it have no values there."""
    found = [
        part.columns.get(key) or Column(blank(len(part.times), key[1]), np.zeros(len(part.times), np.bool_))
        for part in parts
    ]
    values = np.concatenate([column.values for column in found])
    if all(column.valid is None for column in found):
        return Column(values)
    masks = [np.ones(len(column.values), np.bool_) if column.valid is None else column.valid for column in found]
    return Column(values, np.concatenate(masks))
