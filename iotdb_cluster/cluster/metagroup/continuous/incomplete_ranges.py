"""The times at which a database is known to lack raw points (docs/internals/retention.md, "Incomplete ranges").

A stored result of such a time may stem from more points than are left. So no continuous query replaces it. Points go
missing with a lost file, or when `restore --merge` (a *merge*) adds a backup that lacks some. A range is *mended* once
a merge has brought its points back (*refilled* it), or a DELETE has emptied it.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Annotated

from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.patterns import BELOW, Pattern, overlap
from iotdb_cluster.types.spans import MarkedSpan, subtracted, within

RANGES_MAX = 1_024
"""The most time ranges in one `IncompleteRecord`. Whoever has more must first join them into wider ones."""
MENDED_MAX = 256
"""The most ranges that an `IncompleteRecord` remembers as complete again.

Beyond that it forgets the oldest, so continuous queries again stop replacing their results there.
"""
MERGES_MAX = 32
"""The most records of merged backups per database. Beyond that, the oldest two are joined."""


@dataclass(frozen=True)
class SeriesTimes:
    """A time range, from `first` to `last` inclusive, of the series that match a pattern of the current dialect."""

    pattern: Annotated[str, 1]
    first: Annotated[int, 2]
    last: Annotated[int, 3]
    is_cut: Annotated[bool, 4] = False
    """True if `restore --merge` brings back the points after `last`.

    The window around that timestamp then has only some of its points.
    """
    is_deleted: Annotated[bool, 5] = False
    """Why a range no longer lacks points: True if a DELETE has emptied it, False if a backup has brought them back."""

    @property
    def span(self) -> MarkedSpan:
        return MarkedSpan(self.first, self.last)

    @cached_property
    def parsed(self) -> Pattern:
        return Pattern.of_statement(self.pattern)

    def overlaps(self, other: SeriesTimes) -> bool:
        return bool(within([self.span], other.span)) and overlap([self.pattern], [other.pattern])


@dataclass(frozen=True)
class IncompleteRecord:
    """The time ranges of a database that lack points because of one lost file or one merged backup.

    The record may also stand for several merged backups, if `with_record` has joined their records.
    """

    database: Annotated[str, 1]
    id: Annotated[bytes, 2]
    """The id of the `FileLoss`, or a digest of a merged backup's ranges. A database records each id only once."""
    is_lost_file: Annotated[bool, 3]
    ranges: Annotated[tuple[SeriesTimes, ...], 4]
    mended: Annotated[tuple[SeriesTimes, ...], 5] = ()
    """The ranges that no longer lack points, because `restore --merge` brought them back or a DELETE covered them."""

    @classmethod
    def of_loss(cls, database: str, loss: FileLoss) -> IncompleteRecord:
        """Build the record for a lost file.

        The record covers all series of the database in the file's time ranges, because it is not known which series the
        file had.
        """
        ranges = tuple(SeriesTimes(database + BELOW, span.first, span.last) for span in loss.spans)
        return cls(database, loss.id, is_lost_file=True, ranges=ranges)

    def moved_to(self, database: str) -> IncompleteRecord:
        """Return this record as it applies to a copy of its database at the path `database`."""

        def moved(ranges: Iterable[SeriesTimes]) -> tuple[SeriesTimes, ...]:
            inside = [one for one in ranges if one.pattern.startswith(f"{self.database}.")]
            return tuple(replace(one, pattern=database + one.pattern.removeprefix(self.database)) for one in inside)

        return replace(self, database=database, ranges=moved(self.ranges), mended=moved(self.mended))

    def spans_of(self, series: str) -> list[MarkedSpan]:
        """Return the time ranges in which a series still lacks points according to this record."""
        spans = [one.span for one in self.ranges if one.parsed.matches(series)]
        return subtracted(spans, [one.span for one in self.mended if one.parsed.matches(series)]) if spans else []

    def spans_of_some(self, pattern: str) -> list[MarkedSpan]:
        """Return the time ranges in which some series that match a pattern may still lack points."""

        def covers(mended: str) -> bool:
            is_above = mended.endswith(BELOW) and pattern.startswith(f"{mended.removesuffix(BELOW)}.")
            return is_above or mended in (pattern, self.database + BELOW)

        spans = [one.span for one in self.ranges if overlap([one.pattern], [pattern])]
        return subtracted(spans, [one.span for one in self.mended if covers(one.pattern)])

    def unmended_spans(self) -> list[MarkedSpan]:
        """Return the time ranges in which all series of this record still lack points."""
        return subtracted([one.span for one in self.ranges], [one.span for one in self.mended])

    def near(self, times: MarkedSpan) -> IncompleteRecord:
        """Return a copy of the record with only the ranges that overlap `times`."""
        return replace(self, ranges=tuple(one for one in self.ranges if within([one.span], times)))

    def after_mending(self, mended: Sequence[SeriesTimes]) -> IncompleteRecord:
        new = [one for one in mended if one not in self.mended and any(map(one.overlaps, self.ranges))]
        return replace(self, mended=(*self.mended, *new)[-MENDED_MAX:]) if new else self

    def after_merge_of(self, saved: IncompleteRecord) -> IncompleteRecord:
        """Return this record after `restore --merge` of a backup that has its own version of the record, `saved`.

        For a range that a DELETE has emptied since the backup, the merge brings back the results of continuous queries,
        but only some of the raw points. So such a range lacks points again. If an earlier merge had restored its
        points, that no longer counts, because the DELETE has removed them.
        """
        undone = [one for one in self.mended if one.is_deleted and one not in saved.mended]
        mended = [one for one in self.mended if one in saved.mended or not any(map(one.overlaps, undone))]
        return replace(self, mended=tuple(mended))


@dataclass(frozen=True)
class RangesChanged:
    """How a restore or a `restore --merge` changes the time ranges in which a database is known to lack raw points.

    `added` are the backup's records of such ranges, or a new record of the ranges that had expired in the backup.
    `refilled` are ranges of lost files whose points the backup has brought back.
    """

    database: Annotated[str, 1]
    added: Annotated[tuple[IncompleteRecord, ...], 2] = ()
    refilled: Annotated[tuple[SeriesTimes, ...], 3] = ()
    also_lost: Annotated[tuple[bytes, ...], 4] = ()
    """The ids of the records that the backup has too. The backup lacks the same points, so it cannot restore them."""


def with_record(records: Sequence[IncompleteRecord], new: IncompleteRecord) -> tuple[IncompleteRecord, ...]:
    """Return the records of time ranges that lack points, with `new` added.

    If the database then has too many records of merged backups, the oldest two are joined. So the result may cover too
    much time, but never too little.
    """
    found = [*records, new]
    merges = [record for record in found if record.database == new.database and not record.is_lost_file]
    if len(merges) > MERGES_MAX:
        ranges = [*merges[0].ranges, *merges[1].ranges]
        hull = SeriesTimes(new.database + BELOW, min(one.first for one in ranges), max(one.last for one in ranges))
        found[found.index(merges[1])] = replace(merges[1], ranges=(hull,), mended=())
        found.remove(merges[0])
    return tuple(found)
