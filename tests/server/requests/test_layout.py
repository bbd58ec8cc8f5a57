"""How the rows of a request are divided into blocks."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns import arrangement
from iotdb_cluster.columns.blocks import present_of, texts_of
from iotdb_cluster.server.requests.ingest.layout import RowBlocks, blocks_of_rows

Row = tuple[str, int, list[str]]
"""Device, time and measurements."""

ROWS = st.lists(
    st.tuples(
        st.sampled_from(["root.g.a", "root.g.b", "root.g.c"]),
        st.integers(1, 2),
        st.lists(st.sampled_from("stuvwxyz"), min_size=1, max_size=3, unique=True),
    ),
    min_size=1,
    max_size=30,
)


def blocks_of(rows: list[Row]) -> RowBlocks:
    """The blocks of a request in which each value is the position of its row."""
    devices, times, names = zip(*rows, strict=True)
    return blocks_of_rows(devices, times, names, [[str(at)] * len(row) for at, row in enumerate(names)])


def cells_of(found: RowBlocks, rows: list[Row]) -> dict[Any, str]:
    """What stands in each cell once the blocks are written in their order."""
    cells: dict[Any, str] = {}
    for placed in found.blocks:
        for column in placed.block.columns:
            present = present_of(column, placed.block.rows)
            for at, text in enumerate(texts_of(column, placed.block.rows)):
                if present is None or present[at]:
                    device, time, names = rows[int(placed.rows[at])]
                    assert column.name in names
                    cells[device, time, column.name] = text.decode()
    return cells


@given(ROWS)
def test_the_last_row_counts_however_many_blocks_there_are(rows: list[Row]) -> None:
    expected = {(device, time, name): str(at) for at, (device, time, names) in enumerate(rows) for name in names}
    with pytest.MonkeyPatch.context() as patch:
        for table_cells, own_values in ((4_096, 400), (8, 400), (0, 400), (8, 0)):
            patch.setattr(arrangement, "SMALL_TABLE_CELLS", table_cells)
            patch.setattr(arrangement, "OWN_TABLE_VALUES", own_values)
            patch.setattr(arrangement, "VALUES_PER_COLUMN", 1)
            patch.setattr(arrangement, "CELLS_PER_VALUE", 1)
            assert expected == cells_of(blocks_of(rows), rows)


def test_a_device_that_sends_another_measurement_in_each_row_needs_little_memory() -> None:
    """As one block, these rows would have 100 million cells, which is more than a node has memory for."""
    found = blocks_of([("root.g.a", at, [f"s{at}"]) for at in range(10_000)])
    assert 10_000 == sum(placed.block.rows for placed in found.blocks)
    assert 1_000_000 > sum(placed.block.rows * len(placed.block.columns) for placed in found.blocks)
