"""A file that may be the only copy of its points goes to the directory `damaged`, and replaces nothing there."""

import errno
from random import Random
from unittest.mock import Mock

import pytest

from iotdb_cluster.errors import DiskNearlyFull, FileDamaged, OutcomeUnknown, StorageFailure
from iotdb_cluster.storage.timeseries.history.periods import periods_of
from iotdb_cluster.storage.timeseries.jobs.check import set_aside
from iotdb_cluster.storage.timeseries.parquet import aside
from iotdb_cluster.types.disputes import UNDECIDED_DIRECTORY
from iotdb_cluster.types.plans import SetStorageGroupPlan
from iotdb_cluster.types.spans import MarkedSpan
from tests.sim.disk import SimDisk
from tests.storage.timeseries.conftest import DIRECTORY
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.replicas import Source, copy
from tests.storage.timeseries.test_copies import DAYS, Absence, day, files_of, replica


def dispute(*, has_links=True):
    """Two replicas that are known to differ on day 3, and the path of the follower's file of that day."""
    disk = SimDisk(Random(1))
    disk.has_links = has_links
    absence = Absence(disk)
    absence.miss(day(3, value=2))
    absence.follower.store.history.disputes.add("root.sg", [MarkedSpan(300, 309)])
    return absence, f"{DIRECTORY}/{files_of(absence.follower)[1].directory_path}"


def kept_aside(disk):
    paths = [path for path in disk.files() if not path.startswith(UNDECIDED_DIRECTORY)]
    return {path: disk.read(path) for path in paths if path.startswith("damaged/")}


def test_files_on_which_replicas_disagree_are_kept_aside():
    absence = Absence(disk=SimDisk(Random(1)))
    follower = absence.follower
    follower.write(day(3, value=2))
    follower.flush()
    disputed = list(periods_of(files_of(follower), ()))[1]
    follower.store.history.disputes.add("root.sg", [MarkedSpan(300, 309)])
    follower.reopen()
    assert [2, 3] == absence.catch_up()
    assert sorted(file.name for file in disputed.files) == follower.disk.list_directory(f"damaged/{DIRECTORY}/root.sg")


@pytest.mark.parametrize(("missed_day", "value"), [(5, 7), (3, 2)], ids=["of other times", "of the disputed times"])
def test_a_replica_keeps_its_side_of_a_dispute_unless_it_has_missed_a_change(missed_day, value):
    absence = Absence(disk=SimDisk(Random(1)))
    follower = absence.follower
    follower.write(day(3, value=7))
    follower.flush()
    follower.store.history.disputes.add("root.sg", [MarkedSpan(300, 309)])
    absence.miss(day(3))
    absence.miss(day(missed_day, value=2))
    copy(Source(absence.leader.store, absence.leader.disk), follower.store, follower.disk)
    assert [value, 2] == [follower.store.reads.value_at("root.sg.d0.s", time) for time in (300, 100 * missed_day)]
    assert (missed_day == 3) == follower.disk.exists(UNDECIDED_DIRECTORY)


def give_up_day(bench, number):
    (file,) = [file for file in files_of(bench) if file.min_time <= 100 * number <= file.max_time]
    bench.disk.remove(f"{DIRECTORY}/{file.directory_path}")
    set_aside(bench.disk, DIRECTORY)
    bench.reopen()


@pytest.mark.parametrize(("missed_day", "value"), [(5, 1), (2, None)], ids=["of other times", "of the same file"])
def test_rows_that_the_source_has_given_up_stay_in_use_or_get_a_note(missed_day, value):
    """The second copy no longer finds the record of the loss new."""
    absence = Absence(disk=SimDisk(Random(1)))
    follower = absence.follower
    last_copy = f"{DIRECTORY}/{files_of(follower)[1].directory_path}"
    give_up_day(absence.leader, 3)
    for missed_value in (2, 3):
        absence.miss(day(missed_day, missed_value))
        copy(Source(absence.leader.store, absence.leader.disk), follower.store, follower.disk)
        assert follower.store.history.disputes.awaits_comparison
        follower.reopen()
        values = [follower.store.reads.value_at("root.sg.d0.s", time) for time in (300, 100 * missed_day)]
        assert [value, missed_value] == values
        assert (value is None) == follower.disk.exists(UNDECIDED_DIRECTORY)
        assert f"damaged/{last_copy}" in kept_aside(follower.disk)


