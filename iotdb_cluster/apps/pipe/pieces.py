"""Divides a time range into pieces, each with about as many points as the link carries in a few seconds."""

from collections.abc import Callable
from typing import NamedTuple

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.types.pipes import DigestTable, RangeDigest, Scope, add_digests, times_of
from iotdb_cluster.types.spans import MarkedSpan

_ANY_LENGTH = 1 << 64
_MOST_CHANGE = 8
"""The largest factor by which the length of the next time range grows after its points were counted.

A range without points lifts the limit on the length. After a range with too many points, the length is the extent of
the points that were seen, divided by this factor.
"""


class Selection(NamedTuple):
    """The series that a comparison covers. `devices` is sorted, or None for all devices."""

    devices: tuple[str, ...] | None
    includes: Callable[[str, str], bool]
    """Takes a device and a measurement, and returns True if that series is selected."""


class SpanPiece(NamedTuple):
    """A time range that is compared as a whole, with the edge's point count and checksum for each device in it."""

    span: MarkedSpan
    selection: Selection
    digests: DigestTable

    @property
    def points(self) -> int:
        return sum(digest.points for digest in self.digests.values())


class Pieces:
    """Divides time ranges into pieces that each have about a given number of points.

    The points are counted only at the edge (source), so years without data cause no traffic to the centre (target).
    """

    def __init__(self, edge: PipeClient) -> None:
        self._edge = edge
        self._length = _ANY_LENGTH
        """The length of the next time range whose points are counted. It adapts to the density of the last count."""

    def first_of(self, span: MarkedSpan, max_points: int, selection: Selection) -> SpanPiece:
        """Return the beginning of a time range as a piece to compare, with the checksums of its devices.

        The piece has more than half of `max_points`, unless it is the whole range.
        """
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
        """Count the points in ever shorter beginnings of the scope's time range, until one has few enough points.

        Return the last timestamp of that beginning, and the point count and checksum of each device in it.
        """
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
        """Estimate the length of time that holds 3/4 of `max_points`, if the current length held `points`."""
        if not points:
            return _ANY_LENGTH
        fitting = self._length * max_points * 3 // (4 * points)
        return max(1, min(fitting, _MOST_CHANGE * self._length))
