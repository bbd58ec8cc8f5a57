"""The list of problems names what is wrong in a simulated cluster, and nothing while all goes as it should."""

from random import Random

import pytest

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.repairs import repair
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotReceiver
from iotdb_cluster.cluster.datagroup.flushing.flush_timing import FlushReason, FlushTiming
from iotdb_cluster.cluster.datagroup.flushing.room import DiskRoom
from iotdb_cluster.cluster.raft.events import TransferLeadership
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.cluster.transfer.pull import RateLimit
from iotdb_cluster.errors import Busy, DiskNearlyFull
from iotdb_cluster.health import move_checks
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.problem import Severity
from iotdb_cluster.health.progress import ProgressWatch
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.pending import pause
from iotdb_cluster.types.identity import META_GROUP, address_text
from iotdb_cluster.types.status.links import Links
from iotdb_cluster.types.status.report import Report
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import Background
from tests.sim.cluster.scene import Scene
from tests.sim.cluster.spread_scene import SpreadScene
from tests.sim.disk import SimDisk

pytestmark = pytest.mark.slow

SURVEY_MS = 250
STUCK_MS = 4_000


@pytest.fixture(autouse=True)
def impatient_with_moves(monkeypatch):
    """A minute of a simulated move takes long to play."""
    monkeypatch.setattr(move_checks, "STUCK_MS", STUCK_MS)


