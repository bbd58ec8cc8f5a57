"""Spans are time ranges that include their first and their last time. This module has their arithmetic.

A `Span` is a plain pair, because readers make many. A `SpanLike` is any value with `first` and `last`. A `MarkedSpan`
also says whether its times were written or deleted.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import accumulate, pairwise
from operator import attrgetter
from typing import NamedTuple, Protocol, Self

from iotdb_cluster.types.listed_deletes import listed_pattern, listed_series, listed_text
from iotdb_cluster.types.paths import WILDCARD, nodes_of, path_above
from iotdb_cluster.types.patterns import BELOW, Pattern
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.span_lists import DeletedTimes

SPANS_MAX = 64
"""The maximum number of marked spans in a list.

Beyond it, neighbours are merged, so a backlog may cover too much, but never too little.
"""

NAMED_SPANS_MAX = 256
"""The number of exact deletes that a list of marked spans keeps in addition to `SPANS_MAX`.

The same limit applies separately to dropped series.
"""

LISTED_SPANS_MAX = 4_096
LISTED_CHARACTERS_MAX = 4_000_000
"""The number of listed deletes that a list of marked spans keeps in addition, and the total length of their texts.

That is enough for about 300,000 time ranges.
"""
_LISTED_PIECES = 16
"""The most spans into which the listed deletes of one entry are divided."""


Span = tuple[int, int]
"""A first and a last time, both included."""


def spans_without(gone: Iterable[Span], first: int = LEAST_TIME, last: int = GREATEST_TIME) -> list[Span]:
    """Return the times from `first` to `last` outside of all given spans, as ascending spans."""
    left: list[Span] = []
    for since, until in sorted(gone):
        if since > first and first <= last:
            left.append((first, min(since - 1, last)))
        first = max(first, until + 1)
    if first <= last:
        left.append((first, last))
    return left


def union(spans: Iterable[Span]) -> list[Span]:
    """Merge spans into ascending spans that do not touch. The result is computed as the gaps between the gaps."""
    return spans_without(spans_without(spans))


def intersection(*lists: Iterable[Span]) -> list[Span]:
    """Return the times that all lists cover, as ascending spans. Without a list, that is all times."""
    return spans_without([gap for spans in lists for gap in spans_without(spans)])


def meets(span: Span, others: Iterable[Span]) -> bool:
    """Tell whether a span overlaps one of the others."""
    return any(span[0] <= last and first <= span[1] for first, last in others)


class SpanLike(Protocol):
    """Anything with a first and a last time, both included, such as a range of data files."""

    @property
    def first(self) -> int: ...

    @property
    def last(self) -> int: ...


class _SpanTuple(SpanLike, Protocol):
    """A named tuple with the fields `first` and `last`."""

    def _replace(self, *, last: int) -> Self: ...


def overlaps(one: SpanLike, other: SpanLike) -> bool:
    return one.first <= other.last and other.first <= one.last


def lies_in(span: SpanLike, others: Iterable[SpanLike]) -> bool:
    """Tell whether a span lies completely inside a single one of the others."""
    return any(other.first <= span.first and span.last <= other.last for other in others)


def joined_if_near[Joinable: _SpanTuple](
    spans: Iterable[Joinable], *, key: Callable[[Joinable], object] = lambda span: None, distance: int = 1
) -> list[Joinable]:
    """Join each span to the one before, if it has the same key and begins at most `distance` after its last time.

    The spans must be sorted by key and first time. With the default distance, the result has exactly the same times.
    """
    kept: list[Joinable] = []
    for span in spans:
        if kept and span.first <= kept[-1].last + distance and key(kept[-1]) == key(span):
            kept[-1] = kept[-1]._replace(last=max(kept[-1].last, span.last))
        else:
            kept.append(span)
    return kept


def overlapping_sets[T](
    items: Iterable[T], times_of: Callable[[T], tuple[int, int]]
) -> Iterator[tuple[int, int, list[T]]]:
    """Group items whose time ranges overlap, directly or through other items.

    The items must ascend by their first times.

    Yields the first time, the last time and the items of each group.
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
class Pair[Own: SpanLike, Other: SpanLike]:
    """The periods (sets of data files with overlapping times) of two replicas in one time range.

    No period crosses a border of the range. One replica may have no period in it.
    """

    first: int
    last: int
    own: tuple[Own, ...]
    other: tuple[Other, ...]


