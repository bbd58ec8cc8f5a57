"""A copy that does not fit beside the old files replaces them in steps, and has each time range at every moment."""

from contextlib import suppress
from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.datagroup.copies.copy_attempt import CopyAttempt
from iotdb_cluster.cluster.transfer.copy_limit import CopyDeclined
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import DiskNearlyFull, FileDamaged, OutcomeUnknown, RequestError
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.jobs.check import set_aside
from iotdb_cluster.storage.timeseries.jobs.reclaim import Reclaim
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.plans import DeletePlan, DeleteStorageGroupPlan, ExpirePlan, SetStorageGroupPlan
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import MarkedSpan
from tests.storage.timeseries.conftest import DIRECTORY, Bench
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.replicas import GROUP, STAGED, Source, context_of
from tests.storage.timeseries.test_copies import files_of
from tests.storage.timeseries.timeseries_disk import Crash, MemoryDisk
from tests.storage.timeseries.timeseries_model import block, create, read_all

DEVICES = ["root.sg.a", "root.sg.b"]
SCHEMA = [SetStorageGroupPlan("root.sg"), *(create(f"{device}.s", DataType.TEXT) for device in DEVICES)]
DAYS = 4


def day(number):
    """The times of a day begin at a hundred times its number."""
    texts = Random(number)
    cells = [(device, 100 * number + time) for device in DEVICES for time in (0, 10)]
    return block("root.sg", [(*cell, {("s", DataType.TEXT): texts.randbytes(5_000).hex().encode()}) for cell in cells])


def price(number):
    return block("root.sg", [(DEVICES[0], 100 * number + 5, {("s", DataType.TEXT): b"price"})])


