"""Compares the history of two replicas while both go on (docs/internals/storage.md, "Replicas that differ").

Replicas never stand at the same log entry on request. So this one looks at its database before it asks the other, and
again after it has applied as much as the other had. If it has only got rows in between, each time range without rows in
memory has had the same points all the while, also after the entry at which the other one has looked. There the two must
be equal. All other ranges, and those whose checksums are not known yet, are left to a later comparison.

A difference is reported only once both replicas protect their files of its times. `tests/models/disputes.py` searches
these rules.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.transfer.offered_history import PAGE_FILES
from iotdb_cluster.errors import Busy, MalformedInput, UnknownGroup
from iotdb_cluster.protocol.payloads.periods import (
    DisputedTimes,
    ListedPeriod,
    PresentPage,
    PresentRequest,
    decode_message,
)
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period
from iotdb_cluster.storage.timeseries.store_history import PresentDatabase
from iotdb_cluster.types.backlog import Span, joined
from iotdb_cluster.types.identity import LogIndex, Node
from iotdb_cluster.types.periods import Checksum, Pair, PeriodSummary, TimeRange, overlapping, pair_up, sum_of
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

log = structlog.get_logger()

PAGE_ATTEMPTS = 3
"""How often a page is asked for while flushes, compactions or deletions get in between."""

COMPARISON_ATTEMPTS = 3
"""How often a database is compared while each comparison finds further times that differ."""

LOGGED_RANGES = 10


@dataclass(frozen=True, slots=True)
class Difference:
    """A time range in which two replicas had other points after the same entry."""

    first: int
    last: int
    own: Checksum
    other: Checksum


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result for one database and one peer. `skipped` are the time ranges that could not be compared."""

    differences: list[Difference]
    skipped: list[TimeRange]


async def present_page(member: DataGroupMember, request: PresentRequest, deadline: Deadline) -> PresentPage:
    """The response to another replica's comparison."""
    if request.disputed:
        _note_dispute(member, request)
    applied, present = await _present(member, request.database, request.at_least, deadline)
    if present is None:
        return PresentPage(applied, GREATEST_TIME, ())
    periods: list[Period] = []
    file_count = 0
    last = GREATEST_TIME
    for period in present.periods_from(request.first):
        if file_count >= PAGE_FILES:
            last = period.first - 1
            break
        periods.append(period)
        file_count += len(period.files)
    checksums = member.store.history.checksums_of(request.database, present.widened)
    summaries = _summaries(present, checksums, periods, request.first)
    return PresentPage(applied, last, tuple(map(ListedPeriod.of, summaries)))


def _note_dispute(member: DataGroupMember, request: PresentRequest) -> None:
    history, spans = member.store.history, request.disputed_spans()
    if history.present(request.database) is not None:
        history.disputes.add(request.database, spans)
    if history.is_copying:
        raise Busy("a running copy may have chosen the files that it replaces before it knew of the dispute")


async def compare_with(peer: Node, member: DataGroupMember, database: str, earlier: Sequence[Difference]) -> Comparison:
    """Compare all periods of a database with those of another member. Raise `RequestError` if that is not possible now.

    Both replicas have saved the times of each difference as disputed. The peer did so before it listed its periods, so
    no copy has destroyed the points that differ. That takes a second comparison if the difference is new.
    """
    disputed = joined(_spans_of(earlier))
    for _ in range(COMPARISON_ATTEMPTS):
        comparison = await _compare(peer, member, database, disputed)
        new = [span for span in _spans_of(comparison.differences) if not _lies_in(span, disputed)]
        if not new:
            return _with_unresolved(comparison, earlier)
        times = [(span.first, span.last) for span in new[:LOGGED_RANGES]]
        log.error("replicas_differ", group=member.group, peer=str(peer), database=database, times=times)
        member.store.history.disputes.add(database, new)
        disputed = joined([*disputed, *new])
    raise Busy(f"each comparison of {database} has found further differences")


