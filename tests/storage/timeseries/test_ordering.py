"""A span is written once more as tiles, beside the other jobs of its store."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from iotdb_cluster.errors import JobFailed
from iotdb_cluster.storage.timeseries.jobs.found_files import describe_file
from iotdb_cluster.storage.timeseries.jobs.partition_work import PartitionWork
from iotdb_cluster.storage.timeseries.jobs.visible_files import VisibleFiles
from iotdb_cluster.storage.timeseries.ordering import planning, tile_rows
from iotdb_cluster.storage.timeseries.ordering.planning import OrderingLimits, TtlLimit
from iotdb_cluster.storage.timeseries.parquet import writer
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.storage.timeseries.parquet.series_range import SeriesRange
from iotdb_cluster.storage.timeseries.parquet.usable import Miswritten, check_whole
from iotdb_cluster.types.buckets import BUCKETS, bucket_of
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.plans import (
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    ExpirePlan,
    WidenPlan,
    WidenStep,
)
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import MarkedSpan
from tests.storage.timeseries.aged import settle, write_rows
from tests.storage.timeseries.conftest import DIRECTORY, Bench, run
from tests.storage.timeseries.ordered import (
    END,
    PUMPS,
    SETTINGS,
    TAGS,
    all_points,
    all_times,
    begin_ordering,
    controller,
    order,
    own_time,
    pumps,
    pumps_in_format_9,
    tiles_of,
)
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import create, tablet


def times_of_tiles(bench):
    return sorted({(file.min_time, file.max_time) for file in tiles_of(bench)})


def unnamed_files(bench):
    return {path for path in bench.disk.files if "/root.sg/" in path} - set(bench.data_paths)


def overwrite(bench, pump, time, value):
    bench.write(tablet(f"root.sg.{pump}", {"v": (DataType.INT64, [value])}, [time]))


def periods_with_checksums(bench):
    present = bench.store.history.present("root.sg")
    return present.periods_from(LEAST_TIME), bench.store.history.checksums_of("root.sg", present.widened)


# -- the layout


def test_each_complete_span_becomes_tiles_with_the_same_points():
    bench = pumps()
    before = all_points(bench)
    assert 2 == order(bench)
    periods, checksums = periods_with_checksums(bench)
    assert [64, 64, 16] == [checksums.known(period).points for period in periods]
    assert not unnamed_files(bench)
    bench.reopen()
    assert [(0, 15), (16, 31)] == times_of_tiles(bench)
    assert 2 * [(f"root.sg.{pump}", f"root.sg.{pump}", "v", "v") for pump in PUMPS] == [
        file.series for file in tiles_of(bench)
    ]
    assert before == all_points(bench)


@pytest.mark.parametrize("times_of_tag", [all_times, own_time])
def test_a_wide_or_sparse_device_is_cut_into_bands(times_of_tag):
    bench = controller(times_of_tag)
    before = all_points(bench)
    order(bench)
    assert 2 * [("t0", "t1"), ("t2", "t3"), ("t4", "t5"), ("t6", "t7")] == [file.series[2:] for file in tiles_of(bench)]
    assert before == all_points(bench)


def test_a_device_that_is_too_large_for_a_tile_is_cut_by_time():
    bench = pumps(tile_cells=8)
    before = all_points(bench)
    assert 2 == order(bench)
    assert [(0, 7), (8, 15), (16, 23), (24, 31)] == times_of_tiles(bench)
    assert before == all_points(bench)


@pytest.mark.parametrize("start", [LEAST_TIME, -16, GREATEST_TIME - 47])
def test_odd_names_and_extreme_times_are_found_in_their_tiles(start):
    """These names have another order in UTF-16, without their quotes, without case, or as parts of a whole path."""
    names = ["a", "a0", "B", "a-b", "`a.b`", "\uff5e", "\U0001f321", "温度"]
    devices = [f"root.sg.{name}" for name in ("d", "d.e", "d0", "\uff5e", "\U0001f321")]
    settings = replace(SETTINGS, partition_cells=160, tile_cells=64, band_columns=3, band_points=1)
    bench = Bench(MemoryDisk(), settings)
    for device in devices:
        bench.device(device, **dict.fromkeys(names, DataType.INT64))
    for first in range(start, start + 48, 4):
        times = list(range(first, first + 4))
        bench.write(*[tablet(device, dict.fromkeys(names, (DataType.INT64, times)), times) for device in devices])
        bench.flush()
    assert 3 == order(bench)
    bench.reopen()
    assert 40 * [[(time, time) for time in range(start, start + 48)]] == list(all_points(bench).values())


# -- the choice


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        ({"ttls": [TtlLimit(8)]}, [(0, 7), (8, 15), (16, 23), (24, 31)]),
        ({"ttls": [TtlLimit(4)]}, []),
        ({"ttls": [TtlLimit(4, expired=15)]}, [(0, 15)]),
        ({"most_bytes": 100}, []),
        ({"room_bytes": 100}, []),
        ({"ended_before": 31}, [(0, 15)]),
        ({"settled_version": 8}, [(0, 15)]),
    ],
)
def test_a_limit_shortens_or_skips_a_span(limits, expected):
    bench = pumps(least_ordering_partitions=2)
    order(bench, **limits)
    assert expected == times_of_tiles(bench)


def test_large_indexes_shorten_a_span(monkeypatch):
    bench = pumps(least_ordering_partitions=2)
    monkeypatch.setattr(planning, "_INDEXES_MAX_BYTES", 3 * bench.indexes[0].memory_bytes)
    order(bench)
    assert [(0, 7), (8, 15), (16, 23), (24, 31)] == times_of_tiles(bench)


@pytest.mark.parametrize("obstacle", ["dispute", "damage", "expiry"])
def test_a_disputed_damaged_or_expiring_span_is_left_out(obstacle):
    bench = pumps()
    if obstacle == "dispute":
        bench.store.history.disputes.add("root.sg", [MarkedSpan(5, 5)])
    elif obstacle == "damage":
        bench.store.health.note_damage(next(bench.store.files.data_files()).directory_path, "a bad sector")
    else:
        bench.write(ExpirePlan("root.sg", 1))
    order(bench)
    assert [(16, 31)] == times_of_tiles(bench)


def test_history_of_earlier_releases_needs_the_statement_and_its_checksums():
    bench = pumps_in_format_9()
    assert 0 == order(bench)
    periods, checksums = periods_with_checksums(bench)
    for period in periods:
        checksums.computed(period)
    assert None is bench.store.ordering.plan("root.sg", OrderingLimits(), takes_earlier_releases=False)
    assert 2 == order(bench)


def test_a_file_that_crosses_the_border_of_a_span_is_split_first(monkeypatch):
    """Compaction leaves it alone, as it does with a file from before format 10."""
    monkeypatch.setattr(PartitionWork, "_tolerated_borders", lambda work, flush: 1)
    bench = Bench(MemoryDisk(), replace(SETTINGS, ordering_partitions=5))
    for pump in ["early", *PUMPS]:
        bench.device(f"root.sg.{pump}", v=DataType.INT64)
    write_rows(bench, "early", [15, 16])
    bench.flush()
    for first in range(0, END, 4):
        for pump in PUMPS:
            write_rows(bench, pump, range(first, first + 4))
        bench.flush()
    before = all_points(bench)
    assert 3 == order(bench)
    assert all(file.is_tile or file.min_time >= 32 for file in bench.store.files.data_files())
    assert before == all_points(bench)


# -- beside other work


def late_points(bench):
    for value in range(5):
        overwrite(bench, "pump1", 20, -value)
        bench.flush()
    bench.store.jobs.begin_sweep()


def deletion_and_new_point(bench):
    bench.write(DeletePlan(25, "root.sg.pump1.v"))
    overwrite(bench, "pump1", 20, -1)


def series_of_another_type(bench):
    bench.write(DeleteTimeseriesPlan("root.sg.pump1.v"), create("root.sg.pump1.v", DataType.DOUBLE))
    bench.write(tablet("root.sg.pump1", {"v": (DataType.DOUBLE, [0.5])}, [20]))


def widening(bench):
    for step in (WidenStep.WATCH, WidenStep.FINISH):
        bench.write(WidenPlan("root.sg.pump1.v", DataType.DOUBLE, step, "token"))
    bench.write(tablet("root.sg.pump1", {"v": (DataType.DOUBLE, [0.5])}, [20]))


def deletion_of_whole_inputs(bench):
    bench.write(DeletePlan(23, "root.sg"))


def new_database(bench):
    bench.write(DeleteStorageGroupPlan("root.sg"))
    bench.device("root.sg.pump1", v=DataType.INT64)
    overwrite(bench, "pump1", 20, -1)


def install_that_keeps_all_files(bench):
    with bench.store_snapshot() as snapshot:
        bench.store.jobs.install(snapshot, {})


def stop(bench):
    bench.store.ordering.stop()


@pytest.mark.parametrize("is_written", [False, True])
@pytest.mark.parametrize(
    ("event", "is_switched"),
    [
        (late_points, True),
        (widening, True),
        (deletion_and_new_point, True),
        (series_of_another_type, True),
        (deletion_of_whole_inputs, False),
        (new_database, False),
        (install_that_keeps_all_files, False),
        (stop, False),
    ],
)
def test_what_happens_meanwhile_counts(event, is_switched, is_written):
    bench = pumps()
    job = begin_ordering(bench.store)
    if is_written:
        run(job)
    event(bench)
    bench.flush()
    settle(bench)
    expected = all_points(bench)
    if not is_written:
        run(job)
    if switch := bench.store.ordering.begin_switch():
        run(switch)
    assert expected == all_points(bench)
    assert is_switched == bool(tiles_of(bench))
    assert not bench.store.ordering.is_running and not bench.store.files.place.health.damaged
    assert not unnamed_files(bench)
    bench.reopen()
    bench.store.jobs.begin_sweep()
    order(bench)
    assert expected == all_points(bench)


def test_a_crash_repeats_one_span():
    bench = pumps()
    before = all_points(bench)
    order(bench, ended_before=31)
    run(begin_ordering(bench.store))
    assert unnamed_files(bench)
    bench.reopen()
    assert not unnamed_files(bench)
    assert 1 == order(bench)
    assert before == all_points(bench)


# -- afterwards


def test_a_late_point_rewrites_only_its_own_tile_at_the_next_sweep():
    bench = pumps()
    order(bench)
    before = set(bench.data_paths)
    overwrite(bench, "pump1", 20, -1)
    bench.flush()
    expected = all_points(bench)
    assert 0 == order(bench)
    bench.store.jobs.begin_sweep()
    assert 1 == order(bench)
    assert 1 == len(before - set(bench.data_paths)) == len(set(bench.data_paths) - before)
    assert expected == all_points(bench)


@pytest.mark.parametrize("most_bytes", [1, 1 << 30])
def test_a_job_for_some_late_files_lifts_no_old_point_over_the_others(most_bytes):
    """The new tiles get the greatest version of their inputs, which may be that of an unrelated point."""
    bench = pumps(tile_cells=32, compacted_max_cells=1)
    order(bench)
    for value, (pump, time) in enumerate([("pump0", 17), ("pump1", 20), ("pump3", 20), ("pump1", 20), ("pump0", 30)]):
        bench.write(DeletePlan(time + 1, f"root.sg.{pump}.v", time))
        overwrite(bench, pump, time, -value)
        bench.flush()
    expected = all_points(bench)
    bench.store.jobs.begin_sweep()
    assert order(bench, most_bytes=most_bytes)
    bench.flush()
    bench.reopen()
    assert all(file.is_tile or file.min_time >= 32 for file in bench.store.files.data_files())
    assert expected == all_points(bench)


def test_a_job_for_one_late_file_takes_all_files_that_a_chain_joins_to_it():
    """The second late file shares only a tile with the first. The third would lift that tile's old point over it."""
    bench = pumps(tile_cells=32, compacted_max_cells=1, compact_at_tiers=100)
    order(bench)
    for pump, time, value in [("pump0", 17, -1), ("pump1", 20, -2), ("pump0", 17, -3)]:
        overwrite(bench, pump, time, value)
        bench.flush()
    expected = all_points(bench)
    bench.store.jobs.begin_sweep()
    assert order(bench, most_bytes=1)
    assert expected == all_points(bench)


