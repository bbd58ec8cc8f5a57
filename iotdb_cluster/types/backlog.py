"""The times of changed points that continuous queries still have to look at."""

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
        return self._replace(waiting=_joined([*self.waiting, *spans]))

    def after_step(self, until: int, *, takes: bool) -> "Backlog":
        """The taken times before `until` are done. With `takes`, the waiting ones are next."""
        left = [span._replace(first=max(span.first, until)) for span in self.taken if span.last >= until]
        if takes:
            return Backlog(self.round + 1, _joined([*left, *self.waiting]))
        return Backlog(self.round + 1, tuple(left), self.waiting)


def _joined(spans: Iterable[Span]) -> tuple[Span, ...]:
    found: list[Span] = []
    for span in sorted(spans, key=lambda span: (span.deleted, span.first)):
        if found and found[-1].deleted == span.deleted and span.first <= found[-1].last + 1:
            span = _hull(found.pop(), span)
        found.append(span)
    while len(found) > SPANS_MAX:
        distances = [_distance(one, other) for one, other in pairwise(found)]
        at = distances.index(min(distances))
        found[at : at + 2] = [_hull(found[at], found[at + 1])]
    return tuple(found)


def _distance(one: Span, other: Span) -> tuple[bool, bool, int]:
    """A write and a DELETE are farthest apart, so they are never joined: only a DELETE may remove results."""
    return bool(one.deleted) != bool(other.deleted), one.deleted != other.deleted, abs(other.first - one.last)


def _hull(one: Span, other: Span) -> Span:
    pairs = zip(nodes_of(one.deleted), nodes_of(other.deleted), strict=False)
    deleted = ".".join(a if a == b else WILDCARD for a, b in pairs)
    return Span(min(one.first, other.first), max(one.last, other.last), deleted)