def test_a_loss_is_no_dispute_for_a_replica_that_has_no_intact_file_of_its_times():
    absence = Absence(disk=SimDisk(Random(1)))
    store = absence.follower.store
    store.health.note_damage(files_of(absence.follower)[1].directory_path, "a test")
    give_up_day(absence.leader, 3)
    copy(Source(absence.leader.store, absence.leader.disk), store, absence.follower.disk)
    assert ({}, False) == (store.history.disputes.by_database(), absence.follower.disk.exists(UNDECIDED_DIRECTORY))


def test_a_replica_does_not_keep_a_side_that_it_has_given_up():
    absence = Absence(disk=SimDisk(Random(1)))
    give_up_day(absence.follower, 3)
    absence.follower.store.history.disputes.add("root.sg", [MarkedSpan(300, 309)])
    absence.miss(day(6))
    assert [2, 3, 6] == absence.catch_up()


def test_a_replica_does_not_keep_a_side_that_is_damaged():
    absence = Absence(disk=SimDisk(Random(1)))
    store = absence.follower.store
    store.history.disputes.add("root.sg", [MarkedSpan(300, 309)])
    store.health.note_damage(files_of(absence.follower)[1].directory_path, "a test")
    absence.miss(day(6))
    assert [2, 3, 6] == absence.catch_up()


def test_a_disputed_file_is_kept_once_beside_the_namesake_of_an_earlier_replica():
    absence, path = dispute()
    follower, disk = absence.follower, absence.follower.disk
    content = disk.read(path)
    disk.write_durably(f"damaged/{path}", b"of an earlier replica")
    source = Source(absence.leader.store, absence.leader.disk)
    with pytest.raises(OutcomeUnknown):
        copy(source, follower.store, disk, before_install=Mock(side_effect=OutcomeUnknown("no install")))
    copy(source, follower.store, disk)
    assert {f"damaged/{path}": b"of an earlier replica", f"damaged/2/{path}": content} == kept_aside(disk)


def test_other_databases_change_neither_what_is_fetched_nor_what_is_kept_aside():
    absence, path = dispute()
    follower = absence.follower
    follower.write(SetStorageGroupPlan("root.dropped"), SetStorageGroupPlan("root.equal"))
    follower.flush()
    absence.miss(SetStorageGroupPlan("root.equal"), day(3, value=2))
    assert [2, 3] == absence.catch_up()
    assert [f"damaged/{path}"] == list(kept_aside(follower.disk))


def test_a_disputed_file_that_somebody_has_removed_does_not_stop_the_copy():
    absence, path = dispute()
    follower = absence.follower
    source = Source(absence.leader.store, absence.leader.disk)
    read_file = source.read_file

    async def read_after_removal(*arguments):
        follower.disk.remove(path)
        return await read_file(*arguments)

    source.read_file = read_after_removal
    copy(source, follower.store, follower.disk)
    assert content_hash(absence.leader.store) == content_hash(follower.store)


def test_a_damaged_file_does_not_replace_a_namesake_that_was_kept_aside():
    bench = replica(days_per_flush=DAYS, disk=SimDisk(Random(1)))
    disk = bench.disk
    path = f"{DIRECTORY}/{files_of(bench)[0].directory_path}"
    disk.write_durably(f"damaged/{path}", b"of an earlier replica")
    disk.write_durably(path, b"damaged now")
    set_aside(disk, DIRECTORY)
    assert {f"damaged/{path}": b"of an earlier replica", f"damaged/2/{path}": b"damaged now"} == kept_aside(disk)


def test_a_dispute_that_is_named_while_files_are_pulled_counts():
    absence = Absence(disk=SimDisk(Random(1)))
    follower = absence.follower
    absence.miss(day(3, value=2))
    disputed = files_of(follower)[1]
    source = Source(absence.leader.store, absence.leader.disk)
    read_file = source.read_file

    async def read_after_dispute(*arguments):
        follower.store.history.disputes.add("root.sg", [MarkedSpan(300, 309)])
        return await read_file(*arguments)

    source.read_file = read_after_dispute
    copy(source, follower.store, follower.disk)
    assert [disputed.name] == follower.disk.list_directory(f"damaged/{DIRECTORY}/root.sg")


