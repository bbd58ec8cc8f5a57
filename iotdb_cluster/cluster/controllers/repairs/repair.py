"""Finds damaged files, and repairs their data groups from the other members.

The log of such a group is intact, so the node still has its term, its vote and all acknowledged entries.
Only flushed content is missing, and that is the same on every member that has applied it. A repair therefore fetches
files, installs them, and opens the replica again with its own log. The installed files must cover all entries that this
log has dropped. Damaged data files are kept in the directory `damaged`, because parts of them may be the only copy of
some rows.

There are two cases. A replica with damaged data files stays in use, and replaces just their time ranges
(`range_offers.py`). A replica whose catalog or schema is damaged at a start cannot be opened. It copies what differs
from another member, and does not vote, acknowledge or serve until then.

A *choice* from `resolve --take` is carried out like the first case, with the chosen node as the only source.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import product
from typing import NamedTuple

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.repairs.file_checks import (
    checked_blocks,
    miswritten_in,
    replace_if_missing,
)
from iotdb_cluster.cluster.controllers.repairs.file_rebuilds import FileRebuilds
from iotdb_cluster.cluster.controllers.repairs.history_checks import HistoryChecks
from iotdb_cluster.cluster.controllers.repairs.incomplete_replicas import IncompleteReplicas
from iotdb_cluster.cluster.controllers.repairs.last_copies import LastCopies
from iotdb_cluster.cluster.controllers.repairs.range_offers import RangeOfferMaker, RangeOffers
from iotdb_cluster.cluster.controllers.repairs.range_search import RangeSearch
from iotdb_cluster.cluster.controllers.repairs.start_files import StartFiles
from iotdb_cluster.cluster.controllers.repairs.whole_periods import check_choice
from iotdb_cluster.cluster.controllers.startup.group_maker import (
    GroupMaker,
    committed_in,
    last_dropped,
    log_of,
    store_directory,
)
from iotdb_cluster.cluster.datagroup.copy_attempt import CheckFetched, CopyAttempt, StagedCopy
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.installs import last_install
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.datagroup.room import copy_floor_bytes
from iotdb_cluster.cluster.datagroup.snapshots import other_members
from iotdb_cluster.cluster.metagroup.derived.continuous_query_steps import PointsChanged
from iotdb_cluster.cluster.metagroup.member import continuous_query_plan
from iotdb_cluster.cluster.raft.events import TransferLeadership
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.cluster.transfer.pull import SpaceLimit
from iotdb_cluster.cluster.transfer.range_sources import Helper, RangeUnavailable, at_hand
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import Busy, Corruption, FileDamaged, JobFailed, MalformedInput, RequestError, UnknownGroup
from iotdb_cluster.pending import Pending, backoff_ms, pause
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.timeseries.ordering.rebuild import TwinDiffers
from iotdb_cluster.storage.timeseries.parquet.aside import keep_aside, move_aside
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.topology.moves import GroupSlots
from iotdb_cluster.types.disputes import Difference
from iotdb_cluster.types.history import CommittedHistory
from iotdb_cluster.types.identity import META_GROUP, GroupId, LogIndex, Node, NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.spans import MarkedSpan, overlapping
from iotdb_cluster.types.status.report import SnapshotReport, UnavailableReport
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange

log = structlog.get_logger()

PULLED_DIRECTORY = "repair"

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

CLOSE_MS = 10_000
"""How long a repair waits until another member leads, and until jobs of the store have ended."""

CLOSE_POLL_MS = 50


@dataclass(slots=True)
class DamagedGroup:
    """The state of the repair of one replica. `recovered` is its log, or None while the replica is in use.

    `store` is set if the repair has closed a replica that was in use. If the replica could not be opened at all,
    `damaged_store` has what is left of its files.
    """

    damage: Corruption | None = None
    """What has kept the replica from opening."""
    recovered: RecoveredGroup | None = None
    store: GroupStore | None = None
    damaged_store: GroupStore | None = None
    attempts: int = 0
    retry_at_ms: int = 0
    search: RangeSearch = field(default_factory=RangeSearch)


class _Choice(NamedTuple):
    """A person's request to replace this replica's points in a time range by those of the node `source`.

    `times` has the cause OUTVOTED.
    """

    group: GroupId
    source: NodeId
    times: UnknownRange
    shown: Sequence[Difference]
    """How this replica differed from the source in that range when the choice arrived."""
    outcome: Pending[None]


class NotClosed(Busy):
    """The files were fetched, but the replica cannot be closed now. The next attempt may reuse them."""


class _Stopped(Exception):
    """Ends a repair because the node is stopping."""


class RepairController:
    """Checks the files of this node, repairs damaged replicas, and carries out the choices of `resolve`.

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
        self._post_context = post_context
        self._context = context
        self._groups = groups
        self._maker = maker
        self._start_files = start_files
        self._last_copies = last_copies
        self._group_client = group_client
        self.history = HistoryChecks(context, groups)
        self._incomplete = IncompleteReplicas(context, groups, maker.hooks.receiver)
        self._damaged: dict[GroupId, DamagedGroup] = {}
        self._repairs: Counter[GroupId] = Counter()
        """How often each group was repaired since the start."""
        self._examined: dict[GroupId, frozenset[str]] = {}
        """The damaged files of each replica in use. Each is logged and examined once."""
        self._choices: deque[_Choice] = deque()
        self._unreported: deque[UnknownRange] = deque()
        """The time ranges that choices have replaced, of which continuous queries and pipes do not know yet."""

    def add(self, group: GroupId, recovered: RecoveredGroup, damage: Corruption) -> bool:
        """Schedule the repair of a group whose files could not be opened. Return False if it has no other voter."""
        others = self._other_voters(log_of(recovered).membership)
        if others:
            log.error("data_group_damaged", group=group, damage=str(damage), pulled_from=others)
            self._damaged[group] = DamagedGroup(damage, recovered)
        return bool(others)

    def replace_range(self, member: DataGroupMember, source: NodeId, times: UnknownRange) -> Pending[None]:
        """Try once to take a time range from another replica, even if that one is outvoted there. For any thread."""
        differences = member.store.history.disputes.verdict_on(times.database).differences.get(source, ())
        choice = _Choice(member.group, source, times, overlapping(differences, [times]), Pending())
        self._choices.append(choice)
        return choice.outcome

    def unavailable_ranges(self) -> tuple[UnavailableReport, ...]:
        """Return the damaged ranges that no other member serves, up to `REPORTED_RANGES` per replica.

        Any thread may call it.
        """
        return tuple(report for damaged in self._damaged.copy().values() for report in damaged.search.reports)

    def _other_voters(self, membership: Membership | None) -> list[NodeId]:
        return [] if membership is None else sorted(membership.all_voters - {self._context.me.identifier})

    def is_damaged(self, group: GroupId) -> bool:
        return group in self._damaged

    async def run(self, end: Pending[None]) -> None:
        """Repair damaged groups, and read all files from time to time, until `end` is resolved."""
        clock = self._context.clock
        await self._look_for_damage(end)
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
            await self._last_copies.step()
            await self._look_for_damage(end)
            await self._report_replaced_ranges()
            await self._follow_choices()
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
        self.history.save()
        if any(not self._other_voters(member.raft.membership) for member in self._groups):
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

    async def _look_for_damage(self, end: Pending[None]) -> None:
        for member in self._groups:
            group, store = member.group, member.store
            others = self._other_voters(member.raft.membership)
            damaged, examined = store.health.damaged_paths, self._examined.get(group, frozenset())
            if damaged - examined and self._repairs[group]:
                _find_all_damage(store, end)
                damaged = store.health.damaged_paths
            self._examined[group] = damaged
            for path in sorted(damaged - examined):
                if not end.done:
                    await self._examine(member, path, others)
            if damaged and others:
                self._damaged.setdefault(group, DamagedGroup())
            if damaged != examined and group in self._damaged:
                self._damaged[group].attempts = 0
                self._damaged[group].retry_at_ms = 0

    async def _examine(self, member: DataGroupMember, path: str, others: Sequence[NodeId]) -> None:
        """Log a damaged file, and verify its checksums, so that the store knows the kind of damage.

        A *decayed* file no longer matches its checksums. An *invalid* one matches them, but was written wrongly. A
        missing file is replaced by an empty one, if the disk has room.
        """
        damage = str(member.store.health.damage_of(path))
        if others:
            log.error("data_group_damaged", group=member.group, damage=damage, pulled_from=others)
        else:
            log.error("data_file_damaged", group=member.group, damage=damage, reads="fail if they need it")
        for _ in member.store.health.check_file(path):
            pass
        await self._context.runtime.run_in_turn(partial(replace_if_missing, member, path))

    async def _repair_all(self, end: Pending[None]) -> None:
        clock = self._context.clock
        for group in sorted(self._damaged):
            damaged = self._damaged[group]
            if clock.now_ms() < damaged.retry_at_ms:
                continue
            if (member := self._groups.get(group)) is not None and member.store.awaited is not None:
                continue  # Its snapshot replaces the damaged files, and needs all the room.
            await self._ask_each_member(group, damaged, end)
            if self._is_over(group):
                self._forget(group)
            else:
                damaged.retry_at_ms = clock.now_ms() + backoff_ms(damaged.attempts, REPAIR_AGAIN_MS, REPAIR_MAX_MS)
                damaged.attempts += 1

    def _is_over(self, group: GroupId) -> bool:
        """True if the replica is in use without damage, or if this node has left the group."""
        member = self._groups.get(group)
        return self._damaged[group].recovered is None and (member is None or member.store.health.damage is None)

    def _forget(self, group: GroupId) -> None:
        self._damaged.pop(group, None)
        self._maker.hooks.receiver.forget(group)
        self._context.disk.remove_directory(f"{PULLED_DIRECTORY}/{group}")

    async def _ask_each_member(self, group: GroupId, damaged: DamagedGroup, end: Pending[None]) -> None:
        """Ask each other member for the damaged time ranges that it can serve, and repair these.

        There are two last resorts for a range that nobody serves. First, files are accepted that match their checksums
        but have invalid content. Then a member is accepted that is outvoted where it has recorded a file as lost.
        """
        if damaged.recovered is not None:
            others = self._other_voters(log_of(damaged.recovered).membership)
        else:
            member = self._groups.get(group)
            others = [] if member is None else self._other_voters(member.raft.membership)
        sources = [node for node in map(self._context.address_book.find, others) if node is not None]
        for accepted, source in product((None, UnknownCause.INVALID, UnknownCause.OUTVOTED), sources):
            if end.done or self._is_over(group):
                return
            if accepted is UnknownCause.INVALID and not damaged.search.may_serve_invalid(source.identifier):
                continue
            if accepted is UnknownCause.OUTVOTED and not damaged.search.given_up_by(source.identifier, others):
                continue
            self._open_damaged_store(group, damaged, end)
            try:
                await self._repair(source, group, accepted, others)
            except RequestError as error:
                log.info("data_group_not_repaired_yet", group=group, source=str(source), reason=str(error))
                if isinstance(error, TwinDiffers):
                    damaged.search.without_twins.add(source.identifier)
                if isinstance(error, NotClosed):
                    break
        damaged.search.end_round(self._groups.serving(group), others)

    def _open_damaged_store(self, group: GroupId, damaged: DamagedGroup, end: Pending[None]) -> None:
        """Open the files of a replica that could not start, once for all attempts. Raise `_Stopped` if the node stops
        meanwhile.

        If its list of files (the catalog) is lost, that reads all files. Another member's offer of files would expire
        during that time, so this comes before asking for one.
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

    async def _repair(
        self, source: Node, group: GroupId, accepted: UnknownCause | None, others: Sequence[NodeId]
    ) -> None:
        """Repair the damaged time ranges that `source`, one of the `others`, can serve.

        Ranges that `source` itself marks as unreliable are taken only if their cause is the `accepted` one. A replica
        that is not open copies all that differs instead.
        """
        takes_invalid = accepted is UnknownCause.INVALID
        member, search = self._groups.get(group), self._damaged[group].search
        if member is None:
            await self._repair_closed(source, group)
            return

        def wanted(own: Manifest) -> Iterable[UnknownRange]:
            ranges = member.store.history.damaged_ranges(own.files)
            if accepted is UnknownCause.OUTVOTED:
                return ranges & search.given_up_by(source.identifier, others)
            return search.decayed_and_unserved(ranges) if takes_invalid else ranges

        maker = await self._offer_maker(member, source, wanted, search, accepted)
        async with maker.offers() as offers:
            search.note_offers(source.identifier, offers)
            if offers.served:
                await self._take_ranges(member, offers, search, takes_invalid=takes_invalid)
                self._note_repair(group, source, offers.own)

    async def _repair_closed(self, source: Node, group: GroupId) -> None:
        """Repair a replica that is not open, by copying what differs from `source`.

        All files are fetched and checked before any is replaced. After a crash, the repair continues with the fetched
        files.
        """
        context, damaged = self._context, self._damaged[group]
        store = damaged.store or damaged.damaged_store
        if damaged.recovered is None or store is None:
            raise UnknownGroup("this node has left the group")
        at_least = max(_needed_index(damaged.recovered), 0 if store.awaited is None else store.awaited.index)
        offer = await self._offer_of(source, group, at_least)
        await self._check_source(source, group)
        async with self._copy(group, store, offer, other_members(context, group, offer)).staged() as result:
            await context.runtime.run_in_turn(lambda: self._maker.hooks.require_format(result.manifest.format))
            # The directory changes from here on, so a further attempt must open it again.
            damaged.damaged_store = None
            if damaged.damage is not None:
                move_aside(context.disk, damaged.damage.path)
            store.jobs.install(result.manifest, result.staged)
        await context.runtime.run_in_turn(partial(self._add, group, damaged.store or self._opened_again(group)))
        self._note_repair(group, source, offer)

    def _note_repair(self, group: GroupId, source: Node, offer: RemoteHistory) -> None:
        self._repairs[group] += 1
        log.info("data_group_repaired", group=group, source=str(source), index=offer.manifest.covered.index)

    async def _follow_choices(self) -> None:
        while self._choices:
            choice = self._choices.popleft()
            try:
                await self._follow(choice)
            except RequestError as error:
                choice.outcome.fail(error)
            else:
                self._unreported.append(choice.times)
                await self._report_replaced_ranges()
                choice.outcome.resolve(None)
            if choice.group not in self._damaged or self._is_over(choice.group):
                self._forget(choice.group)

    async def _report_replaced_ranges(self) -> None:
        """Make continuous queries and pipes read the replaced ranges again, because they may have read the other side.

        No log entry has changed these points, so the data group does not report them. A failed report is repeated.
        """
        while self._unreported:
            times = self._unreported[0]
            change = PointsChanged(times.database, (MarkedSpan(times.first, times.last),))
            try:
                await self._group_client.one(META_GROUP, continuous_query_plan(change), self._context.write_deadline())
            except RequestError as error:
                log.info("replaced_range_not_reported", database=times.database, error=error.message)
                return
            self._unreported.popleft()

    async def _follow(self, choice: _Choice) -> None:
        member, source = self._groups.serving(choice.group), self._context.address_book.find(choice.source)
        if member is None or source is None or choice.source not in self._other_voters(member.raft.membership):
            raise UnknownGroup(f"this node and node {choice.source} are not two replicas of data group {choice.group}")
        search = RangeSearch()
        maker = await self._offer_maker(member, source, lambda own: [choice.times], search, UnknownCause.OUTVOTED)
        # The comparisons have seen the deletions in memory, so the offers that are checked against them must, too.
        # If a full disk prevents that, the check decides whether the older offers will do.
        await maker.has_flushed_both()
        async with maker.offers() as offers:
            if not offers.served:
                raise RangeUnavailable.of(choice.times)
            await check_choice(member, offers, choice.times, choice.shown)
            await self._take_ranges(member, offers, search, takes_invalid=False)
        log.warning("ranges_replaced", group=choice.group, source=str(source), ranges=1)

    async def _offer_maker(
        self,
        member: DataGroupMember,
        source: Node,
        wanted: Callable[[Manifest], Iterable[UnknownRange]],
        search: RangeSearch,
        accepted: UnknownCause | None,
    ) -> RangeOfferMaker:
        """Return the object that finds the time ranges which `source` can repair.

        It first checks that `source` has not committed other entries than this replica.

        Ranges that `source` itself marks as unreliable are taken only if their cause is the `accepted` one.
        """
        context, group = self._context, member.group

        async def ask(at_least: LogIndex, timeout_ms: int) -> RemoteHistory:
            offer = await search.with_unusable(await self._offer_of(source, group, at_least, timeout_ms))
            return replace(offer, unknown=tuple(each for each in offer.unknown if each.cause is not accepted))

        await self._check_source(source, group)
        needed = _needed_index(await context.runtime.run_in_turn(lambda: self._log(group)))
        await member.flushing.flush_up_to(needed, Deadline.after(context.clock, CLOSE_MS))
        may_rebuild = search.may_rebuild and accepted is None
        tries_twins = source.identifier not in search.without_twins
        return RangeOfferMaker(member, ask, wanted, may_rebuild=may_rebuild, tries_twins=tries_twins)

    async def _take_ranges(
        self, member: DataGroupMember, offers: RangeOffers, search: RangeSearch, *, takes_invalid: bool
    ) -> None:
        """Fetch and test the other replica's files for the ranges that it serves, install them, and put the replica
        into use again.

        If `offers` has plans to write single damaged files again, only these are carried out in this attempt.
        """
        group, store = member.group, member.store
        check = partial(self._check_fetched, store, search, takes_invalid=takes_invalid)
        if offers.rebuilds:
            report = partial(self._maker.hooks.receiver.note_copy, group)
            try:
                result = await FileRebuilds(member, offers, f"{PULLED_DIRECTORY}/{group}", report).staged(check)
            except JobFailed as failure:
                log.error("rebuild_failed", group=group, reason=failure.message, remedy="report this as a bug")
                search.may_rebuild = False
                raise
            await self._install(member, result)
        else:
            async with self._copy(group, store, offers.own, [at_hand(offers.helper)], check).staged() as result:
                if takes_invalid:
                    self._keep_replaced(store, result)
                await self._install(member, result)
        await self._context.runtime.run_in_turn(partial(self._add, group, store))

    def _check_fetched(
        self, store: GroupStore, search: RangeSearch, fetched: Sequence[tuple[DataFile, str]], *, takes_invalid: bool
    ) -> None:
        miswritten = miswritten_in(self._context.disk, store.history.tested, fetched, only_footers=takes_invalid)
        for file in miswritten:
            # Without a usable footer, a file is of as little use as a decayed one.
            search.note_unusable(file, UnknownCause.DECAYED if takes_invalid else UnknownCause.INVALID)
        if miswritten:
            raise FileDamaged(f"the source has an invalid file in {miswritten[0].database}")

    async def _install(self, member: DataGroupMember, copy: StagedCopy) -> None:
        """Close the replica, and install the copy.

        The store goes back to the log entry as of which the repair was planned, and the reopened replica applies the
        log from there.
        """
        await self._context.runtime.run_in_turn(lambda: self._maker.hooks.require_format(copy.manifest.format))
        await self._close_replica(member, copy)
        member.store.jobs.install(copy.manifest, copy.staged)

    def _keep_replaced(self, store: GroupStore, copy: StagedCopy) -> None:
        """Keep all files that a copy replaces in the directory `damaged`.

        The copy brings wrongly written files as a last resort, and these may lack rows that the replaced files have.
        """
        disk = self._context.disk
        space_limit = SpaceLimit(disk, copy_floor_bytes(self._context))
        for path in sorted({file.directory_path for file in store.files.data_files()}.difference(copy.manifest.paths)):
            keep_aside(disk, f"{store.history.directory}/{path}", space_limit.check)

    def _copy(
        self,
        group: GroupId,
        store: GroupStore,
        offer: RemoteHistory,
        helpers: Sequence[Helper],
        check: CheckFetched | None = None,
    ) -> CopyAttempt:
        report = partial(self._maker.hooks.receiver.note_copy, group)
        return CopyAttempt(
            self._context,
            group,
            store,
            offer,
            f"{PULLED_DIRECTORY}/{group}",
            report,
            helpers=helpers,
            check_fetched=check,
        )

    async def _offer_of(
        self, source: Node, group: GroupId, at_least: LogIndex, timeout_ms: int | None = None
    ) -> RemoteHistory:
        context = self._context
        recovered = await context.runtime.run_in_turn(lambda: self._log(group))
        data = await context.peers.offer_store(source, group, at_least, committed_in(recovered), timeout_ms=timeout_ms)
        offer = RemoteHistory.of(data, context.peers.list_periods)
        if offer.manifest.covered.index < at_least:
            raise MalformedInput(
                f"{source} offers the content of entry {offer.manifest.covered}, at least {at_least} is needed"
            )
        return offer

    async def _check_source(self, source: Node, group: GroupId) -> None:
        """Raise a `RequestError` if the source does not respond, or has committed other entries than this replica.

        Its files would then replace the effects of entries that this replica has committed.
        """
        context = self._context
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
        """Return the log of a damaged group. Raise `UnknownGroup` if its replica was dropped meanwhile."""
        recovered = self._damaged[group].recovered if group in self._damaged else None
        if recovered is None and self._groups.get(group) is None:
            raise UnknownGroup("this node has left the group")
        return recovered or self._context.runtime.journal.saved(group)

    async def _close_replica(self, member: DataGroupMember, copy: StagedCopy) -> None:
        """Close a replica that is in use, once another member leads. Raise `Busy` if that takes too long."""
        context = self._context
        deadline = Deadline.after(context.clock, CLOSE_MS)
        while not await context.runtime.run_in_turn(lambda: self._is_closed(member, copy)):
            if deadline.has_passed(context.clock.now_ms()):
                raise NotClosed("the replica is busy or leads its group")
            await pause(Deadline.after(context.clock, CLOSE_POLL_MS))

    def _is_closed(self, member: DataGroupMember, copy: StagedCopy) -> bool:
        """Try to close a replica, and return False if that must be tried again. Its log continues after the repair."""
        if member.is_closed:
            raise UnknownGroup("this node has left the group")
        group = member.group
        recovered = self._log(group)
        if member.store.awaited is not None:
            raise NotClosed("a snapshot is replacing its files in steps")
        if _needed_index(recovered) > copy.manifest.covered.index:
            raise NotClosed("its log no longer has the entries behind the pulled files")
        if member.raft.is_leader:
            member.step(TransferLeadership())
        if member.raft.is_leader or member.flushing.is_busy or self._maker.hooks.receiver.is_receiving(group):
            return False
        if not member.store.ordering.stop():
            return False
        if not all(path in copy.staged or member.store.files.data_file(path) for path in copy.manifest.paths):
            raise NotClosed("a flush has dropped files that the repair keeps")
        damaged = self._damaged.setdefault(group, DamagedGroup())
        damaged.recovered, damaged.store = recovered, member.store
        self._groups.remove(group)
        self._maker.hooks.readers.drop_group(group)
        member.close()
        # Queries in other threads must not take content that was replaced for series without points.
        member.slots.states = GroupSlots()
        return True

    def _opened_again(self, group: GroupId) -> GroupStore:
        """Open a repaired store as a start would. If that fails, it needs another repair."""
        try:
            return self._maker.open_store(store_directory(NodeId(group)))
        except Corruption as damage:
            self._damaged[group].damage = damage
            raise FileDamaged(str(damage)) from damage

    def _add(self, group: GroupId, store: GroupStore) -> None:
        header = self._context.address_book.find(NodeId(group)) or Node("", 0, NodeId(group), 0)
        damaged = self._damaged[group]
        recovered = damaged.recovered
        assert recovered is not None, "the replica was closed"
        self._maker.hooks.receiver.forget(group)
        self._groups.add(self._maker.recovered_data_group(header, recovered, store))
        damaged.damage = None
        damaged.recovered = None
        damaged.store = None
        self._post_context()


def _find_all_damage(store: GroupStore, end: Pending[None]) -> None:
    """Check all files of a store in which new damage has appeared after a repair.

    Otherwise the damaged files would be found one by one, and the replica would be closed for the repair of each.
    """
    for file in store.files.data_files():
        for _ in store.health.check_file(file.directory_path):
            if end.done:
                return


def _needed_index(recovered: RecoveredGroup) -> LogIndex:
    """Return the log index that the fetched files must cover.

    The damaged file may be a staged file of a move, which no repair fetches. So the files must cover every entry of the
    log that installs a move, which then need not be applied again.
    """
    return max(recovered.snapshot.index, last_install(recovered.entries))
