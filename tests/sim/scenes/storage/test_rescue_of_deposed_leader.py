"""The log of a deposed leader may end with entries that were never committed. They must not reach a rescued range."""

import pytest

from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.entries import Payload
from iotdb_cluster.types.plans import DeletePlan
from tests.sim.cluster.history_scene import DATABASE, DAY_MS, DEVICES
from tests.sim.scenes.storage.test_range_scenes import file_of_day, plant, replica_at, without_compaction  # noqa: F401
from tests.sim.scenes.storage.test_return_scenes import rescued

pytestmark = pytest.mark.slow


def test_a_deposed_leader_serves_a_damaged_range_without_its_uncommitted_deletion(tmp_path):
    scene = plant()
    deposed = scene.leader(replica_at(scene, scene.nodes[0]).group)
    member = replica_at(scene, deposed)
    scene.cut_off(deposed)
    plan = encode_plan(DeletePlan(2 * DAY_MS, DEVICES[0]))
    deletion = Payload(member.plan_kind, of_incarnations((member.store.schema.incarnation_of(DATABASE),), plan))
    member.context.runtime.propose(member.group, Proposal((deletion,), (None,)))
    scene.run_ms(100)
    assert member.raft.last_id.index > member.raft.commit_index
    scene.crash(deposed)
    scene.write_days(1)
    next_leader = scene.leader(member.group)
    path = file_of_day(scene, next_leader, 1)
    scene.crash(next_leader)
    next_leader.disk.flip(path, 10)
    points, losses = rescued(tmp_path, next_leader, deposed)
    assert [] == losses
    assert scene.points == points
