"""The files with doubled columns that release 0.8.0 has written give all their points, in a store and in a backup."""

import tarfile

import pytest

from iotdb_cluster.server.query.functions.windows import Windows
from iotdb_cluster.storage.timeseries.jobs.check import damage_in
from iotdb_cluster.storage.timeseries.jobs.found_files import describe_file
from iotdb_cluster.storage.timeseries.parquet.format import FileForm
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import DeletePlan, WidenPlan, WidenStep
from iotdb_cluster.types.schema import DataType
from tests.apps.backup.conftest import Server, command
from tests.nodes.rig import one_node
from tests.storage.timeseries.aggregates import PLAIN, aggregated
from tests.storage.timeseries.conftest import run
from tests.storage.timeseries.content_hash import indexed_files
from tests.storage.timeseries.replicas import Source, copy
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import read_all
from tests.upgrade.make_fixtures import FIXTURES
from tests.upgrade.opened import files_of
from tests.upgrade.retyped_plant import BROKEN_TURNS, DEVICES, START, TURN_MS
from tests.upgrade.stores import directory_of, opened

HOUR = 3_600_000
POINTS = {
    f"{device.path}.{name}": points for device in DEVICES for name, points in device.expected(BROKEN_TURNS).items()
}
RETYPED = [f"{device.path}.{name}" for device in DEVICES for name in device.retyped]


def disk_of(name="broken-merged-once"):
    disk = MemoryDisk()
    for path, data in files_of(name).items():
        disk.write_durably(path.removeprefix("n1/"), data)
    return disk


def points_in(store):
    return {series.path: read_all(store, series.path) for series in store.schema.series("root")}


def apply(store, *plans):
    for plan in plans:
        store.apply(EntryId(store.applied.term, store.applied.index + 1), plan)


def test_the_fixture_has_a_broken_file_of_each_form():
    indexes = [index for _, index in indexed_files(opened(disk_of()))]
    assert all(index.doubled for index in indexes)
    assert set(FileForm) == {index.form for index in indexes}
    assert any(index.hours for index in indexes)


@pytest.mark.parametrize("name", ["broken-merged-once", "broken-merged-twice"])
def test_a_store_opens_with_every_point(name):
    disk = disk_of(name)
    assert [] == list(damage_in(disk, directory_of(disk)))
    assert POINTS == points_in(opened(disk))


@pytest.mark.parametrize("is_widened", [False, True])
@pytest.mark.parametrize("by_points", [False, True])
def test_aggregates_take_the_statistics_of_the_right_column(by_points, is_widened):
    store = opened(disk_of())
    if is_widened:
        apply(store, WidenPlan("root.opposite.east.level", DataType.DOUBLE, WidenStep.FINISH, ""))
    paths = [*RETYPED, *[f"{device.path}.s079" for device in DEVICES]]
    types = {path: store.schema.series(path)[0].data_type for path in paths if not path.endswith("running")}
    expected = {(path, function): [plain(POINTS[path])] for path in types for function, plain in PLAIN.items()}
    assert expected == aggregated(store, types, PLAIN, by_points=by_points)

    hours = range(START, START + BROKEN_TURNS * TURN_MS, HOUR)
    windows = Windows(START, hours.stop - 1, HOUR, HOUR)
    for function, plain in PLAIN.items():
        found = aggregated(store, types, [function], windows=windows, by_points=by_points)
        for path in types:
            by_hour = [[point for point in POINTS[path] if hour <= point[0] < hour + HOUR] for hour in hours]
            assert [plain(points) for points in by_hour if points] == found[path, function]


@pytest.mark.parametrize("path", RETYPED)
def test_a_deletion_in_a_doubled_column_outlasts_a_flush(path):
    store = opened(disk_of())
    apply(store, DeletePlan(POINTS[path][0][0], path))
    run(store.jobs.begin_flush(store.applied, store.context))
    assert POINTS[path][1:] == read_all(store, path)


def test_a_compaction_writes_ordinary_files():
    disk = disk_of()
    store = opened(disk)
    first, last = START + TURN_MS, START + 3 * TURN_MS
    apply(store, DeletePlan(last, "root", first))
    run(store.jobs.begin_flush(store.applied, store.context))
    while (job := store.jobs.begin_compaction()) is not None:
        run(job)
    store = opened(disk)
    assert not any(index.doubled for _, index in indexed_files(store))
    left = {path: [point for point in points if not first <= point[0] <= last] for path, points in POINTS.items()}
    assert left == points_in(store)


def test_another_replica_copies_them():
    disk, empty = disk_of(), MemoryDisk()
    copy(Source(opened(disk), disk), opened(empty, "data/7"), empty)
    assert POINTS == points_in(opened(empty))


def test_they_describe_themselves_without_a_catalog():
    disk = disk_of()
    files = list(opened(disk).files.data_files())
    found = [describe_file(disk, directory_of(disk), file.directory_path).file for file in files]
    assert [file.digest for file in files] == [file.digest for file in found]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["broken-backup", "broken-merged-twice"])
def test_a_backup_and_a_rescue_restore_every_point(name, tmp_path):
    with tarfile.open(FIXTURES / f"{name}.tar.xz") as archive:
        archive.extractall(tmp_path)
    if name != "broken-backup":
        assert 0 == command("backup", tmp_path / "backup", "--from-dir", tmp_path / "n1").status
    assert 0 == command("backup", tmp_path / "backup", "--verify").status
    with one_node(tmp_path / "new") as node:
        server = Server(node.client_address)
        server.run("restore", tmp_path / "backup")
        for device in DEVICES:
            expected = device.expected(BROKEN_TURNS)
            rows = server.sql(f"SELECT {', '.join(expected)} FROM {device.path}")
            for at, points in enumerate(expected.values(), 1):
                assert points == [(row[0], row[at]) for row in rows if row[at] is not None]
