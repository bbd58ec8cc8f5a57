"""A job that fails its proof shows in `status`, costs no point, and holds up as little as it can."""

import pytest

from iotdb_cluster.cluster.controllers.moves import copies
from iotdb_cluster.cluster.controllers.moves.controller import MoveController
from iotdb_cluster.errors import DiskNearlyFull, JobFailed, RequestError
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob
from iotdb_cluster.storage.timeseries.jobs.flush import FlushJob
from iotdb_cluster.topology.moves import MoveStep
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.scenes.membership.test_health_scenes import Operator, kinds, subject
from tests.storage.timeseries.faulty_jobs import dropped_last_row, plant_in_job

pytestmark = pytest.mark.slow

LIMIT_BYTES = 2_000


class Plant:
    """A scene whose jobs of one class drop a row on the nodes in `faulty`."""

    def __init__(self, monkeypatch, job, **knobs):
        self.scene = MovingScene(**{"databases": 1} | knobs).boot()
        self.scene.expects_failed_jobs = True
        self.operator = Operator(self.scene)
        self.faulty = []
        self.acknowledged = []
        self._time = 0
        plant_in_job(monkeypatch.setattr, dropped_last_row, job, self._is_faulty)

    def _is_faulty(self, job):
        members = (member for node in self.faulty if node.is_alive for member in node.node.groups)
        return any(member.store.jobs._job is job for member in members)

    def write(self):
        """Return the error, if any."""
        self._time += 1
        outcome = self.scene.attempt(f"INSERT INTO root.p.d(time, v) VALUES ({self._time}, 1)", self.scene.nodes[0])
        if isinstance(outcome, RequestError):
            return outcome
        self.acknowledged.append(self._time)
        return None

    def memory_of(self, node):
        """As a multiple of its limit."""
        return max(member.store.memory_bytes / member.store.jobs.memtable_limit_bytes for member in node.node.groups)

    def check_points(self):
        assert set(self.acknowledged) <= {time for time, _ in self.scene.rows("SELECT v FROM root.p.d")}

    def mend(self):
        self.faulty = []
        self.operator.watch_until_healthy()
        assert self.write() is None
        self.check_points()


@pytest.mark.long
@pytest.mark.parametrize(("nodes", "faulty"), [(1, 1), (3, 2), (3, 3)])
def test_failing_flushes_of_a_majority_refuse_writes_at_the_limit_and_keep_the_log(monkeypatch, nodes, faulty):
    plant = Plant(monkeypatch, FlushJob, nodes=nodes, memtable_limit_bytes=LIMIT_BYTES)
    scene = plant.scene
    plant.faulty = scene.nodes[:faulty]
    assert plant.write() is None
    assert isinstance(scene.attempt("FLUSH", scene.nodes[0]), JobFailed)
    assert {("flush_failing", subject(node)) for node in plant.faulty} == set(plant.operator.look())

    errors = (plant.write() for _ in range(100))
    refusal = next(error for error in errors if error and error.code == DiskNearlyFull.code)
    assert "flushes fail" in refusal.message
    plant.operator.look()
    assert "Its memory is full, so it takes no writes" in plant.operator.messages
    assert max(map(plant.memory_of, scene.nodes)) < 1.5
    plant.check_points()
    scene.sql("DELETE FROM root.p.d.v WHERE time < 0")

    scene.restart_all()
    plant.check_points()
    plant.mend()


@pytest.mark.long
@pytest.mark.parametrize("is_leader", [False, True])
def test_the_others_go_on_without_a_replica_whose_flushes_fail(monkeypatch, is_leader):
    plant = Plant(monkeypatch, FlushJob, memtable_limit_bytes=LIMIT_BYTES, append_max_entries=2)
    scene = plant.scene
    leader = scene.leader(scene.owner("root.p"))
    victim = next(node for node in scene.nodes if (node is leader) == is_leader)
    plant.faulty = [victim]
    errors = []
    for _ in range(120):
        errors.append(plant.write())
        scene.run_ms(150)
    assert [None] * 40 == errors[-40:]
    assert plant.memory_of(victim) < 1.5
    plant.check_points()
    plant.mend()


def test_a_failing_merge_is_a_warning_and_is_repeated_only_after_its_pause(monkeypatch):
    plant = Plant(monkeypatch, CompactionJob, nodes=1)
    plant.faulty = plant.scene.nodes
    for _ in range(4):
        assert plant.write() is None
        plant.scene.sql("FLUSH")
    assert {"compaction_failing"} == kinds(plant.operator.watch(8_000))
    assert "Attempt 2 is due" in plant.operator.messages
    plant.operator.watch(15_000)
    assert "Attempt 3 is due" in plant.operator.messages
    plant.check_points()
    plant.mend()


@pytest.mark.long
def test_no_fence_stays_up_for_a_flush_that_fails(monkeypatch):
    plant = Plant(monkeypatch, FlushJob, databases=24)
    scene = plant.scene
    scene.write_everywhere()
    monkeypatch.setattr(copies, "BUSY_POLL_MS", 200)
    with monkeypatch.context() as held:
        held.setattr(MoveController, "_may_fence", lambda *_: False)
        scene.add()
        scene.until(lambda: bool(scene.newest_state().moves.records))
        scene.write_everywhere()
    plant.faulty = scene.nodes

    fenced_seconds = []
    for second in range(16):
        scene.run_ms(1_000)
        if any(scene.has_step(node, MoveStep.FENCE) for node in scene.nodes):
            fenced_seconds.append(second)
    assert 3 < max(fenced_seconds) < 8
    assert scene.newest_state().moves.records
    scene.write_everywhere()
    plant.faulty = []
    scene.balanced()
    scene.check_everything()


@pytest.mark.parametrize("faulty_count", [1, 3])
def test_a_split_that_fails_its_proof_is_no_source_of_a_move(monkeypatch, faulty_count):
    plant = Plant(monkeypatch, CompactionJob)
    scene = plant.scene
    for device in range(8):
        scene.sql(f"INSERT INTO root.p.d{device}(time, v) VALUES (1, {device}), (2, {device})")
    scene.sql("FLUSH")
    points = scene.points_below("root.p")
    monkeypatch.setattr(copies, "BUSY_POLL_MS", 200)
    plant.faulty = scene.nodes[:faulty_count]
    scene.sql("ALTER DATABASE root.p WITH DATA_REGION_GROUP_NUM=2")
    plant.operator.watch_until(lambda found: "compaction_failing" in kinds(found), 5_000)

    if faulty_count == len(scene.nodes):
        scene.run_ms(4_000)
        assert [False] == [record.copied for record in scene.newest_state().moves.records]
        assert not any(move.lacks_room for node in scene.nodes for move in node.node.report().moves)
        assert points == scene.points_below("root.p")
        plant.faulty = []
    scene.until(lambda: len(scene.table.regions_of("root.p")) == 2, 20_000)
    scene.balanced(minutes=1)
    for node in scene.nodes:
        found = scene.attempt("SELECT v FROM root.p.*", node)
        assert [[device] * 2 for device in range(8)] == sorted(column.values.tolist() for column in found.columns)
