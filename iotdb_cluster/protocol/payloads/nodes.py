"""A node inside a payload. As a Thrift field it is the struct `Node`."""

import struct

from iotdb_cluster.protocol.payloads.reader import PayloadReader, text
from iotdb_cluster.types.identity import Node, NodeId

_NUMBERS = struct.Struct(">iii")
LEAST_BYTES = 16


def encode_node(node: Node) -> bytes:
    """Encode a node as `str ip | i32 metaPort | i32 nodeIdentifier | i32 dataPort`."""
    return text(node.ip) + _NUMBERS.pack(node.meta_port, node.identifier, node.data_port)


def read_node(reader: PayloadReader) -> Node:
    return Node(reader.text(), reader.i32(), NodeId(reader.i32()), reader.i32())
