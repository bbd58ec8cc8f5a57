"""The stores of a node share the memory of their caches, and never each other's entries."""

from dataclasses import fields
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.controllers.startup.group_maker import store_settings
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.timeseries.parquet import opened_files, reader
from iotdb_cluster.storage.timeseries.parquet.node_caches import NodeCaches
from iotdb_cluster.storage.timeseries.parquet.opened_files import IDLE_MAX_COUNT, IdleFiles
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import times_of, write_rows
from tests.storage.timeseries.conftest import DIRECTORY


@pytest.fixture
def caches():
    return NodeCaches(StoreSettings())


def open_and_fill(bench, caches, times):
    bench.store = GroupStore.open(bench.disk, DIRECTORY, bench.settings, lambda work: work(), caches=caches)
    bench.device("root.sg.d", v=DataType.INT64)
    write_rows(bench, "d", times)
    bench.flush()


def test_sections_share_their_limit_and_no_key():
    one = ReadCache(100)
    other = one.new_section()
    one.put("key", 1, 40)
    other.put("key", 2, 40)
    assert (1, 2) == (one.get("key"), other.get("key"))
    other.put("further", 3, 40)
    one.forget("further")
    assert (None, 2, 3) == (one.get("key"), other.get("key"), other.get("further"))


def test_two_stores_with_the_same_paths_read_their_own_points(bench_over, caches):
    one, other = bench_over(), bench_over()
    open_and_fill(one, caches, [1, 2])
    open_and_fill(other, caches, [7, 8, 9])
    assert one.data_paths == other.data_paths
    assert [[1, 2], [7, 8, 9], [1, 2]] == [times_of(bench, "d.v") for bench in (one, other, one)]


def test_a_store_that_is_made_again_reads_nothing_of_the_dropped_one(bench, caches):
    for times in ([1, 2], [7, 8, 9]):
        open_and_fill(bench, caches, times)
        assert times == times_of(bench, "d.v")
        assert caches.idle_files._files
        bench.store.drop()
        assert not caches.idle_files._files


def test_a_file_that_is_read_during_the_drop_is_closed_afterwards(bench, caches):
    open_and_fill(bench, caches, [1])
    (file,) = bench.store.files.data_files()
    with bench.store.files.access.opened.borrow(file.directory_path, lambda: None, tuple):
        bench.store.drop()
    assert not caches.idle_files._files


def test_a_first_read_verifies_and_parses_the_footer_once(bench, caches):
    open_and_fill(bench, caches, [1, 2])
    (file,) = bench.store.files.data_files()
    bench.store.files.access.indexes.forget(file.directory_path)
    with (
        patch.object(reader, "verify_footer", wraps=reader.verify_footer) as verify,
        patch.object(opened_files, "OpenedFile", wraps=opened_files.OpenedFile) as opening,
    ):
        assert [1, 2] == times_of(bench, "d.v")
    assert 1 == verify.call_count
    assert [2] == [call.kwargs["metadata"].num_rows for call in opening.call_args_list]


def test_a_large_budget_does_not_use_up_the_descriptors():
    idle, file = IdleFiles(1 << 40), SimpleNamespace(memory_bytes=1)
    for number in range(IDLE_MAX_COUNT + 1):
        idle.add(("store", number), file)
    assert [None, file] == [idle.take(("store", number)) for number in (0, 1)]


def test_all_caches_together_have_the_size_of_the_setting():
    settings = store_settings(Settings(read_cache_mb=100))
    sizes = [getattr(settings, each.name) for each in fields(settings) if each.name.endswith("_cache_bytes")]
    assert 100 * MIB == sum(sizes) + settings.opened_files_bytes