def _spans_of(differences: Sequence[Difference]) -> list[Span]:
    return [Span(difference.first, difference.last) for difference in differences]


def _lies_in(span: Span, others: Sequence[Span]) -> bool:
    return any(other.first <= span.first and span.last <= other.last for other in others)


def _with_unresolved(comparison: Comparison, earlier: Sequence[Difference]) -> Comparison:
    """An `earlier` difference stays if some of its times were skipped, because nothing shows that it has ended."""
    replaced = set(overlapping(earlier, comparison.differences))
    unresolved = [each for each in overlapping(earlier, comparison.skipped) if each not in replaced]
    return Comparison(sorted([*comparison.differences, *unresolved], key=attrgetter("first")), comparison.skipped)


async def _compare(peer: Node, member: DataGroupMember, database: str, disputed: Sequence[Span]) -> Comparison:
    differences: list[Difference] = []
    skipped: list[TimeRange] = []
    named = tuple(DisputedTimes(span.first, span.last) for span in disputed)
    first = LEAST_TIME
    while first <= GREATEST_TIME:
        present, page = await _both_at_one_entry(peer, member, database, first, named)
        checksums = member.store.history.checksums_of(database, present.widened)
        for pair in _pairs(present, checksums, page, first):
            own = sum_of(each.checksum for each in pair.own)
            other = sum_of(each.checksum for each in pair.other)
            if own is None or other is None or pair.last > page.last:
                skipped.append(pair)
            elif own != other:
                differences.append(Difference(pair.first, pair.last, own, other))
        first = page.last + 1
    return Comparison(differences, skipped)


async def _both_at_one_entry(
    peer: Node, member: DataGroupMember, database: str, first: int, disputed: tuple[DisputedTimes, ...]
) -> tuple[PresentDatabase, PresentPage]:
    context = member.context
    for _ in range(PAGE_ATTEMPTS):
        deadline = Deadline.after(context.clock, context.settings.connection_time_out_ms)
        applied, before = await _present(member, database, 0, deadline)
        request = encode_record(PresentRequest(database, first, applied, disputed))
        page = decode_message(PresentPage, await context.peers.present_periods(peer, member.group, request))
        if page.applied < applied or page.last < first:
            raise MalformedInput(f"{peer} lists {database} for an earlier entry or time than it was asked for")
        _, after = await _present(member, database, page.applied, deadline)
        if before is not None and after is not None and after.has_only_got_rows_since(before):
            return after, page
    raise Busy(f"{database} has changed during each attempt to compare it")


async def _present(
    member: DataGroupMember, database: str, at_least: LogIndex, deadline: Deadline
) -> tuple[LogIndex, PresentDatabase | None]:
    """The last applied entry, and the database after it. Only a turn sees both at one moment."""

    def look() -> tuple[LogIndex, PresentDatabase | None]:
        if member.is_closed:
            raise UnknownGroup("this node has closed its replica")
        if member.store.awaited is not None:
            raise Busy("the replica of this node is incomplete")
        return member.applied.index, member.store.history.present(database)

    await member.wait_applied(at_least, deadline)
    return await member.context.runtime.run_in_turn(look).within(deadline)


def _summaries(
    present: PresentDatabase, checksums: PeriodChecksums, periods: list[Period], first: int
) -> list[PeriodSummary]:
    """A period that begins before `first` may be incomplete, so it gets no checksum. Nor do the rows in memory."""
    in_files = [period.summary(checksums.known(period) if period.first >= first else None) for period in periods]
    return [*in_files, *(PeriodSummary(*span, size=0) for span in present.memory_spans())]


def _pairs(
    present: PresentDatabase, checksums: PeriodChecksums, page: PresentPage, first: int
) -> Iterator[Pair[PeriodSummary, PeriodSummary]]:
    periods: list[Period] = []
    for period in present.periods_from(first):
        if period.first > page.last:
            break
        periods.append(period)
    theirs = [listed.summary() for listed in page.periods]
    return pair_up(_summaries(present, checksums, periods, first), theirs)
