"""A machine that is reset ends its connections without a packet. Once it is back, no call is lost on them."""

import pytest

from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.errors import OutcomeUnknown
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.regions import RegionPlan
from iotdb_cluster.types.plans import DeletePlan
from tests.sim.cluster.moving_scene import MovingScene

pytestmark = pytest.mark.slow

CLIENTS = 12


def errors_after_a_reset():
    """Clients delete points through a follower, all at once, so that it has many connections to the leader."""
    scene = MovingScene(databases=1).boot()
    scene.sql("INSERT INTO root.plant.press(time, v) VALUES (0, 1)")
    # A node compares its groups with the meta log after its start. These reads would use up the old connections.
    scene.run_ms(5_000)
    group = scene.owner("root.plant")
    leader = scene.leader(group)
    follower = next(node for node in scene.nodes if node is not leader)
    incarnation = scene.newest_state().incarnation_of("root.plant")

    def errors():
        outcomes = []
        group_client = follower.node.parts().node.group_client
        for time in range(CLIENTS):
            plan = encode_plan(DeletePlan(time, "root.plant.press.v"))
            work = group_client.leader(
                group, [RegionPlan("root.plant", incarnation, plan).encode()], follower.node.context.write_deadline()
            )
            follower.run(work, lambda results, error: outcomes.append(error or results[0]))
        scene.until(lambda: len(outcomes) == CLIENTS)
        return [error for error in outcomes if error is not None]

    assert [] == errors()
    scene.crash(leader)
    leader.start()
    scene.run_ms(5 * scene.short_ms)
    scene.until(lambda: scene.member(leader, group).raft.is_leader)
    return errors()


def test_no_write_fails_once_a_reset_leader_leads_again():
    assert [] == errors_after_a_reset()


def test_a_planted_bug_is_found_if_old_connections_are_used(monkeypatch):
    monkeypatch.setattr(Introductions, "has_started_again", lambda *arguments: False)
    assert {OutcomeUnknown.code} == {error.code for error in errors_after_a_reset()}
