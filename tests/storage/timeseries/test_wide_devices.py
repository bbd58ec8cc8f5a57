"""Row groups stay long enough for compression and statistics, however wide a device is, and a merge stays small."""

import numpy as np
import pytest

from iotdb_cluster.storage.timeseries.memory import memtable
from iotdb_cluster.storage.timeseries.parquet import file_form
from iotdb_cluster.storage.timeseries.parquet.format import FileForm
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, WidenPlan, WidenStep
from iotdb_cluster.types.precision import LEAST_TIME
from tests.storage.timeseries.aggregates import D, I, T
from tests.storage.timeseries.timeseries_model import block, create, read_all, tablet

DEVICE = "root.sg.d"
NAMES = [f"s{number:02}" for number in range(12)]
WIDE = {"piece_cells": 32, "least_group_rows": 8, "statistics_rows": 8, "scaled_rows": 8, "compact_at_tiers": 2}
"""A piece has two rows of all columns, and a band has four columns."""


@pytest.fixture(autouse=True)
def few_rows_stand_for_many(monkeypatch):
    monkeypatch.setattr(file_form, "FEW_ROWS", 0)


def flush_rows(bench, times, value=0.5, names=NAMES, data_type=D):
    times = list(times)
    bench.write(tablet(DEVICE, dict.fromkeys(names, (data_type, [value] * len(times))), times))
    bench.flush()


@pytest.fixture
def wide(bench_over):
    bench = bench_over(**WIDE)
    bench.device(DEVICE, **dict.fromkeys(NAMES, D))
    return bench


@pytest.mark.parametrize("columns", [1, 500, 1_025, 5_000, 16_000])
def test_a_row_group_has_enough_rows_for_statistics_and_scaling(columns):
    settings = StoreSettings()
    assert settings.rows_per_row_group_with(columns) >= max(settings.statistics_rows, settings.scaled_rows)


def test_a_merge_keeps_long_row_groups_and_decodes_one_band_at_a_time(wide, monkeypatch):
    flush_rows(wide, range(12))
    flush_rows(wide, range(8, 24), 1.5)
    inputs = {file.name for file in wide.store.files.data_files()}
    widths, rows = [], FileReader.rows

    def noting_widths(reader, row_group, wanted=None):
        found = rows(reader, row_group, wanted)
        if reader.file.name in inputs:
            widths.append(len(found.columns))
        return found

    monkeypatch.setattr(FileReader, "rows", noting_widths)
    assert wide.compact()
    (index,) = wide.indexes
    assert ((8, 8, 8), FileForm.SCALED, 4) == (index.row_groups, index.form, max(widths))
    for name in NAMES:
        assert [(time, 0.5 if time < 8 else 1.5) for time in range(24)] == read_all(wide.store, f"{DEVICE}.{name}")


def test_expired_rows_do_not_shorten_the_first_row_group(wide):
    flush_rows(wide, range(12))
    wide.write(DeletePlan(5, DEVICE))
    flush_rows(wide, range(12, 22))
    assert wide.compact()
    assert [((8, 8), FileForm.SCALED)] == [(index.row_groups, index.form) for index in wide.indexes]


def test_bands_with_different_rows_are_joined(wide):
    """One band loses rows to deletions of its series, and a row goes when it has lost its values in all bands."""
    flush_rows(wide, [LEAST_TIME, *range(1, 10)])
    for name in NAMES[:4]:
        wide.write(DeletePlan(6, f"{DEVICE}.{name}", 2))
    for name in NAMES[4:]:
        wide.write(DeletePlan(7, f"{DEVICE}.{name}", 6))
    flush_rows(wide, range(10, 20))
    assert wide.compact()
    assert [19] == [sum(index.row_groups) for index in wide.indexes]
    assert [LEAST_TIME, 1, *range(7, 20)] == [time for time, _ in read_all(wide.store, f"{DEVICE}.s00")]
    assert [LEAST_TIME, *range(1, 6), *range(8, 20)] == [time for time, _ in read_all(wide.store, f"{DEVICE}.s11")]


@pytest.mark.parametrize("piece_cells", [32, 10_000], ids=["by bands", "whole rows"])
@pytest.mark.parametrize("deletion", [lambda path: DeletePlan(5, path), DeleteTimeseriesPlan], ids=["points", "series"])
def test_a_merge_drops_a_row_whose_only_value_is_deleted(bench_over, piece_cells, deletion):
    """Readers take each stored row to have a value, so they would return this one with empty cells."""
    bench = bench_over(**WIDE | {"piece_cells": piece_cells})
    bench.device(DEVICE, **dict.fromkeys(NAMES, D))
    bench.write(tablet(DEVICE, {"s00": (D, [0.5])}, [0]))
    flush_rows(bench, range(1, 10))
    bench.write(deletion(f"{DEVICE}.s00"))
    flush_rows(bench, range(10, 20), names=NAMES[1:])
    assert bench.compact()
    assert [(1, 19)] == [(file.min_time, file.rows) for file in bench.store.files.data_files()]


