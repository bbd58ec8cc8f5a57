"""Makes some times of the centre equal to the edge, as far as the rules of a pipe allow that.

Each method takes spans in the order of their urgency, and handles as many of them as the link carries in some seconds.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.metagroup.losses import Loss, LossCause, joined_losses
from iotdb_cluster.metagroup.pipe import Link
from iotdb_cluster.pipe.client import PipeClient
from iotdb_cluster.pipe.comparison import Comparison, Difference, DifferenceKind
from iotdb_cluster.pipe.outbox import Counts, Outbox
from iotdb_cluster.pipe.pieces import Piece, Pieces, Selection
from iotdb_cluster.pipe.schemas import SchemaCopy, series_text
from iotdb_cluster.types.backlog import Span, joined, subtracted, within
from iotdb_cluster.types.paths import WILDCARD, nodes_of
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.pipes import DIGEST_MAX_POINTS, WHOLE_DEVICE, Removal, Scope
from iotdb_cluster.types.schema import DataType

_GROWTH_OF_EQUAL_PIECES = 8
"""A piece that is equal costs nearly nothing on the link. So the one after it is so many times as large."""


@dataclass(slots=True)
class Outcome:
    """What has become of some spans."""

    done: list[Span]
    """Whole spans, and at the end perhaps the first part of one."""
    points: int = 0
    """How many the edge has at these times."""
    without_surplus: list[Span] = field(default_factory=list)
    losses: list[Loss] = field(default_factory=list)

    @classmethod
    def of(cls, pieces: Sequence[Piece]) -> "Outcome":
        return cls([piece.span for piece in pieces], sum(piece.points for piece in pieces))


class Copier:
    """Compares time ranges of both sides, and sends the rows or removals that the centre needs.

    It calls `after_request` after each request, so that the sender can renew its lease during a long piece.
    """

    def __init__(
        self, edge: PipeClient, centre: PipeClient, schemas: SchemaCopy, after_request: Callable[[], None]
    ) -> None:
        self._edge = edge
        self._centre = centre
        self._schemas = schemas
        self._after_request = after_request
        self._pieces = Pieces(edge)
        self._may_grow = False
        """True if the last piece was only a part of its span, and none of its points had to be sent."""
        self.fencing_token = b""
        self.counts = Counts()

    def copy_changes(self, spans: Sequence[Span]) -> Outcome:
        """Points were written at these times. So the edge's values are the newer ones."""
        pieces = self._next_pieces(spans)
        self._send_all(self._comparison(with_surplus=False, is_exact=False), pieces)
        return Outcome.of(pieces)

    def check(self, spans: Sequence[Span], link: Link) -> Outcome:
        """The sides may differ at these times, for no known reason. Nothing is removed."""
        pieces = self._next_pieces(spans)
        outcome = Outcome.of(pieces)
        protected = [piece for piece in pieces if within(link.protected_ranges, piece.span)]
        if protected and link.is_adopted:
            centre_only = self._add_missing(pieces, link, outcome)
        else:
            comparison = self._comparison(with_surplus=bool(protected), is_exact=False)
            self._send_all(comparison, pieces)
            centre_only = self._times_of_surplus(protected) if comparison.may_have_surplus else ()
        centre_only = joined([*centre_only, *self._times_of_foreign_series(protected)])
        outcome.without_surplus = subtracted([piece.span for piece in protected], centre_only)
        return outcome

    def carry_deletes(self, spans: Sequence[Span], link: Link) -> Outcome:
        """Remove the points that the edge lacks at these times, of the series that the patterns match.

        A DELETE itself is never repeated. Its span may be joined from several, and so cover more than they did.
        """
        pieces = self._next_pieces(spans)
        outcome = Outcome.of(pieces)
        with self._outbox() as outbox:
            for batch in self._comparison(with_surplus=True, is_exact=True).differences(pieces):
                self._remove([diff for diff in batch if diff.kind is DifferenceKind.SURPLUS], link, outcome, outbox)
        return outcome

    # -- comparing -----------------------------------------------------------------------------------------------------

    def _next_pieces(self, spans: Sequence[Span]) -> list[Piece]:
        """Small spans are handled together, because each call to the centre costs a round trip."""
        growth = _GROWTH_OF_EQUAL_PIECES if self._may_grow else 1
        max_points = min(growth * self._centre.pace.piece_points, DIGEST_MAX_POINTS // 2)
        pieces: list[Piece] = []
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

    def _selection_of(self, span: Span) -> Selection:
        if not span.deleted:
            return Selection(None, self._is_carried)
        database = self._edge.database.path
        pattern = Pattern.parse(span.deleted)
        names = {device: pattern.measurement_of(nodes_of(database + device)) for device in self._schemas.carried}
        matched = {device: name for device, name in names.items() if name is not None}

        def is_deleted(device: str, name: str) -> bool:
            return matched.get(device) in (name, WILDCARD) and self._is_carried(device, name)

        return Selection(None if len(matched) == len(names) else tuple(sorted(matched)), is_deleted)

    def _is_carried(self, device: str, name: str) -> bool:
        return any((name, data_type) in self._schemas.carried.get(device, ()) for data_type in DataType)

    def _comparison(self, *, with_surplus: bool, is_exact: bool) -> Comparison:
        points = 0 if is_exact else self._centre.pace.request_points
        return Comparison(self._edge, self._centre, with_surplus=with_surplus, unequal_points=points)

    def _times_of_surplus(self, pieces: Sequence[Piece]) -> tuple[Span, ...]:
        times: tuple[Span, ...] = ()
        for batch in self._comparison(with_surplus=True, is_exact=True).differences(pieces):
            times = joined([*times, *(diff.span for diff in batch if diff.kind is DifferenceKind.SURPLUS)])
            self._after_request()
        return times

    def _times_of_foreign_series(self, pieces: Sequence[Piece]) -> list[Span]:
        """The centre has series that are not carried. The edge may create one later, and then a DELETE matches it."""
        devices = self._schemas.foreign_devices
        scopes = [Scope(piece.span.first, piece.span.last, devices) for piece in pieces if devices]
        digests = [digest for table in self._centre.digests(scopes, by_series=True) for digest in table.values()]
        return [Span(digest.first, digest.last) for digest in digests if not self._is_carried(*digest.key)]

    # -- changing the centre -------------------------------------------------------------------------------------------

    @contextmanager
    def _outbox(self) -> Iterator[Outbox]:
        """After an error, its content is forgotten. The times stay pending."""
        outbox = Outbox(self._centre, self.fencing_token, self.counts, self._after_request)
        yield outbox
        outbox.flush()

    def _send_all(self, comparison: Comparison, pieces: Sequence[Piece]) -> None:
        with self._outbox() as outbox:
            for batch in comparison.differences(pieces):
                self._send([diff for diff in batch if diff.kind is not DifferenceKind.SURPLUS], outbox)

    def _add_missing(self, pieces: Sequence[Piece], link: Link, outcome: Outcome) -> tuple[Span, ...]:
        """An adopted edge may be an old copy. So the centre keeps its own points and values; returns their times."""
        centre_only: tuple[Span, ...] = ()
        with self._outbox() as outbox:
            for batch in self._comparison(with_surplus=True, is_exact=True).differences(pieces):
                sent: list[Difference] = []
                left: list[Difference] = []
                for diff in batch:
                    stays = diff.kind is DifferenceKind.SURPLUS or (
                        diff.kind is DifferenceKind.UNEQUAL and within(link.protected_ranges, diff.span)
                    )
                    if stays:
                        left.append(diff)
                    else:
                        sent.append(diff)
                self._send(sent, outbox)
                centre_only = joined([*centre_only, *(diff.span for diff in left)])
                unequal = [(diff, diff.span) for diff in left if diff.kind is DifferenceKind.UNEQUAL]
                self._add_losses(outcome, LossCause.VALUES_KEPT, unequal)
        return centre_only

    def _remove(self, surplus: Sequence[Difference], link: Link, outcome: Outcome, outbox: Outbox) -> None:
        self._after_request()
        for diff in surplus:
            free = subtracted([diff.span], link.protected_ranges)
            outbox.add_removals(Removal(diff.device, diff.name, part.first, part.last) for part in free)
            self.counts.deleted_points += diff.points if free == [diff.span] else 0
        protected = [(diff, part) for diff in surplus for part in within(link.protected_ranges, diff.span)]
        self._add_losses(outcome, LossCause.DELETE_NOT_CARRIED, protected)

    def _add_losses(self, outcome: Outcome, cause: LossCause, lost: Iterable[tuple[Difference, Span]]) -> None:
        database = self._edge.database.path
        new = [Loss("", cause, series_text(database, diff.device, diff.name), *times[:2]) for diff, times in lost]
        outcome.losses = joined_losses(sorted([*outcome.losses, *new]))

    def _send(self, batch: Sequence[Difference], outbox: Outbox) -> None:
        self._after_request()
        if not batch:
            return
        self._may_grow = False
        first, last = min(diff.first for diff in batch), max(diff.last for diff in batch)
        for scanned in self._edge.rows(sorted({diff.device for diff in batch}), first, last):
            outbox.add_rows(_with_cells(scanned, self._wanted_cells(scanned, batch)))

    def _wanted_cells(self, rows: DeviceRows, batch: Sequence[Difference]) -> dict[ColumnKey, Mask]:
        """For each column, the rows that a batch names, of the series that are carried.

        A series that is too new for the schema is not lost: its changes are still waiting.
        """
        numbers: dict[frozenset[ColumnKey], int] = {}
        carried = [self._schemas.carried.get(device, frozenset()) for device in rows.devices]
        kind_of = np.array([numbers.setdefault(keys, len(numbers)) for keys in carried]).repeat(rows.counts)
        cells = {key: np.array([key in kind for kind in numbers])[kind_of] for key in rows.columns}
        if batch[0].name == WHOLE_DEVICE:
            return cells
        places = {device: place for place, device in enumerate(rows.devices)}
        named = {name: np.zeros(len(rows), np.bool_) for name, _ in rows.columns}
        for diff in batch:
            if diff.device in places and diff.name in named:
                low, high = rows.bounds(places[diff.device])
                times = rows.times[low:high]
                named[diff.name][low:high] |= (diff.first <= times) & (times <= diff.last)
        return {key: mask & named[key[0]] for key, mask in cells.items()}


def _with_cells(rows: DeviceRows, cells: dict[ColumnKey, Mask]) -> DeviceRows:
    if all(mask.all() for mask in cells.values()):
        return rows
    columns = {
        key: Column(column.values, cells[key] if column.valid is None else cells[key] & column.valid)
        for key, column in rows.columns.items()
    }
    return replace(rows, columns=columns).with_values()
