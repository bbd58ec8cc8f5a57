"""A few late or deleted points do not make each flush rewrite their partition."""

from dataclasses import replace

import pytest

from iotdb_cluster.storage.timeseries.jobs import choice
from iotdb_cluster.types.plans import DeletePlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import read_all, tablet

DEVICES = [f"root.sg.d{number}" for number in range(10)]
FIRST = DEVICES[0]


def rows(device, times):
    return tablet(device, {"s": (DataType.INT64, list(times))}, list(times))


def compact_and_fold(bench):
    while (job := bench.store.begin_compaction(may_fold=True)) is not None:
        job.run()
        job.finish()


def rewrites_history(bench, *plans):
    """Write, flush and fold. True if the largest file was written again."""
    with bench.store_snapshot() as snapshot:
        largest = max((each.file for each in snapshot.files), key=lambda file: file.rows)
    bench.write(*plans)
    bench.flush()
    compact_and_fold(bench)
    return bench.store.data_file(largest.directory_path) is None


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
    plant.store.begin_sweep()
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
