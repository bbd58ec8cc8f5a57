"""A dead node is removed whatever else is under way, and its groups get all their replicas back without waiting."""

from collections.abc import Callable

import pytest

from iotdb_cluster.cluster.controllers.moves.copies import CopyController
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.types.identity import GroupId
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.spread_scene import SpreadScene

pytestmark = pytest.mark.slow


@pytest.fixture
def hold(monkeypatch: pytest.MonkeyPatch) -> pytest.MonkeyPatch:
    """No move gets beyond its first copy until `undo`, as with much data."""
    monkeypatch.setattr(CopyController, "is_copied", lambda *_: False)
    return monkeypatch


def state_of(scene: SpreadScene) -> MetaState:
    return max((node.node.cluster.state for node in scene.nodes if node.is_alive), key=lambda state: state.applied)


def target_of_moves(scene: SpreadScene) -> SimNode:
    """The header of a group into which slots move, once there is one."""
    scene.until(lambda: bool(state_of(scene).moves.records))
    state = state_of(scene)
    return scene.at(state.node(state.moves.records[0].move.target).ip)


def remove_dead(scene: SpreadScene, dead: SimNode, hold: pytest.MonkeyPatch) -> None:
    """The groups replace the node while the other change still waits. Afterwards both changes end."""
    scene.crash(dead)
    scene.run_ms(3 * scene.short_ms)
    identifier = scene.remove(dead).identifier

    def objection() -> str | None:
        state = state_of(scene)
        if identifier in state.roster.staying:
            return "it is not leaving"
        if not all(map(state.roster.is_settled_group, state.roster.groups)):
            return "groups still change their members"
        undecided = [record.move for record in state.moves.records if record.decision is None]
        return "slots still move to it" if any(move.target == GroupId(identifier) for move in undecided) else None

    scene.run_until(objection, 15 * scene.short_ms, "the dead node is not replaced")
    hold.undo()
    scene.balanced()
    scene.fill()
    scene.check_everything()


def source_header(scene: SpreadScene) -> SimNode:
    target_of_moves(scene)
    return scene.at(state_of(scene).node(scene.owner(scene.database)).ip)


@pytest.mark.long
@pytest.mark.parametrize("choose", [source_header, target_of_moves])
def test_while_a_database_spreads(choose: Callable[[SpreadScene], SimNode], hold: pytest.MonkeyPatch) -> None:
    scene = SpreadScene(5).begin()
    scene.alter(120)
    remove_dead(scene, choose(scene), hold)


@pytest.mark.long
@pytest.mark.parametrize(
    "is_new", [pytest.param(False, marks=pytest.mark.long), True], ids=["an old node", "the new node"]
)
def test_while_slots_move_to_a_new_node(is_new: bool, hold: pytest.MonkeyPatch) -> None:
    scene = SpreadScene(3).begin()
    new = scene.add()
    assert new is target_of_moves(scene)
    remove_dead(scene, new if is_new else scene.nodes[0], hold)


@pytest.mark.long
def test_while_slots_move_away_from_a_node_that_leaves(hold: pytest.MonkeyPatch) -> None:
    scene = SpreadScene(5).begin()
    scene.remove(scene.nodes[4])
    remove_dead(scene, target_of_moves(scene), hold)


@pytest.mark.long
def test_while_a_plan_is_due(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = SpreadScene(4).begin()
    monkeypatch.setattr(Placement, "awaits_sizes", lambda *_: True)
    scene.alter(120)
    assert state_of(scene).placement.due
    remove_dead(scene, scene.nodes[3], monkeypatch)


@pytest.mark.long
def test_while_the_number_of_replicas_rises(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = SpreadScene(5).begin()
    scene.run_ms(2 * scene.short_ms)
    scene.growing.operator.set_replicas(4)
    scene.until(lambda: scene.table.replica_num == 4)
    remove_dead(scene, scene.nodes[4], monkeypatch)
