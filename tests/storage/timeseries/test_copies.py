"""A copy fetches only what differs, whatever has happened to the points meanwhile, and survives every interruption."""

import contextlib
from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.transfer import offered_history
from iotdb_cluster.cluster.transfer.copy_plan import plan_copy
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import DiskNearlyFull, MalformedInput, OutcomeUnknown, PathNotFound, RequestError
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.payloads.periods import Detail
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries import epochs
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.plans import (
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    ExpirePlan,
    SetStorageGroupPlan,
    WidenPlan,
    WidenStep,
)
from iotdb_cluster.types.schema import DataType
from tests.sim.disk import SimDisk
from tests.storage.timeseries.conftest import DIRECTORY, Bench
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.replicas import STAGING, Source, copy
from tests.storage.timeseries.timeseries_disk import Crash, MemoryDisk
from tests.storage.timeseries.timeseries_model import block, create, read_all

DEVICES = [f"root.sg.d{number}" for number in range(4)]
SCHEMA = [SetStorageGroupPlan("root.sg"), *(create(f"{device}.s", DataType.INT32) for device in DEVICES)]
DAYS = 6


def day(number, value=1, data_type=DataType.INT32):
    """Ten rows of each device. The times of a day begin at a hundred times its number."""
    times = range(100 * number, 100 * number + 10)
    return block("root.sg", [(device, time, {("s", data_type): value}) for device in DEVICES for time in times])


def replica(days_per_flush, days=DAYS, disk=None):
    bench = Bench(disk or MemoryDisk(), StoreSettings())
    bench.write(*SCHEMA)
    for number in range(days):
        bench.write(day(number))
        if (number + 1) % days_per_flush == 0:
            bench.flush()
    return bench


