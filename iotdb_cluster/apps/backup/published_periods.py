"""Finds the times whose points are the same as in the last run of `publish`, whatever files have them now."""

import hashlib
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from iotdb_cluster.apps.backup.parts import BackupPart
from iotdb_cluster.types.periods import Checksum, sum_of
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span, pair_up


class PublishedPeriod(NamedTuple):
    """A period of a replica. `points` and `total` are None if the replica did not know its checksum."""

    first: int
    last: int
    points: int | None = None
    total: int | None = None

    @property
    def checksum(self) -> Checksum | None:
        return None if self.points is None or self.total is None else Checksum(self.points, self.total)


PublishedPeriods = Mapping[str, Sequence[PublishedPeriod]]
"""For each part of a database, by a digest of its buckets."""


def periods_in(parts: Sequence[BackupPart]) -> PublishedPeriods:
    found: dict[str, list[PublishedPeriod]] = {}
    for part in parts:
        periods = found[hashlib.sha256(repr(sorted(part.buckets)).encode()).hexdigest()[:16]] = []
        for period in part.periods():
            numbers = () if period.checksum is None else (period.checksum.points, period.checksum.total)
            periods.append(PublishedPeriod(period.first, period.last, *numbers))
    return found


def times_that_may_differ(before: PublishedPeriods, now: PublishedPeriods) -> list[Span]:
    """The time ranges whose checksums differ, or are unknown."""
    if before.keys() != now.keys():
        return [(LEAST_TIME, GREATEST_TIME)]
    spans: list[Span] = []
    for buckets, periods in now.items():
        for pair in pair_up(before[buckets], periods):
            total = sum_of(each.checksum for each in pair.own)
            if total is None or total != sum_of(each.checksum for each in pair.other):
                spans.append((pair.first, pair.last))
    return spans
