"""Compares the checksums of one replica with those of all other voters, and saves where they differ and who is
outvoted.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import product
from typing import NamedTuple

import structlog

from iotdb_cluster.cluster.controllers.repairs.whole_periods import compare_whole_periods
from iotdb_cluster.cluster.datagroup.copies.comparison import LOGGED_RANGES, compare_with
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import Busy, DiskNearlyFull, FileDamaged, RequestError
from iotdb_cluster.storage.timeseries.parquet.aside import keep_aside
from iotdb_cluster.types.disputes import Comparison, Verdict, majority_confirms
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.spans import MarkedSpan, overlapping
from iotdb_cluster.types.status.report import ComparisonReport, DifferenceReport

log = structlog.get_logger()


class _Reach(NamedTuple):
    """How far a comparison got: when it began, and the first timestamp that it did not find equal."""

    at_ms: int
    unconfirmed_from: int | None = None
    database: str = ""


class ComparisonRounds:
    """Compares one replica with the other voters of its group, and keeps its *verdict* up to date.

    The verdict lists the time ranges in which the replica differs from each peer, and those in which a majority is
    against the replica. It is saved on disk.

    A difference stays in the verdict until a comparison with the same peer finds that time range equal, that peer
    leaves the group, or the group no longer has the database.
    """

    def __init__(self, member: DataGroupMember) -> None:
        self._member = member
        self._disputes = member.store.history.disputes
        self._reaches: dict[tuple[NodeId, str], _Reach] = {}
        """How far the last comparison got, by peer and database."""
        self._least_reach: _Reach | None = None
        """The oldest and least complete result over all peers and databases, as of the last round in which no
        comparison failed.
        """

    def report(self) -> ComparisonReport | None:
        """Return how old the last complete comparison with all peers is, and up to which timestamp it found them equal.

        Return None before the first one. Any thread may call it.
        """
        reach = self._least_reach
        if reach is None:
            return None
        age_s = (self._member.context.clock.now_ms() - reach.at_ms) // 1_000
        return ComparisonReport(age_s, reach.unconfirmed_from, reach.database)

    async def run(self, peers: Sequence[NodeId], fresh_ms: int, is_stopping: Callable[[], bool]) -> bool:
        """Compare each database with each peer, and return False if a comparison has failed.

        A comparison that is younger than `fresh_ms` is repeated only if its database has a dispute.
        """
        member = self._member
        begun_ms = member.context.clock.now_ms()
        databases = member.store.schema.databases()
        disputed = self._disputes.by_database()
        reaches = {key: self._reaches[key] for key in product(peers, databases) if key in self._reaches}
        fresh = {key for key, reach in reaches.items() if begun_ms - reach.at_ms < fresh_ms}
        unreachable: set[NodeId] = set()
        is_complete = True
        for database in sorted(databases, key=lambda database: database not in disputed):
            due = [peer for peer in peers if database in disputed or (peer, database) not in fresh]
            comparisons = await self._compare(database, due, unreachable, is_stopping)
            if member.is_closed:
                return False
            self._judge(database, comparisons, peers)
            is_complete &= len(comparisons) == len(due)
            for peer, comparison in comparisons.items():
                reaches[peer, database] = _Reach(begun_ms, comparison.unconfirmed_from, database)
            if database in disputed and all(_ends(comparisons.get(peer), disputed[database]) for peer in peers):
                self._disputes.end(database, disputed[database])
        for database in sorted(disputed.keys() - set(databases)):
            self._disputes.end(database, disputed[database])
        self._reaches = reaches
        if is_complete:
            self._least_reach = _least_of(list(reaches.values()), begun_ms)
        return is_complete

    async def _compare(
        self, database: str, peers: Sequence[NodeId], unreachable: set[NodeId], is_stopping: Callable[[], bool]
    ) -> dict[NodeId, Comparison]:
        """Compare one database with each peer, and return the comparisons that succeed.

        A peer whose comparison fails with another error than `Busy` is added to `unreachable`. Peers in `unreachable`
        or without a known address are skipped, and so are all peers once `is_stopping` returns True.
        """
        member = self._member
        earlier = self._disputes.verdict_on(database).differences
        is_for_choice = self._disputes.awaits_comparison_for_choice
        comparisons: dict[NodeId, Comparison] = {}
        for identifier in peers:
            peer = member.context.address_book.find(identifier)
            if peer is None or identifier in unreachable or is_stopping():
                continue
            compare_whole = partial(compare_whole_periods, peer, member, database) if is_for_choice else None
            try:
                comparisons[identifier] = await compare_with(
                    peer, member, database, earlier.get(identifier, ()), compare_whole
                )
            except RequestError as error:
                log.info("replicas_not_compared", group=member.group, peer=str(peer), reason=str(error))
                if not isinstance(error, Busy):
                    unreachable.add(identifier)
        return comparisons

    def _judge(self, database: str, comparisons: dict[NodeId, Comparison], peers: Sequence[NodeId]) -> None:
        before = self._disputes.verdict_on(database)
        verdict = before.after(comparisons, peers)
        if new := _new_in(verdict.outvoted, before.outvoted):
            times = [(span.first, span.last) for span in new[:LOGGED_RANGES]]
            log.error("replica_outvoted", group=self._member.group, database=database, times=times)
        if endangered := _newly_endangered(verdict, before, comparisons, len(peers)):
            self._keep_aside(database, endangered)
        departed = Verdict({peer: each for peer, each in before.differences.items() if peer not in peers})
        if ended := _new_in(departed.times, verdict.times):
            self._member.store.history.undecided.add(database, ended, "the node of the other side left the group")
        self._disputes.record(database, verdict)

    def _keep_aside(self, database: str, spans: Sequence[MarkedSpan]) -> None:
        """Link or copy the files of some time ranges into the directory `damaged`.

        They may have the only right points, and a change of nodes would drop them.
        """
        member, history = self._member, self._member.store.history

        def check_room() -> None:
            if not member.room.copy_room_bytes():
                raise DiskNearlyFull("the file system has no hard links, and no room for a copy")

        with history.pinned(database) as present:
            for span in spans:
                for file in () if present is None else present.files.between(span.first, span.last):
                    path = f"{history.directory}/{file.directory_path}"
                    try:
                        keep_aside(member.context.disk, path, check_room)
                    except (DiskNearlyFull, FileDamaged, FileNotFoundError) as error:
                        log.error("disputed_file_not_kept", path=path, reason=str(error))


def _new_in(spans: Sequence[MarkedSpan], earlier: Sequence[MarkedSpan]) -> list[MarkedSpan]:
    """Return the spans that overlap none of the `earlier` ones.

    A span that has only grown is not new, because that can happen at each comparison while its partition is being
    written.
    """
    known = overlapping(spans, earlier)
    return [span for span in spans if span not in known]


def _newly_endangered(
    verdict: Verdict, before: Verdict, comparisons: dict[NodeId, Comparison], peer_count: int
) -> list[MarkedSpan]:
    """Return the time ranges in which this replica may have become the only one with its version of the points.

    These are the newly differing ranges in which no majority confirms this replica, and the ranges in which it is newly
    outvoted or differs from all peers. A peer that did not respond does not count as agreeing, because it may never
    return.
    """
    new = _new_in(verdict.times, before.times)
    unconfirmed = [span for span in new if not majority_confirms(span, comparisons, peer_count)]
    in_minority = _new_in(verdict.minority_times(peer_count), before.minority_times(peer_count))
    return list(dict.fromkeys([*unconfirmed, *in_minority]))


def _ends(comparison: Comparison | None, disputed: Sequence[MarkedSpan]) -> bool:
    return comparison is not None and not comparison.differences and comparison.shows_equal(disputed)


def _least_of(reaches: Sequence[_Reach], now_ms: int) -> _Reach:
    at_ms = min((reach.at_ms for reach in reaches), default=now_ms)
    limits = [(reach.unconfirmed_from, reach.database) for reach in reaches if reach.unconfirmed_from is not None]
    return _Reach(at_ms, *min(limits)) if limits else _Reach(at_ms)


def difference_reports(member: DataGroupMember) -> Iterator[DifferenceReport]:
    """Yield a report for `status` about each database and peer from which a replica differs. For any thread."""
    for database, verdict in sorted(member.store.history.disputes.verdicts.items()):
        for peer, differences in sorted(verdict.differences.items()):
            yield DifferenceReport(
                NodeId(member.group),
                peer,
                database,
                differences[0].first,
                differences[-1].last,
                own_points=sum(each.own.points for each in differences),
                peer_points=sum(each.other.points for each in differences),
                is_outvoted=bool(overlapping(differences, verdict.outvoted)),
            )
