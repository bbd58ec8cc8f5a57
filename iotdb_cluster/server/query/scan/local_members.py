"""The members of data groups on this node that one query reads."""

from collections.abc import Iterable

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.types.identity import GroupId, NodeId


class LocalMembers:
    """Finds only members that have caught up with their leader, as the query's consistency level demands.

    A member that begins to serve while the query runs may lack acknowledged points. So its data group is read on
    another node. So is a group that could catch up only at the pace of a slow disk.
    """

    def __init__(self, node: NodeParts, context: QueryContext) -> None:
        self._node = node
        self._context = context
        self._level: dict[GroupId, DataGroupMember] = {}

    def find(self, group: GroupId) -> DataGroupMember | None:
        """The member of a group, or None if the query must ask another node."""
        member = self._node.groups.reading(group)
        return member if member is self._level.get(group) else None

    async def catch_up(self, groups: Iterable[GroupId]) -> None:
        """Let the members of these groups catch up, each once for the query."""
        found = {group: self._node.groups.reading(group) for group in groups}
        behind = {
            group: member
            for group, member in found.items()
            if member is not None and member is not self._level.get(group) and not self._would_wait_for_disk(member)
        }
        await gather([each.catch_up(self._context.deadline, self._context.consistency) for each in behind.values()])
        self._level |= behind

    def _would_wait_for_disk(self, member: DataGroupMember) -> bool:
        """A member applies an entry only after it has synced it. But no other member is faster than the leader."""
        node = self._node.context
        is_slow_follower = node.me.identifier in node.slow_nodes and not member.raft.is_leader
        if not self._context.is_strong or not (is_slow_follower or node.is_disk_hanging):
            return False
        membership = member.raft.membership
        return membership is not None and bool(membership.voters - {member.raft.me})

    async def catch_up_again(self) -> None:
        """Let all members that were found so far catch up once more, unless their group has ended meanwhile."""
        known, self._level = self._level, {}
        state = self._node.cluster.state
        await self.catch_up([group for group in known if state.members_of(NodeId(group))])
