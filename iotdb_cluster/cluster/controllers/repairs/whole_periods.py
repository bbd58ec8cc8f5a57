"""Compares the whole periods that `resolve --take` replaces (docs/internals/storage.md, "Resolving a dispute").

A *period* is a set of data files with overlapping time ranges. A routine comparison stops at the first row in memory,
but a copy can only replace whole periods. So a person's choice of one replica needs a comparison of whole periods
twice: to keep it from changing points that nobody was shown, and to find the replicas equal afterwards, although late
rows keep arriving. It reads two offers, whose files do not change while writes go on.
"""

from collections.abc import Sequence
from contextlib import ExitStack

import structlog

from iotdb_cluster.cluster.controllers.repairs.aligned_offers import has_flushed_both, offers_at_one_entry
from iotdb_cluster.cluster.controllers.repairs.range_offers import RangeOffers
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import Busy, RequestError
from iotdb_cluster.protocol.payloads.periods import Detail
from iotdb_cluster.types.disputes import Comparison, Difference, excess_of
from iotdb_cluster.types.identity import LogIndex, Node
from iotdb_cluster.types.periods import Checksum, sum_of
from iotdb_cluster.types.spans import MarkedSpan, SpanLike, overlapping, pair_up, subtracted
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange

log = structlog.get_logger()


async def compare_whole_periods(
    peer: Node, member: DataGroupMember, database: str, spans: Sequence[MarkedSpan]
) -> Comparison:
    """Flush this replica and `peer` at the same log entry, and compare the checksums of their files around `spans`.

    It compares each whole set of overlapping files (a period) that reaches into a span, and skips those with a damaged
    file. Raise `RequestError` if that is not possible now.
    """
    peers, history = member.context.peers, member.store.history
    received: list[RemoteHistory] = []

    async def ask(at_least: LogIndex, timeout_ms: int) -> RemoteHistory:
        data = await peers.offer_store(peer, member.group, at_least, timeout_ms=timeout_ms)
        received.append(RemoteHistory.of(data, peers.list_periods))
        return received[-1]

    try:
        if not await has_flushed_both(member, ask):
            raise Busy(f"this replica or that of {peer} lags, or cannot flush")
        with ExitStack() as pins:
            own, other = await offers_at_one_entry(member, ask, lambda manifest: (), pins)
            if own.manifest.covered != other.manifest.covered or own.database(database) is None:
                raise Busy(f"this replica and that of {peer} have not flushed {database} at the same entry")
            damaged = history.damaged_ranges(own.manifest.files)
            comparison = await _compare_offers(own, other, database, spans, [*damaged, *other.unknown])
    except RequestError:
        await _withdraw(received, database)
        raise
    await _withdraw(received, database)
    return comparison


async def _withdraw(offers: Sequence[RemoteHistory], database: str) -> None:
    """Tell a peer that its offered files are no longer needed, so that it can delete or rewrite them.

    A failure is ignored, because an offer also expires by itself.
    """
    for offer in offers:
        try:
            await offer.get_page(offer.withdrawal(database))
        except RequestError as error:
            log.debug("offer_not_withdrawn", peer=str(offer.node), reason=error.message)


async def check_choice(
    member: DataGroupMember, offers: RangeOffers, chosen: UnknownRange, shown: Sequence[Difference]
) -> None:
    """Raise `Busy` unless replacing the `chosen` time range changes exactly the points of the `shown` differences, or
    none.

    A copy replaces whole sets of overlapping files, and a flush or a compaction may have extended these since the last
    comparison. Sets with a damaged file cannot be compared. They are replaced as in any repair.
    """
    damaged = list(member.store.history.damaged_ranges(member.store.files.data_files()))
    span = MarkedSpan(chosen.first, chosen.last)
    comparison = await _compare_offers(offers.own, offers.helper, chosen.database, [span], damaged)
    comparable = set(shown).difference(overlapping(shown, comparison.skipped))
    if comparison.differences and excess_of(comparison.differences) != excess_of(comparable):
        raise Busy("its files of that time range differ in other points than its last comparison has found")


async def _compare_offers(
    own: RemoteHistory,
    other: RemoteHistory,
    database: str,
    spans: Sequence[MarkedSpan],
    unknown: Sequence[UnknownRange],
) -> Comparison:
    """Compare two replicas' checksums of the sets of overlapping files that reach into `spans`.

    A set that overlaps a damaged range among `unknown` is reported as skipped.
    """
    damaged = [each for each in unknown if each.database == database and each.cause is not UnknownCause.OUTVOTED]
    pairs = overlapping(list(pair_up(await own.periods(database), await other.periods(database))), spans)
    ranges = [MarkedSpan(pair.first, pair.last) for pair in pairs]
    skipped = overlapping(ranges, damaged)
    differences: list[Difference] = []
    for span in subtracted(ranges, skipped):
        ours, theirs = await _checksum_in(own, database, span), await _checksum_in(other, database, span)
        if ours is None or theirs is None:
            skipped.append(span)
        elif ours != theirs:
            differences.append(Difference(span.first, span.last, ours, theirs))
    return Comparison(differences, skipped)


async def _checksum_in(offer: RemoteHistory, database: str, span: SpanLike) -> Checksum | None:
    periods = await offer.periods(database, span.first, span.last, Detail.ALL_CHECKSUMS)
    return sum_of(period.checksum for period in periods)
