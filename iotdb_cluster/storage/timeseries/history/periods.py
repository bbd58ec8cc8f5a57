"""Divides the files of a database into periods, each with the deletions that may affect it (`types/periods.py`).

A *period* is a set of data files whose time ranges overlap. Replicas compare and copy their history by periods.
"""

import hashlib
import json
from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import dropwhile
from operator import attrgetter

from iotdb_cluster.storage.timeseries.jobs.move_content import narrowed
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, concerns
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, deletion_json
from iotdb_cluster.types.periods import Checksum, PeriodSummary
from iotdb_cluster.types.spans import overlapping_sets

KEY_BYTES = 16

_MIN_TIME = attrgetter("min_time")


@dataclass(frozen=True, slots=True)
class Period:
    """A set of files whose time ranges overlap, oldest version first.

    These files and `deletions` alone decide which points are visible in the period.
    """

    first: int
    last: int
    files: tuple[DataFile, ...]
    deletions: tuple[Deletion, ...]
    """The deletions that may hide a point of one of the files, sorted by number."""

    @property
    def size(self) -> int:
        return sum(file.size for file in self.files)

    def is_expiring(self, expiry_times: Container[int]) -> bool:
        """Return True if a TTL has deleted only the older part of the period so far.

        Each later expiry then changes the period's `key`, so a checksum would soon be outdated.
        """
        return any(each.is_expiry(expiry_times) and each.until < self.last for each in self.deletions)

    def summary(self, checksum: Checksum | None) -> PeriodSummary:
        return PeriodSummary(self.first, self.last, self.size, checksum)

    def key(self, conversions: bytes) -> bytes:
        """Return a digest of everything that decides which points a query sees in the period.

        `conversions` is a digest of the series whose data type was widened.

        A checksum is saved under this key, so no job has to invalidate it. Names and numbers are left out, because a
        copy changes them. A deletion counts only within the times of each file, because expiry keeps extending it.
        """
        digest = hashlib.blake2b(conversions, digest_size=KEY_BYTES)
        for file in self.files:
            hiding = {_text_of(each, file) for each in self.deletions if hides_in(each, file)}
            digest.update(json.dumps([file.digest.hex(), sorted(hiding)]).encode())
        return digest.digest()


def periods_of(files: Iterable[DataFile], deletions: Iterable[Deletion]) -> Iterator[Period]:
    """Group the files of one database into periods, which are sets with overlapping times, in order of time.

    `deletions` must be a result of `deletions_of`.
    """
    return _periods(sorted(files, key=_MIN_TIME), deletions)


def periods_from(files: FileSet, deletions: Iterable[Deletion], time: int) -> Iterator[Period]:
    """Yield the periods (sets of overlapping files) that end at or after `time`. Each is computed only when needed.

    The first period may begin before that time, and then it may lack some of its files.
    """
    pages = dropwhile(lambda page: page.max_time < time, files.pages)
    ascending = (file for page in pages for file in sorted(page.files, key=_MIN_TIME))
    return (period for period in _periods(ascending, deletions) if period.last >= time)


def _periods(files: Iterable[DataFile], deletions: Iterable[Deletion]) -> Iterator[Period]:
    waiting = sorted(deletions, key=lambda deletion: -deletion.since)
    begun: list[Deletion] = []
    for first, last, members in overlapping_sets(files, lambda file: (file.min_time, file.max_time)):
        while waiting and waiting[-1].since <= last:
            begun.append(waiting.pop())
        begun = [deletion for deletion in begun if deletion.until >= first]
        hiding = [deletion for deletion in begun if any(hides_in(deletion, file) for file in members)]
        hiding.sort(key=lambda deletion: deletion.number)
        members.sort(key=lambda file: (file.version, file.digest))
        yield Period(first, last, tuple(members), tuple(hiding))


def deletions_of(database: str, deletions: Iterable[Deletion]) -> tuple[Deletion, ...]:
    """The deletions that may affect a database, each restricted to it."""
    return tuple(replace(each, path=narrowed(each.path, database)) for each in deletions if concerns(each, database))


def hides_in(deletion: Deletion, file: DataFile) -> bool:
    return deletion.hides_in(file.clean, file.min_time, file.max_time)


def clipped(deletion: Deletion, first: int, last: int, number: int) -> Deletion:
    """Return the part of a deletion that lies between `first` and `last`, under another number."""
    since, until = max(deletion.since, first), min(deletion.until, last)
    listed = None if deletion.listed is None else deletion.listed.within(since, until)
    return replace(deletion, number=number, since=since, until=until, listed=listed)


def _text_of(deletion: Deletion, file: DataFile) -> str:
    return json.dumps(deletion_json(clipped(deletion, file.min_time, file.max_time, number=0)))
