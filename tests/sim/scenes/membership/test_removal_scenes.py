"""Removals that meet each other, and the changes that may overtake one that waits."""

import pytest

from iotdb_cluster.cluster.controllers.moves.controller import MoveController
from iotdb_cluster.cluster.replication.peers import AGREE, CLUSTER_TOO_SMALL
from iotdb_cluster.protocol.rpc.nodes import node_struct
from iotdb_cluster.topology.moves import MoveStep
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.scenes.membership.test_replica_scenes import FEW, sizes, writing

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("targets", "codes"), [((2, 3), [CLUSTER_TOO_SMALL, AGREE]), ((3, 3), [AGREE, AGREE])])
def test_two_calls_at_once_get_the_codes_of_the_interface(targets, codes):
    scene = MovingScene(4, **FEW).boot()
    scene.run_ms(2_000)
    operator = scene.growing.operator
    answers = []
    for asked, target in zip(scene.nodes, targets, strict=False):
        call = operator.ask(asked.host, "removeNode", node_struct(scene.nodes[target].node.context.me))
        operator.client.run(call, lambda answer, error: answers.append(error or answer))
    scene.until(lambda: len(answers) == 2)
    assert codes == sorted(answers)


@pytest.mark.long
@pytest.mark.parametrize("count", [2, 1])
@pytest.mark.parametrize("step", [MoveStep.FENCE, None, MoveStep.INSTALL])
def test_the_replicas_are_lowered_in_the_middle_of_a_removal(step, count):
    scene = MovingScene(4, **FEW).boot()
    scene.write_everywhere()
    with writing(scene):
        scene.remove(scene.nodes[3])
        scene.until(lambda: scene.growing.roster().leaving and (step is None or scene.has_step(scene.nodes[0], step)))
        scene.growing.operator.set_replicas(count)
        scene.until(lambda: scene.table.replica_num == count)
        assert scene.growing.roster().leaving
        scene.balanced()
    assert {count} == sizes(scene)
    scene.check_everything()


@pytest.mark.long
def test_a_successor_joins_a_large_cluster_while_a_removal_waits_for_the_node_that_it_replaces():
    scene = MovingScene(5, **FEW).boot()
    scene.write_everywhere()
    leaving, after, *_ = sorted(scene.nodes, key=lambda node: node.node.context.me.identifier)
    with writing(scene):
        replaced = after.node.context.me.identifier
        scene.crash(after)
        scene.remove(leaving)
        scene.run_ms(10_000)
        assert scene.growing.roster().leaving
        new = scene.add()
        scene.until(lambda: new.is_alive)
        new.node.introductions.replaces = replaced
        scene.until(lambda: scene.is_known(new))
        scene.remove(after)
        scene.balanced()
    scene.check_everything()


def test_a_removal_that_waits_for_a_move_does_not_flood_the_meta_log(monkeypatch):
    monkeypatch.setattr(MoveController, "_may_fence", lambda *_: False)
    scene = MovingScene(3, **FEW).boot()
    scene.add()
    scene.until(lambda: bool(scene.newest_state().moves.records))
    scene.run_ms(1_000)
    meta = scene.nodes[0].node.cluster.member
    before = meta.applied.index
    scene.remove(scene.nodes[1])
    scene.run_ms(2_000)
    assert 0 < meta.applied.index - before < 10
