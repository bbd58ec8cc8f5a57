"""Makes one piece of the centre equal to the edge, as far as the rules of a pipe allow that."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.metagroup.continuous_queries import joined_losses
from iotdb_cluster.metagroup.continuous_query import Loss, LossCause
from iotdb_cluster.metagroup.pipe import Link
from iotdb_cluster.payloads.packed_rows import CELLS_MAX, pack_rows
from iotdb_cluster.pipe.comparison import Comparison, Difference, IsCompared, Kind
from iotdb_cluster.pipe.pieces import Piece, Pieces
from iotdb_cluster.pipe.schemas import SchemaCopy, series_text
from iotdb_cluster.pipe.side import Side
from iotdb_cluster.types.backlog import Span, subtracted, within
from iotdb_cluster.types.paths import WILDCARD, nodes_of
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.pipes import TALLY_MAX_POINTS, WHOLE_DEVICE, Removal
from iotdb_cluster.types.schema import DataType

CALL_BYTES = 768 * 1024
"""Fits the least `frame_max_mb`."""
_REMOVALS_OF_CALL = 500
_GROWTH_OF_EQUAL_PIECES = 8
"""A piece that is equal costs nearly nothing on the link. So the one after it is so many times as large."""


@dataclass(slots=True)
class Counts:
    """What a sender has done since its start."""

    points: int = 0
    expired_points: int = 0
    """These were not stored, because the centre's TTL had passed."""
    deleted_points: int = 0


@dataclass(slots=True)
class Outcome:
    """What has become of the first piece of a span."""

    done: Span
    points: int
    """How many the edge has at these times."""
    has_no_surplus: bool = False
    losses: list[Loss] = field(default_factory=list)


