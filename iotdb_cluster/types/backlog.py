"""The times of changed points that continuous queries and pipes still have to look at."""

from collections.abc import Iterable
from itertools import pairwise
from typing import NamedTuple

from iotdb_cluster.types.paths import WILDCARD, nodes_of
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

SPANS_MAX = 64
"""More spans are joined with their neighbours. So a backlog may cover too much, but never too little."""


class Span(NamedTuple):
    """Changes from `first` to `last`, both included. `deleted` is the pattern of a DELETE, and empty for writes."""

    first: int
    last: int
    deleted: str = ""


ALL_TIMES = Span(LEAST_TIME, GREATEST_TIME)


class Backlog(NamedTuple):
    """A worker handles `taken`, while new changes go to `waiting`. So a change during the work is never lost.

    `round` counts the worker's steps. A step that names an earlier round has no effect.
    """

    round: int = 0
    taken: tuple[Span, ...] = ()
    waiting: tuple[Span, ...] = ()

    def with_changes(self, spans: Iterable[Span]) -> "Backlog":
        return self._replace(waiting=joined([*self.waiting, *spans]))

    def with_taken(self, spans: Iterable[Span]) -> "Backlog":
        """More work, which the worker itself has found."""
        return self._replace(taken=joined([*self.taken, *spans]))

    def without(self, done: Iterable[Span]) -> "Backlog":
        """For a worker that takes its times in any order."""
        return self._replace(taken=joined(subtracted(self.taken, done)))

    def after_step(self, until: int, *, takes: bool) -> "Backlog":
        """The taken times before `until` are done. With `takes`, the waiting ones are next."""
        left = [span._replace(first=max(span.first, until)) for span in self.taken if span.last >= until]
        if takes:
            return Backlog(self.round + 1, joined([*left, *self.waiting]))
        return Backlog(self.round + 1, tuple(left), self.waiting)


def within(spans: Iterable[Span], times: Span) -> list[Span]:
    """The parts of some spans that lie in these times."""
    parts = [span._replace(first=max(span.first, times.first), last=min(span.last, times.last)) for span in spans]
    return [part for part in parts if part.first <= part.last]


def subtracted(spans: Iterable[Span], done: Iterable[Span]) -> list[Span]:
    """What is left of some spans. A span of a DELETE is ended only by one with the same pattern."""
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


def joined(spans: Iterable[Span]) -> tuple[Span, ...]:
    """At most `SPANS_MAX` spans that cover these. They are sorted, and those of writes come first."""
    found: list[Span] = []
    for span in sorted(spans, key=lambda span: (span.deleted, span.first)):
        if found and found[-1].deleted == span.deleted and span.first <= found[-1].last + 1:
            span = _hull(found.pop(), span)
        found.append(span)
    if len(found) <= SPANS_MAX:
        return tuple(found)
    distances = [_distance(one, other) for one, other in pairwise(found)]
    while len(found) > SPANS_MAX:
        at = distances.index(min(distances))
        found[at : at + 2] = [_hull(found[at], found[at + 1])]
        # Only the distances to the two neighbours of the new span have changed.
        low = max(0, at - 1)
        distances[low : at + 2] = [_distance(one, other) for one, other in pairwise(found[low : at + 2])]
    return tuple(found)


def _distance(one: Span, other: Span) -> tuple[bool, bool, int]:
    """A write and a DELETE are farthest apart, so they are never joined: only a DELETE may remove results."""
    return bool(one.deleted) != bool(other.deleted), one.deleted != other.deleted, abs(other.first - one.last)


def _hull(one: Span, other: Span) -> Span:
    pairs = zip(nodes_of(one.deleted), nodes_of(other.deleted), strict=False)
    deleted = ".".join(a if a == b else WILDCARD for a, b in pairs)
    return Span(min(one.first, other.first), max(one.last, other.last), deleted)
