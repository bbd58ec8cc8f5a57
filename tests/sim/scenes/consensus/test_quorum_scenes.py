"""A node refuses requests for lack of a quorum only if the others are really silent."""

import pytest

from tests.sim.cluster.moving_scene import MovingScene

pytestmark = pytest.mark.slow


def test_the_pause_between_two_probes_is_no_silence_even_if_election_timeouts_are_short():
    scene = MovingScene(heartbeat_interval_ms=50, election_timeout_min_ms=150, election_timeout_max_ms=300).boot()
    voters = [node.node.context.me.identifier for node in scene.nodes]
    context = scene.nodes[0].node.context
    scene.until(lambda: len(context.silent_ms()) == 2)
    scene.crash(scene.nodes[1])
    for _ in range(40):
        scene.run_ms(100)
        assert "" == context.lack_of_quorum(voters)
    scene.crash(scene.nodes[2])
    scene.until(lambda: "2 of its 3 nodes" in context.lack_of_quorum(voters), 3_000)