def test_a_merge_of_wide_files_converts_widened_series(bench_over):
    bench = bench_over(**WIDE)
    bench.device(DEVICE, **dict.fromkeys(NAMES, I))
    flush_rows(bench, range(10), 7, data_type=I)
    bench.write(WidenPlan(f"{DEVICE}.s05", D, WidenStep.FINISH, "a"))
    flush_rows(bench, range(10, 30), 8, [name for name in NAMES if name != "s05"], I)
    assert bench.compact()
    assert [D] == [index.columns["s05"][1] for index in bench.indexes]
    assert [(time, 7.0) for time in range(10)] == read_all(bench.store, f"{DEVICE}.s05")


def test_a_merge_drops_a_band_of_dropped_series_and_keeps_the_series_created_again(wide):
    flush_rows(wide, range(10))
    wide.write(*[DeleteTimeseriesPlan(f"{DEVICE}.{name}") for name in NAMES[4:8]], create(f"{DEVICE}.s05", T))
    wide.write(tablet(DEVICE, {"s05": (T, [b"new"])}, [12]))
    flush_rows(wide, range(10, 30), names=NAMES[:4] + NAMES[8:])
    assert wide.compact()
    assert [(12, b"new")] == read_all(wide.store, f"{DEVICE}.s05")
    assert list(range(30)) == [time for time, _ in read_all(wide.store, f"{DEVICE}.s11")]


def test_a_row_group_whose_series_are_all_deleted_is_left_out(wide):
    flush_rows(wide, range(20))
    wide.write(*[DeletePlan(15, f"{DEVICE}.{name}", 8) for name in NAMES])
    flush_rows(wide, range(20, 40))
    assert wide.compact()
    assert [(8, 8, 8, 8)] == [index.row_groups for index in wide.indexes]
    assert [*range(8), *range(16, 40)] == [time for time, _ in read_all(wide.store, f"{DEVICE}.s00")]


def test_single_rows_of_a_wide_device_soon_become_a_smaller_block(monkeypatch):
    monkeypatch.setattr(memtable, "WAITING_BYTES", 40_000)
    table, shape = memtable.MemoryTable(), memtable.shape_of(tuple((name, D) for name in NAMES))
    grown = [table.add_row((DEVICE, time, shape, (0.5,) * len(NAMES)), 0) for time in range(70)]
    assert [63] == [len(each.rows) for each in table.blocks]
    assert sum(grown) < 70 * grown[0] / 2


@pytest.mark.parametrize(("width", "shape_count", "rows_of_blocks"), [(4, 4, [3, 3]), (4, 2, []), (3, 4, [])])
def test_few_huge_rows_with_different_columns_wait_together(monkeypatch, width, shape_count, rows_of_blocks):
    monkeypatch.setattr(memtable, "_HUGE_ROW_VALUES", 3)
    table = memtable.MemoryTable()
    for time in range(8):
        shape = memtable.shape_of(tuple((f"{name}_{time % shape_count}", D) for name in NAMES[:width]))
        table.add_row((DEVICE, time, shape, (0.5,) * width), 0)
    assert rows_of_blocks == [len(each.rows) for each in table.blocks]


def test_a_sparse_file_is_merged_with_a_wide_one(bench_over):
    names = [f"s{number:03}" for number in range(260)]
    bench = bench_over(**WIDE | {"piece_cells": 800})
    bench.device(DEVICE, **dict.fromkeys(names, D))
    bench.write(block("root.sg", [(DEVICE, 5 + at % 8, {(name, D): 2.5}) for at, name in enumerate(names)]))
    bench.flush()
    flush_rows(bench, range(10), names=names)
    assert [True, False] == [index.is_sparse for index in bench.indexes]
    assert bench.compact()
    for at in (0, 7, 150, 259):
        expected = {5 + at % 8: 2.5} | dict.fromkeys(range(10), 0.5)
        assert sorted(expected.items()) == read_all(bench.store, f"{DEVICE}.{names[at]}")


@pytest.mark.parametrize(
    ("lengths", "row_groups"),
    [([10] * 25, (10, 10, 5)), ([0] * 20 + [30] * 7, (23, 3, 1)), ([90] * 5, (2, 2, 1)), ([101] * 3, (1, 1, 1))],
)
def test_long_strings_end_a_row_group_once_it_has_the_least_rows_or_the_most_bytes(bench_over, lengths, row_groups):
    bench = bench_over(group_text_bytes=100, least_group_rows=2)
    bench.device(DEVICE, event=T, level=D)
    texts = [np.random.default_rng(at).bytes(length) for at, length in enumerate(lengths)]
    bench.write(tablet(DEVICE, {"event": (T, texts), "level": (D, [0.5] * len(texts))}, list(range(len(texts)))))
    bench.flush()
    assert [row_groups] == [index.row_groups for index in bench.indexes]
    assert list(enumerate(texts)) == read_all(bench.store, f"{DEVICE}.event")
