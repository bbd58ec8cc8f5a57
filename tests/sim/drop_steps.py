"""Steps of scenes that drop databases."""

from collections.abc import Coroutine
from typing import Any

from iotdb_cluster.clock import Deadline
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.plans import DeleteStorageGroupPlan, PlanKind
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.scene import Scene


def begin(node: SimNode, work: Coroutine[Any, None, Any]) -> list[Exception | None]:
    """Let a node do something; its error, or None, once it is over."""
    over: list[Exception | None] = []
    node.run(work, lambda _, error: over.append(error))
    return over


def finish(scene: Scene, over: list[Exception | None]) -> Exception | None:
    """Wait until something that was begun is over; what it came to."""
    scene.run_until(lambda: None if over else "a call hangs", 20_000, "a call")
    return over[0]


def delete(node: SimNode, group: str) -> Coroutine[Any, None, Any]:
    plan = encode_plan(DeleteStorageGroupPlan(group))
    return node.node.parts().writes.execute(PlanKind.DELETE_STORAGE_GROUP, group, plan, soon(node))


def soon(node: SimNode) -> Deadline:
    return Deadline(node.clock.now_ms() + 10_000)


def orphans(scene: Scene) -> set[str]:
    """Databases that a data group holds and the meta group does not know."""
    return {
        path
        for node in scene.nodes
        for member in node.node.groups
        for path in member.store.schema.databases()
        if path not in node.node.cluster.state.databases
    }