def test_the_checksum_of_a_span_with_a_late_point_reads_only_its_tile():
    bench, unordered = pumps(), pumps()
    order(bench)
    for each in (bench, unordered):
        overwrite(each, "pump1", 20, -1)
        each.flush()

    def total_of(each):
        periods, checksums = periods_with_checksums(each)
        return sum(map(checksums.computed, periods), Checksum())

    expected = total_of(unordered)
    with patch.object(VisibleFiles, "checksum", autospec=True, side_effect=VisibleFiles.checksum) as reads:
        assert expected == total_of(bench)
    assert [2] == [len(call.args[1]) for call in reads.call_args_list]


def test_a_late_row_leaves_a_sparse_device_in_its_bands():
    bench = controller(own_time, band_columns=8, sparse_band_columns=1)
    order(bench)
    bench.write(tablet("root.sg.plc", dict.fromkeys(TAGS, (DataType.INT64, [-1])), [8]))
    bench.flush()
    bench.store.jobs.begin_sweep()
    assert 1 == order(bench)
    assert 2 * [(tag, tag) for tag in TAGS] == [file.series[2:] for file in tiles_of(bench)]


def test_a_deletion_rewrites_only_its_own_tile():
    bench = pumps()
    order(bench)
    before = set(bench.data_paths)
    bench.write(DeletePlan(10, "root.sg.pump1.v"))
    bench.flush()
    settle(bench)
    assert (1, 8) == (len(before - set(bench.data_paths)), len(tiles_of(bench)))


