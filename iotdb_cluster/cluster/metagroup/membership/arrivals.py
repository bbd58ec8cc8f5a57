"""The entries that add nodes, and the choice of the members that a new node replaces."""

from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.membership.zones import read_zone
from iotdb_cluster.errors import ChangeRunning, MalformedInput
from iotdb_cluster.protocol.payloads.nodes import encode_node, read_node
from iotdb_cluster.protocol.payloads.reader import PayloadReader, text
from iotdb_cluster.protocol.payloads.roster import encode_nodes, read_nodes
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.replacements import Replacements

TAKES_OVER = b"\x01"
"""The byte that ends the ADD_NODE entry of a node that will ask for a takeover."""

TAKES_OVER_BY_ORDER = b"\x02"
"""The byte that stands for `TAKES_OVER` if a person has ordered the replacement."""


class Arrival(NamedTuple):
    """How a new node joins: its zone, and the members that it replaces.

    From format 6 on, it follows the node in an ADD_NODE entry, as `str zone | nodes replaced | nodes known`.

    From format 11 on, the byte `TAKES_OVER` may follow, and from format 12 on, `TAKES_OVER_BY_ORDER` instead.
    """

    zone: str
    replaced: frozenset[NodeId]
    """The members that are to be removed after this node has joined."""
    known: frozenset[NodeId]
    """The cluster's nodes when the new node's place on the ring was chosen.

    If they have changed, the entry has no effect.
    """
    takes_over: bool = False
    """True if the node waits as a learner until it takes the place of the `replaced` nodes (`takeovers.py`)."""
    is_ordered: bool = False
    """True if the node takes over because a person has named its predecessor, as `replace` and `rejoin` do."""

    def predecessor(self, roster: Roster) -> NodeId | None:
        """Return one of the nodes to be replaced that has a place on the ring, or None if none has."""
        return min(self.replaced & roster.table.identifiers, default=None)

    def check_known(self, roster: Roster) -> None:
        """Raise `ChangeRunning` if the cluster's nodes have changed, so that the node's place must be chosen again."""
        if self.known != roster.identifiers:
            raise ChangeRunning("another node has joined or left meanwhile: ask again")

    def payload(self, node: Node) -> Payload:
        body = encode_node(node) + text(self.zone) + encode_nodes(self.replaced) + encode_nodes(self.known)
        if self.takes_over:
            body += TAKES_OVER_BY_ORDER if self.is_ordered else TAKES_OVER
        return Payload(EntryKind.ADD_NODE, body)

    @classmethod
    def read(cls, reader: PayloadReader) -> Arrival:
        zone, replaced, known = read_zone(reader), read_nodes(reader), read_nodes(reader)
        ending = reader.take(1) if reader.left else b""
        if ending not in (b"", TAKES_OVER, TAKES_OVER_BY_ORDER):
            raise MalformedInput("an ADD_NODE entry ends with an unknown byte")
        return cls(zone, replaced, known, takes_over=bool(ending), is_ordered=ending == TAKES_OVER_BY_ORDER)


class NodeAddition(NamedTuple):
    """The body of an ADD_NODE entry."""

    node: Node
    arrival: Arrival | None

    @classmethod
    def read(cls, reader: PayloadReader) -> NodeAddition:
        node = read_node(reader)
        return cls(node, Arrival.read(reader) if reader.left else None)


def named_by(new: Introduction, roster: Roster) -> frozenset[NodeId]:
    """Return the members that a new node means to replace: the one that it names, and any at its own address."""
    address = new.node.meta_address
    named = (node for node in roster.nodes if node.identifier == new.replaces or node.meta_address == address)
    return frozenset(node.identifier for node in named)


def arrival_of(new: Introduction, roster: Roster, replacements: Replacements) -> Arrival:
    """Return how a new node joins: its zone, the members that it replaces, and whether it takes over from them.

    A node takes over (gets their place on the ring in a single entry) only if it was told to remove these members. Any
    other node is simply added.
    """
    replaced = named_by(new, roster)
    if not replaced or not new.removes_replaced:
        return Arrival(new.zone, replaced, roster.identifiers)
    return Arrival(new.zone, replacements.with_inherited(replaced), roster.identifiers, takes_over=True)
