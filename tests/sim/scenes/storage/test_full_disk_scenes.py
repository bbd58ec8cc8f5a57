"""Deletions get through to replicas whose disks are full, although these refuse inserts."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.datagroup.copies.copy_attempt import CopyAttempt
from iotdb_cluster.cluster.datagroup.flushing.jobs import Flusher
from iotdb_cluster.cluster.datagroup.flushing.room import STANDSTILL_MS
from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob
from iotdb_cluster.storage.timeseries.jobs.job import file_name
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_FILE
from iotdb_cluster.storage.timeseries.schema.file import SchemaMark
from iotdb_cluster.types.disk import Wait
from iotdb_cluster.types.helpers.sizes import MIB
from tests.sim.cluster.spread_scene import SpreadScene

pytestmark = pytest.mark.slow


class FullScene(SpreadScene):
    """Three nodes with one database, which has a data file on each."""

    def _settings(self, number):
        return replace(super()._settings(number), disk_reserve_mb=16)

    def begin(self):
        super().begin()
        self.sql("FLUSH")
        self.until(lambda: all(map(has_data_files, self.nodes)))
        self.group = self.owner(self.database)
        return self

    def followers(self):
        leader = self.leader(self.group)
        return [node for node in self.nodes if node is not leader]

    def leave_free(self, node, count):
        node.disk.capacity_bytes = node.disk.used_bytes + count
        self.member(node, self.group).room.measure()

    def waits_of(self, node):
        return [space.wait for space in self.member(node, self.group).flushing.waiting_space()]


def create_large_series(scene, count):
    for number in range(count):
        scene.sql(f"CREATE TIMESERIES {scene.database}.noted.s{number} INT32 ATTRIBUTES(note='{'x' * 50_000}')")


def has_data_files(node):
    return any(path.endswith(".parquet") for path in node.disk.files())


def test_an_insert_that_both_followers_refuse_does_not_block_the_log():
    scene = FullScene().begin()
    for node in scene.followers():
        scene.leave_free(node, 4 * MIB)
    scene.fill()
    raft = scene.member(scene.leader(scene.group), scene.group).raft
    assert raft.commit_index < raft.last_id.index

    scene.run_ms(STANDSTILL_MS)
    scene.sql(f"DELETE FROM {scene.database}.**")
    scene.until(lambda: not any(map(has_data_files, scene.followers())))


@pytest.mark.long
@pytest.mark.parametrize("log_keep_entries", [1_000, 2], ids=["by the log", "by a snapshot"])
def test_a_follower_that_has_refused_inserts_gets_a_later_deletion(log_keep_entries):
    scene = FullScene(log_keep_entries=log_keep_entries).begin()
    full, _ = scene.followers()
    scene.leave_free(full, 4 * MIB)
    for _ in range(30):
        scene.fill()
    assert [Wait.LOG] == scene.waits_of(full)

    scene.sql(f"DELETE FROM {scene.database}.**")
    scene.until(lambda: not has_data_files(full))
    scene.until(lambda: not scene.waits_of(full))


def test_a_flush_that_does_not_fit_waits_and_says_so():
    scene = FullScene(nodes=1).begin()
    (node,) = scene.nodes
    scene.leave_free(node, MIB // 2)
    scene.sql(f"DELETE FROM {scene.database}.**")
    scene.run_ms(5_000)
    assert [Wait.ROOM] == scene.waits_of(node)

    scene.leave_free(node, 2 * MIB)
    scene.until(lambda: not has_data_files(node))
    assert [] == scene.waits_of(node)


@pytest.mark.parametrize("seed", ["spread", "b", pytest.param("e", marks=pytest.mark.long)])
def test_a_follower_that_has_used_up_its_room_for_inserts_still_takes_a_smaller_snapshot(seed):
    """With these seeds, the deletion is the leader's last entry, and nothing else makes the leader flush it."""
    scene = FullScene(seed=seed, log_keep_entries=2).begin()
    full, _ = scene.followers()
    room = scene.member(full, scene.group).room
    scene.leave_free(full, 6 * MIB)
    scene.leave_free(full, 6 * MIB - room.bytes_to_catch_up() - MIB // 2)
    for _ in range(30):
        scene.fill()

    scene.sql(f"DELETE FROM {scene.database}.**")
    scene.until(lambda: not has_data_files(full), 20_000)


@pytest.mark.parametrize("is_requested", [False, True])
def test_a_damaged_schema_is_written_again_only_when_it_fits(is_requested):
    """A failed write would stop the node, whose memory has the only copy of the schema."""
    scene = FullScene(nodes=1).begin()
    (node,) = scene.nodes
    member = scene.member(node, scene.group)
    create_large_series(scene, 40)
    scene.sql("FLUSH")
    scene.run_ms(5_000)
    (path,) = (path for path in node.start_files() if path.startswith(f"data/{scene.group}/schema-"))
    scene.leave_free(node, node.disk.size(path) * 3 // 4)
    node.disk.flip(path, 0)
    scene.until(lambda: bool(member.store.health.catalog.damage))
    if is_requested:
        member.flushing.request()
    scene.run_ms(5_000)
    assert member.store.health.catalog.damage

    scene.leave_free(node, 4 * MIB)
    scene.until(lambda: not member.store.health.catalog.damage)


def test_a_stopping_node_skips_its_last_flush_if_the_disk_has_just_filled(monkeypatch):
    scene = FullScene(nodes=1).begin()
    (node,) = scene.nodes
    scene.fill()
    monkeypatch.setattr(Flusher, "is_quick_to_flush", True)
    monkeypatch.setattr(node.disk, "free_bytes", lambda: 0)
    member = scene.member(node, scene.group)
    member.room.measure()

    scene.do(lambda client: node.node.flush_before_stop())

    assert member.store.covered.index < member.applied.index


@pytest.mark.parametrize("free_share", [0.75, 1.5], ids=["they do not fit", "a new schema file does not fit"])
def test_new_series_do_not_let_a_flush_fill_the_disk(monkeypatch, free_share):
    monkeypatch.setattr(SchemaMark, "wants_rewrite", lambda mark, _: mark.size > MIB)
    scene = FullScene(nodes=1, log_keep_entries=1_000).begin()
    (node,) = scene.nodes
    member = scene.member(node, scene.group)
    with monkeypatch.context() as paused:
        paused.setattr(Flusher, "after_turn", lambda flusher: None)
        create_large_series(scene, 40)
        scene.run_ms(5_000)
    created = member.applied.index
    scene.leave_free(node, int(40 * 50_000 * free_share))
    member.flushing.request()
    scene.run_ms(5_000)
    assert (free_share > 1) == (member.store.covered.index >= created)

    scene.leave_free(node, 8 * MIB)
    scene.until(lambda: member.store.covered.index >= created)


def test_a_compaction_stops_when_its_room_turns_out_to_be_missing(monkeypatch):
    """Under a quota, the node learns that only when a write is refused. Going on would use up the ballast."""
    scene = FullScene(nodes=1).begin()
    (node,) = scene.nodes
    run, manifests = CompactionJob.run, []

    def run_on_a_full_disk(job):
        scene.leave_free(node, 4 * MIB)
        run(job)
        manifests.append(job._task.catalog)

    monkeypatch.setattr(CompactionJob, "run", run_on_a_full_disk)
    for _ in range(20):
        if not manifests:
            scene.fill()
            scene.sql("FLUSH")
            scene.run_ms(3_000)
    assert [None] == manifests


@pytest.mark.long
def test_the_copy_of_a_snapshot_stops_when_its_room_turns_out_to_be_missing(monkeypatch):
    scene = FullScene(log_keep_entries=2).begin()
    behind, _ = scene.followers()
    behind.crash(power_loss=False)
    for _ in range(30):
        scene.fill()
    make_room = CopyAttempt._space_limit

    def make_room_and_lose_it(*arguments, **options):
        behind.disk.capacity_bytes = 1 << 40
        limit = make_room(*arguments, **options)
        behind.disk.capacity_bytes = behind.disk.used_bytes + 4 * MIB
        return limit

    with monkeypatch.context() as patch:
        patch.setattr(CopyAttempt, "_space_limit", make_room_and_lose_it)
        behind.start()
        scene.eventually(lambda: any(copy.lacks_room for copy in behind.node.report().snapshots.values()))
    behind.disk.capacity_bytes = 1 << 40
    scene.settle()


def leave_files_of_a_flush(node):
    """Kill a node, and fill its disk with complete files that no manifest names. Return their paths."""
    node.crash(power_loss=False)
    named = next(path for path in node.disk.files() if path.endswith(".parquet"))
    paths = [f"{named.rpartition('/')[0]}/{file_name(number)}" for number in range(900, 903)]
    for path in paths:
        node.disk.put(path, bytes(10_000))
    node.disk.capacity_bytes = node.disk.used_bytes
    return paths


def test_a_start_finds_room_for_its_log_in_the_files_of_an_unfinished_flush():
    """That flush has used up the ballast."""
    scene = FullScene(nodes=1).begin()
    (node,) = scene.nodes
    named = [path for path in node.disk.files() if path.endswith(".parquet")]
    leave_files_of_a_flush(node)

    node.start()
    assert node.process is not None
    assert named == [path for path in node.disk.files() if path.endswith(".parquet")]
    node.disk.capacity_bytes = 1 << 40
    scene.settle()


@pytest.mark.parametrize("lost", [".parquet", MANIFEST_FILE])
def test_a_start_without_room_keeps_all_files_of_a_damaged_store(lost):
    """A rescue may find the only copy in them."""
    scene = FullScene(nodes=1, log_keep_entries=2).begin()
    (node,) = scene.nodes
    lost_path = next(path for path in node.disk.files() if path.startswith("data/") and path.endswith(lost))
    unnamed = leave_files_of_a_flush(node)
    node.disk.remove(lost_path)
    node.disk.capacity_bytes = node.disk.used_bytes

    node.may_be_refused = True
    node.start()
    assert "no space left" in node.refusal
    assert set(unnamed) <= set(node.disk.files())


def test_a_start_without_room_keeps_all_files_if_the_log_has_lost_its_end():
    scene = FullScene(nodes=1).begin()
    (node,) = scene.nodes
    old_log = {path: node.disk.read(path) for path in node.disk.files() if path.startswith("raft/")}
    scene.fill()
    scene.sql("FLUSH")
    unnamed = leave_files_of_a_flush(node)
    node.disk.remove_directory("raft")
    for path, content in old_log.items():
        node.disk.put(path, content)
    node.disk.capacity_bytes = node.disk.used_bytes

    node.may_be_refused = True
    node.start()
    assert "the log has lost its end" in node.refusal
    assert set(unnamed) <= set(node.disk.files())
