"""The failure zones of the nodes (docs/internals/life-cycle.md, "Zones").

A zone is a group of machines that can fail together. The zones are stored in the meta log, because the zone of a dead
node matters most, and a dead node cannot be asked.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from iotdb_cluster.errors import MalformedInput, MetadataRefused
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, text
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.zones import Place
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.zones import zone_fault, zone_of


class NodeZone(NamedTuple):
    """The body of a NODE_ZONE entry: `i32 identifier | str name`. The name is the node's setting, and may be empty."""

    identifier: NodeId
    name: str

    def payload(self) -> Payload:
        return Payload(EntryKind.NODE_ZONE, self.encode())

    def encode(self) -> bytes:
        return i32(self.identifier) + text(self.name)

    @classmethod
    def read(cls, reader: PayloadReader) -> NodeZone:
        return cls(NodeId(reader.i32()), read_zone(reader))


@dataclass(frozen=True, slots=True)
class Zones:
    """The zone of each node of the roster."""

    names: Mapping[NodeId, str] = field(default_factory=dict)
    """The setting `zone` of the nodes that have one."""

    def name_of(self, node: NodeId) -> str:
        return self.names.get(node, "")

    def planned_ring(self, roster: Roster, replaced: Iterable[NodeId]) -> list[Place]:
        """Return the ring as it will be after all changes that have begun, and without the `replaced` nodes.

        Planning on this future ring lets several nodes join, or be replaced, at the same time.
        """
        gone = roster.leaving.union(replaced)
        staying = (node for node in roster.nodes if node.identifier not in gone)
        return [Place(node.identifier, zone_of(self.name_of(node.identifier), node.ip)) for node in staying]

    def after_zone(self, change: NodeZone, roster: Roster) -> Zones:
        if roster.node(change.identifier) is None:
            raise MetadataRefused(f"node {change.identifier} is not in the cluster")
        names = {**self.names, change.identifier: change.name}
        return Zones({node: name for node, name in names.items() if name})

    def limited_to(self, roster: Roster) -> Zones:
        """Return the zones without the nodes that are no longer in `roster`."""
        present = roster.identifiers
        return Zones({node: name for node, name in self.names.items() if node in present})

    def encode(self) -> bytes:
        """Encode as `(i32 identifier | str name)[]`."""
        return each([NodeZone(*pair) for pair in sorted(self.names.items())], NodeZone.encode)

    @classmethod
    def read(cls, reader: PayloadReader) -> Zones:
        return cls(dict(reader.each(lambda: NodeZone.read(reader), 8)))


def read_zone(reader: PayloadReader) -> str:
    name = reader.text()
    if fault := zone_fault(name):
        raise MalformedInput(f"{reader.what}: the zone {name[:70]!r} {fault}")
    return name
