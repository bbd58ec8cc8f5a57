"""A series is created again with another type. Only the schema tells a merge which of its columns counts."""

from dataclasses import replace

import pytest

from iotdb_cluster.apps.backup.rescue.footers import with_series_of_files
from iotdb_cluster.errors import JobFailed
from iotdb_cluster.storage.timeseries.parquet.failed_jobs import FIRST_PAUSE_MS, FORGOTTEN_AFTER_MS
from iotdb_cluster.storage.timeseries.parquet.manifest import save_manifest
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.conftest import DIRECTORY, Bench
from tests.storage.timeseries.manifests import load_manifest
from tests.storage.timeseries.replicas import Source, copy
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import create, read_all, tablet

PUMP = "root.sg.pump"
RUNNING = f"{PUMP}.running"
OTHERS = {f"s{number}": DataType.DOUBLE for number in range(9)}
VALUES = {DataType.BOOLEAN: True, DataType.INT32: 3, DataType.INT64: 4, DataType.DOUBLE: 0.5, DataType.TEXT: b"on"}


def write_hour(bench, hour, data_type):
    """The other series begin before `running`, and end after it."""
    others = {name: (DataType.DOUBLE, [1.0, 2.0]) for name in OTHERS}
    bench.write(tablet(PUMP, others, [10 * hour, 10 * hour + 9]))
    bench.write(tablet(PUMP, {"running": (data_type, [VALUES[data_type]] * 2)}, [10 * hour + 4, 10 * hour + 5]))
    bench.flush()


def points_of(hours, data_type=DataType.BOOLEAN):
    return [(10 * hour + minute, VALUES[data_type]) for hour in hours for minute in (4, 5)]


def first_hour(data_type):
    bench = Bench(MemoryDisk(), StoreSettings(compact_at_tiers=2))
    bench.device(PUMP, running=data_type, **OTHERS)
    write_hour(bench, 0, data_type)
    return bench


def retyped(old=DataType.INT64, new=DataType.BOOLEAN):
    bench = first_hour(old)
    bench.write(DeleteTimeseriesPlan(RUNNING), create(RUNNING, new))
    write_hour(bench, 1, new)
    return bench


def with_deletion_of(first, last):
    """A store in which the deletion of the old series covers only these times."""
    bench = retyped()
    manifest = load_manifest(bench.disk, DIRECTORY)
    (deletion,) = manifest.deletions
    save_manifest(bench.disk, DIRECTORY, replace(manifest, deletions=(replace(deletion, since=first, until=last),)))
    bench.reopen()
    return bench


def attempt(bench):
    """True if a job has run, whether it has failed or not."""
    try:
        return bench.compact()
    except JobFailed:
        return True


def compact_all(bench):
    for _ in range(10):
        if not attempt(bench):
            return
    pytest.fail("compaction does not end")


@pytest.mark.parametrize(
    ("old", "new"),
    [(DataType.INT64, DataType.BOOLEAN), (DataType.TEXT, DataType.DOUBLE), (DataType.DOUBLE, DataType.INT32)],
)
def test_a_merge_after_a_copy_keeps_the_new_series(old, new):
    leader, follower = retyped(old, new), first_hour(old)
    copy(Source(leader.store, leader.disk), follower.store, follower.disk)
    compact_all(follower)
    follower.reopen()
    (index,) = follower.indexes
    assert [("running", new)] == [key for key in index.keys if key[0] == "running"]
    assert points_of([1], new) == read_all(follower.store, RUNNING)


def test_a_deletion_of_just_the_old_points_is_enough():
    bench = with_deletion_of(4, 5)
    compact_all(bench)
    assert 1 == len(bench.indexes)
    assert points_of([1]) == read_all(bench.store, RUNNING)


def test_a_merge_follows_the_schema_of_its_catalog_and_not_that_in_memory():
    bench = retyped()
    bench.write(DeleteTimeseriesPlan(RUNNING), create(RUNNING, DataType.TEXT))
    compact_all(bench)
    bench.reopen()
    assert 1 == len(bench.indexes)
    assert points_of([1]) == read_all(bench.store, RUNNING)


@pytest.mark.parametrize(
    ("deleted", "reason"),
    [((4, 4), f"INT64 points of {RUNNING} that were never deleted"), ((-2, -1), "both as BOOLEAN and as INT64")],
)
def test_a_merge_fails_rather_than_drop_a_point_that_no_deletion_hides(deleted, reason):
    bench = with_deletion_of(*deleted)
    files = bench.files
    compact_all(bench)
    assert files == bench.files
    assert [True, True] == [reason in job.reason for job in bench.store.health.failed_jobs.by_input.values()]


def test_a_failed_merge_is_repeated_after_growing_pauses():
    bench = with_deletion_of(4, 4)
    compact_all(bench)
    repeated_at_ms = []
    for now_ms in range(0, 10 * FIRST_PAUSE_MS, FIRST_PAUSE_MS // 2):
        bench.store.health.failed_jobs.advance(now_ms)
        if attempt(bench):
            repeated_at_ms.append(now_ms)
            bench.store.health.failed_jobs.advance(now_ms)
    assert [FIRST_PAUSE_MS, 3 * FIRST_PAUSE_MS, 7 * FIRST_PAUSE_MS] == repeated_at_ms


def test_newer_files_are_merged_during_the_pause_and_a_success_ends_the_failure():
    bench = with_deletion_of(4, 4)
    compact_all(bench)
    bench.write(DeletePlan(9, RUNNING))
    write_hour(bench, 2, DataType.BOOLEAN)
    write_hour(bench, 3, DataType.BOOLEAN)
    compact_all(bench)
    assert 3 == len(bench.indexes)
    bench.store.health.failed_jobs.advance(0)
    assert bench.store.health.failed_jobs.advance(FIRST_PAUSE_MS)
    compact_all(bench)
    assert not bench.store.health.failed_jobs
    assert points_of([1, 2, 3]) == read_all(bench.store, RUNNING)


def test_a_failure_is_forgotten_if_nothing_repeats_the_job():
    bench = with_deletion_of(4, 4)
    compact_all(bench)
    for now_ms in (0, FIRST_PAUSE_MS, FIRST_PAUSE_MS + FORGOTTEN_AFTER_MS):
        assert bench.store.health.failed_jobs
        bench.store.health.failed_jobs.advance(now_ms)
    assert not bench.store.health.failed_jobs


def test_a_damaged_schema_file_only_puts_the_merge_off():
    bench = retyped()
    (schema,) = set(bench.disk.files) - bench.files
    bench.disk.write_durably(schema, b"damaged")
    compact_all(bench)
    assert 2 == len(list(bench.store.files.data_files()))
    bench.flush()
    bench.store.health.failed_jobs.advance(0)
    bench.store.health.failed_jobs.advance(FIRST_PAUSE_MS)
    compact_all(bench)
    assert 1 == len(bench.indexes)


@pytest.mark.parametrize("deleted", [(0, 9), (4, 5)])
def test_the_rescue_takes_no_type_from_deleted_points(deleted):
    """After a copy, the file with the old type may have the greater version."""
    bench = with_deletion_of(*deleted)
    manifest = load_manifest(bench.disk, DIRECTORY)
    (database,) = manifest.databases
    manifest = replace(manifest, databases=(replace(database, files=database.files[::-1]),))
    tree = SchemaTree()
    assert manifest.deletions == with_series_of_files(bench.disk, DIRECTORY, manifest, tree).deletions
    assert DataType.BOOLEAN is tree.measurement(PUMP, "running").data_type
