"""Makes the centre's points in given time ranges equal to the edge's, as far as the rules of a pipe allow.

The *edge* is the source cluster, and the *centre* is the target. Each method that returns an `Outcome` takes time
ranges (*spans*) in the order of their urgency, and handles as much of them as the network link carries in some seconds.
It divides them into *pieces*, which are compared and finished as a whole. A *loss* is a record, shown to the user, of a
time range in which the sides may stay different.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager

import numpy as np

from iotdb_cluster.apps.pipe.agenda import Outcome
from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.comparison import Comparison, Difference, DifferenceKind
from iotdb_cluster.apps.pipe.conflicts import Conflicts
from iotdb_cluster.apps.pipe.listed_removals import ListedRemovals
from iotdb_cluster.apps.pipe.old_paths import OldPaths
from iotdb_cluster.apps.pipe.outbox import Counts, Outbox
from iotdb_cluster.apps.pipe.pieces import Pieces, Selection, SpanPiece
from iotdb_cluster.apps.pipe.schema_differences import series_text
from iotdb_cluster.apps.pipe.schemas import SchemaCopy
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause, joined_losses
from iotdb_cluster.cluster.metagroup.pipes.deletes import judge_surplus
from iotdb_cluster.cluster.metagroup.pipes.pipe import Link
from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.point_groups import PointGroup, points_where
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import WILDCARD, nodes_of, series_path
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.pipes import DIGEST_MAX_POINTS, WHOLE_DEVICE, RangeDigest, Scope, SeriesKey
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.series_ranges import SeriesRanges
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan, SpanKind, joined, subtracted, within
from iotdb_cluster.types.widening import NARROWER, check_not_widened

_GROWTH_OF_EQUAL_PIECES = 8
"""The factor by which the next compared time range may have more points if the last one was equal on both sides.