class Copier:
    """`after_request` is called after each request of a long piece."""

    def __init__(self, edge: Side, centre: Side, schemas: SchemaCopy, after_request: Callable[[], None]) -> None:
        self._edge = edge
        self._centre = centre
        self._schemas = schemas
        self._after_request = after_request
        self._pieces = Pieces(edge)
        self._was_equal = False
        self.holder = b""
        self.counts = Counts()

    def copy_changes(self, span: Span) -> Outcome:
        """Points were written at these times. So the edge's values are the newer ones."""
        piece = self._next_piece(span)
        self._send_all(self._comparison(with_surplus=False, is_exact=False), piece)
        return Outcome(Span(piece.first, piece.last), piece.points)

    def check(self, span: Span, link: Link) -> Outcome:
        """The sides may differ at these times, for no known reason. Nothing is removed."""
        piece = self._next_piece(span)
        outcome = Outcome(Span(piece.first, piece.last), piece.points)
        is_kept = bool(within(link.kept, outcome.done))
        if is_kept and link.is_adopted:
            self._add_missing(piece, link, outcome)
            return outcome
        comparison = self._comparison(with_surplus=is_kept, is_exact=False)
        self._send_all(comparison, piece)
        outcome.has_no_surplus = is_kept and not (comparison.may_have_surplus and self._has_surplus(piece))
        return outcome

    def carry_delete(self, span: Span, link: Link) -> Outcome:
        """Remove the points that the edge lacks at these times, of the series that the pattern matches.

        The DELETE itself is never repeated. Its span may be joined from several, and so cover more than they did.
        """
        database, pattern = self._edge.database.path, Pattern.parse(span.deleted)
        names = {device: pattern.measurement_of(nodes_of(database + device)) for device in self._schemas.carried}
        devices = sorted(device for device, name in names.items() if name is not None)
        if not devices:
            return Outcome(span, 0)
        piece = self._next_piece(span, None if len(devices) == len(names) else devices)
        outcome, is_carried = Outcome(Span(piece.first, piece.last, span.deleted), piece.points), self._is_carried()

        def is_deleted(device: str, name: str) -> bool:
            return names.get(device) in (name, WILDCARD) and is_carried(device, name)

        for batch in Comparison(self._edge, self._centre, is_deleted, with_surplus=True).differences(piece):
            self._remove([each for each in batch if each.kind is Kind.SURPLUS], link, outcome)
        return outcome

    # -- comparing -----------------------------------------------------------------------------------------------------

    def _next_piece(self, span: Span, devices: Sequence[str] | None = None) -> Piece:
        points = self._centre.pace.piece_points * (_GROWTH_OF_EQUAL_PIECES if self._was_equal else 1)
        piece = self._pieces.first_of(span, min(points, TALLY_MAX_POINTS // 2), devices)
        self._was_equal = piece.last < span.last
        return piece

    def _is_carried(self) -> IsCompared:
        carried = self._schemas.carried
        return lambda device, name: any((name, data_type) in carried.get(device, ()) for data_type in DataType)

    def _comparison(self, *, with_surplus: bool, is_exact: bool) -> Comparison:
        points = 0 if is_exact else self._centre.pace.request_points
        return Comparison(
            self._edge, self._centre, self._is_carried(), with_surplus=with_surplus, unequal_points=points
        )

    def _has_surplus(self, piece: Piece) -> bool:
        batches = self._comparison(with_surplus=True, is_exact=True).differences(piece)
        return any(each.kind is Kind.SURPLUS for batch in batches for each in batch)

    def _send_all(self, comparison: Comparison, piece: Piece) -> None:
        for batch in comparison.differences(piece):
            self._send([each for each in batch if each.kind is not Kind.SURPLUS])

    def _add_missing(self, piece: Piece, link: Link, outcome: Outcome) -> None:
        """An adopted edge may be an old copy. So the centre keeps its own values where it may know better."""
        outcome.has_no_surplus = True
        for batch in self._comparison(with_surplus=True, is_exact=True).differences(piece):
            sent = []
            for each in batch:
                is_kept = bool(within(link.kept, Span(each.first, each.last)))
                if each.kind is Kind.MISSING or (each.kind is Kind.UNEQUAL and not is_kept):
                    sent.append(each)
                    continue
                outcome.has_no_surplus = False
                if each.kind is Kind.UNEQUAL:
                    outcome.losses.append(self._loss(LossCause.VALUES_KEPT, each, Span(each.first, each.last)))
            self._send(sent)
            outcome.losses = joined_losses(sorted(outcome.losses))

    # -- changing the centre -------------------------------------------------------------------------------------------

    def _remove(self, surplus: Sequence[Difference], link: Link, outcome: Outcome) -> None:
        removals = []
        for each in surplus:
            times = Span(each.first, each.last)
            free, kept = subtracted([times], link.kept), within(link.kept, times)
            removals += [Removal(each.device, each.name, part.first, part.last) for part in free]
            outcome.losses += [self._loss(LossCause.DELETE_NOT_CARRIED, each, part) for part in kept]
            self.counts.deleted_points += 0 if kept else each.points
        outcome.losses = joined_losses(sorted(outcome.losses))
        for low in range(0, len(removals), _REMOVALS_OF_CALL):
            self._centre.remove(self.holder, removals[low : low + _REMOVALS_OF_CALL])
        self._after_request()

    def _loss(self, cause: LossCause, difference: Difference, times: Span) -> Loss:
        series = series_text(self._edge.database.path, difference.device, difference.name)
        return Loss("", cause, series, times.first, times.last)

    def _send(self, batch: Sequence[Difference]) -> None:
        self._after_request()
        if not batch:
            return
        self._was_equal = False
        first, last = min(each.first for each in batch), max(each.last for each in batch)
        for scanned in self._edge.rows(sorted({each.device for each in batch}), first, last):
            rows = self._unexpired(_with_cells(scanned, self._wanted_cells(scanned, batch)))
            for part, packed in self._requests_of(rows):
                begun_s = self._centre.pace.timer.now_s()
                expired = self._centre.write_rows(self.holder, packed)
                self._centre.pace.after_write(part.points, begun_s)
                self.counts.points += part.points - expired
                self.counts.expired_points += expired
                self._after_request()

    def _wanted_cells(self, rows: DeviceRows, batch: Sequence[Difference]) -> dict[ColumnKey, Mask]:
        """For each column, the rows that a batch names, of the series that are carried.

        A series that is too new for the schema is not lost: its changes are still waiting.
        """
        numbers: dict[frozenset[ColumnKey], int] = {}
        carried = [self._schemas.carried.get(device, frozenset()) for device in rows.devices]
        kind_of = np.array([numbers.setdefault(own, len(numbers)) for own in carried]).repeat(rows.counts)
        cells = {key: np.array([key in kind for kind in numbers])[kind_of] for key in rows.columns}
        if batch[0].name == WHOLE_DEVICE:
            return cells
        places = {device: place for place, device in enumerate(rows.devices)}
        named = {name: np.zeros(len(rows), np.bool_) for name, _ in rows.columns}
        for each in batch:
            if each.device in places and each.name in named:
                low, high = rows.bounds(places[each.device])
                times = rows.times[low:high]
                named[each.name][low:high] |= (each.first <= times) & (times <= each.last)
        return {key: mask & named[key[0]] for key, mask in cells.items()}

    def _unexpired(self, rows: DeviceRows) -> DeviceRows:
        refused = self._centre.refused
        if not refused.rules or not len(rows):
            return rows
        left = rows.where(rows.times > np.array([refused.of(device) for device in rows.devices]).repeat(rows.counts))
        self.counts.expired_points += rows.points - left.points
        return left

    def _requests_of(self, rows: DeviceRows) -> Iterator[tuple[DeviceRows, bytes]]:
        """Each request has the size that the link allows when it is made."""
        low, points = 0, rows.points
        while low < len(rows):
            fitting = min(self._centre.pace.request_points * len(rows) // points, CELLS_MAX // len(rows.columns))
            count = min(max(1, fitting), len(rows) - low)
            while (
                len(packed := pack_rows(part := rows.slice(low, low + count).with_values())) > CALL_BYTES and count > 1
            ):
                count = max(1, count * CALL_BYTES * 9 // (10 * len(packed)))
            yield part, packed
            low += count


def _with_cells(rows: DeviceRows, cells: dict[ColumnKey, Mask]) -> DeviceRows:
    if all(mask.all() for mask in cells.values()):
        return rows
    columns = {
        key: Column(column.values, cells[key] if column.valid is None else cells[key] & column.valid)
        for key, column in rows.columns.items()
    }
    return replace(rows, columns=columns).with_values()
