"""Finds out where the points of two databases differ, while sending as little as possible over the link.

A *digest* is the point count and checksum of a device or series in a time range. The digests of whole devices are
compared first, because they are few and nearly always equal. For a device that differs, those of its series follow.
Times in which a series still differs are halved, until so few points are left that they can be sent, or read from the
centre. Each call to the centre asks about many such ranges, because a round trip may be long.
"""

from collections.abc import Generator, Iterable, Iterator, Sequence
from enum import Enum
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.pieces import Selection, SpanPiece
from iotdb_cluster.columns.checksums import bits_of_values
from iotdb_cluster.columns.comparison import compare_series
from iotdb_cluster.columns.frames import Points, merged_points
from iotdb_cluster.columns.point_groups import points_by_series
from iotdb_cluster.columns.values import TIME
from iotdb_cluster.errors import TypeChanged
from iotdb_cluster.types.pipes import SCOPES_MAX, DigestTable, ExpiredTimes, RangeDigest, Scope, SeriesKey, times_of
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import MarkedSpan, subtracted

READ_MAX_POINTS = 1_000
"""The most points, on both sides together, for which differing series are read and compared point by point.

The limit does not apply to points that all have the same timestamp, because their time range cannot be halved.
"""


class DifferenceKind(Enum):
    MISSING = "missing"
    """Only the edge (source) has points in this time range."""
    SURPLUS = "surplus"
    """Only the centre (target) has points in this time range."""
    UNEQUAL = "unequal"
    """Both sides have points, but these differ.

    If the comparison went down to single points, both sides have the same timestamps with different values.
    """


class Difference(NamedTuple):
    """A time range in which a series differs between the edge (source) and the centre (target).

    If `name` is `WHOLE_DEVICE`, it stands for all series of the device. The range begins and ends with a point, unless
    it was cut afterwards.
    """

    kind: DifferenceKind
    device: str
    name: str
    first: int
    last: int
    points: int

    @classmethod
    def of(cls, kind: DifferenceKind, digest: RangeDigest) -> Difference:
        return cls(kind, digest.device, digest.name, digest.first, digest.last, digest.points)

    @property
    def span(self) -> MarkedSpan:
        return MarkedSpan(self.first, self.last)

    @property
    def key(self) -> SeriesKey:
        return self.device, self.name

    def outside(self, times: Iterable[MarkedSpan]) -> list[Difference]:
        """Return the parts of this difference that lie outside `times`.

        Each part keeps the whole difference's number of `points`, which is then only an upper bound.
        """
        return [self._replace(first=part.first, last=part.last) for part in subtracted([self.span], times)]


class _SuspectRange(NamedTuple):
    """A time range in which some of the selected series may differ."""

    first: int
    last: int
    selection: Selection

    @property
    def scope(self) -> Scope:
        return Scope(self.first, self.last, self.selection.devices)


