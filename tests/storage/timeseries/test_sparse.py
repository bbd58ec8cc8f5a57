"""Rows with few of many measurements: they cost by the point, and a store holds what the model holds."""

from collections import Counter
from random import Random
from typing import Any
from unittest.mock import patch

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iotdb_cluster.columns import sparse
from iotdb_cluster.columns.blocks import DeviceRows, MergedOrder
from iotdb_cluster.storage.timeseries.jobs import file_rows
from iotdb_cluster.storage.timeseries.memory import visible_points
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet import file_form, writer
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import CreateSeriesPlan, DeletePlan, InsertPlan
from iotdb_cluster.types.schema import DataType, Measurement
from tests.storage.timeseries.timeseries_model import block, comparable, read_all, tablet
from tests.storage.timeseries.turning_world import TurningWorld, layouts
from tests.storage.timeseries.world import SPECIAL
from tests.upgrade.old_stores import old_store

D = DataType.DOUBLE


def played(seed: int) -> Counter[str]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sparse, "CELLS_PER_POINT", 2)
        patch.setattr(file_form, "SPARSE_GROUP_BYTES", 6_000)
        world = TurningWorld(Random(seed))
        world.run(steps=40)
        world.check_files_alone()
    return world.happened


@pytest.mark.slow
@settings(max_examples=settings().max_examples // 50)
@given(seed=st.integers(0, 2**32))
def test_a_device_that_turns_sparse_and_dense_again_holds_what_the_model_holds(seed: int) -> None:
    played(seed)


@pytest.mark.slow
@pytest.mark.long
def test_the_turning_device_reaches_both_layouts_and_compactions() -> None:
    happened = sum(map(played, (0, 1, 4)), Counter[str]())
    assert {"sparse", "dense", "CompactionJob", "crash"} <= set(happened), happened


def wide_device(bench: Any, columns: int) -> list[str]:
    names = [f"s{number}" for number in range(columns)]
    bench.device("root.sg.d")
    bench.write(CreateSeriesPlan("root.sg", ("root.sg.d",), tuple(Measurement(name, D) for name in names)))
    return names


def write_sparse(bench: Any, names: list[str], times: range) -> None:
    """Row t has the value t for the measurement t, modulo their number."""
    bench.write(*(InsertPlan(time, "root.sg.d", (names[time % len(names)],), (str(time),)) for time in times))


def test_ten_times_the_measurements_take_about_the_same_space(bench_over: Any) -> None:
    sizes = []
    for columns in (100, 1_000):
        # Without zstd, which makes these regular values so small that a narrow file is no yardstick for the footer.
        bench = bench_over(scaled_rows=10_000)
        write_sparse(bench, wide_device(bench, columns), range(5_120))
        in_memory = bench.store.memory_bytes
        bench.flush()
        sizes.append((in_memory, sum(file.size for file in bench.store.snapshots.take().manifest.files)))
        assert [(time, time) for time in range(7, 5_120, columns)] == read_all(bench.store, "root.sg.d.s7")
    assert all(wide < 2 * narrow for narrow, wide in zip(*sizes, strict=True))


def test_a_read_of_many_series_joins_the_blocks_also_if_the_newest_is_small(bench: Any) -> None:
    names = wide_device(bench, 400)
    for first, rows in [*((100 * number, 40) for number in range(10)), (1_000, 2)]:
        times = range(first, first + rows)
        bench.write(block("root.sg", [("root.sg.d", time, {(names[time % 400], D): 0.5}) for time in times]))
    (reader,) = bench.store.reads.open_devices(["root.sg.d"])
    reader.close()
    assert 1 == len(bench.store._state.databases["root.sg"].active.blocks)


def test_a_file_is_dense_if_only_its_first_rows_are_sparse(bench: Any) -> None:
    names = wide_device(bench, 50)
    write_sparse(bench, names, range(200))
    bench.write(tablet("root.sg.d", dict.fromkeys(names, (D, [0.5] * 100)), list(range(200, 300))))
    bench.flush()
    assert {"dense": 1} == layouts(bench.disk)


def test_a_file_is_sparse_once_its_dense_rows_are_deleted(bench: Any) -> None:
    names = wide_device(bench, 50)
    write_sparse(bench, names, range(100))
    bench.write(tablet("root.sg.d", dict.fromkeys(names, (D, [0.5] * 100)), list(range(100, 200))))
    bench.flush()
    bench.write(DeletePlan(200, "root.sg.d", 100))
    bench.flush()
    assert bench.compact()
    assert {"sparse": 1} == layouts(bench.disk)
    assert [(7, 7), (57, 57)] == read_all(bench.store, "root.sg.d.s7")


def test_a_flush_and_a_compaction_write_each_sparse_file_once_in_one_piece(bench: Any, monkeypatch: Any) -> None:
    written = []
    write = writer._Writer._write
    monkeypatch.setattr(writer._Writer, "_write", lambda self, rows: (written.append(len(rows)), write(self, rows)))
    names = wide_device(bench, 600)
    for flush in range(4):
        # The first rows alone would suit the dense form.
        bench.write(tablet("root.sg.d", dict.fromkeys(names, (D, [0.5] * 2)), [10_000 * flush, 10_000 * flush + 1]))
        write_sparse(bench, names, range(10_000 * flush + 2, 10_000 * flush + 200))
        bench.flush()
    assert bench.compact()
    assert ([200, 200, 200, 200, 800], {"sparse": 1}) == (written, layouts(bench.disk))


def test_few_wide_rows_are_sparse_until_a_compaction_has_enough_of_them(bench: Any) -> None:
    names = wide_device(bench, 600)
    for flush in range(4):
        times = list(range(40 * flush, 40 * flush + 40))
        bench.write(tablet("root.sg.d", dict.fromkeys(names, (D, [time / 2 for time in times])), times))
        bench.flush()
    assert {"sparse": 4} == layouts(bench.disk)
    assert bench.compact()
    assert {"dense": 1} == layouts(bench.disk)
    assert [(time, time / 2) for time in range(160)] == read_all(bench.store, "root.sg.d.s599")


def test_few_full_rows_are_converted_at_once_and_then_divided_into_row_groups(bench: Any, monkeypatch: Any) -> None:
    monkeypatch.setattr(file_form, "SPARSE_GROUP_BYTES", 30_000)
    names = wide_device(bench, 300)
    bench.write(tablet("root.sg.d", dict.fromkeys(names, (D, [0.5] * 10)), list(range(10))))
    with patch.object(MergedOrder, "rows", autospec=True, side_effect=MergedOrder.rows) as pieces:
        bench.flush()
    assert (1, [(2,) * 5]) == (pieces.call_count, [index.row_groups for index in bench.indexes])


def test_files_with_other_columns_of_the_same_rows_are_merged_into_a_dense_one(bench_over: Any) -> None:
    bench = bench_over(compact_at_tiers=5)
    names = wide_device(bench, 300)
    for flush in range(5):
        bench.write(tablet("root.sg.d", dict.fromkeys(["s0", *names[flush::5]], (D, [0.5] * 200)), list(range(200))))
        bench.flush()
    assert bench.compact()
    assert {"dense": 1} == layouts(bench.disk)


@pytest.mark.parametrize(("names_per_device", "form", "counts"), [(1, "sparse", 0), (4, "dense", 1)])
def test_a_merge_counts_no_rows_if_each_device_has_few_columns_in_all_files_together(
    bench: Any, names_per_device: int, form: str, counts: int
) -> None:
    names = [f"s{number}" for number in range(100)]
    for name in names:
        bench.device(f"root.sg.d{name}", **dict.fromkeys(names, D))
    for flush in range(4):
        for at, name in enumerate(names):
            own = names[at - flush % names_per_device]
            bench.write(tablet(f"root.sg.d{name}", {own: (D, [0.5] * 3)}, [1, 2, 3]))
        bench.flush()
    assert {"sparse": 4} == layouts(bench.disk)
    with patch.object(file_rows, "rows_suit_sparse_form", side_effect=file_form.rows_suit_sparse_form) as counted:
        assert bench.compact()
    assert ({form: 1}, counts) == (layouts(bench.disk), counted.call_count)


def test_compaction_makes_the_files_of_format_3_sparse() -> None:
    bench = old_store("empty-cells-format3", StoreSettings(compact_at_tiers=2))
    assert {"dense": 2} == layouts(bench.disk)
    while bench.compact():
        pass
    assert {"sparse"} == set(layouts(bench.disk))
    assert [(time, time) for time in range(7, 200, 50)] == read_all(bench.store, "root.sg.d.s7")


def test_a_sparse_file_takes_bytes_in_a_measurement_that_is_named_like_a_type(bench: Any) -> None:
    names = wide_device(bench, 50)
    bench.device("root.sg.d", DOUBLE=DataType.TEXT)
    columns = {**dict.fromkeys(names, (D, [0.5] * 100)), "DOUBLE": (DataType.TEXT, [b"\xff"] * 100)}
    bench.write(tablet("root.sg.d", columns, list(range(-100, 0))))
    write_sparse(bench, names, range(20_000))
    bench.flush()
    assert {"sparse": 1} == layouts(bench.disk)
    assert (b"\xff", 7.0) == (
        bench.store.reads.value_at("root.sg.d.DOUBLE", -1),
        bench.store.reads.value_at("root.sg.d.s7", 7),
    )


@pytest.mark.parametrize("data_type", DataType)
def test_a_sparse_file_keeps_every_value_of_a_type(bench: Any, data_type: DataType) -> None:
    names, values = [f"s{number}" for number in range(40)], SPECIAL[data_type]
    bench.device("root.sg.d", **dict.fromkeys(names, data_type))
    for number, name in enumerate(names):
        times = list(range(10 * number, 10 * number + len(values)))
        bench.write(tablet("root.sg.d", {name: (data_type, list(values))}, times))
    bench.flush()
    bench.reopen()
    assert {"sparse": 1} == layouts(bench.disk)
    assert comparable(list(enumerate(values, 70))) == comparable(read_all(bench.store, "root.sg.d.s7"))


def test_a_proof_visits_only_the_values_of_each_deleted_column(monkeypatch: Any) -> None:
    names, rows = [f"s{number:03}" for number in range(200)], 5
    columns = np.tile(np.arange(len(names), dtype=np.int32), rows)
    cells = sparse.Cells(names, np.arange(rows).repeat(len(names)), columns, np.zeros(len(columns)))
    table = DeviceRows(
        ("root.sg.d",), np.array([rows]), np.arange(rows), sparse.SparseColumns(rows, {DataType.DOUBLE: cells})
    )
    deletions = [Deletion(number, f"root.sg.d.{name}", 2) for number, name in enumerate(names[1:], 1)]
    visits, are_deleted = [], visible_points._Blocks._are_deleted
    monkeypatch.setattr(
        visible_points._Blocks, "_are_deleted", lambda *given: visits.append(len(given[2])) or are_deleted(*given)
    )
    assert rows + 2 * len(deletions) == visible_points._Blocks([(table, 0)], deletions).checksum().points
    assert sum(visits) <= 2 * len(columns)


def test_the_deletion_of_a_column_visits_only_the_values_of_that_column() -> None:
    """A visit of all values for each column would run into the time-out."""
    names, rows = [f"s{number:05}" for number in range(20_000)], 100
    columns = np.tile(np.arange(len(names), dtype=np.int32), rows)
    cells = sparse.Cells(names, np.arange(rows).repeat(len(names)), columns, np.zeros(len(columns)))
    gone = [(name, 10, np.ones(20, np.bool_)) for name in names[1:]]
    left = sparse.SparseColumns(rows, {DataType.DOUBLE: cells}).without(gone).cells[DataType.DOUBLE]
    assert 10 * [len(names)] + 20 * [1] + 70 * [len(names)] == np.bincount(left.rows).tolist()
