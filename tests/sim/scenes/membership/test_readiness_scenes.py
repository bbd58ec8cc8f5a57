"""When `/readyz` passes (docs/internals/life-cycle.md, "Readiness")."""

import re

import pytest

from iotdb_cluster.types.identity import META_GROUP
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.readiness import faults, until_faults, until_ready

pytestmark = pytest.mark.slow


def entries_behind(scene, node):
    leaders = {member.group: member.raft.commit_index for _, member in scene.members() if member.raft.is_leader}
    return sum(index - scene.member(node, group).applied.index for group, index in leaders.items())


def scene_with_a_returning_node():
    """The node has missed many entries, and gets them one by one over a slow link."""
    scene = MovingScene(databases=2, append_max_entries=1).boot()
    late = next(node for node in scene.nodes if node is not scene.leader())
    scene.crash(late)
    scene.write(120)
    scene.network.slow[late.place] = 100
    late.start()
    return scene, late


@pytest.mark.long
def test_a_node_that_returns_is_ready_only_with_what_it_has_missed():
    """It knows all leaders long before. The stop of the next node would pause the writes until it has caught up."""
    scene, late = scene_with_a_returning_node()
    until_faults(scene, late, lambda found: ["caught_up"] == list(found) and "are applied" in found["caught_up"])
    assert entries_behind(scene, late) > 50
    until_ready(scene, late)
    assert 0 == entries_behind(scene, late)


@pytest.mark.long
def test_it_also_waits_for_what_was_written_while_it_caught_up():
    scene, late = scene_with_a_returning_node()
    until_faults(scene, late, lambda found: re.match("data .* are applied", found.get("caught_up", "")))
    scene.run_ms(500)
    scene.write(60)
    assert "caught_up" in faults(late)
    until_ready(scene, late)
    assert 0 == entries_behind(scene, late)


def test_a_node_that_lags_later_stays_ready():
    scene = MovingScene(databases=2, append_max_entries=1).boot()
    scene.run_ms(5_000)
    slow = next(node for node in scene.nodes if node is not scene.leader())
    scene.network.slow[slow.place] = 100
    for _ in range(60):
        scene.write()
        assert {} == faults(slow)
    assert entries_behind(scene, slow) > 0


def test_the_death_of_the_leader_makes_no_other_node_unready_but_the_loss_of_the_majority_does():
    scene = MovingScene(databases=2).boot()
    dead = scene.leader()
    first, second = (node for node in scene.nodes if node is not dead)
    scene.crash(dead)
    scene.until(lambda: scene.member(first, META_GROUP).leader is None)
    for _ in range(100):
        assert [{}, {}] == [faults(first), faults(second)]
        scene.run_ms(50)
    scene.crash(second)
    until_faults(scene, first, lambda found: {"leaders", "linearizable_read"} == found.keys(), 10_000)


@pytest.mark.long
def test_a_node_that_joins_makes_no_other_node_unready():
    scene = MovingScene(databases=2).boot()
    old = list(scene.nodes)
    new = scene.add()
    for _ in range(200):
        scene.run_ms(20)
        assert [{}, {}, {}] == [faults(node) for node in old]
    until_ready(scene, new)


@pytest.mark.long
def test_a_successor_is_not_ready_while_its_predecessor_votes():
    """Two of four voters are no majority, so the stop of one more node would end all writes."""
    scene = MovingScene(databases=2).boot()
    successor, other, _ = scene.nodes
    lost = successor.node.context.me
    scene.wipe(successor)
    successor.joins = True
    successor.start()
    until_faults(scene, successor, lambda found: ["predecessor_gone"] == list(found))
    scene.run_ms(5_000)
    assert {"predecessor_gone": f"this node replaces node {lost.identifier}, which still votes"} == faults(successor)
    scene.growing.operator.remove(lost)
    until_ready(scene, successor)
    scene.crash(other)
    scene.write_everywhere()


def test_after_a_start_of_all_nodes_none_is_ready_before_it_has_applied_its_log():
    """A new leader names the commit index of its snapshot, until it has committed an entry of its own."""
    scene = MovingScene(databases=1, log_keep_entries=10, append_max_entries=1).boot()
    scene.write(20)
    scene.sql("FLUSH")
    scene.run_ms(2_000)
    scene.write(5)
    group = scene.owner(scene.space.databases[0])
    committed = scene.member(scene.leader(group), group).raft.commit_index
    scene.restart_all()
    # This group elects its leader last.
    for node in scene.nodes:
        scene.member(node, group).suspend()
    scene.run_ms(5_000)
    for node in scene.nodes:
        scene.member(node, group).resume()
    scene.until(lambda: any(node.node._controllers.readiness.backlog is None for node in scene.nodes))
    first = next(node for node in scene.nodes if "caught_up" not in faults(node))
    assert scene.member(first, group).applied.index >= committed
