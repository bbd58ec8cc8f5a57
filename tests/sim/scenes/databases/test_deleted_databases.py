"""A database that is deleted while others write to it: never data that only a data group knows of."""

from collections.abc import Coroutine
from typing import Any

import pytest

from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.plans import InsertPlan, PlanKind
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.scene import Scene
from tests.sim.drop_steps import begin, delete, finish, orphans, soon

pytestmark = pytest.mark.slow


def insert(node: SimNode, group: str, time: int) -> Coroutine[Any, None, Any]:
    plan = encode_plan(InsertPlan(time, f"{group}.d", ("s",), (str(time),)))
    return node.node.parts().writes.execute(PlanKind.INSERT, f"{group}.d", plan, soon(node))


def group_led_by(scene: Scene, node: SimNode) -> str:
    """The name of a database whose data group a node leads."""
    table = node.node.cluster.state.table
    assert table is not None
    for number in range(100):
        name = f"root.gone{number}"
        if scene.leader(GroupId(table.header_of(slot_of(name)))) is node:
            return name
    raise AssertionError("a node leads nothing")


def every_node_leads(scene: Scene) -> bool:
    """True once each node leads the data group that is called after it."""
    leading = {node.number for node, member in scene.members() if member.header and member.raft.is_leader}
    return len(leading) == len(scene.nodes)


@pytest.mark.parametrize("seed", range(3))
def test_a_leader_that_has_not_heard_of_the_deletion_does_not_open_the_group_again(seed: int) -> None:
    scene = Scene(seed=f"deleted {seed}").boot()
    scene.run_until(lambda: None if every_node_leads(scene) else "a node leads nothing", 60_000, "the balance")
    meta_leader = scene.leader()
    for writer in [node for node in scene.nodes if node is not meta_leader]:
        group = group_led_by(scene, writer)
        assert (
            finish(
                scene, begin(meta_leader, meta_leader.node.parts().writes.databases.create(group, soon(meta_leader)))
            )
            is None
        )
        scene.settle()
        assert finish(scene, begin(writer, insert(writer, group, 1))) is None
        deleting = begin(meta_leader, delete(meta_leader, group))
        outcomes = []
        while not deleting:
            outcomes.append(begin(writer, insert(writer, group, 2)))
            scene.run_ms(1)
        for _ in range(5):
            outcomes.append(begin(writer, insert(writer, group, 3)))
            scene.run_ms(1)
        for outcome in outcomes:
            error = finish(scene, outcome)
            assert error is None or isinstance(error, RequestError)
        assert finish(scene, deleting) is None
        scene.settle()
        assert set() == orphans(scene)
