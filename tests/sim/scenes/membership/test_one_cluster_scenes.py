"""A machine that lost its disk does not become a second cluster, and no survivor stops a rescued one."""

from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster.protocol.rpc.handshake import Greeting
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.introduction import Introduction
from tests.client.reports import merge_reports
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.watch import Watch

pytestmark = pytest.mark.slow

LONG_MS = 15_000
"""Time for several elections, and for several checks of the callers."""


def watch_apart(node: SimNode) -> None:
    """The machine is to bootstrap a cluster of its own. The invariants hold in each cluster by itself."""
    node.hardware = replace(node.hardware, watch=Watch(node.hardware.fault, lambda what: None))


class GrownCluster(MovingScene):
    """A cluster that began on one machine. The `seed_nodes` of all machines name only that one."""

    def __init__(self, size: int = 3, *, restarts_alone: bool = False) -> None:
        super().__init__(nodes=1, databases=2)
        self.boot()
        self.write_everywhere()
        self.copy_of_lone_node = self.nodes[0].disk.copy(Random("copy"))
        if restarts_alone:
            self.restart(self.nodes[0])
            self.settle()
        for _ in range(size - 1):
            self.add()
        self.balanced()
        self.growing.operator.set_replicas(3)
        self.balanced()
        self.write_everywhere()
        self.first, *self.others = self.nodes
        self.lost: Node = self.first.node.context.me

    def lose_first_disk(self) -> None:
        self.wipe(self.first)
        self.first.settings = replace(self.first.settings, bootstrap_listen_ms=-1)
        self.first.may_be_refused = True

    def bootstrap_second_cluster(self) -> None:
        """The first machine starts while it hears nobody. The network stays cut."""
        self.lose_first_disk()
        watch_apart(self.first)
        self.cut_off(self.first)
        self.first.start()
        self.until(lambda: self.first.node.cluster.state.is_bootstrapped)

    def grow_second_cluster(self) -> SimNode:
        added = self.add()
        added.hardware = self.first.hardware
        self.network.heal()
        self.cut_off(self.first, added)
        self.until(lambda: added.is_alive and added.node.context.me in added.node.cluster.state.nodes)
        self.run_ms(3_000)
        return added

    def restart(self, node: SimNode) -> None:
        node.crash(power_loss=True)
        node.start()


def problems(*nodes: SimNode) -> dict[str, str]:
    return {each.kind: each.message for each in merge_reports([node.node.report() for node in nodes]).problems}


def hello_without_secret(scene: MovingScene, to: SimNode, introduction: Introduction) -> None:
    connection = scene.clients[0].caller.connect(to.host, 9003, "MetaExtension")
    connection.call("hello", (Greeting(b"", introduction).request(),), 1_000, lambda answer: None)


@pytest.mark.long
def test_the_first_machine_hears_its_old_cluster_and_does_not_bootstrap() -> None:
    """It is the only seed node.

    A second cluster would acknowledge writes that the first one never sees. See docs/internals/consensus.md, "No second
    cluster".
    """
    scene = GrownCluster()
    scene.lose_first_disk()
    scene.first.start()
    node = scene.first.node
    scene.run_ms(LONG_MS)
    assert (False, None) == (scene.first.is_alive, node.identity.cluster_id)
    assert f"'iotdb-cluster replace {scene.lost.identifier}'" in str(scene.first.refusal)


def test_seed_nodes_that_hear_only_each_other_bootstrap_when_the_last_one_has_listened() -> None:
    scene = MovingScene(databases=2)
    for node in scene.nodes:
        node.settings = replace(node.settings, bootstrap_listen_ms=-1)
        node.start()
        scene.run_ms(node.settings.member_call_ms - 500)
    assert not any(node.node.cluster.state.is_bootstrapped for node in scene.nodes)
    scene.boot().write_everywhere()


