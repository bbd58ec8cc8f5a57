"""Rows in as few bytes as possible, for a slow link (docs/internals/wire/payloads.md, "Pipes").

Numbers are packed as in data files: decimals as integers, and each array as the differences between its neighbours.
"""

from collections.abc import Sequence
from itertools import pairwise

import numpy as np
import pyarrow as pa
from zlib_ng.zlib_ng import crc32

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows, Ends
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.sparse import Cells, SparseColumns, cells_of
from iotdb_cluster.columns.values import DECIMALS, NATIVE, Values, blank, native, object_array
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i32, read_all, text
from iotdb_cluster.storage.timeseries.parquet import decimals
from iotdb_cluster.storage.timeseries.parquet.decimals import Integers
from iotdb_cluster.storage.timeseries.parquet.packed_arrays import PackedArrays, pack
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.schema import DataType

CELLS_MAX = 1 << 20
"""The maximum of rows times columns, or of the rows and the points of the sparse form.

A few bytes can stand for any number of them, so the reader checks this first.
"""
UNPACKED_MAX_BYTES = 64 * MIB
NAMES_MAX = 4_000_000

_SPARSE = -1
"""Stands in place of the number of columns in the sparse form."""
_CODEC = "zstd"
_NONE, _PLAIN, _SCALED = range(3)
"""The states of a cell: no value, a plain value, or a decimal that is scaled to an integer.

Each column has three arrays: these states, its plain values, and its scaled ones.
"""
_ARRAYS_OF_COLUMN = 3
_ARRAYS_OF_TYPE = 2 + _ARRAYS_OF_COLUMN
"""In the sparse form, all points of a type are one column, after two arrays with their measurements and rows."""


def compressed(data: bytes) -> bytes:
    """Compress bytes and add a checksum, because a link need not have TLS, and the checksum of TCP is weak."""
    return i32(len(data)) + _checksum_of(data) + blob(pa.compress(data, _CODEC, asbytes=True) if data else b"")


def read_compressed(reader: PayloadReader) -> bytes:
    size, checksum, packed = reader.i32(), reader.take(4), reader.blob()
    if not 0 <= size <= UNPACKED_MAX_BYTES:
        raise MalformedInput(f"{reader.what}: {size} bytes when unpacked, but the limit is {UNPACKED_MAX_BYTES}")
    try:
        data: bytes = pa.decompress(packed, size, _CODEC, asbytes=True) if size else b""
    except (pa.ArrowInvalid, OSError) as error:
        raise MalformedInput(f"{reader.what} cannot be decompressed: {error}") from error
    if checksum != _checksum_of(data):
        raise MalformedInput(f"{reader.what}: the checksum is wrong, so the link has damaged some bytes")
    return data


def _checksum_of(data: bytes) -> bytes:
    return crc32(data).to_bytes(4)


def encode_names(names: Sequence[str]) -> bytes:
    """Encode names as one text with a line for each.

    No path contains a line break. This is shorter than a length for each name, also when it is compressed.
    """
    return text("".join([f"{name}\n" for name in names]))


def read_names(reader: PayloadReader) -> tuple[str, ...]:
    lines = reader.text()
    if (count := lines.count("\n")) > NAMES_MAX:
        raise MalformedInput(f"{reader.what} has {count} names, but the limit is {NAMES_MAX}")
    return tuple(lines.split("\n")[:-1])


def most_packed_rows(rows: DeviceRows) -> int:
    """Return how many of these rows may be packed together. Sparse rows are also limited by their points."""
    return CELLS_MAX if isinstance(rows.columns, SparseColumns) else CELLS_MAX // len(rows.columns)


def pack_rows(rows: DeviceRows) -> bytes:
    """Pack dense rows with a cell for each row and column, and of sparse rows only the points."""
    if isinstance(rows.columns, SparseColumns):
        return pack_sparse_rows(rows)
    arrays, heads, strings = [rows.counts.astype(np.int64), rows.times.astype(np.int64)], [], []
    for (name, data_type), column in rows.columns.items():
        digits, own_arrays, own_strings = _packed_column(column.expanded(), data_type)
        heads.append(text(name) + bytes((data_type, digits)))
        arrays += own_arrays
        strings += own_strings
    # The arrays are compressed already, but their heads are not. These outweigh the values of a small request.
    return compressed(encode_names(rows.devices) + each(heads, bytes) + blob(pack(arrays)) + b"".join(strings))


def pack_sparse_rows(rows: DeviceRows) -> bytes:
    """Pack only the points of some rows."""
    arrays, heads, strings = [rows.counts.astype(np.int64), rows.times.astype(np.int64)], [], []
    for data_type, by_row in SparseColumns.of(len(rows), cells_of(rows.columns, len(rows))).cells.items():
        if not (used := by_row.used):
            continue
        # The values of one series resemble each other, and so have small differences.
        cells = by_row.by_column()
        digits, own_arrays, own_strings = _packed_column(Column(cells.values), data_type)
        names = encode_names([cells.names[at] for at in used])
        heads.append(names + bytes((data_type, digits)) + i32(len(cells.rows)))
        arrays += (np.searchsorted(used, cells.columns).astype(np.int64), cells.rows.astype(np.int64), *own_arrays)
        strings += own_strings
    head = encode_names(rows.devices) + i32(_SPARSE) + each(heads, bytes)
    return compressed(head + blob(pack(arrays)) + b"".join(strings))


