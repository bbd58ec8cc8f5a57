"""A few late or deleted points do not make each flush rewrite their partition."""

from dataclasses import replace
from itertools import pairwise

import pytest

from iotdb_cluster.storage.timeseries.history.periods import periods_of
from iotdb_cluster.storage.timeseries.jobs import choice
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import pair_up
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import read_all, tablet

DEVICES = [f"root.sg.d{number}" for number in range(10)]
FIRST = DEVICES[0]


def rows(device, times):
    return tablet(device, {"s": (DataType.INT64, list(times))}, list(times))


def compact_and_fold(bench):
    while (job := bench.store.jobs.begin_compaction(may_fold=True)) is not None:
        job.run()
        job.finish()


def rewrites_history(bench, *plans):
    """Write, flush and fold. True if the largest file was written again."""
    with bench.store_snapshot() as snapshot:
        largest = max((each.file for each in snapshot.files), key=lambda file: file.rows)
    bench.write(*plans)
    bench.flush()
    compact_and_fold(bench)
    return bench.store.files.data_file(largest.directory_path) is None


@pytest.fixture
def plant(bench_over):
    """Ten devices with the times up to 999 in one file."""
    bench = bench_over(rows_per_row_group=5_000, compact_at_tiers=4)
    for device in [*DEVICES, "root.sg.new"]:
        bench.device(device, s=DataType.INT64)
    bench.write(*[rows(device, range(1_000)) for device in DEVICES])
    bench.flush()
    return bench


@pytest.mark.parametrize("late_device", [FIRST, "root.sg.new"])
def test_one_late_device_leaves_the_history_alone(plant, late_device):
    for now in range(1_000, 1_006):
        on_time = [rows(device, [now]) for device in DEVICES[1:]]
        assert not rewrites_history(plant, *on_time, rows(late_device, [now - 500]))


def test_one_row_in_the_future_leaves_the_history_alone(plant):
    assert not rewrites_history(plant, rows(FIRST, [10**9]))
    for now in range(1_000, 1_006):
        assert not rewrites_history(plant, *[rows(device, [now]) for device in DEVICES])


def test_late_rows_of_many_devices_are_folded_once_between_two_sweeps(plant):
    late = [rows(device, [500]) for device in DEVICES]
    assert [True, False, False] == [rewrites_history(plant, *late) for _ in range(3)]
    plant.store.jobs.begin_sweep()
    assert [True, False] == [rewrites_history(plant, *late) for _ in range(2)]


def test_an_import_that_is_repeated_is_always_folded(plant):
    everything = [rows(device, range(1_000)) for device in DEVICES]
    assert [True, True] == [rewrites_history(plant, *everything) for _ in range(2)]


def test_a_deleted_point_waits_for_the_sweep_which_no_restart_delays(plant, monkeypatch):
    monkeypatch.setattr(choice, "SWEEP_EVERY_FLUSHES", 4)
    assert not rewrites_history(plant, DeletePlan(500, FIRST, 500))
    plant.reopen()
    assert [False, True] == [rewrites_history(plant) for _ in range(2)]
    assert 999 == len(read_all(plant.store, f"{FIRST}.s"))


@pytest.mark.parametrize("compact_at_tiers", [pytest.param(2, id="merge"), pytest.param(4, id="fold")])
def test_files_that_cross_a_new_border_do_not_bring_an_overwritten_point_back(bench_over, compact_at_tiers):
    bench = bench_over(compact_at_tiers=compact_at_tiers)
    bench.device(FIRST, s=DataType.TEXT)
    for value, times in [(b"old", [1, 9]), (b"corrected", [1]), (b"later", [2, 9])]:
        bench.write(tablet(FIRST, {"s": (DataType.TEXT, [value] * len(times))}, times))
        bench.flush()
    # A border appears at time 8. The partition after it has the first and the third file, but not the correction.
    bench.settings = replace(bench.settings, partition_cells=1, partitions_per_day=86_400_000 // 8)
    bench.reopen()
    compact_and_fold(bench)
    assert [(1, b"corrected"), (2, b"later"), (9, b"later")] == read_all(bench.store, f"{FIRST}.s")


def test_a_copy_between_replicas_that_flush_at_other_rows_has_no_range_above_a_partition():
    """The first borders of a database appear after its files were written."""
    times = range(1_613_520_000_000, 1_622_520_000_000, 3_000_000)
    settings = StoreSettings(partition_cells=1_000, compacted_max_cells=1_000)
    periods = []
    for first_flush in (110, 36):
        bench = Bench(MemoryDisk(), settings)
        bench.device(FIRST, s=DataType.INT64)
        for start, end in pairwise([0, *range(first_flush, len(times), 110), len(times)]):
            bench.write(rows(FIRST, times[start:end]))
            bench.flush()
            compact_and_fold(bench)
        periods.append(list(periods_of(bench.store.files.data_files(), ())))
    cells = [sum(file.facts.cells for period in pair.own for file in period.files) for pair in pair_up(*periods)]
    assert max(cells) <= settings.partition_cells
