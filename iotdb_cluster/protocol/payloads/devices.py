"""The bytes of lists of devices, and of pages of their rows (docs/internals/wire/payloads.md)."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, packed, packed_texts
from iotdb_cluster.columns.coded_texts import PackedTexts, TextDictionary
from iotdb_cluster.columns.device_pages import DevicePage, Devices
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.sparse import Cells, SparseColumns
from iotdb_cluster.columns.values import NATIVE, TIME
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, i64, read_all, text
from iotdb_cluster.types.block import Packed
from iotdb_cluster.types.devices import DeviceKind
from iotdb_cluster.types.schema import DataType, LogicalType

_ALIGNMENT = 8
"""The alignment of arrays in a page, in bytes.

Arrays are used in place. Arrow needs their offsets to be multiples of the width of their numbers.
"""

_SPARSE = -1
"""Stands in place of the number of columns in a sparse page."""


def encode_devices(devices: Devices) -> bytes:
    def encode_kind(kind: DeviceKind) -> bytes:
        measurements = each(kind.measurements, lambda pair: text(pair[0]) + i32(pair[1]))
        return measurements + each(kind.tag_keys, text)

    kinds, paths = each(devices.kinds, encode_kind), text("\n".join(devices.paths))
    return kinds + paths + devices.kind_of.astype(ENDS).tobytes()


def decode_devices(data: bytes) -> Devices:
    """Decode a list of devices with their kinds (measurements, types and tag keys). Raises `MalformedInput`."""
    return read_all(_read_devices, "devices", data)


def _read_devices(reader: PayloadReader) -> Devices:
    def read_measurement() -> tuple[str, DataType | LogicalType]:
        name, number = reader.text(), reader.i32()
        if number >= min(LogicalType):
            return name, reader.ordinal(LogicalType, number)
        return name, reader.ordinal(DataType, number)

    kinds = reader.each(lambda: DeviceKind(reader.each(read_measurement, 8), reader.each(reader.text, 4)), 8)
    lines = reader.text()
    paths = tuple(lines.split("\n")) if lines else ()
    kind_of = np.frombuffer(reader.take(ENDS.itemsize * len(paths)), ENDS)
    if ((kind_of < 0) | (kind_of >= len(kinds))).any():
        raise MalformedInput(f"devices: a device has none of the {len(kinds)} kinds")
    return Devices(paths, kinds, kind_of)


def encode_page(page: DevicePage, *, with_version: bool = False) -> bytes:
    parts: list[Packed] = [i32(len(page.counts)), bytes([page.resume is not None]), i64(page.resume or 0)]
    arrays: list[Packed] = [packed(page.counts), packed(page.times)]
    if isinstance(page.columns, SparseColumns):
        parts += (i32(_SPARSE), i32(len(page.columns.cells)))
        for data_type, cells in page.columns.cells.items():
            parts.append(text("\n".join(cells.names)) + bytes([data_type]) + i32(len(cells.rows)))
            values = _packed_values(Column(cells.values), data_type)
            arrays += (packed(cells.rows.astype(ENDS)), packed(cells.columns), values)
    else:
        parts.append(i32(len(page.columns)))
        for (name, data_type), column in page.columns.items():
            parts.append(text(name) + bytes([data_type, column.valid is not None]))
            if column.valid is not None:
                arrays.append(np.packbits(column.valid, bitorder="little").tobytes())
            arrays.append(_packed_values(column, data_type))
    size = sum(map(len, parts))
    for array in arrays:
        padding = bytes(-size % _ALIGNMENT)
        parts += (padding, array)
        size += len(padding) + len(array)
    if with_version and page.schema_version is not None:
        parts.append(i64(page.schema_version))
    return b"".join(parts)


def _packed_values(column: Column, data_type: DataType) -> Packed:
    if data_type is not DataType.TEXT:
        return packed(column.values)
    if not isinstance(column, PackedTexts):
        return packed_texts(column.values.tolist())
    texts = column.packed()
    return b"".join((packed(texts.offsets[1:].astype(ENDS, copy=False)), texts.data))


def decode_page(data: bytes) -> DevicePage:
    """Decode a page of rows of devices. Raises `MalformedInput`. Arrays of numbers share the memory of `data`."""
    return read_all(_read_page, "page of devices", data)


def _read_page(reader: PayloadReader) -> DevicePage:
    def read_head() -> tuple[ColumnKey, bool]:
        key = reader.text(), reader.ordinal(DataType, reader.u8())
        return key, reader.boolean()

    def read_version() -> int | None:
        return reader.i64() if reader.left else None

    devices, has_resume, resume = reader.i32(), reader.boolean(), reader.i64()
    width = reader.i32()
    if width == _SPARSE:
        lists = reader.each(lambda: (reader.text(), reader.ordinal(DataType, reader.u8()), reader.i32()), 9)
    elif width < 0:
        raise MalformedInput(f"{reader.what}: {width} columns")
    heads = [read_head() for _ in range(width)]
    counts = _read_array(reader, ENDS, devices)
    if not len(counts) or (counts < 0).any():
        raise MalformedInput(f"{reader.what}: no device, or one with a negative number of rows")
    rows = int(counts.sum(dtype=np.int64))
    times = _read_array(reader, TIME, rows)
    if width == _SPARSE:
        cells = {of: _read_cells(reader, names.split("\n"), of, points, rows) for names, of, points in lists}
        return DevicePage(counts, times, SparseColumns(rows, cells), resume if has_resume else None, read_version())
    columns: dict[ColumnKey, Column] = {}
    for key, has_gaps in heads:
        valid = None
        if has_gaps:
            bits = _read_array(reader, np.dtype(np.uint8), (rows + 7) // 8)
            valid = np.unpackbits(bits, count=rows, bitorder="little").view(np.bool_)
        columns[key] = _read_column(reader, key[1], rows, valid)
    return DevicePage(counts, times, columns, resume if has_resume else None, read_version())


def _read_cells(reader: PayloadReader, names: list[str], data_type: DataType, points: int, row_count: int) -> Cells:
    rows, columns = _read_array(reader, ENDS, points).astype(np.intp), _read_array(reader, ENDS, points)
    cells = Cells(names, rows, columns, _read_column(reader, data_type, points, None).values)
    if not cells.are_valid(row_count):
        raise MalformedInput(f"{reader.what}: the points of a sparse page are out of order, or outside of it")
    return cells


def _read_column(reader: PayloadReader, data_type: DataType, rows: int, valid: Mask | None) -> Column:
    if data_type is DataType.BOOLEAN:
        return Column(_read_array(reader, np.dtype(np.uint8), rows).astype(np.bool_), valid)
    if data_type is not DataType.TEXT:
        return Column(_read_array(reader, NATIVE[data_type], rows), valid)
    offsets = np.append(np.int32(0), _read_array(reader, ENDS, rows))
    if (offsets[1:] < offsets[:-1]).any():
        raise MalformedInput(f"{reader.what}: the strings of a column do not follow each other")
    return PackedTexts(TextDictionary(offsets, reader.take(int(offsets[-1]))), valid)


def _read_array(reader: PayloadReader, dtype: np.dtype[Any], count: int) -> NDArray[Any]:
    reader.view(-reader.at % _ALIGNMENT)
    return np.frombuffer(reader.view(dtype.itemsize * count), dtype)
