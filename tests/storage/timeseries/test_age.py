"""A start, a flush and the choice of a compaction touch the same, however long the history is."""

from dataclasses import replace
from math import inf

import pytest

from iotdb_cluster.storage.timeseries import store_space
from iotdb_cluster.storage.timeseries.jobs import choice, flush
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob
from iotdb_cluster.storage.timeseries.jobs.reclaim import Reclaim, Reclaimer
from iotdb_cluster.storage.timeseries.parquet.file_facts import DeletedRows
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.partitions import PartitionState
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, ExpirePlan
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import ROWS, SETTINGS, aged, aged_in_format_8, settle, times_of, write_rows
from tests.storage.timeseries.timeseries_model import create, tablet

YOUNG, OLD = 8, 48


@pytest.fixture
def examined(monkeypatch):
    """The partitions at which the choice has looked."""
    partitions = []

    class Work(choice.PartitionWork):
        def __init__(self, files, partition, *more):
            partitions.append(partition.span)
            super().__init__(files, partition, *more)

    monkeypatch.setattr(choice, "PartitionWork", Work)
    return partitions


def running(partitions, **settings):
    """A store whose latest flush has written one row after the history."""
    bench = aged(partitions, **settings)
    write_rows(bench, "a", [partitions * ROWS])
    bench.flush()
    settle(bench)
    bench.flush()
    bench.reopen()
    bench.disk.forget_counts()
    return bench


def files_of(bench):
    return bench.store._state.databases["root.sg"].files


@pytest.mark.parametrize("partitions", [YOUNG, OLD])
def test_a_start_opens_only_the_latest_data_files(partitions):
    bench = aged(partitions)
    assert bench.data_paths[-2:] == sorted(bench.disk.opened_data_files)
    assert list(range(partitions * ROWS)) == times_of(bench, "a.v")


@pytest.mark.parametrize("partitions", [YOUNG, OLD])
def test_a_flush_and_its_choice_touch_only_the_latest_partition(partitions, examined):
    bench = running(partitions)
    examined.clear()
    write_rows(bench, "a", [partitions * ROWS + 1])
    bench.flush()
    assert [] == settle(bench)
    assert (set(), []) == (bench.disk.opened_older_files, bench.disk.written_pages)
    assert {(partitions * ROWS, partitions * ROWS + ROWS - 1)} == set(examined)


def test_the_root_grows_by_a_few_bytes_for_each_page():
    young, old = running(YOUNG), running(OLD)
    sizes = [bench.disk.size("data/7/manifest") for bench in (young, old)]
    assert sizes[1] - sizes[0] < 50 * (len(files_of(old).pages) - len(files_of(young).pages))


@pytest.mark.parametrize("partitions", [YOUNG, OLD])
def test_a_late_point_touches_its_own_partition_and_page(partitions):
    bench = running(partitions, compacted_max_cells=4 * ROWS)
    (own,) = [f"data/7/{file.directory_path}" for file in files_of(bench).between(ROWS, ROWS)]
    write_rows(bench, "a", [ROWS + 1])
    bench.flush()
    assert 1 == len(bench.disk.written_pages)
    settle(bench)
    older = {path for path in bench.disk.opened_data_files if path <= own}
    assert ({own}, 1) == (older, len(files_of(bench).between(ROWS, ROWS)))


@pytest.mark.parametrize("partitions", [YOUNG, OLD])
def test_expiry_drops_a_partition_without_reading_a_file(partitions):
    bench = running(partitions)
    bench.write(ExpirePlan("root.sg", ROWS - 1))
    bench.flush()
    settle(bench)
    assert (set(), 1) == (bench.disk.opened_data_files, len(bench.disk.written_pages))
    assert partitions == len(bench.data_paths)


def test_the_expiry_of_one_device_looks_only_at_the_times_that_are_new_to_it():
    bench = running(OLD)
    for until in (30 * ROWS - 1, 31 * ROWS - 1):
        bench.reopen()
        bench.disk.forget_counts()
        bench.write(ExpirePlan("root.sg", LEAST_TIME, (("root.sg.a", until),)))
        bench.flush()
        settle(bench)
    assert 1 == len(bench.disk.opened_older_files)
    assert list(range(31 * ROWS, OLD * ROWS + 1)) == times_of(bench, "a.v")
    assert [("root.sg.b",)] * 31 == [index.devices for index in bench.indexes if index.extent_of(0)[2] < 31 * ROWS]


def test_a_flush_leaves_the_deleted_rows_of_old_files_to_surveys(monkeypatch):
    monkeypatch.setattr(flush, "_COUNTED_FILES_MAX", 0)
    bench = running(YOUNG)
    bench.write(DeleteTimeseriesPlan("root.sg.a.v"))
    bench.flush()
    assert set() == bench.disk.opened_data_files
    bench.reopen()
    settle(bench)
    assert [("root.sg.b",)] * YOUNG == [index.devices for index in bench.indexes]
    assert () == bench.store.files.manifest.deletions


def test_a_low_disk_gets_the_room_of_rows_that_no_flush_has_counted():
    bench = running(YOUNG)
    bench.write(DeletePlan(YOUNG * ROWS, "root.sg.a"))
    bench.flush()
    while job := bench.store.jobs.begin_reclaim(Reclaim(1 / 64, 1 << 20), lambda: 1 << 20):
        job.run()
        job.finish()
    assert [("root.sg.b",)] * YOUNG == [index.devices for index in bench.indexes]


