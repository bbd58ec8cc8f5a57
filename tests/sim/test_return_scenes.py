"""A node returns although its copy does not fit beside its old files (docs/internals/storage.md, "Copies in steps")."""

import pytest

from iotdb_cluster.types.formats import FORMAT_9
from tests.sim.cluster.history_scene import DEVICES
from tests.sim.cluster.moving_scene import new_session
from tests.sim.cluster.return_scene import ReturnScene
from tests.sim.test_health_scenes import Operator

pytestmark = pytest.mark.slow


def test_deleted_files_go_first_and_the_replica_serves_nothing_until_it_is_complete():
    scene = ReturnScene().begin()
    scene.miss_an_expiry()
    scene.come_back()
    with scene.counting_reads() as served:
        assert scene.until_a_step_is_installed()
    assert 0 == served.bytes

    scene.crash(scene.absent)
    capacity_bytes = scene.absent.disk.capacity_bytes
    scene.come_back(spare_days=0)
    operator = Operator(scene)
    operator.watch_until(lambda found: "in steps" in operator.messages and "Make room" in operator.messages)
    session = new_session()
    scene.attempt("SET CONSISTENCY LEVEL WEAK", scene.absent, session)
    rows = scene.attempt(f"SELECT v FROM {DEVICES[0]}", scene.absent, session)
    assert sorted(scene.points[DEVICES[0]]) == rows.times.tolist()

    scene.absent.disk.capacity_bytes = capacity_bytes
    scene.compare_all_replicas()


@pytest.mark.long
def test_before_format_10_the_node_waits_with_all_its_files():
    scene = ReturnScene()
    scene.nodes[0].old_starts, scene.nodes[0].old_format = 100, FORMAT_9
    scene.begin().miss_an_expiry()
    scene.come_back()
    scene.until_it_waits_for_room()
    assert scene.store.awaited is None
