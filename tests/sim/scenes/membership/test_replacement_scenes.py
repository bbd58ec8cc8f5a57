"""The healthy nodes keep serving whatever happens to a new node (docs/internals/life-cycle.md, "Replacing a node")."""

from itertools import count

import pytest

from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from tests.sim.bugs.cluster.replacement_bugs import EXTRA_VOTE_BUG
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.replacement_scene import ReplacementScene, fault_of_failed_successor

pytestmark = pytest.mark.slow

PARTS = 4
"""The steps of a replacement are divided among so many tests, so that none of them runs for long."""


def me(node):
    return node.node.context.me


def roster(scene):
    return scene.growing.roster()


def test_two_nodes_of_three_serve_after_the_successor_has_died_with_its_new_vote():
    assert None is fault_of_failed_successor(0)


def test_the_invariant_finds_a_successor_that_votes_beside_its_predecessor():
    with EXTRA_VOTE_BUG.planted():
        assert "38:" in fault_of_failed_successor(0)


@pytest.mark.long
@pytest.mark.parametrize("part", range(PARTS))
@pytest.mark.parametrize("nodes", [3, 5])
def test_the_survivors_serve_and_the_replacement_ends_whenever_the_successor_fails(nodes, part):
    """The kind of the failure and the way in which the operator continues alternate from step to step."""
    for step in count(part, PARTS):
        scene = ReplacementScene(nodes)
        successor = scene.start_successor(scene.old, is_same_machine=step % 2 == 0)
        if not scene.until_step(step):
            break
        if step % 3 == 0:
            scene.cut_off(successor)
        else:
            scene.crash(successor)
        scene.check_survivors_serve()
        if step % 5 == 0:
            scene.network.heal()
            successor.start()
        else:
            successor.crash(power_loss=True)
            scene.start_successor(scene.failed_successor(), is_same_machine=step % 5 < 3)
        scene.check_replaced()
    assert step > 20, "a replacement has more steps than that"


def has_joined(scene, node):
    return me(node).identifier in roster(scene).membership.learners


def has_taken_over(scene, node):
    return me(node).identifier in roster(scene).staying


def votes_in_a_data_group(scene, node):
    return me(node).identifier in roster(scene).group(me(scene.survivors[0]).identifier).members


@pytest.mark.parametrize(
    ("nodes", "first_dies_when", "second_dies_when", "names_old_node"),
    [
        (3, has_taken_over, has_joined, True),
        pytest.param(3, has_joined, has_taken_over, False, marks=pytest.mark.long),
        pytest.param(3, votes_in_a_data_group, votes_in_a_data_group, False, marks=pytest.mark.long),
        pytest.param(5, has_taken_over, has_taken_over, True, marks=pytest.mark.long),
    ],
)
def test_a_third_successor_ends_the_replacement_after_two_have_died(
    nodes, first_dies_when, second_dies_when, names_old_node
):
    scene = ReplacementScene(nodes)
    named = scene.old
    for dies_when, is_same_machine in ((first_dies_when, False), (second_dies_when, not names_old_node)):
        successor = scene.start_successor(named, is_same_machine=is_same_machine)
        scene.until(lambda dies_when=dies_when, successor=successor: dies_when(scene, successor))
        scene.crash(successor)
        scene.check_survivors_serve()
        named = scene.old if names_old_node else scene.failed_successor()
    scene.start_successor(named, is_same_machine=False)
    scene.check_replaced()


def test_a_successor_continues_after_a_restart_without_its_options():
    scene = ReplacementScene()
    successor = scene.start_successor(scene.old, is_same_machine=True)
    scene.until(lambda: successor.node.cluster.state.is_awaiting_takeover(me(successor).identifier))
    scene.crash(successor)
    successor.options = StartOptions()
    successor.start()
    scene.until(scene.is_over)


def test_a_second_machine_displaces_a_successor_only_once_that_one_is_stopped():
    scene = ReplacementScene()
    first = scene.start_successor(scene.old, is_same_machine=True)
    scene.until(lambda: has_joined(scene, first))
    with scene.old_meta_log(first):
        second = scene.add(later_ms=1)
        second.options = first.options
        scene.eventually(lambda: second.is_alive and "which is running" in str(second.node.waits_for))
        assert second.host not in {node.ip for node in roster(scene).nodes}
    displaced = me(first).identifier
    scene.crash(first)
    scene.until(lambda: {scene.old.identifier, displaced} <= roster(scene).tombstones)
    assert has_taken_over(scene, second)


def test_a_node_that_only_names_its_predecessor_removes_nobody():
    """Without `--then-remove`, the pair in the meta log only chooses the place on the ring."""
    scene = ReplacementScene()
    added = scene.add(later_ms=1)
    added.options = StartOptions(replaces=scene.old.identifier)
    scene.until(lambda: scene.is_known(added))
    scene.run_ms(5_000)
    assert {scene.old.identifier, me(added).identifier} <= roster(scene).membership.voters


def test_the_takeover_waits_while_a_data_group_lacks_a_live_majority():
    scene = ReplacementScene(5)
    neighbour = scene.at(scene.table.group_of(scene.old.identifier)[1].ip)
    scene.crash(neighbour)
    successor = scene.start_successor(scene.old, is_same_machine=False)
    scene.eventually(lambda: "start the nodes that are off" in (successor.node.report().obstacle or ""))
    assert scene.old.identifier in roster(scene).staying
    neighbour.start()
    scene.until(lambda: has_taken_over(scene, successor))


@pytest.mark.parametrize("nodes", [1, pytest.param(2, marks=pytest.mark.long)])
def test_a_running_node_with_fewer_than_three_replicas_is_replaced(nodes):
    scene = MovingScene(nodes, databases=4).boot()
    scene.write_everywhere()
    old = scene.nodes[0]
    old.may_be_removed = True
    scene.add(later_ms=1).options = StartOptions(replaces=me(old).identifier, removes_replaced=True)
    scene.until(lambda: old.is_removed)
    scene.balanced()
    scene.check_everything()
