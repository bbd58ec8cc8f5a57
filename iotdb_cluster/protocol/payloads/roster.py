"""Entries about nodes, their starts and groups, and the roster (members, partition table and groups) in a meta
snapshot.

Sets are written in sorted order, so that equal values have equal bytes on every node.
"""

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.nodes import LEAST_BYTES as NODE_BYTES
from iotdb_cluster.protocol.payloads.nodes import encode_node, read_node
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, i64, pairs
from iotdb_cluster.protocol.payloads.tables import read_previous_holders
from iotdb_cluster.topology.roster import GroupRecord, Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import LogIndex, Node, NodeId, Start
from iotdb_cluster.types.membership import Membership

MAX_SLOTS = 1_000_000

URGENT = b"\x01"
"""The byte that follows the node in a REMOVE_NODE entry that need not wait for other changes."""


def add_node_payload(node: Node) -> Payload:
    return Payload(EntryKind.ADD_NODE, encode_node(node))


def remove_node_payload(node: Node, *, is_urgent: bool = False) -> Payload:
    return Payload(EntryKind.REMOVE_NODE, encode_node(node) + (URGENT if is_urgent else b""))


def read_removal(reader: PayloadReader) -> tuple[Node, bool]:
    """Read the body of a REMOVE_NODE entry: the node, and whether its removal is urgent."""
    node = read_node(reader)
    if not reader.left:
        return node, False
    if reader.take(1) != URGENT:
        raise MalformedInput("a REMOVE_NODE entry ends with an unknown byte")
    return node, True


def replicas_payload(count: int) -> Payload:
    return Payload(EntryKind.REPLICAS, i32(count))


def read_replicas(reader: PayloadReader) -> int:
    """Read the body of a REPLICAS entry."""
    return reader.i32()


def report_payload(header: NodeId, index: LogIndex, members: frozenset[NodeId]) -> Payload:
    return Payload(EntryKind.GROUP_MEMBERS, i32(header) + i64(index) + encode_nodes(members))


def read_report(reader: PayloadReader) -> tuple[NodeId, LogIndex, frozenset[NodeId]]:
    """Read the body of a GROUP_MEMBERS entry: header, index, voters."""
    return NodeId(reader.i32()), reader.i64(), read_nodes(reader)


def encode_nodes(nodes: frozenset[NodeId]) -> bytes:
    return each(sorted(nodes), i32)


def read_nodes(reader: PayloadReader) -> frozenset[NodeId]:
    found = reader.each(reader.i32, 4)
    if list(found) != sorted(set(found)):
        raise MalformedInput("node identifiers are not in ascending order")
    return frozenset(map(NodeId, found))


def started_payload(node: NodeId, start: Start) -> Payload:
    return Payload(EntryKind.NODE_STARTED, i32(node) + i64(start.count) + i64(start.random))


def read_start(reader: PayloadReader) -> tuple[NodeId, Start]:
    return NodeId(reader.i32()), Start(reader.i64(), reader.i64())


def encode_roster(roster: Roster) -> bytes:
    """Encode the cluster's nodes and groups as `membership | table | groups | joining | leaving | tombstones`."""

    def encode(group: GroupRecord) -> bytes:
        return (
            encode_node(group.header)
            + encode_nodes(group.initial_members)
            + encode_nodes(group.members)
            + i64(group.index)
        )

    head = roster.membership.encode() + encode_owners(roster.table) + each(roster.groups, encode)
    return head + each(roster.joining, encode_node) + encode_nodes(roster.leaving) + encode_nodes(roster.tombstones)


def read_roster(reader: PayloadReader) -> Roster:
    def read_group() -> GroupRecord:
        return GroupRecord(read_node(reader), read_nodes(reader), read_nodes(reader), reader.i64())

    return Roster(
        membership=reader.parsed(Membership.decode),
        table=read_table(reader),
        groups=reader.each(read_group, 32),
        joining=reader.each(lambda: read_node(reader), NODE_BYTES),
        leaving=read_nodes(reader),
        tombstones=read_nodes(reader),
    )


def encode_owners(table: PartitionTable) -> bytes:
    """Encode a partition table with the owners of its slots, as runs of consecutive slots with the same owner.

    The layout is `i32 replicas | i64 meta index | Node[] | runs (i32 length | i32 owner)[] | previous holders`.
    """
    head = i32(table.replica_num) + i64(table.meta_index) + each(table.nodes, encode_node) + pairs(table.runs)
    return head + each(table.previous, lambda holder: i32(holder[0]) + pairs(holder[1]))


def read_table(reader: PayloadReader) -> PartitionTable:
    replica_num, meta_index = reader.i32(), reader.i64()
    nodes = reader.each(lambda: read_node(reader), NODE_BYTES)
    owners: list[NodeId] = []
    for length, owner in reader.pairs():
        if length <= 0 or len(owners) + length > MAX_SLOTS:
            raise MalformedInput(f"a run of {length} slots after {len(owners)}")
        owners += [NodeId(owner)] * length
    return PartitionTable(nodes, tuple(owners), replica_num, meta_index, read_previous_holders(reader))
