"""Deleted points free their disk soon, and files without deleted points are not written again."""

from contextlib import closing
from math import inf
from typing import Any

import pytest

from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.jobs.reclaim import Reclaim
from iotdb_cluster.types.disk import Wait
from iotdb_cluster.types.plans import (
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    ExpirePlan,
    SetStorageGroupPlan,
)
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import create, read_all, tablet

I = DataType.INT32  # noqa: E741


def rows(device: str, *times: int) -> Any:
    return tablet(f"root.sg.{device}", {"s": (I, list(times)), "t": (I, list(times))}, list(times))


def data_files(bench: Any) -> dict[str, int]:
    """The names and rows of all data files."""
    with bench.store_snapshot() as snapshot:
        return {file.file.name: file.file.rows for file in snapshot.files}


def waiting(bench: Any) -> int:
    """The number of deletions that are not carried out yet."""
    with bench.store_snapshot() as snapshot:
        return len(snapshot.manifest.deletions)


@pytest.fixture
def devices(bench_over: Any) -> Any:
    """Three devices with 100 rows each in one file."""
    bench = bench_over(compact_at_tiers=99, rows_per_row_group=50, compact_at_deletions=5)
    for device in ("d", "e", "f"):
        bench.device(f"root.sg.{device}", s=I, t=I)
    bench.write(*(rows(device, *range(100)) for device in ("d", "e", "f")))
    bench.flush()
    return bench


@pytest.mark.parametrize(
    ("plans", "left"),
    [
        ([DeletePlan(1000, "root.sg.e")], 200),
        ([DeletePlan(1000, "root.sg.e.s"), DeletePlan(1000, "root.*.e.t")], 200),
        ([DeleteTimeseriesPlan("root.sg.*.s")], 300),
        ([DeletePlan(59, "root.*.*", 20)], 180),
        ([ExpirePlan("root.sg", 79)], 60),
    ],
)
def test_a_file_of_which_a_quarter_is_deleted_is_written_again(devices: Any, plans: Any, left: int) -> None:
    (old,) = data_files(devices)
    devices.write(*plans)
    devices.flush()
    assert devices.compact()
    ((name, count),) = data_files(devices).items()
    assert (True, left, 0) == (name != old, count, waiting(devices))
    assert not devices.compact()


@pytest.mark.parametrize(
    "plan", [DeletePlan(19, "root.sg.e"), DeletePlan(40, "root.sg.*.s"), ExpirePlan("root.sg", 59)]
)
def test_a_few_deleted_rows_wait(devices: Any, plan: Any) -> None:
    """Of what expires, the rest will follow soon. So it is not worth writing the file again."""
    before = data_files(devices)
    devices.write(plan)
    for _ in range(2):
        devices.flush()
        assert not devices.compact()
        assert (before, 1) == (data_files(devices), waiting(devices))


def test_a_deletion_ends_if_no_file_has_points_for_it(devices: Any) -> None:
    """The times of its device are not those of the whole file."""
    devices.write(rows("d", *range(200, 300)), rows("e", *range(300, 400)))
    devices.write(SetStorageGroupPlan("root.sg2"), create("root.sg2.d.s", I))
    devices.write(tablet("root.sg2.d", {"s": (I, [1, 2])}, [1, 500]))
    devices.flush()
    before = data_files(devices)
    devices.write(DeletePlan(399, "root.sg.d", 300), DeletePlan(299, "root.*.e.s", 100), DeletePlan(999, "root.sg.*.u"))
    devices.flush()
    assert not devices.compact()
    for _ in range(2):
        assert (before, 0) == (data_files(devices), waiting(devices))
        assert 200 == len(read_all(devices.store, "root.sg.d.s"))
        devices.reopen()


def test_many_deletions_rewrite_only_files_with_deleted_points(devices: Any) -> None:
    devices.write(rows("e", *range(100)))
    devices.flush()
    old, other = data_files(devices)
    devices.write(*(DeletePlan(time, "root.sg.d", time) for time in range(0, 50, 10)))
    devices.flush()
    assert 5 == waiting(devices)
    assert devices.compact()
    assert not devices.compact()
    after = data_files(devices)
    assert (0, False, True, [100, 295]) == (waiting(devices), old in after, other in after, sorted(after.values()))


