"""Compares the stored history of two replicas while both keep taking writes.

Checksums can be compared only for the same log entry, but two running replicas are hardly ever at the same one. So this
replica looks at its database before it asks the peer, and again after it has applied as much as the peer had. If it has
only received rows in between, and these are still in memory, then each time range without rows in memory had the same
points all the while, including at the entry at which the peer looked. In those ranges the two replicas must be equal.

The first pass compares the saved checksums of whole *periods*, which are sets of files with overlapping time ranges. It
*skips* a range that has rows in memory, a damaged file or no saved checksum. In a partition that is being written, the
periods of both replicas form one chain up to the rows in memory, so the second pass reads the skipped ranges up to
their first row in memory, within limits on time and size. The rest is left to a later comparison.

A difference is reported only after both replicas have saved its time range as *disputed*, which protects their files
from being dropped by a copy. `tests/models/disputes.py` searches these rules.
See also docs/internals/storage.md, "Replicas that differ".
"""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.transfer.offered_history import PAGE_FILES
from iotdb_cluster.errors import Busy, FileDamaged, MalformedInput, UnknownGroup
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
from iotdb_cluster.types.disputes import Comparison, Difference
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import LogIndex, Node
from iotdb_cluster.types.periods import Checksum, PeriodSummary, sum_of
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import MarkedSpan, Pair, joined, lies_in, overlapping, pair_up, subtracted

log = structlog.get_logger()

PAGE_ATTEMPTS = 3
"""The number of attempts to get one page of the peer's checksums, while flushes, compactions or deletions interfere."""

COMPARISON_ATTEMPTS = 3
"""The most comparisons of a database in a row, while each of them finds more time ranges that differ."""

LOGGED_RANGES = 10

EXACT_READ_BYTES = 320 * MIB
"""The most bytes that a replica reads to compute the checksum of one time range.

That is more than a partition of numbers that do not compress.
"""

CompareWhole = Callable[[Sequence[MarkedSpan]], Awaitable[Comparison]]
"""Compares the whole periods that overlap some time ranges, including the rows that are now in memory."""


async def present_page(member: DataGroupMember, request: PresentRequest, deadline: Deadline) -> PresentPage:
    """Answer a request of another replica that compares its history with this one.

    The response is one page of this replica's periods (sets of files with overlapping time ranges) with their saved
    checksums, or the checksum of exactly the requested time range.
    """
    if request.disputed:
        _note_dispute(member, request)
    applied, present = await _present(member, request.database, request.at_least, deadline)
    if present is None:
        return PresentPage(applied, GREATEST_TIME, ())
    if request.is_exact:
        checksum = _exact_checksum(member, present, MarkedSpan(request.first, request.last))
        whole = PeriodSummary(request.first, request.last, 0, checksum)
        return PresentPage(applied, request.last, (ListedPeriod.of(whole),))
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
        known = overlapping(spans, history.disputes.by_database().get(request.database, ()))
        history.disputes.add(request.database, spans)
        if len(known) < len(spans):
            # Only its own comparisons tell this replica whether it is outvoted.
            history.disputes.request_comparison()
    if history.is_copying:
        raise Busy("a running copy may have chosen the files that it replaces before it knew of the dispute")


async def compare_with(
    peer: Node,
    member: DataGroupMember,
    database: str,
    earlier: Sequence[Difference],
    compare_whole: CompareWhole | None = None,
) -> Comparison:
    """Compare the checksums of a database's whole history with those of another member. Raise `RequestError` if that is
    not possible now.

    Both replicas have saved the times of each difference as disputed. The peer did so before it listed its periods, so
    no copy has destroyed the points that differ. That takes a second comparison if the difference is new.
    `compare_whole` takes over if the saved checksums do not cover the disputed times.
    """
    disputed = joined(_spans_of(earlier))
    known = earlier
    for _ in range(COMPARISON_ATTEMPTS):
        comparison = _with_known_borders(await _compare(peer, member, database, disputed, compare_whole), known)
        known = comparison.differences
        new = [span for span in _spans_of(comparison.differences) if not lies_in(span, disputed)]
        if not new:
            return _with_unresolved(comparison, earlier)
        times = [(span.first, span.last) for span in new[:LOGGED_RANGES]]
        log.error("replicas_differ", group=member.group, peer=str(peer), database=database, times=times)
        member.store.history.disputes.add(database, new)
        disputed = joined([*disputed, *new])
    raise Busy(f"each comparison of {database} has found further differences")


