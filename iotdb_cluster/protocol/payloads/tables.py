"""The partition table as the interface carries it."""

from dataclasses import dataclass

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.nodes import LEAST_BYTES as NODE_BYTES
from iotdb_cluster.protocol.payloads.nodes import encode_node, read_node
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, pairs
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import Node, NodeId, Slot

PreviousHolders = tuple[tuple[NodeId, tuple[tuple[Slot, NodeId], ...]], ...]


@dataclass(frozen=True, slots=True)
class TableLayout:
    """A partition table as it is sent: the nodes with their slots, in no particular order.

    Every slot occurs exactly once.

    `previous_holders` lists, for added nodes, the slots they received and from whom; it may name removed nodes.
    `extension` holds our own bytes, which follow those of IoTDB 0.10.
    """

    slot_count: int
    nodes: tuple[tuple[Node, tuple[Slot, ...]], ...]
    previous_holders: PreviousHolders = ()
    extension: bytes = b""


def layout_of(table: PartitionTable) -> TableLayout:
    return TableLayout(
        slot_count=table.slot_count,
        nodes=tuple((node, table.name_slots_of(node.identifier)) for node in table.nodes),
        previous_holders=table.previous,
    )


def encode_table(table: TableLayout) -> bytes:
    nodes = each(table.nodes, lambda owner: encode_node(owner[0]) + each(owner[1], i32))
    previous = each(table.previous_holders, lambda holder: i32(holder[0]) + pairs(holder[1]))
    return i32(table.slot_count) + nodes + previous + table.extension


def decode_table(data: bytes) -> TableLayout:
    reader = PayloadReader(data, "partition table")
    slot_count = reader.i32()
    nodes = reader.each(lambda: (read_node(reader), reader.i32s(reader.count(4))), NODE_BYTES + 4)
    _check_slots(slot_count, [slot for _, slots in nodes for slot in slots])
    return TableLayout(slot_count, nodes, read_previous_holders(reader), reader.rest())


def read_previous_holders(reader: PayloadReader) -> PreviousHolders:
    return reader.each(lambda: (NodeId(reader.i32()), tuple((slot, NodeId(of)) for slot, of in reader.pairs())), 8)


def _check_slots(slot_count: int, slots: list[Slot]) -> None:
    if slot_count < 1 or len(slots) != slot_count or sorted(slots) != list(range(slot_count)):
        raise MalformedInput(
            f"partition table: {len(slots)} slots have owners, but each of {slot_count} slots must have exactly one"
        )
