"""Rows in as few bytes as possible, for a slow link (docs/internals/wire/payloads.md, "Pipes").

Numbers are packed as in data files: decimals as integers, and each array as the differences between its neighbours.
"""

from collections.abc import Sequence
from itertools import pairwise

import numpy as np
import pyarrow as pa
from zlib_ng.zlib_ng import crc32

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i32, read_all, text
from iotdb_cluster.storage.columns.blocks import ENDS, ColumnKey, DeviceRows
from iotdb_cluster.storage.columns.frames import Column
from iotdb_cluster.storage.columns.values import DECIMALS, NATIVE, Values, blank, native, object_array
from iotdb_cluster.storage.timeseries.parquet import decimals
from iotdb_cluster.storage.timeseries.parquet.decimals import Integers
from iotdb_cluster.storage.timeseries.parquet.packed_arrays import PackedArrays, pack
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.schema import DataType

CELLS_MAX = 1 << 20
"""The maximum of rows times columns. A few bytes can stand for any number of them, so the reader checks this first."""
UNPACKED_MAX_BYTES = 64 * MIB
NAMES_MAX = 4_000_000

_CODEC = "zstd"
_NONE, _PLAIN, _SCALED = range(3)
"""The states of a cell: no value, a plain value, or a decimal that is scaled to an integer.

Each column has three arrays: these states, its plain values, and its scaled ones.
"""
_ARRAYS_OF_COLUMN = 3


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


def pack_rows(rows: DeviceRows) -> bytes:
    arrays, heads, strings = [rows.counts.astype(np.int64), rows.times.astype(np.int64)], [], []
    for (name, data_type), column in rows.columns.items():
        values = column.values if column.valid is None else column.values[column.valid]
        kinds = np.full(len(values), _PLAIN)
        digits, scaled = 0, np.empty(0, np.int64)
        if data_type is DataType.TEXT:
            strings += values.tolist()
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
            kinds, own = np.full(len(rows), _NONE), kinds
            kinds[column.valid] = own
        heads.append(text(name) + bytes((data_type, digits)))
        arrays += (kinds, plain, scaled)
    # The arrays are compressed already, but their heads are not. These outweigh the values of a small request.
    return compressed(encode_names(rows.devices) + each(heads, bytes) + blob(pack(arrays)) + b"".join(strings))


def unpack_rows(data: bytes) -> DeviceRows:
    """Decode the bytes of `pack_rows`. Raises `MalformedInput`."""
    return read_all(_read_rows, "packed rows", read_all(read_compressed, "packed rows", data))


def _read_rows(reader: PayloadReader) -> DeviceRows:
    devices = read_names(reader)
    heads = reader.each(lambda: (reader.text(), reader.ordinal(DataType, reader.u8()), reader.u8()), 6)
    if not (devices and heads) or any(one >= other for one, other in pairwise(devices)):
        raise MalformedInput("packed rows need a column, and devices in ascending order")
    if len(devices) * len(heads) > CELLS_MAX:
        raise MalformedInput(f"packed rows have more than {CELLS_MAX} cells")
    arrays = PackedArrays(reader.blob(), 2 + _ARRAYS_OF_COLUMN * len(heads))
    counts = arrays.unpack(0, len(devices))
    if not 0 < counts.min() <= counts.max() <= CELLS_MAX or int(counts.sum()) * len(heads) > CELLS_MAX:
        raise MalformedInput(f"packed rows have a device without rows, or more than {CELLS_MAX} cells")
    times = arrays.unpack(1, int(counts.sum()))
    columns: dict[ColumnKey, Column] = {}
    for number, (name, data_type, digits) in enumerate(heads):
        place = 2 + _ARRAYS_OF_COLUMN * number
        kinds = arrays.unpack(place, len(times))
        is_plain, is_scaled, values = kinds == _PLAIN, kinds == _SCALED, blank(len(times), data_type)
        values[is_plain] = _plain_values(arrays.unpack(place + 1, int(is_plain.sum())), data_type, reader)
        if is_scaled.any():
            if data_type not in DECIMALS or digits > decimals.DIGITS_MAX:
                raise MalformedInput(f"packed rows: {name} cannot have values with {digits} digits")
            scaled = arrays.unpack(place + 2, int(is_scaled.sum()))
            values[is_scaled] = decimals.unscale(scaled, digits, NATIVE[data_type])
        valid = is_plain | is_scaled
        columns[name, data_type] = Column(values, None if valid.all() else valid)
    return DeviceRows(devices, np.cumsum(counts, dtype=ENDS), times, columns)


def _plain_values(numbers: Integers, data_type: DataType, reader: PayloadReader) -> Values:
    if data_type is DataType.TEXT:
        return object_array([reader.take(length) for length in numbers.tolist()])
    dtype = NATIVE[data_type]
    return numbers.astype(f"i{dtype.itemsize}").view(dtype) if data_type in DECIMALS else numbers.astype(dtype)
