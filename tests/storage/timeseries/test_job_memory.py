"""A job holds a bounded number of bytes, however long the values and however many its inputs are."""

import tracemalloc
from dataclasses import replace
from itertools import chain, product, starmap
from unittest.mock import patch

import pytest

from iotdb_cluster.columns.blocks import MergedOrder
from iotdb_cluster.storage.timeseries.jobs import visible_files
from iotdb_cluster.storage.timeseries.parquet import file_form, file_layout, reader
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import settle
from tests.storage.timeseries.conftest import Bench, run
from tests.storage.timeseries.ordered import begin_ordering, tiles_of
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import block, read_all, tablet

FLUSHES = 16
ROWS = 8
VALUE_BYTES = 128_000
ALL_BYTES = FLUSHES * ROWS * VALUE_BYTES
DAY = 86_400_000

SETTINGS = StoreSettings(piece_cells=8_192, group_text_bytes=130_000, compact_at_tiers=FLUSHES)
"""A job may hold about one flush."""


@pytest.fixture(autouse=True)
def small_sparse_groups(monkeypatch):
    monkeypatch.setattr(file_form, "SPARSE_GROUP_BYTES", VALUE_BYTES)


def document(flush, row, name="state"):
    return {(name, DataType.TEXT): (b"%d %d" % (flush, row)).ljust(VALUE_BYTES)}


def one_device(flush, row):
    return "root.sg.press", flush * ROWS + row, document(flush, row)


def many_devices(flush, row):
    return f"root.sg.press{row % 2}", flush * ROWS + row, document(flush, row)


def partly_overwritten(flush, row):
    return "root.sg.press", flush * ROWS + row if row else 0, document(flush, row)


def wide_device(flush, row):
    numbers = {(f"n{number}", DataType.INT64): row for number in range(9)}
    return "root.sg.press", flush * ROWS + row, document(flush, row) | numbers


def sparse_tags(flush, row):
    return "root.sg.press", flush * ROWS + row, document(flush, row, f"tag{(flush * 7 + row) % 40}")


SHAPES = [one_device, many_devices, partly_overwritten, wide_device, sparse_tags]


def with_long_row_groups(shape, **settings):
    """Each flush is one row group, which is far above the present limit. Release 0.9.0 has written such files."""
    bench = Bench(MemoryDisk(), replace(StoreSettings(), **settings))
    flushes = [[shape(flush, row) for row in range(ROWS)] for flush in range(FLUSHES)]
    for device, (name, data_type) in sorted({(device, key) for device, _, cells in chain(*flushes) for key in cells}):
        bench.device(device, **{name: data_type})
    for rows in flushes:
        bench.write(block("root.sg", rows))
        bench.flush()
    bench.settings = replace(SETTINGS, **settings)
    bench.reopen()
    return bench


def check_a_series(bench, shape):
    """The proof of the job has compared all series."""
    rows = list(starmap(shape, product(range(FLUSHES), range(ROWS))))
    device, _, (key, *_) = rows[-1]
    expected = {time: cells[key] for own, time, cells in rows if own == device and key in cells}
    assert sorted(expected.items()) == read_all(bench.store, f"{device}.{key[0]}")


def peak_bytes(job):
    tracemalloc.start()
    try:
        run(job)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("shape", SHAPES)
def test_a_merge_and_its_proof_hold_a_small_part_of_their_inputs(shape):
    bench = with_long_row_groups(shape)
    assert peak_bytes(bench.store.jobs.begin_compaction()) < ALL_BYTES / 3
    assert 1 == len({file.version for file in bench.store.files.data_files()})
    check_a_series(bench, shape)


