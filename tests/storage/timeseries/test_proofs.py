"""No flush or compaction takes effect before its files were read back, and found to have the right points."""

from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster.columns.blocks import rows_of
from iotdb_cluster.columns.checksums import checksum_of
from iotdb_cluster.errors import JobFailed
from iotdb_cluster.storage.timeseries.jobs import file_rows, flush
from iotdb_cluster.storage.timeseries.jobs.job import StoreDirectory
from iotdb_cluster.storage.timeseries.jobs.partition_work import Choice
from iotdb_cluster.storage.timeseries.jobs.visible_files import VisibleFiles
from iotdb_cluster.storage.timeseries.memory import visible_points
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion, without_deleted
from iotdb_cluster.storage.timeseries.parquet import writer
from iotdb_cluster.storage.timeseries.parquet.format import Footer
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.periods import sum_of
from iotdb_cluster.types.plans import DeletePlan, DeleteStorageGroupPlan, InsertPlan
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.conftest import Bench, run
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.faulty_jobs import FAULTS, dropped_column, dropped_last_row, wrong_scale
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import block, create, device_rows, read_all, sparse_block, tablet

PUMP = "root.sg.pump"
D = DataType.DOUBLE


def always():
    return True


@pytest.fixture
def pump():
    bench = Bench(MemoryDisk(), StoreSettings(compact_at_tiers=2, scaled_rows=2, statistics_rows=2))
    bench.device(PUMP, flow=D, heat=D)
    return bench


def write(bench, times, offset=0.5):
    values = [time + offset for time in times]
    bench.write(tablet(PUMP, {"flow": (D, values), "heat": (D, values)}, list(times)))


def with_wrong_footer(patch, **changes):
    texts = Footer.texts

    def wrong_texts(footer):
        return texts(replace(footer, **{name: change(footer) for name, change in changes.items()}))

    patch(Footer, "texts", wrong_texts)


def unreadable_footer(patch, is_active):
    with_wrong_footer(patch, digits=lambda footer: ["x"])


def other_device(patch, is_active):
    with_wrong_footer(patch, devices=lambda footer: ["root.sg.fan"])


def column_listed_as_empty(patch, is_active):
    with_wrong_footer(patch, fills=lambda footer: ["nn" for _ in footer.fills])


def too_short_time_range(patch, is_active):
    with_wrong_footer(patch, parts=lambda footer: footer.parts - [0, 0, 0, 0, 1, 0])


def too_short_time_range_in_the_catalog(patch, is_active):
    finish = writer._Writer._finish
    patch(writer._Writer, "_finish", lambda self: replace(file := finish(self), max_time=file.max_time - 1))


def unsorted_rows(patch, is_active):
    write_rows = writer._Writer._write

    def swapped(self, rows):
        order = [0, 2, 1, *range(3, len(rows))]
        columns = {key: column.where(order) for key, column in rows.columns.items()}
        write_rows(self, replace(rows, times=rows.times[order], columns=columns))

    patch(writer._Writer, "_write", swapped)


def too_wide_deletion(patch, is_active):
    def wider(rows, clean, deletions):
        return without_deleted(rows, clean, [replace(each, until=each.until + 1) for each in deletions])

    for module in (flush, file_rows):
        patch(module, "without_deleted", wider)


def deletions_not_marked_as_applied(patch, is_active):
    plan = StoreDirectory.plan
    patch(StoreDirectory, "plan", lambda *given: replace(plan(*given), clean=0))


ALL_FAULTS = [
    *FAULTS,
    unreadable_footer,
    other_device,
    column_listed_as_empty,
    too_short_time_range,
    too_short_time_range_in_the_catalog,
    unsorted_rows,
    too_wide_deletion,
    deletions_not_marked_as_applied,
]


@pytest.mark.parametrize("fault", ALL_FAULTS)
@pytest.mark.parametrize("job", [Bench.flush, Bench.compact])
def test_a_faulty_job_changes_nothing_and_a_sound_one_then_succeeds(pump, monkeypatch, job, fault):
    write(pump, range(100))
    if job is Bench.compact:
        pump.flush()
    pump.write(DeletePlan(12, f"{PUMP}.flow", 10))
    write(pump, range(50, 150), 0.25)
    if job is Bench.compact:
        pump.flush()
    content, files, covered = content_hash(pump.store), pump.files, pump.store.covered

    with monkeypatch.context() as planted:
        fault(planted.setattr, always)
        with pytest.raises(JobFailed):
            job(pump)
    assert (content, files, covered) == (content_hash(pump.store), pump.files, pump.store.covered)
    assert pump.store.health.failed_jobs
    assert pump.store.health.damage is None

    pump.store.health.failed_jobs.advance(0)
    pump.store.health.failed_jobs.advance(60_000)
    job(pump)
    assert not pump.store.health.failed_jobs
    assert content == content_hash(pump.store) == content_hash(pump.opened())
    assert 1 == len(pump.indexes)


