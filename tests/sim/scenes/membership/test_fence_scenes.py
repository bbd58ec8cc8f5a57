"""A fence that is stuck ends before writers give up, and an ordinary move needs no abort."""

from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.leaders.reachability import Reachability
from iotdb_cluster.cluster.controllers.moves import copies
from iotdb_cluster.cluster.controllers.moves.controller import MoveController
from iotdb_cluster.cluster.controllers.moves.move_files import MoveCopier, Pace
from iotdb_cluster.cluster.controllers.moves.planner import MovePlanner
from iotdb_cluster.cluster.controllers.moves.sources import SourceChooser
from iotdb_cluster.errors import Busy
from iotdb_cluster.pending import pause
from iotdb_cluster.topology.moves import MoveStep
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.scheduler import MS

pytestmark = pytest.mark.slow

DEVICES = [f"root.p.d{number}" for number in range(8)]


class Plant(MovingScene):
    """A database in one data group, which is then spread over two. The nodes have the default timeouts."""

    def __init__(self, monkeypatch, nodes, replicas):
        timeouts = {"heartbeat_interval_ms": 250, "election_timeout_min_ms": 750, "election_timeout_max_ms": 1_500}
        limits = {"write_deadline_ms": 20_000, "leader_stall_timeout_ms": 5_000, "memtable_limit_bytes": 64 << 20}
        super().__init__(nodes, "fences", databases=1, replica_num=replicas, **timeouts, **limits)
        self.aborted = set()
        self.rows = 0
        abort = MovePlanner._abort

        def noting(planner, move, now_ms):
            self.aborted.add(move)
            abort(planner, move, now_ms)

        monkeypatch.setattr(MovePlanner, "_abort", noting)
        monkeypatch.setattr(copies, "BUSY_POLL_MS", 200)
        self.boot()
        self.sql("CREATE DATABASE root.p WITH DATA_REGION_GROUP_NUM=1")
        self.write()
        self.sql("FLUSH")

    def _settings(self, number):
        return replace(super()._settings(number), snapshot_timeout_ms=600_000)

    def write(self, size_bytes=1):
        """Give each device a row. No write is repeated."""
        self.rows += 1
        for device in DEVICES:
            text = Random(device).randbytes(size_bytes).hex()
            outcome = self.attempt(f"INSERT INTO {device}(time, v) VALUES ({self.rows}, 'x{text}')", self.nodes[0])
            assert not isinstance(outcome, Exception)

    def spread(self):
        self.sql("ALTER DATABASE root.p WITH DATA_REGION_GROUP_NUM=2")

    def is_fenced(self):
        return any(self.has_step(node, MoveStep.FENCE) for node in self.nodes)

    def fence_seconds(self, meanwhile=lambda: None):
        self.until(self.is_fenced)
        begun_ms = self.now
        meanwhile()
        self.until(lambda: not self.is_fenced())
        return round((self.now - begun_ms) / 1_000)

    def check_end(self):
        self.balanced()
        assert 2 == len(self.table.regions_of("root.p"))
        assert {self.rows} == {len(self.sql(f"SELECT v FROM {device}")) for device in DEVICES}


@pytest.mark.long
def test_a_stuck_fence_ends_before_a_write_fails_and_the_next_one_may_last_twice_as_long(monkeypatch):
    async def refuse(*arguments):
        raise Busy("the source is still flushing")

    plant = Plant(monkeypatch, nodes=2, replicas=1)
    with monkeypatch.context() as stuck:
        stuck.setattr(SourceChooser, "for_rest", refuse)
        plant.spread()
        assert [10, 20] == [plant.fence_seconds(plant.write), plant.fence_seconds()]
    plant.check_end()


def test_failing_attempts_at_the_last_files_do_not_keep_a_fence_up(monkeypatch):
    fetch = MoveCopier.fetch

    async def fail_behind_fence(copier, wanted):
        if wanted.pace is Pace.AT_ONCE:
            await pause(Deadline.after(wanted.member.context.clock, 2_000))
            raise Busy("the source has stopped sending")
        await fetch(copier, wanted)

    plant = Plant(monkeypatch, nodes=2, replicas=1)
    monkeypatch.setattr(MoveCopier, "fetch", fail_behind_fence)
    plant.spread()
    assert 10 <= plant.fence_seconds(plant.write) < 20


def play_last_files_on_a_slow_link(monkeypatch):
    plant = Plant(monkeypatch, nodes=2, replicas=1)
    with monkeypatch.context() as held:
        held.setattr(MoveController, "_may_fence", lambda *arguments: False)
        plant.spread()
        plant.run_ms(5_000)
        plant.write(200_000)
    for node in plant.nodes:
        plant.network.limit_rate(node.place, 400)
    seconds = plant.fence_seconds()
    assert not plant.aborted, "an ordinary move was aborted"
    assert seconds > 14
    plant.network.heal()
    plant.check_end()


def play_slow_split(monkeypatch):
    """All nodes are in both groups, so each can link its own files."""
    plant = Plant(monkeypatch, nodes=3, replicas=3)
    pulled = []
    pull = MoveCopier._pull
    monkeypatch.setattr(MoveCopier, "_pull", lambda *arguments: pulled.append(arguments) or pull(*arguments))
    ((source, _),) = plant.table.regions_of("root.p")
    plant.until(lambda: all(plant.member(node, node.node.context.me.identifier).raft.is_leader for node in plant.nodes))
    slow = plant.leader(source)
    with monkeypatch.context() as slowed:
        for node in plant.nodes:
            slowed.setattr(node, "draw_job_us", lambda node=node: (15_000 if node is slow else 5_000) * MS)
        plant.spread()
        plant.until(lambda: all(plant.member(node, source).flushing.is_busy for node in plant.nodes))
    plant.check_end()
    assert not pulled, "a node has pulled points that it has itself"
    assert not plant.aborted


@pytest.mark.long
def test_a_fence_stays_up_while_the_last_files_cross_a_slow_link(monkeypatch):
    play_last_files_on_a_slow_link(monkeypatch)


@pytest.mark.long
def test_the_fence_waits_for_a_member_that_is_still_splitting(monkeypatch):
    play_slow_split(monkeypatch)


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "play"), [("is_fetching_rest", play_last_files_on_a_slow_link), ("is_splitting", play_slow_split)]
)
def test_planted_bugs_are_found_if_progress_does_not_count(monkeypatch, name, play):
    monkeypatch.setattr(Reachability, name, lambda *arguments: False)
    with pytest.raises(AssertionError, match=r"was aborted|has pulled"):
        play(monkeypatch)
