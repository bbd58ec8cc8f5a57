"""How replicas recognise each other's history (docs/internals/storage.md, "Periods and their checksums").

A *period* is a set of data files of one database whose times overlap, directly or through each other. So it has all
stored points from its first time to its last. Each replica has other files and other periods. But checksums add up, so
two replicas can compare any time range that divides a period on neither of them.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Generic, Protocol, TypeVar

_MODULUS = 1 << 64


@dataclass(frozen=True, slots=True)
class Checksum:
    """The number of some points, and the sum of their hashes modulo 2^64."""

    points: int = 0
    total: int = 0

    def __add__(self, other: "Checksum") -> "Checksum":
        return Checksum(self.points + other.points, (self.total + other.total) % _MODULUS)

    def __sub__(self, other: "Checksum") -> "Checksum":
        return Checksum(self.points - other.points, (self.total - other.total) % _MODULUS)


def sum_of(checksums: Iterable[Checksum | None]) -> Checksum | None:
    """None as soon as one of them is unknown."""
    total = Checksum()
    for checksum in checksums:
        if checksum is None:
            return None
        total += checksum
    return total


@dataclass(frozen=True, slots=True)
class PeriodSummary:
    """What a replica tells others about a period. `checksum` is None if it has not read the period yet."""

    first: int
    last: int
    size: int
    """The bytes of its files."""
    checksum: Checksum | None = None
    key: bytes = field(default=b"", compare=False)
    """A digest of its files and of the deletions that affect them, or empty. Only the source of a move tells it."""


class SpanLike(Protocol):
    """Anything with a first and a last time, both included, such as a period."""

    @property
    def first(self) -> int: ...

    @property
    def last(self) -> int: ...


T = TypeVar("T")
Own = TypeVar("Own", bound=SpanLike)
Other = TypeVar("Other", bound=SpanLike)


def overlapping_sets(
    items: Iterable[T], times_of: Callable[[T], tuple[int, int]]
) -> Iterator[tuple[int, int, list[T]]]:
    """Divide items, which ascend by their first times, into as many sets as possible without a common time.

    Each set comes with its first and last time.
    """
    members: list[T] = []
    first, last = 0, 0
    for item in items:
        item_first, item_last = times_of(item)
        if members and item_first > last:
            yield first, last, members
            members = []
        if not members:
            first, last = item_first, item_last
        last = max(last, item_last)
        members.append(item)
    if members:
        yield first, last, members


@dataclass(frozen=True, slots=True)
class Pair(Generic[Own, Other]):
    """The periods of two replicas in a time range that divides none of them. One side may have no period there."""

    first: int
    last: int
    own: tuple[Own, ...]
    other: tuple[Other, ...]


def pair_up(own: Sequence[Own], other: Sequence[Other]) -> Iterator[Pair[Own, Other]]:
    """The shortest time ranges that two replicas can compare, oldest first.

    No job writes a file across the border of a partition, so a range hardly ever exceeds the longer partition.
    """
    both: list[SpanLike] = [*own, *other]
    ascending = sorted(range(len(both)), key=lambda at: both[at].first)
    for first, last, places in overlapping_sets(ascending, lambda at: (both[at].first, both[at].last)):
        ours = tuple(own[at] for at in places if at < len(own))
        theirs = tuple(other[at - len(own)] for at in places if at >= len(own))
        yield Pair(first, last, ours, theirs)


def overlapping(ranges: Sequence[Own], others: Sequence[SpanLike]) -> list[Own]:
    """The ranges that overlap one of `others`. They must have no common time among themselves."""
    return [each for pair in pair_up(ranges, others) if pair.other for each in pair.own]
