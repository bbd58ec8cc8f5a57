"""What a store answers about its series, when it wants to be flushed, and what its deletions and compactions leave."""

import threading
import weakref
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from iotdb_cluster.columns.blocks import joined
from iotdb_cluster.errors import (
    Busy,
    MetadataRefused,
    PathExists,
    PathIllegal,
    PathNotFound,
    StorageGroupUnknown,
)
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import (
    ChangePropertiesPlan,
    CreateSeriesPlan,
    CreateTimeseriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    ExpirePlan,
    InsertPlan,
    SetStorageGroupPlan,
)
from iotdb_cluster.types.schema import Compression, DataType, Encoding, Measurement, TimeseriesSchema
from tests.counting import calls_in, lines_in
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import create, last_point, read_all, tablet

I, D, T = DataType.INT32, DataType.DOUBLE, DataType.TEXT  # noqa: E741


def test_a_new_series_takes_as_many_calls_beside_a_thousand_others_as_beside_ten(bench: Any) -> None:
    def calls_beside(count: int) -> int:
        device = f"root.sg.d{count}"
        bench.write(CreateSeriesPlan("root.sg", (device,), tuple(Measurement(f"s{n}", I) for n in range(count))))
        bench.write(create(f"{device}.single", I))

        def create_one() -> None:
            assert [] == bench.store.schema.series(f"{device}.new", by_alias=True)
            assert "new" not in bench.store.schema.known_series((device,)).kinds[0]
            bench.write(create(f"{device}.new", I))

        return calls_in(create_one)

    bench.write(SetStorageGroupPlan("root.sg"))
    assert calls_beside(1_000) < 2 * calls_beside(10)


def test_series_are_listed_by_path_or_in_the_order_of_creation_also_after_a_restart(bench: Any) -> None:
    bench.write(SetStorageGroupPlan("root.sg"), SetStorageGroupPlan("root.b"))
    for path in ("root.sg.d.z", "root.sg.d.a", "root.b.x.y.m", "root.sg.c.k"):
        bench.write(create(path, I))
    for _ in range(2):
        by_path = ["root.b.x.y.m", "root.sg.c.k", "root.sg.d.a", "root.sg.d.z"]
        assert by_path == [schema.path for schema in bench.store.schema.series("root")]
        created = ["root.sg.d.z", "root.sg.d.a", "root.sg.c.k"]
        assert created == [s.path for s in bench.store.schema.series("root.sg", in_creation_order=True)]
        assert ["root.sg.d.a"] == [schema.path for schema in bench.store.schema.series("root.*.*.a")]
        assert [] == bench.store.schema.series("root.nothing")
        assert ["a", "z"] == sorted(bench.store.schema.known_series(("root.sg.d",)).kinds[0])
        assert {} == bench.store.schema.known_series(("root.sg",)).kinds[0]
        assert bench.store.schema.find("root.sg.d") is None
        bench.flush()
        bench.reopen()
    bench.write(create("root.sg.d.new", I))
    assert "root.sg.d.new" == bench.store.schema.series("root.sg.d", in_creation_order=True)[-1].path


def test_a_series_is_what_it_was_created_as_whatever_the_encoding(bench: Any) -> None:
    bench.write(SetStorageGroupPlan("root.sg"))
    plan = CreateTimeseriesPlan("root.sg.d.s", DataType.BOOLEAN, Encoding.GORILLA, Compression.LZO)
    bench.write(plan)
    expected = TimeseriesSchema("root.sg.d.s", DataType.BOOLEAN, Encoding.GORILLA, Compression.LZO)
    assert expected == bench.store.schema.find("root.sg.d.s")
    bench.flush()
    bench.reopen()
    assert expected == bench.store.schema.find("root.sg.d.s")


def test_series_of_many_devices_are_created_where_they_are_missing(bench: Any) -> None:
    bench.write(SetStorageGroupPlan("root.sg"), create("root.sg.a.day", D))
    day = Measurement("day", I, props=(("logical_type", "DATE"),))
    plan = CreateSeriesPlan("root.sg", ("root.sg.a", "root.sg.b"), (day,))
    bench.write(plan)
    for _ in range(2):
        assert ["DOUBLE", "DATE"] == [schema.type_name for schema in bench.store.schema.series("root.sg")]
        bench.flush()
        bench.reopen()
    with pytest.raises(PathExists):
        bench.write(plan)
    with pytest.raises(PathIllegal):
        bench.write(CreateSeriesPlan("root.sg", ("root.other",), (day,)))


