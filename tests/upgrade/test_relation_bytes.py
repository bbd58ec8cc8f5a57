"""The bytes of tables without time and views, which different releases must share. Never change them."""

from datetime import UTC, date, datetime, time
from decimal import Decimal

import pyarrow as pa
import pytest

from iotdb_cluster.cluster.metagroup.entries import decode_change
from iotdb_cluster.cluster.metagroup.relations import (
    DatabaseRelations,
    DatabaseRenamed,
    PieceStored,
    Relations,
    StoredRelation,
    Upload,
    relation_payload,
)
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.protocol.payloads.relations import DropRequest, StoreRequest
from iotdb_cluster.protocol.payloads.table_rows import decode_table, encode_table
from iotdb_cluster.types.entries import Payload
from iotdb_cluster.types.relations import PIECE_BYTES, ColumnType, Relation, RelationColumn, RelationKind


def number(tag, value):
    return b"\x0a" + tag.to_bytes(2) + value.to_bytes(8)


def ordinal(tag, value):
    return b"\x08" + tag.to_bytes(2) + value.to_bytes(4)


def string(tag, data):
    return b"\x0b" + tag.to_bytes(2) + len(data).to_bytes(4) + data


def true(tag):
    return b"\x02" + tag.to_bytes(2) + b"\1"


def record(tag, fields):
    return b"\x0c" + tag.to_bytes(2) + fields + b"\0"


def list_of_one(tag, element_type, element):
    return b"\x0f" + tag.to_bytes(2) + bytes([element_type]) + (1).to_bytes(4) + element


TABLE = Relation("root.a", "t", RelationKind.TABLE, 4, (RelationColumn("c", ColumnType.NUMERIC, 9, 2),), 6, 7, "q")
TABLE_BYTES = b"".join(
    [
        string(1, b"root.a") + string(2, b"t") + ordinal(3, 1) + number(4, 4),
        list_of_one(5, 12, string(1, b"c") + ordinal(2, 5) + number(3, 9) + number(4, 2) + b"\0"),
        number(6, 6) + number(7, 7) + string(8, b"q"),
    ]
)
REQUEST_BYTES = number(1, 11) + record(2, TABLE_BYTES) + true(3) + number(4, 14) + number(5, 15) + string(6, b"p")


@pytest.mark.parametrize(
    ("change", "body"),
    [
        (
            PieceStored(StoreRequest(11, TABLE, True, 14, 15, b"p", is_copy=True), 2, 3, 4),
            b"\0" + record(1, REQUEST_BYTES + true(7)) + number(2, 2) + number(3, 3) + number(4, 4),
        ),
        (
            DropRequest(1, "root.a", "v", RelationKind.VIEW),
            b"\1" + number(1, 1) + string(2, b"root.a") + string(3, b"v") + ordinal(4, 2),
        ),
        (DatabaseRenamed("root.a", 2, "root.b"), b"\2" + string(1, b"root.a") + number(2, 2) + string(3, b"root.b")),
    ],
)
def test_the_entries(change, body):
    assert (Payload(48, body + b"\0"), change) == (relation_payload(change), decode_change(48, body + b"\0"))
    assert 512 * 1024 == PIECE_BYTES


def test_the_section_of_a_meta_snapshot():
    stored = StoredRelation(TABLE, (b"p",))
    stored_bytes = record(1, TABLE_BYTES) + list_of_one(2, 11, b"\0\0\0\1p")
    state = MetaState(
        relations=Relations((DatabaseRelations("root.a", 2, (stored,)),), (Upload(1, stored, 3, 4),), (5,))
    )
    section = b"".join(
        [
            list_of_one(1, 12, string(1, b"root.a") + number(2, 2) + list_of_one(3, 12, stored_bytes + b"\0") + b"\0"),
            list_of_one(2, 12, number(1, 1) + record(2, stored_bytes) + number(3, 3) + number(4, 4) + b"\0"),
            list_of_one(3, 10, (5).to_bytes(8)) + b"\0",
        ]
    )
    encoded = encode_state(MetaState()) + b"\0\0\0\x09relations" + len(section).to_bytes(4) + section
    assert (encoded, state) == (encode_state(state), decode_state(encoded))


@pytest.mark.parametrize(
    ("type_number", "value", "arrow_type", "values"),
    [
        (1, True, pa.bool_(), "02"),
        (2, -2, pa.int64(), "0000000000000000 feffffffffffffff"),
        (3, 1.0, pa.float32(), "00000000 0000803f"),
        (4, 1.0, pa.float64(), "0000000000000000 000000000000f03f"),
        (5, Decimal("2.57"), pa.decimal128(9, 2), "00" * 16 + "0101" + "00" * 14),
        (6, "é", pa.string(), "00000000 02000000 c3a9"),
        (7, b"\xff", pa.binary(), "00000000 01000000 ff"),
        (8, date(1970, 1, 3), pa.date32(), "00000000 02000000"),
        (9, time(0, 0, 0, 3), pa.time64("us"), "0000000000000000 0300000000000000"),
        (10, datetime(1970, 1, 1, 0, 0, 0, 4, UTC), pa.timestamp("us", "UTC"), "0000000000000000 0400000000000000"),
    ],
)
def test_the_rows_of_each_type(type_number, value, arrow_type, values):
    rows = pa.table({"c": pa.array([None, value], arrow_type)})
    relation, data = encode_table("root.a", "t", rows)
    plain = pa.decompress(data, relation.plain_bytes, "zstd", asbytes=True)
    assert (type_number, bytes.fromhex("02" + values)) == (relation.columns[0].type, plain)
    assert rows == decode_table(relation, data)
