"""Replicates DELETEs by value with whole lists of time ranges (docs/internals/pipes.md, "Deletes").

Such a DELETE leaves thousands of scattered differences, and a comparison would read both sides point by point to find
them. But the edge has listed them. So the sender removes from the centre, without reading its points, all listed times
at which it would remove any point that it found there. The comparison that follows then finds only the exceptions.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache

import numpy as np

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.old_paths import OldPaths
from iotdb_cluster.apps.pipe.outbox import Outbox
from iotdb_cluster.apps.pipe.pieces import SpanPiece
from iotdb_cluster.columns.point_groups import points_by_series
from iotdb_cluster.columns.time_lists import are_listed, gaps_of, grouped, list_of_times
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.listed_deletes import listed_items
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.pipes import WHOLE_DEVICE, DigestTable, Scope, SeriesKey
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import MarkedSpan, SpanKind, union, within

_NewPaths = Mapping[SeriesKey, Sequence[SeriesKey]]


class ListedRemovals:
    """Removes the centre's points at the times that the listed ones among a pipe's pending `deletes` name.

    It spares the times at which the edge has a point again, and those at which the centre may have the only copy: the
    `protected` ranges, expired times, and the times of dropped series.
    """

    def __init__(
        self,
        edge: PipeClient,
        centre: PipeClient,
        old_paths: OldPaths,
        deletes: Sequence[MarkedSpan],
        protected: Sequence[MarkedSpan],
        after_request: Callable[[], None],
    ) -> None:
        self._edge = edge
        self._centre = centre
        self._old_paths = old_paths
        self._deletes = deletes
        self._listed = [span for span in deletes if span.kind is SpanKind.LISTED_DELETE]
        self._dropped = [span for span in deletes if span.kind is SpanKind.DROPPED_SERIES]
        self._protected = SpanList.of(union((span.first, span.last) for span in protected))
        self._after_request = after_request

    def send(self, pieces: Sequence[SpanPiece], outbox: Outbox) -> int:
        """Remove the listed times within some time ranges (`pieces`), and return the number of removed points."""
        return self._send(pieces, self._listed_in, {}, outbox)

    def send_to_old_paths(self, pieces: Sequence[SpanPiece], outbox: Outbox) -> int:
        """Like `send`, for the times of all exact deletes, and for the paths that their series had before a rename."""
        old_paths = self._old_paths
        return self._send(pieces, lambda piece: old_paths.deleted_in(piece, self._deletes), old_paths.new_paths, outbox)

    def _send(
        self,
        pieces: Sequence[SpanPiece],
        deleted_in: Callable[[SpanPiece], Iterable[DeletedTimes]],
        new_paths: _NewPaths,
        outbox: Outbox,
    ) -> int:
        by_pattern: dict[str, list[tuple[SpanPiece, list[DeletedTimes]]]] = {}
        for piece in pieces:
            if listed := grouped(deleted_in(piece)):
                by_pattern.setdefault(piece.span.deleted, []).append((piece, listed))
        # The pieces of one pattern do not overlap, so no point is counted twice.
        return sum(self._send_together(own, new_paths, outbox) for own in by_pattern.values())

    def _send_together(
        self, pieces: Sequence[tuple[SpanPiece, list[DeletedTimes]]], new_paths: _NewPaths, outbox: Outbox
    ) -> int:
        scopes = [Scope(piece.span.first, piece.span.last, _devices_of(listed)) for piece, listed in pieces]
        before = self._centre.digests(scopes)
        removals: list[DeletedTimes] = []
        for (piece, listed), at_centre in zip(pieces, before, strict=True):
            differing = {key for key, digest in at_centre.items() if digest != piece.digests.get(key)}
            if wanted := [each for each in listed if (each.device, WHOLE_DEVICE) in differing]:
                removals += self._without_spared(wanted, piece.span, new_paths)
        if not (removals := grouped(removals)):
            return 0
        outbox.add_removals(removals)
        outbox.flush()
        return max(0, _points_in(before) - _points_in(self._centre.digests(scopes)))

    def _listed_in(self, piece: SpanPiece) -> Iterator[DeletedTimes]:
        """Yield the listed times of the series that a piece covers. Their devices are relative to the database."""
        database = self._edge.database.path
        for span in within(self._listed, piece.span):
            for path, names, spans in listed_items(span.deleted):
                device = path.removeprefix(database)
                included = tuple([name for name in names if piece.selection.includes(device, name)])
                yield DeletedTimes(device, included, spans.within(span.first, span.last))

    def _without_spared(
        self, listed: Sequence[DeletedTimes], times: MarkedSpan, new_paths: _NewPaths
    ) -> Iterator[DeletedTimes]:
        """Yield, for each listed series, the times that may be removed at the centre.

        The edge may also have lost the points of a series under one of its `new_paths`.
        """
        by_series = {(device, name): spans for device, names, spans in listed for name in names}
        written = self._written_again(by_series, times)
        # This also tells how far the points have expired by now.
        self._edge.confirm()
        without = cache(lambda spans, *spared: gaps_of(gaps_of(spans), *spared))
        for key, spans in by_series.items():
            lost = [part for each in (key, *new_paths.get(key, ())) for part in self._lost_at_edge(*each)]
            spared = self._protected, written.get(key, SpanList()), *lost
            yield DeletedTimes(key[0], (key[1],), without(spans, *spared))

    def _lost_at_edge(self, device: str, name: str) -> Iterator[SpanList]:
        """Yield the times at which points of a series have expired at the edge, or were dropped with the series."""
        yield SpanList.of([(LEAST_TIME, max(LEAST_TIME, self._edge.deleted.of(device)))])
        path = series_path(self._edge.database.path + device, name)
        yield from (SpanList.of([span[:2]]) for span in self._dropped if span.pattern.matches(path))

    def _written_again(self, listed: Mapping[SeriesKey, SpanList], times: MarkedSpan) -> dict[SeriesKey, SpanList]:
        """Return the listed times at which the edge has points, by series."""
        devices, names = (sorted(set(each)) for each in zip(*listed, strict=True))
        written: dict[SeriesKey, list[Times]] = {}
        for rows in self._edge.rows(devices, times.first, times.last, names):
            for key, _, points in points_by_series(rows):
                if key in listed and len(again := points.times[are_listed(points.times, listed[key])]):
                    written.setdefault(key, []).append(again)
            self._after_request()
        return {key: list_of_times(np.unique(np.concatenate(own))) for key, own in written.items()}


def _devices_of(listed: Sequence[DeletedTimes]) -> tuple[str, ...]:
    return tuple(sorted({each.device for each in listed}))


def _points_in(tables: Sequence[DigestTable]) -> int:
    return sum(digest.points for table in tables for digest in table.values())
