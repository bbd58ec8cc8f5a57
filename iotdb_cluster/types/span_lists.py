"""Long lists of time ranges, as a DELETE with a condition on values leaves them, and the series that they concern."""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, chain, pairwise
from operator import ge, gt
from typing import NamedTuple

from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

_SPAN_BYTES = 16


@dataclass(frozen=True, slots=True)
class SpanList:
    """Ascending time ranges that do not overlap. Each includes its first and its last time.

    The ranges are packed, so a list of 100,000 is cheap to keep, to hash and to search.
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

    def steps(self) -> list[int]:
        """Return the stored form: the first time, and then the distance of each bound from the one before it."""
        return [later - earlier for earlier, later in pairwise([0, *self.bounds])]

    @property
    def bounds(self) -> Sequence[int]:
        """The first and the last time of each range."""
        return memoryview(self.packed).cast("q")

    def __len__(self) -> int:
        return len(self.packed) // _SPAN_BYTES

    def __iter__(self) -> Iterator[tuple[int, int]]:
        return zip(self.bounds[::2], self.bounds[1::2], strict=True)

    def meets(self, first: int, last: int) -> bool:
        """Tell whether one of the ranges has a time from `first` to `last`."""
        low, high = self._places(first, last)
        return low < high

    def within(self, first: int, last: int) -> SpanList:
        """Return the parts of the ranges that lie from `first` to `last`."""
        low, high = self._places(first, last)
        if low >= high:
            return SpanList()
        bounds = array("q", self.packed[low * _SPAN_BYTES : high * _SPAN_BYTES])
        bounds[0], bounds[-1] = max(bounds[0], first), min(bounds[-1], last)
        return SpanList(bounds.tobytes())

    def _places(self, first: int, last: int) -> tuple[int, int]:
        """Return the position of the first range that overlaps these times, and the position after the last one."""
        if first > last:
            return 0, 0
        bounds = self.bounds
        return bisect_left(bounds[1::2], first), bisect_right(bounds[::2], last)


class DeletedTimes(NamedTuple):
    """The time ranges in which some series of one device lose their points. There is at least one range."""

    device: str
    measurements: tuple[str, ...]
    spans: SpanList
