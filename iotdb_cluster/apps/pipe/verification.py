"""Compares both sides of a pipe, and changes nothing (`iotdb-cluster pipe --verify`)."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC
from enum import Enum, auto
from itertools import pairwise

from iotdb_cluster.apps.pipe.client import PipeClient, check_precisions
from iotdb_cluster.apps.pipe.comparison import Comparison, Difference, DifferenceKind
from iotdb_cluster.apps.pipe.pieces import Pieces, Selection, SpanPiece
from iotdb_cluster.apps.pipe.schema_differences import (
    device_differences,
    key_conflict_text,
    left_out_series,
    left_out_text,
    series_text,
    tag_key_conflicts,
)
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.pipes import DIGEST_MAX_POINTS, ExpiredTimes, PipeSchema, SeriesKey
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import MarkedSpan, joined

WAIT_MAX_S = 120.0
"""How long to wait for a running sender, which may be about to deliver what seems to be missing."""
_ASK_S = 0.5
_TIMES_NAMED = 3

_WORDS = {
    DifferenceKind.MISSING: "missing at the centre",
    DifferenceKind.SURPLUS: "only at the centre",
    DifferenceKind.UNEQUAL: "with another value at the centre",
}


class Mismatch(Enum):
    """The kinds of difference between the two sides of a pipe. Each kind needs another remedy."""

    MISSING = auto()
    CONFLICT = auto()
    """Both sides have the point or the series, but its value, tags, attributes or alias differ."""
    OTHER_TYPE = auto()
    SURPLUS = auto()


_MISMATCHES = {
    DifferenceKind.MISSING: Mismatch.MISSING,
    DifferenceKind.SURPLUS: Mismatch.SURPLUS,
    DifferenceKind.UNEQUAL: Mismatch.CONFLICT,
}


@dataclass(slots=True)
class _Finding:
    """All differing points of one kind, such as those missing at the centre (target), in one device."""

    points: int = 0
    spans: tuple[MarkedSpan, ...] = ()


@dataclass(slots=True)
class Verdict:
    points: int = 0
    """How many points of the edge were compared."""
    skipped_points: int = 0
    """The number of the edge's points that were not compared, because they are older than the centre's TTL."""
    expired_until: str | None = None
    """The time up to which points may have expired at the edge.

    Older points that only the centre has count as no difference.
    """
    mismatches: set[Mismatch] = field(default_factory=set)
    """The kinds of the differences."""
    differences: list[str] = field(default_factory=list)
    """A sentence for each difference of the schemas, and for each kind of differing points in each device."""


class Verification:
    """One comparison of all series and points of a pipe.

    With `with_surplus`, points and series that only the centre has count, too. `show` gets a note on the progress.
    """

    def __init__(
        self, edge: PipeClient, centre: PipeClient, name: str, *, with_surplus: bool, show: Callable[[str], None]
    ) -> None:
        self._edge = edge
        self._centre = centre
        self._name = name
        self._with_surplus = with_surplus
        self._show = show
        self._verdict = Verdict()
        self._incomparable: set[SeriesKey] = set()
        """The series that have different types on the two sides, or that only the centre has."""
        self._refused = ExpiredTimes()
        """The TTL cutoffs up to which the centre (target) refused points when the comparison began."""

    def run(self) -> Verdict:
        for side in (self._edge, self._centre):
            side.only_reads = True
            side.view(self._name)
        check_precisions(self._edge, self._centre)
        self._centre.confirm()
        self._refused = self._centre.refused
        of_schema = self._compare_schemas()
        incomparable = self._incomparable
        of_points = self._compare(self._counted(self._pieces(_divided_by(self._refused), None)))
        if (of_schema or of_points) and self._wait_for_sender():
            remaining = self._compare_schemas()
            # If a series has become comparable only now, its points were not compared. So its difference stands.
            if incomparable <= self._incomparable:
                of_schema = {sentence: kind for sentence, kind in of_schema.items() if sentence in remaining}
            spans = joined(span for finding in of_points.values() for span in finding.spans)
            of_points = self._compare(self._pieces(spans, tuple(sorted({device for device, _ in of_points}))))
        verdict = self._verdict
        verdict.differences = [*sorted(of_schema), *(self._sentence(*key, of_points[key]) for key in of_points)]
        verdict.mismatches = {*of_schema.values(), *(_MISMATCHES[kind] for _, kind in of_points)}
        if (expired := self._edge.deleted.latest) != LEAST_TIME:
            verdict.expired_until = self._time_text(expired) or str(expired)
        return verdict

    def _compare_schemas(self) -> dict[str, Mismatch]:
        """Compare the schemas of both sides. Return the kind of each difference, keyed by its description."""
        edge = self._edge.schema(PipeSchema())
        centre = self._centre.schema(edge)
        differences = device_differences(edge, centre)
        database = self._edge.database.path
        self._incomparable = {series.key for series in left_out_series(device_differences(centre, edge))}
        found: dict[str, Mismatch] = {}
        for left_out in left_out_series(differences):
            if left_out.centre_type is None:
                found[f"{series_text(database, *left_out.key)} is missing at the centre"] = Mismatch.MISSING
            else:
                found[left_out_text(database, left_out)] = Mismatch.OTHER_TYPE
        for device, diff in differences.items():
            for series, _ in diff.other_labels:
                name = series_text(database, device, series.name)
                found[f"{name} has other tags, attributes or another alias"] = Mismatch.CONFLICT
        for path, keys in set(edge.tag_keys) - set(centre.tag_keys):
            name = current_path_text(database + path)
            found[f"{name} lacks the tag keys {', '.join(keys)} at the centre"] = Mismatch.MISSING
        for conflict in tag_key_conflicts(self._centre.database.path, edge, centre):
            found[key_conflict_text(conflict)] = Mismatch.MISSING
        if self._with_surplus:
            for device, diff in device_differences(centre, edge).items():
                for series in diff.missing:
                    found[f"{series_text(database, device, series.name)} is only at the centre"] = Mismatch.SURPLUS
        return found

    def _compare(self, pieces: Iterator[SpanPiece]) -> dict[tuple[str, DifferenceKind], _Finding]:
        findings: dict[tuple[str, DifferenceKind], _Finding] = {}
        for batch in self._differences(pieces):
            by_key: dict[tuple[str, DifferenceKind], list[Difference]] = {}
            for diff in batch:
                by_key.setdefault((diff.device, diff.kind), []).append(diff)
            for key, differences in by_key.items():
                finding = findings.setdefault(key, _Finding())
                finding.points += sum(diff.points for diff in differences)
                finding.spans = joined([*finding.spans, *(diff.span for diff in differences)])
        # Points have expired at the centre meanwhile.
        self._centre.confirm()
        for (device, kind), finding in findings.items():
            expired = self._centre.refused.of(device)
            left = [span for span in finding.spans if span.last > expired]
            finding.spans = tuple(span._replace(first=max(span.first, expired + 1)) for span in left)
            if not left and kind is not DifferenceKind.SURPLUS:
                self._verdict.points -= finding.points
                self._verdict.skipped_points += finding.points
        return {key: findings[key] for key in sorted(findings, key=str) if findings[key].spans}

    def _differences(self, pieces: Iterator[SpanPiece]) -> Iterator[list[Difference]]:
        comparison = Comparison(self._edge, self._centre, with_surplus=self._with_surplus)
        for piece in pieces:
            if piece.span.last > self._refused.earliest:
                for batch in comparison.differences([piece]):
                    yield [diff for diff in batch if diff.last > self._refused.of(diff.device)]
            self._show(f"{self._verdict.points:,} points, up to {self._time_text(piece.span.last) or 'the end'}")

    def _pieces(self, spans: Sequence[MarkedSpan], devices: tuple[str, ...] | None) -> Iterator[SpanPiece]:
        pieces = Pieces(self._edge)
        selection = Selection(devices, lambda *key: key not in self._incomparable)
        for first, last, _ in spans:
            while first <= last:
                piece = pieces.first_of(MarkedSpan(first, last), DIGEST_MAX_POINTS // 2, selection)
                yield piece
                first = piece.span.last + 1

    def _counted(self, pieces: Iterator[SpanPiece]) -> Iterator[SpanPiece]:
        for piece in pieces:
            too_old = [digest for digest in piece.digests.values() if digest.last <= self._refused.of(digest.device)]
            skipped = sum(digest.points for digest in too_old)
            self._verdict.skipped_points += skipped
            self._verdict.points += piece.points - skipped
            yield piece

    def _wait_for_sender(self) -> bool:
        """Wait until a running sender has delivered all that the edge has now.

        Return False if there is no sender, or on timeout.
        """
        timer = self._edge.pace.timer
        view = self._edge.view(self._name)
        since_ms = view.now_ms
        ends_at_s = timer.now_s() + WAIT_MAX_S
        while view.outgoing is not None and view.outgoing.has_sender(view.now_ms) and timer.now_s() < ends_at_s:
            if view.outgoing.delivered_ms >= since_ms:
                return True
            self._show("waiting for the running sender")
            timer.sleep(_ASK_S)
            view = self._edge.view(self._name)
        return False

    def _sentence(self, device: str, kind: DifferenceKind, finding: _Finding) -> str:
        spans = finding.spans
        if len(spans) > _TIMES_NAMED:
            spans = (*spans[: _TIMES_NAMED - 1], MarkedSpan(spans[_TIMES_NAMED - 1].first, spans[-1].last))
        texts = [[self._time_text(time) or str(time) for time in span[:2]] for span in spans]
        times = ", ".join(f"at {first}" if first == last else f"from {first} to {last}" for first, last in texts)
        path = current_path_text(self._edge.database.path + device)
        return f"{path}: {counted(finding.points, 'point')} {_WORDS[kind]}, {times}"

    def _time_text(self, time: int) -> str | None:
        return exact_time_text(time, UTC, self._edge.precision)


def _divided_by(refused: ExpiredTimes) -> list[MarkedSpan]:
    """Divide all of time into ranges at the centre's TTL cutoffs.

    In each range, the centre (target) then either refuses all points of a device as expired, or none.
    """
    ends = sorted({*refused.rules.values(), GREATEST_TIME} - {LEAST_TIME})
    return [MarkedSpan(before + 1, last) for before, last in pairwise([LEAST_TIME - 1, *ends])]
