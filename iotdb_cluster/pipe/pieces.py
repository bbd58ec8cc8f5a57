"""Cuts a span of time into pieces with about as many points as the link carries in some seconds."""

from collections.abc import Callable
from typing import NamedTuple

from iotdb_cluster.pipe.side import Side, TallyTable, add_tallies, times_of
from iotdb_cluster.types.backlog import Span
from iotdb_cluster.types.pipes import Scope, Tally

_ANY_LENGTH = 1 << 64
_MOST_CHANGE = 8
"""One count changes the length of the next by at most this factor, unless it finds no point at all."""


class Selection(NamedTuple):
    """The series that matter. `devices` are sorted, or None for all."""

    devices: tuple[str, ...] | None
    includes: Callable[[str, str], bool]
    """Tells it by device and measurement."""


class Piece(NamedTuple):
    """The first part of a span, with a tally for each selected device that has points then at the edge."""

    span: Span
    selection: Selection
    tallies: TallyTable

    @property
    def points(self) -> int:
        return sum(tally.points for tally in self.tallies.values())


class Pieces:
    """Cuts pieces by counting points at the edge alone, so empty years cost nothing on the link."""

    def __init__(self, edge: Side) -> None:
        self._edge = edge
        self._length = _ANY_LENGTH
        """The length of the next time range to count. It follows the density of the points that were counted last."""

    def first_of(self, span: Span, max_points: int, selection: Selection) -> Piece:
        """The piece with which a span begins. It has more than half of `max_points`, unless it is the whole span."""
        tallies = TallyTable()
        points = 0
        start = span.first
        while start <= span.last and points <= max_points // 2:
            last, counted = self._count_first_part(Scope(start, span.last, selection.devices), max_points)
            add_tallies(tallies, counted)
            points += sum(tally.points for tally in counted)
            start = last + 1
        return Piece(span._replace(last=start - 1), selection, tallies)

    def _count_first_part(self, scope: Scope, max_points: int) -> tuple[int, tuple[Tally, ...]]:
        """Try ever shorter parts until the edge counts one completely. Returns its last time and its tallies."""
        gap_last: int | None = None
        while True:
            last = min(scope.last, scope.first + self._length - 1) if gap_last is None else gap_last
            tallies, is_complete = self._edge.count(scope._replace(last=last), max_points)
            if is_complete:
                break
            begin, end = times_of(tallies)
            self._length = max(1, (end - begin + 1) // _MOST_CHANGE)
            # The edge has seen only some devices. The time before their first point is probably a gap for the others,
            # too, and may be years long. So the next count takes that whole gap at once.
            gap_last = begin - 1 if begin > scope.first else None
        # Neither a gap nor the short rest of a span tells which length fits.
        if gap_last is None and last < scope.last:
            self._length = self._fitting_length(sum(tally.points for tally in tallies), max_points)
        return last, tallies

    def _fitting_length(self, points: int, max_points: int) -> int:
        """The length that holds three quarters of `max_points`, given the `points` within the present length."""
        if not points:
            return _ANY_LENGTH
        fitting = self._length * max_points * 3 // (4 * points)
        return max(1, min(fitting, _MOST_CHANGE * self._length))
