"""Computes the checksums of history that no longer changes, in the background, and compares them with those of other
replicas.

Each *period*, which is a set of data files with overlapping time ranges, has one checksum.

A copy computes a checksum that it needs and lacks. So nothing depends on this work but the speed of a later copy, and
the time until replicas that differ show in `status` (docs/internals/storage.md, "Periods and their checksums").
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

import structlog

from iotdb_cluster.cluster.controllers.repairs.comparison_rounds import ComparisonRounds, difference_reports
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import FileDamaged
from iotdb_cluster.storage.timeseries.history.periods import deletions_of
from iotdb_cluster.storage.timeseries.history.settling import SettledPeriods
from iotdb_cluster.storage.timeseries.history.undecided import count_undecided
from iotdb_cluster.system.background_time import Work
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.status.report import ComparisonReport, DifferenceReport

log = structlog.get_logger()

ROUND_MS = 300_000
"""The interval between two searches for missing checksums. Files get theirs one to two intervals after their last
change.
"""

STEP_MS = 250
"""The time after which a step starts no more checksums, so that repairs, which use the same thread, need not wait."""

FIRST_COMPARISON_MS = 900_000
"""The time from a node's start to the first comparison of its replicas with their peers.

It is also the pause after a comparison that has failed, or has found a difference.
"""

COMPARE_AGAIN_MS = 6 * 3_600_000

KEYS_PER_FILE = 8
"""The number of saved checksums per data file above which the outdated ones are removed. Most then belong to deleted
files.
"""


class _Stopped(Exception):
    """Ends the computation of a checksum, because the node is stopping or has closed the replica."""


@dataclass(slots=True)
class _Replica:
    compare_at_ms: int
    rounds: ComparisonRounds
    databases: dict[str, SettledPeriods] = field(default_factory=dict)


class HistoryChecks:
    """Computes missing checksums in the background, and schedules the comparisons of each replica.

    The repair thread calls `step`. A group's only replica computes checksums too, so that backups can recognize
    unchanged points after the files were rewritten in the order of series (as tiles).
    """

    def __init__(self, context: Context, groups: DataGroups) -> None:
        self._context = context
        self._groups = groups
        self._replicas: dict[DataGroupMember, _Replica] = {}
        self._unread: deque[tuple[DataGroupMember, str]] = deque()
        """The databases in which the present round has yet to look for missing checksums, in the order in which they
        are served.
        """
        self._round_at_ms = 0
        self.undecided_disputes = 0
        """The number of notes about disputes that ended without a person's choice.

        It is counted at each step, so that a status report need not wait for the disk.
        """

    def reports(self) -> tuple[DifferenceReport, ...]:
        """Return the known differences of all replicas on this node. For any thread."""
        return tuple(report for member in self._groups for report in difference_reports(member))

    def comparison_reports(self) -> dict[NodeId, ComparisonReport]:
        """Return how far each replica has been compared, by the header of its group. For any thread.

        A replica is left out before its first complete comparison, and if it has neither peers nor open disputes.
        """
        compared = [(member, replica) for member, replica in self._replicas.items() if self._compares(member)]
        reports = {NodeId(member.group): replica.rounds.report() for member, replica in compared}
        return {header: report for header, report in reports.items() if report is not None}

    @property
    def is_reading(self) -> bool:
        """True while the present round may have more checksums to compute, so that the next step should follow soon."""
        return bool(self._unread)

    async def step(self, is_stopping: Callable[[], bool]) -> None:
        clock = self._context.clock
        self._note_replicas()
        self.undecided_disputes = count_undecided(self._context.disk)
        if clock.now_ms() >= self._round_at_ms:
            self._round_at_ms = clock.now_ms() + ROUND_MS
            self._begin_round()
        self._read_if_allowed(is_stopping)
        for member, replica in self._replicas.items():
            is_due = clock.now_ms() >= replica.compare_at_ms or member.store.history.disputes.awaits_comparison
            if is_due and self._compares(member) and not member.is_closed and not is_stopping():
                await self._compare(member, replica, is_stopping)

    def _note_replicas(self) -> None:
        compare_at_ms = self._context.clock.now_ms() + FIRST_COMPARISON_MS
        self._replicas = {
            member: self._replicas.get(member) or _Replica(compare_at_ms, ComparisonRounds(member))
            for member in self._groups
            if member.raft.membership is not None
        }

    def _compares(self, member: DataGroupMember) -> bool:
        """Return True if a replica has peers or open disputes.

        A replica that has become the only voter gets one more round, which ends its disputes.
        """
        return bool(self._peers_of(member) or member.store.history.disputes.by_database())

    def _begin_round(self) -> None:
        for member, replica in self._replicas.items():
            history = member.store.history
            if history.disputes.by_database():
                replica.compare_at_ms = min(replica.compare_at_ms, self._context.clock.now_ms() + FIRST_COMPARISON_MS)
            present = [database for path in member.store.schema.databases() if (database := history.present(path))]
            known = replica.databases
            replica.databases = {each.owner.path: known.get(each.owner.path) or SettledPeriods() for each in present}
            for database in present:
                replica.databases[database.owner.path].begin_round(database.files)
        # Those that are left from the last round keep their places, so each gets its turn even if no round ends.
        databases = [(member, path) for member, replica in self._replicas.items() for path in sorted(replica.databases)]
        self._unread = deque(dict.fromkeys([*self._unread, *databases]))
        for member in self._groups:
            _limit_cache(member)
        self.save()

    def save(self) -> None:
        """Write the new checksums and records of tested files to disk, also for a group's only replica."""
        for member in self._groups:
            if not member.is_closed:
                member.store.history.cache.save(member.room.copy_room_bytes())

    def _peers_of(self, member: DataGroupMember) -> list[NodeId]:
        membership = member.raft.membership
        return [] if membership is None else sorted(membership.all_voters - {self._context.me.identifier})

    def _read_if_allowed(self, is_stopping: Callable[[], bool]) -> None:
        background = self._context.background
        if not background.allows(Work.CHECKSUMS):
            return
        with background.step(Work.CHECKSUMS):
            self._read_until(self._context.clock.now_ms() + STEP_MS, is_stopping)
            databases = [periods for replica in self._replicas.values() for periods in replica.databases.values()]
            background.note_pending(Work.CHECKSUMS, sum(periods.pending_files for periods in databases))

    def _read_until(self, until_ms: int, is_stopping: Callable[[], bool]) -> None:
        """Compute missing checksums until `until_ms`.

        The databases alternate, so that years of history in one do not hold up the others.
        """
        while self._unread:
            member, path = self._unread[0]
            if not self._has_read(member, path, until_ms, is_stopping):
                self._unread.rotate(-1)
                return
            self._unread.popleft()
            if not self._unread:
                self.save()

    def _has_read(self, member: DataGroupMember, path: str, until_ms: int, is_stopping: Callable[[], bool]) -> bool:
        """Compute the checksums that a database lacks. Return False if the time runs out first."""
        history = member.store.history
        replica = self._replicas.get(member)

        def check_stop() -> None:
            if member.is_closed or is_stopping():
                raise _Stopped

        if member.is_closed or replica is None or path not in replica.databases:
            return True
        with history.pinned(path) as present:
            if present is None:
                return True
            checksums = history.checksums_of(path, present.widened)
            deletions = deletions_of(path, present.all_deletions)
            for period in replica.databases[path].unknown(present.files, deletions, present.expiry_times, checksums):
                try:
                    checksums.computed(period, check_stop)
                except FileDamaged:
                    continue  # the store has noted the damage, and its repair follows
                except _Stopped:
                    return True
                if self._context.clock.now_ms() >= until_ms:
                    return False
        return True

    async def _compare(self, member: DataGroupMember, replica: _Replica, is_stopping: Callable[[], bool]) -> None:
        disputes = member.store.history.disputes
        requests = disputes.comparison_requests
        is_complete = await replica.rounds.run(self._peers_of(member), COMPARE_AGAIN_MS, is_stopping)
        disputes.served_requests = requests
        pause_ms = COMPARE_AGAIN_MS if is_complete and not disputes.by_database() else FIRST_COMPARISON_MS
        replica.compare_at_ms = self._context.clock.now_ms() + pause_ms


def _limit_cache(member: DataGroupMember) -> None:
    history = member.store.history
    present = filter(None, map(history.present, member.store.schema.databases()))
    file_count = sum(len(page.files) for database in present for page in database.files.pages)
    # A copy has saved the checksums of files that are not part of the store yet.
    if not history.is_copying and len(history.cache) > KEYS_PER_FILE * file_count:
        _forget_outdated(member)


def _forget_outdated(member: DataGroupMember) -> None:
    history = member.store.history
    keys: set[bytes] = set()
    for path in member.store.schema.databases():
        present = history.present(path)
        if present is not None:
            checksums = history.checksums_of(path, present.widened)
            for period in present.periods_from(LEAST_TIME):
                keys |= checksums.keys(period)
    history.cache.keep_only(keys)