@pytest.mark.parametrize(
    ("plan", "error"),
    [
        (create("root.sg.d.s", D), PathExists),
        (create("root.sg.d.s", I), PathExists),
        (create("root.sg.d", I), PathExists),
        (create("root.sg.d.s.deeper", I), PathExists),
        (create("root.sg.d.s.deeper.still", I), PathExists),
        (create("root.sg", I), PathIllegal),
        (create("root.other.d.s", I), StorageGroupUnknown),
        (create("root.sg.d.*", I), PathIllegal),
        (SetStorageGroupPlan("root.sg.d"), MetadataRefused),
        (SetStorageGroupPlan("root"), PathIllegal),
        (DeleteStorageGroupPlan("root.sg.d"), MetadataRefused),
        (DeletePlan(1, "sg.d"), PathIllegal),
        (DeleteTimeseriesPlan(""), PathIllegal),
    ],
)
def test_what_contradicts_the_schema_is_refused_and_changes_nothing(
    bench: Any, plan: Any, error: type[Exception]
) -> None:
    bench.device("root.sg.d", s=I)
    bench.write(tablet("root.sg.d", {"s": (I, [5])}, [1]))
    before = content_hash(bench.store)
    with pytest.raises(error):
        bench.write(plan)
    assert before == content_hash(bench.store)
    assert EntryId(1, bench.index) == bench.store.applied


def test_a_database_above_another_is_refused_and_one_again_is_not(bench: Any) -> None:
    bench.write(SetStorageGroupPlan("root.a.b"), SetStorageGroupPlan("root.a.b"))
    with pytest.raises(PathExists):
        bench.write(SetStorageGroupPlan("root.a"))
    assert ["root.a.b"] == bench.store.schema.databases()