def test_no_merge_reaches_across_the_version_of_a_tile(bench_over):
    """After the loss of a catalog, the leftover of a job may be older than its tile."""
    bench = bench_over(compact_at_tiers=2)
    bench.device("root.sg.pump1", v=DataType.INT64)
    for time, value in ((1, 10), (1, 20), (2, 30)):
        overwrite(bench, "pump1", time, value)
        bench.flush()
    database = bench.store._state.databases["root.sg"]
    _, middle, _ = database.files
    database.files = database.files.replaced([middle], [replace(middle, is_tile=True)])
    settle(bench)
    assert {"root.sg.pump1.v": [(1, 20), (2, 30)]} == all_points(bench)


def test_a_split_by_bucket_gives_tiles():
    bench = pumps(tile_cells=64)
    order(bench)
    before = all_points(bench)
    bench.store.files.use_splits({"root.sg": tuple(int(each == bucket_of("root.sg.pump0")) for each in range(BUCKETS))})
    settle(bench)
    assert 2 * ["root.sg.pump1", "root.sg.pump0"] == [file.series.first_device for file in tiles_of(bench)]
    assert before == all_points(bench)


def test_tiles_of_another_replica_join_the_partitions_that_they_cross():
    source = pumps()
    order(source)
    own = [replace(file, name=f"own-{file.name}") for file in pumps().store.files.data_files()]
    files = FileSet.of(own, SETTINGS).replaced((), tiles_of(source))
    assert [(0, 15), (16, 31), (32, 35)] == [partition.span for partition in files.partitions()]
    assert len(own) + 8 == len(list(files))