def test_a_file_without_points_is_removed_unread(devices: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    devices.write(rows("e", 500))
    devices.write(DeletePlan(50, "root.sg.d"), DeletePlan(1000, "root"))
    monkeypatch.setattr(devices.disk, "view", None)
    devices.flush()
    assert {"data/7/manifest"} == devices.files
    assert 0 == waiting(devices)


def test_one_wrong_clock_does_not_keep_what_has_expired(devices: Any) -> None:
    devices.write(rows("d", *range(100, 200)), rows("e", *range(100, 200)), rows("f", 10**9))
    devices.flush()
    devices.write(ExpirePlan("root.sg", 300))
    devices.flush()
    assert devices.compact()
    assert [1] == list(data_files(devices).values())
    assert [(10**9, 10**9)] == read_all(devices.store, "root.sg.f.s")


def test_a_restart_forgets_no_deleted_rows(devices: Any) -> None:
    devices.write(DeletePlan(1000, "root.sg.e"))
    devices.flush()
    size = devices.store.space.file_bytes
    devices.reopen()
    assert not devices.store.jobs.wants_flush()
    assert devices.compact()
    assert devices.store.space.file_bytes < size


def test_a_full_disk_is_freed_by_deleting_a_device(devices: Any) -> None:
    devices.write(DeletePlan(1000, "root.sg.*"))
    assert not devices.store.jobs.wants_flush(worth_bytes=1)
    assert devices.store.jobs.wants_flush(worth_bytes=0)
    devices.flush()
    job = devices.store.jobs.begin_compaction(most_bytes=0)
    job.run()
    job.finish()
    assert {} == data_files(devices)


def test_deletions_of_other_databases_do_not_count(devices: Any) -> None:
    for number in range(8):
        devices.write(SetStorageGroupPlan(f"root.g{number}"), create(f"root.g{number}.d.s", I))
        devices.write(tablet(f"root.g{number}.d", {"s": (I, list(range(100)))}, list(range(100))))
    devices.flush()
    devices.write(*(DeletePlan(3, f"root.g{number}.d") for number in range(8)))
    devices.flush()
    assert not devices.compact()
    assert 8 == waiting(devices)


def test_a_rewrite_that_takes_too_long_is_tried_less_and_less(devices: Any) -> None:
    devices.write(DeletePlan(1000, "root.sg.e"))
    attempts = 0
    devices.store.jobs.memtable_limit_bytes = -1  # memory is full again before the job ends
    for _ in range(30):
        devices.flush()
        job = devices.store.jobs.begin_compaction(should_stop=lambda: True)
        if job is not None:
            attempts += 1
            job.run()
            job.finish()
    assert 4 == attempts
    assert 300 == sum(data_files(devices).values())


def test_deletions_of_other_series_do_not_stay_for_ever(devices: Any) -> None:
    devices.write(DeletePlan(3, "root.sg.d"))
    for number in range(6):
        devices.device(f"root.sg.job{number}", s=I)
        devices.write(DeletePlan(50, f"root.sg.job{number}"), DeletePlan(50, "root.sg.e.unknown"))
        devices.write(DeletePlan(5, "root.sg.d", 5))
    devices.flush()
    while devices.compact():
        pass
    assert 0 == waiting(devices)


# -- on a disk that is low

ROOMY = Reclaim(least_share=1 / 64, most_bytes=10**9)


def reclaims(bench, reclaim, *, room=lambda: inf):
    job = bench.store.jobs.begin_reclaim(reclaim, room)
    if job is not None:
        job.run()
        job.finish()
    return job is not None


def used_bytes(bench):
    return sum(map(len, bench.disk.files.values()))


def waits(bench, reclaim):
    return [space.wait for space in bench.store.jobs.waiting_space(reclaim)]


@pytest.mark.parametrize(("plan", "left"), [(DeletePlan(9, "root.sg.e"), 290), (ExpirePlan("root.sg", 9), 270)])
def test_a_low_disk_gets_back_what_would_otherwise_wait(devices, plan, left):
    devices.write(plan)
    assert devices.store.jobs.wants_flush(worth_bytes=0)
    devices.flush()
    assert [Wait.TURN] == waits(devices, ROOMY)
    assert reclaims(devices, ROOMY)
    assert [left] == list(data_files(devices).values())
    assert [] == waits(devices, ROOMY)
    assert not devices.store.jobs.wants_flush(worth_bytes=0)


def test_a_ttl_does_not_rewrite_the_oldest_file_for_each_expired_row(devices):
    devices.write(ExpirePlan("root.sg", 0))
    devices.flush()
    assert not reclaims(devices, ROOMY)
    assert [Wait.SCATTERED] == waits(devices, ROOMY)


def test_a_rewrite_that_runs_out_of_room_changes_nothing_and_waits_for_more(devices):
    devices.write(DeleteTimeseriesPlan("root.sg.*.s"))
    devices.flush()
    before = devices.files
    tight = ROOMY._replace(most_bytes=devices.store.space.file_bytes - 100)
    capacity = used_bytes(devices) + 1_000

    def room():
        assert used_bytes(devices) <= capacity
        return capacity - used_bytes(devices)

    assert reclaims(devices, tight, room=room)
    assert before == devices.files
    assert not reclaims(devices, tight)
    assert [(Wait.ROOM, 100)] == [
        (space.wait, space.missing_bytes) for space in devices.store.jobs.waiting_space(tight)
    ]
    assert reclaims(devices, ROOMY)


def test_a_rewrite_that_outgrows_its_old_file_is_not_tried_for_ever(devices):
    devices.write(DeletePlan(9, "root.sg.e"))
    devices.flush()
    tight = ROOMY._replace(most_bytes=devices.store.space.file_bytes + 100)
    assert [True, True, False] == [reclaims(devices, tight, room=lambda: 100) for _ in range(3)]
    assert [Wait.ROOM] == waits(devices, tight)


def test_files_that_a_reader_holds_are_reported(devices):
    size = devices.store.space.file_bytes
    with devices.store_snapshot():
        devices.write(DeletePlan(1000, "root.sg"))
        devices.flush()
        assert [(Wait.READERS, size)] == [
            (space.wait, space.size_bytes) for space in devices.store.jobs.waiting_space(ROOMY)
        ]
    assert [] == waits(devices, ROOMY)


def test_the_points_of_a_dropped_database_need_no_room_for_their_flush(devices):
    devices.write(rows("d", *range(100, 200)), DeleteStorageGroupPlan("root.sg"))
    assert len('["drop","root.sg"]\n') == devices.store.space.flush_bytes


def test_a_file_that_a_backup_holds_is_not_written_again_on_a_full_disk(devices):
    with devices.store_snapshot():
        devices.write(DeletePlan(1000, "root.sg.e"))
        devices.flush()
        assert not reclaims(devices, ROOMY)
        assert [Wait.READERS] == waits(devices, ROOMY)
    assert reclaims(devices, ROOMY)


def test_the_estimate_of_a_flush_has_the_size_of_the_new_series(bench):
    for number in range(50):
        bench.device(f"root.sg.gerät{number}", s=I)
    estimate = bench.store.space.flush_bytes
    bench.flush()
    assert [estimate] == [len(data) for name, data in bench.disk.files.items() if "/schema-" in name]
    assert 0 == bench.store.space.flush_bytes


def test_the_directory_of_a_dropped_database_goes_when_no_reader_or_move_may_need_it(bench_over, tmp_path):
    with closing(RealDisk(tmp_path)) as disk:
        bench = bench_over(disk)
        bench.device("root.sg.d", s=I, t=I)
        bench.write(rows("d", 1))
        bench.flush()
        (directory,) = tmp_path.glob("data/*/root.sg")
        with bench.store_snapshot():
            bench.write(DeleteStorageGroupPlan("root.sg"))
            bench.flush()
            bench.flush()
            assert any(directory.iterdir())
        move = bench.store.moves.staging(1)
        move.begin(MoveContent(bench.store.covered))
        bench.flush()
        assert directory.exists()
        move.remove(frozenset())
        bench.flush()
        assert not directory.exists()