def test_a_series_below_a_deleted_one_may_be_created(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    bench.write(DeleteTimeseriesPlan("root.sg.d.s"), create("root.sg.d.s.t", I), DeleteTimeseriesPlan("root.sg.d.s"))
    bench.write(create("root.sg.d", I))
    assert ["root.sg.d"] == [schema.path for schema in bench.store.schema.series("root")]


@pytest.mark.parametrize(
    "plan",
    [DeletePlan(99, "root.sg"), DeletePlan(99, "root"), ExpirePlan("root.sg", 99)],
)
def test_files_without_any_point_that_is_left_want_a_flush(bench_over: Any, plan: Any) -> None:
    """Files go only after a flush, and nobody may write any more."""
    bench = bench_over()
    bench.device("root.sg.d", s=I)
    bench.write(tablet("root.sg.d", {"s": (I, list(range(100)))}, list(range(100))))
    bench.flush()
    assert not bench.store.jobs.wants_flush(worth_bytes=0)
    size = sum(len(bench.disk.read(path)) for path in bench.data_paths)
    bench.write(plan)
    assert [False, True, False] == [bench.store.jobs.wants_flush(worth_bytes=each) for each in (None, size - 1, size)]
    bench.flush()
    assert not bench.store.jobs.wants_flush(worth_bytes=0)


def test_the_files_of_a_dropped_database_want_a_flush_however_small_they_are(bench_over: Any) -> None:
    bench = bench_over()
    bench.device("root.sg.d", s=I)
    bench.write(tablet("root.sg.d", {"s": (I, [1])}, [1]))
    bench.flush()
    bench.write(DeleteStorageGroupPlan("root.sg"))
    assert [False, True] == [bench.store.jobs.wants_flush(worth_bytes=each) for each in (None, 1 << 20)]
    bench.flush()
    assert not bench.store.jobs.wants_flush(worth_bytes=0)


def test_memory_above_the_limit_or_a_closed_file_wants_a_flush(bench_over: Any) -> None:
    bench = bench_over(memtable_limit_bytes=50_000)
    bench.device("root.sg.d", s=D, t=T)
    assert not bench.store.jobs.wants_flush()
    bench.write(tablet("root.sg.d", {"s": (D, [1.0] * 5000)}, list(range(5000))))
    assert bench.store.memory_bytes >= 80_000
    assert bench.store.jobs.wants_flush()
    bench.flush()
    assert not bench.store.jobs.wants_flush()
    assert 0 == bench.store.memory_bytes
    for time in range(400):
        bench.write(InsertPlan(time, "root.sg.d", ("s", "t"), ("1", f"'{'x' * 100}'")))
    assert 100_000 < bench.store.memory_bytes < 300_000
    bench.flush()
    with pytest.raises(StorageGroupUnknown):
        bench.store.close_file(EntryId(1, 500), "root.other")
    bench.store.close_file(EntryId(1, 501), "root.sg")
    bench.index = 501
    assert bench.store.jobs.wants_flush()
    bench.flush()
    assert not bench.store.jobs.wants_flush()


def test_one_job_at_a_time(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    job = bench.store.jobs.begin_flush(EntryId(1, bench.index), b"")
    assert bench.store.jobs.is_busy and not bench.store.jobs.wants_flush()
    with pytest.raises(Busy):
        bench.store.jobs.begin_flush(EntryId(1, bench.index), b"")
    with pytest.raises(Busy):
        bench.store.jobs.begin_compaction()
    job.run()
    job.finish()
    assert not bench.store.jobs.is_busy


def test_a_flush_without_new_points_still_moves_what_is_covered(bench: Any) -> None:
    bench.write(SetStorageGroupPlan("root.sg"))
    job = bench.store.jobs.begin_flush(EntryId(3, 9), b"members")
    job.run()
    job.finish()
    bench.reopen()
    assert (EntryId(3, 9), b"members", EntryId(3, 9)) == (
        bench.store.covered,
        bench.store.context,
        bench.store.applied,
    )


def test_points_written_later_at_a_deleted_time_stay(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    bench.write(tablet("root.sg.d", {"s": (I, [1, 2, 3])}, [1, 2, 3]))
    bench.flush()
    bench.write(tablet("root.sg.d", {"s": (I, [4, 5])}, [4, 5]))
    bench.write(DeletePlan(4, "root.sg.*.s"), InsertPlan(2, "root.sg.d", ("s",), ("22",)))
    for step in (lambda: None, bench.flush, bench.reopen):
        step()
        assert [(2, 22), (5, 5)] == read_all(bench.store, "root.sg.d.s")
        assert bench.store.reads.value_at("root.sg.d.s", 1) is None
        assert 22 == bench.store.reads.value_at("root.sg.d.s", 2)


@pytest.mark.parametrize("path", ["root.sg.d.s", "root.sg.d", "root.*.d"])
@pytest.mark.parametrize("is_flushed", [True, False])
def test_a_smaller_deletion_after_a_larger_one_takes_nothing_back(bench: Any, path: str, is_flushed: bool) -> None:
    bench.device("root.sg.d", s=I)
    bench.write(tablet("root.sg.d", {"s": (I, [1, 2, 3])}, [1, 2, 3]))
    if is_flushed:
        bench.flush()
    bench.write(DeletePlan(2, path), DeletePlan(1, path))
    assert [(3, 3)] == read_all(bench.store, "root.sg.d.s")
    bench.flush()
    assert [(3, 3)] == read_all(bench.store, "root.sg.d.s")


def test_a_series_made_again_in_memory_is_flushed_with_its_new_type(bench: Any) -> None:
    bench.device("root.sg.d", s=T)
    bench.write(InsertPlan(1, "root.sg.d", ("s",), ("'old'",)))
    bench.write(DeleteTimeseriesPlan("root.sg.d.s"), create("root.sg.d.s", I))
    bench.write(InsertPlan(2, "root.sg.d", ("s",), ("2",)))
    bench.write(tablet("root.sg.d", {"s": (I, [3])}, [3]))
    bench.flush()
    assert [(2, 2), (3, 3)] == read_all(bench.store, "root.sg.d.s")


def test_what_a_slow_reader_joined_does_not_undo_a_delete(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    bench.write(*(tablet("root.sg.d", {"s": (I, [n, n + 1])}, [n, n + 1]) for n in (-2, 0, 2, 4)))
    table = bench.store._state.databases["root.sg"].active
    (blocks,) = table.begin_joins()
    rows = joined([block.rows for block in blocks])
    bench.write(DeletePlan(3, "root.sg.d.s"), tablet("root.sg.d", {"s": (I, [7, 8])}, [7, 8]))
    table.finish_join(blocks, rows, 0)
    assert 2 == len(table.blocks)
    assert [(4, 4), (5, 5), (7, 7), (8, 8)] == read_all(bench.store, "root.sg.d.s")


def test_the_first_reader_joins_all_new_blocks_and_copies_a_bounded_size_at_a_time(bench, monkeypatch):
    bench.device("root.sg.d", s=I)
    bench.write(*(tablet("root.sg.d", {"s": (I, [n] * 100)}, list(range(100 * n, 100 * n + 100))) for n in range(30)))
    table = bench.store._state.databases["root.sg"].active
    monkeypatch.setattr("iotdb_cluster.storage.timeseries.memory.memtable.JOINED_BYTES", bench.store.memory_bytes // 3)

    assert [(time, time // 100) for time in range(3_000)] == read_all(bench.store, "root.sg.d.s")

    assert [1_000] * 3 == [len(block.rows) for block in table.blocks]
    assert sum(block.size_bytes for block in table.blocks) == bench.store.memory_bytes


def test_readers_do_not_join_blocks_into_one_of_mostly_empty_cells(bench: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """A device whose rows have one value each, of many measurements."""
    monkeypatch.setattr("iotdb_cluster.storage.timeseries.memory.memtable.JOINED_CELLS", 100)
    bench.device("root.sg.d", **{f"s{n:02}": I for n in range(40)})
    bench.write(*(tablet("root.sg.d", {f"s{n:02}": (I, [n, n])}, [n, n + 1]) for n in range(40)))
    before = bench.store.memory_bytes
    for _ in range(100):
        assert [(7, 7), (8, 7)] == read_all(bench.store, "root.sg.d.s07")
    table = bench.store._state.databases["root.sg"].active
    assert 100 >= max(len(block.rows) * len(block.rows.columns) for block in table.blocks)
    assert len(table.blocks) < 40
    assert bench.store.memory_bytes <= before


def test_compaction_merges_flushes_and_drops_what_was_replaced_and_deleted(bench_over: Any) -> None:
    bench = bench_over(compact_at_tiers=4, rows_per_row_group=64)
    bench.device("root.sg.d", s=I, t=T)
    for value in range(4):
        times = list(range(value * 10, value * 10 + 100))
        bench.write(tablet("root.sg.d", {"s": (I, [value] * 100)}, times))
        bench.write(tablet("root.sg.d", {"t": (T, [b"x" * value] * 100)}, times))
        assert not bench.compact()
        bench.flush()
    bench.write(DeletePlan(50, "root.sg.d.s"), DeletePlan(1000, "root.sg.d.t"))
    bench.flush()
    expected = read_all(bench.store, "root.sg.d.s")
    assert [(51, 3), (129, 3)] == [expected[0], expected[-1]]
    before = content_hash(bench.store)
    assert bench.compact()
    for _ in range(2):
        with bench.store_snapshot() as snapshot:
            (file,) = snapshot.files
            assert 79 == file.file.rows
            assert () == snapshot.manifest.deletions
        assert before == content_hash(bench.store)
        assert {"data/7/manifest", file.path} == bench.files
        bench.reopen()
    assert not bench.compact()


@pytest.mark.parametrize("is_constant", [False, True])
def test_compaction_leaves_large_files_alone(bench_over: Any, is_constant: bool) -> None:
    """Values that repeat need hardly any space, but as much time to be written again."""
    bench = bench_over(compact_at_tiers=3)
    bench.device("root.sg.d", s=D)
    values = [0.0] * 20_000 if is_constant else np.random.default_rng(1).random(20_000).tolist()
    bench.write(tablet("root.sg.d", {"s": (D, values)}, list(range(20_000))))
    bench.flush()
    for time in range(2):
        bench.write(tablet("root.sg.d", {"s": (D, [0.5])}, [time]))
        bench.flush()
    assert not bench.compact()
    bench.write(tablet("root.sg.d", {"s": (D, [0.5])}, [2]))
    bench.flush()
    assert bench.compact()
    with bench.store_snapshot() as snapshot:
        assert [20_000, 3] == [file.file.rows for file in snapshot.files]
    assert 0.5 == bench.store.reads.value_at("root.sg.d.s", 2)


def test_many_deletions_make_a_compaction_that_ends_them(bench_over: Any) -> None:
    bench = bench_over(compact_at_deletions=3)
    bench.device("root.sg.d", **{f"s{n}": I for n in range(3)})
    bench.write(tablet("root.sg.d", {f"s{n}": (I, [1, 2]) for n in range(3)}, [1, 2]))
    bench.flush()
    bench.write(*(DeletePlan(1, f"root.sg.d.s{n}") for n in range(3)))
    assert not bench.compact()
    bench.flush()
    assert bench.compact()
    with bench.store_snapshot() as snapshot:
        assert (1, ()) == (snapshot.files[0].file.rows, snapshot.manifest.deletions)
    bench.write(DeleteTimeseriesPlan("root.sg"), *(create(f"root.sg.d.s{n}", I) for n in range(3)))
    bench.write(*(DeletePlan(5, f"root.sg.d.s{n}") for n in range(3)))
    bench.flush()
    assert not bench.compact()
    assert {"data/7/manifest"} == bench.files


@pytest.mark.parametrize(("rows", "merged"), [(100, [300] * 3), (150, [150, *[300] * 4]), (180, [180] * 9)])
@pytest.mark.parametrize("is_late", [False, True])
def test_merged_files_grow_up_to_a_limit(bench_over: Any, rows: int, merged: list[int], is_late: bool) -> None:
    """The memory of a busy node would fill up while it merges them. Late merges do not leave more files."""
    bench = bench_over(compact_at_tiers=3, compacted_max_cells=350)
    bench.device("root.sg.d", s=I)
    for number in range(9):
        bench.write(tablet("root.sg.d", {"s": (I, [number] * rows)}, list(range(number, 9 * rows, 9))))
        bench.flush()
        while not is_late and bench.compact():
            pass
    while bench.compact():
        pass
    with bench.store_snapshot() as snapshot:
        assert merged == sorted(file.file.rows for file in snapshot.files)


def test_a_stopped_merge_is_followed_by_smaller_ones(bench_over: Any) -> None:
    bench = bench_over(compact_at_tiers=2, compacted_max_cells=800)
    bench.device("root.sg.d", s=I)
    for number in range(8):
        bench.write(tablet("root.sg.d", {"s": (I, [number] * 100)}, list(range(number, 800, 8))))
        bench.flush()
    chosen = []
    for should_stop in (True, True, False, False, False):
        job = bench.store.jobs.begin_compaction(should_stop=lambda should_stop=should_stop: should_stop)
        chosen.append(sum(file.rows for file in job._task.choice.files))
        job.run()
        job.finish()
    assert chosen == [800, 400, 200, 400, 800]


@pytest.mark.parametrize(
    ("shift", "many_device_rows", "is_merged"), [(100, 100, False), (99, 100, True), (100, 101, True)]
)
def test_flushes_with_many_later_rows_of_each_device_are_not_merged(
    bench_over: Any, shift: int, many_device_rows: int, is_merged: bool
) -> None:
    bench = bench_over(compact_at_tiers=2, many_device_rows=many_device_rows)
    for device in ("d", "e"):
        bench.device(f"root.sg.{device}", s=I)
    for start in (0, shift):
        for device in ("d", "e"):
            bench.write(tablet(f"root.sg.{device}", {"s": (I, [start] * 100)}, list(range(start, start + 100))))
        bench.flush()
    assert is_merged == bench.compact()


def test_many_small_flushes_in_order_are_merged_and_large_ones_are_not(bench_over: Any) -> None:
    """A device that writes single rows gets a flush for every 20,000 of them, which makes thousands of files a year."""
    bench = bench_over(ordered_at_tiers=5, large_flush_bytes=100_000)
    bench.device("root.sg.d", s=D)
    noise = np.random.default_rng(1).random(20_000).tolist()
    merged = []
    for number, values in enumerate([noise, *[[float(at)] * 20_000 for at in range(5)]]):
        bench.write(tablet("root.sg.d", {"s": (D, values)}, list(range(20_000 * number, 20_000 * (number + 1)))))
        bench.flush()
        merged.append(bench.compact())
    assert merged == [False] * 5 + [True]
    with bench.store_snapshot() as snapshot:
        assert [20_000, 100_000] == [file.file.rows for file in snapshot.files]


def test_a_compaction_keeps_no_file_mapped(bench_over: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the whole input counts as memory of the node."""
    monkeypatch.setattr("iotdb_cluster.storage.timeseries.jobs.file_rows._MAPPED_BYTES", 1)
    bench = bench_over(compact_at_tiers=3, rows_per_row_group=10)
    bench.device("root.sg.d", s=I)
    for start in range(3):
        bench.write(tablet("root.sg.d", {"s": (I, [start] * 100)}, list(range(start, 300, 3))))
        bench.flush()
    mapped: list[weakref.ref[memoryview]] = []
    still_mapped: list[int] = []
    view = bench.disk.view

    def counted(path: str) -> memoryview:
        still_mapped.append(sum(1 for each in mapped if each() is not None))
        found: memoryview = view(path)
        mapped.append(weakref.ref(found))
        return found

    monkeypatch.setattr(bench.disk, "view", counted)
    assert bench.compact()
    assert len(still_mapped) >= 30
    assert 0 == max(still_mapped)


def test_a_compaction_gives_way_to_memory_that_fills_up(bench_over: Any) -> None:
    bench = bench_over(compact_at_tiers=2, memtable_limit_bytes=4000, rows_per_row_group=10)
    bench.device("root.sg.d", s=I)
    bench.device("root.sg.e", s=I, t=I)
    for start in range(2):
        for device in ("d", "e"):
            bench.write(tablet(f"root.sg.{device}", {"s": (I, [start] * 50)}, list(range(start, start + 50))))
        bench.flush()
    files = bench.files
    job = bench.store.jobs.begin_compaction()
    bench.disk.failing = lambda operation, path: operation == "append to" and fill_up()

    def fill_up() -> bool:
        if not bench.store.jobs.wants_flush() and bench.store.memory_bytes == 0:
            bench.write(tablet("root.sg.d", {"s": (I, [5] * 1000)}, list(range(1000))))
        return False

    job.run()
    job.finish()
    assert bench.store.memory_bytes > 8000
    assert files == bench.files
    assert bench.store.jobs.wants_flush()
    assert 1000 == len(read_all(bench.store, "root.sg.d.s"))


def test_a_file_that_a_reader_or_a_snapshot_may_open_stays_until_they_let_go(bench_over: Any) -> None:
    bench = bench_over(compact_at_tiers=2)
    bench.device("root.sg.d", s=I)
    for time in range(2):
        bench.write(tablet("root.sg.d", {"s": (I, [time])}, [time]))
        bench.flush()
    old = bench.files
    reader = bench.store.reads.open_series("root.sg.d.s")
    snapshot = bench.store.snapshots.take()
    assert bench.compact()
    assert old < bench.files
    assert [0, 1] == reader.next_batch(10)[1].tolist()
    assert 0 == len(reader.next_batch(10)[0])
    reader.close()
    assert old < bench.files
    bench.store.snapshots.release(snapshot)
    assert 2 == len(bench.files)


def test_a_reader_that_is_forgotten_keeps_no_files(bench_over: Any) -> None:
    bench = bench_over(compact_at_tiers=2)
    bench.device("root.sg.d", s=I)
    for time in range(2):
        bench.write(tablet("root.sg.d", {"s": (I, [time])}, [time]))
        bench.flush()
    readers = [bench.store.reads.open_series("root.sg.d.s") for _ in range(2)]
    readers[0].next_batch(1)
    readers[1].close()
    readers.clear()
    assert bench.compact()
    assert 2 == len(bench.files)


def test_a_reader_keeps_the_state_in_which_it_was_opened(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    bench.write(tablet("root.sg.d", {"s": (I, list(range(300)))}, list(range(300))))
    bench.flush()
    bench.write(InsertPlan(300, "root.sg.d", ("s",), ("300",)))
    reader = bench.store.reads.open_series("root.sg.d.s")
    bench.write(DeletePlan(500, "root"), InsertPlan(7, "root.sg.d", ("s",), ("-7",)))
    bench.flush()
    found: list[int] = []
    while len(batch := reader.next_batch(77)[1]):
        found += batch.tolist()
    assert list(range(301)) == found
    assert [(7, -7)] == read_all(bench.store, "root.sg.d.s")


def test_an_unknown_series_has_nothing_to_read(bench: Any) -> None:
    reader = bench.store.reads.open_series("root.sg.d.s")
    assert ([], []) == tuple(array.tolist() for array in reader.next_batch(5))
    assert bench.store.reads.value_at("root.sg.d.s", 5) is None


def test_readers_run_while_points_come_and_files_are_flushed_and_compacted(bench_over: Any) -> None:
    """Every point is written once, in order; whoever reads sees a beginning of the series without a gap."""
    bench = bench_over(compact_at_tiers=2, rows_per_row_group=128)
    bench.device("root.sg.d", s=I)
    failures: list[str] = []
    reads = 0
    done = threading.Event()

    def read() -> None:
        nonlocal reads
        while not done.is_set() or reads < 3:
            found = read_all(bench.store, "root.sg.d.s", together=333)
            if found != [(n, n) for n in range(len(found))]:
                failures.append(f"{len(found)} points, {found[:3]} ... {found[-3:]}")
            last = len(found) - 1
            if found and bench.store.reads.value_at("root.sg.d.s", last) != last:
                failures.append(f"no value at {last}")
            reads += 1

    threads = [threading.Thread(target=read) for _ in range(3)]
    for thread in threads:
        thread.start()
    for number in range(60):
        low = number * 40
        bench.write(tablet("root.sg.d", {"s": (I, list(range(low, low + 30)))}, list(range(low, low + 30))))
        bench.write(*(InsertPlan(n, "root.sg.d", ("s",), (str(n),)) for n in range(low + 30, low + 40)))
        if number % 7 == 0:
            bench.flush()
            bench.compact()
    done.set()
    for thread in threads:
        thread.join(timeout=60)
    assert [] == failures
    assert 2400 == len(read_all(bench.store, "root.sg.d.s"))
    assert all(not thread.is_alive() for thread in threads)


def test_equal_logs_are_equal_content_however_they_were_flushed(bench_over: Any) -> None:
    one, other = bench_over(compact_at_tiers=2), bench_over(rows_per_row_group=3)
    for bench in (one, other):
        bench.device("root.sg.d", s=D, t=T)
    for number in range(6):
        for bench in (one, other):
            bench.write(tablet("root.sg.d", {"t": (T, [b"%d" % number] * 5)}, list(range(number, number + 5))))
            bench.write(InsertPlan(number, "root.sg.d", ("s",), ("NaN",)), DeletePlan(number - 3, "root"))
        one.flush()
        one.compact()
    assert content_hash(one.store) == content_hash(other.store)
    assert content_hash(one.store, ["root.sg"]) == content_hash(other.store, ["root.sg"])
    other.write(InsertPlan(3, "root.sg.d", ("s",), ("0.5",)))
    assert content_hash(one.store) != content_hash(other.store)


def test_what_a_series_costs_to_read_does_not_grow_with_the_series_of_its_device(bench_over: Any) -> None:
    """All of a device with thousands of series were read in the square of their number while rows were in memory."""
    costs: dict[int, list[int]] = {4: [], 400: []}
    for count, cost in costs.items():
        bench = bench_over()
        names = tuple(f"s{number}" for number in range(count))
        bench.device("root.sg.d", **dict.fromkeys(names, I))
        for shape in (names, names[1:]):  # rows of one shape, then of two
            bench.write(*[InsertPlan(time, "root.sg.d", shape, ("1",) * len(shape)) for time in range(3)])
            assert [(time, 1) for time in range(3)] == read_all(bench.store, "root.sg.d.s2")
            cost.append(lines_in(partial(read_all, bench.store, "root.sg.d.s2")))
            cost.append(lines_in(partial(last_point, bench.store, "root.sg.d.s2", I, 0, 2)))
    assert costs[4] == costs[400]


class CountingDisk(MemoryDisk):
    """Counts how often files are mapped: a reader does that once for each time it opens one."""

    views = 0

    def view(self, path: str) -> memoryview:
        self.views += 1
        return super().view(path)


def test_a_file_is_opened_once_however_many_of_its_series_are_read(
    bench_over: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A file with thousands of columns was opened for each series, which took the square of their number."""
    monkeypatch.setattr("iotdb_cluster.storage.timeseries.parquet.file_form.FEW_ROWS", 0)
    reads: list[Any] = []
    read = FileReader._read
    monkeypatch.setattr(FileReader, "_read", lambda *args: reads.append(args) or read(*args))
    costs: dict[int, int] = {}
    for count in (4, 400):
        disk = CountingDisk()
        bench = bench_over(disk)
        names = tuple(f"s{number}" for number in range(count))
        bench.device("root.sg.d", **dict.fromkeys(names, I))
        bench.write(*[InsertPlan(time, "root.sg.d", names, ("1",) * count) for time in range(3)])
        bench.flush()
        disk.views = 0
        reads.clear()
        scan = DeviceScan(["root.sg.d"], None, 0, 9, RowChoice.WITH_VALUES)
        assert count == len(bench.store.reads.scanner(scan, lambda: None).page(PageLimits(10**6, 0)).columns)
        readers = [bench.store.reads.open_series(f"root.sg.d.{name}") for name in names]
        assert all([0, 1, 2] == reader.next_batch(10)[0].tolist() for reader in readers)
        assert all((2, 1) == last_point(bench.store, f"root.sg.d.{name}", I, 0, 9) for name in names)
        assert all(1 == bench.store.reads.value_at(f"root.sg.d.{name}", 1) for name in names)
        assert 1 == disk.views
        assert 2 == len(reads), "the times and the columns are each decoded at once"
        costs[count] = lines_in(partial(read_all, bench.store, "root.sg.d.s3"))
    assert costs[4] == costs[400]


def test_files_without_a_value_of_a_series_are_not_read_for_it(bench: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """The last alarm of a device was searched in every file since, if another device had alarms there."""
    bench.device("root.sg.d", speed=I, alarm=I)
    bench.device("root.sg.e", alarm=I)
    bench.write(InsertPlan(0, "root.sg.d", ("speed", "alarm"), ("1", "7")))
    for time in range(1, 6):
        bench.flush()
        bench.write(
            InsertPlan(time, "root.sg.d", ("speed",), ("1",)), InsertPlan(time, "root.sg.e", ("alarm",), ("8",))
        )
    bench.flush()
    read_files: set[str] = set()
    read = FileReader._read
    monkeypatch.setattr(
        FileReader, "_read", lambda reader, *args: read_files.add(reader.file.name) or read(reader, *args)
    )
    assert (0, 7) == last_point(bench.store, "root.sg.d.alarm", I, 0, 9)
    assert 7 == bench.store.reads.value_at("root.sg.d.alarm", 0)
    assert [(0, 7)] == read_all(bench.store, "root.sg.d.alarm")
    assert 1 == len(read_files)


def test_threads_that_read_one_opened_file_get_what_is_in_it(bench: Any) -> None:
    names = [f"s{number}" for number in range(40)]
    bench.device("root.sg.d", **dict.fromkeys(names, I))
    times = list(range(1_000))
    bench.write(tablet("root.sg.d", {name: (I, [at * time for time in times]) for at, name in enumerate(names)}, times))
    bench.flush()

    def read() -> None:
        for at, name in enumerate(names):
            found.append(read_all(bench.store, f"root.sg.d.{name}") == [(time, at * time) for time in times])

    found: list[bool] = []
    threads = [threading.Thread(target=read) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert [True] * 160 == found


def test_the_disk_space_of_a_removed_file_is_free_although_it_was_read(bench_over: Any, tmp_path: Path) -> None:
    disk = RealDisk(tmp_path)
    bench = bench_over(disk)
    bench.device("root.sg.d", s=I)
    for time in range(12):
        bench.write(tablet("root.sg.d", {"s": (I, [time])}, [time]))
        bench.flush()
    assert 12 == len(read_all(bench.store, "root.sg.d.s"))
    assert bench.compact()
    assert 12 == len(read_all(bench.store, "root.sg.d.s"))
    mapped = [line for line in Path("/proc/self/maps").read_text().splitlines() if str(tmp_path) in line]
    assert mapped and not [line for line in mapped if line.endswith("(deleted)")]
    disk.close()


def test_typed_rows_that_come_one_by_one_take_little_memory(bench: Any) -> None:
    # Clients that write single records had a block of 4 kB for each.
    columns = {f"s{number}": number / 2 for number in range(10)}
    bench.write(SetStorageGroupPlan("root.sg"), *(create(f"root.sg.d.{name}", D) for name in columns))
    for time in range(300):
        bench.write(tablet("root.sg.d", {name: (D, [value]) for name, value in columns.items()}, [time]))
    assert bench.store.memory_bytes < 300 * 700
    assert dict.fromkeys(range(300), 4.5) == dict(read_all(bench.store, "root.sg.d.s9"))


def test_properties_change_only_if_they_are_those_that_were_read_and_stay_changed(bench: Any) -> None:
    bench.write(SetStorageGroupPlan("root.sg"), create("root.sg.d.a", I), create("root.sg.d.b", I))
    first, second = (("tag:x", "1"),), (("tag:x", "2"),)
    bench.write(ChangePropertiesPlan("root.sg.d.a", (), first))
    bench.write(ChangePropertiesPlan("root.sg.d.a", (), first))  # sent again after a time-out
    with pytest.raises(MetadataRefused):
        bench.write(ChangePropertiesPlan("root.sg.d.a", (), second))
    with pytest.raises(PathNotFound):
        bench.write(ChangePropertiesPlan("root.sg.d.none", (), second))
    bench.flush()
    bench.write(ChangePropertiesPlan("root.sg.d.b", (), second))
    for _ in range(2):
        series = bench.store.schema.series("root.sg", in_creation_order=True)
        assert [("root.sg.d.a", first), ("root.sg.d.b", second)] == [(each.path, each.props) for each in series]
        bench.flush()
        bench.reopen()


def test_many_deletions_between_inserts_ask_for_a_flush(bench: Any) -> None:
    """Otherwise a reader compares each deletion with each block: 2,000 of both took half a minute."""
    bench.device("root.sg.d", s=I)
    flushes = 0
    for time in range(1000):
        bench.write(InsertPlan(time, "root.sg.d", ("s",), ("1",)), DeletePlan(time - 3, "root.sg.d.s", time - 3))
        if bench.store.jobs.wants_flush():
            bench.flush()
            flushes += 1
            assert not bench.store.jobs.wants_flush()
    assert 3 == flushes
    assert [(time, 1) for time in (997, 998, 999)] == read_all(bench.store, "root.sg.d.s")
    bench.flush()
    bench.write(*(ExpirePlan("root.sg", time) for time in range(300)))
    assert not bench.store.jobs.wants_flush(), "expired points of many databases would be flushed every minute"


def test_the_store_knows_the_present_files_of_all_databases_by_their_paths(bench: Any) -> None:
    """The end of a move deletes the staged files that the store does not know in this way."""
    databases = ("root.a", "root.b", "root.c")
    for database in databases:
        bench.write(SetStorageGroupPlan(database), create(f"{database}.d.v", I))
        bench.write(tablet(f"{database}.d", {"v": (I, [1])}, [5]))
    bench.flush()
    files = list(bench.store.files.data_files())
    assert files == [bench.store.files.data_file(file.directory_path) for file in files]

    bench.write(DeleteStorageGroupPlan("root.b"))
    bench.flush()
    assert ["root.a", "root.c"] == sorted(
        file.database for file in files if bench.store.files.data_file(file.directory_path)
    )
