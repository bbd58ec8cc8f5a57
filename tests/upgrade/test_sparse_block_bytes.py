"""What the fixtures lack of sparse blocks: lists, and values with properties. Never change these bytes."""

import struct

from iotdb_cluster.cluster.datagroup.entries import decode_entry
from iotdb_cluster.protocol.payloads.blocks import encode_block_list
from iotdb_cluster.types.block import Block, BlockColumn, CellList
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.plans import BlockListPlan
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.write_rules import CURRENT_WRITES

LIST_HEAD = b"\x55\0\0\0\x06root.a\0\0\0\x02"
SPARSE_LAYOUT = (
    bytes.fromhex("00000030 00000002 00000001 02000000 00000008")
    + b"root.a.d"
    + bytes.fromhex("ffffffff 00000001 01 00000001 00000001 6b 00000001 76 01")
)
SPARSE_ARRAYS = bytes.fromhex(
    "0000000000"  # padding
    "0500000000000000 0600000000000000"  # times
    "02000000 03000000"  # ends
    "0700000000000000 0200000000000000 000000000000f83f"  # values
    "00000000 01000000 02000000 00000000"  # measurements
    "060504 0000000000"  # kinds
    "00000005 69ff74ff78 00000000000000"  # names
    "6f6b"  # texts
)
TABLE = (
    bytes.fromhex("00000028 00000001 00000001 01000000 00000008")
    + b"root.a.e"
    + bytes.fromhex("00000001 00000001 6e 02 00 00000000 01")
    + bytes.fromhex("0000 0800000000000000 0900000000000000")
)


def test_a_list_of_a_sparse_block_and_a_table():
    cells = CellList(
        names=("i", "t", "x"),
        special_kinds=((DataType.INT32, (("k", "v"),)),),
        ends=struct.pack("<2i", 2, 3),
        name_of=struct.pack("<3i", 0, 1, 2),
        kind_of=bytes((6, DataType.TEXT, DataType.DOUBLE)),
        values=struct.pack("<2qd", 7, 2, 1.5),
        texts=b"ok",
    )
    column = BlockColumn("n", DataType.INT64, struct.pack("<q", 9))
    blocks = (
        Block(("root.a.d",), struct.pack("<i", 2), struct.pack("<2q", 5, 6), cells, CURRENT_WRITES),
        Block(("root.a.e",), struct.pack("<i", 1), struct.pack("<q", 8), (column,), CURRENT_WRITES),
    )
    data = LIST_HEAD + SPARSE_LAYOUT + SPARSE_ARRAYS + TABLE
    assert BlockListPlan("root.a", blocks) == decode_entry(Entry(term=1, index=1, kind=72, body=data))
    assert data == encode_block_list("root.a", blocks)
