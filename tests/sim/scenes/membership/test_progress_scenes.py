"""Groups commit and changes end while one node stays dead, told step by step."""

from itertools import product

import pytest

from iotdb_cluster.cluster.replication.group_client import SILENT_MS
from iotdb_cluster.protocol.payloads.moves import MetaStep
from iotdb_cluster.topology.moves import MoveStep
from iotdb_cluster.topology.placement import spaced
from iotdb_cluster.types.identity import GroupId
from tests.sim.cluster.changes import ChangeCheck
from tests.sim.cluster.move_crashes import STEPS, MoveCrash, Stage, Victims, crash_in_move, flush_at_different_moments
from tests.sim.cluster.moving_scene import MINUTE_MS, MovingScene
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.oracle import Fate
from tests.sim.cluster.progress import check_commits, check_writes
from tests.sim.cluster.spread_scene import SpreadScene

pytestmark = pytest.mark.slow

CRASHES = [MoveCrash(*each) for each in product(STEPS, Stage, (Victims.LEADER, Victims.ALL))]

FIRST_CRASHES = (
    MoveCrash(MoveStep.INSTALL, Stage.LOGGED, Victims.ALL),
    MoveCrash(MetaStep.FLIP, Stage.COMMITTED, Victims.LEADER),
    MoveCrash(MoveStep.DISCARD, Stage.LOGGED, Victims.ALL),
)
"""These run before every change lands, the others with the long tests."""


def kill_for_good(scene: MovingScene, node: SimNode) -> None:
    scene.crash(node)
    scene.faulty = [node]


def replicas_of(scene: MovingScene, group: GroupId) -> list[SimNode]:
    """The machines of a group, its header first."""
    return [scene.at(node.ip) for node in scene.table.group_of(group)]


def data_files(node: SimNode, group: GroupId) -> set[bytes]:
    return {node.disk.read(path) for path in node.disk.files() if path.startswith(f"data/{group}/root.")}


@pytest.mark.long
@pytest.mark.parametrize(
    "crash", [pytest.param(each, marks=() if each in FIRST_CRASHES else pytest.mark.long) for each in CRASHES], ids=str
)
def test_a_move_ends_after_a_crash_while_a_replica_of_both_groups_stays_dead(crash: MoveCrash) -> None:
    scene = SpreadScene(4, devices=6).begin()
    source = scene.owner(scene.database)
    (target,) = set(spaced(scene.table.headers, source, 2)) - {source}
    header, follower, dead = replicas_of(scene, source)
    assert dead in replicas_of(scene, target)
    kill_for_good(scene, dead)
    check_commits(scene)
    flush_at_different_moments(scene, [header])
    assert data_files(header, source) != data_files(follower, source)

    scene.start_alter(header, 2)
    assert crash_in_move(scene, crash, MINUTE_MS), "the step does not come"

    check_commits(scene)
    scene.run_until(ChangeCheck(scene.growing).objection, 20 * scene.short_ms, "the move does not end")
    assert {source, target} == set(scene.bucket_owners())
    check_writes(scene)
    scene.heal_everything()
    scene.check_everything()


def test_a_node_outside_a_group_does_not_wait_for_its_dead_header_at_every_write() -> None:
    scene = SpreadScene(4, devices=1).begin()
    replicas = replicas_of(scene, scene.owner(scene.database))
    (outside,) = set(scene.nodes) - set(replicas)
    kill_for_good(scene, replicas[0])
    check_commits(scene)
    scene.write_via(outside, scene.database)  # this one finds out that the header is silent

    for pause_ms in (0, SILENT_MS):
        scene.run_ms(pause_ms)
        assert Fate.ACKED is scene.write_via(outside, scene.database).fate


def test_a_node_outside_a_group_finds_the_successor_of_a_leader_with_a_full_disk() -> None:
    """If a follower refused writes for its own disk, the sender would take it for the leader, and ask nobody else.

    See docs/internals/consensus.md, "Safe retries".
    """
    scene = SpreadScene(4, devices=1).begin()
    group = scene.owner(scene.database)
    (outside,) = set(scene.nodes) - set(replicas_of(scene, group))
    full = scene.leader(group)
    assert Fate.ACKED is scene.write_via(outside, scene.database).fate  # From now on, it asks this leader first.

    full.fill_disk()
    scene.until(lambda: not scene.member(full, group).raft.is_leader)

    attempt = scene.write_via(outside, scene.database)
    assert Fate.ACKED is attempt.fate, attempt


def test_a_leader_with_a_full_disk_hands_over_while_its_group_waits_for_a_dead_learner() -> None:
    scene = SpreadScene(4, devices=1).begin()
    group = scene.owner(scene.database)
    header, follower, leaving = replicas_of(scene, group)
    (dead,) = set(scene.nodes) - {header, follower, leaving}
    kill_for_good(scene, dead)
    scene.remove(leaving)
    scene.until(lambda: bool(scene.member(header, group).raft.committed_membership.learners))
    full = scene.leader(group)

    full.fill_disk()
    scene.until(lambda: not scene.member(full, group).raft.is_leader)

    attempt = scene.write_via(follower, scene.database)
    assert Fate.ACKED is attempt.fate, attempt


@pytest.mark.long
def test_a_node_that_dies_while_the_only_spare_node_leaves_is_replaced() -> None:
    """The removal waits for the dead node, and the three nodes that stay are too few to remove that one."""
    scene = MovingScene(4, databases=4).boot()
    scene.write_everywhere()
    leaving, dead = scene.nodes[:2]
    kill_for_good(scene, dead)
    scene.remove(leaving)
    scene.until(lambda: bool(scene.growing.roster().leaving))

    ChangeCheck(scene.growing).check(patience_ms=5 * scene.short_ms)

    assert {node.host for node in scene.nodes[2:]} == {node.ip for node in scene.table.nodes}
    scene.heal_everything()
    scene.check_everything()


@pytest.mark.long
def test_a_dead_node_of_three_is_replaced_while_a_large_database_spreads() -> None:
    scene = SpreadScene(3, devices=3).begin()
    kill_for_good(scene, scene.nodes[0])
    changes = ChangeCheck(scene.growing)
    changes.hold_copies()
    scene.start_alter(scene.nodes[1], 3)
    scene.until(lambda: bool(scene.newest_state().moves.records))

    changes.check(patience_ms=0)

    assert {node.host for node in scene.nodes[1:]} == {node.ip for node in scene.table.nodes}
    scene.heal_everything()
    scene.check_everything()