def points_of(bench, number):
    return [[each for each in read_all(bench.store, f"{device}.s") if each[0] // 100 == number] for device in DEVICES]


class SmallDisk(MemoryDisk):
    """Only data files count. Half of the reserve comes on top of the capacity."""

    capacity_bytes = 1 << 40

    @property
    def used_bytes(self):
        return sum({id(data): len(data) for path, data in self.files.items() if ".parquet" in path}.values())

    def link(self, old, new):
        self.files[new] = self.files[old]
        self.durable[new] = self.durable[old]
        return True

    def free_bytes(self):
        return MIB // 2 + self.capacity_bytes - self.used_bytes


class Return:
    """Two replicas have the same days in other files. The follower has room for so many more days."""

    def __init__(self, spare_days):
        self.leader = Bench(MemoryDisk(), StoreSettings())
        self.follower = Bench(SmallDisk(), StoreSettings())
        for bench, days in ((self.leader, range(DAYS)), (self.follower, reversed(range(DAYS)))):
            bench.write(*SCHEMA)
            for number in days:
                bench.write(day(number))
                bench.flush()
        self.follower.disk.capacity_bytes = int(self.follower.disk.used_bytes * (1 + spare_days / DAYS))
        self.reports = []

    def miss(self, *plans):
        for plan in plans:
            self.leader.write(plan)
            self.leader.flush()
        return self

    def copy(self, log_bytes=0, granted_bytes=0, **options):
        """Return the bytes that were fetched before each install."""
        store, disk = self.follower.store, self.follower.disk
        source = Source(self.leader.store, self.leader.disk, **options)
        fetched = []

        async def may_take_step():
            return True

        async def run(data):
            offer = replace(RemoteHistory.of(data, source.list_periods), log_bytes=log_bytes)
            context = context_of(disk, source)
            copy = CopyAttempt(context, GROUP, store, offer, STAGED, self.reports.append, lambda: granted_bytes)
            while not fetched or store.awaited is not None:
                async with copy.staged(may_take_step) as result:
                    assert disk.used_bytes <= disk.capacity_bytes
                    fetched.append(source.file_bytes)
                    store.jobs.install(result.manifest, result.staged)

        with source.offer() as data:
            drive(run(data), MonotonicClock())
        assert content_hash(self.leader.store) == content_hash(store)
        return fetched

    def restart(self):
        disk = SmallDisk(self.follower.disk.durable)
        disk.capacity_bytes = self.follower.disk.capacity_bytes
        self.follower = Bench(disk, StoreSettings())


def with_prices(spare_days=1.8):
    return Return(spare_days).miss(*map(price, range(DAYS)))


def test_a_copy_that_fits_has_a_single_switch():
    assert 1 == len(with_prices(spare_days=2 * DAYS).copy())


@pytest.mark.parametrize(
    "plans",
    [
        [ExpirePlan("root.sg", 299)],
        [DeleteStorageGroupPlan("root.sg"), *SCHEMA],
        [DeletePlan(399, "root.sg"), price(0)],
    ],
    ids=["expired", "dropped", "written again"],
)
def test_deleted_files_are_dropped_before_anything_is_fetched(plans):
    fetched = Return(spare_days=0).miss(*plans, day(DAYS), day(DAYS + 1)).copy()
    assert (2, 0) == (len(fetched), fetched[0])


def test_ranges_are_replaced_in_steps_and_each_is_fetched_once():
    scene = with_prices()
    fetched = scene.copy()
    assert DAYS == len(fetched)
    assert sum(file.size for file in files_of(scene.leader)) == fetched[-1] == scene.reports[-1].total_bytes
    copied = [report.copied_bytes for report in scene.reports]
    assert sorted(copied) == copied


def test_new_days_come_last_because_they_would_take_the_spare_room():
    assert len(with_prices(spare_days=2).miss(day(-1)).copy()) > 1


def test_files_with_deleted_points_are_replaced_by_smaller_ones_if_nothing_else_helps():
    scene = Return(spare_days=0.8).miss(DeletePlan(1_000, DEVICES[1]), day(DAYS), day(DAYS + 1))
    while job := scene.leader.store.jobs.begin_reclaim(Reclaim(0.1, 100 * MIB), lambda: 100 * MIB):
        job.run()
        job.finish()
    assert len(scene.copy()) > 1


def test_nothing_is_replaced_unless_the_result_fits_and_the_reported_room_is_enough():
    scene = with_prices().miss(day(DAYS), day(DAYS + 1))
    before, disk = files_of(scene.follower), scene.follower.disk
    with pytest.raises(DiskNearlyFull):
        scene.copy()
    assert (before, None) == (files_of(scene.follower), scene.follower.store.awaited)
    report = scene.reports[-1]
    assert report.lacks_room and report.needed_bytes < report.total_bytes / 2
    disk.capacity_bytes = disk.used_bytes + report.needed_bytes
    scene.copy()


def test_disputed_files_make_no_room_because_they_are_kept():
    scene = with_prices()
    scene.follower.store.history.disputes.add("root.sg", [MarkedSpan(0, 1_000)])
    with pytest.raises(DiskNearlyFull):
        scene.copy()
    assert scene.follower.store.awaited is None


def link_into_earlier_node(scene):
    for file in files_of(scene.follower):
        scene.follower.disk.link(f"{DIRECTORY}/{file.directory_path}", f"left-1/{file.name}")


def test_files_that_are_shared_with_an_earlier_node_make_no_room():
    scene = with_prices()
    link_into_earlier_node(scene)
    with pytest.raises(DiskNearlyFull):
        scene.copy()
    assert scene.follower.store.awaited is None
    disk = scene.follower.disk
    disk.capacity_bytes = disk.used_bytes + scene.reports[-1].needed_bytes
    scene.copy()


def test_a_copy_gets_nothing_of_the_reserve_for_dropping_shared_files():
    scene = Return(spare_days=0).miss(ExpirePlan("root.sg", 299), day(DAYS))
    link_into_earlier_node(scene)
    with pytest.raises(DiskNearlyFull):
        scene.copy(granted_bytes=MIB // 4)
    assert scene.follower.store.awaited is None


def test_a_damaged_file_waits_for_its_step():
    scene = with_prices()
    path = files_of(scene.follower)[0].directory_path
    scene.follower.disk.files[f"{DIRECTORY}/{path}"][50] ^= 1
    scene.follower.store.health.note_damage(path, "a flipped bit")
    assert len(scene.copy()) > 1


def test_a_file_that_the_source_has_lost_is_kept_even_if_a_later_step_replaces_it():
    scene = with_prices()
    lost, last_copy = (
        next(file for file in files_of(bench) if file.min_time == 0) for bench in (scene.leader, scene.follower)
    )
    scene.leader.disk.remove(f"{DIRECTORY}/{lost.directory_path}")
    set_aside(scene.leader.disk, DIRECTORY)
    scene.leader.reopen()
    with pytest.raises(CopyDeclined, match="lost times"):
        scene.copy(log_bytes=100 * MIB)
    assert len(scene.copy()) > 1
    assert scene.follower.disk.exists(f"damaged/{DIRECTORY}/{last_copy.directory_path}")


def test_an_incomplete_store_declines_no_copy_because_it_takes_no_entries():
    scene = with_prices()
    with pytest.raises(CopyDeclined):
        scene.copy(log_bytes=1)
    with pytest.raises(OutcomeUnknown):
        scene.copy(reads_left=3)
    assert scene.copy(log_bytes=1)


def test_an_incomplete_store_is_no_source_and_ends_its_copy_with_a_later_offer():
    scene = with_prices()
    with pytest.raises(OutcomeUnknown):
        scene.copy(reads_left=3)
    scene.restart()
    assert scene.leader.store.covered == scene.follower.store.awaited
    with pytest.raises(FileDamaged, match="incomplete"), Source(scene.follower.store, scene.follower.disk).offer():
        pass
    scene.miss(DeletePlan(1_000, DEVICES[0]), price(1)).copy(number=3)


@pytest.mark.parametrize("stride", [pytest.param(11, marks=pytest.mark.slow), pytest.param(1, marks=pytest.mark.long)])
def test_after_a_crash_at_any_step_each_day_is_old_or_new_and_a_mixture_is_marked(stride):
    scene = with_prices().miss(DeletePlan(200, DEVICES[1]))
    start = scene.follower
    old, new = ([points_of(bench, number) for number in range(DAYS)] for bench in (start, scene.leader))
    marks = []
    found = old
    while found != new:
        scene.follower = start
        scene.restart()
        scene.follower.disk.crash_in = stride * len(marks)
        with suppress(Crash):
            scene.copy()
        scene.restart()
        found = [points_of(scene.follower, number) for number in range(DAYS)]
        assert all(found[number] in (old[number], new[number]) for number in range(DAYS))
        marks.append(scene.follower.store.awaited is not None)
        assert (found not in (old, new)) == marks[-1]
        scene.copy()
    assert any(marks)


def test_a_disk_that_fills_between_two_steps_collects_no_files_and_needs_no_restart():
    scene = with_prices()
    disk = scene.follower.disk
    with pytest.raises(OutcomeUnknown):
        scene.copy(reads_left=3)
    usual_bytes = disk.capacity_bytes
    disk.capacity_bytes = disk.used_bytes
    for number in range(DAYS):
        with pytest.raises(DiskNearlyFull):
            scene.miss(price(number)).copy()
        assert disk.used_bytes <= disk.capacity_bytes
    disk.capacity_bytes = usual_bytes
    scene.copy()
    assert sum(file.size for file in files_of(scene.follower)) == disk.used_bytes


@pytest.mark.parametrize("number", [0, DAYS - 1])
def test_decay_that_the_source_has_not_noticed_replaces_no_intact_day(number):
    scene = with_prices()
    before = points_of(scene.follower, number)
    (decayed,) = [file for file in files_of(scene.leader) if file.min_time == 100 * number]
    scene.leader.disk.files[f"{DIRECTORY}/{decayed.directory_path}"][50] ^= 1
    for _ in range(2):
        with pytest.raises(RequestError):
            scene.copy()
        scene.restart()
        assert before == points_of(scene.follower, number)
