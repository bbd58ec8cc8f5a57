"""The members of data groups on this node that one query reads."""

from collections.abc import Iterable

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.types.identity import GroupId, NodeId


class LocalMembers:
    """The local group members that a query may read, because they have caught up as its consistency level demands.

    A member that begins to serve while the query runs may lack acknowledged points, so its data group is read on
    another node until `catch_up` has checked that member. A group whose member is behind is read on another node, too,
    because the leader has everything that a strong read needs.
    """

    def __init__(self, node: NodeParts, context: QueryContext) -> None:
        self._node = node
        self._context = context
        self._level: dict[GroupId, DataGroupMember] = {}
        self._behind: set[GroupId] = set()

    def find(self, group: GroupId) -> DataGroupMember | None:
        """Return the local member of a group, or None if the query must ask another node."""
        member = self._node.groups.reading(group)
        return member if member is self._level.get(group) else None

    async def catch_up(self, groups: Iterable[GroupId]) -> None:
        """Wait until this node's replicas of these data groups are as fresh as the query demands, once for each query.

        A replica that would take too long is marked as behind, and its group is then read on another node.
        """
        found = {group: self._node.groups.reading(group) for group in groups if group not in self._behind}
        unchecked = [
            member for group, member in found.items() if member is not None and member is not self._level.get(group)
        ]
        outcomes = await gather([self._catches_up(member) for member in unchecked])
        for member, is_level in zip(unchecked, outcomes, strict=True):
            if is_level:
                self._level[member.group] = member
            else:
                self._behind.add(member.group)

    async def _catches_up(self, member: DataGroupMember) -> bool:
        """Wait for a member to catch up. Return False instead if another member would respond sooner."""
        deadline, membership = self._context.deadline, member.raft.membership
        has_other_voters = membership is not None and bool(membership.voters - {member.raft.me})
        if has_other_voters and self._context.is_strong and self._node.context.is_disk_hanging:
            return False  # Even a leader could not confirm the read, and its group is electing another one.
        index = await member.index_to_read(deadline, self._context.consistency)
        if has_other_voters and not member.raft.is_leader:
            return await member.applies_soon(index, deadline)
        await member.wait_applied(index, deadline)
        return True

    async def catch_up_again(self) -> None:
        """Let all members that were found so far catch up once more, unless their group has ended meanwhile."""
        known, self._level = self._level, {}
        self._behind.clear()
        state = self._node.cluster.state
        await self.catch_up([group for group in known if state.members_of(NodeId(group))])
