"""The number of replicas changes while clients write."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

import pytest

from iotdb_cluster.cluster.controllers.repairs import repair
from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.protocol.payloads.roster import replicas_payload
from iotdb_cluster.types.identity import META_GROUP, NodeId
from tests.sim.cluster.clients import Client
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import SimNode

pytestmark = pytest.mark.slow

FEW: dict[str, Any] = {"databases": 6, "times": 2, "clients": 2}
PAUSE_MS = 200


@contextmanager
def writing(scene: MovingScene) -> Iterator[None]:
    """The second client writes meanwhile."""
    is_over = False
    ended: list[Exception | None] = []

    async def write(client: Client) -> None:
        while not is_over:
            await client.insert_row()
            await client.sleep(PAUSE_MS)

    writer = scene.clients[1]
    writer.run(write(writer), lambda _, error: ended.append(error))
    yield
    is_over = True
    scene.until(lambda: bool(ended))
    assert [None] == ended


def sizes(scene: MovingScene) -> set[int]:
    """How many members the data groups have, as far as they have reported it."""
    roster = scene.growing.roster()
    assert roster is not None
    return {len(record.members) for record in roster.groups}


def set_replicas(scene: MovingScene, count: int) -> None:
    scene.growing.operator.set_replicas(count)


def header_of_others(scene: MovingScene) -> SimNode:
    """A node that does not lead the meta group."""
    leader = scene.leader()
    return next(node for node in scene.nodes if node is not leader)


def test_one_replica_becomes_three_while_clients_write_and_then_a_node_may_die() -> None:
    scene = MovingScene(**FEW, replica_num=1).boot()
    scene.write_everywhere()
    assert {1} == sizes(scene)
    with writing(scene):
        set_replicas(scene, 3)
        scene.balanced()
        assert {3} == sizes(scene)
        limits = {member.store.jobs.memtable_limit_bytes for node in scene.nodes for member in node.node.groups}
        assert max(limits) <= scene.knobs.memtable_limit_bytes, "more groups bring a node no more memory"
        lost = scene.nodes[0]
        scene.crash(lost)
        scene.run_ms(3_000)
        scene.write_everywhere()
    lost.start()
    scene.check_everything()


@pytest.mark.long
def test_three_replicas_become_one_and_three_again_while_clients_write() -> None:
    scene = MovingScene(**FEW, log_keep_entries=10).boot()
    scene.write_everywhere()
    with writing(scene):
        for count in (1, 3, 2, 3):
            set_replicas(scene, count)
            scene.balanced()
            assert {count} == sizes(scene)
            scene.write_everywhere()
    scene.check_everything()


@pytest.mark.long
@pytest.mark.parametrize(("before", "after"), [(1, 3), (3, 1)])
def test_the_leader_of_the_meta_group_dies_in_the_middle(before: int, after: int) -> None:
    scene = MovingScene(5, **FEW, replica_num=before).boot()
    scene.write_everywhere()
    with writing(scene):
        set_replicas(scene, after)
        scene.until(lambda: sizes(scene) == {before, after})
        lost = scene.leader()
        scene.crash(lost)
        scene.run_ms(5_000)
        lost.start()
        scene.balanced()
        assert {after} == sizes(scene)
    scene.check_everything()


@pytest.mark.long
def test_a_new_member_that_dies_is_waited_for_and_the_number_can_be_lowered_again() -> None:
    scene = MovingScene(5, **FEW).boot()
    scene.write_everywhere()
    lost = header_of_others(scene)
    with writing(scene):
        set_replicas(scene, 5)
        scene.until(lambda: not scene.growing.operator.under_way)
        scene.crash(lost)
        scene.run_ms(10_000)
        scene.write_everywhere()
        set_replicas(scene, 3)
        scene.run_until(lambda: None if sizes(scene) == {3} else f"{sizes(scene)}", 60_000, "it is not lowered")
        scene.remove(lost)
        scene.balanced()
        assert 4 == len(scene.table.nodes)  # type: ignore[union-attr]
    scene.check_everything()


@pytest.mark.long
def test_a_group_keeps_its_members_while_the_only_one_that_it_should_keep_is_dead() -> None:
    scene = MovingScene(**FEW).boot()
    scene.write_everywhere()
    lost = header_of_others(scene)
    scene.crash(lost)
    scene.run_ms(5_000)
    # The leader of the meta group refuses this. The node may also die right after the entry was logged.
    scene.leader().node.context.runtime.propose(META_GROUP, Proposal((replicas_payload(1),), (None,)))
    scene.run_ms(10_000)
    assert {1, 3} == sizes(scene)
    scene.write_everywhere()
    lost.start()
    scene.balanced()
    assert {1} == sizes(scene)
    scene.check_everything()


@pytest.mark.long
def test_the_number_is_not_lowered_so_far_that_a_dead_node_could_not_be_removed() -> None:
    scene = MovingScene(4, **FEW).boot()
    scene.write_everywhere()
    lost = header_of_others(scene)
    scene.crash(lost)
    scene.run_ms(5_000)
    set_replicas(scene, 1)
    scene.run_ms(10_000)
    assert [1] == scene.growing.operator.under_way
    assert 3 == scene.table.replica_num  # type: ignore[union-attr]
    scene.remove(lost)
    scene.balanced()
    assert {1} == sizes(scene)
    scene.check_everything()


def test_more_replicas_than_nodes_are_refused_with_both_numbers() -> None:
    scene = MovingScene(**FEW).boot()
    set_replicas(scene, 4)
    scene.balanced()
    (refusal,) = scene.growing.operator.refusals
    assert "4 replicas are not possible: a cluster of 3 nodes" in refusal
    assert {3} == sizes(scene)


def test_a_new_node_with_another_setting_takes_the_value_of_the_cluster() -> None:
    scene = MovingScene(**FEW, replica_num=2, timestamp_precision="us").boot()
    scene.write_everywhere()
    newcomer = scene.add(later_ms=100)
    newcomer.settings = replace(newcomer.settings, replica_num=7, timestamp_precision="ns")
    scene.balanced()
    assert 2 == newcomer.node.cluster.state.table.replica_num  # type: ignore[union-attr]
    assert {"us"} == {node.node.cluster.state.precision for node in scene.nodes if node.process is not None}
    assert {2} == sizes(scene)
    assert NodeId(newcomer.node.context.me.identifier) in scene.table.identifiers  # type: ignore[union-attr]
    scene.check_everything()


def test_damage_that_was_found_without_another_replica_is_repaired_once_there_is_one() -> None:
    scene = MovingScene(**FEW, replica_num=1, log_keep_entries=10).boot()
    for _ in range(15):
        scene.write_everywhere()
    scene.settle()
    victim, member = next(
        (node, member) for node in scene.nodes for member in node.node.groups if member.store.snapshots.take().files
    )
    member.store.health.note_damage(member.store.snapshots.take().files[0].directory_path, "a bad sector")
    scene.run_ms(2 * repair.IDLE_MS)
    assert member.store.health.damage is not None
    set_replicas(scene, 3)
    scene.until(lambda: any(name.startswith("damaged/") for name in victim.disk.files()))