For an equal range, only checksums cross the network.
"""


class Copier:
    """Compares time ranges of both sides, and sends the rows or removals that the centre needs.

    It calls `after_request` after each request that writes or removes points and for each batch of differences, so that
    the sender can renew its lease while a large time range is copied.
    """

    def __init__(
        self,
        edge: PipeClient,
        centre: PipeClient,
        schemas: SchemaCopy,
        conflicts: Conflicts,
        after_request: Callable[[], None],
    ) -> None:
        self._edge = edge
        self._centre = centre
        self._schemas = schemas
        self._conflicts = conflicts
        self._after_request = after_request
        self._pieces = Pieces(edge)
        self._may_grow = False
        """True if the last compared time range was only a part of the requested one, and no point had to be sent."""
        self.fencing_token = b""
        self.counts = Counts()
        self.old_paths = OldPaths(edge, schemas)

    def copy_changes(self, spans: Sequence[MarkedSpan]) -> Outcome:
        """Send the points of the changed time ranges that the centre lacks or has with other values.

        A changed range does not lift the protection of the centre's own values (see `conflicts.py`), because it does
        not say which series were written at the edge. Only `--overwrite` replaces such values, after it has saved them.
        """
        pieces = self._next_pieces(spans)
        outcome = Outcome.of(pieces)
        if self._may_conflict(pieces):
            self._send_exactly(pieces, outcome, with_surplus=False)
        else:
            self._send_all(self._comparison(with_surplus=False, is_exact=False), pieces, outcome)
        return outcome

    def check(self, spans: Sequence[MarkedSpan], link: Link) -> Outcome:
        """Compare time ranges in which the sides may differ for no known reason, and send what the centre needs.

        Nothing is removed.
        """
        pieces = self._next_pieces(spans)
        outcome = Outcome.of(pieces)
        protected = [piece for piece in pieces if within(link.protected_ranges, piece.span)]
        if self._may_conflict(pieces):
            centre_only = self._send_exactly(pieces, outcome, with_surplus=bool(protected))
        else:
            comparison = self._comparison(with_surplus=bool(protected), is_exact=False)
            self._send_all(comparison, pieces, outcome)
            centre_only = self._times_of_surplus(protected) if comparison.may_have_surplus else ()
        centre_only = joined([*centre_only, *self._times_of_foreign_series(protected)])
        outcome.without_surplus = subtracted([piece.span for piece in protected], centre_only)
        return outcome

    def carry_deletes(self, spans: Sequence[MarkedSpan], link: Link, deletes: Sequence[MarkedSpan] | None) -> Outcome:
        """Replicate deletes: remove the centre's points that the edge lacks, in the series and time ranges of `spans`.

        Some points stay, and are reported as losses, such as protected ones and those whose deletion is in doubt. A
        DELETE statement itself is never repeated. A time range in `spans` may be merged from several statements, and so
        cover more than they did. `deletes` says what the statements named. It is None if the edge cannot tell, because
        they are from before format 9.
        """
        if self._conflicts.protects_all:
            link = link._replace(protected_ranges=(ALL_TIMES,))
        pieces = self._next_pieces(spans)
        outcome = Outcome.of(pieces)
        with self._outbox(outcome) as outbox:
            if deletes:
                protected = link.protected_ranges
                listed = ListedRemovals(
                    self._edge, self._centre, self.old_paths, deletes, protected, self._after_request
                )
                # The old paths go first, because a rename at the centre may move their points at any moment.
                self.counts.deleted_points += listed.send_to_old_paths(pieces, outbox)
                self._list_losses_of_old_paths(pieces, deletes, protected, outcome)
                if self._centre.takes_lists:
                    self.counts.deleted_points += listed.send(pieces, outbox)
            for surplus in self._deleted_points(pieces, outcome):
                named = surplus if deletes is None else self._named_by(deletes, surplus, outcome)
                self._remove(named, link, outcome, outbox)
        return outcome

    def times_without_dropped_series(self, deletes: Sequence[MarkedSpan]) -> list[MarkedSpan]:
        """Return the time ranges before and after the centre's points of the series that the edge has just dropped.

        The centre (target) may now have the only copy of these points. So if the edge (source) creates such a series
        again, a DELETE is replicated only within the returned ranges.
        """
        free: list[MarkedSpan] = []
        for dropped in deletes:
            if dropped.kind is SpanKind.DROPPED_SERIES and dropped.last == GREATEST_TIME:
                matches, paths_of = dropped.pattern.matches, self.old_paths.paths_of
                keys = {key for key in self._schemas.series_at_centre() if any(map(matches, paths_of(key)))}
                times = self._extent_at_centre(keys)
                free += subtracted([dropped], [times._replace(deleted=dropped.deleted)] if times else [])
        return free

    def list_deletes(self, spans: Sequence[MarkedSpan]) -> Outcome:
        """Report the centre's points that were deleted at the edge as losses, for a pipe that replicates no deletes."""
        pieces = self._next_pieces(spans)
        outcome = Outcome.of(pieces)
        for surplus in self._deleted_points(pieces, outcome):
            self._add_losses(outcome, LossCause.DELETE_SWITCHED_OFF, [(diff.key, diff.span) for diff in surplus])
        return outcome

    # -- comparing -----------------------------------------------------------------------------------------------------

    def _next_pieces(self, spans: Sequence[MarkedSpan]) -> list[SpanPiece]:
        """Return the next time ranges (pieces) to compare, from the beginning of `spans`.

        Together they have up to about as many points as the network link carries in some seconds. They may have several
        times as many if the previous piece was only a part of its time range, and needed no points sent.
        """
        growth = _GROWTH_OF_EQUAL_PIECES if self._may_grow else 1
        max_points = min(growth * self._centre.pace.piece_points, DIGEST_MAX_POINTS // 2)
        pieces: list[SpanPiece] = []
        points = 0
        for span in spans:
            piece = self._pieces.first_of(span, max_points, self._selection_of(span))
            pieces.append(piece)
            points += piece.points
            has_rest = piece.span != span
            self._may_grow = has_rest
            if has_rest or points > max_points // 2:
                break
        return pieces

    def _selection_of(self, span: MarkedSpan) -> Selection:
        if not span.deleted:
            return Selection(None, self._schemas.is_carried)
        database = self._edge.database.path
        pattern = Pattern.parse(span.deleted)
        names = {device: pattern.measurement_of(nodes_of(database + device)) for device in self._schemas.carried}
        matched = {device: name for device, name in names.items() if name is not None}

        def is_deleted(device: str, name: str) -> bool:
            return matched.get(device) in (name, WILDCARD) and self._schemas.is_carried(device, name)

        return Selection(None if len(matched) == len(names) else tuple(sorted(matched)), is_deleted)

    def _may_conflict(self, pieces: Sequence[SpanPiece]) -> bool:
        return any(self._conflicts.need_exact_comparison(piece.span) for piece in pieces)

    def _comparison(self, *, with_surplus: bool, is_exact: bool) -> Comparison:
        points = 0 if is_exact else self._centre.pace.request_points
        return Comparison(self._edge, self._centre, with_surplus=with_surplus, unequal_points=points)

    def _times_of_surplus(self, pieces: Sequence[SpanPiece]) -> tuple[MarkedSpan, ...]:
        times: tuple[MarkedSpan, ...] = ()
        for batch in self._comparison(with_surplus=True, is_exact=True).differences(pieces):
            times = joined([*times, *(diff.span for diff in batch if diff.kind is DifferenceKind.SURPLUS)])
            self._after_request()
        return times

    def _times_of_foreign_series(self, pieces: Sequence[SpanPiece]) -> list[MarkedSpan]:
        """Return the time ranges in which the centre has points of series that the pipe does not replicate.

        The edge may create such a series later, and a DELETE would then match it.
        """
        digests = self._series_at_centre(pieces, self._schemas.foreign_devices)
        return [
            MarkedSpan(digest.first, digest.last) for digest in digests if not self._schemas.is_carried(*digest.key)
        ]

    def _left_out_at_centre(self, pieces: Sequence[SpanPiece]) -> list[tuple[SeriesKey, MarkedSpan]]:
        """Return the time ranges in which the centre (target) has points of series that the pipe leaves out.

        A series is left out if it cannot be replicated, for example because it has another type at the centre.
        """
        keys = {series.key for series in self._schemas.left_out}
        digests = self._series_at_centre(pieces, tuple(sorted({device for device, _ in keys})))
        return [(digest.key, MarkedSpan(digest.first, digest.last)) for digest in digests if digest.key in keys]

    def _series_at_centre(self, pieces: Sequence[SpanPiece], devices: tuple[str, ...]) -> list[RangeDigest]:
        scopes = [Scope(piece.span.first, piece.span.last, devices) for piece in pieces if devices]
        return [digest for table in self._centre.digests(scopes, by_series=True) for digest in table.values()]

    def _extent_at_centre(self, keys: Collection[SeriesKey]) -> MarkedSpan | None:
        """Return the time range of the centre's points of these series, or None if it has none."""
        devices = tuple(sorted({device for device, _ in keys}))
        scopes = [Scope(LEAST_TIME, GREATEST_TIME, devices)] if devices else []
        tables = self._centre.digests(scopes, by_series=True)
        digests = [digest for table in tables for digest in table.values() if digest.key in keys]
        if not digests:
            return None
        return MarkedSpan(min(digest.first for digest in digests), max(digest.last for digest in digests))

    def _named_by(
        self, deletes: Sequence[MarkedSpan], surplus: Sequence[Difference], outcome: Outcome
    ) -> list[Difference]:
        """Return those parts of the centre's extra points that a DELETE has certainly removed at the edge.

        Parts that are in doubt, or of which the centre has the only copy, are added to `outcome` as losses.
        """
        named: list[Difference] = []
        for diff in surplus:
            verdict = judge_surplus(deletes, _path_of(self._edge.database.path, diff.key), diff.span)
            for first, last, _ in verdict.removed:
                named.append(diff._replace(first=first, last=last, points=min(diff.points, last - first + 1)))
            self._add_losses(outcome, LossCause.DELETE_UNCLEAR, [(diff.key, part) for part in verdict.unclear])
            self._add_losses(outcome, LossCause.DELETE_OF_ONLY_COPY, [(diff.key, part) for part in verdict.only_copy])
        return named

    def _list_losses_of_old_paths(
        self,
        pieces: Sequence[SpanPiece],
        deletes: Sequence[MarkedSpan],
        protected: Sequence[MarkedSpan],
        outcome: Outcome,
    ) -> None:
        if not protected and all(span.is_exact for span in deletes):
            return
        lost: dict[LossCause, list[tuple[SeriesKey, MarkedSpan]]] = {}
        for piece in pieces:
            devices = tuple(sorted({device for device, _ in self.old_paths.selected_by(piece)}))
            digests = self._series_at_centre([piece], devices)
            extents = {digest.key: MarkedSpan(digest.first, digest.last) for digest in digests}
            for cause, key, times in self.old_paths.losses_in(piece, deletes, protected, extents):
                lost.setdefault(cause, []).append((key, times))
        for cause, own in lost.items():
            self._add_losses(outcome, cause, own)

    def _deleted_points(self, pieces: Sequence[SpanPiece], outcome: Outcome) -> Iterator[list[Difference]]:
        """Yield, in batches, the points that only the centre (target) has within the time ranges of deletes.

        Some points are added to `outcome` as losses instead: those that may have expired at the edge (source) rather
        than been deleted, and those of series that the pipe cannot replicate.
        """
        database = self._edge.database.path
        for piece in pieces:
            pattern = Pattern.parse(piece.span.deleted)
            for (device, name), times in self._left_out_at_centre([piece]):
                if pattern.measurement_of(nodes_of(database + device)) in (name, WILDCARD):
                    self._add_losses(outcome, LossCause.DELETE_LEFT_OUT, [((device, name), times)])
        for batch in Comparison(self._edge, self._centre, with_surplus=True, with_reopened=True).differences(pieces):
            surplus = []
            doubtful = []
            for diff in batch:
                if diff.kind is DifferenceKind.SURPLUS:
                    expired = MarkedSpan(LEAST_TIME, self._edge.deleted.of(diff.device))
                    doubtful += [(diff.key, part) for part in within([diff.span], expired)]
                    surplus += diff.outside([expired])
            self._add_losses(outcome, LossCause.DELETE_AFTER_EXPIRY, doubtful)
            self._after_request()
            yield surplus

    # -- changing the centre -------------------------------------------------------------------------------------------

    @contextmanager
    def _outbox(self, outcome: Outcome) -> Iterator[Outbox]:
        """Provide an `Outbox` for writes to the centre, and flush it at the end of the block.

        After an error, its content is discarded, and the time ranges stay pending.
        """
        outbox = Outbox(self._centre, self.fencing_token, self.counts, self._conflicts.saved, self._after_request)
        yield outbox
        outbox.flush()
        for device, times in outbox.too_old.items():
            path = current_path_text(self._edge.database.path + device)
            outcome.too_old.append(Loss("", LossCause.TOO_OLD_FOR_CENTRE, path, times.first, times.last))

    def _send_all(self, comparison: Comparison, pieces: Sequence[SpanPiece], outcome: Outcome) -> None:
        with self._outbox(outcome) as outbox:
            for batch in comparison.differences(pieces):
                self._send([diff for diff in batch if diff.kind is not DifferenceKind.SURPLUS], outbox)

    def _send_exactly(
        self, pieces: Sequence[SpanPiece], outcome: Outcome, *, with_surplus: bool
    ) -> tuple[MarkedSpan, ...]:
        """Compare point by point, and send the missing and differing points, except over the centre's protected values.

        Return the time ranges in which the centre (target) keeps conflicting values and, `with_surplus`, those in which
        it has points that the edge (source) lacks. With `--overwrite`, protected values are saved and replaced, too.
        """
        centre_only: tuple[MarkedSpan, ...] = ()
        # The values of a left-out series cannot be compared yet. They stay protected for the day when they can.
        kept = SeriesRanges().with_ranges(
            (key, part)
            for key, times in self._left_out_at_centre(pieces)
            for part in self._conflicts.protected_within(key, times)
        )
        with self._outbox(outcome) as outbox:
            for batch in self._comparison(with_surplus=with_surplus, is_exact=True).differences(pieces):
                missing = [diff for diff in batch if diff.kind is DifferenceKind.MISSING]
                surplus = [diff.span for diff in batch if diff.kind is DifferenceKind.SURPLUS]
                replaced, conflicts = self._resolve([diff for diff in batch if diff.kind is DifferenceKind.UNEQUAL])
                self._send(missing + replaced, outbox)
                self._add_losses(outcome, LossCause.VALUES_KEPT, conflicts)
                kept = kept.with_ranges(conflicts)
                centre_only = joined([*centre_only, *surplus, *(times for _, times in conflicts)])
        if outcome.losses:
            self._may_grow = False  # Conflicts are read from the centre, which takes as long as sending them.
        self._conflicts.after_comparison(outcome.done, kept)
        return centre_only

    def _resolve(self, unequal: list[Difference]) -> tuple[list[Difference], list[tuple[SeriesKey, MarkedSpan]]]:
        """Divide differing values into those that the edge (source) overwrites, and those that the centre keeps.

        With `--overwrite`, the centre's values are saved to files, and all are overwritten.
        """
        if unequal and self._conflicts.saved is not None:
            for rows in self._rows_of(self._centre, unequal):
                self._conflicts.saved.add_rows(rows)
            self._centre.confirm()
            return unequal, []
        replaced = []
        kept = []
        for diff in unequal:
            protected = self._conflicts.protected_within(diff.key, diff.span)
            replaced += diff.outside(protected)
            kept += [(diff.key, times) for times in protected]
        return replaced, kept

    def _remove(self, surplus: Sequence[Difference], link: Link, outcome: Outcome, outbox: Outbox) -> None:
        for diff in surplus:
            free = subtracted([diff.span], link.protected_ranges)
            outbox.add_removals(DeletedTimes(diff.device, (diff.name,), SpanList.of([part[:2]])) for part in free)
            self.counts.deleted_points += diff.points if free == [diff.span] else 0
        protected = [(diff.key, part) for diff in surplus for part in within(link.protected_ranges, diff.span)]
        self._add_losses(outcome, LossCause.DELETE_NOT_CARRIED, protected)

    def _add_losses(self, outcome: Outcome, cause: LossCause, lost: Iterable[tuple[SeriesKey, MarkedSpan]]) -> None:
        database = self._edge.database.path
        new = [Loss("", cause, series_text(database, *key), times.first, times.last) for key, times in lost]
        outcome.losses = joined_losses(sorted([*outcome.losses, *new]))

    def _send(self, batch: Sequence[Difference], outbox: Outbox) -> None:
        self._after_request()
        if not batch:
            return
        self._may_grow = False
        for rows in self._rows_of(self._edge, batch):
            outbox.add_rows(rows)

    def _rows_of(self, side: PipeClient, batch: Sequence[Difference]) -> Iterator[DeviceRows]:
        first, last = min(diff.first for diff in batch), max(diff.last for diff in batch)
        names: list[str] | None = None
        ranges: dict[SeriesKey, list[Difference]] | None = None
        if batch[0].name != WHOLE_DEVICE:
            names = sorted({diff.name for diff in batch})
            ranges = {}
            for diff in batch:
                ranges.setdefault(diff.key, []).append(diff)
        for scanned in side.rows(sorted({diff.device for diff in batch}), first, last, names):
            yield points_where(scanned, lambda group: self._are_carried(group) & _are_named(group, ranges))

    def _are_carried(self, group: PointGroup) -> Mask:
        """Tell for each point whether its series is replicated.

        The points of a series that was created after the schema was last read are skipped but not lost, because the
        edge still lists their time ranges as changed. That is not true of a series whose type was widened meanwhile, so
        this raises `TypeChanged` for it.
        """
        carried, data_type = self._schemas.carried, group.data_type
        is_carried = np.array([(name, data_type) in carried.get(device, ()) for device, name in group.series])
        for number in np.flatnonzero(~is_carried).tolist():
            device, name = group.series[number]
            for narrower in NARROWER.get(data_type, ()):
                if (name, narrower) in carried.get(device, ()):
                    check_not_widened(f"a series {name}", narrower, data_type)
        return is_carried[group.series_of]


def _are_named(group: PointGroup, ranges: Mapping[SeriesKey, Sequence[Difference]] | None) -> Mask:
    """Tell for each point whether it lies in one of the differences of its series. With None, all points do."""
    is_named = np.full(len(group), ranges is None)
    if ranges is not None:
        times = group.times
        for key, positions in group.by_series():
            own = times[positions]
            for diff in ranges.get(key, ()):
                is_named[positions[own.searchsorted(diff.first) : own.searchsorted(diff.last, "right")]] = True
    return is_named


def _path_of(database: str, key: SeriesKey) -> str:
    return series_path(database + key[0], key[1])