def pair_up[Own: SpanLike, Other: SpanLike](own: Sequence[Own], other: Sequence[Other]) -> Iterator[Pair[Own, Other]]:
    """Yield the shortest time ranges that two replicas can compare, oldest first, each with the periods of both.

    A period is a set of data files with overlapping times, and none crosses a border of a range. No job writes a file
    across the border of a time partition, so a range hardly ever exceeds the longer partition of the two replicas.
    """
    both: list[SpanLike] = [*own, *other]
    ascending = sorted(range(len(both)), key=lambda at: both[at].first)
    for first, last, places in overlapping_sets(ascending, lambda at: (both[at].first, both[at].last)):
        ours = tuple(own[at] for at in places if at < len(own))
        theirs = tuple(other[at - len(own)] for at in places if at >= len(own))
        yield Pair(first, last, ours, theirs)


def overlapping[Own: SpanLike](ranges: Sequence[Own], others: Sequence[SpanLike]) -> list[Own]:
    """Return the `ranges` that overlap one of `others`. The `ranges` must not overlap each other."""
    return [each for pair in pair_up(ranges, others) if pair.other for each in pair.own]


class SpanKind(Enum):
    """What has happened at the times of a span: a write, or one of four kinds of delete.

    The value of a delete is stored in `MarkedSpan.deleted`, before the pattern.
    """

    WRITE = "write"
    SOME_DELETES = ""
    """An approximate delete.

    Some of these times and series were deleted. The pattern has no wildcard but `*`, and also matches all paths below a
    match.
    """
    EXACT_DELETE = "="
    """A delete of exactly these times and series."""
    LISTED_DELETE = "+"
    """A delete of exactly the series and time ranges that the span's text lists (`listed_deletes.py`)."""
    DROPPED_SERIES = "-"
    """The series themselves were deleted.

    The results of continuous queries stay, and so do the points at the centre (the receiving side) of a pipe.
    """


class MarkedSpan(NamedTuple):
    """A time range that is marked as changed, lost or disputed.

    Lists of these are stored and sent, so `joined` limits their length.

    After a delete, `deleted` has the value of a `SpanKind`, followed by the pattern of the series. Otherwise it is
    empty.
    """

    first: int
    last: int
    deleted: str = ""

    @classmethod
    def of(cls, kind: SpanKind, pattern: str, first: int = LEAST_TIME, last: int = GREATEST_TIME) -> MarkedSpan:
        return cls(first, last, kind.value + pattern)

    @property
    def kind(self) -> SpanKind:
        return _KINDS_BY_SIGN.get(self.deleted[:1], SpanKind.SOME_DELETES)

    @property
    def pattern(self) -> Pattern:
        """The pattern of the deleted series. A span of a write has none, and that of a listed delete may match more."""
        if self.kind is SpanKind.LISTED_DELETE:
            return Pattern.parse(listed_pattern(self.deleted)[1:])
        if self.kind is SpanKind.SOME_DELETES:
            return Pattern.parse(self.deleted)
        return Pattern.of_statement(self.deleted[1:])

    @property
    def is_exact(self) -> bool:
        """True for a delete whose series and times are known exactly."""
        return self.kind in (SpanKind.EXACT_DELETE, SpanKind.LISTED_DELETE)

    def listed_in(self, series: str, first: int, last: int) -> list[MarkedSpan]:
        """Return the time ranges from `first` to `last` that a listed delete names for a series."""
        spans = listed_series(self.deleted).get(series)
        return [] if spans is None else [MarkedSpan(*span) for span in spans.within(first, last)]

    def blurred(self) -> MarkedSpan:
        """Turn an exact or listed delete into an approximate one (`SOME_DELETES`). Any other span stays as it is.

        Approximate deletes may be joined with others.
        """
        return self._replace(deleted=self.pattern.wide) if self.is_exact else self


_KINDS_BY_SIGN = {
    "": SpanKind.WRITE,
    "=": SpanKind.EXACT_DELETE,
    "+": SpanKind.LISTED_DELETE,
    "-": SpanKind.DROPPED_SERIES,
}
_LISTED_SIGN = SpanKind.LISTED_DELETE.value

ALL_TIMES = MarkedSpan(LEAST_TIME, GREATEST_TIME)


def listed_deletes(deleted: Sequence[DeletedTimes]) -> list[MarkedSpan]:
    """Return the spans by which a backlog records these deletions. Each series may occur only once.

    They leave out long gaps, so that two points which are a year apart do not make anybody work through that year.
    """
    times = union(span for each in deleted for span in each.spans)
    long_gap = (times[-1][1] - times[0][0]) // _LISTED_PIECES
    pieces = []
    for first, last, _ in joined_if_near((MarkedSpan(*span) for span in times), distance=long_gap + 1):
        own = [each._replace(spans=spans) for each in deleted if (spans := each.spans.within(first, last))]
        pieces.append(MarkedSpan.of(SpanKind.LISTED_DELETE, listed_text(own), first, last))
    return pieces


