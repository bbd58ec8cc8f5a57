"""Finds damaged files, and repairs their data groups from the other members.

The log of such a group is intact, so the node still has its term, its vote and all acknowledged entries.
Only flushed content is missing, and that is the same on every member that has applied it. A repair therefore fetches
files, installs them, and opens the replica again with its own log. The installed files must cover all entries that this
log has dropped. Damaged data files are kept in the directory `damaged`, because parts of them may be the only copy of
some rows.

A replica with damaged data files stays in use, and replaces just their time ranges (`open_repairs.py`). One that cannot
be opened copies all that differs (`closed_repairs.py`).
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import product

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.repairs.choices import Choices
from iotdb_cluster.cluster.controllers.repairs.closed_repairs import ClosedRepairs, RepairStopped
from iotdb_cluster.cluster.controllers.repairs.damage_search import DamageSearch
from iotdb_cluster.cluster.controllers.repairs.damaged_groups import PULLED_DIRECTORY, DamagedGroup, DamagedGroups
from iotdb_cluster.cluster.controllers.repairs.file_checks import (
    checked_blocks,
)
from iotdb_cluster.cluster.controllers.repairs.history_checks import HistoryChecks
from iotdb_cluster.cluster.controllers.repairs.incomplete_replicas import IncompleteReplicas
from iotdb_cluster.cluster.controllers.repairs.last_copies import LastCopies
from iotdb_cluster.cluster.controllers.repairs.open_repairs import CLOSE_POLL_MS, NotClosed, OpenRepairs
from iotdb_cluster.cluster.controllers.repairs.start_files import StartFiles
from iotdb_cluster.cluster.controllers.startup.group_maker import (
    GroupMaker,
    log_of,
)
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import Corruption, RequestError
from iotdb_cluster.pending import Pending, doubling_pause, pause
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.timeseries.ordering.rebuild import TwinDiffers
from iotdb_cluster.types.identity import GroupId, Node, NodeId
from iotdb_cluster.types.status.report import UnavailableReport
from iotdb_cluster.types.unknown_ranges import UnknownCause

log = structlog.get_logger()

BLOCK_PAUSE_MS = 30
"""The least pause between two steps of the background checks of files. `BackgroundTime` decides whether the next one is
due.
"""

CHECK_AGAIN_MS = 30 * 24 * 3_600_000
"""How often all data files are read. Disks lose sectors that nobody reads for years."""

START_FILES_AGAIN_MS = 3_600_000
"""The interval between checks of the files that only a start reads, such as manifests and the log.

