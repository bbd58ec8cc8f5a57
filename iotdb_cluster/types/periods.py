"""How replicas recognise each other's history (docs/internals/storage.md, "Periods and their checksums").

A *period* is a set of data files of one database whose times overlap, directly or through each other. So it has all
stored points from its first time to its last. Each replica has other files and other periods. But checksums add up, so
two replicas can compare any time range that divides a period on neither of them.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

_MODULUS = 1 << 64


@dataclass(frozen=True, slots=True)
class Checksum:
    """The number of some points, and the sum of their hashes modulo 2^64."""

    points: int = 0
    total: int = 0

    def __add__(self, other: Checksum) -> Checksum:
        return Checksum(self.points + other.points, (self.total + other.total) % _MODULUS)

    def __sub__(self, other: Checksum) -> Checksum:
        return Checksum(self.points - other.points, (self.total - other.total) % _MODULUS)


def sum_of(checksums: Iterable[Checksum | None]) -> Checksum | None:
    """Add up checksums. Return None if one of them is unknown."""
    total = Checksum()
    for checksum in checksums:
        if checksum is None:
            return None
        total += checksum
    return total


@dataclass(frozen=True, slots=True)
class PeriodSummary:
    """What a replica tells others about a period, which is a set of its data files with overlapping times.

    A summary may also stand for another time range, such as one whose points are still in memory. `checksum` is None if
    the replica cannot give one, for example because it has not read the period yet, or a file of the period is damaged.
    """

    first: int
    last: int
    size: int
    """The total size of the period's files in bytes."""
    checksum: Checksum | None = None
    key: bytes = field(default=b"", compare=False)
    """A digest of the period's files and of the deletions that affect them, or empty.

    Only the source of a slot move sends it.
    """
