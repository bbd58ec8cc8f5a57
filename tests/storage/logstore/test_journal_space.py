"""The log spares the disk while batches are small, and opens on a disk that is full."""

from contextlib import suppress

import pytest

from iotdb_cluster.errors import StorageFailure
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.journal import FILL_AFTER_BATCHES, Journal
from iotdb_cluster.storage.logstore.settings import JournalSettings
from iotdb_cluster.types.identity import EntryId, GroupId
from tests.sim.disk import SimulatedCrash
from tests.storage.logstore.journal_world import entries_from, new_world, segments

GROUP = GroupId(1)


def test_a_small_batch_each_second_does_not_grow_the_file(tmp_path):
    disk = RealDisk(tmp_path)
    journal = Journal(disk)
    journal.recover()
    journal.create_group(GROUP)
    sizes = []
    for second in range(1, 2 * FILL_AFTER_BATCHES):
        journal.save_entries(GROUP, entries_from(second, 1, size=300))
        journal.maintain(1_000 * second)
        journal.maintain(1_000 * second + 100)
        sizes.extend(size for _, size in segments(disk))
    assert 1 == len(set(sizes[FILL_AFTER_BATCHES:]))

    journal.close()
    disk.close()
    assert [journal.total_bytes] == [size for _, size in segments(disk)]


def test_large_batches_are_not_written_twice():
    world = new_world(settings=JournalSettings())
    world.create(1)
    for index in range(1, 2 * FILL_AFTER_BATCHES):
        world.append(1, entries_from(index, 1, size=50_000))
        world.maintain()
        assert world.journal.total_bytes == world.disk.used_bytes


@pytest.mark.parametrize("step", range(1, 9))
def test_a_power_cut_while_the_segment_is_filled_ahead_loses_nothing(step):
    for seed in range(10):
        world = new_world(seed)
        world.create(1)
        world.append(1, entries_from(1, 2))
        for term in range(FILL_AFTER_BATCHES):
            world.vote(1, term)
            world.sync()
        world.disk.crash_at(step)
        with pytest.raises(SimulatedCrash):
            world.maintain()
            assert world.disk.used_bytes > world.journal.total_bytes
            world.append(1, entries_from(3, 1))
            world.sync()
        assert entries_from(1, 2) == world.restart()[GROUP].entries[:2]


def long_log(seed=0):
    world = new_world(seed, JournalSettings(quiet_slack_bytes=4096))
    world.create(1)
    world.append(1, entries_from(1, 100, size=1_000))
    world.sync()
    return world


@pytest.mark.parametrize("step", range(1, 16))
def test_a_start_needs_no_room_for_a_copy_of_the_segment_and_survives_a_power_cut(step):
    world = long_log(step)
    world.vote(1, 5)
    world.disk.refuse_next("sync")
    with pytest.raises(StorageFailure):
        world.sync()
    world.crash(power_loss=False)
    world.disk.capacity_bytes = world.disk.used_bytes + 500
    world.disk.crash_at(step)
    with suppress(SimulatedCrash):
        world.start()
    assert entries_from(1, 100, size=1_000) == world.restart()[GROUP].entries


def test_needed_entries_are_not_copied_until_they_fit():
    world = long_log()
    world.compact(1, EntryId(1, 80))
    world.disk.capacity_bytes = world.disk.used_bytes + 2_000
    world.pause()
    world.pause()
    assert world.disk.used_bytes > 100_000

    world.disk.capacity_bytes += 30_000
    world.pause()
    assert world.disk.used_bytes < 30_000
