"""Compares the history of two replicas while both go on (docs/internals/storage.md, "Replicas that differ").

Replicas never stand at the same log entry on request. So this one looks at its database before it asks the other, and
again after it has applied as much as the other had. If it has only got rows in between, each time range without rows in
memory has had the same points all the while, also after the entry at which the other one has looked. There the two must
be equal. All other ranges, and those whose checksums are not known yet, are left to a later comparison.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.transfer.offered_history import PAGE_FILES
from iotdb_cluster.errors import Busy, MalformedInput, UnknownGroup
from iotdb_cluster.protocol.payloads.periods import ListedPeriod, PresentPage, PresentRequest, decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period
from iotdb_cluster.storage.timeseries.store_history import PresentDatabase
from iotdb_cluster.types.identity import LogIndex, Node
from iotdb_cluster.types.periods import Checksum, Own, Pair, PeriodSummary, TimeRange, pair_up, sum_of
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

PAGE_ATTEMPTS = 3
"""How often a page is asked for while flushes, compactions or deletions get in between."""


@dataclass(frozen=True, slots=True)
class Difference:
    """A time range in which two replicas had other points after the same entry."""

    first: int
    last: int
    own: Checksum
    other: Checksum


async def present_page(member: DataGroupMember, request: PresentRequest, deadline: Deadline) -> PresentPage:
    """The response to another replica's comparison."""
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


async def differences_from(
    peer: Node, member: DataGroupMember, database: str, earlier: Sequence[Difference]
) -> list[Difference]:
    """Compare all periods of a database with those of another member. Raise `RequestError` if that is not possible now.

    An `earlier` difference stays if some of its times cannot be compared now, because nothing shows that it has ended.
    """
    differences: list[Difference] = []
    skipped: list[TimeRange] = []
    first = LEAST_TIME
    while first <= GREATEST_TIME:
        present, page = await _both_at_one_entry(peer, member, database, first)
        checksums = member.store.history.checksums_of(database, present.widened)
        for pair in _pairs(present, checksums, page, first):
            own = sum_of(each.checksum for each in pair.own)
            other = sum_of(each.checksum for each in pair.other)
            if own is None or other is None or pair.last > page.last:
                skipped.append(pair)
            elif own != other:
                differences.append(Difference(pair.first, pair.last, own, other))
        first = page.last + 1
    replaced = set(_overlapping(earlier, differences))
    unresolved = [each for each in _overlapping(earlier, skipped) if each not in replaced]
    return sorted([*differences, *unresolved], key=attrgetter("first"))


def note_disputes(member: DataGroupMember, database: str, differences: Sequence[Difference]) -> None:
    """Note the own periods of these times as disputed, so that no copy destroys them.

    A note ends with the files of its period. So call this again for as long as the differences last.
    """
    history = member.store.history
    present = history.present(database)
    if present is None:
        return
    checksums = history.checksums_of(database, present.widened)
    for period in _overlapping(list(present.periods_from(LEAST_TIME)), differences):
        checksums.note_dispute(period)


def _overlapping(ranges: Sequence[Own], others: Sequence[TimeRange]) -> list[Own]:
    """The ranges that overlap one of `others`. They must have no common time among themselves."""
    return [each for pair in pair_up(ranges, others) if pair.other for each in pair.own]


async def _both_at_one_entry(
    peer: Node, member: DataGroupMember, database: str, first: int
) -> tuple[PresentDatabase, PresentPage]:
    context = member.context
    for _ in range(PAGE_ATTEMPTS):
        deadline = Deadline.after(context.clock, context.settings.connection_time_out_ms)
        applied, before = await _present(member, database, 0, deadline)
        request = encode_record(PresentRequest(database, first, applied))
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
