"""The layout of a log segment: a header, then batches. Each batch is the data of one write.

A batch header contains its position and continues the checksum chain, so that old data is never read as new data. Old
data follows the last batch if the segment overwrites the file of an older one.

The header also says up to where the segment was durable. So each batch is a durable mark for those that were synced
before it. In the newest segment, damage after the marked batches is a torn tail, as a crash leaves it. Other damage is
corruption. A batch without records is only a mark.
"""

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

from zlib_ng.zlib_ng import crc32

from iotdb_cluster.errors import Corruption
from iotdb_cluster.types.formats import release_too_old
from iotdb_cluster.types.helpers.frozen import value

FORMAT_VERSION = 1
_SEGMENT_MAGIC = b"CLUSTLOG"
_BATCH_MAGIC = b"\xf5BAT"
_SEGMENT = struct.Struct(">8sIQQIQI")
_BATCH = struct.Struct(">4sQQQQQIII")
SEGMENT_HEADER_BYTES = _SEGMENT.size
BATCH_HEADER_BYTES = _BATCH.size
_SUFFIX = ".log"
_CHECKED_AT_ONCE = 5 * 1024
"""The most bytes to checksum in one call. Above this size, `crc32` releases the interpreter lock."""
NO_BATCH = "no undamaged batch begins here"


def segment_name(sequence: int) -> str:
    """The file name of a segment. Names sort like numbers."""
    return f"{sequence:016d}{_SUFFIX}"


def sequence_of(name: str) -> int | None:
    """The number of a segment by its file name, or None for other files."""
    digits = name.removesuffix(_SUFFIX)
    if digits.isascii() and digits.isdigit() and segment_name(int(digits)) == name:
        return int(digits)
    return None


@value
class SegmentEnd:
    """The length of a segment file, and the checksum of the last header in it.

    The next batch or segment repeats that checksum, which forms a chain.
    """

    length: int = 0
    chain: int = 0


@dataclass(frozen=True)
class SegmentHeader:
    """The header at the beginning of a log segment.

    `previous` is the durable end of the segment before it. `needed_from` is the number of the oldest segment that a
    restart must read.
    """

    sequence: int
    previous: SegmentEnd
    needed_from: int

    def encode(self) -> bytes:
        """The header's bytes. The last four are the checksum of the others."""
        fields = _SEGMENT.pack(
            _SEGMENT_MAGIC,
            FORMAT_VERSION,
            self.sequence,
            self.previous.length,
            self.previous.chain,
            self.needed_from,
            0,
        )[:-4]
        return fields + crc32(fields).to_bytes(4, "big")

    @cached_property
    def checksum(self) -> int:
        """The first link of this segment's checksum chain. Cached because every batch needs it."""
        return int.from_bytes(self.encode()[-4:], "big")


@dataclass(frozen=True, slots=True)
class Batch:
    """The place of a batch (the records of one write) in a segment. Its records are `data[start:end]`.

    They may be damaged or cut off if only the batch's header was checked, as `_read_batch_header` does.
    """

    position: int
    start: int
    end: int
    durable_to: int
    needed_from: int
    checksum: int


@dataclass(frozen=True, slots=True)
class SegmentScan:
    """The undamaged batches at the beginning of a segment.

    `torn` is set if any bytes follow them. These may be damage, but also zeros or the old data of a reused file.
    """

    header: SegmentHeader
    batches: tuple[Batch, ...]
    end: SegmentEnd
    torn: str | None

    @property
    def needed_from(self) -> int:
        """The oldest segment that was still needed when the last batch was written."""
        return self.batches[-1].needed_from if self.batches else self.header.needed_from


def batch_room() -> bytes:
    """Return zero bytes that reserve the space for a batch's header, which `finish_batch` fills in."""
    return bytes(BATCH_HEADER_BYTES)


def finish_batch(data: bytearray, header: SegmentHeader, end: SegmentEnd, *, durable_to: int, needed_from: int) -> int:
    """Fill in the header of the batch in `data`, which will be written at `end`. Return its checksum."""
    body_checksum = _checksum_in_turn(memoryview(data)[BATCH_HEADER_BYTES:])
    _BATCH.pack_into(
        data,
        0,
        _BATCH_MAGIC,
        header.sequence,
        end.length,
        len(data) - BATCH_HEADER_BYTES,
        durable_to,
        needed_from,
        end.chain,
        body_checksum,
        0,
    )
    checksum = crc32(memoryview(data)[: BATCH_HEADER_BYTES - 4], header.checksum)
    data[BATCH_HEADER_BYTES - 4 : BATCH_HEADER_BYTES] = checksum.to_bytes(4, "big")
    return checksum


