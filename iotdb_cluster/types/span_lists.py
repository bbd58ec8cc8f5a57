"""Long lists of time ranges, as a DELETE with a condition on values leaves them, and the series that they concern."""

import struct
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from hashlib import blake2b
from itertools import accumulate, chain, pairwise
from operator import ge, gt
from typing import NamedTuple

from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

_SPAN_BYTES = 16
_PART_RANGES = 20_000
"""The most time ranges of a device in one log entry or call. Applying them takes a few hundredths of a second."""
_PART_BYTES = 400_000
"""The size at which a log entry or call is full. It stays below the least `frame_max_mb` with one more device."""
_CACHED_LISTS = 8
"""The number of lists whose digests and parts are cached. The series that share a list ask one after the other."""


@dataclass(frozen=True, slots=True)
class SpanList:
    """Ascending time ranges that do not overlap. Each includes its first and its last time.

    The ranges are packed, so a list of 100,000 is cheap to keep, to hash and to search. Thousands of series may share
    one list. So code that runs for each series must neither copy the list nor go through it.
    """

    packed: bytes = b""
    """The first and the last time of each range, as 64-bit integers in this machine's byte order."""

    @classmethod
    def of(cls, spans: Iterable[tuple[int, int]]) -> SpanList:
        return cls(array("q", chain.from_iterable(spans)).tobytes())

    @classmethod
    def of_bounds(cls, bounds: Sequence[int]) -> SpanList:
        """Pack the first and last times of ranges from an untrusted source. Raise `ValueError` if they are invalid."""
        firsts, lasts = bounds[::2], bounds[1::2]
        if (
            len(bounds) % 2
            or any(map(gt, firsts, lasts, strict=False))
            or any(map(ge, lasts, firsts[1:], strict=False))
        ):
            raise ValueError("the time ranges of a deletion must ascend, and must not overlap")
        if bounds and (bounds[0] < LEAST_TIME or bounds[-1] > GREATEST_TIME):
            raise ValueError("a time range of a deletion exceeds 64 bits")
        return cls(array("q", bounds).tobytes())

    @classmethod
    def of_steps(cls, steps: Iterable[int]) -> SpanList:
        """Decode the result of `steps`. Raise `ValueError` unless the numbers describe a valid list."""
        return cls.of_bounds(list(accumulate(steps)))

    @classmethod
    def of_big_endian(cls, data: bytes) -> SpanList:
        """Decode the result of `big_endian`. Raise `ValueError` unless the bytes describe a valid list."""
        if len(data) % _SPAN_BYTES:
            raise ValueError("a time range of a deletion is incomplete")
        return cls.of_bounds(struct.unpack(f">{len(data) // 8}q", data))

    def big_endian(self) -> bytes:
        """Return the form in log entries and calls: the first and the last time of each range, each as an i64."""
        return struct.pack(f">{2 * len(self)}q", *self.bounds)

    def steps(self) -> list[int]:
        """Return the stored form: the first time, and then the distance of each bound from the one before it."""
        return [later - earlier for earlier, later in pairwise([0, *self.bounds])]

    @property
    def bounds(self) -> Sequence[int]:
        """The first and the last time of each range."""
        return memoryview(self.packed).cast("q")

    @property
    def digest(self) -> bytes:
        """Sixteen bytes that stand for the ranges in keys and checksums."""
        return _digest_of(self.packed)

    def __len__(self) -> int:
        return len(self.packed) // _SPAN_BYTES

    def __iter__(self) -> Iterator[tuple[int, int]]:
        return zip(self.bounds[::2], self.bounds[1::2], strict=True)

    def meets(self, first: int, last: int) -> bool:
        """Tell whether one of the ranges has a time from `first` to `last`."""
        low, high = self.places(first, last)
        return low < high

    def covers(self, first: int, last: int) -> bool:
        """Tell whether a single one of the ranges has all times from `first` to `last`."""
        bounds = self.bounds
        at = 2 * bisect_left(bounds[1::2], last)
        return at < len(bounds) and bounds[at] <= first

    def extent(self, first: int, last: int) -> tuple[int, int] | None:
        """Return the least and the greatest time from `first` to `last` that lies in a range, or None if none does."""
        low, high = self.places(first, last)
        bounds = self.bounds
        return (max(first, bounds[2 * low]), min(last, bounds[2 * high - 1])) if low < high else None

    def within(self, first: int, last: int) -> SpanList:
        """Return the parts of the ranges that lie from `first` to `last`. Repeated calls share their result."""
        bounds = self.bounds
        return self if not bounds or (first <= bounds[0] and bounds[-1] <= last) else _clipped(self, first, last)

    def places(self, first: int, last: int) -> tuple[int, int]:
        """Return the position of the first range that overlaps these times, and the position after the last one."""
        if first > last:
            return 0, 0
        bounds = self.bounds
        return bisect_left(bounds[1::2], first), bisect_right(bounds[::2], last)


@lru_cache(_CACHED_LISTS)
def _digest_of(packed: bytes) -> bytes:
    return blake2b(packed, digest_size=16).digest()


@lru_cache(_CACHED_LISTS)
def _clipped(spans: SpanList, first: int, last: int) -> SpanList:
    low, high = spans.places(first, last)
    if low >= high:
        return SpanList()
    bounds = array("q", spans.packed[low * _SPAN_BYTES : high * _SPAN_BYTES])
    bounds[0], bounds[-1] = max(bounds[0], first), min(bounds[-1], last)
    return SpanList(bounds.tobytes())


EVERY_TIME = SpanList.of([(LEAST_TIME, GREATEST_TIME)])


class DeletedTimes(NamedTuple):
    """The time ranges in which some series of one device lose their points. There is at least one range."""

    device: str
    measurements: tuple[str, ...]
    spans: SpanList


def parts_of(deleted: Iterable[DeletedTimes]) -> Iterator[tuple[DeletedTimes, ...]]:
    """Divide deletions into parts for one log entry or call each. A very long list lies in several parts."""
    part: list[DeletedTimes] = []
    size = 0
    for each in deleted:
        for start in range(0, len(each.spans), _PART_RANGES):
            spans = SpanList(each.spans.packed[start * _SPAN_BYTES : (start + _PART_RANGES) * _SPAN_BYTES])
            part.append(each._replace(spans=spans))
            size += len(spans.packed) + len(each.device) + sum(map(len, each.measurements))
            if len(spans) == _PART_RANGES or size >= _PART_BYTES:
                yield tuple(part)
                part, size = [], 0
    if part:
        yield tuple(part)