def flush_in_order(bench):
    for times in (range(100), range(100, 200)):
        write(bench, times)
        bench.flush()


@pytest.mark.parametrize("fault", [dropped_column, dropped_last_row, wrong_scale, other_device])
def test_the_checksums_of_proved_inputs_expose_a_faulty_merge_without_decoding_them_again(pump, monkeypatch, fault):
    flush_in_order(pump)
    monkeypatch.setattr(VisibleFiles, "checksum", lambda *_: pytest.fail("the inputs were decoded for the proof"))
    with monkeypatch.context() as planted:
        fault(planted.setattr, always)
        with pytest.raises(JobFailed):
            pump.compact()
    pump.store.health.failed_jobs.advance(0)
    pump.store.health.failed_jobs.advance(60_000)
    assert pump.compact()


def test_a_merge_whose_inputs_have_lost_their_checksums_decodes_them(pump):
    flush_in_order(pump)
    first, _ = pump.store.files.data_files()
    pump.store.history.tested.add([first])
    assert pump.compact()


def test_a_merge_that_keeps_deleted_points_fails_although_it_has_all_points_of_its_inputs(pump, monkeypatch):
    flush_in_order(pump)
    pump.write(DeletePlan(12, f"{PUMP}.flow", 10))
    pump.flush()
    monkeypatch.setattr(file_rows, "without_deleted", lambda rows, *_: rows)
    with pytest.raises(JobFailed, match="400 points instead of 397"):
        pump.compact()


def test_one_overwritten_row_at_the_border_of_two_flushes_counts_once(pump):
    for times in (range(100), range(99, 200)):
        write(pump, times, offset=times[0] + 0.5)
        pump.flush()
    assert pump.compact()


def fail_flush(bench, monkeypatch, meanwhile):
    job = bench.store.jobs.begin_flush(EntryId(1, bench.index), b"")
    bench.write(*meanwhile)
    with monkeypatch.context() as planted:
        dropped_last_row(planted.setattr, always)
        with pytest.raises(JobFailed):
            run(job)


def test_what_was_applied_during_a_failed_flush_counts_as_later(pump, monkeypatch):
    write(pump, [-9, -8])
    pump.flush()
    pump.write(DeletePlan(-1, "root.sg"), create(f"{PUMP}.before", D))
    write(pump, [1, 2, 3])
    pump.write(InsertPlan(4, PUMP, ("flow",), ("4.5",)))
    meanwhile = [DeletePlan(1, PUMP, 1), tablet(PUMP, {"flow": (D, [0, 0])}, [3, 5]), create(f"{PUMP}.during", D)]
    fail_flush(pump, monkeypatch, meanwhile)
    assert pump.store.jobs.wants_flush()
    pump.flush()
    assert 0 == pump.store.memory_bytes
    pump.reopen()
    assert [(2, 2.5), (3, 0), (4, 4.5), (5, 0)] == read_all(pump.store, f"{PUMP}.flow")
    assert 4 == len(pump.store.schema.series(PUMP))
    assert [2] == [file.min_time for file in pump.store.files.data_files()]


def test_a_failed_flush_brings_no_dropped_database_back(pump, monkeypatch):
    write(pump, [1, 2])
    fail_flush(pump, monkeypatch, [DeleteStorageGroupPlan("root.sg")])
    assert 0 == pump.store.memory_bytes
    pump.device(PUMP, flow=D)
    pump.flush()
    assert [] == read_all(pump.opened(), f"{PUMP}.flow")


def merge_around_the_middle_file(bench, middle_times):
    for times, offset in (([1, 3], 0.5), (middle_times, 0.25), ([7, 8], 0.5)):
        write(bench, times, offset)
        bench.flush()
    oldest, _, newest = sorted(bench.store.files.data_files(), key=lambda file: file.version)
    run(bench.store.jobs._begin_chosen(Choice("root.sg", (oldest, newest), 2), lambda size: False))


def test_a_merge_may_not_overtake_a_file_that_has_replaced_one_of_its_points(pump):
    with pytest.raises(JobFailed, match="would change which points of"):
        merge_around_the_middle_file(pump, [2, 3])
    assert 3.25 == pump.store.reads.value_at(f"{PUMP}.flow", 3)


def test_a_merge_may_overtake_a_file_with_other_times(pump):
    merge_around_the_middle_file(pump, [2, 4])
    assert 2 == len(pump.indexes)


@pytest.mark.parametrize("has_neighbour", [False, True])
def test_a_device_that_several_deletions_empty_is_no_failure_and_ends_no_merge(pump, has_neighbour):
    """Doris once failed its check for a merge without a result. InfluxDB once dropped all later series."""
    valve = [(1, 7.0)] if has_neighbour else []
    pump.write(create("root.sg.valve.flow", D))
    pump.write(*[tablet("root.sg.valve", {"flow": (D, [value])}, [time]) for time, value in valve])
    write(pump, [1, 2])
    pump.flush()
    pump.write(DeletePlan(1, PUMP, 1), DeletePlan(2, PUMP, 2))
    pump.flush()
    assert pump.compact()
    assert valve == read_all(pump.opened(), "root.sg.valve.flow")
    assert len(valve) == sum(file.rows for file in pump.store.files.data_files())


