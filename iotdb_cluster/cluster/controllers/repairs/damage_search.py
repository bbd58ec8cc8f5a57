"""Notices the damaged files of the replicas that are in use, and schedules their repair."""

from collections.abc import Sequence
from functools import partial

import structlog

from iotdb_cluster.cluster.controllers.repairs.damaged_groups import DamagedGroup, DamagedGroups
from iotdb_cluster.cluster.controllers.repairs.file_checks import (
    replace_if_missing,
)
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.pending import Pending
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.identity import GroupId, NodeId

log = structlog.get_logger()


class DamageSearch:
    """Logs and examines each damaged file once."""

    def __init__(self, context: Context, groups: DataGroups, damaged: DamagedGroups) -> None:
        self._context = context
        self._groups = groups
        self._damaged = damaged
        self._examined: dict[GroupId, frozenset[str]] = {}
        """The damaged files of each replica that have been examined."""

    async def look_for_damage(self, end: Pending[None]) -> None:
        for member in self._groups:
            group, store = member.group, member.store
            others = self._damaged.other_voters(member.raft.membership)
            damaged, examined = store.health.damaged_paths, self._examined.get(group, frozenset())
            if damaged - examined and self._damaged.repair_counts[group]:
                _find_all_damage(store, end)
                damaged = store.health.damaged_paths
            self._examined[group] = damaged
            for path in sorted(damaged - examined):
                if not end.done:
                    await self._examine(member, path, others)
            if damaged and others:
                self._damaged.by_group.setdefault(group, DamagedGroup())
            if damaged != examined and group in self._damaged.by_group:
                self._damaged.by_group[group].attempts = 0
                self._damaged.by_group[group].retry_at_ms = 0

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


def _find_all_damage(store: GroupStore, end: Pending[None]) -> None:
    """Check all files of a store in which new damage has appeared after a repair.

    Otherwise the damaged files would be found one by one, and the replica would be closed for the repair of each.
    """
    for file in store.files.data_files():
        for _ in store.health.check_file(file.directory_path):
            if end.done:
                return