def _spans_of(differences: Sequence[Difference]) -> list[MarkedSpan]:
    return [MarkedSpan(difference.first, difference.last) for difference in differences]


def _with_known_borders(comparison: Comparison, known: Sequence[Difference]) -> Comparison:
    """Return the comparison with each difference in its `known` time range, if the range has only grown and the same
    points differ.

    Otherwise a range that is being written would count as a new difference at each attempt.
    """
    differences: list[Difference] = []
    for pair in pair_up(comparison.differences, known):
        is_same = len(pair.own) == len(pair.other) == 1 and pair.own[0].excess == pair.other[0].excess
        differences += pair.other if is_same and lies_in(pair.other[0], pair.own) else pair.own
    return Comparison(differences, comparison.skipped)


def _with_unresolved(comparison: Comparison, earlier: Sequence[Difference]) -> Comparison:
    """Add to a comparison each `earlier` difference that overlaps a skipped time range, because nothing shows that it
    has ended.

    A new difference replaces an earlier one only if it reaches beyond it. If it lies within, it may be just a part of
    it.
    """
    differences: list[Difference] = []
    for pair in pair_up(comparison.differences, earlier):
        unresolved = overlapping(pair.other, comparison.skipped)
        differences += unresolved if all(lies_in(each, unresolved) for each in pair.own) else pair.own
    return Comparison(differences, comparison.skipped)


async def _compare(
    peer: Node,
    member: DataGroupMember,
    database: str,
    disputed: Sequence[MarkedSpan],
    compare_whole: CompareWhole | None,
) -> Comparison:
    request = PresentRequest(database, LEAST_TIME, 0, tuple(DisputedTimes(span.first, span.last) for span in disputed))
    comparison, in_memory = await _compare_periods(peer, member, request)
    all_disputed = member.store.history.disputes.by_database().get(database, ())
    if compare_whole is not None and overlapping(all_disputed, comparison.skipped):
        spans = joined([*all_disputed, *_spans_of(comparison.differences)])
        whole = await compare_whole(spans)
        rest = subtracted(comparison.skipped, [*spans, *_spans_of(whole.differences), *whole.skipped])
        comparison = Comparison(whole.differences, [*rest, *whole.skipped])
    differences = list(comparison.differences)
    compared: list[MarkedSpan] = []
    clock = member.context.clock
    deadline = _read_deadline(member)
    for span in _older_parts(comparison.skipped, in_memory, disputed):
        if deadline.has_passed(clock.now_ms()):
            break
        own, other = await _exact_checksums(peer, member, replace(request, first=span.first, last=span.last))
        if own is not None and other is not None:
            compared.append(span)
            if own != other:
                differences.append(Difference(span.first, span.last, own, other))
    return Comparison(differences, subtracted(comparison.skipped, compared))


async def _compare_periods(
    peer: Node, member: DataGroupMember, request: PresentRequest
) -> tuple[Comparison, list[MarkedSpan]]:
    """Compare by saved checksums. Also return the times of the rows that either replica has in memory."""
    differences: list[Difference] = []
    skipped: list[MarkedSpan] = []
    in_memory: list[MarkedSpan] = []
    first = LEAST_TIME
    while first <= GREATEST_TIME:
        present, page = await _both_at_one_entry(peer, member, replace(request, first=first))
        checksums = member.store.history.checksums_of(request.database, present.widened)
        for pair in _pairs(present, checksums, page, first):
            own = sum_of(each.checksum for each in pair.own)
            other = sum_of(each.checksum for each in pair.other)
            if own is None or other is None or pair.last > page.last:
                skipped.append(MarkedSpan(pair.first, pair.last))
                in_memory += [MarkedSpan(each.first, each.last) for each in (*pair.own, *pair.other) if not each.size]
            elif own != other:
                differences.append(Difference(pair.first, pair.last, own, other))
        first = page.last + 1
    return Comparison(differences, skipped), in_memory


