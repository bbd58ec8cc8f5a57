"""Chooses the replica that serves each time range of a copy (docs/internals/storage.md, "Unknown ranges").

One offer fixes the log index, the schema and the slots of a copy. But its replica may be damaged or outvoted in some
time ranges, which the offer names as *unknown*. For these, the receiver asks *helpers*: its own store, and the other
members. A helper is usually at another log index, so it may serve a range only with a proof that it has the points that
the offer should have there. The proof is the same entry, a record that no entry in between has changed the range, or an
equal saved checksum. A slot move needs no such proof (see `RangeSources`).

For example, the leader offers entry 900 with Monday damaged, and a helper is at entry 950. If entries 901 to 950 only
wrote to Friday, the helper serves Monday.

In a disputed range, the receiver keeps its own points if the range is unchanged, because only a person may decide a
dispute. `tests/models/partial_copy.py` searches these rules.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby

import structlog

from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import FileDamaged, RequestError
from iotdb_cluster.protocol.payloads.periods import Detail
from iotdb_cluster.storage.timeseries.epochs import is_unchanged
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.periods import PeriodSummary, sum_of
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import MarkedSpan, Pair, SpanLike, overlapping, pair_up
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange

log = structlog.get_logger()

Helper = Callable[[], Awaitable[RemoteHistory]]
"""A function that gets another replica's offer of its files, or raises a `RequestError`.

It is called only if the source of the copy cannot serve some time range.
"""


class RangeUnavailable(FileDamaged):
    """The error for a time range that none of the responding replicas can serve."""

    @classmethod
    def of(cls, unknown: UnknownRange) -> RangeUnavailable:
        return cls(
            f"no replica can serve {unknown.database} from the timestamp {unknown.first} to {unknown.last} now. "
            "'iotdb-cluster status' says why, and what to do"
        )


@dataclass(frozen=True, slots=True, eq=False)
class OfferedRun:
    """Consecutive periods (sets of files with overlapping time ranges) that one replica offers."""

    offer: RemoteHistory
    periods: Sequence[PeriodSummary]


@dataclass(frozen=True, slots=True)
class _OfferedPeriod:
    first: int
    last: int
    summary: PeriodSummary
    offer: RemoteHistory
    position: int
    """The index of this period in the list of its offer's periods."""


_OfferedRange = _OfferedPeriod | UnknownRange


@dataclass(slots=True)
class DatabaseSources:
    """The replica from which a copy takes each time range of one database.

    A range in which the main source is damaged or outvoted, and which no other replica serves, keeps the main source's
    files.
    """

    ranges: list[_OfferedRange]
    losses: list[FileLoss] = field(default_factory=list)
    """The lost files that the other replicas have recorded in the time ranges that they serve."""
    unproved: set[UnknownRange] = field(default_factory=set)
    """The unknown ranges for which another replica failed to respond, or could not prove that it has the right
    points.
    """

    @property
    def unavailable(self) -> list[UnknownRange]:
        return _unknown_in(self.ranges)

    def runs(self) -> Iterator[OfferedRun]:
        """Yield the chosen periods (sets of overlapping files), oldest first, grouped while they are consecutive in one
        replica's offer.
        """
        numbered = enumerate(_periods_in(self.ranges))
        for _, run in groupby(numbered, key=lambda pair: (id(pair[1].offer), pair[1].position - pair[0])):
            periods = [period for _, period in run]
            yield OfferedRun(periods[0].offer, [period.summary for period in periods])


@dataclass(frozen=True, slots=True)
class OwnSide:
    """The receiver's own store in the form of an offer, and the time ranges by database in which replicas disagree.

    A copy keeps the receiver's points in these ranges if it can. The offer names only the damaged ranges as unknown.
    """

    offer: RemoteHistory
    disputed: Mapping[str, Sequence[MarkedSpan]]


