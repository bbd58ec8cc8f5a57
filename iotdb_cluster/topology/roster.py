"""Nodes, ring and groups of the cluster according to the meta log (docs/internals/life-cycle.md).

The ring says which members a group should have. Reports say which members it has. If they differ, the group's leader
changes its members.
"""

from dataclasses import dataclass, replace
from functools import cached_property

from iotdb_cluster.errors import ChangeRunning, MetadataRefused
from iotdb_cluster.topology.ring import identifiers_from
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import LogIndex, Node, NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.messages.wording import counted

BOOTSTRAP_INDEX: LogIndex = 1
"""Index of a data group's bootstrap membership in its log."""


@dataclass(frozen=True, slots=True)
class GroupRecord:
    """The state of a data group according to the meta log.

    `initial_members` are its first voters and never change. `members` are the voters of the last reported membership,
    which is committed at `index` of the group's log.
    """

    header: Node
    initial_members: frozenset[NodeId]
    members: frozenset[NodeId]
    index: LogIndex = BOOTSTRAP_INDEX


@dataclass(frozen=True)
class Roster:
    """Members of the cluster and of its groups.

    `joining` nodes were added but are not on the ring yet, oldest first. `leaving` nodes were removed but are still in
    the meta group. `tombstones` are identifiers that must never be used again. Invariants: `groups` is sorted by
    header, with one record for each node of the table; no node is both in the table and joining.
    """

    membership: Membership
    table: PartitionTable
    groups: tuple[GroupRecord, ...]
    joining: tuple[Node, ...] = ()
    leaving: frozenset[NodeId] = frozenset()
    tombstones: frozenset[NodeId] = frozenset()

    @classmethod
    def bootstrapped(cls, table: PartitionTable) -> Roster:
        """Return the first roster, in which all nodes of the table are voters and bootstrap their groups."""
        return cls(Membership(table.identifiers), table, tuple(_bootstrapped(table, node) for node in table.nodes))

    @property
    def nodes(self) -> tuple[Node, ...]:
        """All nodes, including joining ones, sorted by identifier."""
        return tuple(sorted((*self.table.nodes, *self.joining), key=lambda node: node.identifier))

    @property
    def identifiers(self) -> frozenset[NodeId]:
        """The identifiers of all nodes, including those that join or leave."""
        return frozenset(node.identifier for node in self.nodes)

    def node(self, identifier: NodeId) -> Node | None:
        return self._by_identifier.get(identifier)

    @cached_property
    def _by_identifier(self) -> dict[NodeId, Node]:
        return {node.identifier: node for node in (*self.joining, *self.table.nodes)}

    def is_joining(self, identifier: NodeId) -> bool:
        return any(node.identifier == identifier for node in self.joining)

    def group(self, header: NodeId) -> GroupRecord | None:
        """The record of a group; None if it does not exist or has ended."""
        return next((record for record in self.groups if record.header.identifier == header), None)

    @cached_property
    def staying(self) -> tuple[NodeId, ...]:
        """The nodes on the ring that do not leave, in ring order."""
        return tuple(header for header in self.table.headers if header not in self.leaving)

    def wanted_members(self, header: NodeId) -> frozenset[NodeId] | None:
        """Return the members that a group should have: the first staying nodes from its header's place on the ring.

        The result is None if the header (the node that names the group) is leaving and owns no slot. The group then
        ends when that node is gone.
        """
        if header not in self._wanted:
            self._wanted[header] = self._find_wanted(header)
        return self._wanted[header]

    @cached_property
    def _wanted(self) -> dict[NodeId, frozenset[NodeId] | None]:
        """Cache of `wanted_members`, which every node asks for each of its groups several times a second."""
        return {}

    def _find_wanted(self, header: NodeId) -> frozenset[NodeId] | None:
        if header in self.leaving and not self.table.slots_of(header):
            return None
        return frozenset(identifiers_from(self.staying, header, self.table.replica_num))

    def is_settled_group(self, record: GroupRecord) -> bool:
        """True if the group has the members that it should have, or if its header is leaving and owns no slot."""
        return self.wanted_members(record.header.identifier) in (None, record.members)

    @cached_property
    def change_under_way(self) -> str | None:
        """A description of the running change of the ring or of a group's members, or None if there is none.

        A removal or takeover must wait for that change, unless it is urgent.
        """
        on_ring = sorted(self.leaving & self.table.identifiers)
        if on_ring:
            return f"node {on_ring[0]} is leaving"
        for record in self.groups:
            if not self.is_settled_group(record):
                return f"data group {record.header.identifier} is changing its members"
        return None

    def is_drained(self, identifier: NodeId) -> bool:
        """Tell whether a leaving node owns no slot, and is a member of no data group but the one that it heads.

        That group ends when the node is gone.
        """
        if identifier in self.table.identifiers and self.table.slots_of(identifier):
            return False
        return all(identifier not in record.members for record in self.groups if record.header.identifier != identifier)

    # ---- entries of the meta log ----
    def after_adding(self, node: Node) -> Roster:
        """Apply an ADD_NODE entry, and return the roster with `node` as a joining node.

        The same node again changes nothing. Raises `MetadataRefused` if its identifier is or was in use. The node
        replaces a joining node with the same address, which must have lost its directory.
        """
        if node == self.node(node.identifier):
            return self
        if node.identifier in self.tombstones or self.node(node.identifier) is not None:
            raise MetadataRefused(f"the identifier {node.identifier} is or was in use")
        roster = self
        for other in self.joining:
            if other.meta_address == node.meta_address:
                roster = roster._after_removing(other.identifier)
        return replace(roster, joining=(*roster.joining, node))

    def after_removing(self, node: Node, *, is_urgent: bool, moving: str | None = None) -> Roster:
        """Apply a REMOVE_NODE entry, and return the roster in which the node is leaving or gone.

        Raises `MetadataRefused` if that is impossible, or `ChangeRunning` if another change must end first.

        `moving` describes running slot moves, if any. `is_urgent` ignores other changes, because they may wait for this
        node.
        """
        identifier = node.identifier
        if self.node(identifier) is None:
            raise MetadataRefused(f"{node} is not in the cluster")
        if identifier in self.leaving or self.is_joining(identifier):
            return self._after_removing(identifier)
        if len(self.staying) <= self.table.replica_num:
            raise MetadataRefused(
                f"{self.table.replica_num} replicas need {len(self.staying)} nodes: "
                "add a node, or lower the number of replicas"
            )
        under_way = self.change_under_way or moving
        if under_way is not None and not is_urgent:
            raise ChangeRunning(f"{under_way}: try again when that is done")
        return self._after_removing(identifier)

    def _after_removing(self, identifier: NodeId) -> Roster:
        if self.is_joining(identifier) and identifier not in self.membership.members:
            return self._without(frozenset({identifier}))
        return replace(self, leaving=self.leaving | {identifier})

    def after_takeover(
        self,
        successor: NodeId,
        predecessors: frozenset[NodeId],
        index: LogIndex,
        *,
        is_urgent: bool,
        moving: str | None = None,
    ) -> Roster:
        """Apply a TAKEOVER entry: the replaced nodes begin to leave, and the joining `successor` is put on the ring.

        The successor is still a learner of the meta group. Its own data group starts with the nodes that stay.
        The errors, `is_urgent` and `moving` are as in `after_removing`. `ChangeRunning` is also raised, even with
        `is_urgent`, while the successor is not a learner.
        """
        node = self.node(successor)
        if node is None or successor not in self.membership.learners:
            raise ChangeRunning(f"node {successor} is not a learner yet: try again when it is")
        remaining = len(set(self.staying) - predecessors) + 1
        if remaining < min(self.table.replica_num, len(self.staying)):
            raise MetadataRefused(
                f"{node} replaces several nodes, and {remaining} nodes are too few for {self.table.replica_num} "
                "replicas: add a node, or lower the number of replicas"
            )
        under_way = self.change_under_way or moving
        if under_way is not None and not is_urgent:
            raise ChangeRunning(f"{under_way}: try again when that is done")
        roster = self
        for predecessor in sorted(predecessors):
            roster = roster._after_removing(predecessor)
        return roster._with_ring_place(node, index, without=roster.leaving)

    def after_replicas(
        self, count: int, index: LogIndex, *, moving: str | None = None, may_relieve: bool = False
    ) -> Roster:
        """Apply a REPLICAS entry, and return the roster with `count` replicas per group.

        The same number again changes nothing. Raises `MetadataRefused` for an impossible number, or `ChangeRunning` if
        another change must end first.

        The entry does not wait for groups that still change their members, because it must be possible to lower the
        number again if a new member dies. With `may_relieve`, a lower number does not wait for a node's removal either,
        because the removal may lack the disk space for the present number of replicas.
        """
        most = len(self.staying)
        if not 1 <= count <= most:
            raise MetadataRefused(
                f"{count} replicas are not possible: a cluster of {counted(most, 'node')} can have 1 to {most}; "
                "add nodes first for more"
            )
        if count == self.table.replica_num:
            return self
        on_ring = sorted(self.leaving & self.table.identifiers)
        under_way = f"node {on_ring[0]} is leaving" if on_ring else moving
        relieves_removal = may_relieve and bool(on_ring) and count < self.table.replica_num
        if under_way is not None and not relieves_removal:
            raise ChangeRunning(f"{under_way}: try again when that is done")
        return replace(self, table=replace(self.table, replica_num=count, meta_index=index))

    def after_membership(self, membership: Membership, index: LogIndex) -> Roster:
        """Return the roster after a change of the meta group's members.

        A joining node that is now a voter gets its place on the ring and its group. A node that is no longer a member
        becomes a tombstone. Neither happens while the membership is joint, that is, in the middle of a change.
        """
        before = self.membership.members
        roster = replace(self, membership=membership)
        if membership.is_joint:
            return roster
        for node in self.joining:
            if node.identifier in membership.voters:
                roster = roster._with_ring_place(node, index)
        gone = before - membership.members
        return roster._without(gone, index) if gone else roster

    def _with_ring_place(self, node: Node, index: LogIndex, without: frozenset[NodeId] = frozenset()) -> Roster:
        """Put a joining node on the ring. The first members of its new group skip the nodes in `without`."""
        table = self.table.with_node(node).at(index)
        joining = tuple(other for other in self.joining if other != node)
        new_group = _bootstrapped(table, node, without)
        groups = sorted((*self.groups, new_group), key=lambda record: record.header.identifier)
        return replace(self, table=table, joining=joining, groups=tuple(groups))

    def _without(self, gone: frozenset[NodeId], index: LogIndex | None = None) -> Roster:
        table = self.table
        for identifier in sorted(gone & table.identifiers):
            if not table.slots_of(identifier):
                table = table.without_node(identifier)
        if table is not self.table and index is not None:
            table = table.at(index)
        return replace(
            self,
            table=table,
            groups=tuple(record for record in self.groups if record.header.identifier in table.identifiers),
            joining=tuple(node for node in self.joining if node.identifier not in gone),
            leaving=self.leaving - gone,
            tombstones=self.tombstones | gone,
        )

    def after_report(self, header: NodeId, index: LogIndex, members: frozenset[NodeId]) -> Roster:
        """Apply a GROUP_MEMBERS entry, which reports that a group has committed these voters at `index` of its log.

        A late report changes nothing.
        """
        record = self.group(header)
        if record is None or index <= record.index:
            return self
        newer = replace(record, members=members, index=index)
        return replace(self, groups=tuple(newer if each is record else each for each in self.groups))


def _bootstrapped(table: PartitionTable, node: Node, without: frozenset[NodeId] = frozenset()) -> GroupRecord:
    ring = [header for header in table.headers if header not in without]
    members = frozenset(identifiers_from(ring, node.identifier, table.replica_num))
    return GroupRecord(node, initial_members=members, members=members)