def _checksum_in_turn(data: memoryview) -> int:
    """Compute a CRC-32 without releasing the interpreter lock.

    Getting the lock back would take longer than the checksum, and all writes of the node wait for this thread.
    """
    checksum = 0
    for start in range(0, len(data), _CHECKED_AT_ONCE):
        checksum = crc32(data[start : start + _CHECKED_AT_ONCE], checksum)
    return checksum


def read_segment(path: str, data: bytes, sequence: int) -> SegmentScan:
    """Find the undamaged batches at the beginning of a segment file.

    Raise `Corruption` if the segment's header is damaged, or if the header of a later batch proves that damaged data
    had been synced. Other damage may be a write that a crash has interrupted. It is reported as `torn`, and the caller
    decides.
    """
    header = _read_header(path, data, sequence)
    batches: list[Batch] = []
    end = SegmentEnd(SEGMENT_HEADER_BYTES, header.checksum)
    torn: str | None = None
    while end.length < len(data):
        found = _read_batch(data, header, end)
        if isinstance(found, str):
            torn = found
            break
        batches.append(found)
        end = SegmentEnd(found.end, found.checksum)
    if torn is not None:
        for mark in _later_marks(data, header, end.length + 1):
            if mark.durable_to > end.length:
                raise Corruption(path, end.length, f"{torn}, before a durable mark at {mark.position}")
    return SegmentScan(header, tuple(batches), end, torn)


def intact_batches(data: bytes, sequence: int) -> Iterator[Batch]:
    """Yield, for a rescue, each batch that names this segment and its own position, and has intact records.

    The checksum of a batch's header is not compared, because it depends on the segment's header, which may be lost.
    """
    position = 0
    while 0 <= (position := data.find(_BATCH_MAGIC, position)) <= len(data) - BATCH_HEADER_BYTES:
        _, *place, length, durable_to, needed_from, _, body_checksum, checksum = _BATCH.unpack_from(data, position)
        start = position + BATCH_HEADER_BYTES
        end = start + length
        if place == [sequence, position] and end <= len(data) and crc32(memoryview(data)[start:end]) == body_checksum:
            yield Batch(position, start, end, durable_to, needed_from, checksum)
            position = end
        else:
            position += 1


def _read_header(path: str, data: bytes, sequence: int) -> SegmentHeader:
    if len(data) < SEGMENT_HEADER_BYTES:
        raise Corruption(path, len(data), "the segment's header is cut off")
    magic, version, found, length, chain, needed_from, checksum = _SEGMENT.unpack_from(data)
    if magic != _SEGMENT_MAGIC or checksum != crc32(data[: SEGMENT_HEADER_BYTES - 4]):
        raise Corruption(path, 0, "the segment's header is damaged")
    if version != FORMAT_VERSION:
        raise release_too_old(f"{path} has version {version}")
    if found != sequence:
        raise Corruption(path, 0, f"this is segment {found}, but its name says {sequence}")
    return SegmentHeader(sequence, SegmentEnd(length, chain), needed_from)


def _read_batch(data: bytes, header: SegmentHeader, end: SegmentEnd) -> Batch | str:
    """The batch at `end`, or a description of its damage."""
    batch = _read_batch_header(data, header, end.length)
    if batch is None:
        return NO_BATCH
    _, _, _, _, _, _, chain, body_checksum, _ = _BATCH.unpack_from(data, batch.position)
    if chain != end.chain:
        return "a batch does not continue the one before it"
    if batch.end > len(data):
        return "a batch is cut off"
    if crc32(memoryview(data)[batch.start : batch.end]) != body_checksum:
        return "the checksum of a batch is wrong"
    return batch


def _read_batch_header(data: bytes, header: SegmentHeader, position: int) -> Batch | None:
    """The batch at `position`, if its header was written for this segment and position."""
    start = position + BATCH_HEADER_BYTES
    if start > len(data):
        return None
    magic, sequence, own_position, length, durable_to, needed_from, _, _, checksum = _BATCH.unpack_from(data, position)
    if (magic, sequence, own_position) != (_BATCH_MAGIC, header.sequence, position):
        return None
    if checksum != crc32(memoryview(data)[position : start - 4], header.checksum):
        return None
    return Batch(position, start, start + length, durable_to, needed_from, checksum)


def _later_marks(data: bytes, header: SegmentHeader, position: int) -> Iterator[Batch]:
    """Undamaged batch headers from `position` on, found by their magic number."""
    while (position := data.find(_BATCH_MAGIC, position)) >= 0:
        mark = _read_batch_header(data, header, position)
        if mark is not None:
            yield mark
        position += 1