@pytest.mark.long
@pytest.mark.parametrize("restarts", [False, True])
def test_members_without_a_majority_keep_it_from_bootstrapping_until_they_are_stopped(restarts: bool) -> None:
    scene = GrownCluster()
    survivor, dead = scene.others
    scene.lose_first_disk()
    dead.crash(power_loss=True)
    if restarts:
        scene.restart(survivor)
    scene.first.start()
    scene.run_ms(LONG_MS)
    assert not scene.first.is_alive
    assert "stop its nodes" in str(scene.first.refusal)

    survivor.crash(power_loss=False)
    watch_apart(scene.first)
    scene.first.start()
    scene.until(lambda: scene.first.node.cluster.state.is_bootstrapped)


@pytest.mark.long
def test_it_joins_through_the_members_that_call_it_and_the_lost_node_is_removed() -> None:
    scene = GrownCluster()
    scene.lose_first_disk()
    scene.first.joins = True
    scene.first.start()
    scene.until(lambda: scene.is_known(scene.first))
    scene.growing.operator.remove(scene.lost)
    scene.balanced()
    assert {} == problems(*scene.nodes)
    scene.check_everything()


def test_a_node_whose_seed_nodes_are_silent_does_not_join_a_cluster_that_calls_it() -> None:
    scene = GrownCluster()
    scene.lose_first_disk()
    scene.first.settings = replace(scene.first.settings, seed_nodes="10.0.0.9:9003:40010")
    scene.first.joins = True
    scene.first.start()
    scene.run_ms(LONG_MS)
    assert scene.first.node.identity.cluster_id is None


@pytest.mark.long
def test_a_lone_second_cluster_stops_when_it_hears_a_live_majority_and_at_each_later_start() -> None:
    scene = GrownCluster()
    scene.bootstrap_second_cluster()
    second_id = scene.first.node.cluster.state.cluster_id.hex()
    scene.network.heal()
    for _ in range(2):
        scene.first.refusal = None
        scene.first.start()
        scene.until(lambda: not scene.first.is_alive, LONG_MS)
        assert f"'iotdb-cluster replace {scene.lost.identifier}'" in str(scene.first.refusal)
        assert "backup --from-dir" in str(scene.first.refusal)
    # The members remember who answered there, so nobody is told to start that node again.
    found = problems(*scene.others)
    assert ["node_of_other_cluster"] == list(found)
    assert second_id in found["node_of_other_cluster"]


@pytest.mark.parametrize("restarts_alone", [pytest.param(False, marks=pytest.mark.long), True])
@pytest.mark.parametrize("unheard_starts", [pytest.param(1, marks=pytest.mark.long), 4])
def test_a_copy_from_the_time_when_the_node_was_alone_stops_for_good(restarts_alone: bool, unheard_starts: int) -> None:
    """In its own log it is the only voter, so it elects itself. Starts that nobody hears raise its terms."""
    scene = GrownCluster(restarts_alone=restarts_alone)
    first = scene.first
    first.crash(power_loss=False)
    scene.put_disk(first, scene.copy_of_lone_node)
    watch_apart(first)
    scene.cut_off(first)
    for _ in range(unheard_starts):
        if first.is_alive:
            first.crash(power_loss=False)
        first.start()
        scene.run_ms(3_000)
    first.may_fail, first.may_be_refused = 1, True
    scene.network.heal()
    scene.until(lambda: not first.is_alive, LONG_MS)
    assert all(node.is_alive for node in scene.others)

    scene.cut_off(first)
    first.start()
    scene.run_ms(3_000)
    assert not first.is_alive
    assert "iotdb-cluster rejoin" in str(first.refusal)
    scene.write_everywhere()


@pytest.mark.long
def test_a_restarted_survivor_never_stops_a_rescued_cluster() -> None:
    scene = GrownCluster()
    survivor, dead = scene.others
    for node in (survivor, dead):
        node.crash(power_loss=True)
    scene.bootstrap_second_cluster()
    scene.network.heal()
    survivor.start()
    scene.run_ms(LONG_MS)
    assert scene.first.is_alive and survivor.is_alive
    assert survivor.host in problems(scene.first)["called_by_other_cluster"]

    survivor.crash(power_loss=False)
    scene.run_ms(LONG_MS)
    assert {} == problems(scene.first)