class Comparison:
    """Finds the differences between the points of the edge (source) and the centre (target) in given time ranges.

    With `with_surplus`, it also looks for points that only the centre has.

    With `unequal_points`, the comparison is not exact: it stops when the differing series or devices of a time range
    together have at most that many points at the edge, because sending them costs less than a closer look.

    A point that only the centre has is not reported if it has expired at the edge. But the edge accepts points at
    expired times again after its TTL or its clock was corrected. `with_reopened` compares the whole history of the
    devices to which that has happened.
    """

    def __init__(
        self,
        edge: PipeClient,
        centre: PipeClient,
        *,
        with_surplus: bool,
        with_reopened: bool = False,
        unequal_points: int = 0,
    ) -> None:
        self._edge = edge
        self._centre = centre
        self._with_surplus = with_surplus
        self._with_reopened = with_reopened
        self._unequal_points = unequal_points
        self.may_have_surplus = False
        """True once the centre (target) was found to have points of a device whose checksum differs from the edge's.

        Some of these points may exist only at the centre.
        """

    def differences(self, pieces: Sequence[SpanPiece]) -> Iterator[list[Difference]]:
        """Yield the differences within the given time ranges (`pieces`), in batches.

        A batch concerns either only whole devices or only series.
        """
        scopes = [Scope(*self._compared_times(piece), piece.selection.devices) for piece in pieces]
        suspects: list[_SuspectRange] = []
        for piece, scope, at_centre in zip(pieces, scopes, self._centre.digests(scopes), strict=True):
            suspects += yield from self._by_devices(piece, scope, at_centre)
        while suspects:
            asked = suspects[:SCOPES_MAX]
            suspects = suspects[SCOPES_MAX:]
            scopes = [suspect.scope for suspect in asked]
            centre_tables = self._centre.digests(scopes, by_series=True)
            # The edge is read last. So a point that it lacks was deleted after the centre had got it.
            edge_tables = self._edge.digests(scopes, by_series=True)
            for suspect, at_centre, at_edge in zip(asked, centre_tables, edge_tables, strict=True):
                suspects[:0] = yield from self._by_series(suspect, at_edge, at_centre)

    def _compared_times(self, piece: SpanPiece) -> tuple[int, int]:
        """Return the first and last timestamp of the part of a time range (`piece`) that must be compared.

        The centre (target) may have years of data that have expired at the edge (source), and should not compute their
        checksums needlessly.
        """
        first, last, _ = piece.span
        begin, end = times_of(list(piece.digests.values())) if piece.digests else (last + 1, last)
        if not self._with_surplus:
            return begin, end
        deleted = self._expired_times()
        return (max(first, min(begin, deleted.earliest + 1)) if deleted.rules else first), last

    def _expired_times(self) -> ExpiredTimes:
        deleted = self._edge.deleted
        if not self._with_reopened:
            return deleted
        refused = self._edge.refused
        rules = {rule: deleted.of(rule) for rule in (*deleted.rules, *refused.rules)}
        return ExpiredTimes({rule: time if time <= refused.of(rule) else LEAST_TIME for rule, time in rules.items()})

    def _by_devices(
        self, piece: SpanPiece, scope: Scope, at_centre: DigestTable
    ) -> Generator[list[Difference], None, list[_SuspectRange]]:
        """Compare the point counts and checksums of whole devices in one time range.

        Yield the differences that need no closer look, and return the ranges that do.
        """
        missing, surplus, mixed = _sorted_out(piece.digests, at_centre, piece.digests.keys() | at_centre.keys())
        self.may_have_surplus |= bool(surplus or mixed)
        is_small = sum(mine.points for mine, _ in mixed) <= self._unequal_points
        differences = [Difference.of(DifferenceKind.MISSING, digest) for digest in missing]
        differences += [Difference.of(DifferenceKind.UNEQUAL, mine) for mine, _ in mixed if is_small]
        if differences:
            yield differences
        suspect_devices = [mine.device for mine, _ in mixed if not is_small]
        suspect_devices += [digest.device for digest in surplus if self._with_surplus]
        selection = piece.selection._replace(devices=tuple(sorted(suspect_devices)))
        return [_SuspectRange(scope.first, scope.last, selection)] if suspect_devices else []

    def _by_series(
        self, suspect: _SuspectRange, at_edge: DigestTable, at_centre: DigestTable
    ) -> Generator[list[Difference], None, list[_SuspectRange]]:
        """Compare the point counts and checksums of single series in a time range that may differ.

        Yield the differences found. If too many points are left to compare them one by one, return the two halves of
        their time range for a closer look.
        """
        keys = [key for key in at_edge.keys() | at_centre.keys() if suspect.selection.includes(*key)]
        missing, surplus, mixed = _sorted_out(at_edge, at_centre, keys)
        differences = [Difference.of(DifferenceKind.MISSING, digest) for digest in missing]
        differences += [Difference.of(DifferenceKind.SURPLUS, digest) for digest in surplus]
        halves: list[_SuspectRange] = []
        if mixed:
            begin, end = times_of([digest for pair in mixed for digest in pair])
            unequal = {mine.key for mine, _ in mixed}
            points = sum(mine.points for mine, _ in mixed)
            if self._unequal_points and (begin == end or points <= self._unequal_points):
                differences += [Difference.of(DifferenceKind.UNEQUAL, mine) for mine, _ in mixed]
            elif begin == end or points + sum(theirs.points for _, theirs in mixed) <= READ_MAX_POINTS:
                differences += self._by_points(unequal, begin, end)
            else:
                selection = Selection(tuple(sorted({device for device, _ in unequal})), lambda *key: key in unequal)
                middle = (begin + end) // 2
                halves = [_SuspectRange(begin, middle, selection), _SuspectRange(middle + 1, end, selection)]
        yield self._wanted(differences)
        return halves

    def _wanted(self, differences: Iterable[Difference]) -> list[Difference]:
        """Filter out surplus (points that only the centre has) if it is not asked for, or has expired at the edge.

        This uses the TTL cutoffs that the edge (source) has reported after its points were read, so that points which
        expired during the comparison do not count.
        """
        deleted = self._expired_times()
        wanted = []
        for difference in differences:
            if difference.kind is not DifferenceKind.SURPLUS:
                wanted.append(difference)
            elif self._with_surplus and difference.last > (expired := deleted.of(difference.device)):
                wanted.append(difference._replace(first=max(difference.first, expired + 1)))
        return wanted

    def _by_points(self, keys: set[SeriesKey], first: int, last: int) -> list[Difference]:
        types: dict[SeriesKey, DataType] = {}
        at_centre = _points_of(self._centre, keys, first, last, types)
        at_edge = _points_of(self._edge, keys, first, last, types)
        self._edge.confirm()
        none = Points(np.empty(0, TIME), np.empty(0, np.uint64))
        return [run for key in sorted(keys) for run in _runs_of(key, at_edge.get(key, none), at_centre.get(key, none))]


