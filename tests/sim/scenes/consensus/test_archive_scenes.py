"""A leader keeps the entries for a follower that is off in its archive, while that is cheaper than a snapshot."""

import re
from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster import settings
from iotdb_cluster.cluster.datagroup.copies import log_keeping
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotSender
from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.helpers.sizes import MIB
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.scenes.membership.test_health_scenes import Operator

pytestmark = pytest.mark.slow

IN_MEMORY = 4
DEVICE = "root.plant.d"


class AbsenceScene(MovingScene):
    """One database with a history of 100 kB. No limit on the log is set, and memory keeps few entries."""

    def __init__(self, **knobs):
        super().__init__(3, "archive", **{"log_keep_entries": 0, "databases": 1, "append_max_entries": 3, **knobs})
        self.times = []

    def begin(self):
        self.boot()
        self.insert(1, size=200_000)
        self.sql("FLUSH")
        self.group = self.nodes[0].node.cluster.state.table.regions_of("root.plant")[0][0]
        self.settle()
        self.leading = self.leader(self.group)
        self.absent, self.other = (node for node in self.nodes if node is not self.leading)
        return self

    def insert(self, rows, size=10):
        for _ in range(rows):
            self.times.append(len(self.times))
            text = Random(self.times[-1]).randbytes(size // 2).hex()
            self.sql(f"INSERT INTO {DEVICE}(time, v) VALUES ({self.times[-1]}, '{text}')")

    def miss(self, rows, size=10):
        self.crash(self.absent)
        self.insert(rows, size)
        self.run_ms(1_500)

    def archived(self, node=None):
        return [path for path in (node or self.leading).disk.files() if path.startswith(f"raft/archive/{self.group}/")]

    def come_back(self):
        self.absent.start()
        self.settle()
        assert self.times == self.attempt(f"SELECT v FROM {DEVICE}", self.absent).times.tolist()
        self.run_ms(1_500)


@pytest.fixture(autouse=True)
def small_logs(monkeypatch):
    """Memory keeps four entries, or 3 kB."""
    monkeypatch.setattr(settings, "LOG_MEMORY_ENTRIES", IN_MEMORY)
    monkeypatch.setattr(log_keeping, "MIB", 96)


@pytest.fixture
def snapshots(monkeypatch):
    """The groups of all snapshots that were sent."""
    groups, send = [], SnapshotSender.send

    def counted(sender, member, *rest):
        groups.append(member.group)
        send(sender, member, *rest)

    monkeypatch.setattr(SnapshotSender, "send", counted)
    return groups


def test_a_follower_gets_far_more_entries_than_memory_keeps_and_the_archive_goes(snapshots):
    scene = AbsenceScene().begin()
    scene.miss(15 * IN_MEMORY)
    assert len(scene.member(scene.leading, scene.group).raft.log) <= 2 * IN_MEMORY
    assert scene.archived()
    assert [] == scene.archived(scene.other)
    scene.come_back()
    assert [] == snapshots
    assert [] == scene.archived()


def test_status_shows_how_a_follower_advances_through_the_archive(snapshots):
    scene = AbsenceScene().begin()
    scene.miss(15 * IN_MEMORY)
    operator, applied = Operator(scene), []
    scene.leading.longest_job_ms = 2_000
    scene.absent.start()

    def has_advanced(problems):
        found = re.search(r"has not caught up: it has applied (\d+) of \d+ entries of .*, wait\.", operator.messages)
        applied.extend(map(int, found.groups() if found else ()))
        return len(set(applied)) >= 3

    operator.watch_until(has_advanced)
    assert sorted(applied) == applied
    assert {"replica_behind"} == operator.faults_seen
    assert [] == snapshots


def test_entries_that_outgrow_the_data_files_are_not_kept(snapshots):
    scene = AbsenceScene().begin()
    scene.crash(scene.absent)
    for _ in range(4 * IN_MEMORY):
        scene.sql(f"INSERT INTO {DEVICE}(time, w) VALUES (0, '{'x' * 30_000}')")
    scene.run_ms(1_500)
    assert [] == scene.archived()
    scene.insert(3 * IN_MEMORY)
    assert [] == scene.archived(), "it would be of no use to that follower"
    scene.come_back()
    assert snapshots


@pytest.mark.parametrize("limit", [{"log_keep_entries": IN_MEMORY}, {"log_keep_mb": 32}])
def test_a_limit_that_the_user_has_set_holds(limit, snapshots):
    scene = AbsenceScene()
    for node in scene.nodes:
        node.settings = replace(node.settings, **limit)
    scene.begin().miss(15 * IN_MEMORY)
    assert [] == scene.archived()
    scene.come_back()
    assert snapshots


def test_the_archive_goes_long_before_the_disk_is_low(snapshots):
    scene = AbsenceScene().begin()
    scene.miss(5 * IN_MEMORY)
    disk = scene.leading.disk
    disk.capacity_bytes = disk.used_bytes + 4 * scene.leading.settings.disk_reserve_mb * MIB
    scene.run_ms(2_500)
    assert [] == scene.archived()
    scene.come_back()
    assert snapshots


def test_without_room_for_an_archive_memory_covers_a_short_absence(snapshots):
    scene = AbsenceScene().begin()
    disk = scene.leading.disk
    disk.capacity_bytes = disk.used_bytes + 3 * scene.leading.settings.disk_reserve_mb * MIB
    scene.miss(2 * IN_MEMORY)
    assert len(scene.member(scene.leading, scene.group).raft.log) >= 2 * IN_MEMORY
    assert [] == scene.archived()
    scene.come_back()
    assert [] == snapshots


@pytest.mark.parametrize("harm", ["flip_somewhere", "remove"])
def test_a_snapshot_replaces_a_damaged_archive(harm, snapshots):
    scene = AbsenceScene().begin()
    scene.miss(8 * IN_MEMORY)
    getattr(scene.leading.disk, harm)(scene.archived()[3])
    scene.come_back()
    assert snapshots
    assert [] == scene.archived()


def test_a_deposed_leader_loses_its_uncommitted_entries_to_those_of_the_archive(snapshots):
    scene = AbsenceScene().begin()
    scene.absent = scene.leading
    scene.cut_off(scene.absent)
    lost = (Payload(EntryKind.EMPTY_CONTENT, b""),) * 8
    scene.absent.node.context.runtime.propose(scene.group, Proposal(lost, (None,) * len(lost)))
    scene.run_ms(100)
    raft = scene.member(scene.absent, scene.group).raft
    assert raft.last_id.index > raft.commit_index + 3
    scene.miss(8 * IN_MEMORY)
    scene.network.heal()
    assert scene.archived(scene.leader(scene.group))
    scene.come_back()
    assert [] == snapshots


@pytest.mark.parametrize("victim", ["leading", "absent"])
def test_a_follower_goes_on_after_either_side_is_killed(victim, snapshots):
    scene = AbsenceScene().begin()
    scene.miss(15 * IN_MEMORY)
    scene.crash(scene.other)  # So only the node with the archive can lead.
    scene.absent.start()
    scene.until(lambda: scene.member(scene.absent, scene.group).raft.last_id.index > 20)
    scene.crash(getattr(scene, victim))
    getattr(scene, victim).start()
    scene.until(lambda: scene.member(scene.absent, scene.group).applied.index > 15 * IN_MEMORY)
    assert len(scene.times) == len(scene.sql(f"SELECT v FROM {DEVICE}"))
    assert [] == snapshots


def test_a_member_that_no_longer_leads_removes_its_archive(monkeypatch):
    monkeypatch.setattr(log_keeping, "DEPOSED_MS", 5_000)
    scene = AbsenceScene().begin()
    scene.miss(5 * IN_MEMORY)
    scene.cut_off(scene.leading)
    scene.run_ms(3_000)
    assert scene.archived()
    scene.run_ms(6_000)
    assert [] == scene.archived()


@pytest.mark.long
def test_a_follower_that_catches_up_waits_for_its_flush(monkeypatch):
    scene = AbsenceScene().begin()
    scene.miss(15 * IN_MEMORY)
    with monkeypatch.context() as patch:
        patch.setattr(GroupStore, "is_flush_behind", True)
        scene.absent.start()
        scene.run_ms(3_000)
        member = scene.member(scene.absent, scene.group)
        assert member.raft.last_id.index < 10
    scene.crash(scene.absent)
    scene.come_back()
