"""The failure zones of the nodes, and the entries that add nodes (docs/internals/life-cycle.md, "Zones").

A zone is a group of machines that can fail together. The zones are stored in the meta log, because the zone of a dead
node matters most, and a dead node cannot be asked.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.membership.takeovers import Successions
from iotdb_cluster.errors import ChangeRunning, MalformedInput, MetadataRefused
from iotdb_cluster.protocol.payloads.nodes import encode_node, read_node
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, pairs, text
from iotdb_cluster.protocol.payloads.roster import encode_nodes, read_nodes
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.zones import Place
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.zones import zone_fault, zone_of

TAKES_OVER = b"\x01"
"""The byte that ends the ADD_NODE entry of a node that will ask for a takeover."""

TAKES_OVER_BY_ORDER = b"\x02"
"""The byte that stands for `TAKES_OVER` if a person has ordered the replacement."""


class NodeZone(NamedTuple):
    """The body of a NODE_ZONE entry: `i32 identifier | str name`. The name is the node's setting, and may be empty."""

    identifier: NodeId
    name: str

    def payload(self) -> Payload:
        return Payload(EntryKind.NODE_ZONE, self.encode())

    def encode(self) -> bytes:
        return i32(self.identifier) + text(self.name)

    @classmethod
    def read(cls, reader: PayloadReader) -> "NodeZone":
        return cls(NodeId(reader.i32()), _read_name(reader))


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

    def payload(self, node: Node) -> Payload:
        body = encode_node(node) + text(self.zone) + encode_nodes(self.replaced) + encode_nodes(self.known)
        if self.takes_over:
            body += TAKES_OVER_BY_ORDER if self.is_ordered else TAKES_OVER
        return Payload(EntryKind.ADD_NODE, body)

    @classmethod
    def read(cls, reader: PayloadReader) -> "Arrival":
        zone, replaced, known = _read_name(reader), read_nodes(reader), read_nodes(reader)
        ending = reader.take(1) if reader.left else b""
        if ending not in (b"", TAKES_OVER, TAKES_OVER_BY_ORDER):
            raise MalformedInput("an ADD_NODE entry ends with an unknown byte")
        return cls(zone, replaced, known, takes_over=bool(ending), is_ordered=ending == TAKES_OVER_BY_ORDER)


class NodeAddition(NamedTuple):
    """The body of an ADD_NODE entry."""

    node: Node
    arrival: Arrival | None

    @classmethod
    def read(cls, reader: PayloadReader) -> "NodeAddition":
        node = read_node(reader)
        return cls(node, Arrival.read(reader) if reader.left else None)


def named_by(new: Introduction, roster: Roster) -> frozenset[NodeId]:
    """Return the members that a new node means to replace: the one that it names, and any at its own address."""
    address = new.node.meta_address
    named = (node for node in roster.nodes if node.identifier == new.replaces or node.meta_address == address)
    return frozenset(node.identifier for node in named)


def arrival_of(new: Introduction, roster: Roster, successions: Successions | None = None) -> Arrival:
    """Return how a new node joins: its zone, the members that it replaces, and whether it takes over from them.

    A node takes over (gets their place on the ring in a single entry) only if it was told to remove these members. Any
    other node is simply added. `successions` is None if the cluster's format has no takeovers.
    """
    replaced = named_by(new, roster)
    if successions is None or not replaced or not new.removes_replaced:
        return Arrival(new.zone, replaced, _identifiers(roster))
    return Arrival(new.zone, successions.with_inherited(replaced), _identifiers(roster), takes_over=True)


@dataclass(frozen=True, slots=True)
class Zones:
    """The zone of each node, and which nodes are being replaced by which.

    Both mappings name only nodes of the roster.
    """

    names: Mapping[NodeId, str] = field(default_factory=dict)
    """The setting `zone` of the nodes that have one."""
    successors: Mapping[NodeId, NodeId] = field(default_factory=dict)
    """The members that are being replaced, each with its new node."""

    def name_of(self, node: NodeId) -> str:
        return self.names.get(node, "")

    def planned_ring(self, roster: Roster, without: frozenset[NodeId] = frozenset()) -> list[Place]:
        """Return the ring as it will be after all changes that have begun, and without the nodes in `without`.

        Planning on this future ring lets several nodes join, or be replaced, at the same time.
        """
        gone = roster.leaving | self.successors.keys() | without
        staying = (node for node in roster.nodes if node.identifier not in gone)
        return [Place(node.identifier, zone_of(self.name_of(node.identifier), node.ip)) for node in staying]

    def after_zone(self, change: NodeZone, roster: Roster) -> "Zones":
        if roster.node(change.identifier) is None:
            raise MetadataRefused(f"node {change.identifier} is not in the cluster")
        names = {**self.names, change.identifier: change.name}
        return replace(self, names={node: name for node, name in names.items() if name})

    def after_arrival(self, node: NodeId, arrival: Arrival, before: Roster, after: Roster) -> "Zones":
        """Return the zones with a new node and the members that it replaces.

        Nothing changes if the node has already joined. Otherwise, raises `ChangeRunning` if the cluster's nodes have
        changed, so that the node's place must be chosen again.
        """
        if before.node(node) is not None:
            return self
        if arrival.known != _identifiers(before):
            raise ChangeRunning("another node has joined or left meanwhile: ask again")
        successors = {**self.successors, **dict.fromkeys(arrival.replaced, node)}
        return replace(self, successors=successors).after_zone(NodeZone(node, arrival.zone), after)

    def limited_to(self, roster: Roster) -> "Zones":
        """Return the zones without the nodes that are no longer in `roster`.

        A replacement is cancelled if its new node leaves.
        """
        present = _identifiers(roster)
        return Zones(
            {node: name for node, name in self.names.items() if node in present},
            {old: new for old, new in self.successors.items() if old in present and new in present - roster.leaving},
        )

    def encode(self) -> bytes:
        """Encode as `(i32 identifier | str name)[] | (i32 old | i32 new)[]`."""
        names = [NodeZone(*pair) for pair in sorted(self.names.items())]
        return each(names, NodeZone.encode) + pairs(sorted(self.successors.items()))

    @classmethod
    def read(cls, reader: PayloadReader) -> "Zones":
        names = dict(reader.each(lambda: NodeZone.read(reader), 8))
        return cls(names, {NodeId(old): NodeId(new) for old, new in reader.pairs()})


def _identifiers(roster: Roster) -> frozenset[NodeId]:
    return frozenset(node.identifier for node in roster.nodes)


def _read_name(reader: PayloadReader) -> str:
    name = reader.text()
    if fault := zone_fault(name):
        raise MalformedInput(f"{reader.what}: the zone {name[:70]!r} {fault}")
    return name
