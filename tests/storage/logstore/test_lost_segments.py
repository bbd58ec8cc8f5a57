"""A start notices that the newest segment is gone, and a running log replaces a damaged one from memory."""

from contextlib import suppress

import pytest

from iotdb_cluster.errors import Corruption
from tests.sim.disk import SimulatedCrash
from tests.storage.logstore.journal_world import entries_from, new_world, segments


def world_with_segments(seed=0):
    world = new_world(seed)
    world.create(1)
    for index in range(1, 40, 4):
        world.append(1, entries_from(index, 4, size=300))
        world.settle()
    assert len(segments(world.disk)) > 2
    return world


def test_a_start_notices_that_the_newest_segment_is_missing():
    world = world_with_segments()
    path, _ = segments(world.disk)[-1]
    world.disk.remove(path)
    with pytest.raises(Corruption, match=f"{path}.*the newest segment of the log is missing"):
        world.restart()


@pytest.mark.parametrize("position", [0, 1, -1])
def test_a_removed_segment_is_replaced_from_memory(position):
    world = world_with_segments()
    sequence, length = sorted(world.journal.durable_lengths().items())[position]
    world.journal.verify_segment(sequence, length)
    world.disk.remove(segments(world.disk)[position][0])
    with pytest.raises(Corruption):
        world.journal.verify_segment(sequence, length)
    world.journal.replace_segments(sequence)
    world.settle()
    assert 40 == len(world.restart()[1].entries)


def test_a_power_cut_while_segments_are_replaced_loses_no_entry():
    for step in range(1, 120):
        world = world_with_segments(seed=step)
        world.journal.replace_segments(max(world.journal.durable_lengths()))
        world.disk.crash_at(step)
        with suppress(SimulatedCrash):
            world.settle()
        assert 40 == len(world.restart()[1].entries)
