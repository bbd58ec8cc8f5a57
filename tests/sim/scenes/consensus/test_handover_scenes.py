"""Hand-overs while meta logs lag, and clean stops while clients write."""

import pytest

from iotdb_cluster.server.requests.account_checks import LOGIN_TIMEOUT_MS
from tests.sim.cluster.handover_scene import (
    HandoverScene,
    fault_of_lagging_header,
    fault_of_stop,
    fault_of_stop_without_leader,
    unknown,
)
from tests.sim.cluster.oracle import Fate
from tests.sim.cluster.scheduler import MS

pytestmark = pytest.mark.slow


def test_a_header_that_lags_costs_no_election_and_leads_once_it_is_level() -> None:
    assert fault_of_lagging_header(0) is None


@pytest.mark.parametrize(("seed", "nodes"), [(0, 3), (1, 3), (2, 5)])
def test_a_clean_stop_of_the_leader_costs_one_election_and_no_unknown_outcome(seed: int, nodes: int) -> None:
    assert fault_of_stop(seed, nodes) is None


@pytest.mark.parametrize("lagging", [0, 1])
def test_a_stopping_leader_prefers_the_target_that_is_level(lagging: int) -> None:
    scene = HandoverScene().begin()
    followers = [scene.header, *scene.others]
    scene.let_lead(scene.first)
    term = scene.raft(scene.first).term
    with scene.lagging(followers.pop(lagging)):
        scene.stop(scene.first)
        (level,) = followers
        assert (True, term + 1) == (scene.raft(level).is_leader, scene.raft(level).term)


def test_a_stopping_leader_insists_if_every_target_lags() -> None:
    scene = HandoverScene(5, replica_num=3).begin()
    leader = scene.header
    scene.let_lead(leader)
    followers = [node for node in scene.replicas() if node is not leader]
    term = scene.raft(leader).term
    with scene.lagging(*followers):
        scene.stop(leader)
        assert (True, [term + 1] * 2) == (scene.has_leader(), [scene.raft(node).term for node in followers])


def test_a_leader_passes_over_a_target_that_stops_too() -> None:
    scene = HandoverScene(5).begin()
    scene.let_lead(scene.first)
    term = scene.raft(scene.first).term
    best = min((node for node in scene.nodes if node is not scene.first), key=lambda n: n.node.context.me.identifier)
    scene.stop(best, scene.first)
    assert {term + 1} == {scene.raft(node).term for node in scene.nodes if node.is_alive}
    assert scene.has_leader()


def test_a_stopping_node_refuses_the_writes_that_wait_for_a_leader() -> None:
    assert fault_of_stop_without_leader(0) is None


@pytest.mark.parametrize("is_new_login", [False, True], ids=["for a new database", "to confirm its login"])
def test_a_stopping_node_refuses_a_write_that_waits_for_the_meta_group(is_new_login: bool) -> None:
    scene = HandoverScene(write_deadline_ms=20_000).begin()
    client = scene.log_in_at(scene.first)
    if is_new_login:
        client.hang_up()
    scene.stop(scene.header, *scene.others)
    scene.run_ms(2 * scene.knobs.election_timeout_max_ms)
    # The node stops before it would give up waiting for a quorum.
    scene.first.in_ms(100 + (LOGIN_TIMEOUT_MS if is_new_login else 0), scene.first.stop_politely)
    new_database = next(path for path in scene.space.databases if path != scene.database)
    attempt = scene.do(lambda client: client.insert_row(new_database))
    assert attempt is not None
    assert (Fate.REFUSED, True) == (attempt.fate, "this node stops" in attempt.answer)


@pytest.mark.parametrize(("pause_ms", "fates"), [(300, {Fate.ACKED}), (1_400, {Fate.ACKED, Fate.REFUSED})])
def test_a_stopping_node_waits_for_the_writes_that_it_has_forwarded(pause_ms: int, fates: set[Fate]) -> None:
    """The leader stands still. One write is on its way there, and another one waits to share the next request."""
    scene = HandoverScene(election_timeout_min_ms=2_000, election_timeout_max_ms=3_000, write_deadline_ms=20_000)
    scene.begin()
    for group in scene.data_groups():
        scene.let_lead(scene.header, group)
    (stopping,) = scene.others
    with scene.writing() as attempts:
        scene.header.pause()
        scene.run_ms(20)
        waiting = scene.waiting_at(stopping)
        scene.scheduler.after(pause_ms * MS, scene.header.resume)
        scene.stop(stopping)
    assert [] == unknown(attempts)
    assert (2, fates) == (len(waiting), {attempt.fate for attempt in waiting})


@pytest.mark.long
def test_a_stop_of_all_nodes_at_once_gives_no_unknown_outcome() -> None:
    scene = HandoverScene(write_deadline_ms=20_000).begin()
    with scene.writing() as attempts:
        scene.stop(*scene.nodes)
    assert [] == unknown(attempts)
    for node in scene.nodes:
        node.start()
    scene.check_everything()
