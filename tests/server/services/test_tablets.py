"""How the bytes of a tablet become columns."""

import struct

from iotdb_cluster.columns.blocks import rows_of
from iotdb_cluster.columns.tablets import Tablet
from iotdb_cluster.server.services.current.tablets import blocks_of_tablets
from iotdb_cluster.types.schema import DataType

INT32, DOUBLE, TEXT, BOOLEAN = DataType.INT32, DataType.DOUBLE, DataType.TEXT, DataType.BOOLEAN


def test_neighbours_of_one_type_are_columns_of_their_own():
    columns = [
        (INT32, [1, -2]),
        (INT32, [3, 4]),
        (TEXT, [b"a", b""]),
        (TEXT, [b"", b"bc"]),
        (DOUBLE, [0.5, -1.5]),
        (BOOLEAN, [True, False]),
        (BOOLEAN, [False, True]),
        (DOUBLE, [2.5, 3.5]),
    ]
    formats = {INT32: ">2i", DOUBLE: ">2d", BOOLEAN: ">2?"}
    data = b"".join(
        b"".join(struct.pack(">i", len(text)) + text for text in values)
        if data_type is TEXT
        else struct.pack(formats[data_type], *values)
        for data_type, values in columns
    )
    names = [f"s{number}" for number in range(len(columns))]
    times = struct.pack(">2q", 5, 6)
    tablet = Tablet("root.g.d", names, [data_type for data_type, _ in columns], 2, times, data)
    rows = rows_of(blocks_of_tablets([tablet], is_aligned=False).blocks[0].block)
    assert [5, 6] == rows.times.tolist()
    assert columns == [
        (data_type, rows.columns[name, data_type].values.tolist())
        for name, (data_type, _) in zip(names, columns, strict=True)
    ]


def test_rows_without_any_value_are_left_out():
    def with_empty_rows(bits: int) -> Tablet:
        values = struct.pack(">3i", 1, 2, 3) + bytes((1, bits))
        return Tablet("root.g.d", ["s"], [INT32], 3, struct.pack(">3q", 5, 6, 7), values)

    (found,) = blocks_of_tablets([with_empty_rows(0b111), with_empty_rows(0b010)], is_aligned=False).blocks
    rows = rows_of(found.block)
    assert ([5, 7], [1, 3]) == (rows.times.tolist(), rows.columns["s", INT32].values.tolist())
    assert [1, 1] == found.rows.tolist()