def _sorted_out(
    at_edge: DigestTable, at_centre: DigestTable, keys: Iterable[SeriesKey]
) -> tuple[list[RangeDigest], list[RangeDigest], list[tuple[RangeDigest, RangeDigest]]]:
    """Compare the digests (point counts and checksums) of both sides of a pipe, for the series or devices in `keys`.

    Return those that only the edge (source) has, those that only the centre (target) has, and the pairs that differ.
    """
    missing = []
    surplus = []
    mixed = []
    for key in sorted(keys):
        if key not in at_centre:
            missing.append(at_edge[key])
        elif key not in at_edge:
            surplus.append(at_centre[key])
        elif at_edge[key] != at_centre[key]:
            mixed.append((at_edge[key], at_centre[key]))
    return missing, surplus, mixed


def _points_of(
    side: PipeClient, keys: set[SeriesKey], first: int, last: int, types: dict[SeriesKey, DataType]
) -> dict[SeriesKey, Points]:
    """Read the timestamps and value bits of the given series from one side of the pipe.

    The type of each series is recorded in `types`. If `types` already has another one, this raises `TypeChanged`,
    because equal values of two types have different bits.
    """
    parts: dict[SeriesKey, list[Points]] = {}
    names = sorted({name for _, name in keys})
    for rows in side.rows(sorted({device for device, _ in keys}), first, last, names):
        for key, data_type, points in points_by_series(rows):
            if key in keys:
                if types.setdefault(key, data_type) is not data_type:
                    raise TypeChanged(f"a series {key[1]} has got another type while it was compared: try again")
                parts.setdefault(key, []).append(Points(points.times, bits_of_values(points.values, data_type)))
    return {key: merged_points(chunks) for key, chunks in parts.items()}


def _runs_of(key: SeriesKey, mine: Points, theirs: Points) -> Iterator[Difference]:
    """Yield a `Difference` for each run of consecutive timestamps at which a series differs in the same way."""
    times = np.union1d(mine.times, theirs.times)
    is_stored, is_same = compare_series(mine, theirs)
    masks = {
        DifferenceKind.MISSING: np.isin(times, mine.times[~is_stored]),
        DifferenceKind.SURPLUS: ~np.isin(times, mine.times),
        DifferenceKind.UNEQUAL: np.isin(times, mine.times[is_stored & ~is_same]),
    }
    for kind, mask in masks.items():
        for low, high in _true_ranges(mask):
            yield Difference(kind, *key, int(times[low]), int(times[high - 1]), high - low)


def _true_ranges(mask: NDArray[np.bool_]) -> list[list[int]]:
    borders: list[list[int]] = np.flatnonzero(np.diff(mask, prepend=False, append=False)).reshape(-1, 2).tolist()
    return borders