def _packed_column(column: Column, data_type: DataType) -> tuple[int, list[Integers], list[bytes]]:
    """Return the digits by which a column is scaled, its three arrays, and its strings."""
    values = column.values if column.valid is None else column.values[column.valid]
    kinds = np.full(len(values), _PLAIN)
    digits, scaled, strings = 0, np.empty(0, np.int64), []
    if data_type is DataType.TEXT:
        strings = values.tolist()
        plain = np.fromiter(map(len, values), np.int64, len(values))
    elif data_type in DECIMALS and len(values):
        values = native(values, data_type)
        digits = decimals.estimate_digits(values).digits
        integers, rest = decimals.split(Column(values), digits)
        assert rest.valid is not None, "with digits, the plain values have a mask"
        kinds[~rest.valid] = _SCALED
        plain, scaled = decimals.bits_of(values[rest.valid]).astype(np.int64), integers.values[~rest.valid]
    else:
        plain = native(values, data_type).astype(np.int64)
    if column.valid is not None:
        kinds, own = np.full(len(column.valid), _NONE), kinds
        kinds[column.valid] = own
    return digits, [kinds, plain, scaled], strings


def unpack_rows(data: bytes) -> DeviceRows:
    """Decode the bytes of `pack_rows` or `pack_sparse_rows`. Raises `MalformedInput`."""
    return read_all(_read_rows, "packed rows", read_all(read_compressed, "packed rows", data))


def _read_rows(reader: PayloadReader) -> DeviceRows:
    devices = read_names(reader)
    if not devices or any(one >= other for one, other in pairwise(devices)):
        raise MalformedInput("packed rows need devices in ascending order")
    width = reader.i32()
    if width == _SPARSE:
        return _read_sparse_rows(reader, devices)
    if not 0 < width <= CELLS_MAX:
        raise MalformedInput(f"packed rows need a column, and may not have more than {CELLS_MAX} cells")
    heads = [(reader.text(), reader.ordinal(DataType, reader.u8()), reader.u8()) for _ in range(width)]
    arrays = PackedArrays(reader.blob(), 2 + _ARRAYS_OF_COLUMN * len(heads))
    ends, times = _read_times(arrays, len(devices), len(heads))
    columns: dict[ColumnKey, Column] = {}
    for number, (name, data_type, digits) in enumerate(heads):
        place = 2 + _ARRAYS_OF_COLUMN * number
        columns[name, data_type] = _read_column(reader, arrays, place, len(times), data_type, digits)
    return DeviceRows(devices, ends, times, columns)


def _read_sparse_rows(reader: PayloadReader, devices: tuple[str, ...]) -> DeviceRows:
    heads = reader.each(
        lambda: (read_names(reader), reader.ordinal(DataType, reader.u8()), reader.u8(), reader.i32()), 10
    )
    counts = [count for *_, count in heads]
    if not heads or len({data_type for _, data_type, *_ in heads}) < len(heads):
        raise MalformedInput("packed rows need a column, and may list each type only once")
    if min(counts) < 1 or sum(counts) > CELLS_MAX:
        raise MalformedInput(f"packed rows have a type without points, or more than {CELLS_MAX} points")
    arrays = PackedArrays(reader.blob(), 2 + _ARRAYS_OF_TYPE * len(heads))
    ends, times = _read_times(arrays, len(devices), 1)
    cells: dict[DataType, Cells] = {}
    for number, (names, data_type, digits, count) in enumerate(heads):
        place = 2 + _ARRAYS_OF_TYPE * number
        columns, rows = arrays.unpack(place, count).astype(np.int32), arrays.unpack(place + 1, count)
        column = _read_column(reader, arrays, place + 2, count, data_type, digits)
        cells[data_type] = Cells(names, rows, columns, column.values).where(rows.argsort(kind="stable"))
        if column.valid is not None or not cells[data_type].are_valid(len(times)):
            raise MalformedInput("packed rows have points that are empty, out of order, or outside of the rows")
    return DeviceRows(devices, ends, times, SparseColumns(len(times), cells))


def _read_times(arrays: PackedArrays, device_count: int, width: int) -> tuple[Ends, Integers]:
    """Return the end of each device's rows, and the timestamps. A row counts as `width` cells."""
    if device_count * width > CELLS_MAX:
        raise MalformedInput(f"packed rows have more than {CELLS_MAX} cells")
    counts = arrays.unpack(0, device_count)
    if not 0 < counts.min() <= counts.max() <= CELLS_MAX or int(counts.sum()) * width > CELLS_MAX:
        raise MalformedInput(f"packed rows have a device without rows, or more than {CELLS_MAX} cells")
    return np.cumsum(counts, dtype=ENDS), arrays.unpack(1, int(counts.sum()))


def _read_column(
    reader: PayloadReader, arrays: PackedArrays, place: int, count: int, data_type: DataType, digits: int
) -> Column:
    """Decode a column of `count` cells, whose three arrays begin at `place`."""
    kinds = arrays.unpack(place, count)
    is_plain, is_scaled, values = kinds == _PLAIN, kinds == _SCALED, blank(count, data_type)
    values[is_plain] = _plain_values(arrays.unpack(place + 1, int(is_plain.sum())), data_type, reader)
    if is_scaled.any():
        if data_type not in DECIMALS or digits > decimals.DIGITS_MAX:
            raise MalformedInput(f"packed rows: {data_type.name} cannot have values with {digits} digits")
        scaled = arrays.unpack(place + 2, int(is_scaled.sum()))
        values[is_scaled] = decimals.unscale(scaled, digits, NATIVE[data_type])
    valid = is_plain | is_scaled
    return Column(values, None if valid.all() else valid)


def _plain_values(numbers: Integers, data_type: DataType, reader: PayloadReader) -> Values:
    if data_type is DataType.TEXT:
        return object_array([reader.take(length) for length in numbers.tolist()])
    dtype = NATIVE[data_type]
    return numbers.astype(f"i{dtype.itemsize}").view(dtype) if data_type in DECIMALS else numbers.astype(dtype)
