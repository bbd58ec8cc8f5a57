"""History is written again only if that is worth it, and the room of deleted times still comes back."""

import pytest

from iotdb_cluster.storage.timeseries.ordering.planning import OrderingLimits
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import DeletePlan, DeleteTimesPlan, ExpirePlan
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from tests.storage.timeseries.aged import settle, write_rows
from tests.storage.timeseries.conftest import Bench, run
from tests.storage.timeseries.ordered import (
    PUMPS,
    all_points,
    begin_ordering,
    order,
    pumps_in_format_9,
    tiles_of,
)
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import tablet

DAY = 86_400_000
DEVICES = [f"root.sg.d{number:02}" for number in range(20)]


def plant(days, flush_days=None, **settings):
    """Each device has a row of two values each day."""
    bench = Bench(MemoryDisk(), StoreSettings(**settings))
    for device in DEVICES:
        bench.device(device, v=DataType.INT64, w=DataType.INT64)
    length = flush_days or days
    for first in range(0, days, length):
        times = [day * DAY for day in range(first, first + length)]
        bench.write(*[tablet(device, dict.fromkeys("vw", (DataType.INT64, times)), times) for device in DEVICES])
        bench.flush()
    return bench


def ordered_plant(**settings):
    """One tile of 32 days."""
    bench = plant(32, 8, partition_cells=8 * 2 * len(DEVICES), **settings)
    assert 1 == order(bench)
    return bench


def rows_written(bench, *plans, sweeps=False):
    """Apply plans, and return the rows that the jobs after the next flush write."""
    bench.write(*plans)
    bench.flush()
    before = {file.name for file in bench.store.files.data_files()}
    if sweeps:
        bench.store.jobs.begin_sweep()
    order(bench)
    return sum(file.rows for file in bench.store.files.data_files() if file.name not in before)


def expiry_of_devices(*days):
    return ExpirePlan("root.sg", LEAST_TIME, tuple(zip(DEVICES, [day * DAY for day in days], strict=False)))


# -- expiry and deletions


def test_many_ttls_have_a_tile_written_once_when_all_have_passed_it():
    bench = ordered_plant(compact_at_deletions=4)
    for day in range(0, 31, 6):
        assert 0 == rows_written(bench, expiry_of_devices(day, day + 6, day + 12, day + 18), sweeps=True)
    assert 16 * 32 == rows_written(bench, expiry_of_devices(36, 42, 48, 54))
    assert 0 == rows_written(bench, expiry_of_devices(37, 43, 49, 55), sweeps=True)


def test_as_many_deletions_of_oldest_points_still_cause_a_rewrite():
    bench = ordered_plant(compact_at_deletions=4)
    assert 20 * 32 - 4 == rows_written(bench, *[DeletePlan(0, device) for device in DEVICES[:4]])


@pytest.mark.parametrize(("days", "rows"), [([3], 0), ([3, 9], 20 * 32 - 2)])
def test_scattered_points_have_their_tile_written_at_once_and_a_single_range_does_not(days, rows):
    bench = ordered_plant()
    names = tuple(schema.path.rpartition(".")[2] for schema in bench.store.schema.series(DEVICES[0]))
    deleted = DeletedTimes(DEVICES[0], names, SpanList.of((day * DAY, day * DAY) for day in days))
    assert rows == rows_written(bench, DeleteTimesPlan("root.sg", (deleted,)))


def test_ttls_of_most_devices_free_their_room_only_in_a_sweep():
    bench = ordered_plant()
    assert 0 == rows_written(bench, expiry_of_devices(*19 * [15]))
    assert 32 + 19 * 16 == rows_written(bench, sweeps=True)


def test_deleted_times_free_their_room_from_a_quarter_on_but_once_between_sweeps():
    bench = ordered_plant()
    assert 0 == rows_written(bench, DeletePlan(6 * DAY, "root.sg"), sweeps=True)
    assert 20 * 23 == rows_written(bench, DeletePlan(8 * DAY, "root.sg"))
    assert 0 == rows_written(bench, DeletePlan(16 * DAY, "root.sg"))
    assert 20 * 15 == rows_written(bench, sweeps=True)


