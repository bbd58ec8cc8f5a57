"""A repair without a catalog keeps the data files of the directory, wherever they have the points of the source."""

import contextlib
from dataclasses import replace

import numpy as np
import pytest

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.jobs.check import damage_in
from iotdb_cluster.storage.timeseries.jobs.found_files import describe_file
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.format import FileForm
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, FileReader, load_index
from iotdb_cluster.storage.timeseries.parquet.usable import check_whole
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.conftest import DIRECTORY, Bench
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.replicas import Source, copy
from tests.storage.timeseries.test_copies import DAYS, DEVICES, SCHEMA, Absence, day, files_of, rewrite_all
from tests.storage.timeseries.timeseries_disk import Crash, MemoryDisk
from tests.storage.timeseries.timeseries_model import block, create

MANIFEST = f"{DIRECTORY}/manifest"


class LostCatalog(Absence):
    def write(self, *plans):
        for bench in (self.leader, self.follower):
            bench.write(*plans)
            bench.flush()

    def lose_catalog(self):
        self.follower.disk.write_durably(MANIFEST, b"damaged")

    def install(self, disk, at_least=0):
        damaged = GroupStore.open_damaged(disk, DIRECTORY, self.follower.settings, lambda action: action(), at_least)
        copy(Source(self.leader.store, self.leader.disk), damaged, disk)

    def repair(self, at_least=0):
        """Return the days that were fetched. All checksums of the new catalog must be right."""
        follower = self.follower
        before = set(follower.disk.files)
        self.install(follower.disk, at_least)
        follower.reopen()
        assert content_hash(self.leader.store) == content_hash(follower.store)
        assert [] == list(damage_in(follower.disk, DIRECTORY))
        fetched = [file for file in files_of(follower) if f"{DIRECTORY}/{file.directory_path}" not in before]
        return sorted({file.min_time // 100 for file in fetched})


@pytest.mark.parametrize("loss", ["damaged", "missing", "outdated"])
def test_only_the_missed_days_are_fetched(loss):
    replicas = LostCatalog()
    disk = replicas.follower.disk
    earlier = disk.read(MANIFEST)
    replicas.write(day(DAYS))
    replicas.miss(day(DAYS + 1))
    digests = {file.digest for file in files_of(replicas.follower)}
    if loss == "missing":
        disk.remove(MANIFEST)
    else:
        disk.write_durably(MANIFEST, earlier if loss == "outdated" else b"damaged")
    assert [DAYS + 1] == replicas.repair(at_least=replicas.follower.index)
    assert digests < {file.digest for file in files_of(replicas.follower)}


def test_the_files_of_a_database_with_an_incarnation_are_kept():
    replicas = LostCatalog()
    for bench in (replicas.leader, replicas.follower):
        bench.disk = MemoryDisk()
        bench.reopen()
        bench.store.apply(EntryId(1, bench.index), SCHEMA[0], incarnation=5)
    replicas.write(*SCHEMA[1:], day(0))
    replicas.lose_catalog()
    assert [] == replicas.repair()


def test_overwritten_values_do_not_return():
    replicas = LostCatalog()
    replicas.write(day(2, value=2))
    replicas.lose_catalog()
    assert [] == replicas.repair()


@pytest.mark.parametrize("is_remembered", [True, False])
def test_points_whose_deletion_is_lost_do_not_return(is_remembered):
    replicas = LostCatalog()
    replicas.write(DeletePlan(105, DEVICES[1]))
    rewrite_all(replicas.leader)
    if not is_remembered:
        catalog = replicas.leader.store.files.catalog
        replicas.leader.store.files.catalog = replace(catalog, root=replace(catalog.root, recent_deletions=()))
    replicas.lose_catalog()
    assert is_remembered == ([] == replicas.repair())


def test_a_series_that_was_created_again_gets_no_points_of_its_earlier_type():
    replicas = LostCatalog()
    again = block("root.sg", [(DEVICES[0], 5, {("s", DataType.DOUBLE): 1.5})])
    replicas.write(DeleteTimeseriesPlan(f"{DEVICES[0]}.s"), create(f"{DEVICES[0]}.s", DataType.DOUBLE), again)
    replicas.lose_catalog()
    assert [0, 1] == replicas.repair()


def test_the_sources_of_a_merge_may_lie_beside_its_result():
    replicas = LostCatalog()
    follower = replicas.follower
    replicas.write(day(2, value=2))
    sources = {path: follower.disk.read(path) for path in follower.data_paths}
    rewrite_all(follower)
    assert sources.keys() - set(follower.data_paths)
    for path, content in sources.items():
        follower.disk.write_durably(path, content)
    replicas.lose_catalog()
    assert [] == replicas.repair()


@pytest.mark.parametrize("has_ended", [True, False])
def test_the_files_of_a_move_are_kept_only_after_its_end(has_ended):
    replicas = LostCatalog()
    disk, moved = replicas.follower.disk, f"{DIRECTORY}/root.sg/move-3-00.parquet"
    disk.rename(replicas.follower.data_paths[0], moved)
    if not has_ended:
        disk.write_durably(f"{DIRECTORY}/moves/3", b"")
    replicas.lose_catalog()
    assert ([] if has_ended else [0, 1]) == replicas.repair()
    assert disk.exists(moved)


def test_no_file_is_changed_or_removed_until_the_install_is_durable():
    replicas = LostCatalog()
    replicas.miss(day(0, value=2))
    replicas.lose_catalog()
    start = replicas.follower.disk
    start.write_durably(f"{DIRECTORY}/root.sg/0000000090.parquet", b"damaged")
    for number in range(91, 96):
        start.write_durably(f"{DIRECTORY}/schema-{number}", b"of an unfinished flush")
    before = {path: start.read(path) for path in start.files}
    for steps in range(0, 1_000, 2):
        disk = start.after_crash()
        disk.crash_in = steps
        with contextlib.suppress(Crash):
            replicas.install(disk)
        disk = disk.after_crash()
        is_installed = before[MANIFEST] != disk.read(MANIFEST)
        assert [] == [path for path in before if path != MANIFEST and before[path] != disk.read(path)]
        if is_installed:
            break
    assert content_hash(replicas.leader.store) == content_hash(Bench(disk, StoreSettings()).store)


def test_a_file_with_the_right_points_and_a_wrong_footer_is_fetched():
    """A query that begins at time 9 would skip the first device."""
    replicas = LostCatalog()
    disk, path = replicas.follower.disk, replicas.follower.data_paths[0]
    disk.write_durably(path, changed(disk.read(path), b"[0, 0, 20, 0, 109, 0]", b"[0, 0, 20, 0,   8, 0]"))
    replicas.lose_catalog()
    assert [0, 1] == replicas.repair()


# -- footers


def changed(content, old, new):
    assert 1 == content.count(old)
    return content.replace(old, new)


def check(bench):
    (path,) = bench.data_paths
    found = describe_file(bench.disk, DIRECTORY, path.removeprefix(f"{DIRECTORY}/"))
    check_whole(bench.disk, DIRECTORY, found.file)
    return found.file


def with_statistics():
    """One file with decimals, gaps, statistics and hours."""
    settings = StoreSettings(statistics_rows=4, scaled_rows=4, hour_points=2, hours_per_day=8_640_000)
    bench = Bench(MemoryDisk(), settings)
    bench.device("root.sg.d", a=DataType.DOUBLE, b=DataType.INT32)
    rows = [{("a", DataType.DOUBLE): time / 10, ("b", DataType.INT32): time} for time in range(30)]
    del rows[7]["b", DataType.INT32]
    bench.write(block("root.sg", [("root.sg.d", time, cells) for time, cells in enumerate(rows)]))
    bench.flush()
    assert bench.indexes[0].hours is not None
    return bench


def test_an_intact_file_is_described_as_in_its_catalog():
    bench = with_statistics()
    (file,) = files_of(bench)
    assert file == check(bench)


def test_an_intact_sparse_file_passes():
    bench = Bench(MemoryDisk(), StoreSettings())
    bench.device("root.sg.d", **{f"s{number}": DataType.INT32 for number in range(100)})
    bench.write(block("root.sg", [("root.sg.d", at, {(f"s{at % 100}", DataType.INT32): at}) for at in range(2_000)]))
    bench.flush()
    assert FileForm.SPARSE is bench.indexes[0].form
    check(bench)


@pytest.mark.slow
def test_no_flipped_bit_in_the_index_or_the_statistics_passes_with_another_meaning():
    bench = with_statistics()
    (path,) = bench.data_paths
    content = bench.disk.read(path)
    meaning = meaning_of(bench)
    for offset in range(content.index(b"iotdb_cluster."), len(content)):
        bench.disk.write_durably(path, content[:offset] + bytes([content[offset] ^ 1]) + content[offset + 1 :])
        with contextlib.suppress(Corruption):
            file = check(bench)
            assert meaning == meaning_of(bench, file), content[offset - 20 : offset + 20]


def meaning_of(bench, file=None):
    """What queries take from a footer, apart from the points themselves."""
    file = file or files_of(bench)[0]
    index = load_index(bench.disk, DIRECTORY, file)
    opened = OpenedFiles(bench.disk, DIRECTORY, 0, FileHealth())
    reader = FileReader(FileAccess(opened, ReadCache(0), ReadCache(0)), file, index)
    if index.statistics_rows is not None:
        sums = [reader.statistics(np.arange(1), key, ("sum",)).partials["sum"].tolist() for key in index.keys]
        assert [[pytest.approx(43.5)], [428]] == sums
    return index.parts.min_time[:].tolist(), index.parts.max_time[:].tolist(), index.fills
