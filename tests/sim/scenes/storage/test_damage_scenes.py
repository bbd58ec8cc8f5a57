"""A file is damaged long before the next check of all data files, and a start or another node needs it."""

from collections.abc import Callable

import pytest

from iotdb_cluster.cluster.controllers.repairs import repair
from iotdb_cluster.cluster.datagroup.copies.log_keeping import AWAITED_FACTOR
from iotdb_cluster.cluster.datagroup.flushing.jobs import Flusher
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.types.identity import GroupId
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import SimNode

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def without_regular_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    """A compaction verifies its files, too."""
    monkeypatch.setattr(repair, "checked_blocks", lambda context, groups: iter(()))
    monkeypatch.setattr(Flusher, "_compact", lambda flusher: None)


def flushed_scene(**knobs: int) -> MovingScene:
    scene = MovingScene(**knobs).boot()
    scene.write_everywhere()
    scene.sql("FLUSH")
    scene.settle()
    return scene


def damage_all_files(node: SimNode, group: GroupId) -> None:
    for path in node.disk.files():
        if path.startswith(f"data/{group}/") and path.endswith(".parquet"):
            node.disk.flip_somewhere(path)
            node.damaged.add(path)


def add_and_damage_the_headers(scene: MovingScene) -> None:
    """The damage comes just before the first copy. A move asks the header of its source first."""
    scene.add()
    scene.until(lambda: bool(scene.newest_state().moves.records))
    for node in scene.nodes:
        damage_all_files(node, GroupId(node.node.context.me.identifier))


def test_a_source_that_serves_a_damaged_file_notices_it() -> None:
    scene = flushed_scene()
    add_and_damage_the_headers(scene)
    scene.until(
        lambda: any(member.store.health.damage for node in scene.nodes[:3] for member in node.node.groups), 10_000
    )


@pytest.mark.long
def test_a_move_takes_another_source_if_one_serves_a_damaged_file_without_noticing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Nodes of 0.3 do not check what they serve."""
    monkeypatch.setattr(DataGroups, "data_file_at", lambda groups, path: None)
    scene = flushed_scene()
    owners = scene.owners()
    add_and_damage_the_headers(scene)
    scene.run_until(scene.growing.objection_to_slots, 10_000, "the moves do not end")
    assert owners != scene.owners()


def damage_the_schema(node: SimNode, group: GroupId) -> None:
    (path,) = (path for path in node.start_files() if path.startswith(f"data/{group}/schema-"))
    node.disk.flip(path, 0)
    node.damaged.add(path)


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.long)])
def test_all_nodes_write_all_their_start_files_again(nodes: int) -> None:
    scene = MovingScene(nodes, log_keep_entries=4).boot()
    scene.write_everywhere()
    scene.sql("FLUSH")
    scene.settle()
    for node in scene.nodes:
        for path, length in node.start_files().items():
            node.disk.flip(path, length // 2)

    def is_repaired(node: SimNode) -> bool:
        reported = node.node.report().start_files
        return bool(reported) and all(file.rewritten_ms is not None for file in reported)

    scene.until(lambda: all(map(is_repaired, scene.nodes)), 15_000)
    scene.check_everything()


@pytest.mark.long
@pytest.mark.parametrize("damage", [damage_all_files, damage_the_schema])
def test_a_follower_gets_a_snapshot_although_the_files_of_its_leader_are_damaged(
    damage: Callable[[SimNode, GroupId], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repair, "START_FILES_AGAIN_MS", 10**9)
    scene = flushed_scene(log_keep_entries=2, databases=2)
    database = scene.space.databases[0]
    group = scene.owner(database)
    scene.run_ms(5_000)  # The header leads by then. Any other leader would hand over before it sends a snapshot.
    leader = scene.leader(group)
    follower = next(node for node in scene.nodes if node is not leader)
    follower.crash(power_loss=False)
    behind = scene.member(leader, group).raft.last_id.index
    for _ in range(2 * (AWAITED_FACTOR + 3)):
        scene.write_until_taken(database)
    scene.run_ms(500)
    damage(leader, group)

    follower.start()

    scene.until(lambda: scene.member(follower, group).applied.index > behind + 1, 15_000)
    scene.heal_everything()
    scene.check_everything()


def test_one_of_two_replicas_is_repaired_after_both_have_restarted(monkeypatch: pytest.MonkeyPatch) -> None:
    """The sound replica has the needed entries only in its log, and cannot elect a leader that would commit them."""
    scene = MovingScene(2, databases=1, log_keep_entries=4).boot()
    (database,) = scene.space.databases
    group, (damaged, sound) = scene.owner(database), scene.nodes
    with monkeypatch.context() as patch:
        patch.setattr(scene.member(sound, group).flushing, "after_turn", lambda: None)
        while scene.member(damaged, group).raft.log.snapshot.index < 5:
            scene.write_until_taken(database)
        for node in scene.nodes:
            node.crash(power_loss=True)
    damaged.disk.flip_somewhere(f"data/{group}/manifest")

    for node in scene.nodes:
        node.start()

    assert damaged.node.groups.get(group) is None
    scene.until(lambda: damaged.node.groups.get(group) is not None, 15_000)
    scene.check_everything()