@pytest.mark.parametrize("shape", [one_device, many_devices])
def test_ordering_holds_a_small_part_of_its_inputs(shape):
    bench = with_long_row_groups(
        shape, compacted_max_cells=1, partition_cells=ROWS, partitions_per_day=1, ordering_partitions=1 << 20
    )
    bench.device("root.sg.clock", n=DataType.INT64)
    bench.write(block("root.sg", [("root.sg.clock", 10_000 * DAY, {("n", DataType.INT64): 1})]))
    bench.flush()
    settle(bench)
    assert peak_bytes(begin_ordering(bench.store)) < ALL_BYTES / 3
    run(bench.store.ordering.begin_switch())
    assert tiles_of(bench)
    check_a_series(bench, shape)


@pytest.mark.parametrize("shape", [many_devices, wide_device, sparse_tags])
def test_long_strings_are_the_same_in_batches(shape, monkeypatch):
    monkeypatch.setattr(file_form, "is_sparse", lambda *_: shape is sparse_tags)
    bench = with_long_row_groups(shape)
    monkeypatch.setattr(reader, "LONG_TEXT_BYTES", VALUE_BYTES // 2)
    assert all(index.text_bytes(0) > reader.LONG_TEXT_BYTES for index in bench.indexes)
    assert {shape is sparse_tags} == {index.is_sparse for index in bench.indexes}
    check_a_series(bench, shape)


def test_long_strings_count_as_cells_so_a_merge_takes_fewer_flushes():
    bench = with_long_row_groups(one_device, compacted_max_cells=ALL_BYTES // 32 // 3, compact_at_tiers=2)
    assert bench.compact()
    assert ROWS < max(file.rows for file in bench.store.files.data_files()) <= FLUSHES * ROWS / 3
    check_a_series(bench, one_device)


def test_a_proof_of_many_overlapping_files_compares_a_share_of_their_rows_at_a_time(bench_over):
    bench = bench_over(piece_cells=100, compact_at_tiers=FLUSHES)
    bench.device("root.sg.press", n=DataType.INT64)
    for flush in range(FLUSHES):
        bench.write(tablet("root.sg.press", {"n": (DataType.INT64, [flush] * 100)}, range(100)))
        bench.flush()
    with patch.object(visible_files, "checksum_of_blocks", wraps=visible_files.checksum_of_blocks) as compare:
        assert bench.compact()
    counts = [sum(len(rows) for rows, _ in call.args[0]) for call in compare.call_args_list]
    assert FLUSHES * 100 == sum(counts) > 3 * max(counts)


def test_the_memory_table_does_not_keep_an_entry_beside_its_strings(bench):
    bench.device("root.sg.press", state=DataType.TEXT)
    tracemalloc.start()
    try:
        for flush in range(FLUSHES):
            bench.write(block("root.sg", [one_device(flush, row) for row in range(ROWS)]))
        assert tracemalloc.get_traced_memory()[0] < 1.2 * bench.store.memory_bytes
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("shares_a_block", [False, True])
def test_series_that_come_one_by_one_are_flushed_from_few_blocks(bench, monkeypatch, shares_a_block):
    monkeypatch.setattr(file_layout, "_JOINED_POINTS", 50)
    tags = {f"tag{number}": DataType.INT64 for number in range(40)}
    bench.device("root.sg.plc", **tags)
    bench.device("root.sg.pump", tag0=DataType.INT64)
    bench.write(tablet("root.sg.pump", {"tag0": (DataType.INT64, [1, 1])}, [0, 1]))
    for value, tag in product((1, 2), tags):
        bench.write(tablet("root.sg.plc", {tag: (DataType.INT64, [value] * 2)}, [0, value]))
    devices = ["root.sg.plc" if shares_a_block else "root.sg.pump", "root.sg.pump"]
    bench.write(block("root.sg", [(device, 0, {("tag0", DataType.INT64): 3}) for device in devices]))
    with patch("iotdb_cluster.storage.timeseries.jobs.flush.MergedOrder", wraps=MergedOrder) as order:
        bench.flush()
    assert sum(len(call.args[0]) for call in order.call_args_list) <= 6
    assert [(0, 2), (1, 1), (2, 2)] == read_all(bench.store, "root.sg.plc.tag7")
    assert [(0, 3), (1, 1)] == read_all(bench.store, "root.sg.pump.tag0")
