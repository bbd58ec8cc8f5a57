"""The times at which a database is known to lack raw points (docs/internals/retention.md, "Incomplete ranges").

A stored result of such a time may stem from more points than are left. So no continuous query replaces it.
All of this needs `Feature.INCOMPLETE_RANGES`.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Annotated

from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.patterns import BELOW, Pattern, overlap
from iotdb_cluster.types.spans import MarkedSpan, subtracted, within

RANGES_MAX = 1_024
"""The most ranges in one record. Whoever creates a record with more must first merge them into wider ones."""
MENDED_MAX = 256
"""The most mended ranges that a record remembers. Beyond that it forgets the oldest, whose results are frozen again."""
MERGES_MAX = 32
"""The most records of merged backups per database. Beyond that, the oldest two are joined."""


@dataclass(frozen=True)
class SeriesTimes:
    """A time range, from `first` to `last` inclusive, of the series that match a pattern of the current dialect."""

    pattern: Annotated[str, 1]
    first: Annotated[int, 2]
    last: Annotated[int, 3]
    is_cut: Annotated[bool, 4] = False
    """True if a merge brings the points after `last`. The window around that time then has only a part of them."""
    is_deleted: Annotated[bool, 5] = False
    """For a range that is no longer incomplete: True if a DELETE has emptied it, and False if a merge has refilled it.
    """

    @property
    def span(self) -> MarkedSpan:
        return MarkedSpan(self.first, self.last)

    @cached_property
    def parsed(self) -> Pattern:
        return Pattern.of_statement(self.pattern)

    def overlaps(self, other: "SeriesTimes") -> bool:
        return bool(within([self.span], other.span)) and overlap([self.pattern], [other.pattern])


@dataclass(frozen=True)
class IncompleteRecord:
    """The time ranges of a database that lack points because of one lost file or one merged backup."""

    database: Annotated[str, 1]
    id: Annotated[bytes, 2]
    """The id of the `FileLoss`, or a digest of a merge's ranges. A database records each id only once."""
    is_lost_file: Annotated[bool, 3]
    ranges: Annotated[tuple[SeriesTimes, ...], 4]
    mended: Annotated[tuple[SeriesTimes, ...], 5] = ()
    """The ranges that lack nothing any more: a merge has brought the points back, or a DELETE has named them."""

    @classmethod
    def of_loss(cls, database: str, loss: FileLoss) -> "IncompleteRecord":
        """Build the record for a lost file.

        It covers all series of the database, because those of the file are unknown.
        """
        ranges = tuple(SeriesTimes(database + BELOW, span.first, span.last) for span in loss.spans)
        return cls(database, loss.id, is_lost_file=True, ranges=ranges)

    def moved_to(self, database: str) -> "IncompleteRecord":
        """The record for a copy of its database under another path."""

        def moved(ranges: Iterable[SeriesTimes]) -> tuple[SeriesTimes, ...]:
            inside = [one for one in ranges if one.pattern.startswith(f"{self.database}.")]
            return tuple(replace(one, pattern=database + one.pattern.removeprefix(self.database)) for one in inside)

        return replace(self, database=database, ranges=moved(self.ranges), mended=moved(self.mended))

    def spans_of(self, series: str) -> list[MarkedSpan]:
        """The times at which a series is still incomplete."""
        spans = [one.span for one in self.ranges if one.parsed.matches(series)]
        return subtracted(spans, [one.span for one in self.mended if one.parsed.matches(series)]) if spans else []

    def near(self, times: MarkedSpan) -> "IncompleteRecord":
        """Return a copy of the record with only the ranges that overlap `times`."""
        return replace(self, ranges=tuple(one for one in self.ranges if within([one.span], times)))

    def after_mending(self, mended: Sequence[SeriesTimes]) -> "IncompleteRecord":
        new = [one for one in mended if one not in self.mended and any(map(one.overlaps, self.ranges))]
        return replace(self, mended=(*self.mended, *new)[-MENDED_MAX:]) if new else self

    def after_merge_of(self, saved: "IncompleteRecord") -> "IncompleteRecord":
        """Return the record after the merge of a backup that has this record too, as `saved`.

        The backup brings back the results of the ranges that were deleted since, but only a part of their points. So
        these ranges are incomplete again. An earlier refill of them no longer counts, because the DELETE has removed
        its points.
        """
        undone = [one for one in self.mended if one.is_deleted and one not in saved.mended]
        mended = [one for one in self.mended if one in saved.mended or not any(map(one.overlaps, undone))]
        return replace(self, mended=tuple(mended))


@dataclass(frozen=True)
class RangesChanged:
    """A change of a database's incomplete ranges by a merge or a restore: added records, or refilled
    lost time ranges.
    """

    database: Annotated[str, 1]
    added: Annotated[tuple[IncompleteRecord, ...], 2] = ()
    refilled: Annotated[tuple[SeriesTimes, ...], 3] = ()
    also_lost: Annotated[tuple[bytes, ...], 4] = ()
    """The ids of the records that the backup has too. The backup cannot refill their ranges."""


def with_record(records: Sequence[IncompleteRecord], new: IncompleteRecord) -> tuple[IncompleteRecord, ...]:
    """Return the records with a new one added. If there are too many records of merges, the oldest two are joined.

    So the result may cover too much time, but never too little.
    """
    found = [*records, new]
    merges = [record for record in found if record.database == new.database and not record.is_lost_file]
    if len(merges) > MERGES_MAX:
        ranges = [*merges[0].ranges, *merges[1].ranges]
        hull = SeriesTimes(new.database + BELOW, min(one.first for one in ranges), max(one.last for one in ranges))
        found[found.index(merges[1])] = replace(merges[1], ranges=(hull,), mended=())
        found.remove(merges[0])
    return tuple(found)
