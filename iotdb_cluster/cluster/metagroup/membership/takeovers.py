"""Lets a new node replace members without voting beside them (docs/internals/life-cycle.md, "Replacing a node").

The problem: C is dead, and D replaces it in the cluster A, B, C. If D simply became a fourth voter, a quorum would need
three of the four. A failure of D would then stop the healthy A and B.

So a *successor* such as D joins as a learner, and the meta leader does not promote it. Once it has caught up, it asks
for a *takeover*. That single entry makes its *predecessors* leave, and gives the successor its place on the ring.

The invariant: a successor and a predecessor never both stay on the ring, so no data group wants both of them. Each
group then swaps their votes in one joint change. Two changes would leave a moment in which one failure stops the group.

`tests/models/takeovers.py` checks these rules in a model.
"""

from dataclasses import dataclass
from typing import Annotated

from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import LogIndex, NodeId
from iotdb_cluster.types.replacements import Replacements


@dataclass(frozen=True)
class Takeover:
    """The body of a TAKEOVER entry, with which a new node takes the place on the ring of the nodes that it replaces."""

    successor: Annotated[int, 1]
    is_urgent: Annotated[bool, 2] = False
    """True if the meta leader found a predecessor dead or stalled. The entry then does not wait for other changes."""

    def payload(self) -> Payload:
        return Payload(EntryKind.TAKEOVER, encode_record(self))

    def roster_after(
        self, roster: Roster, replacements: Replacements, index: LogIndex, moving: str | None = None
    ) -> Roster:
        """Apply this entry to the roster. A repeated entry changes nothing.

        Raises `MetadataRefused` if the replacement was cancelled or would leave too few nodes. Raises `ChangeRunning`
        if the successor is not a learner yet, or if another change must end first.
        """
        successor = NodeId(self.successor)
        if successor in roster.staying:
            return roster
        if not is_awaiting_takeover(successor, roster, replacements):
            raise MetadataRefused(f"node {successor} is not waiting to replace another node")
        predecessors = replacements.taken_over_by(successor)
        return roster.after_takeover(successor, predecessors, index, is_urgent=self.is_urgent, moving=moving)


def is_awaiting_takeover(node: NodeId, roster: Roster, replacements: Replacements) -> bool:
    """Tell whether the node has joined in order to replace other nodes, and has no place on the ring yet."""
    return roster.is_joining(node) and node in replacements.taking_over
