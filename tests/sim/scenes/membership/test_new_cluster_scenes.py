"""A new cluster elects its leaders, raises its format and stores its first password before it serves clients."""

import hashlib
import traceback
from dataclasses import replace
from unittest.mock import patch

import pytest

from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.rpc.transport import Port
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.storage.logstore.identity import IdentityStore
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.helpers.passwords import has_parameters, matches_secret
from iotdb_cluster.types.incarnations import OLD_INCARNATION
from iotdb_cluster.types.plans import SetStorageGroupPlan
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.scene import Scene


def start_until_bootstrapped(scene):
    """Start all nodes, and return the first one that knows the cluster, at the moment when it does."""
    for node in scene.nodes:
        node.start()

    def knowing():
        return [node for node in scene.nodes if node.node.cluster.state.is_bootstrapped]

    scene.run_until(lambda: None if knowing() else "no bootstrap", 60_000, "the bootstrap")
    return knowing()[0]


def create_at(scene, node, database):
    scene.clients[0].around.hosts = lambda: (node.host,)
    assert scene.do(lambda client: client.make_database(database))
    return node.node.cluster.state


@pytest.mark.parametrize("nodes", [1, 3])
def test_the_first_client_meets_the_newest_format(nodes):
    scene = Scene(nodes=nodes)
    first = start_until_bootstrapped(scene)
    state = create_at(scene, first, "root.first")
    assert NEWEST_FORMAT == state.format
    assert OLD_INCARNATION != state.incarnation_of("root.first")
    assert first.node.parts().writes.databases.separates_policies("root.first")
    assert has_parameters(state.accounts.main_secret)


def test_so_does_a_plan_that_comes_without_a_login():
    scene = Scene()
    first = start_until_bootstrapped(scene)
    other = next(node for node in scene.nodes if node is not first).node
    request = structs.ExecutNonQueryReq(planBytes=encode_plan(SetStorageGroupPlan("root.first")))

    async def send(client):
        return await other.peers.transport.call(
            first.node.context.me, Port.META, "executeNonQueryPlan", (request,), 5_000
        )

    assert 200 == scene.do(send).statusType.code
    assert OLD_INCARNATION != first.node.cluster.state.incarnation_of("root.first")


def test_a_node_that_dies_right_after_the_bootstrap_does_not_hold_the_format():
    scene = Scene()
    first = start_until_bootstrapped(scene)
    dead = next(node for node in scene.nodes if node is not first)
    dead.crash(power_loss=True)
    assert NEWEST_FORMAT == create_at(scene, first, "root.first").format
    dead.start()
    scene.check_everything()


def test_a_node_that_asks_to_join_at_once_does_not_hold_the_format():
    scene = MovingScene(nodes=1, databases=2)
    first = start_until_bootstrapped(scene)
    scene.add()
    scene.until(lambda: len(first.node.cluster.state.nodes) == 2)
    assert NEWEST_FORMAT == first.node.cluster.state.format


def test_no_node_computes_a_hash_in_a_turn(monkeypatch):
    """A hash takes a slow machine longer than an election timeout, and a turn holds up all groups."""
    scrypt, in_turn = hashlib.scrypt, []

    def watched(*arguments, **options):
        in_turn.append(any(frame.name == "turn" for frame in traceback.extract_stack()))
        return scrypt(*arguments, **options)

    monkeypatch.setattr(hashlib, "scrypt", watched)
    scene = Scene().boot()
    scene.run_ms(1_000)
    assert [False] * 4 == in_turn, "the leader makes the hash, and each node compares it with its setting"


def test_a_reset_of_the_password_waits_for_the_format():
    scene = Scene()
    first = start_until_bootstrapped(scene)
    other = next(node for node in scene.nodes if node is not first).node

    async def reset(client):
        return await other.peers.transport.call(first.node.context.me, Port.META, "resetPassword", ("chosen",), 5_000)

    scene.do(reset)
    secret = first.node.cluster.state.accounts.main_secret
    assert has_parameters(secret)
    assert matches_secret("chosen", secret)


def ms_until_led(scene, groups):
    """Start the nodes, and return the time until so many groups have a leader."""
    began_us = scene.scheduler.now_us
    for node in scene.nodes:
        node.start()
    scene.until(lambda: groups == sum(member.raft.is_leader for _, member in scene.members()))
    return (scene.scheduler.now_us - began_us) // 1_000


def single_node(listen_ms):
    scene = MovingScene(nodes=1, databases=1)
    (node,) = scene.nodes
    node.settings = replace(node.settings, bootstrap_listen_ms=listen_ms)
    return scene


@pytest.mark.parametrize("listen_ms", [0, 2_000])
def test_a_new_single_node_listens_for_an_earlier_cluster_but_waits_for_no_election_timeout(listen_ms):
    scene = single_node(listen_ms)
    assert listen_ms <= ms_until_led(scene, groups=2) < listen_ms + scene.knobs.election_timeout_min_ms


def test_a_single_node_waits_for_the_election_timeout_after_a_restart():
    scene = single_node(0).boot()
    scene.crash(scene.nodes[0])
    assert ms_until_led(scene, groups=1) >= scene.knobs.election_timeout_min_ms


def test_so_does_a_node_that_has_crashed_right_after_it_logged_the_bootstrap():
    scene = single_node(0)
    (node,) = scene.nodes
    with patch.object(IdentityStore, "set_cluster_id"):
        ms_until_led(scene, groups=2)
    node.crash(power_loss=False)
    assert ms_until_led(scene, groups=1) >= scene.knobs.election_timeout_min_ms