They are small, and a damaged one can be written again from memory only until the node stops.
"""

LAST_CHECK_MS = 500
"""How long a stopping node may check the files that only a start reads, and write damaged ones again."""

REPAIR_AGAIN_MS = 500
"""The pause after a repair has failed. It doubles each time, up to `REPAIR_MAX_MS`."""

REPAIR_MAX_MS = 60_000

IDLE_MS = 5_000


class RepairController:
    """Checks the files of this node, and decides when, and from which member, a damaged replica is repaired.

    A thread of its own, the *repair thread*, drives `run`.
    """

    def __init__(
        self,
        context: Context,
        groups: DataGroups,
        maker: GroupMaker,
        start_files: StartFiles,
        last_copies: LastCopies,
        group_client: GroupClient,
        post_context: Callable[[], None],
    ) -> None:
        """Create the controller. `post_context` tells all data groups the position of the meta log and the removed
        nodes.
        """
        self._context = context
        self._groups = groups
        self._start_files = start_files
        self._last_copies = last_copies
        self.history = HistoryChecks(context, groups)
        self._incomplete = IncompleteReplicas(context, groups, maker.hooks.receiver)
        self._damaged = DamagedGroups(context, groups, maker, post_context)
        self._damage_search = DamageSearch(context, groups, self._damaged)
        self._open_repairs = OpenRepairs(context, groups, maker, self._damaged)
        self._closed_repairs = ClosedRepairs(context, maker, self._damaged)
        self.choices = Choices(context, groups, group_client, self._damaged, self._open_repairs)

    def add(self, group: GroupId, recovered: RecoveredGroup, damage: Corruption) -> bool:
        """Schedule the repair of a group whose files could not be opened. Return False if it has no other voter."""
        others = self._damaged.other_voters(log_of(recovered).membership)
        if others:
            log.error("data_group_damaged", group=group, damage=str(damage), pulled_from=others)
            self._damaged.by_group[group] = DamagedGroup(damage, recovered)
        return bool(others)

    def unavailable_ranges(self) -> tuple[UnavailableReport, ...]:
        """Return the damaged ranges that no other member serves, up to `REPORTED_RANGES` per replica.

        Any thread may call it.
        """
        return tuple(report for damaged in self._damaged.by_group.copy().values() for report in damaged.search.reports)

    def is_damaged(self, group: GroupId) -> bool:
        return group in self._damaged.by_group

    async def run(self, end: Pending[None]) -> None:
        """Repair damaged groups, and read all files from time to time, until `end` is resolved."""
        clock = self._context.clock
        await self._damage_search.look_for_damage(end)
        for group in self._context.disk.list_directory(PULLED_DIRECTORY):
            if group not in map(str, self._damaged.by_group):
                self._context.disk.remove_directory(f"{PULLED_DIRECTORY}/{group}")
        blocks = checked_blocks(self._context, self._groups)
        begun_at_ms = clock.now_ms()
        checked_repairs = 0
        start_files_at_ms = begun_at_ms
        while not end.done:
            if clock.now_ms() - start_files_at_ms >= START_FILES_AGAIN_MS:
                await self._start_files.check(lambda: end.done)
                start_files_at_ms = clock.now_ms()
            await self._start_files.rewrite()
            await self._incomplete.complete()
            await self._last_copies.step()
            await self._damage_search.look_for_damage(end)
            await self.choices.report_replaced_ranges()
            await self.choices.follow_all()
            with suppress(RepairStopped):
                await self._repair_all(end)
            await self.history.step(lambda: end.done)
            is_reading = next(blocks, False)
            # A repair keeps the files in which nobody has found damage, and a disk seldom damages only one.
            is_due = (
                self._damaged.repair_counts.total() > checked_repairs or clock.now_ms() - begun_at_ms >= CHECK_AGAIN_MS
            )
            if not is_reading and is_due:
                checked_repairs = self._damaged.repair_counts.total()
                blocks = checked_blocks(self._context, self._groups)
                begun_at_ms = clock.now_ms()
            idle_ms = REPAIR_AGAIN_MS if self._damaged.by_group or self._start_files.has_damage else IDLE_MS
            has_work = is_reading or self.history.is_reading
            await pause(Deadline.after(clock, BLOCK_PAUSE_MS if has_work else idle_ms), end)
        self.history.save()
        if any(not self._damaged.other_voters(member.raft.membership) for member in self._groups):
            await self._check_before_stop()

    async def _check_before_stop(self) -> None:
        """Check the files that only a start reads, and rewrite damaged ones, just before the node stops.

        This is the last moment at which memory has a second copy of files that no other node can replace.
        """
        clock = self._context.clock
        deadline = Deadline.after(clock, LAST_CHECK_MS)
        await self._start_files.check(lambda: deadline.has_passed(clock.now_ms()))
        await self._start_files.rewrite()
        while self._start_files.has_damage and not deadline.has_passed(clock.now_ms()):
            await pause(Deadline.after(clock, CLOSE_POLL_MS))
            await self._start_files.rewrite()

    async def _repair_all(self, end: Pending[None]) -> None:
        clock = self._context.clock
        for group in sorted(self._damaged.by_group):
            damaged = self._damaged.by_group[group]
            if clock.now_ms() < damaged.retry_at_ms:
                continue
            if (member := self._groups.get(group)) is not None and member.store.awaited is not None:
                continue  # Its snapshot replaces the damaged files, and needs all the room.
            await self._ask_each_member(group, damaged, end)
            if self._damaged.is_over(group):
                self._damaged.forget(group)
            else:
                damaged.retry_at_ms = clock.now_ms() + doubling_pause(damaged.attempts, REPAIR_AGAIN_MS, REPAIR_MAX_MS)
                damaged.attempts += 1

    async def _ask_each_member(self, group: GroupId, damaged: DamagedGroup, end: Pending[None]) -> None:
        """Ask each other member for the damaged time ranges that it can serve, and repair these.

        There are two last resorts for a range that nobody serves. First, files are accepted that match their checksums
        but have invalid content. Then a member is accepted that is outvoted where it has recorded a file as lost.
        """
        if damaged.recovered is not None:
            others = self._damaged.other_voters(log_of(damaged.recovered).membership)
        else:
            member = self._groups.get(group)
            others = [] if member is None else self._damaged.other_voters(member.raft.membership)
        sources = [node for node in map(self._context.address_book.find, others) if node is not None]
        for accepted, source in product((None, UnknownCause.INVALID, UnknownCause.OUTVOTED), sources):
            if end.done or self._damaged.is_over(group):
                return
            if accepted is UnknownCause.INVALID and not damaged.search.may_serve_invalid(source.identifier):
                continue
            if accepted is UnknownCause.OUTVOTED and not damaged.search.given_up_by(source.identifier, others):
                continue
            self._closed_repairs.open_damaged_store(group, damaged, end)
            try:
                await self._repair(source, group, accepted, others)
            except RequestError as error:
                log.info("data_group_not_repaired_yet", group=group, source=str(source), reason=str(error))
                if isinstance(error, TwinDiffers):
                    damaged.search.without_twins.add(source.identifier)
                if isinstance(error, NotClosed):
                    break
        damaged.search.end_round(self._groups.serving(group), others)

    async def _repair(
        self, source: Node, group: GroupId, accepted: UnknownCause | None, others: Sequence[NodeId]
    ) -> None:
        if (member := self._groups.get(group)) is None:
            await self._closed_repairs.repair(source, group)
        else:
            await self._open_repairs.repair(member, source, accepted, others)
