"""Any one node may fail while a running node is replaced (docs/internals/life-cycle.md, "Replacing a node")."""

from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.controllers import loop
from iotdb_cluster.cluster.controllers.members.membership import next_meta_membership
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from tests.sim.bugs.cluster.replacement_bugs import MISSING_VOTE_BUG
from tests.sim.cluster.replacement_scene import RunningReplacementScene, fault_of_failed_bystander
from tests.sim.cluster.world import Violated

pytestmark = pytest.mark.slow

MOST_STEPS = 200
EVEN_STEPS = range(0, MOST_STEPS, 2)
ODD_STEPS = range(1, MOST_STEPS, 2)
EARLY_STEPS = range(12)
"""The votes of the meta group are swapped within these steps."""


def test_three_nodes_of_four_serve_after_a_bystander_has_died_at_the_takeover():
    assert None is fault_of_failed_bystander(0)


def test_they_do_not_if_the_predecessor_loses_its_vote_first():
    with MISSING_VOTE_BUG.planted():
        assert "root.new0" in fault_of_failed_bystander(0)


def test_the_invariant_finds_that_mistake_even_if_no_node_fails():
    with MISSING_VOTE_BUG.planted(), pytest.raises(Violated, match="39:"):
        RunningReplacementScene().check_replaced()


@pytest.mark.parametrize(("nodes", "is_old_leading"), [(3, True), pytest.param(5, False, marks=pytest.mark.long)])
def test_no_membership_of_any_group_depends_on_a_single_node(nodes, is_old_leading):
    scene = RunningReplacementScene(nodes, is_old_leading=is_old_leading)
    while scene.until_step(1):
        scene.check_any_node_may_fail()
    scene.check_replaced()


@pytest.mark.long
@pytest.mark.parametrize("victim", range(4), ids=["old node", "new node", "a bystander", "another bystander"])
@pytest.mark.parametrize(
    ("nodes", "is_old_leading", "steps"),
    [(3, True, EVEN_STEPS), (3, True, ODD_STEPS), (3, False, EARLY_STEPS), (5, True, range(1, MOST_STEPS, 5))],
    ids=str,
)
def test_the_others_serve_and_the_replacement_ends_whenever_one_node_fails(nodes, is_old_leading, steps, victim):
    """The node crashes, or at every third step is cut off. The old node never returns, and any other one does."""
    for step in steps:
        scene = RunningReplacementScene(nodes, is_old_leading=is_old_leading)
        failed = (scene.predecessor, scene.successor, scene.bystanders[0], scene.bystanders[-1])[victim]
        if not scene.until_step(step) or not failed.is_alive:
            assert step > 20, "a replacement has more steps than that"
            break
        if step % 3 == 2:
            scene.cut_off(failed)
        else:
            scene.crash(failed)
        scene.check_serving_without(failed)
        if failed is scene.predecessor:
            failed.crash(power_loss=True)
            failed.is_removed = True
        elif not failed.is_alive:
            failed.start()
        scene.network.heal()
        scene.check_replaced()


def test_the_old_node_keeps_its_vote_until_the_successor_of_a_dead_successor_gets_one():
    scene = RunningReplacementScene()
    scene.until(lambda: scene.growing.roster().joining)
    first = scene.growing.roster().joining[0].identifier
    with patch.object(loop, "next_meta_membership", without_catching_up(first)):
        scene.until(scene.has_taken_over)
        scene.crash(scene.successor)
        scene.check_serving_without(scene.successor)
    scene.run_ms(5 * scene.short_ms)
    assert scene.old.identifier in scene.growing.roster().membership.voters
    scene.successor.is_removed = True
    scene.add(later_ms=1).options = StartOptions(replaces=first, removes_replaced=True)
    scene.check_replaced()


def without_catching_up(node):
    """Return the meta leader's decision for the case that `node` never counts as caught up."""
    return lambda *arguments, caught_up, **options: next_meta_membership(*arguments, caught_up - {node}, **options)
