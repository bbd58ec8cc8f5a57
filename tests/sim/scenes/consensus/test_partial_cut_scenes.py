"""A leader that some nodes cannot call hands its groups over, and gets none back while that lasts."""

import pytest

from iotdb_cluster.cluster.controllers.leaders.reachability import Reachability
from iotdb_cluster.types.identity import META_GROUP
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.oracle import Fate

pytestmark = pytest.mark.slow


def nobody_calls_it(scene, leader, first, second):
    scene.network.firewalled |= {(first.place, leader.place), (second.place, leader.place)}


def one_cannot_call_it(scene, leader, first, second):
    scene.network.firewalled.add((first.place, leader.place))


def one_link_is_cut(scene, leader, first, second):
    scene.network.split([leader.place], [first.place])


CUTS = [one_link_is_cut, *(pytest.param(cut, marks=pytest.mark.long) for cut in (nobody_calls_it, one_cannot_call_it))]


def leaders(scene):
    groups = [META_GROUP, *scene.data_groups()]
    return [(scene.leader(group).number, scene.member(scene.leader(group), group).raft.term) for group in groups]


def play(cut):
    scene = MovingScene().boot()
    scene.write_everywhere()
    scene.run_ms(5_000)
    leader = scene.leader()
    others = [node for node in scene.nodes if node is not leader]
    cut(scene, leader, *others)

    scene.run_ms(8_000)
    after_the_cut = leaders(scene)
    for node in others:
        attempts = [scene.write_via(node, group) for group in scene.space.databases]
        assert all(attempt is not None and attempt.fate is Fate.ACKED for attempt in attempts), "writes stall"
    scene.run_ms(45_000)
    assert after_the_cut == leaders(scene), "the leadership flaps"
    return scene


@pytest.mark.long
@pytest.mark.parametrize("cut", CUTS)
def test_writes_resume_and_groups_return_to_their_headers_afterwards(cut):
    scene = play(cut)
    scene.network.heal()
    scene.until(
        lambda: all(member.raft.is_leader == (member.group == member.raft.me) for member in data_members(scene))
    )
    scene.check_everything()


def test_a_leader_that_is_cut_off_hands_over_although_all_others_were_cut_off_a_moment_ago():
    """Those nodes get no group for 30 rounds, unless nobody else can take it."""
    scene = MovingScene(databases=4).boot()
    scene.write_everywhere()
    leader = scene.leader()
    first, second = (node for node in scene.nodes if node is not leader)
    scene.network.split([first.place], [second.place])
    scene.run_ms(6_000)
    scene.network.heal()
    nobody_calls_it(scene, leader, first, second)

    scene.run_ms(8_000)

    assert [] == [member.group for node, member in scene.members() if node is leader and member.raft.is_leader]
    assert all(scene.write_via(first, group).fate is Fate.ACKED for group in scene.space.databases)


def test_a_leader_with_a_full_disk_hands_over_although_all_others_were_cut_off_a_moment_ago():
    scene = MovingScene(databases=4).boot()
    scene.write_everywhere()
    full, first, second = scene.nodes
    scene.network.split([first.place], [second.place])
    scene.run_ms(6_000)
    scene.network.heal()
    full.fill_disk()

    scene.run_ms(8_000)

    assert full not in [scene.leader(group) for group in scene.data_groups()]
    assert all(scene.write_via(first, group).fate is Fate.ACKED for group in scene.space.databases)


def data_members(scene):
    return [member for _, member in scene.members() if member.group != META_GROUP]


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "mistake", "symptom"),
    [("is_cut_off", False, "writes stall"), ("should_lead", lambda self, peer: True, "writes stall|flaps")],
)
def test_planted_bugs_are_found(monkeypatch, name, mistake, symptom):
    monkeypatch.setattr(Reachability, name, mistake)
    with pytest.raises(AssertionError, match=symptom):
        play(one_link_is_cut)


def test_a_node_that_stops_and_starts_cuts_nobody_off():
    scene = MovingScene().boot()
    scene.run_ms(5_000)
    lost, *others = scene.nodes
    for act in (lambda: scene.crash(lost), lost.start):
        act()
        for _ in range(80):
            scene.run_ms(100)
            assert not any(node.node.parts().reachability.is_cut_off for node in (*others, lost) if node.is_alive)
