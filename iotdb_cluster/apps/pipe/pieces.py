"""Cuts a span of time into pieces with about as many points as the link carries in some seconds."""

from collections.abc import Callable
from typing import NamedTuple

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.types.pipes import DigestTable, RangeDigest, Scope, add_digests, times_of
from iotdb_cluster.types.spans import MarkedSpan

_ANY_LENGTH = 1 << 64
_MOST_CHANGE = 8
"""One count changes the length of the next by at most this factor, unless it finds no point at all."""


class Selection(NamedTuple):
    """The series that matter. `devices` are sorted, or None for all."""

    devices: tuple[str, ...] | None
    includes: Callable[[str, str], bool]
    """Tells it by device and measurement."""


class SpanPiece(NamedTuple):
    """The first part of a span, with a digest for each selected device that has points then at the edge."""

    span: MarkedSpan
    selection: Selection
    digests: DigestTable

    @property
    def points(self) -> int:
        return sum(digest.points for digest in self.digests.values())


class Pieces:
    """Cuts pieces by counting points at the edge alone, so empty years cost nothing on the link."""

    def __init__(self, edge: PipeClient) -> None:
        self._edge = edge
        self._length = _ANY_LENGTH
        """The length of the next time range to count. It follows the density of the points that were counted last."""

    def first_of(self, span: MarkedSpan, max_points: int, selection: Selection) -> SpanPiece:
        """The piece with which a span begins. It has more than half of `max_points`, unless it is the whole span."""
        digests = DigestTable()
        points = 0
        start = span.first
        while start <= span.last and points <= max_points // 2:
            last, counted = self._count_first_part(Scope(start, span.last, selection.devices), max_points)
            add_digests(digests, counted)
            points += sum(digest.points for digest in counted)
            start = last + 1
        return SpanPiece(span._replace(last=start - 1), selection, digests)

    def _count_first_part(self, scope: Scope, max_points: int) -> tuple[int, tuple[RangeDigest, ...]]:
        """Try ever shorter parts until the edge counts one completely. Returns its last time and its digests."""
        gap_last: int | None = None
        while True:
            last = min(scope.last, scope.first + self._length - 1) if gap_last is None else gap_last
            digests, is_complete = self._edge.count(scope._replace(last=last), max_points)
            if is_complete:
                break
            begin, end = times_of(digests)
            self._length = max(1, (end - begin + 1) // _MOST_CHANGE)
            # The edge has seen only some devices. The time before their first point is probably a gap for the others,
            # too, and may be years long. So the next count takes that whole gap at once.
            gap_last = begin - 1 if begin > scope.first else None
        # Neither a gap nor the short rest of a span tells which length fits.
        if gap_last is None and last < scope.last:
            self._length = self._fitting_length(sum(digest.points for digest in digests), max_points)
        return last, digests

    def _fitting_length(self, points: int, max_points: int) -> int:
        """The length that holds three quarters of `max_points`, given the `points` within the present length."""
        if not points:
            return _ANY_LENGTH
        fitting = self._length * max_points * 3 // (4 * points)
        return max(1, min(fitting, _MOST_CHANGE * self._length))