@pytest.mark.parametrize("left", [b"", b"PAR1", bytes(100), bytes(100_000)], ids=["empty", "begun", "torn", "too long"])
def test_without_hard_links_a_disputed_file_is_copied_whatever_a_power_cut_has_left(left):
    absence, path = dispute(has_links=False)
    disk = absence.follower.disk
    content = disk.read(path)
    disk.write_durably(f"damaged/{path}{aside.UNFINISHED_SUFFIX}", left)
    absence.catch_up()
    assert {f"damaged/{path}": content} == kept_aside(disk)


def decay(disk, path):
    """Flip one bit in the middle of a file, and return its content."""
    content = bytearray(disk.read(path))
    content[len(content) // 2] ^= 1
    disk.put(path, bytes(content))
    return bytes(content)


@pytest.mark.parametrize("has_links", [True, False], ids=["links", "no links"])
@pytest.mark.parametrize("is_noticed", [True, False], ids=["noticed", "unnoticed"])
def test_a_disputed_file_that_is_damaged_is_kept_once_as_it_is(has_links, is_noticed):
    """Its other blocks may still have the only right copy of their points."""
    absence, path = dispute(has_links=has_links)
    follower, disk = absence.follower, absence.follower.disk
    content = decay(disk, path)
    if is_noticed:
        follower.store.health.note_damage(path.removeprefix(f"{DIRECTORY}/"), "a flipped bit")
    source = Source(absence.leader.store, absence.leader.disk)
    with pytest.raises(OutcomeUnknown):
        copy(source, follower.store, disk, before_install=Mock(side_effect=OutcomeUnknown("no install")))
    copy(source, follower.store, disk)
    assert {f"damaged/{path}": content} == kept_aside(disk)
    assert content_hash(absence.leader.store) == content_hash(follower.store)


def test_without_hard_links_a_bad_sector_costs_only_its_block(monkeypatch):
    disk = SimDisk(Random(1))
    disk.has_links = False
    disk.write_durably("file", b"1111222233")
    read = disk.read

    def read_around_bad_sector(path, offset=0, length=None):
        if (path, offset) == ("file", 4):
            raise StorageFailure("read", path) from OSError(errno.EIO, "Input/output error")
        return read(path, offset, length)

    monkeypatch.setattr(disk, "read", read_around_bad_sector)
    monkeypatch.setattr(aside, "CHECK_BLOCK_BYTES", 4)
    assert "damaged/file" == aside.keep_aside(disk, "file", check_room=Mock())
    assert {"damaged/file": b"1111\0\0\0\x0033"} == kept_aside(disk)


def test_a_namesake_of_the_same_size_does_not_pass_for_the_file():
    disk = SimDisk(Random(1))
    disk.write_durably("file", b"of today")
    disk.write_durably("damaged/file", b"an older")
    aside.keep_aside(disk, "file", check_room=Mock())
    assert {"damaged/file": b"an older", "damaged/2/file": b"of today"} == kept_aside(disk)


def test_without_hard_links_a_full_disk_stops_the_copy_before_it_replaces_a_disputed_file():
    absence, path = dispute(has_links=False)
    follower, disk = absence.follower, absence.follower.disk
    content = disk.read(path)
    append = disk.append

    def fill_disk_at_the_aside(target, **options):
        if target.startswith("damaged/"):
            disk.free_bytes = lambda: 0
        return append(target, **options)

    disk.append = fill_disk_at_the_aside
    with pytest.raises(DiskNearlyFull):
        copy(Source(absence.leader.store, absence.leader.disk), follower.store, disk)
    assert content == disk.read(path)


def test_without_hard_links_the_copy_of_a_file_survives_a_power_cut():
    disk = SimDisk(Random(1))
    disk.has_links = False
    disk.write_durably("file", bytes(range(256)) * 40)
    aside.keep_aside(disk, "file", check_room=Mock())
    disk.crash()
    assert disk.read("file") == disk.read("damaged/file")


def test_without_hard_links_a_copy_that_was_misread_does_not_count():
    disk = SimDisk(Random(1))
    disk.has_links = False
    disk.write_durably("file", b"right")
    read = disk.read
    wrong = [b"wrong"]
    disk.read = lambda *arguments: wrong.pop() if wrong else read(*arguments)
    with pytest.raises(FileDamaged, match="check the disk and the memory"):
        aside.keep_aside(disk, "file", check_room=Mock())
    aside.keep_aside(disk, "file", check_room=Mock())
    assert {"damaged/file": b"right"} == kept_aside(disk)