def test_overwrites_and_deletions_during_a_merge_neither_fail_it_nor_get_lost(pump):
    """MatrixOne and InfluxDB have had reports of wrong values after such changes."""
    for times in ([1, 2], [2, 3]):
        write(pump, times)
        pump.flush()
    merge = pump.store.jobs.begin_compaction()
    pump.write(DeletePlan(2, PUMP))
    write(pump, [2], 0.25)
    run(merge)
    pump.flush()
    assert [(2, 2.25), (3, 3.5)] == read_all(pump.opened(), f"{PUMP}.flow")


def checksums_of(store, method):
    present = store.history.present("root.sg")
    checksums = store.history.checksums_of("root.sg", present.widened)
    return list(map(getattr(checksums, method), present.periods_from(LEAST_TIME)))


def test_the_checksum_of_a_proof_serves_the_replicas_if_the_files_are_a_whole_period(pump):
    write(pump, range(10))
    pump.flush()
    assert checksums_of(pump.opened(), "computed") == checksums_of(pump.store, "known")
    write(pump, range(5, 15), 0.25)
    pump.flush()
    assert [None] == checksums_of(pump.store, "known")
    expected = checksums_of(pump.opened(), "computed")
    assert pump.compact()
    assert expected == checksums_of(pump.store, "known")


@pytest.mark.parametrize("seed", range(20))
def test_the_checksum_of_blocks_is_that_of_their_last_undeleted_values(seed, monkeypatch):
    monkeypatch.setattr(visible_points, "_DELETION_BATCH_ROWS", 3)
    monkeypatch.setattr(visible_points, "_BATCH_CELLS", 20)
    monkeypatch.setattr(visible_points, "_SPARSE_BATCH_POINTS", 20)
    monkeypatch.setattr(visible_points, "_COMPARED_POINTS", 10)
    random = Random(seed)
    keys = [("a", D), ("b", DataType.INT64), ("c", DataType.INT32)]
    blocks, deletions, points = [], [], {}
    for _ in range(12):
        if random.random() < 0.25:
            path = random.choice(["root.sg", "root.sg.x", "root.sg.y.a", "root.sg.x.c"])
            time = random.randrange(4)
            deletions.append(Deletion(len(deletions) + 1, path, time, time))
            for device, key, at in list(points):
                if at == time and f"{device}.{key[0]}".startswith(path):
                    del points[device, key, at]
        rows = []
        for _ in range(random.randint(1, 5)):
            device, time = random.choice(["root.sg.x", "root.sg.y"]), random.randrange(4)
            cells = {key: random.randrange(99) for key in random.choice([keys[:2], keys[:2], keys, keys[2:]])}
            rows.append((device, time, cells))
            points |= {(device, key, time): value for key, value in cells.items()}
        blocks.append((rows_of(random.choice([block, sparse_block])("root.sg", rows).block), len(deletions)))
    one_by_one = [device_rows([(device, time, {key: value})]) for (device, key, time), value in points.items()]
    assert sum_of(map(checksum_of, one_by_one)) == visible_points.checksum_of_blocks(blocks, deletions)


def test_a_deletion_spares_a_device_that_lies_between_those_that_it_affects():
    devices = ("root.sg.a.motor", "root.sg.b.pump", "root.sg.c.motor")
    rows = [(device, time, {("v", D): 1.5}) for device in devices for time in (1, 2)]
    left = device_rows([row for row in rows if row[0] == "root.sg.b.pump" or row[1] == 2])
    deletions = [Deletion(1, "root.sg.*.motor.v", 1)]
    assert checksum_of(left) == visible_points.checksum_of_blocks([(device_rows(rows), 0)], deletions)


@pytest.mark.parametrize(("times", "is_compared"), [([1, 2], False), ([1, 2, 1], True)])
def test_blocks_with_different_columns_are_compared_only_if_one_of_them_repeats_a_time(times, is_compared, monkeypatch):
    blocks = [[("root.sg.x", time, {(name, D): at}) for at, time in enumerate(times)] for name in "ab"]
    last = {(time, key): value for rows in blocks for _, time, cells in rows for key, value in cells.items()}
    expected = sum_of(checksum_of(device_rows([("root.sg.x", time, {key: last[time, key]})])) for time, key in last)
    if not is_compared:
        monkeypatch.delattr(visible_points._Blocks, "_replaced_among")
    assert expected == visible_points.checksum_of_blocks([(device_rows(rows), 0) for rows in blocks], [])
