"""Finds the time ranges whose points are the same as in the last run of `publish`, whichever files hold them now."""

import hashlib
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from iotdb_cluster.apps.backup.parts import BackupPart
from iotdb_cluster.types.periods import Checksum, sum_of
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import Span, pair_up


class PublishedPeriod(NamedTuple):
    """A time range of a replica with its checksum, as `publish` last saw it.

    `points` and `total` are the two numbers of the checksum. They are None if the checksum was unknown.
    """

    first: int
    last: int
    points: int | None = None
    total: int | None = None

    @property
    def checksum(self) -> Checksum | None:
        return None if self.points is None or self.total is None else Checksum(self.points, self.total)


PublishedPeriods = Mapping[str, Sequence[PublishedPeriod]]
"""The time ranges and checksums of each data group's share of a database.

The key is a digest of the buckets (hash partitions) in that share.
"""


def periods_in(parts: Sequence[BackupPart]) -> PublishedPeriods:
    found: dict[str, list[PublishedPeriod]] = {}
    for part in parts:
        periods = found[hashlib.sha256(repr(sorted(part.buckets)).encode()).hexdigest()[:16]] = []
        for period in part.periods():
            numbers = () if period.checksum is None else (period.checksum.points, period.checksum.total)
            periods.append(PublishedPeriod(period.first, period.last, *numbers))
    return found


def times_that_may_differ(before: PublishedPeriods, now: PublishedPeriods) -> list[Span]:
    """Return the time ranges whose checksums differ between two runs of `publish`, or are unknown.

    If the database is divided differently among the data groups now, the result covers all times.
    """
    if before.keys() != now.keys():
        return [(LEAST_TIME, GREATEST_TIME)]
    spans: list[Span] = []
    for buckets, periods in now.items():
        for pair in pair_up(before[buckets], periods):
            total = sum_of(each.checksum for each in pair.own)
            if total is None or total != sum_of(each.checksum for each in pair.other):
                spans.append((pair.first, pair.last))
    return spans
