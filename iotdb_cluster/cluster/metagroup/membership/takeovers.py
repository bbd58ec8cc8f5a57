"""Lets a new node replace members without voting beside them (docs/internals/life-cycle.md, "Replacing a node").

The problem: C is dead, and D replaces it in the cluster A, B, C. If D simply became a fourth voter, a quorum would need
three of the four. A failure of D would then stop the healthy A and B.

So a *successor* such as D joins as a learner, and the meta leader does not promote it. Once it has caught up, it asks
for a *takeover*. That single entry makes its *predecessors* leave, and gives the successor its place on the ring.

The invariant: a successor and a predecessor never both stay on the ring, so no data group wants both of them. Each
group then swaps their votes in one joint change. Two changes would leave a moment in which one failure stops the group.

Takeovers need `Feature.TAKEOVERS`, and the meta group's swap needs `Feature.VOTE_SWAPS`. Without the latter, the
predecessor loses its vote first. `tests/models/takeovers.py` checks these rules in a model.
"""

from dataclasses import dataclass, replace
from typing import Annotated

from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each
from iotdb_cluster.protocol.payloads.records import encode_record, read_records
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import LogIndex, NodeId


@dataclass(frozen=True)
class Succession:
    """A new node (`successor`) that has joined to replace other nodes, and the ones still present (`predecessors`)."""

    successor: Annotated[int, 1]
    predecessors: Annotated[tuple[int, ...], 2]
    is_ordered: Annotated[bool, 3] = False
    """True if a person has ordered the replacement. Without `Feature.ORDERED_REPLACEMENTS`, that is not recorded."""


@dataclass(frozen=True)
class Takeover:
    """The body of a TAKEOVER entry, with which a new node takes the place on the ring of the nodes that it replaces."""

    successor: Annotated[int, 1]
    is_urgent: Annotated[bool, 2] = False
    """True if the meta leader found a predecessor dead or stalled. The entry then does not wait for other changes."""

    def payload(self) -> Payload:
        return Payload(EntryKind.TAKEOVER, encode_record(self))


@dataclass(frozen=True, slots=True)
class Successions:
    """The unfinished replacements of nodes by new nodes (successors), oldest first.

    Invariant: each record names only nodes of the roster, has a predecessor, and has a successor that is not
    leaving.
    """

    records: tuple[Succession, ...] = ()

    @property
    def successors(self) -> frozenset[NodeId]:
        return frozenset(NodeId(record.successor) for record in self.records)

    def predecessors_of(self, successor: NodeId) -> frozenset[NodeId]:
        """Return the nodes that a successor replaces. The set is empty for any other node."""
        own_records = (record for record in self.records if record.successor == successor)
        return frozenset(NodeId(node) for record in own_records for node in record.predecessors)

    def is_ordered(self, successor: NodeId) -> bool:
        """Tell whether the record says that a person has ordered this node to replace its predecessors."""
        return any(record.is_ordered for record in self.records if record.successor == successor)

    def is_awaiting_takeover(self, node: NodeId, roster: Roster) -> bool:
        """Tell whether the node has joined in order to replace other nodes, and has no place on the ring yet."""
        return roster.is_joining(node) and node in self.successors

    def with_inherited(self, replaced: frozenset[NodeId]) -> frozenset[NodeId]:
        """Return `replaced` plus all nodes that are in an unfinished replacement together with one of these nodes.

        If a new node dies while it replaces a member, the operator may name either of the two as the node to replace
        next. The next node must replace both, or it would vote beside the one that was not named.
        """
        for record in self.records:
            involved = frozenset(map(NodeId, (record.successor, *record.predecessors)))
            if not involved.isdisjoint(replaced):
                replaced |= involved
        return replaced

    def after_arrival(
        self, successor: NodeId, replaced: frozenset[NodeId], *, is_ordered: bool = False
    ) -> "Successions":
        """Return the records with a new node added, which will later take over from the `replaced` nodes."""
        return Successions((*self.records, Succession(successor, tuple(sorted(replaced)), is_ordered)))

    def limited_to(self, roster: Roster) -> "Successions":
        """Return the records without the nodes that are no longer in `roster`.

        A replacement ends when the last node that it replaces is gone, or when its new node leaves.
        """
        present = {node.identifier for node in roster.nodes}
        remaining = (
            replace(record, predecessors=tuple(node for node in record.predecessors if node in present))
            for record in self.records
            if record.successor in present - roster.leaving
        )
        return Successions(tuple(record for record in remaining if record.predecessors))

    def roster_after(self, takeover: Takeover, roster: Roster, index: LogIndex, moving: str | None = None) -> Roster:
        """Apply a TAKEOVER entry to the roster. A repeated entry changes nothing.

        Raises `MetadataRefused` if the replacement was cancelled or would leave too few nodes. Raises `ChangeRunning`
        if the successor is not a learner yet, or if another change must end first.
        """
        successor = NodeId(takeover.successor)
        if successor in roster.staying:
            return roster
        if not self.is_awaiting_takeover(successor, roster):
            raise MetadataRefused(f"node {successor} is not waiting to replace another node")
        predecessors = self.predecessors_of(successor)
        return roster.after_takeover(successor, predecessors, index, is_urgent=takeover.is_urgent, moving=moving)

    def encode(self) -> bytes:
        return each(self.records, encode_record)

    @classmethod
    def read(cls, reader: PayloadReader) -> "Successions":
        return cls(read_records(Succession, reader))
