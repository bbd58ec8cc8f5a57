"""Points expire by the time that most nodes agree on, so one wrong clock deletes nothing."""

from collections.abc import Coroutine
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.retention.expiry import ExpiryController
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.ttl_changes import TtlChanges
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.plans import InsertPlan, PlanKind
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.scene import Scene

pytestmark = pytest.mark.slow

YEAR_MS = 365 * 86_400_000
CHECK_MS = 60_000
GROUP = "root.kept"


def outcome(scene: Scene, node: SimNode, work: Coroutine[Any, None, Any]) -> Exception | None:
    """Let a node do something, and wait for it."""
    over: list[Exception | None] = []
    node.run(work, lambda _, error: over.append(error))
    scene.run_until(lambda: None if over else "a call hangs", 20_000, "a call")
    return over[0]


def soon(node: SimNode) -> Deadline:
    return Deadline(node.clock.now_ms() + 10_000)


def has_expired(scene: Scene, time: int) -> bool:
    """True if the data group takes no points of this time any more, and so has none.

    It writes as a plain client, so that the database is in one group.
    """
    node = scene.nodes[0]
    plan = encode_plan(InsertPlan(time, f"{GROUP}.d", ("s",), ("1",)))
    error = outcome(
        scene, node, node.node.parts().writes.plain.execute(PlanKind.INSERT, f"{GROUP}.d", plan, soon(node))
    )
    assert error is None or "expired" in str(error) or "keeps points" in str(error), error
    return error is not None


def set_ttl(scene: Scene, node: SimNode, ttl_ms: int | None) -> None:
    changes = TtlChanges(node.node.context, node.node.cluster, node.node.group_client)
    assert outcome(scene, node, changes.set(GROUP, ttl_ms, soon(node))) is None


def booted(nodes: int = 3, **knobs: Any) -> Scene:
    """A cluster whose groups are led by the nodes that they are called after, so that leaders stay."""
    scene = Scene(nodes=nodes, **knobs).boot()
    scene.run_ms(30_000)
    return scene


def leader_of_group(scene: Scene) -> SimNode:
    table = scene.nodes[0].node.cluster.state.table
    assert table is not None
    return scene.leader(GroupId(table.header_of(slot_of(GROUP))))


def test_points_expire_by_the_clocks_of_the_others_when_the_leader_has_a_wrong_one() -> None:
    """If each replica used its own clock, replicas would differ after a compaction.

    See docs/internals/retention.md, "Expiry".
    """
    scene = booted()
    leader = leader_of_group(scene)
    now_ms = leader.clock.wall_ns() // 1_000_000
    old, new = now_ms - YEAR_MS + CHECK_MS // 2, now_ms
    assert not has_expired(scene, new)
    set_ttl(scene, leader, YEAR_MS)
    assert not has_expired(scene, old)
    leader.set_time_of_day(10 * YEAR_MS)
    scene.run_ms(2 * CHECK_MS)
    assert leader_of_group(scene) is leader
    assert has_expired(scene, old)
    assert not has_expired(scene, new)


@pytest.mark.long
def test_a_time_to_live_that_is_set_at_a_node_with_a_wrong_clock_deletes_nothing_that_is_new() -> None:
    scene = booted()
    leader = leader_of_group(scene)
    now_ms = leader.clock.wall_ns() // 1_000_000
    assert not has_expired(scene, now_ms)
    leader.set_time_of_day(10 * YEAR_MS)
    set_ttl(scene, leader, YEAR_MS)
    assert not has_expired(scene, now_ms)


def test_a_node_that_reaches_no_majority_lets_nothing_expire() -> None:
    scene = booted(replica_num=1)
    leader = leader_of_group(scene)
    now_ms = leader.clock.wall_ns() // 1_000_000
    assert not has_expired(scene, now_ms)
    set_ttl(scene, leader, YEAR_MS)
    others = [node for node in scene.nodes if node is not leader]
    for node in others:
        node.crash(power_loss=False)
    leader.set_time_of_day(10 * YEAR_MS)
    scene.run_ms(2 * CHECK_MS)
    leader.set_time_of_day(-10 * YEAR_MS)
    for node in others:
        node.start()
    scene.settle()
    assert not has_expired(scene, now_ms)


@pytest.mark.long
def test_a_time_to_live_that_is_lifted_while_the_leader_asks_for_the_time_deletes_nothing() -> None:
    scene = booted(nodes=5)
    leader = leader_of_group(scene)
    old_ms = leader.clock.wall_ns() // 1_000_000 - 2 * YEAR_MS
    assert not has_expired(scene, old_ms + 2 * YEAR_MS)
    set_ttl(scene, leader, YEAR_MS)
    assert has_expired(scene, old_ms)
    other = next(node for node in scene.nodes if node not in (leader, scene.nodes[0], scene.leader()))
    other.pause()  # the leader waits for its answer
    node = leader.node
    over: list[Exception | None] = []
    leader.run(ExpiryController(node.context, node.cluster, node.groups).run(), lambda _, error: over.append(error))
    with patch(
        "iotdb_cluster.server.requests.databases.guarded_time_ns", AsyncMock(return_value=leader.clock.wall_ns())
    ):
        set_ttl(scene, scene.nodes[0], None)
    assert not over
    assert not has_expired(scene, old_ms)
    scene.run_until(lambda: None if over else "it asks for the time", 20_000, "the check")
    other.resume()
    scene.settle()
    assert not has_expired(scene, old_ms)
