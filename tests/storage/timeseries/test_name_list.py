"""The sparse blocks of a memtable share one list of names, whose memory counts."""

import tracemalloc
from random import Random

import pytest

from iotdb_cluster.columns.blocks import rows_of
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.storage.timeseries.memory import name_list
from iotdb_cluster.storage.timeseries.memory.memtable import MemoryTable
from iotdb_cluster.storage.timeseries.memory.visible_points import checksum_of_blocks
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import read_all, sparse_block

TYPES = DataType.DOUBLE, DataType.INT64


def changes(first_time, tags, prefix="tag"):
    """A block with a row for each of some tags. The value is the row's time, and the tag decides its type."""
    rows = [
        ("root.sg.plc", time, {(f"{prefix}{tag}", TYPES[tag % 2]): time}) for time, tag in enumerate(tags, first_time)
    ]
    return sparse_block("root.sg", rows)


def test_blocks_with_other_names_each_come_to_share_one_list_and_keep_their_points():
    random, table = Random(1), MemoryTable()
    blocks = [rows_of(changes(20 * number, random.sample(range(50), 20)).block) for number in range(40)]
    for rows in blocks:
        table.add(rows, 0)

    assert 1 == len({id(cells.names) for block in table.blocks[20:] for cells in block.rows.columns.cells.values()})
    assert [sorted(rows.columns) for rows in blocks] == [sorted(block.rows.columns) for block in table.blocks]
    assert checksum_of_blocks([(rows, 0) for rows in blocks], []) == checksum_of_blocks(table.parts(), [])


@pytest.mark.parametrize("most_names", [5, 1_000])
def test_each_tag_has_its_points_in_memory_and_after_the_flush_while_new_tags_appear(bench, monkeypatch, most_names):
    monkeypatch.setattr(name_list, "SHARED_MAX_NAMES", most_names)
    random, times_of = Random(2), {}
    bench.device("root.sg.plc", **{f"tag{tag}": TYPES[tag % 2] for tag in range(30)})
    for number in range(25):
        tags = random.sample(range(5 + number), 4)
        bench.write(changes(4 * number, tags))
        for time, tag in enumerate(tags, 4 * number):
            times_of.setdefault(tag, []).append((time, time))

    assert times_of == {tag: read_all(bench.store, f"root.sg.plc.tag{tag}") for tag in times_of}
    bench.flush()
    assert times_of == {tag: read_all(bench.store, f"root.sg.plc.tag{tag}") for tag in times_of}


def test_the_memory_of_names_is_counted_once_and_outlasts_a_failed_flush():
    prefix, table = "x" * 1_000, MemoryTable()
    encoded = [encode_plan(changes(1_500 * number, range(1_500), prefix)) for number in range(4)]
    tracemalloc.start()
    try:
        counted = sum(table.add(rows_of(decode_plan(data).block), 0) for data in encoded)
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert used < counted < 1.5 * used
    assert counted == table.block_bytes == (newer := MemoryTable()).put_back(table) == newer.block_bytes
