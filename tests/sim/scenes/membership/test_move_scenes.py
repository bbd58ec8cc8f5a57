"""Slots that move while the cluster grows and shrinks, told step by step."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from iotdb_cluster.cluster.controllers.repairs import repair
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotReceiver
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import Busy, RequestError, SlotMoving
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.query.scan.slot_checks import check_held
from iotdb_cluster.settings import Settings
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.topology.moves import MoveStep
from iotdb_cluster.types.identity import GroupId
from tests.sim.cluster.moving_scene import MINUTE_MS, MovingScene, fault_of_blocks
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.point_query import PointQuery
from tests.sim.cluster.scheduler import MS

pytestmark = pytest.mark.slow


def find_everything(scene: MovingScene, node: SimNode) -> list[str] | None:
    """The series that a statement over all of them finds at a node; None when it is refused."""
    context = node.node.context
    running = QueryContext(1, context.clock, context.settings, "strong")

    async def find() -> list[str] | None:
        try:
            catalog = await CatalogReader(node.node.parts().node, running).find(["root"])
        except RequestError:
            return None  # a node that just left a group says so
        return sorted(series.path for series in catalog["root"])

    over: list[list[str] | None] = []
    node.run(find(), lambda answer, _: over.append(answer))
    scene.run_until(lambda: None if over else "a statement hangs", MINUTE_MS, "a statement")
    return over[0]


def test_a_statement_over_all_series_misses_none_and_names_none_twice_while_slots_move() -> None:
    scene = MovingScene().boot()
    scene.write_everywhere()
    written = find_everything(scene, scene.nodes[0])
    assert written is not None
    assert len(scene.space.databases) == len({path.rsplit(".", 2)[0] for path in written})
    newcomer = scene.add()
    answered = refused = 0
    while scene._objection() is not None or answered < 20:
        for node in (scene.nodes[0], scene.nodes[2]):
            found = find_everything(scene, node)
            answered += found is not None
            refused += found is None
            assert found in (None, written), node.host
        assert answered < 6_000
    assert refused < answered // 2
    assert written == find_everything(scene, newcomer)


def test_a_statement_does_not_wait_for_a_replica_that_is_still_empty(monkeypatch: pytest.MonkeyPatch) -> None:
    """After a removal an old node takes the place of the one that left, in a group of which it has no data yet."""
    scene = MovingScene(4).boot()
    scene.write_everywhere()
    written = find_everything(scene, scene.nodes[0])

    async def busy(*_: object) -> None:
        raise Busy("the snapshot is large")

    monkeypatch.setattr(SnapshotReceiver, "receive", busy)
    scene.remove(scene.nodes[3])

    def empty() -> SimNode | None:
        for node in scene.nodes[:3]:
            if any(member.raft.membership is None for member in node.node.groups):
                return node
        return None

    scene.until(lambda: empty() is not None)
    node = empty()
    assert node is not None
    begun_us = scene.scheduler.now_us
    assert written == find_everything(scene, node)
    assert scene.scheduler.now_us - begun_us < 1_000 * MS


def test_a_query_does_not_read_a_replica_that_came_after_the_query_had_begun(monkeypatch: pytest.MonkeyPatch) -> None:
    """Such a replica has the points of a snapshot, but not yet those of the log behind it."""
    scene = MovingScene(4).boot()
    scene.write_everywhere()

    async def busy(*_: object) -> None:
        raise Busy("the snapshot is large")

    with monkeypatch.context() as patch:
        patch.setattr(SnapshotReceiver, "receive", busy)
        scene.remove(scene.nodes[3])

        def empty() -> list[tuple[SimNode, DataGroupMember]]:
            replicas = [(node, member) for node in scene.nodes[:3] for member in node.node.groups]
            return [(node, member) for node, member in replicas if member.raft.membership is None]

        scene.until(lambda: bool(empty()))
        node, member = empty()[0]
        path = next(path for path, group in scene.owners().items() if group == member.group)
        query = PointQuery(scene, node)
        series = query.find(path)
        for _ in range(5):
            scene.write_until_taken(path)
    scene.until(lambda: member.raft.membership is not None)
    leader = scene.member(scene.leader(member.group), member.group)
    assert member.applied < leader.applied, "the new replica lacks nothing: write more"
    found = [query.count(each) for each in series]
    other = PointQuery(scene, scene.leader(member.group))
    assert found == [other.count(each) for each in other.find(path)]


@pytest.mark.long
def test_what_was_released_is_refused_and_never_found_empty() -> None:
    scene = MovingScene().boot()
    scene.write_everywhere()
    before = {path: scene.owner(path) for path in scene.space.databases}
    scene.add()
    scene.balanced()
    moved = next(path for path in before if scene.owner(path) != before[path])
    (old, new) = (scene.member(scene.leader(group), group) for group in (before[moved], scene.owner(moved)))
    check_held(new, [slot_of(moved)])
    with pytest.raises(SlotMoving):
        check_held(old, [slot_of(moved)])


def test_a_query_follows_a_slot_that_has_moved_since_it_found_its_series() -> None:
    scene = MovingScene(4).boot()
    scene.write_everywhere()
    before, begun = scene.owners(), []
    for path, group in before.items():
        query = PointQuery(scene, next(node for node in scene.nodes if node.node.groups.serving(group) is None))
        begun.append((path, query, query.find(path)[0]))
    scene.add()
    scene.balanced()
    moved = [(query, series) for path, query, series in begun if scene.owner(path) != before[path]]
    assert moved
    for query, series in moved:
        assert 1 == query.count(series)


@pytest.mark.parametrize("knows", [pytest.param(True, marks=pytest.mark.long), False], ids=["known", "not known yet"])
def test_a_query_goes_on_if_the_group_of_its_series_has_ended(knows: bool) -> None:
    scene = MovingScene(5).boot()
    scene.write_everywhere()
    leaving = scene.nodes[4]
    group = GroupId(leaving.node.context.me.identifier)
    path = next(path for path, owner in scene.owners().items() if owner == group)
    node = next(node for node in scene.nodes if node.node.groups.serving(group) is None and node is not scene.leader())
    query = PointQuery(scene, node)
    series = query.find(path)[0]
    scene.remove(leaving)
    scene.until(lambda: not scene.table.slots_of(group) and not scene.leader().node.cluster.state.moves.records)
    with nullcontext() if knows else scene.old_meta_log(node):
        scene.until(lambda: not any(each.node.groups.serving(group) for each in scene.nodes[:4]))
        scene.run_ms(500)
    assert knows != bool(node.node.cluster.state.members_of(group))
    assert 1 == query.count(series)


class PatientScene(MovingScene):
    """Who pulls files has all the time of the world."""

    def _settings(self, number: int) -> Settings:
        return replace(super()._settings(number), snapshot_timeout_ms=600_000)


def test_files_of_released_slots_go_at_once() -> None:
    # They were kept for as long as a snapshot may take, though nobody may ask for them any more.
    scene = PatientScene().boot()
    scene.write_everywhere()
    before = {path: scene.owner(path) for path in scene.space.databases}
    scene.add()
    scene.balanced()
    scene.run_ms(scene.short_ms)
    moved = [path for path in before if scene.owner(path) != before[path]]
    assert moved, "no slot with data moved: choose another seed"
    directories = [(node, f"data/{before[path]}/{path}") for path in moved for node in scene.nodes]
    assert [] == [(node.host, directory) for node, directory in directories if node.disk.list_directory(directory)]


@pytest.mark.long
def test_a_node_that_joins_gets_its_share_with_what_is_in_it() -> None:
    """A slot goes from the group {A,B,C} to {N,A,B}, and then the old group releases it.

    If two groups of a node shared their files, one copy of three would be left. See docs/internals/moves.md, "Moving
    slots".
    """
    scene = MovingScene().boot()
    scene.write_everywhere()
    before = {path: scene.owner(path) for path in scene.space.databases}
    scene.add()
    scene.balanced()
    moved = [path for path in before if scene.owner(path) != before[path]]
    assert moved, "no slot with data moved: choose another seed"
    scene.write_everywhere()
    scene.check_everything()


def moved_files(node: SimNode, group: GroupId) -> list[str]:
    """The files in a node's directory of a group that came with slots."""
    named = (name for name in node.disk.files() if name.startswith(f"data/{group}/root."))
    return sorted(name for name in named if "/move-" in name and name.endswith(".parquet"))


