"""Kinds of device: a flush joins the blocks of each, and they share no file that would be mostly empty."""

import pytest

from iotdb_cluster.columns.blocks import joined
from iotdb_cluster.storage.timeseries.parquet import file_layout
from iotdb_cluster.storage.timeseries.parquet.file_layout import Share, joined_by_kind, layout_of_shares
from iotdb_cluster.types.plans import DeleteTimeseriesPlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import block, create, device_rows, read_all

A, B = ("a", DataType.INT32), ("b", DataType.INT32)


def test_many_blocks_become_one_for_each_kind():
    parts = [device_rows([(f"root.g.{key[0]}", time % 3, {key: time})]) for time in range(6) for key in (A, B)]
    found = joined_by_kind(parts)
    assert [[(A, [3, 4, 5])], [(B, [3, 4, 5])]] == [
        [(key, column.values.tolist()) for key, column in part.columns.items()] for part in found
    ]


def test_the_last_value_counts_if_kinds_overwrite_each_other():
    cells = [{A: 1}, {A: 2, B: 2}, {A: 3, B: 3}, {A: 4}]
    found = joined(joined_by_kind([device_rows([("root.g.d", 1, each)]) for each in cells]))
    assert ([4], [3]) == (found.columns[A].values.tolist(), found.columns[B].values.tolist())


def share(device, names, rows):
    return Share(frozenset((name, DataType.INT32) for name in names), [device], rows)


def own_names(kind, count=10):
    return [f"k{kind}s{number}" for number in range(count)]


def files_for(shares):
    return sorted(sorted(devices) for _, devices in layout_of_shares(shares, kind_cells=65_536))


def test_a_kind_is_not_united_with_the_columns_of_files_that_are_full(monkeypatch):
    united = []
    monkeypatch.setattr(file_layout, "fits_one_file", lambda columns: united.append(columns) or len(columns) <= 256)
    files = files_for([share(f"d{kind:04}", own_names(kind, 1), 1) for kind in range(1_024)])
    assert [256] * 4 == list(map(len, files))
    assert len(united) <= 1_024


def test_large_kinds_get_a_file_each_and_small_ones_share_one():
    large = [share(f"large{kind}", own_names(kind), 10_000) for kind in range(3)]
    small = [share(f"small{kind}", own_names(kind), 10) for kind in range(3, 6)]
    assert [["large0"], ["large1"], ["large2"], ["small3", "small4", "small5"]] == files_for([*small, *large])


def test_devices_with_optional_sensors_stay_with_their_kind():
    shares = [
        share(f"k{kind}.d{left_out}", set(own_names(kind)) - {f"k{kind}s{left_out}"}, 500)
        for kind in range(4)
        for left_out in range(10)
    ]
    assert [[f"k{kind}.d{number}" for number in range(10)] for kind in range(4)] == files_for(shares)


def test_a_device_has_one_file_for_the_columns_of_all_its_blocks():
    shares = [share(f"d{kind}", [name], 10_000) for kind in range(4) for name in own_names(kind)]
    assert [10] * 4 == [len(signature) for signature, _ in layout_of_shares(shares, kind_cells=65_536)]


def test_very_many_kinds_do_not_get_a_file_each():
    assert 4 == len(files_for([share(f"d{kind}", own_names(kind, 1), 100_000) for kind in range(1_000)]))


KINDS = range(4)


def rows_of_kind(kind, times):
    cells = [(name, DataType.INT32) for name in own_names(kind, 2)]
    return [(f"root.sg.d{number}k{kind}", time, dict.fromkeys(cells, time)) for number in range(2) for time in times]


def plant(bench_over, **settings):
    bench = bench_over(rows_per_row_group=50, compact_at_tiers=2, **settings)
    for kind in KINDS:
        for number in range(2):
            bench.device(f"root.sg.d{number}k{kind}", **dict.fromkeys(own_names(kind, 2), DataType.INT32))
    return bench


@pytest.mark.parametrize("in_one_block", [False, True])
def test_a_flush_writes_a_file_for_each_kind(bench_over, in_one_block):
    bench = plant(bench_over, kind_cells=100)
    by_kind = [rows_of_kind(kind, range(20)) for kind in KINDS]
    together = [[row for rows in by_kind for row in rows]]
    bench.write(*[block("root.sg", rows) for rows in (together if in_one_block else by_kind)])
    bench.flush()
    assert [own_names(kind, 2) for kind in KINDS] == [list(index.columns) for index in bench.indexes]
    assert [(time, time) for time in range(20)] == read_all(bench.store, "root.sg.d1k2.k2s1")


@pytest.mark.parametrize("changes_a_type", [False, True])
def test_a_merge_divides_kinds_that_were_too_small_for_their_own_files(bench_over, changes_a_type):
    bench = plant(bench_over, kind_cells=300)
    for times in (range(20), range(20, 40)):
        bench.write(*[block("root.sg", rows_of_kind(kind, times)) for kind in KINDS])
        if changes_a_type and times.start:
            path = "root.sg.d0k0.k0s0"
            bench.write(DeleteTimeseriesPlan(path), create(path, DataType.TEXT))
            bench.write(block("root.sg", [("root.sg.d0k0", 1, {("k0s0", DataType.TEXT): b"new"})]))
        bench.flush()
    assert max(len(index.columns) for index in bench.indexes) == 2 * len(KINDS)
    assert bench.compact()
    assert {2} == {len(index.columns) for index in bench.indexes}
    assert len(KINDS) + changes_a_type == len(bench.indexes)
    numbers = [(time, time) for time in range(40)]
    assert ([(1, b"new")] if changes_a_type else numbers) == read_all(bench.store, "root.sg.d0k0.k0s0")
    assert all(numbers == read_all(bench.store, f"root.sg.d1k{kind}.k{kind}s0") for kind in KINDS)
