"""Finds damaged files, and repairs their data groups: what differs from another member is fetched from it.

The log of such a group is intact, with term, vote and all acknowledged entries. Only the flushed content is missing,
and it is the same on every member that has applied it. A replica that could be opened stays in use until everything is
pulled. One that could not does not vote, acknowledge or serve until then.
"""

from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.repairs.file_checks import check_replacements, checked_blocks
from iotdb_cluster.cluster.controllers.repairs.history_checks import HistoryChecks
from iotdb_cluster.cluster.controllers.repairs.incomplete_replicas import IncompleteReplicas
from iotdb_cluster.cluster.controllers.repairs.start_files import StartFiles
from iotdb_cluster.cluster.controllers.startup.group_maker import (
    GroupMaker,
    committed_in,
    last_dropped,
    log_of,
    store_directory,
)
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.installs import last_install
from iotdb_cluster.cluster.datagroup.store_copy import StoreCopy
from iotdb_cluster.cluster.raft.events import TransferLeadership
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import Busy, Corruption, FileDamaged, MalformedInput, RequestError, UnknownGroup
from iotdb_cluster.pending import Pending, backoff_ms, pause
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.partition.moves import GroupSlots
from iotdb_cluster.storage.timeseries.parquet.aside import move_aside
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.history import CommittedHistory
from iotdb_cluster.types.identity import GroupId, LogIndex, Node, NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.status.report import SnapshotReport

log = structlog.get_logger()

PULLED_DIRECTORY = "repair"

BLOCK_PAUSE_MS = 30
"""The least pause between two steps of the checks. `BackgroundTime` decides whether the next one is due then."""

CHECK_AGAIN_MS = 30 * 24 * 3_600_000
"""How often all data files are read. Disks lose sectors that nobody reads for years."""

START_FILES_AGAIN_MS = 3_600_000
"""How often the other files are read. They are small, and memory can replace them only until the next start."""

LAST_CHECK_MS = 500
"""How long a stopping node may check these files, and write them again."""

REPAIR_AGAIN_MS = 500
"""The pause after a repair has failed. It doubles each time, up to `REPAIR_MAX_MS`."""

REPAIR_MAX_MS = 60_000

IDLE_MS = 5_000

CLOSE_MS = 10_000
"""How long a repair waits until another member leads, and until jobs of the store have ended."""

CLOSE_POLL_MS = 50


@dataclass(slots=True)
class DamagedGroup:
    """A group to be repaired. `recovered` is its log; None while its replica is in use.

    `store` is the one of a replica that was in use until now. Otherwise `damaged_store` has what is left of its files.
    """

    damage: Corruption
    recovered: RecoveredGroup | None
    store: GroupStore | None = None
    damaged_store: GroupStore | None = None
    attempts: int = 0
    retry_at_ms: int = 0


class NotClosed(Busy):
    """The files are here, but the replica can't be closed now. The same files may do at the next attempt."""


class _Stopped(Exception):
    """The node stops."""