def within(spans: Iterable[MarkedSpan], times: MarkedSpan) -> list[MarkedSpan]:
    """Return the parts of the spans that lie inside `times`."""
    parts = [span._replace(first=max(span.first, times.first), last=min(span.last, times.last)) for span in spans]
    return [part for part in parts if part.first <= part.last]


def subtracted(spans: Iterable[MarkedSpan], done: Iterable[MarkedSpan]) -> list[MarkedSpan]:
    """Return what is left of `spans` without the times of `done`.

    A span is reduced only by spans with the same `deleted`: a write by writes, and a delete by deletes of the same kind
    and pattern.
    """
    left = list(spans)
    for first, last, deleted in done:
        parts = [
            part
            for span in left
            for part in (
                [span._replace(last=min(span.last, first - 1)), span._replace(first=max(span.first, last + 1))]
                if span.deleted == deleted and first <= last
                else [span]
            )
        ]
        left = [part for part in parts if part.first <= part.last]
    return left


def joined(spans: Iterable[MarkedSpan]) -> tuple[MarkedSpan, ...]:
    """Merge spans into a bounded number of spans that cover them.

    The result is sorted, and the spans of writes come first.

    An exact or listed delete is never widened. If there are too many, some of them become approximate deletes.
    """
    found = without_overlaps(spans)
    listed = [span for span in found if span.deleted.startswith(_LISTED_SIGN)]
    if not listed:
        return _bounded(found)
    totals = accumulate(len(span.deleted) for span in listed[:LISTED_SPANS_MAX])
    count = sum(total <= LISTED_CHARACTERS_MAX for total in totals)
    others = [span for span in found if span.kind is not SpanKind.LISTED_DELETE]
    others = without_overlaps([*others, *(span.blurred() for span in listed[count:])])
    return tuple(without_overlaps([*_bounded(others), *listed[:count]]))


def _bounded(found: list[MarkedSpan]) -> tuple[MarkedSpan, ...]:
    """Limit the number of sorted spans without overlaps, none of which is a listed delete."""
    if len(found) <= SPANS_MAX:
        return tuple(found)
    exact = [span for span in found if span.kind is SpanKind.EXACT_DELETE]
    dropped = [span for span in found if span.kind is SpanKind.DROPPED_SERIES]
    others = [span for span in found if span.kind in (SpanKind.WRITE, SpanKind.SOME_DELETES)]
    if len(dropped) > NAMED_SPANS_MAX:
        dropped[NAMED_SPANS_MAX - 1 :] = [_hull_of_dropped(dropped[NAMED_SPANS_MAX - 1 :])]
    others = without_overlaps([*others, *(span.blurred() for span in exact[NAMED_SPANS_MAX:])])
    others = _with_neighbours_joined(others)
    if not (exact or dropped):
        return tuple(others)
    return tuple(without_overlaps([*others, *exact[:NAMED_SPANS_MAX], *dropped]))


def without_overlaps(spans: Iterable[MarkedSpan]) -> list[MarkedSpan]:
    """Sort spans, and merge those of the same kind and pattern that touch. The covered times stay the same."""
    return joined_if_near(sorted(spans, key=attrgetter("deleted", "first")), key=attrgetter("deleted"))


def _hull_of_dropped(spans: Sequence[MarkedSpan]) -> MarkedSpan:
    above = path_above(span.pattern.wide for span in spans)
    first = min(span.first for span in spans)
    last = max(span.last for span in spans)
    return MarkedSpan.of(SpanKind.DROPPED_SERIES, above + BELOW, first, last)


def _with_neighbours_joined(found: list[MarkedSpan]) -> list[MarkedSpan]:
    distances = [_distance(one, other) for one, other in pairwise(found)]
    while len(found) > SPANS_MAX:
        at = distances.index(min(distances))
        found[at : at + 2] = [_hull(found[at], found[at + 1])]
        # Only the distances to the two neighbours of the new span have changed.
        low = max(0, at - 1)
        distances[low : at + 2] = [_distance(one, other) for one, other in pairwise(found[low : at + 2])]
    return found


def _distance(one: MarkedSpan, other: MarkedSpan) -> tuple[bool, bool, int]:
    """Return a sort key for how far apart two spans are.

    A write and a DELETE are farthest apart, so they are never joined: only a DELETE may remove the results of
    continuous queries.
    """
    return bool(one.deleted) != bool(other.deleted), one.deleted != other.deleted, abs(other.first - one.last)


def _hull(one: MarkedSpan, other: MarkedSpan) -> MarkedSpan:
    pairs = zip(nodes_of(one.deleted), nodes_of(other.deleted), strict=False)
    deleted = ".".join(a if a == b else WILDCARD for a, b in pairs)
    return MarkedSpan(min(one.first, other.first), max(one.last, other.last), deleted)