def move_of(path: str) -> int:
    """The number of the move that brought a file."""
    return int(path.rsplit("/move-", 1)[1].split("-")[0])


@pytest.mark.long
def test_a_damaged_file_of_a_slot_that_has_moved_is_pulled_again_with_all_that_belongs_to_it() -> None:
    scene = MovingScene(log_keep_entries=10).boot()
    for _ in range(3):
        scene.write_everywhere()
    newcomer = scene.add()
    scene.balanced()
    group = GroupId(newcomer.node.context.me.identifier)
    victim = next(
        node for node in scene.nodes[:3] if node.node.groups.get(group) is not None and moved_files(node, group)
    )
    groups = len(victim.node.groups)
    victim.crash(power_loss=False)
    chosen = moved_files(victim, group)[0]
    victim.disk.flip_somewhere(chosen)
    victim.start()
    # A start finds damage only in a footer. The check in the background finds any other.
    scene.until(lambda: f"damaged/{chosen}" in victim.disk.files() and len(victim.node.groups) == groups)
    scene.write_everywhere()
    scene.check_everything()


@pytest.mark.long
def test_a_file_that_is_damaged_before_its_install_is_entered_is_pulled_again() -> None:
    """A file is verified when it arrives. Later damage is found by the regular check, like that of any other file."""
    scene = MovingScene().boot()
    scene.write_everywhere()
    scene.sql("FLUSH")  # Only files are pulled ahead. Points in memory move behind the fence.
    scene.add()

    def pulled() -> list[tuple[SimNode, str]]:
        """What lies where it will be installed, while the source still serves."""
        found = []
        for node in scene.nodes:
            for member in node.node.groups if node.is_alive else ():
                for path in moved_files(node, member.group):
                    record = node.node.cluster.state.moves.record(move_of(path))
                    if record is not None and not record.copied:
                        found.append((node, path))
        return found

    scene.until(lambda: bool(pulled()))
    (victim, path), *_ = pulled()
    victim.disk.flip_somewhere(path)
    starts = victim.starts
    scene.balanced()
    assert starts == victim.starts, "it stopped itself for what nobody needs yet"
    # A reader of the Thrift interface that came before the check would find the damage itself, and get an error.
    scene.run_ms(2 * repair.CHECK_AGAIN_MS)
    scene.write_everywhere()
    scene.check_everything()


