"""Packs arrays of 64-bit integers into a block with a checksum. Each array can be unpacked without the others.

A block has the CRC-32 of its rest, then its arrays. An array has a head, then the differences between its neighbours,
less the least difference, compressed by zstd. The lowest bytes of all differences come first, then the next bytes, up
to the width of the largest. An array with equal differences is only a head. Arithmetic wraps, so any integers fit.
"""

import struct
from collections.abc import Iterable
from typing import NamedTuple

import numpy as np
import pyarrow as pa
from zlib_ng.zlib_ng import crc32

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.parquet.decimals import Integers

_CHECKSUM = struct.Struct("<I")
_HEAD = struct.Struct("<qqBI")
"""The first number, the least difference, the width of a difference, and the size of the compressed bytes."""
_NUMBER = np.dtype("<i8")
_CODEC = "zstd"


class _Packed(NamedTuple):
    first: int
    least: int
    width: int
    compressed: memoryview


def pack(arrays: Iterable[Integers]) -> bytes:
    """Pack these arrays into one block of bytes with a checksum. The block does not store their lengths."""
    body = b"".join(map(_pack_array, arrays))
    return _CHECKSUM.pack(crc32(body)) + body


def _pack_array(numbers: Integers) -> bytes:
    if len(numbers) < 2:
        return _HEAD.pack(numbers[0] if len(numbers) else 0, 0, 0, 0)
    differences = numbers[1:] - numbers[:-1]
    least = int(differences.min())
    width = ((int(differences.max()) - least).bit_length() + 7) // 8
    planes = (differences - least).astype(_NUMBER, copy=False).view(np.uint8).reshape(-1, _NUMBER.itemsize).T[:width]
    compressed: bytes = pa.compress(planes.tobytes(), _CODEC, asbytes=True) if width else b""
    return _HEAD.pack(numbers[0], least, width, len(compressed)) + compressed


class PackedArrays:
    """A block with a known number of arrays. All methods raise `MalformedInput` if it is damaged."""

    def __init__(self, block: bytes, count: int) -> None:
        body = memoryview(block)[_CHECKSUM.size :]
        if block[: _CHECKSUM.size] != _CHECKSUM.pack(crc32(body)):
            raise MalformedInput("a block of statistics has a wrong checksum")
        self._arrays: list[_Packed] = []
        for _ in range(count):
            if len(body) < _HEAD.size:
                raise MalformedInput("a block of statistics has too few arrays")
            first, least, width, size = _HEAD.unpack_from(body)
            if width > _NUMBER.itemsize or _HEAD.size + size > len(body):
                raise MalformedInput("a block of statistics has an array with a wrong size")
            self._arrays.append(_Packed(first, least, width, body[_HEAD.size : _HEAD.size + size]))
            body = body[_HEAD.size + size :]

    def is_zero(self, position: int) -> bool:
        """True if it is known, without unpacking, that an array has only zeros."""
        first, least, width, _ = self._arrays[position]
        return not (first or least or width)

    def unpack(self, position: int, length: int) -> Integers:
        """Unpack the array at a position. The caller's `length` limits the memory, whatever the block says."""
        first, least, width, compressed = self._arrays[position]
        numbers = np.zeros(length, _NUMBER)
        if not length or self.is_zero(position):
            return numbers
        if width:
            try:
                planes = pa.decompress(compressed, width * (length - 1), _CODEC)
            except (pa.ArrowInvalid, OSError) as error:
                raise MalformedInput(f"a block of statistics cannot be decompressed: {error}") from error
            targets = numbers[1:].view(np.uint8).reshape(-1, _NUMBER.itemsize)
            for byte, plane in enumerate(np.frombuffer(planes, np.uint8).reshape(width, length - 1)):
                targets[:, byte] = plane
        numbers += least
        numbers[0] = first
        return np.cumsum(numbers, out=numbers)