@pytest.mark.long
def test_members_without_a_live_majority_stop_it_only_once_they_have_one() -> None:
    scene = GrownCluster()
    scene.bootstrap_second_cluster()
    # Both run and answer, but they cannot elect a leader.
    scene.network.heal()
    scene.network.split(*([node.place] for node in scene.others))
    scene.run_ms(LONG_MS)
    assert scene.first.is_alive
    assert f"replace {scene.lost.identifier}" in problems(scene.first)["called_by_other_cluster"]
    scene.network.heal()
    scene.until(lambda: not scene.first.is_alive, LONG_MS)


@pytest.mark.long
def test_a_second_cluster_that_has_grown_only_reports_the_problem_also_after_a_restart() -> None:
    scene = GrownCluster()
    scene.bootstrap_second_cluster()
    added = scene.grow_second_cluster()
    scene.network.heal()
    scene.run_ms(LONG_MS)
    assert ["called_by_other_cluster", "zone_holds_all_replicas"] == list(problems(scene.first, added))
    assert ["node_of_other_cluster"] == list(problems(*scene.others))
    identifiers, _, statuses, *_ = scene.attempt("SHOW CLUSTER", scene.others[0]).columns
    assert [b"Unknown"] == statuses.values[identifiers.values == scene.lost.identifier].tolist()

    added.crash(power_loss=True)
    scene.restart(scene.first)
    scene.run_ms(LONG_MS)
    assert scene.first.is_alive


@pytest.mark.long
def test_a_cluster_that_has_removed_the_address_neither_stops_it_nor_is_a_problem() -> None:
    scene = GrownCluster(size=4)
    scene.bootstrap_second_cluster()
    scene.growing.operator.remove(scene.lost)
    scene.until(lambda: all(scene.lost not in node.node.cluster.state.nodes for node in scene.others), 5 * 60_000)
    # The leader still sends notices of the removal to that address.
    scene.network.heal()
    scene.run_ms(LONG_MS)
    assert {} == problems(scene.first)
    assert {} == problems(*scene.others)


@pytest.mark.long
def test_callers_with_another_secret_neither_keep_it_from_bootstrapping_nor_stop_it() -> None:
    scene = GrownCluster()
    scene.lose_first_disk()
    scene.first.settings = replace(scene.first.settings, cluster_secret="a new configuration")
    watch_apart(scene.first)
    scene.first.start()
    scene.run_ms(LONG_MS)
    assert {} == problems(scene.first)


@pytest.mark.long
def test_a_proof_that_is_passed_on_from_another_address_stops_nobody() -> None:
    scene = GrownCluster()
    scene.bootstrap_second_cluster()
    scene.network.heal()
    scene.network.firewalled |= {(node.place, scene.first.place) for node in scene.others}
    real = scene.others[0].node.introductions.own()
    # The simulated network finds a machine by the last number of an address, so this one acts as a relay.
    hello_without_secret(scene, scene.first, replace(real, node=replace(real.node, ip="10.9.9.2")))
    scene.run_ms(LONG_MS)
    assert {} == problems(scene.first)
    hello_without_secret(scene, scene.first, real)
    scene.until(lambda: not scene.first.is_alive, LONG_MS)


def test_a_hello_alone_proves_nothing() -> None:
    """A caller without the secret names a real node of another cluster, which does not have this address."""
    scene = MovingScene(nodes=2, databases=2, replica_num=1)
    for node in scene.nodes:
        node.settings = replace(node.settings, seed_nodes=f"{node.host}:9003:40010")
        watch_apart(node)
        node.start()
    scene.run_ms(5_000)
    called, named = scene.nodes
    members = (replace(called.node.context.me, identifier=NodeId(7)),)
    hello_without_secret(scene, called, replace(named.node.introductions.own(), members=members))
    scene.run_ms(5_000)
    assert [{}, {}] == [problems(called), problems(named)]
    # The two nodes have asked each other once, and do not go on.
    carried = scene.network.carried
    scene.run_ms(LONG_MS)
    assert carried == scene.network.carried