def test_a_plain_manifest_and_the_footers_give_the_same_ranges():
    bench = pumps()
    order(bench)
    files = list(bench.store.files.data_files())
    with bench.store_snapshot() as snapshot:
        assert set(files) == set(Manifest.decode(snapshot.manifest.encode()).files)
    assert files == [describe_file(bench.disk, DIRECTORY, file.directory_path).file for file in files]


# -- proofs


def test_a_file_with_a_wrong_range_is_not_usable():
    bench = pumps()
    file = next(bench.store.files.data_files())
    wrong = replace(file, series=file.series._replace(last_device="root.sg.pump2"))
    with pytest.raises(Miswritten, match="another range of series") as raised:
        check_whole(bench.disk, DIRECTORY, wrong)
    assert raised.value.has_rows


@pytest.mark.parametrize(
    ("module", "name", "fault", "message"),
    [
        (writer, "series_range", lambda *names: SeriesRange("a", "a", "v", "v"), "another range of series"),
        (tile_rows, "_of_measurements", lambda rows, names: rows.slice(1, len(rows)), "48 points instead of 64"),
    ],
)
def test_a_span_that_fails_its_proof_stays_and_is_paused(module, name, fault, message):
    bench = pumps()
    before = all_points(bench)
    with patch.object(module, name, fault), pytest.raises(JobFailed, match=message):
        run(begin_ordering(bench.store))
    assert not unnamed_files(bench)
    order(bench)
    assert [(0, 15)] == times_of_tiles(bench)
    assert bench.store.health.failed_jobs.compaction is not None
    assert before == all_points(bench)
