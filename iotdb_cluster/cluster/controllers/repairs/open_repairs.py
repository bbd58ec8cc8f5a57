"""Replaces some time ranges of a replica that is in use by those of another member.

The replica serves while the files are fetched (`range_offers.py`), and is closed only to install them.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.repairs.damaged_groups import (
    PULLED_DIRECTORY,
    DamagedGroup,
    DamagedGroups,
    needed_index,
)
from iotdb_cluster.cluster.controllers.repairs.file_checks import (
    miswritten_in,
)
from iotdb_cluster.cluster.controllers.repairs.file_rebuilds import FileRebuilds
from iotdb_cluster.cluster.controllers.repairs.range_offers import RangeOfferMaker, RangeOffers
from iotdb_cluster.cluster.controllers.repairs.range_search import RangeSearch
from iotdb_cluster.cluster.controllers.startup.group_maker import (
    GroupMaker,
)
from iotdb_cluster.cluster.datagroup.copies.copy_attempt import StagedCopy
from iotdb_cluster.cluster.datagroup.flushing.room import copy_floor_bytes
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.raft.events import TransferLeadership
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.pull import SpaceLimit
from iotdb_cluster.cluster.transfer.range_sources import at_hand
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import Busy, FileDamaged, JobFailed, UnknownGroup
from iotdb_cluster.pending import pause
from iotdb_cluster.storage.timeseries.parquet.aside import keep_aside
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.topology.moves import GroupSlots
from iotdb_cluster.types.identity import LogIndex, Node, NodeId
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange

log = structlog.get_logger()

CLOSE_MS = 10_000
"""How long a repair waits until another member leads, and until jobs of the store have ended."""

CLOSE_POLL_MS = 50


class NotClosed(Busy):
    """The files were fetched, but the replica cannot be closed now. The next attempt may reuse them."""


class OpenRepairs:
    """Repairs the replicas that have damaged data files, but could be opened."""

    def __init__(self, context: Context, groups: DataGroups, maker: GroupMaker, damaged: DamagedGroups) -> None:
        self._context = context
        self._groups = groups
        self._maker = maker
        self._damaged = damaged

    async def repair(
        self, member: DataGroupMember, source: Node, accepted: UnknownCause | None, others: Sequence[NodeId]
    ) -> None:
        """Repair the damaged time ranges that `source`, one of the `others`, can serve.

        Ranges that `source` itself marks as unreliable are taken only if their cause is the `accepted` one.
        """
        takes_invalid = accepted is UnknownCause.INVALID
        group = member.group
        search = self._damaged.by_group[group].search

        def wanted(own: Manifest) -> Iterable[UnknownRange]:
            ranges = member.store.history.damaged_ranges(own.files)
            if accepted is UnknownCause.OUTVOTED:
                return ranges & search.given_up_by(source.identifier, others)
            return search.decayed_and_unserved(ranges) if takes_invalid else ranges

        maker = await self.offer_maker(member, source, wanted, search, accepted)
        async with maker.offers() as offers:
            search.note_offers(source.identifier, offers)
            if offers.served:
                await self.take_ranges(member, offers, search, takes_invalid=takes_invalid)
                self._damaged.note_repair(group, source, offers.own)

    async def offer_maker(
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
            offer = await search.with_unusable(await self._damaged.offer_of(source, group, at_least, timeout_ms))
            return replace(offer, unknown=tuple(each for each in offer.unknown if each.cause is not accepted))

        await self._damaged.check_source(source, group)
        needed = needed_index(await context.runtime.run_in_turn(lambda: self._damaged.log(group)))
        await member.flushing.flush_up_to(needed, Deadline.after(context.clock, CLOSE_MS))
        may_rebuild = search.may_rebuild and accepted is None
        tries_twins = source.identifier not in search.without_twins
        return RangeOfferMaker(member, ask, wanted, may_rebuild=may_rebuild, tries_twins=tries_twins)

    async def take_ranges(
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
            async with self._damaged.copy(group, store, offers.own, [at_hand(offers.helper)], check).staged() as result:
                if takes_invalid:
                    self._keep_replaced(store, result)
                await self._install(member, result)
        await self._context.runtime.run_in_turn(partial(self._damaged.reopen, group, store))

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
        recovered = self._damaged.log(group)
        if member.store.awaited is not None:
            raise NotClosed("a snapshot is replacing its files in steps")
        if needed_index(recovered) > copy.manifest.covered.index:
            raise NotClosed("its log no longer has the entries behind the pulled files")
        if member.raft.is_leader:
            member.step(TransferLeadership())
        if member.raft.is_leader or member.flushing.is_busy or self._maker.hooks.receiver.is_receiving(group):
            return False
        if not member.store.ordering.stop():
            return False
        if not all(path in copy.staged or member.store.files.data_file(path) for path in copy.manifest.paths):
            raise NotClosed("a flush has dropped files that the repair keeps")
        damaged = self._damaged.by_group.setdefault(group, DamagedGroup())
        damaged.recovered, damaged.store = recovered, member.store
        self._groups.remove(group)
        self._maker.hooks.readers.drop_group(group)
        member.close()
        # Queries in other threads must not take content that was replaced for series without points.
        member.slots.states = GroupSlots()
        return True