class Absence:
    """Two replicas of six days in other files. Then only the leader goes on."""

    def __init__(self, disk=None):
        self.leader = replica(days_per_flush=1)
        self.follower = replica(days_per_flush=2, disk=disk)

    def miss(self, *plans):
        self.leader.write(*plans)
        self.leader.flush()

    def catch_up(self, **options):
        """Return the days that were fetched. The follower must be equal afterwards, also after a start."""
        before = {file.digest for file in files_of(self.follower)}
        copy(Source(self.leader.store, self.leader.disk), self.follower.store, self.follower.disk, **options)
        for _ in range(2):
            assert content_hash(self.leader.store) == content_hash(self.follower.store)
            self.follower.reopen()
        return sorted({file.min_time // 100 for file in files_of(self.follower) if file.digest not in before})


def files_of(bench):
    with bench.store_snapshot() as snapshot:
        return snapshot.manifest.files


def rewrite_all(bench):
    """Let the files lose their deleted points, so that no deletion is needed any more."""
    bench.store.jobs.begin_sweep()
    while job := bench.store.jobs.begin_compaction(may_fold=True):
        job.run()
        job.finish()


def test_only_new_days_are_fetched():
    absence = Absence()
    absence.miss(day(DAYS))
    assert [DAYS] == absence.catch_up()


def test_a_late_point_brings_all_files_of_its_times_on_both_sides():
    """The follower has days 2 and 3 in one file. The late file alone would be older than that, or replace nothing."""
    absence = Absence()
    absence.miss(block("root.sg", [(DEVICES[0], 205, {("s", DataType.INT32): 7})]))
    assert [2, 3] == absence.catch_up()
    assert (205, 7) in read_all(absence.follower.store, f"{DEVICES[0]}.s")


def test_equal_values_of_other_devices_are_a_difference():
    absence = Absence()
    for bench, device in ((absence.leader, DEVICES[0]), (absence.follower, DEVICES[1])):
        bench.write(block("root.sg", [(device, 900, {("s", DataType.INT32): 7})]))
        bench.flush()
    assert [9] == absence.catch_up()


@pytest.mark.parametrize("is_rewritten", [False, True], ids=["pending", "rewritten"])
@pytest.mark.parametrize("deletion", [DeleteTimeseriesPlan(f"{DEVICES[1]}.s"), DeletePlan(10_000, DEVICES[1])])
def test_a_deletion_over_the_whole_history_is_applied_to_the_own_files(deletion, is_rewritten):
    absence = Absence()
    absence.miss(deletion)
    if is_rewritten:
        rewrite_all(absence.leader)
        assert () == absence.leader.store.files.manifest.deletions
    assert [] == absence.catch_up()


def test_a_missed_deletion_spares_the_points_that_were_written_again():
    absence = Absence()
    absence.miss(DeletePlan(10_000, DEVICES[1]), day(0))
    assert [0, 1] == absence.catch_up()


def test_a_missed_deletion_spares_kept_files_whose_points_were_written_again_with_the_same_values():
    """The follower's file of days 2 and 3 is right without the deletion, and its neighbours only with it."""
    absence = Absence()
    absence.miss(DeletePlan(10_000, DEVICES[1]), day(2), day(3))
    assert [] == absence.catch_up()


def test_each_database_gets_its_new_files_and_its_deletions():
    absence = Absence()
    databases = ["root.a", "root.b", "root.c"]

    def rows(database, times):
        return block(database, [(f"{database}.d", time, {("s", DataType.INT32): 1}) for time in times])

    for bench in (absence.leader, absence.follower):
        for database in databases:
            bench.write(SetStorageGroupPlan(database), create(f"{database}.d.s", DataType.INT32))
            bench.write(rows(database, range(10)))
        bench.flush()
    absence.miss(*(DeletePlan(4, f"{database}.d") for database in databases))
    absence.miss(*(rows(database, [100]) for database in databases))
    assert [1] == absence.catch_up()


def test_the_deletions_of_the_follower_stay_with_its_files():
    absence = Absence()
    for bench in (absence.leader, absence.follower):
        bench.write(DeletePlan(10_000, DEVICES[1], 3))
        bench.flush()
    absence.miss(day(5, value=2))
    assert [4, 5] == absence.catch_up()


def test_no_number_of_a_deletion_gets_another_meaning():
    """The caches of readers name a file and the numbers of its deletions, and the file stays."""
    absence = Absence()
    for bench in (absence.leader, absence.follower):
        bench.write(DeletePlan(5, DEVICES[0]), DeletePlan(10_000, DEVICES[1], 3))
        bench.flush()
    used = {deletion.number for deletion in absence.follower.store.files.manifest.deletions}
    absence.miss(DeletePlan(10_000, DEVICES[2], 3))
    assert [] == absence.catch_up()
    assert max(used) < min(deletion.number for deletion in absence.follower.store.files.manifest.deletions)


def test_expired_days_are_dropped_and_the_others_kept():
    absence = Absence()
    absence.miss(ExpirePlan("root.sg", 205))
    assert [] == absence.catch_up()
    assert 200 == min(file.min_time for file in files_of(absence.follower))


def test_narrow_files_are_kept_after_a_widening():
    absence = Absence()
    widenings = [WidenPlan(f"{device}.s", DataType.INT64, WidenStep.FINISH, "") for device in DEVICES]
    absence.catch_up()
    absence.miss(*widenings)
    rewrite_all(absence.leader)
    assert [DataType.INT64] == [index.columns["s"][1] for index in absence.leader.indexes]
    absence.miss(day(DAYS, 1 << 40, DataType.INT64))
    assert [DAYS] == absence.catch_up()


def test_the_same_numbers_in_a_series_of_another_type_are_a_difference():
    absence = Absence()
    absence.catch_up()
    again = [create(f"{device}.s", DataType.INT64) for device in DEVICES]
    days = [day(number, data_type=DataType.INT64) for number in range(DAYS)]
    absence.miss(DeleteStorageGroupPlan("root.sg"), SetStorageGroupPlan("root.sg"), *again, *days)
    assert [0] == absence.catch_up()


def test_a_dropped_database_goes():
    absence = Absence()
    absence.miss(DeleteStorageGroupPlan("root.sg"))
    assert [] == absence.catch_up()
    assert () == files_of(absence.follower)


def test_later_flushes_replace_the_points_of_kept_files():
    absence = Absence()
    for _ in range(10):
        absence.follower.flush()
    absence.follower.write(day(5))
    absence.follower.flush()
    absence.miss(day(DAYS))
    absence.catch_up()
    absence.follower.index = absence.leader.index
    absence.follower.write(day(5, value=9))
    absence.follower.flush()
    assert (500, 9) in read_all(absence.follower.store, f"{DEVICES[0]}.s")


@pytest.mark.parametrize("is_noticed", [True, False], ids=["known", "found by the copy"])
def test_a_damaged_file_costs_its_own_times(is_noticed):
    absence = Absence()
    path = files_of(absence.follower)[1].directory_path
    content = absence.follower.disk.read(f"{DIRECTORY}/{path}")
    if is_noticed:
        absence.catch_up()  # its checksum is known from now on
        absence.follower.store.health.note_damage(path, "a test")
    else:
        absence.follower.reopen()  # forgets the checksums of its proofs
    absence.follower.disk.write_durably(f"{DIRECTORY}/{path}", content[:10] + b"!" + content[11:])
    assert [2, 3] == absence.catch_up()


def test_a_store_that_does_not_open_keeps_its_intact_files():
    absence = Absence()
    follower = absence.follower
    follower.disk.remove(follower.data_paths[0])
    follower.disk.remove(next(path for path in follower.disk.files if "/schema-" in path))
    damaged = GroupStore.open_damaged(follower.disk, DIRECTORY, follower.settings, lambda action: action())
    fetched = copy(Source(absence.leader.store, absence.leader.disk), damaged, follower.disk)
    follower.reopen()
    assert sum(file.size for file in files_of(absence.leader)[:2]) == fetched
    assert content_hash(absence.leader.store) == content_hash(follower.store)


def test_checksums_are_computed_once_even_if_the_node_restarts(monkeypatch):
    absence = Absence()
    absence.catch_up()
    absence.miss(day(DAYS))
    monkeypatch.setattr(PeriodChecksums, "_read", lambda *_: pytest.fail("a period was read again"))
    assert [DAYS] == absence.catch_up()


@pytest.mark.parametrize(
    "change", [lambda data: data[:-5], lambda data: data[:20] + b"\xff\xfe" + data[22:], bytes.upper]
)
def test_a_damaged_file_of_checksums_costs_no_copy(change):
    absence = Absence()
    absence.catch_up()
    disk, path = absence.follower.disk, f"{DIRECTORY}/checksums"
    disk.write_durably(path, change(disk.read(path)))
    absence.follower.reopen()
    assert [] == absence.catch_up()


def test_no_message_grows_with_the_history(monkeypatch):
    monkeypatch.setattr(epochs, "EPOCHS_MAX", 2)
    monkeypatch.setattr(offered_history, "PAGE_FILES", 3)
    largest = []
    for days in (DAYS, 3 * DAYS):
        leader, empty = replica(1, days), Bench(MemoryDisk(), StoreSettings())
        source = Source(leader.store, leader.disk)
        copy(source, empty.store, empty.disk)
        assert content_hash(leader.store) == content_hash(empty.store)
        largest.append(max(source.messages))
    assert largest[1] < 1.1 * largest[0]


# -- interruptions


def cut_off(source, bench):
    with pytest.raises(OutcomeUnknown):
        copy(source, bench.store, bench.disk)
    return source.file_bytes


@pytest.mark.parametrize("reads", [0, 1, 3, 5])
def test_a_copy_goes_on_where_it_was_cut_off_and_survives_a_power_cut(reads):
    leader, empty = replica(2), Bench(SimDisk(Random(reads)), StoreSettings())
    first_part = cut_off(Source(leader.store, leader.disk, reads_left=reads, piece_bytes=500), empty)
    empty.reopen()
    rest = copy(Source(leader.store, leader.disk), empty.store, empty.disk)
    assert leader.store.space.file_bytes == first_part + rest
    empty.disk.crash()
    empty.reopen()
    assert content_hash(leader.store) == content_hash(empty.store)


def test_a_copy_goes_on_with_another_member():
    one, other, empty = replica(1), replica(2), Bench(MemoryDisk(), StoreSettings())
    cut_off(Source(one.store, one.disk, reads_left=5), empty)
    empty.reopen()
    rest = copy(Source(other.store, other.disk, number=3), empty.store, empty.disk)
    assert files_of(other)[-1].size == rest
    assert content_hash(other.store) == content_hash(empty.store)


def test_a_repair_removes_what_release_0_7_has_pulled(tmp_path):
    """That release has a directory for each source. Only a real disk refuses to remove a directory like a file."""
    leader, disk = replica(2), RealDisk(tmp_path)
    disk.write_durably("repair/7/2/0.parquet", b"pulled before the upgrade")
    empty = Bench(disk, StoreSettings())

    def check_removed():
        assert ["copy"] == disk.list_directory("repair/7")

    copy(Source(leader.store, leader.disk), empty.store, disk, directory="repair/7", before_install=check_removed)
    assert content_hash(leader.store) == content_hash(empty.store)
    disk.close()


def test_a_crash_at_any_step_leaves_the_old_content_or_the_new():
    absence = Absence()
    absence.miss(DeletePlan(10_000, DEVICES[1]), day(0, value=2), day(DAYS))
    old, new = content_hash(absence.follower.store), content_hash(absence.leader.store)
    start, seen = absence.follower.disk, []
    while not seen or seen[-1] == old:
        follower = Bench(start.after_crash(), StoreSettings())
        follower.disk.crash_in = 3 * len(seen)
        with contextlib.suppress(Crash):
            copy(Source(absence.leader.store, absence.leader.disk), follower.store, follower.disk)
        seen.append(content_hash(Bench(follower.disk.after_crash(), StoreSettings()).store))
    assert len(seen) > 3 and {old, new} == set(seen)


@pytest.mark.parametrize("change", [lambda data: data[:-1] + b"!", lambda data: data[:-1], lambda data: data + b"!"])
def test_a_file_that_arrives_damaged_is_refused_and_fetched_again(change):
    absence = Absence()
    absence.miss(day(DAYS))
    source = Source(absence.leader.store, absence.leader.disk)
    read_file = source.read_file

    async def changed(*arguments):
        chunk = await read_file(*arguments)
        return change(chunk) if len(chunk) > 1 else b""

    source.read_file = changed
    with pytest.raises(RequestError, match="damaged"):
        copy(source, absence.follower.store, absence.follower.disk)
    assert [DAYS] == absence.catch_up()


def test_nothing_is_installed_if_a_kept_file_has_gone_meanwhile():
    absence = Absence()
    follower = absence.follower

    def expire():
        follower.write(ExpirePlan("root.sg", 150))
        follower.flush()

    with pytest.raises(MalformedInput, match="is not here"):
        absence.catch_up(before_install=expire)
    assert [0, 1] == absence.catch_up()


def test_a_copy_needs_room_for_the_difference_only():
    absence = Absence(disk=SimDisk(Random(1)))
    absence.miss(day(DAYS))
    disk, reports, needed = absence.follower.disk, [], files_of(absence.leader)[-1].size
    disk.capacity_bytes = disk.used_bytes + (1 << 19) + needed - 1
    with pytest.raises(DiskNearlyFull):
        absence.catch_up(reports=reports)
    assert (needed, 0, True) == (reports[-1].total_bytes, reports[-1].copied_bytes, reports[-1].lacks_room)
    assert [] == disk.list_directory(STAGING)
    disk.capacity_bytes = disk.used_bytes + (1 << 19) + needed + 3_000
    assert [DAYS] == absence.catch_up()


# -- offers that are not what they should be


def plan_with(change):
    leader = replica(2)
    source = Source(leader.store, leader.disk)
    with source.offer() as data:
        offer = RemoteHistory.of(data, source.list_periods)

        async def get_page(request):
            return change(request, await offer.get_page(request))

        drive(plan_copy(replace(offer, get_page=get_page), {}), MonotonicClock())


@pytest.mark.parametrize(
    "change",
    [
        lambda request, page: replace(page, periods=page.periods[::-1]),
        lambda request, page: replace(page, periods=(), has_more=True),
        lambda request, page: replace(page, periods=(replace(page.periods[0], checksum=b"short"),)),
        lambda request, page: replace(page, periods=page.periods[::2]) if request.detail is not Detail.FILES else page,
        lambda request, page: replace(page, files=page.files[:-1]),
    ],
)
def test_a_wrong_list_is_refused(change):
    with pytest.raises(MalformedInput):
        plan_with(change)


def test_an_offer_that_has_ended_is_not_taken_for_an_empty_one():
    leader = replica(2)
    source = Source(leader.store, leader.disk)
    with source.offer() as data:
        offer = RemoteHistory.of(data, source.list_periods)
    with pytest.raises(PathNotFound, match="has ended"):
        drive(plan_copy(offer, {}), MonotonicClock())
