"""Decodes the tablets that the official Java client encodes and compresses since 2.0.6.

A tablet has rows of one device, by column. Its timestamps and its values are compressed separately. The values hold
each column in its encoding, then the bitmaps of empty cells. The result is the plain form that all other clients send.
The encodings are those of Apache TsFile.
"""

import struct
import zlib
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.columns.tablets import Tablet, split_columns
from iotdb_cluster.errors import MalformedInput, Unsupported
from iotdb_cluster.server.requests.ingest.records import TYPES
from iotdb_cluster.types.block import Packed
from iotdb_cluster.types.schema import WIDTH_BYTES, Compression, DataType, Encoding
from iotdb_cluster.types.write_limits import check_field_count

GORILLA = 8
"""The number that current clients use for the GORILLA encoding. In the 2020 interface, it is 6."""

Bits = NDArray[np.uint64]

_ADVICE = "keep the defaults of the session, or build it with enableIoTDBRpcCompression(false)"
_ARROW_CODECS = {Compression.SNAPPY: "snappy", Compression.LZ4: "lz4_raw", Compression.ZSTD: "zstd"}
_LZMA_MEMORY_BYTES = 80 * 1024 * 1024
"""The memory limit for LZMA decompression, which is enough for the largest preset."""
_DELTA_HEADS = {4: struct.Struct(">IIII"), 8: struct.Struct(">IIQQ")}
_STEP_ROWS = 65_536
"""The number of values of a column that are decoded at a time. Decoding needs about a hundred bytes for each."""


class _Run(NamedTuple):
    """A run of consecutive bit-packed numbers of the same width. If `bits` is 0, they all equal `base`."""

    length: int
    first_bit: int
    bits: int
    base: int
    """The offset that is added to each number of the run."""
    is_absolute: bool = False
    """True if the number is a value rather than a difference. Only TS_2DIFF uses this."""


def plain_size(tablet: Tablet, compression: int) -> int:
    """Estimate a tablet's size in bytes after decoding, from its row count and its stated uncompressed size."""
    decompressed = 0 if compression == Compression.UNCOMPRESSED else int.from_bytes(tablet.values[-4:])
    return max(decompressed, 8 * tablet.rows * (1 + len(tablet.types)))


def plain_tablet(tablet: Tablet, encodings: Sequence[int], compression: int, max_bytes: int) -> Tablet:
    """Decompress and decode a tablet into its plain form. The first of the `encodings` is that of the timestamps.

    Raises `RequestError` for invalid data, and if the decoded timestamps or values would exceed `max_bytes`.
    """
    rows, types = tablet.rows, tablet.types
    check_field_count(len(types))
    if rows <= 0 or len(encodings) != len(types) + 1 or not TYPES.keys() >= set(types):
        raise MalformedInput(f"{tablet.device}: {rows} rows of the types {types} with the encodings {encodings}")
    stored = [TYPES[each][0] for each in types]
    if rows * (8 + sum([WIDTH_BYTES.get(each, 4) for each in stored])) > max_bytes:
        raise MalformedInput(f"{tablet.device}: {rows} rows take more than {max_bytes} bytes: send fewer rows at once")
    try:
        times = _Columns(_decompressed(tablet.times, compression, max_bytes), rows)
        values = _Columns(_decompressed(tablet.values, compression, max_bytes), rows)
        return tablet._replace(
            times=b"".join([times.read(DataType.INT64, encodings[0]), times.rest()]),
            values=b"".join([*map(values.read, stored, encodings[1:], strict=False), values.rest()]),
        )
    except (IndexError, ValueError, OSError, struct.error, zlib.error) as error:
        raise MalformedInput(f"{tablet.device}: the encoded tablet is damaged or cut off ({error})") from None


def _decompressed(data: bytes, compression: int, max_bytes: int) -> bytes:
    """Decompress the timestamps or the values of a tablet. Compressed data ends with its plain size, in 4 bytes."""
    if compression == Compression.UNCOMPRESSED:
        return data
    data, size = data[:-4], int.from_bytes(data[-4:])
    if not 0 < size <= max_bytes:
        raise MalformedInput(f"a compressed tablet of {size} bytes, at most {max_bytes} are allowed: send fewer rows")
    if compression == Compression.GZIP:
        plain = zlib.decompressobj(31).decompress(data, size + 1)
    elif compression == Compression.LZMA2:
        plain = _xz_decompressed(data, size + 1)
    elif compression in _ARROW_CODECS:
        codec = pa.Codec(_ARROW_CODECS[Compression(compression)])
        # Arrow does not say how much of the buffer it has filled. It has filled all if a smaller one is refused.
        try:
            plain = codec.decompress(data, size - 1, asbytes=True)
        except OSError, pa.ArrowInvalid:
            plain = codec.decompress(data, size, asbytes=True)
    else:
        raise Unsupported(f"tablets with the compressor {compression} are not supported: {_ADVICE}")
    if len(plain) != size:
        raise ValueError(f"it does not decompress to {size} bytes")
    return plain


