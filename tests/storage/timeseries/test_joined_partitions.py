"""Release 0.8 has joined old partitions, and merged them kind by kind. They stay so until they are ordered."""

from dataclasses import replace

import pytest

from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.aged import settle, times_of, write_rows
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.ordered import order, tiles_of
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import create, read_all, tablet
from tests.upgrade.old_stores import old_store

PLCS = [f"plc{number}" for number in range(4)]
END = 36
SETTINGS = StoreSettings(
    partition_cells=16, compacted_max_cells=20, partitions_per_day=86_400_000, kind_cells=1, page_files=8
)
"""Four devices fill a partition in 4 ms. One of them alone would need 16 ms."""


def plant():
    """Each device has a measurement of its own, and so a file of its own in each partition."""
    return old_store("joined-format9", SETTINGS)


def spans_of(bench):
    return sorted((file.min_time, file.max_time) for file in bench.store.files.catalog.files)


def states_of(bench):
    return [partition.state for partition in bench.store._state.databases["root.sg"].files.partitions()]


def assert_whole(bench):
    assert [list(range(END))] * 4 == [times_of(bench, f"{plc}.{plc}_v") for plc in PLCS]


JOINED = [(0, 15)] * 4 + [(16, 31)] * 4 + [(32, 35)] * 4


def test_joined_partitions_are_ordered_like_others():
    bench = plant()
    bench.settings = replace(SETTINGS, ordering_partitions=8, least_ordering_partitions=2)
    bench.reopen()
    present = bench.store.history.present("root.sg")
    for period in present.periods_from(LEAST_TIME):
        bench.store.history.checksums_of("root.sg", present.widened).computed(period)
    order(bench)
    assert [(0, 31)] * 4 == [(file.min_time, file.max_time) for file in tiles_of(bench)]
    assert_whole(bench)


def test_a_late_point_rewrites_only_its_own_kind():
    bench = plant()
    settle(bench)
    before = set(bench.data_paths)
    bench.write(tablet("root.sg.plc0", {"plc0_v": (DataType.INT64, [-1])}, [20]))
    bench.flush()
    bench.store.jobs.begin_sweep()
    settle(bench)
    assert dict(read_all(bench.store, "root.sg.plc0.plc0_v"))[20] == -1
    assert 1 == len(before - set(bench.data_paths))


def test_files_of_different_kinds_are_merged_together_if_they_share_a_device():
    """Otherwise the older file of `plc0` would get a version above the file that replaces one of its points."""
    bench = Bench(MemoryDisk(), replace(SETTINGS, partition_cells=24, compacted_max_cells=32))
    bench.device("root.sg.plc0", v=DataType.INT64)
    bench.write(*[create(f"root.sg.plc0.m{number}", DataType.INT64) for number in range(2)])
    others = {f"m{number}": (DataType.INT64, [0]) for number in range(2)}
    for columns, times in (({"v": [1]}, [0]), ({"v": [2]}, [0]), ({"v": [3]}, [1])):
        more = others if columns["v"] == [2] else {}
        bench.write(tablet("root.sg.plc0", {"v": (DataType.INT64, columns["v"]), **more}, times))
        bench.flush()
    database = bench.store._state.databases["root.sg"]
    (partition,) = database.files.partitions()
    assert 2 == len({file.facts.kind for file in partition.files})
    # Only a partition that is too large is merged kind by kind.
    bench.settings = replace(bench.settings, partition_cells=2, compact_at_tiers=2)
    bench.reopen()
    bench.store.jobs.begin_sweep()
    settle(bench)
    assert [(0, 2), (1, 3)] == read_all(bench.store, "root.sg.plc0.v")
    assert len(bench.data_paths) < 3


@pytest.mark.parametrize("way", ["a restart", "a snapshot"])
def test_joined_files_are_not_divided_again(way):
    bench = plant()
    settle(bench)
    if way == "a restart":
        bench.reopen()
    else:
        source, bench = bench, Bench(MemoryDisk(), SETTINGS)
        with source.store_snapshot() as snapshot:
            staged = {file.directory_path: f"staged/{file.file.name}" for file in snapshot.files}
            for file in snapshot.files:
                bench.disk.write_durably(staged[file.directory_path], source.disk.read(file.path))
            bench.store.jobs.install(snapshot, staged)
    settle(bench)
    assert (JOINED, 3) == (spans_of(bench), len(states_of(bench)))
    assert_whole(bench)


def test_compaction_ends_although_no_index_fits_the_cache():
    """Each of the changed partitions needs its indexes, and the next survey replaces them."""
    bench = plant()
    settle(bench)
    bench.settings = replace(SETTINGS, index_cache_bytes=0)
    bench.reopen()
    write_rows(bench, "plc0", [1, 17], "plc0_v")
    bench.flush()
    settle(bench)
    assert_whole(bench)