class RepairController:
    """`run` is driven by a thread of its own."""

    def __init__(
        self,
        context: Context,
        groups: DataGroups,
        maker: GroupMaker,
        start_files: StartFiles,
        post_context: Callable[[], None],
    ) -> None:
        """`post_context` tells all data groups what their votes depend on."""
        self._post_context = post_context
        self._context = context
        self._groups = groups
        self._maker = maker
        self._start_files = start_files
        self.history = HistoryChecks(context, groups)
        self._incomplete = IncompleteReplicas(context, groups, maker.hooks.receiver)
        self._damaged: dict[GroupId, DamagedGroup] = {}
        self._repairs: Counter[GroupId] = Counter()
        """How often each group was repaired since the start."""
        self._hopeless: set[str] = set()
        """Damaged files of which there is no other copy. Each is logged once."""

    def add(self, group: GroupId, recovered: RecoveredGroup, damage: Corruption) -> bool:
        """Repair this group, whose files could not be opened; False if no other node has its content."""
        return self._add_damaged(group, log_of(recovered).membership, damage, recovered)

    def _add_damaged(
        self, group: GroupId, membership: Membership | None, damage: Corruption, recovered: RecoveredGroup | None
    ) -> bool:
        others = self._other_voters(membership)
        if others:
            log.error("data_group_damaged", group=group, damage=str(damage), pulled_from=others)
            self._damaged[group] = DamagedGroup(damage, recovered)
        return bool(others)

    def _other_voters(self, membership: Membership | None) -> list[NodeId]:
        return [] if membership is None else sorted(membership.all_voters - {self._context.me.identifier})

    def is_damaged(self, group: GroupId) -> bool:
        return group in self._damaged

    async def run(self, end: Pending[None]) -> None:
        """Repair damaged groups, and read all files from time to time, until `end` is resolved."""
        clock = self._context.clock
        for group in self._context.disk.list_directory(PULLED_DIRECTORY):
            if group not in map(str, self._damaged):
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
            self._look_for_damage(end)
            with suppress(_Stopped):
                await self._repair_all(end)
            await self.history.step(lambda: end.done)
            is_reading = next(blocks, False)
            # A repair keeps the files in which nobody has found damage, and a disk seldom damages only one.
            is_due = self._repairs.total() > checked_repairs or clock.now_ms() - begun_at_ms >= CHECK_AGAIN_MS
            if not is_reading and is_due:
                checked_repairs = self._repairs.total()
                blocks = checked_blocks(self._context, self._groups)
                begun_at_ms = clock.now_ms()
            idle_ms = REPAIR_AGAIN_MS if self._damaged or self._start_files.has_damage else IDLE_MS
            has_work = is_reading or self.history.is_reading
            await pause(Deadline.after(clock, BLOCK_PAUSE_MS if has_work else idle_ms), end)
        if any(not self._other_voters(member.raft.membership) for member in self._groups):
            await self._check_before_stop()

    async def _check_before_stop(self) -> None:
        """Use the last moment in which memory has a second copy of files that no other node can replace."""
        clock = self._context.clock
        deadline = Deadline.after(clock, LAST_CHECK_MS)
        await self._start_files.check(lambda: deadline.has_passed(clock.now_ms()))
        await self._start_files.rewrite()
        while self._start_files.has_damage and not deadline.has_passed(clock.now_ms()):
            await pause(Deadline.after(clock, CLOSE_POLL_MS))
            await self._start_files.rewrite()

    def _look_for_damage(self, end: Pending[None]) -> None:
        for member in self._groups:
            damage = member.store.damage
            if damage is None or member.group in self._damaged:
                continue
            is_added = self._add_damaged(member.group, member.raft.membership, damage, None)
            if is_added and self._repairs[member.group]:
                _find_all_damage(member.store, end)
            if not is_added and damage.path not in self._hopeless:
                self._hopeless.add(damage.path)
                log.error("data_file_damaged", group=member.group, damage=str(damage), reads="fail if they need it")

    async def _repair_all(self, end: Pending[None]) -> None:
        clock = self._context.clock
        for group in sorted(self._damaged):
            damaged = self._damaged[group]
            if clock.now_ms() < damaged.retry_at_ms:
                continue
            if (member := self._groups.get(group)) is not None and member.store.awaited is not None:
                continue  # Its snapshot replaces the damaged files, and needs all the room.
            if await self._repair_from_any(group, damaged, end):
                self._context.disk.remove_directory(f"{PULLED_DIRECTORY}/{group}")
            else:
                damaged.retry_at_ms = clock.now_ms() + backoff_ms(damaged.attempts, REPAIR_AGAIN_MS, REPAIR_MAX_MS)
                damaged.attempts += 1

    async def _repair_from_any(self, group: GroupId, damaged: DamagedGroup, end: Pending[None]) -> bool:
        """Ask one member after the other. True if the group is no longer damaged."""
        if damaged.recovered is not None:
            membership = log_of(damaged.recovered).membership
        elif (member := self._groups.get(group)) is not None:
            membership = member.raft.membership  # it may have changed since the last attempt
        else:
            del self._damaged[group]  # this node has left the group
            return True
        for identifier in self._other_voters(membership):
            source = self._context.address_book.find(identifier)
            if source is None:
                continue
            self._open_damaged_store(group, damaged, end)
            try:
                await self._repair(source, group)
            except RequestError as error:
                log.info("data_group_not_repaired_yet", group=group, source=str(source), reason=str(error))
                if isinstance(error, NotClosed):
                    return False
            if group not in self._damaged:
                return True
        return False

    def _open_damaged_store(self, group: GroupId, damaged: DamagedGroup, end: Pending[None]) -> None:
        """Open the files of a replica that could not start, once for all attempts. Raise `_Stopped`.

        Without a catalog, that reads all files. An offer would end meanwhile, so this comes first.
        """
        if damaged.recovered is None or damaged.store is not None or damaged.damaged_store is not None:
            return
        read_bytes = 0

        def on_read(size: int) -> None:
            nonlocal read_bytes
            read_bytes += size
            self._maker.hooks.receiver.note_copy(group, SnapshotReport(0, compared_bytes=read_bytes))
            if end.done:
                raise _Stopped

        at_least = last_dropped(damaged.recovered.snapshot)
        damaged.damaged_store = self._maker.open_damaged_store(store_directory(NodeId(group)), at_least, on_read)

    async def _repair(self, source: Node, group: GroupId) -> None:
        """Fetch and check all files that differ before replacing any. After a crash, the repair goes on with them."""
        context = self._context
        offer = await self._offer_of(source, group)
        covered = offer.manifest.covered.index
        await self._check_source(source, group)
        member = self._groups.get(group)
        if member is not None:
            member.log_keeper.needed_from = covered
        store = self._store_of(group)
        report = partial(self._maker.hooks.receiver.note_copy, group)
        async with StoreCopy(context, group, store, offer, f"{PULLED_DIRECTORY}/{group}", report).staged() as result:
            await context.runtime.run_in_turn(lambda: self._maker.hooks.require_format(result.manifest.format))
            if member is not None:
                check_replacements(context.disk, store, result)
            await self._close_replica(group, covered)
            # The directory changes from here on, so a further attempt must open it again.
            self._damaged[group].damaged_store = None
            move_aside(context.disk, self._damaged[group].damage.path)
            store.install(result.manifest, result.staged)
        if self._damaged[group].store is None:
            store = self._opened_again(group)
        await context.runtime.run_in_turn(lambda: self._add(group, store))
        self._repairs[group] += 1
        log.info("data_group_repaired", group=group, source=str(source), index=covered)

    async def _offer_of(self, source: Node, group: GroupId) -> RemoteHistory:
        context = self._context
        recovered = await context.runtime.run_in_turn(lambda: self._log(group))
        at_least = _needed_index(recovered)
        member = self._groups.get(group)
        if member is not None:
            # An older offer would lack deletions that the files here have applied, so all of them might differ.
            at_least = max(at_least, member.store.covered.index)
        own_format = context.runtime.journal.format
        committed = committed_in(recovered) if supports(own_format, Feature.COMMITS_FOR_REPAIRS) else None
        data = await context.peers.offer_store(source, group, at_least, committed, is_paged=True)
        offer = RemoteHistory.of(data, context.peers.list_periods)
        if offer.manifest.covered.index < at_least:
            raise MalformedInput(
                f"{source} offers the content of entry {offer.manifest.covered}, at least {at_least} is needed"
            )
        return offer

    def _store_of(self, group: GroupId) -> GroupStore:
        """The store whose intact files a repair keeps. Raise `UnknownGroup` if its replica was dropped meanwhile."""
        member, damaged = self._groups.get(group), self._damaged[group]
        if member is not None:
            return member.store
        store = damaged.store or damaged.damaged_store
        if store is None:
            raise UnknownGroup("this node has left the group")
        return store

    async def _check_source(self, source: Node, group: GroupId) -> None:
        """Raise a `RequestError` if the source has lost committed entries. Its files would replace them in this log."""
        context = self._context
        if not supports(context.runtime.journal.format, Feature.LOG_CHECKS):
            return
        answer: Pending[CommittedHistory | None] = Pending()
        context.peers.ask_history(source, group, answer.resolve)
        theirs = await answer
        if theirs is None:
            raise Busy(f"{source} has not said which entries it has committed")
        if committed_in(await context.runtime.run_in_turn(lambda: self._log(group))).contradicts(theirs):
            raise MalformedInput(
                f"{source} has committed other entries than this node: save this directory with 'backup --from-dir'"
            )

    def _log(self, group: GroupId) -> RecoveredGroup:
        """The log of a damaged group. Raise `UnknownGroup` if its replica was dropped meanwhile."""
        recovered = self._damaged[group].recovered
        if recovered is None and self._groups.get(group) is None:
            del self._damaged[group]
            raise UnknownGroup("this node has left the group")
        return recovered or self._context.runtime.journal.saved(group)

    async def _close_replica(self, group: GroupId, covered: LogIndex) -> None:
        """Close a replica that is in use, once another member leads. Raise `Busy` if that takes too long."""
        context = self._context
        deadline = Deadline.after(context.clock, CLOSE_MS)
        while not await context.runtime.run_in_turn(lambda: self._is_closed(group, covered)):
            if deadline.has_passed(context.clock.now_ms()):
                raise NotClosed("the replica is busy or leads its group")
            await pause(Deadline.after(context.clock, CLOSE_POLL_MS))

    def _is_closed(self, group: GroupId, covered: LogIndex) -> bool:
        """Close a replica if possible. False if it must be tried again. Its log goes on after the repair."""
        recovered, member = self._log(group), self._groups.get(group)
        if member is None:
            return True
        if member.store.awaited is not None:
            raise NotClosed("a snapshot is replacing its files in steps")
        if _needed_index(recovered) > covered:
            raise NotClosed("its log no longer has the entries behind the pulled files")
        if member.raft.is_leader:
            member.step(TransferLeadership())
        if member.raft.is_leader or member.flushing.is_busy or self._maker.hooks.receiver.is_receiving(group):
            return False
        damaged = self._damaged[group]
        damaged.recovered, damaged.store = recovered, member.store
        self._groups.remove(group)
        self._maker.hooks.readers.drop_group(group)
        member.close()
        # Queries in other threads must not take content that was replaced for series without points.
        member.slots.states = GroupSlots()
        return True

    def _opened_again(self, group: GroupId) -> GroupStore:
        """Open a repaired store as a start would. That may find damage in a kept file, which needs another repair."""
        try:
            return self._maker.open_store(store_directory(NodeId(group)))
        except Corruption as damage:
            self._damaged[group].damage = damage
            raise FileDamaged(str(damage)) from damage

    def _add(self, group: GroupId, store: GroupStore) -> None:
        header = self._context.address_book.find(NodeId(group)) or Node("", 0, NodeId(group), 0)
        recovered = self._damaged.pop(group).recovered
        assert recovered is not None, "the replica was closed"
        self._maker.hooks.receiver.forget(group)
        self._groups.add(self._maker.recovered_data_group(header, recovered, store))
        self._post_context()


def _find_all_damage(store: GroupStore, end: Pending[None]) -> None:
    """Read all files of a store that is damaged again. Otherwise each damaged file would close its replica once."""
    for file in store.data_files():
        for _ in store.check_file(file.directory_path):
            if end.done:
                return


def _needed_index(recovered: RecoveredGroup) -> LogIndex:
    """The entry that the pulled files must reach.

    The damaged file may be a staged file of a move, which no repair fetches. So no install in the log may be replayed.
    """
    return max(recovered.snapshot.index, last_install(recovered.entries))