def test_a_sweep_rewrites_only_a_share_of_the_history_for_a_deleted_series(bench_over):
    names = [f"m{number}" for number in range(70)]
    bench = bench_over(partition_cells=70, partitions_per_day=86_400_000, least_sweep_bytes=1)
    bench.device("root.sg.d")
    bench.write(*[create(f"root.sg.d.{name}", DataType.INT64) for name in names])
    for time in range(4):
        bench.write(tablet("root.sg.d", dict.fromkeys(names, (DataType.INT64, [time])), [time]))
        bench.flush()
    bench.write(DeleteTimeseriesPlan("root.sg.d.m0"))
    bench.flush()
    rewrites = []
    for _ in range(6):
        rewrites.append(sum(isinstance(job, CompactionJob) for job in settle(bench)))
        bench.store.jobs.begin_sweep()
    assert [0, 1, 1, 1, 1, 0] == rewrites
    assert () == bench.store.files.manifest.deletions


def test_history_of_format_8_gains_its_facts_in_the_background_and_keeps_its_files():
    bench = aged_in_format_8(OLD)
    paths = bench.data_paths
    assert (2, []) == (len(bench.disk.opened_data_files), [path for path in bench.disk.files if "/files-" in path])
    write_rows(bench, "a", [OLD * ROWS])
    bench.flush()
    settle(bench)
    bench.flush()
    bench.reopen()
    assert paths == bench.data_paths[:-1]
    assert [PartitionState.TIDY] * OLD == [partition.state for partition in files_of(bench).partitions()][:-1]
    assert list(range(OLD * ROWS + 1)) == times_of(bench, "a.v")


def test_one_choice_looks_at_a_bounded_number_of_partitions(monkeypatch, examined):
    monkeypatch.setattr(choice, "_FILES_PER_STEP", 4)
    bench = aged(OLD)
    write_rows(bench, "a", [OLD * ROWS])
    bench.flush()
    counts = []
    while examined.clear() or (job := bench.store.jobs.begin_compaction(may_fold=True)):
        counts.append(len(examined))
        job.run()
        job.finish()
    assert 8 == max(counts)
    assert OLD == sum(partition.state is PartitionState.TIDY for partition in files_of(bench).partitions())


def calls_at_two_ages(monkeypatch, owner, name, prepare):
    """How often a function is called by the action that `prepare` returns, in a young store and in an old one."""
    calls = []
    original = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *some: calls.append(some) or original(*some))
    counts = []
    for partitions in (YOUNG, OLD):
        action = prepare(partitions)
        calls.clear()
        action()
        counts.append(len(calls))
    return counts


def test_the_end_of_a_flush_searches_no_file_that_has_only_got_new_facts(monkeypatch):
    def prepare(partitions):
        bench = aged(partitions)
        bench.write(DeleteTimeseriesPlan("root.sg.a.v"))
        job = bench.store.jobs.begin_flush(EntryId(1, bench.index), b"")
        job.run()
        return job.finish

    assert [0, 0] == calls_at_two_ages(monkeypatch, FileSet, "__contains__", prepare)


def test_the_choice_does_not_count_all_borders_that_a_file_crosses(monkeypatch):
    def prepare(partitions):
        files = files_of(aged(partitions))
        long = replace(next(iter(files)), name="long", version=0, max_time=files.max_time)
        half_deleted = replace(long.facts, deleted=DeletedRows(rows=long.rows / 2))
        files = files.replaced((), [replace(long, facts=half_deleted)])
        work = choice.PartitionWork(files, files.partition_at(ROWS), -inf, files.settings, None)
        return lambda: next(work.rewrites(inf))

    young, old = calls_at_two_ages(monkeypatch, FileSet, "span_at", prepare)
    assert young == old


def with_a_deleted_device(partitions):
    """The indexes are in the cache, so the flush counts the deleted rows of all files."""
    bench = aged(partitions, start_files=partitions)
    bench.write(DeleteTimeseriesPlan("root.sg.a.v"))
    bench.flush()
    return bench


def finds_no_reclaim(bench, most_bytes):
    def choose():
        assert bench.store.jobs.begin_reclaim(Reclaim(1 / 64, most_bytes), lambda: most_bytes) is None

    return choose


def test_a_low_disk_looks_at_no_file_while_none_fits(monkeypatch):
    def prepare(partitions):
        return finds_no_reclaim(with_a_deleted_device(partitions), 1)

    assert [0, 0] == calls_at_two_ages(monkeypatch, Reclaimer, "_wait_of", prepare)


def test_a_low_disk_looks_at_no_file_while_a_reader_holds_all(monkeypatch):
    def prepare(partitions):
        bench = with_a_deleted_device(partitions)
        bench.store.snapshots.take()
        return finds_no_reclaim(bench, 1 << 20)

    assert [0, 0] == calls_at_two_ages(monkeypatch, FileSet, "__contains__", prepare)


def test_a_low_disk_looks_for_uncounted_rows_only_at_the_times_of_deletions(monkeypatch):
    def prepare(partitions):
        bench = aged_in_format_8(partitions, start_files=0)
        bench.write(ExpirePlan("root.sg", 0))
        bench.flush()
        return lambda: bench.store.jobs.begin_reclaim(Reclaim(1 / 64, 1 << 20), lambda: 1 << 20)

    young, old = calls_at_two_ages(monkeypatch, store_space, "hiding_in", prepare)
    assert old <= young + SETTINGS.page_files
