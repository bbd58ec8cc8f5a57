"""Cuts a span of time into pieces with about as many points as the link carries in some seconds."""

from collections.abc import Callable
from typing import NamedTuple

from iotdb_cluster.pipe.side import Side, TallyTable, add_tallies, times_of
from iotdb_cluster.types.backlog import Span
from iotdb_cluster.types.pipes import Scope

_ANY_LENGTH = 1 << 64
_MOST_CHANGE = 8
"""One look changes the length of the next by at most this factor, unless it finds no point at all."""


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
    """Only the edge is asked, so empty years cost nothing on the link. It remembers which length has fitted."""

    def __init__(self, edge: Side) -> None:
        self._edge = edge
        self._length = _ANY_LENGTH

    def first_of(self, span: Span, max_points: int, selection: Selection) -> Piece:
        tallies, points, start = TallyTable(), 0, span.first
        empty_until: int | None = None
        while start <= span.last and points <= max_points // 2:
            is_probe, last = empty_until is not None, min(span.last, start + self._length - 1)
            last, empty_until = last if empty_until is None else empty_until, None
            found, is_complete = self._edge.count(Scope(start, last, selection.devices), max_points)
            if not is_complete:
                # Only some devices were seen. Before their first point, there may be nothing at all.
                begin, end = times_of(found)
                self._length = max(1, (end - begin + 1) // _MOST_CHANGE)
                empty_until = begin - 1 if begin > start else None
                continue
            add_tallies(tallies, found)
            more = sum(tally.points for tally in found)
            if not is_probe and last < span.last:
                fitting = self._length * max_points * 3 // (4 * more) if more else _ANY_LENGTH
                self._length = max(1, min(fitting, _MOST_CHANGE * self._length)) if more else _ANY_LENGTH
            points, start = points + more, last + 1
        return Piece(span._replace(last=start - 1), selection, tallies)