class RangeSources:
    """Chooses the replica from which a copy takes each time range, if the main source is damaged or outvoted in some.

    It asks each of the `helpers` (other replicas) for its offer at most once, and only while a range lacks a source. It
    keeps its choices, so that all plans agree.

    A helper must prove that it has the right points, unless `is_move` is set. Once a move has stopped the writes, all
    replicas have the same points. Before that, any points will do, because the last round of the move compares them
    again.
    """

    def __init__(
        self,
        offer: RemoteHistory,
        helpers: Sequence[Helper] = (),
        *,
        is_move: bool = False,
        own_side: OwnSide | None = None,
    ) -> None:
        self._offer = offer
        self._helpers = helpers
        self._is_move = is_move
        self._own_side = own_side
        self._offers: dict[int, RemoteHistory | None] = {}
        self._chosen: dict[str, DatabaseSources] = {}

    async def of_database(self, path: str, first: int = LEAST_TIME) -> DatabaseSources:
        """Return the replica and the files for each time range of a database, from the timestamp `first` on.

        `first` is ignored if the offer has unknown ranges in the database, or the receiver has disputes. An offer with
        unknown ranges has no marks (`history_marks.py`), which alone let a caller skip the older history.
        """
        if not self._offer.unknown_in(path) and self._own_side is None:
            return DatabaseSources(await _ranges_of(self._offer, path, first))
        if path not in self._chosen:
            sources = DatabaseSources(await _ranges_of(self._offer, path))
            if self._own_side is not None and path in self._own_side.disputed:
                await self._keep_own_side(self._own_side, path, sources)
            for number in range(len(self._helpers)):
                if sources.unavailable:
                    await self._try_helper(number, path, sources)
            self._chosen[path] = sources
        return self._chosen[path]

    async def _keep_own_side(self, side: OwnSide, path: str, sources: DatabaseSources) -> None:
        """Choose the receiver's own periods in disputed ranges, because only a person may decide a dispute.

        That is not possible where the receiver is damaged, has lost a file, or may have missed a change.
        """
        kept, offered = self._comparable_database(side.offer, path), self._offer.database(path)
        if kept is None or offered is None:
            return
        # A loss that both record does not count, because the receiver may have kept its rows in an earlier copy.
        lost = kept.lost_since(offered)
        ranges: list[_OfferedRange] = []
        for pair in pair_up(sources.ranges, await _ranges_of(side.offer, path)):
            is_disputed = bool(overlapping([pair], side.disputed[path]))
            is_whole = not _unknown_in(pair.other) and not overlapping([pair], lost)
            keeps = is_disputed and is_whole and self._is_unchanged(side.offer, path, pair)
            ranges += pair.other if keeps else pair.own
        sources.ranges = ranges

    def is_unchanged_at(self, helper: RemoteHistory, unknown: UnknownRange) -> bool:
        """Tell whether the log indexes prove that the replica `helper` has the points that the source should have in a
        time range.
        """
        path = unknown.database
        return self._comparable_database(helper, path) is not None and self._is_unchanged(helper, path, unknown)

    async def _try_helper(self, number: int, path: str, sources: DatabaseSources) -> None:
        try:
            if number not in self._offers:
                self._offers[number] = await self._helpers[number]()
            if (helper := self._offers[number]) is not None:
                await self._take_from(helper, path, sources)
        except RequestError as refusal:
            self._offers[number] = None
            sources.unproved.update(sources.unavailable)
            log.info("range_helper_failed", database=path, reason=str(refusal))

    async def _take_from(self, helper: RemoteHistory, path: str, sources: DatabaseSources) -> None:
        theirs = self._comparable_database(helper, path)
        if theirs is None:
            sources.unproved.update(sources.unavailable)
            return
        ranges: list[_OfferedRange] = []
        losses: list[FileLoss] = []
        for pair in pair_up(sources.ranges, await _ranges_of(helper, path)):
            if not _unknown_in(pair.own) or _unknown_in(pair.other):
                ranges += pair.own
            elif self._is_unchanged(helper, path, pair) or await self._has_equal_checksum(helper, path, pair):
                ranges += pair.other
                losses += [loss for loss in theirs.losses if overlapping([pair], loss.spans)]
            else:
                ranges += pair.own
                sources.unproved.update(_unknown_in(pair.own))
        sources.ranges = ranges
        sources.losses += losses

    def _comparable_database(self, helper: RemoteHistory, path: str) -> DatabaseContent | None:
        """Return the helper's version of a database, or None if it cannot serve it.

        It must be of the same incarnation, in files that the schema of the offer can read.
        """
        ours, theirs = self._offer.database(path), helper.database(path)
        if ours is None or theirs is None or ours.incarnation != theirs.incarnation:
            return None
        if self._is_move:
            return theirs if helper.widened.of_device == self._offer.widened.of_device else None
        # After a widening, compaction converts values. No reader converts them back.
        is_later = helper.manifest.covered.index > self._offer.manifest.covered.index
        return None if is_later and ours.widened.of_device != theirs.widened.of_device else theirs

    def _is_unchanged(self, helper: RemoteHistory, path: str, times: SpanLike) -> bool:
        if self._is_move:
            return True
        earlier, later = sorted((self._offer.manifest, helper.manifest), key=lambda manifest: manifest.covered.index)
        if earlier.covered.index == later.covered.index:
            return earlier.covered == later.covered
        return is_unchanged(later.epochs.get(path, ()), earlier.covered.index, times.first, times.last)

    async def _has_equal_checksum(
        self, helper: RemoteHistory, path: str, pair: Pair[_OfferedRange, _OfferedRange]
    ) -> bool:
        """Tell whether the replica `helper` has points in a time range that match the checksums which the source saved
        before its damage.

        The result is always False if the source is outvoted in that range.
        """
        if any(unknown.cause is UnknownCause.OUTVOTED for unknown in _unknown_in(pair.own)):
            return False
        wanted = sum_of(period.summary.checksum for period in _periods_in(pair.own))
        if wanted is None:
            return False
        listed = await helper.periods(path, pair.first, pair.last, Detail.ALL_CHECKSUMS)
        return wanted == sum_of(period.checksum for period in listed)


def at_hand(offer: RemoteHistory) -> Helper:
    """Wrap an offer that has already been received as a `Helper`, which is a function that returns an offer."""

    async def helper() -> RemoteHistory:
        return offer

    return helper


async def _ranges_of(offer: RemoteHistory, path: str, first: int = LEAST_TIME) -> list[_OfferedRange]:
    listed = await offer.periods(path, first) if first <= GREATEST_TIME else []
    periods = [_OfferedPeriod(each.first, each.last, each, offer, position) for position, each in enumerate(listed)]
    return [*periods, *offer.unknown_in(path)]


def _periods_in(ranges: Sequence[_OfferedRange]) -> list[_OfferedPeriod]:
    return [offered for offered in ranges if isinstance(offered, _OfferedPeriod)]


def _unknown_in(ranges: Sequence[_OfferedRange]) -> list[UnknownRange]:
    return [offered for offered in ranges if isinstance(offered, UnknownRange)]