class Operator:
    """Surveys a scene again and again, as a gateway does. No cut hides a node from it."""

    def __init__(self, scene):
        self._scene = scene
        self._watch = ProgressWatch()
        self.seen = set()
        """The severity and the kind of every problem so far."""
        self.messages = ""

    def look(self):
        """The kind and the subject of each problem after a moment."""
        self._scene.run_ms(SURVEY_MS)
        reports = [Report.from_json(node.node.report().to_json()) for node in self._scene.nodes if node.is_alive]
        problems = find_problems(self._watch.note(HealthSurvey(reports), self._scene.scheduler.now_us / 1e6))
        self.seen |= {(each.severity, each.kind) for each in problems}
        self.messages = "\n".join(each.message for each in problems)
        return [(each.kind, each.subject) for each in problems]

    def watch(self, ms):
        return [self.look() for _ in range(ms // SURVEY_MS)][-1]

    def watch_until(self, holds, limit_ms=60_000):
        for _ in range(limit_ms // SURVEY_MS):
            if holds(found := self.look()):
                return found
        raise AssertionError(f"it does not come to that: {self.messages}")

    def watch_until_healthy(self):
        self.watch_until(lambda found: not found and not self._watch.has_doubts)

    @property
    def faults_seen(self):
        return {kind for severity, kind in self.seen if severity is Severity.FAULT}


def subject(node):
    return f"node {address_text((node.host, node.settings.local_meta_port))}"


def kinds(found):
    return {kind for kind, _ in found}


@pytest.mark.long
def test_an_idle_cluster_writes_and_hand_overs_show_no_problem():
    scene = Scene().boot()
    operator = Operator(scene)
    operator.watch(7_000)
    for group in (META_GROUP, *scene.data_groups()):
        scene.leader(group).node.context.runtime.post(group, TransferLeadership())
        operator.look()
        scene.write_everywhere()
    operator.watch(6_000)
    assert set() == operator.seen


def test_a_dead_leader_is_the_only_problem_while_the_others_elect():
    scene = Scene().boot()
    operator, leader = Operator(scene), scene.leader()
    operator.look()
    leader.crash(power_loss=True)
    assert [("node_silent", subject(leader))] == operator.watch(7_000)
    assert {(Severity.FAULT, "node_silent")} == operator.seen


@pytest.mark.long
def test_a_restarted_node_is_a_fault_until_it_has_caught_up(monkeypatch):
    scene = Scene(log_keep_entries=2).boot()
    operator, restarted = Operator(scene), scene.nodes[2]
    restarted.crash(power_loss=False)

    async def busy(*_):
        raise Busy("the snapshot is large")

    with monkeypatch.context() as patch:
        patch.setattr(SnapshotReceiver, "receive", busy)
        for _ in range(30):
            scene.write_everywhere()
        scene.run_ms(3_000)
        restarted.start()
        assert [("replica_behind", subject(restarted))] == operator.watch(8_000)
    operator.watch_until_healthy()


def test_a_half_upgraded_cluster_has_no_fault():
    scene = Scene()
    for node in scene.nodes[1:]:
        node.old_starts = 1
    operator = Operator(scene.boot())
    scene.write_everywhere()
    operator.watch(6_000)
    assert {(Severity.WARNING, "upgrade_incomplete")} == operator.seen


@pytest.mark.long
def test_a_group_whose_followers_take_no_entries_commits_nothing(monkeypatch):
    scene = Scene().boot()
    scene.write_everywhere()
    operator, path = Operator(scene), scene.space.databases[0]
    group = scene.nodes[0].node.report().header_of(path)

    def refuses(room, request):
        return DiskNearlyFull("the disk fails") if room._group == group else None

    with monkeypatch.context() as patch:
        patch.setattr(DiskRoom, "refuses", refuses)
        scene.do(lambda client: client.insert_row(path))
        assert [("group_not_committing", f"group data {group}")] == operator.watch(8_000)
    operator.watch_until_healthy()


@pytest.mark.long
def test_nodes_that_all_respond_but_reach_no_other_have_no_quorum():
    scene = MovingScene(databases=1).boot()
    operator = Operator(scene)
    scene.cut_off(scene.nodes[0])
    assert [("replica_behind", subject(scene.nodes[0]))] == operator.watch(9_000)
    scene.cut_off(scene.nodes[1])
    assert [("no_quorum", "cluster")] == operator.watch(8_000)
    assert "check the network between them" in operator.messages
    scene.network.heal()
    operator.watch_until_healthy()


def test_a_partial_cut_names_both_ends():
    scene = Scene().boot()
    operator, (first, second, _) = Operator(scene), scene.nodes
    scene.network.split([first.place], [second.place])
    assert {("partly_cut_off", subject(node)) for node in (first, second)} <= set(operator.watch(7_000))
    scene.network.heal()
    operator.watch_until_healthy()


def test_a_follower_that_is_put_back_to_a_snapshot_of_its_machine_has_regressed():
    scene = Scene().boot()
    scene.write_everywhere()
    operator, copied = Operator(scene), next(node for node in scene.nodes if node is not scene.leader())
    identifier, old = copied.node.context.me.identifier, copied.disk.copy(Random("copy"))
    for _ in range(3):
        scene.write_everywhere()
    scene.settle()
    copied.crash(power_loss=False)
    scene.put_disk(copied, old)
    copied.may_fail, copied.may_be_refused = 1, True
    copied.start()
    assert [("node_regressed", subject(copied))] == operator.watch(7_000)
    assert not copied.is_alive, "the problem stays listed after the node has stopped itself"

    # Before format 5, such a node keeps running, and a later leader sends it the entries again.
    for node in scene.nodes:
        if node.is_alive:
            node.node._controllers.loop.reachability.exchange(identifier, Links())
    assert [("node_silent", subject(copied))] == operator.look(), "a former leader forgets a node that was heard again"


@pytest.mark.long
@pytest.mark.parametrize("is_found_at_start", [False, True])
def test_a_damaged_file_is_a_fault_until_it_is_repaired(monkeypatch, is_found_at_start):
    scene = Scene(log_keep_entries=10).boot()
    for _ in range(15):
        scene.write_everywhere()
    scene.settle()
    operator, victim = Operator(scene), scene.nodes[0]

    async def busy(*_, **__):
        raise Busy("the others have no time")

    with monkeypatch.context() as patch:
        patch.setattr(repair.RepairController, "_repair", busy)
        if is_found_at_start:
            victim.crash(power_loss=False)
            victim.disk.flip_somewhere(min(name for name in victim.disk.files() if "manifest" in name.lower()))
            victim.start()
        else:
            victim.damage_file()
        operator.watch_until(lambda found: ("file_damaged", subject(victim)) in found)
    operator.watch_until_healthy()


# -- moves


def with_files(scene):
    """Boot, and write until the groups have files, which moves copy before their fences."""
    scene.boot()
    for _ in range(3):
        scene.write_everywhere()
    scene.sql("FLUSH")
    return scene


def add_until_slots_move(scene):
    newcomer = scene.add()
    scene.until(lambda: bool(scene.nodes[0].node.cluster.state.moves.records))
    return newcomer


def slow_down_copies(monkeypatch, is_slow, chunk_bytes=30):
    """Nodes whose clock `is_slow` copy a few bytes at a time. No node links the files that it has already."""
    monkeypatch.setattr(SimDisk, "link", lambda disk, old, new: False)

    def applied_to(limit, read):
        async def slowly(offset):
            await pause(Deadline.after(limit.clock, 500))
            return (await read(offset))[:chunk_bytes]

        return slowly if is_slow(limit.clock) else read

    monkeypatch.setattr(RateLimit, "applied_to", applied_to)


@pytest.mark.long
def test_a_long_move_that_copies_is_no_fault_and_neither_are_those_that_wait_for_it(monkeypatch):
    scene = with_files(MovingScene())
    operator = Operator(scene)
    newcomer = add_until_slots_move(scene)
    slow_down_copies(monkeypatch, lambda clock: True)
    scene.until(lambda: scene.is_pulling(newcomer))
    numbers = [move.number for move in newcomer.node.report().moves if move.state == "copying"]
    operator.watch(3 * STUCK_MS)
    assert numbers == [move.number for move in newcomer.node.report().moves if move.state == "copying"]
    assert (True, set()) == (len(numbers) > 1, operator.faults_seen)


@pytest.mark.long
def test_a_long_move_whose_source_divides_its_files_is_no_fault(monkeypatch):
    scene = with_files(SpreadScene())
    scene.fill()
    scene.sql("FLUSH")
    operator = Operator(scene)
    monkeypatch.setattr(Background, "_schedule_next", lambda background: None)
    scene.alter(2)
    operator.watch(3 * STUCK_MS)
    assert ["copying"] == [move.state for move in scene.nodes[0].node.report().moves]
    assert set() == operator.faults_seen


def test_a_move_is_stuck_while_flushes_leave_its_source_no_time_to_divide_its_files(monkeypatch):
    scene = with_files(SpreadScene())
    scene.fill()
    scene.sql("FLUSH")
    operator = Operator(scene)
    with monkeypatch.context() as patch:
        patch.setattr(FlushTiming, "check", lambda timing, has_time: FlushReason.LONG_LOG)
        scene.alter(2)
        operator.watch_until(lambda found: "move_stuck" in kinds(found), 3 * STUCK_MS)
        assert "If an import runs, pause it" in operator.messages
    operator.watch_until_healthy()


@pytest.mark.long
def test_a_member_that_copies_later_than_the_majority_is_only_a_warning_unless_it_was_restarted(monkeypatch):
    # Both groups wait a while for a late member. These waits must be as far below the limit as they really are.
    monkeypatch.setattr("iotdb_cluster.cluster.datagroup.copies.moves.INSTALL_WAIT_MS", STUCK_MS // 6)
    monkeypatch.setattr("iotdb_cluster.cluster.controllers.moves.controller.RELEASE_WAIT_MS", STUCK_MS // 3)
    scene = with_files(MovingScene())
    operator, target = Operator(scene), add_until_slots_move(scene).node.context.me.identifier
    # The move would wait for the leader of its target, and that will be the header.
    leader = scene.leader(target)
    late = next(node for node in scene.nodes[:3] if node is not leader and node.node.groups.get(target))

    async def busy(*_):
        raise Busy("the snapshot is large")

    with monkeypatch.context() as patch:
        patch.setattr(SnapshotReceiver, "receive", busy)
        slow_down_copies(patch, lambda clock: clock is late.clock)
        assert [("replica_copying", subject(late))] == operator.watch(12_000)
        assert set() == operator.faults_seen
        late.crash(power_loss=False)
        late.start()
        assert [("replica_behind", subject(late))] == operator.watch(8_000)


@pytest.mark.long
def test_a_move_that_pulls_the_same_bytes_again_and_again_is_stuck(monkeypatch):
    scene = with_files(MovingScene())
    operator = Operator(scene)
    add_until_slots_move(scene)
    monkeypatch.setattr(OfferedFiles, "read", lambda files, path, offset, length: bytes(500))
    slow_down_copies(monkeypatch, lambda clock: True, chunk_bytes=500)
    operator.watch_until(lambda found: "move_stuck" in kinds(found), 5 * STUCK_MS)


@pytest.mark.long
def test_a_move_without_room_is_stuck_until_there_is_some(monkeypatch):
    scene = with_files(MovingScene())
    operator = Operator(scene)
    with monkeypatch.context() as patch:
        patch.setattr(DiskRoom, "copy_room_bytes", lambda room: 0)
        scene.add()
        found = operator.watch_until(lambda found: "move_stuck" in kinds(found))
        # A majority may link the files of a move without any room. The new node is then behind, too.
        assert {"move_stuck"} == kinds(found) - {"replica_copying"}
        assert "make room there" in operator.messages
    operator.watch_until_healthy()


@pytest.mark.long
def test_a_move_that_waits_for_a_silent_node_continues_once_that_node_is_started(monkeypatch):
    scene = with_files(MovingScene(replica_num=1))
    operator = Operator(scene)
    with monkeypatch.context() as patch:
        slow_down_copies(patch, lambda clock: True)
        added = add_until_slots_move(scene)
        scene.crash(added)
    operator.watch_until(lambda found: "move_stuck" in kinds(found), 5 * STUCK_MS)
    assert f"It may wait for {added.host}:9003: start what does not respond" in operator.messages
    added.start()
    scene.balanced()
    assert {"node_silent", "move_stuck"}.isdisjoint(kinds(operator.look()))