@pytest.mark.long
@pytest.mark.parametrize("is_lost", [False, True])
def test_a_file_that_is_damaged_before_its_install_is_replayed_is_pulled_again(is_lost: bool) -> None:
    scene = MovingScene().boot()
    scene.write_everywhere()
    newcomer = scene.add()
    victims: list[tuple[SimNode, GroupId, str]] = []

    def has_installed() -> str | None:
        for node in scene.nodes[:3]:
            for member in node.node.groups if node.is_alive else ():
                installed = {s.move for s in member.slots.states.known.values() if s.step is MoveStep.INSTALL}
                for path in moved_files(node, member.group):
                    if move_of(path) in installed:
                        victims.append((node, member.group, path))
                        return None
        return "nothing is installed"

    scene.run_until(has_installed, 5 * MINUTE_MS, "no slot with data moves")
    ((victim, group, chosen),) = victims
    victim.crash(power_loss=False)
    if is_lost:
        victim.disk.remove(chosen)
    else:
        victim.disk.flip_somewhere(chosen)
    victim.start()
    assert newcomer.is_alive
    assert victim.node.groups.get(group) is None, "it has a replica whose log it can't apply"
    scene.balanced()
    scene.write_everywhere()
    scene.check_everything()


def test_a_group_of_a_single_member_ends_with_its_header() -> None:
    # Its leader has nobody to hand over to: the replica stayed behind for ever.
    scene = MovingScene(2, replica_num=1).boot()
    scene.write_everywhere()
    leaving = scene.nodes[1]
    scene.growing.remove(leaving, leaving.node.context.me)
    scene.balanced()
    scene.check_everything()


@pytest.mark.long
def test_an_initial_member_that_owns_slots_is_drained_and_removed() -> None:
    scene = MovingScene(4).boot()
    scene.write_everywhere()
    leader = scene.leader()
    known = leader.node.context.me
    scene.growing.remove(leader, known)
    scene.balanced()
    assert leader.is_removed
    scene.write_everywhere()
    scene.check_everything()


@pytest.mark.long
def test_a_dead_node_that_owns_slots_is_removed_and_its_slots_move() -> None:
    scene = MovingScene(4).boot()
    scene.write_everywhere()
    victim = scene.nodes[2]
    known = victim.node.context.me
    victim.crash(power_loss=True)
    victim.is_removed = victim.may_be_removed = True
    scene.growing.remove(victim, known)
    scene.balanced()
    scene.write_everywhere()
    scene.check_everything()


@pytest.mark.long
def test_a_second_node_joins_while_slots_move_to_the_first_and_an_initial_member_leaves_after_both() -> None:
    scene = MovingScene().boot()
    scene.write_everywhere()
    scene.add()
    scene.add()
    for _ in range(10):
        scene.write()
    scene.balanced()
    initial_member = scene.nodes[0]
    scene.growing.remove(initial_member, initial_member.node.context.me)
    for _ in range(10):
        scene.write()
    scene.balanced()
    scene.write_everywhere()
    scene.check_everything()


@pytest.mark.long
def test_a_block_for_all_databases_is_divided_at_a_fence() -> None:
    scene = MovingScene().boot()
    scene.write_everywhere()
    scene.add()
    scene.until(lambda: scene.has_step(scene.nodes[0], MoveStep.FENCE))
    scene.do(lambda client: client.insert_rows(everywhere=True))
    scene.balanced()
    scene.check_everything()


@pytest.mark.long
def test_rows_of_many_devices_wait_for_a_fence_and_are_all_there_behind_it() -> None:
    assert fault_of_blocks(0) is None
