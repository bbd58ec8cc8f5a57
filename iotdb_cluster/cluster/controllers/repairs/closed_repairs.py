"""Repairs a replica that is not open, for example because its catalog or schema was damaged at a start.

Such a replica does not vote, acknowledge or serve until it has copied what differs from another member.
"""

from functools import partial

from iotdb_cluster.cluster.controllers.repairs.damaged_groups import DamagedGroup, DamagedGroups, needed_index
from iotdb_cluster.cluster.controllers.startup.group_maker import (
    GroupMaker,
    last_dropped,
    store_directory,
)
from iotdb_cluster.cluster.datagroup.copies.snapshots import other_members
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import Corruption, FileDamaged, UnknownGroup
from iotdb_cluster.pending import Pending
from iotdb_cluster.storage.timeseries.parquet.aside import move_aside
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.identity import GroupId, Node, NodeId
from iotdb_cluster.types.status.report import SnapshotReport


class RepairStopped(Exception):
    """Ends a repair because the node is stopping."""


class ClosedRepairs:
    """Copies the files of the replicas that are not open."""

    def __init__(self, context: Context, maker: GroupMaker, damaged: DamagedGroups) -> None:
        self._context = context
        self._maker = maker
        self._damaged = damaged

    def open_damaged_store(self, group: GroupId, damaged: DamagedGroup, end: Pending[None]) -> None:
        """Open the files of a replica that could not start, once for all attempts.

        If its list of files (the catalog) is lost, that reads all files. Another member's offer of files would expire
        during that time, so this comes before asking for one. Raises `RepairStopped` if the node stops meanwhile.
        """
        if damaged.recovered is None or damaged.store is not None or damaged.damaged_store is not None:
            return
        read_bytes = 0

        def on_read(size: int) -> None:
            nonlocal read_bytes
            read_bytes += size
            self._maker.hooks.receiver.note_copy(group, SnapshotReport(0, compared_bytes=read_bytes))
            if end.done:
                raise RepairStopped

        at_least = last_dropped(damaged.recovered.snapshot)
        damaged.damaged_store = self._maker.open_damaged_store(store_directory(NodeId(group)), at_least, on_read)

    async def repair(self, source: Node, group: GroupId) -> None:
        """Repair a replica that is not open, by copying what differs from `source`.

        All files are fetched and checked before any is replaced. After a crash, the repair continues with the fetched
        files.
        """
        context, damaged = self._context, self._damaged.by_group[group]
        store = damaged.store or damaged.damaged_store
        if damaged.recovered is None or store is None:
            raise UnknownGroup("this node has left the group")
        at_least = max(needed_index(damaged.recovered), 0 if store.awaited is None else store.awaited.index)
        offer = await self._damaged.offer_of(source, group, at_least)
        await self._damaged.check_source(source, group)
        async with self._damaged.copy(group, store, offer, other_members(context, group, offer)).staged() as result:
            await context.runtime.run_in_turn(lambda: self._maker.hooks.require_format(result.manifest.format))
            # The directory changes from here on, so a further attempt must open it again.
            damaged.damaged_store = None
            if damaged.damage is not None:
                move_aside(context.disk, damaged.damage.path)
            store.jobs.install(result.manifest, result.staged)
        await context.runtime.run_in_turn(
            partial(self._damaged.reopen, group, damaged.store or self._opened_again(group))
        )
        self._damaged.note_repair(group, source, offer)

    def _opened_again(self, group: GroupId) -> GroupStore:
        """Open a repaired store as a start would. If that fails, it needs another repair."""
        try:
            return self._maker.open_store(store_directory(NodeId(group)))
        except Corruption as damage:
            self._damaged.by_group[group].damage = damage
            raise FileDamaged(str(damage)) from damage