def _xz_decompressed(data: bytes, max_bytes: int) -> bytes:
    try:
        import lzma  # A Python that was compiled by hand often lacks this module, and a node must still start.
    except ImportError:
        raise Unsupported(f"the Python of this node lacks the module lzma for such tablets: {_ADVICE}") from None
    try:
        return lzma.LZMADecompressor(lzma.FORMAT_XZ, _LZMA_MEMORY_BYTES).decompress(data, max_bytes)
    except lzma.LZMAError as error:
        raise ValueError(error) from error


class _Columns:
    """Reads encoded columns one after the other. Reading beyond the end raises an error."""

    def __init__(self, data: bytes, rows: int) -> None:
        self._data, self._rows, self._at = data, rows, 0
        self._bytes = np.frombuffer(data + bytes(9), np.uint8)
        self._words = np.ndarray((len(data) + 1,), ">u8", self._bytes, 0, (1,))
        """A view of the data that gives the big-endian 64-bit word at each byte offset."""

    def read(self, data_type: DataType, encoding: int) -> Packed:
        """Decode the next column, and return it in plain form."""
        width = WIDTH_BYTES.get(data_type, 0)
        is_integer = data_type in (DataType.INT32, DataType.INT64)
        if encoding == Encoding.PLAIN:
            (plain,), self._at = split_columns(self._data, self._at, ["in PLAIN"], [data_type], self._rows)
        elif encoding == Encoding.TS_2DIFF and is_integer:
            plain = self._joined(self._differences(width), width)
        elif encoding == Encoding.RLE and (is_integer or data_type is DataType.BOOLEAN):
            plain = self._joined(map(self._unpacked, self._steps(self._repeats(width))), width)
        elif encoding == GORILLA and width >= 4:
            plain = self._joined([self._gorilla(8 * width)], width)
        else:
            name = next((each.name for each in Encoding if each == encoding), encoding)
            raise Unsupported(f"tablets with {data_type.name} in the encoding {name} are not supported: {_ADVICE}")
        if self._at > len(self._data):
            raise ValueError(f"a column of {data_type.name} ends early")
        return plain

    def rest(self) -> bytes:
        return self._data[self._at :]

    def _joined(self, steps: Iterable[Bits], width: int) -> Packed:
        plain, done = np.empty(self._rows, f">u{width}"), 0
        for numbers in steps:
            plain[done : done + len(numbers)] = numbers
            done += len(numbers)
        return plain.view(np.uint8).data

    def _differences(self, width: int) -> Iterator[Bits]:
        """Decode a TS_2DIFF column, and yield its values in chunks.

        Each value is the last absolute value plus the differences since then.
        """
        previous = np.zeros(1, np.uint64)
        for runs in self._steps(self._blocks(width)):
            numbers = self._unpacked(runs)
            sums = np.cumsum(numbers, dtype=np.uint64)
            lengths = np.array([run.length for run in runs], np.intp)
            restarts = (np.cumsum(lengths) - lengths)[[run.is_absolute for run in runs]]
            offsets = np.concatenate([previous, numbers[restarts] - sums[restarts]])
            sums += np.repeat(offsets, np.diff(restarts, prepend=0, append=len(sums)))
            previous = sums[-1:]
            yield sums

    def _blocks(self, width: int) -> Iterator[_Run]:
        """Yield a TS_2DIFF column as runs of numbers, two for each block: its first value, and its differences.

        Each block has a first value, the smallest difference, and then each difference minus the smallest, bit-packed.
        """
        head, done = _DELTA_HEADS[width], 0
        while done < self._rows:
            count, bits, least, first = head.unpack_from(self._data, self._at)
            self._at += head.size
            yield _Run(1, 0, 0, first, is_absolute=True)
            yield _Run(count, 8 * self._at, bits, least)
            self._at += (count * bits + 7) // 8
            done += count + 1

    def _repeats(self, width: int) -> Iterator[_Run]:
        """Yield the runs of an RLE column. A run is one value with its count, or bit-packed groups of eight values."""
        end = self._varint() + self._at
        bits = self._data[self._at]
        self._at += 1
        while self._at < end:
            count, is_packed = divmod(self._varint(), 2)
            at = self._at
            if is_packed:
                run = _Run(max(0, 8 * (count - 1)) + self._data[at], 8 * (at + 1), bits, 0)
                self._at += 1 + count * bits
            else:
                self._at += min(8, (bits + 7) // 8)
                # TsFile writes a repeated INT64 big-endian, and all others little-endian.
                run = _Run(count, 0, 0, int.from_bytes(self._data[at : self._at], "big" if width == 8 else "little"))
            if not run.length:
                raise ValueError("a run has no values")
            yield run

    def _steps(self, runs: Iterable[_Run]) -> Iterator[list[_Run]]:
        """Regroup a column's runs of bit-packed numbers into chunks of at most `_STEP_ROWS` values, to save memory."""
        step: list[_Run] = []
        room, missing = _STEP_ROWS, self._rows
        for run in runs:
            missing -= run.length
            if missing < 0 or run.bits > 64:
                raise ValueError(f"a column has more than {self._rows} values, or one of more than 64 bits")
            rest = run
            while rest.length > room:
                if room:
                    step.append(rest._replace(length=room))
                    rest = rest._replace(length=rest.length - room, first_bit=rest.first_bit + room * rest.bits)
                yield step
                step, room = [], _STEP_ROWS
            step.append(rest)
            room -= rest.length
        if missing:
            raise ValueError(f"a column has fewer than {self._rows} values")
        yield step

    def _varint(self) -> int:
        number = 0
        for shift in range(0, 35, 7):
            byte = self._data[self._at]
            self._at += 1
            number |= (byte & 127) << shift
            if byte < 128:
                return number
        raise ValueError("a number has more than five bytes")

    def _unpacked(self, runs: Sequence[_Run]) -> Bits:
        table = np.array([run[:4] for run in runs], np.uint64)
        counts = table[:, 0].astype(np.intp)
        _, starts, bits, bases = np.repeat(table, counts, axis=0).T
        places = (np.arange(len(starts)) - np.repeat(np.cumsum(counts) - counts, counts)).astype(np.uint64)
        numbers: Bits = self._numbers(starts + places * bits, bits) + bases
        return numbers

    def _numbers(self, starts: Bits, bits: Bits) -> Bits:
        """Extract unsigned numbers from the data, given the bit offset and the bit width of each."""
        at, skipped = (starts >> np.uint64(3)).astype(np.intp), starts & np.uint64(7)
        words = self._words[at] << skipped | self._bytes[at + 8] >> (np.uint64(8) - skipped)
        numbers: Bits = words >> (np.uint64(64) - bits)
        return numbers

    def _gorilla(self, size: int) -> Bits:
        """Decode a GORILLA column of values with `size` bits.

        Each value after the first is stored as its XOR with the one before, without leading and trailing zeros.

        The first bits of a value say how it is stored. 0 means that it equals the one before. 10 means that its XOR has
        as many leading and trailing zeros as the last one. 11 means that new counts of bits follow. One extra value
        marks the end of the column. Only the search for the start of each value is a Python loop.
        """
        data, count_bits = self._data, size.bit_length() - 1
        found = np.zeros(self._rows + 1, np.uint64)
        found[0] = int.from_bytes(data[self._at : self._at + size // 8])
        position, width, trailing = 8 * self._at + size, 0, 0
        for low in range(1, len(found), _STEP_ROWS):
            high, base = min(low + _STEP_ROWS, len(found)), position // 8
            bits = np.unpackbits(self._bytes[base : min(base + 10 * (high - low) + 1, len(data))]).tobytes()
            at, rows, starts = position % 8, list[int](), list[int]()
            windows = [(0, width, trailing)]
            for row in range(low, high):
                if not bits[at]:
                    at += 1
                    continue
                if bits[at + 1]:
                    byte = base + at // 8
                    counts = int.from_bytes(data[byte : byte + 3].ljust(3)) >> (22 - at % 8 - 2 * count_bits)
                    width = counts % size + 1
                    trailing = size - width - (counts >> count_bits) % size
                    if trailing < 0:
                        raise ValueError(f"a value has more than {size} bits")
                    windows.append((len(rows), width, trailing))
                    at += 2 * count_bits
                rows.append(row)
                starts.append(at)
                at += 2 + width
            position = 8 * base + at
            table = np.array(windows, np.uint64)
            _, widths, shifts = np.repeat(table, np.diff([each[0] for each in windows] + [len(rows)]), axis=0).T
            found[rows] = self._numbers(np.array(starts, np.uint64) + np.uint64(8 * base + 2), widths) << shifts
        self._at = position // 8 + 1
        return np.bitwise_xor.accumulate(found, out=found)[:-1]