def _older_parts(
    skipped: Sequence[MarkedSpan], in_memory: Sequence[MarkedSpan], disputed: Sequence[MarkedSpan]
) -> list[MarkedSpan]:
    """Return the part of each skipped range that lies before its first row in memory.

    Time may run out, so disputed ranges come first, and then the newest. Older periods get saved checksums anyway.
    """
    parts: list[MarkedSpan] = []
    for pair in pair_up(skipped, in_memory):
        last = min((span.first - 1 for span in pair.other), default=pair.last)
        if pair.first <= last:
            parts.append(MarkedSpan(pair.first, last))
    urgent = set(overlapping(parts, disputed))
    return sorted(parts, key=lambda span: (span not in urgent, -span.first))


async def _exact_checksums(
    peer: Node, member: DataGroupMember, request: PresentRequest
) -> tuple[Checksum | None, Checksum | None]:
    """Return this replica's checksum of the requested range, and the peer's. Either may be unknown."""
    try:
        present, page = await _both_at_one_entry(peer, member, replace(request, is_exact=True))
    except Busy:
        return None, None  # The range counts as skipped, and the results for all other ranges hold.
    if any((listed.first, listed.last) != (request.first, request.last) for listed in page.periods):
        raise MalformedInput(f"{peer} has read another time range of {request.database} than it was asked for")
    other = sum_of(listed.summary().checksum for listed in page.periods)
    own = None if other is None else _exact_checksum(member, present, MarkedSpan(request.first, request.last))
    return own, other


def _exact_checksum(member: DataGroupMember, present: PresentDatabase, span: MarkedSpan) -> Checksum | None:
    """Return the checksum of a range, or None if it has rows in memory, a damaged file, or too much to read now.

    The result is also None if the range's files were replaced meanwhile, or if the replica is closed during the read.
    """
    history, path = member.store.history, present.owner.path
    if present.has_rows_in_memory(span.first, span.last):
        return None
    checksums = history.checksums_of(path, present.widened)
    periods = present.periods_within(span.first, span.last)
    if any(map(checksums.has_damage, periods)):
        return None
    if sum(period.size for period in periods if checksums.known(period) is None) > EXACT_READ_BYTES:
        return None
    deadline = _read_deadline(member)

    def check_stop() -> None:
        if member.is_closed or deadline.has_passed(member.context.clock.now_ms()):
            raise Busy("the comparison has no time left")

    with history.pinned(path) as pinned:
        if pinned is None or not all(file in pinned.files for period in periods for file in period.files):
            return None
        try:
            return sum_of(checksums.computed(period, check_stop) for period in periods)
        except Busy, FileDamaged:
            return None  # `status` shows how far the comparison came, and the store has noted any damage.


def _read_deadline(member: DataGroupMember) -> Deadline:
    """Return the deadline for reading files, which is well before the caller stops waiting for the response."""
    return Deadline.after(member.context.clock, member.context.settings.connection_time_out_ms // 2)


async def _both_at_one_entry(
    peer: Node, member: DataGroupMember, asked: PresentRequest
) -> tuple[PresentDatabase, PresentPage]:
    context, database = member.context, asked.database
    for _ in range(PAGE_ATTEMPTS):
        deadline = Deadline.after(context.clock, context.settings.connection_time_out_ms)
        applied, before = await _present(member, database, 0, deadline)
        request = encode_record(replace(asked, at_least=applied))
        page = decode_message(PresentPage, await context.peers.present_periods(peer, member.group, request))
        if page.applied < applied or page.last < asked.first:
            raise MalformedInput(f"{peer} lists {database} for an earlier entry or time than it was asked for")
        _, after = await _present(member, database, page.applied, deadline)
        if before is not None and after is not None and after.has_only_got_rows_since(before):
            return after, page
    raise Busy(f"{database} has changed during each attempt to compare it")


async def _present(
    member: DataGroupMember, database: str, at_least: LogIndex, deadline: Deadline
) -> tuple[LogIndex, PresentDatabase | None]:
    """Wait until the log is applied up to `at_least`. Return the last applied index, and the database as of that entry.

    Both are read in a turn of the runtime, so that no entry is applied in between.
    """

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
    """Return the time range and saved checksum of each period (a set of overlapping files), and the time ranges in
    memory.

    Two kinds of period get no checksum. A period that begins before `first` may be incomplete. The checksum of a period
    with a damaged file stands for points that the replica can no longer serve.
    """
    in_files = [
        period.summary(None if period.first < first or checksums.has_damage(period) else checksums.known(period))
        for period in periods
    ]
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
