"""Detects data groups that were rolled back to a different point in time than the meta group.

If all nodes are put back to old copies, each group goes on from its own most complete log. These logs can end at
different times (docs/internals/consensus.md, "All nodes go back").
"""

from typing import NamedTuple

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped
from iotdb_cluster.cluster.metagroup.databases.unknown_databases import UnknownFound
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import RequestError
from iotdb_cluster.topology.agreement import Disagreement, disagreement
from iotdb_cluster.topology.moves import GroupSlots
from iotdb_cluster.types.identity import META_GROUP

log = structlog.get_logger()


class Content(NamedTuple):
    """The slots and databases that a replica holds at one moment."""

    slots: GroupSlots
    databases: tuple[Dropped, ...]
    """The replica's databases with their incarnations, except those from before format 5, which `drop_leftovers`
    handles.

    They are not dropped: the type `Dropped` only serves as a pair of path and incarnation.
    """


class GroupComparison:
    """Checks that the slots and databases of this node's replicas agree with the meta log.

    One thread calls `compare` from time to time. It calls other nodes only if a replica is new or looks wrong.
    """

    def __init__(self, context: Context, cluster: ClusterView, groups: DataGroups, group_client: GroupClient) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._group_client = group_client
        self._compared: dict[DataGroupMember, tuple[GroupSlots, MetaState]] = {}
        """For each replica, its slots and the meta state at their last comparison."""

    @property
    def is_due(self) -> bool:
        """True while a replica has not been compared since it was opened."""
        return any(member not in self._compared for member in self._groups)

    async def compare(self) -> None:
        self._compared = {member: self._compared[member] for member in self._groups if member in self._compared}
        for member in self._groups:
            meta = self._cluster.member
            if meta is None or not meta.is_up_to_date or member.leader is None or not self._is_in_doubt(member):
                continue
            try:
                await self._compare(member)
            except RequestError as error:
                # This lasts only while a group cannot commit, which `status` shows.
                log.debug("group_not_compared_yet", group=member.group, reason=str(error))

    def _is_in_doubt(self, member: DataGroupMember) -> bool:
        """Return True if a replica is new, or seems to disagree with the meta log, and so needs a full comparison.

        This judges by what the node has applied, which may merely lag.
        """
        state, content = self._cluster.state, _content_of(member)
        if member not in self._compared or _unknown_in(content, state):
            return True
        slots, compared_state = self._compared[member]
        if slots is content.slots and _has_same_slots(compared_state, state):
            return False
        if member.slots.disagreement is not None or _disagreement_of(member, content, state) is not None:
            return True
        self._compared[member] = content.slots, state
        return False

    async def _compare(self, member: DataGroupMember) -> None:
        """Compare an up-to-date view of a replica with the meta log, and record or report any difference.

        The meta state is read before and after the replica's content. The content has everything that `before` implies,
        and `after` has everything that the content implies. So a difference is real if the meta log has not changed in
        between.
        """
        deadline = Deadline.after(self._context.clock, self._context.settings.election_timeout_max_ms)
        before = self._cluster.ready_state()
        await member.wait_applied(await member.read_index(deadline), deadline)
        content = await self._context.runtime.run_in_turn(lambda: _content_of(member)).within(deadline)
        await self._cluster.catch_up(deadline)
        after = self._cluster.ready_state()
        if member.is_closed or not _has_same_slots(before, after):
            return
        found = _disagreement_of(member, content, after)
        if found is not None and member.slots.disagreement is None:
            log.error("groups_disagree", group=member.group, way_out="run 'iotdb-cluster status'")
        member.slots.disagreement = found
        if before.incarnations is after.incarnations and (unknown := _unknown_in(content, after)):
            log.error("database_unknown", group=member.group, databases=[one.database for one in unknown])
            report = UnknownFound(before.unknown_databases.round, unknown)
            await self._group_client.one(META_GROUP, plan_of(report.payload()), deadline)
        elif len(content.slots.slot_map.spread) >= len(after.slot_map.spread) or found is not None:
            # Otherwise the group is about to adopt a spread database, and only that shows whether it lacks buckets.
            self._compared[member] = content.slots, after


def _content_of(member: DataGroupMember) -> Content:
    incarnations = {path: member.store.schema.incarnation_of(path) for path in member.store.schema.databases()}
    databases = tuple(Dropped(path, incarnation) for path, incarnation in incarnations.items() if incarnation)
    return Content(member.slots.states, databases)


def _has_same_slots(one: MetaState, other: MetaState) -> bool:
    return one.table is other.table and one.moves is other.moves


def _disagreement_of(member: DataGroupMember, content: Content, state: MetaState) -> Disagreement | None:
    return None if state.table is None else disagreement(member.group, content.slots, state.table, state.moves)


def _unknown_in(content: Content, state: MetaState) -> tuple[Dropped, ...]:
    return tuple(filter(state.is_unknown, content.databases))
