"""A move of buckets waits until its source has cut its files. No client writes here, so no flush comes by chance."""

from contextlib import ExitStack
from unittest.mock import patch

import pytest

from iotdb_cluster.errors import Busy, UnknownGroup
from tests.sim.cluster.spread_scene import SpreadScene

pytestmark = pytest.mark.slow

LIMIT_MS = 20_000


def flushed_scene(**knobs):
    """Each replica of one group has a file with rows of all devices."""
    scene = SpreadScene(**knobs).begin()
    scene.sql("FLUSH")
    scene.until(lambda: not any(member.store.memory_bytes for member in sources(scene)))
    return scene


def sources(scene):
    group = scene.owner(scene.database)
    return [member for _, member in scene.members() if member.group == group]


def create_again(scene):
    scene.sql(f"DROP DATABASE {scene.database}")
    scene.sql(f"CREATE DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM=1")
    for device in scene.space.devices:
        scene.sql(f"INSERT INTO {device}(time, again) VALUES (1, 1)")


def wait_until_spread(scene, groups):
    scene.until(lambda: len(set(scene.bucket_owners())) == groups, LIMIT_MS)


def check_new_points(scene):
    assert all(1 == len(scene.sql(f"SELECT again FROM {device}")) for device in scene.space.devices)


def test_the_files_of_a_dropped_database_do_not_block_a_move_of_the_new_one():
    scene = flushed_scene()
    create_again(scene)
    scene.alter(2)
    wait_until_spread(scene, 2)
    check_new_points(scene)


def test_a_follower_with_files_of_a_dropped_database_serves_a_fenced_move_after_its_leader_died():
    """Fences of other moves have delayed the flush after the DROP. Only a leader flushes when it applies a fence."""
    scene = flushed_scene(replica_num=3)
    group = scene.owner(scene.database)
    scene.run_ms(5 * scene.short_ms)
    leader = scene.leader(group)
    followers = [member for member in sources(scene) if not member.raft.is_leader]
    with ExitStack() as delays:
        for member in followers:
            delays.enter_context(patch.object(member.flushing, "_is_fence_up", lambda: True))
            # So the bulk is copied from the leader.
            refusal = UnknownGroup("ask another member")
            delays.enter_context(patch.object(member.offers, "offer_move", side_effect=refusal))
        create_again(scene)
        scene.start_alter(leader, 2)
        # The leader dies before it has offered the rest. The next leader has applied the fence as a follower.
        with patch.object(scene.member(leader, group).flushing, "flush_up_to", side_effect=Busy("not flushed yet")):
            scene.until(lambda: all(member.moves.has_fence for member in followers), LIMIT_MS)
        scene.crash(leader)
    wait_until_spread(scene, 2)
    check_new_points(scene)


@pytest.mark.long
def test_a_move_goes_on_when_its_sources_get_room_to_cut_their_files():
    scene = flushed_scene()
    with ExitStack() as full_disks:
        for member in sources(scene):
            full_disks.enter_context(patch.object(member.room, "copy_room_bytes", lambda: 0))
        scene.alter(2)
        scene.run_ms(5_000)
        assert 1 == len(set(scene.bucket_owners()))
    wait_until_spread(scene, 2)
    scene.check_everything()
