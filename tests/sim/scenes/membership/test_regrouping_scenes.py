"""A database with AUTO groups follows the nodes, but only when that is safe."""

from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.controllers.moves import planner
from tests.sim.cluster.spread_scene import SpreadScene

pytestmark = pytest.mark.slow


def scene_of(nodes, replica_num, *, groups=""):
    scene = SpreadScene(nodes=nodes, replica_num=replica_num).boot()
    scene.sql(f"CREATE DATABASE {scene.database} {groups}")
    scene.fill()
    return scene


def group_count(scene):
    return len(set(scene.bucket_owners()))


@pytest.mark.long
def test_it_follows_when_nodes_come_and_go():
    scene = scene_of(4, 2)
    assert 2 == group_count(scene)
    added = scene.add()
    scene.balanced()
    assert 5 == group_count(scene)
    scene.remove(added)
    scene.balanced()
    assert 2 == group_count(scene)
    scene.check_everything()


@pytest.mark.long
def test_a_chosen_number_stays_until_auto_is_chosen():
    scene = scene_of(3, 2, groups="WITH DATA_REGION_GROUP_NUM=3")
    scene.add()
    scene.balanced()
    assert 3 == group_count(scene)
    scene.sql(f"ALTER DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM=AUTO")
    scene.until(lambda: group_count(scene) == 2)
    scene.balanced()
    scene.check_everything()


@pytest.mark.long
@pytest.mark.parametrize("lacks", ["disk", "a node"])
def test_it_waits_for_free_disk_and_for_all_replicas(lacks):
    scene = scene_of(6, 3)
    assert 2 == group_count(scene)
    leaving, other, *_ = scene.nodes
    roomy = other.disk.capacity_bytes
    if lacks == "disk":
        other.disk.capacity_bytes = other.disk.used_bytes + (2 * other.settings.disk_reserve_mb << 20) - (1 << 18)
    else:
        scene.crash(other)
    scene.run_ms(5_000)
    with patch.object(planner, "log") as log:
        scene.remove(leaving)
        scene.run_ms(20_000)
    assert 2 == group_count(scene)
    assert lacks != "disk" or "regrouping_waits" in [each.args[0] for each in log.warning.call_args_list]
    other.disk.capacity_bytes = roomy
    if not other.is_alive:
        other.start()
    scene.balanced()
    assert 5 == group_count(scene)
    scene.check_everything()