@pytest.mark.parametrize(("expired_day", "written_days"), [(20, 0), (30, 69), (66, 33), (67, 0)])
def test_a_sweep_frees_an_expired_quarter_unless_the_file_goes_within_32_days(expired_day, written_days):
    bench = plant(100, least_sweep_bytes=0)
    assert 0 == rows_written(bench, ExpirePlan("root.sg", expired_day * DAY))
    assert 20 * written_days == rows_written(bench, sweeps=True)


def test_a_sweep_frees_the_room_that_a_lifted_ttl_has_left():
    bench = ordered_plant()
    write_rows(bench, "d00", [100 * DAY])
    assert 0 == rows_written(bench, ExpirePlan("root.sg", 15 * DAY), sweeps=True)
    assert 20 * 16 == rows_written(bench, ExpirePlan("root.sg", LEAST_TIME), sweeps=True)


def test_a_stray_old_point_misleads_the_estimate_of_expired_rows_only_once():
    """The estimate takes rows to be evenly spread. So half of this file seems to be gone, although it is one row."""
    bench = plant(0, 1)
    write_rows(bench, "d00", [0, *range(1_000 * DAY, 1_000 * DAY + 50)])
    bench.flush()
    assert 50 == rows_written(bench, expiry_of_devices(500), sweeps=True)
    assert 0 == rows_written(bench, expiry_of_devices(900), sweeps=True)


# -- late rows and imports


def test_late_rows_stay_beside_their_tile_until_they_are_a_64th_of_it():
    bench = ordered_plant()
    write_rows(bench, "d03", range(1, 20))
    assert 0 == rows_written(bench, sweeps=True)
    write_rows(bench, "d03", [20])
    assert 20 * 32 + 20 == rows_written(bench, sweeps=True)


@pytest.mark.parametrize(("ordered_day", "files"), [(16, 4), (15, 1)])
def test_an_import_is_not_merged_just_before_it_is_ordered(ordered_day, files):
    bench = plant(16, 4, many_device_rows=16)
    settle(bench, ordered_before=ordered_day * DAY)
    assert files == len(bench.data_paths)


# -- ordering


def test_the_last_span_of_a_finished_database_is_ordered_once_it_has_ended():
    bench = plant(24, 8, partition_cells=8 * 2 * len(DEVICES))
    assert 0 == order(bench, ended_before=31 * DAY)
    assert 1 == order(bench, ended_before=32 * DAY)


def test_a_long_partition_stays_unordered_and_is_examined_once(monkeypatch):
    bench = plant(128, 64, partition_cells=64 * 2 * len(DEVICES))
    assert 0 == order(bench)
    monkeypatch.setattr(FileAccess, "index_of", lambda *_: pytest.fail("a file was read again"))
    assert None is begin_ordering(bench.store)
    assert [] == bench.store.ordering.due_spans("root.sg", OrderingLimits())


def test_a_long_partition_is_ordered_if_it_gains_bands():
    bench = plant(128, 64, partition_cells=64 * 2 * len(DEVICES), band_columns=1, band_points=1)
    before = all_points(bench)
    assert 1 == order(bench, ended_before=64 * DAY)
    assert {("v", "v"), ("w", "w")} == {file.series[2:] for file in tiles_of(bench)}
    assert before == all_points(bench)


def test_ordering_does_not_wait_for_the_checksum_of_an_expiring_period():
    bench = pumps_in_format_9()
    present = bench.store.history.present("root.sg")
    for period in present.periods_from(LEAST_TIME):
        bench.store.history.checksums_of("root.sg", present.widened).computed(period)
    bench.write(ExpirePlan("root.sg", LEAST_TIME, ((f"root.sg.{PUMPS[0]}", 1),)))
    assert 2 == order(bench)


def test_no_span_is_begun_while_a_compaction_replaces_one_of_its_files():
    bench = ordered_plant()
    write_rows(bench, "d03", range(1, 30))
    bench.write(DeletePlan(DAY, DEVICES[0], DAY))
    bench.flush()
    assert [] == settle(bench)
    bench.store.jobs.begin_sweep()
    compaction = bench.store.jobs.begin_compaction(may_fold=True)
    assert None is begin_ordering(bench.store)
    run(compaction)
    assert 1 == order(bench)
