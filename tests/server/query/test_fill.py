"""FILL does not depend on the batches in which rows arrive."""

import numpy as np
import pytest

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import array_of
from iotdb_cluster.server.query.operators.fill import fill_gaps
from iotdb_cluster.server.query.rows import Rows, concat_rows
from iotdb_cluster.server.query.selection import OutputColumn
from iotdb_cluster.sql.expressions import Constant
from iotdb_cluster.sql.tree import FillMethod, GapFill
from iotdb_cluster.types.schema import DataType

TYPES = (DataType.DOUBLE, DataType.INT32, DataType.TEXT)
TIMES = [1, 2, 4, 8, 9]
CELLS = [[None, 3.0, None, 9.0, None], [2, None, None, None, 9], [None, b"a", None, None, b"b"]]


class Batches:
    data_types = TYPES

    def __init__(self, sizes, *, descending=False):
        columns = [
            Column(array_of([cell or type(column[1] or column[0])() for cell in column], kind), present(column))
            for column, kind in zip(CELLS, TYPES, strict=True)
        ]
        rows = Rows(np.array(TIMES), tuple(columns))
        if descending:
            rows = Rows(-rows.times, rows.columns)
        self.left, at = [], 0
        for size in sizes:
            self.left.append(rows.slice(at, at + size))
            at += size

    async def next_rows(self):
        return self.left.pop(0) if self.left else concat_rows([], TYPES)

    def close(self):
        self.left = []


class NoLimit:
    def check(self): ...

    def track_memory(self, owner, size_bytes): ...


def present(cells):
    return np.array([cell is not None for cell in cells])


def filling(batches, fill):
    columns = {place: OutputColumn("", data_type) for place, data_type in enumerate(batches.data_types)}
    return fill_gaps(batches, fill, columns, NoLimit())


def filled(fill, sizes, **order):
    stream, parts = filling(Batches(sizes, **order), fill), []
    while True:
        coroutine = stream.next_rows()
        with pytest.raises(StopIteration) as done:
            coroutine.send(None)
        if not len(done.value.value):
            break
        parts.append(done.value.value)
    rows = concat_rows(parts, TYPES)
    assert len(TIMES) == len(rows)
    return [
        [
            value if column.valid is None or column.valid[place] else None
            for place, value in enumerate(column.values.tolist())
        ]
        for column in rows.columns
    ]


SIZES = [(5,), (1, 1, 1, 1, 1), (2, 3), (3, 2)]


@pytest.mark.parametrize("sizes", SIZES)
def test_fill_previous(sizes):
    expected = [[None, 3.0, 3.0, 9.0, 9.0], [2, 2, 2, 2, 9], [None, b"a", b"a", b"a", b"b"]]
    assert expected == filled(GapFill(FillMethod.PREVIOUS), sizes)
    expected = [[None, 3.0, 3.0, 9.0, 9.0], [2, 2, None, None, 9], [None, b"a", b"a", None, b"b"]]
    assert expected == filled(GapFill(FillMethod.PREVIOUS, within=2), sizes)


@pytest.mark.parametrize("descending", [False, True])
@pytest.mark.parametrize("sizes", SIZES)
def test_fill_linear(sizes, descending):
    expected = [[None, 3.0, 5.0, 9.0, None], [2, 2, 4, 8, 9], CELLS[2]]
    assert expected == filled(GapFill(FillMethod.LINEAR), sizes, descending=descending)


def test_fill_linear_does_not_wait_for_a_later_text():
    batches = Batches((4, 1))
    batches.data_types, batches.left = TYPES[::2], [rows.select([0, 2]) for rows in batches.left]
    with pytest.raises(StopIteration) as done:
        filling(batches, GapFill(FillMethod.LINEAR)).next_rows().send(None)
    assert TIMES[:4] == done.value.value.times.tolist()


@pytest.mark.parametrize(
    ("value", "text", "expected"),
    [
        (-7, "-7", [-7.0, -7, b"-7"]),
        (3_000_000_000, "3000000000", [3e9, None, b"3000000000"]),
        (7.5, "7.5", [7.5, None, b"7.5"]),
        ("x", "'x'", [None, None, b"x"]),
        (True, "true", [None, None, b"true"]),
    ],
)
def test_a_constant_fills_only_columns_of_its_type(value, text, expected):
    found = filled(GapFill(FillMethod.CONSTANT, Constant(value, text)), (5,))
    assert expected == [found[0][0], found[1][1], found[2][0]]
