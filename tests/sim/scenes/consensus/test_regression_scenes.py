"""A node is put back to a copy that was made while it ran, so the copy knows its last start."""

from pathlib import Path

import pytest

from iotdb_cluster.apps.backup.stopped_nodes import StoppedNodes
from iotdb_cluster.cluster.raft.events import TransferLeadership
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.journal_reader import read_journal
from iotdb_cluster.types.identity import META_GROUP
from tests.sim.bugs.cluster.old_copy_bugs import BUGS
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.old_copy_scene import DATABASE, OldCopyScene, fault_of_lost_writes
from tests.sim.hunt import hunt

pytestmark = pytest.mark.slow


def exported(node: SimNode, directory: Path) -> Path:
    copy = directory / node.place
    for path in node.disk.files():
        (copy / path).parent.mkdir(parents=True, exist_ok=True)
        (copy / path).write_bytes(node.disk.read(path))
    return copy


def rescued_rows(directory: Path, *nodes: SimNode) -> int:
    """How many rows `backup --from-dir` finds in the directories of these nodes."""
    (directory / "scratch").mkdir()
    scratch = RealDisk(directory / "scratch")
    try:
        source = StoppedNodes([exported(node, directory) for node in nodes], scratch, lambda text: None)
        (part,) = source.use(DATABASE, lambda part: None)
        return sum(file.rows for file in part.content.files)
    finally:
        scratch.close()


def reported(scene: OldCopyScene, fact: str) -> set[int]:
    reports = [node.node.report() for node in scene.nodes if node.is_alive]
    return {peer for report in reports for group in report.groups for peer in getattr(group, fact)}


def hand_over(scene: OldCopyScene, to: SimNode) -> None:
    leader = scene.leader(scene.group)
    event = TransferLeadership(to.node.context.me.identifier)
    leader.now(lambda: leader.node.context.runtime.post(scene.group, event))
    scene.until(lambda: scene.member(to, scene.group).raft.has_committed_own_term)


# ---- the node that has forgotten ----


def test_a_voter_that_has_forgotten_acknowledged_entries_is_told_and_stops() -> None:
    scene = OldCopyScene().begin()
    identifier = scene.copied.node.context.me.identifier
    old = scene.copy_of(scene.copied)
    scene.insert(10)
    scene.run_ms(500)
    scene.put_back(scene.copied, old)
    said = scene.last_words(scene.copied)
    assert "old copy" in said
    assert "'iotdb-cluster rejoin'" in said
    scene.run_ms(10_000)
    assert {identifier} == reported(scene, "regressed")
    scene.insert(1)


def test_a_leader_finds_it_in_a_later_term_too() -> None:
    scene = OldCopyScene().begin()
    old = scene.copy_of(scene.copied)
    scene.insert(10)
    scene.run_ms(500)
    scene.put_back(scene.copied, old)
    hand_over(scene, scene.third)
    hand_over(scene, scene.header)
    assert "old copy" in scene.last_words(scene.copied)


def test_a_node_that_has_its_entries_goes_on_when_it_is_told_that_it_has_not() -> None:
    scene = OldCopyScene().begin()
    scene.insert(10)
    scene.run_ms(500)
    progress = scene.member(scene.header, scene.group).raft.progress[scene.copied.node.context.me.identifier]
    scene.crash(scene.copied)
    progress.note_regressed(progress.match_index)
    scene.copied.start()
    scene.settle()
    assert set() == reported(scene, "regressed")


def test_one_of_two_voters_is_filled_again_because_no_other_could_replace_it() -> None:
    scene = OldCopyScene(nodes=2).begin()
    old = scene.copy_of(scene.copied)
    scene.insert(10)
    scene.put_back(scene.copied, old)
    scene.watch.is_on = False
    scene.copied.start()
    scene.settle()
    scene.insert(1)


def test_with_two_replicas_the_meta_group_fills_a_voter_again_because_its_data_groups_need_it() -> None:
    scene = OldCopyScene(replica_num=2).begin()
    leader = scene.leader(META_GROUP)
    copied = next(node for node in scene.nodes if node is not leader)
    old = scene.copy_of(copied)
    scene.sql("CREATE DATABASE root.later")
    scene.insert(10)
    scene.run_ms(500)
    scene.put_back(copied, old)
    scene.watch.is_on = False
    copied.may_fail = 1
    copied.start()
    scene.run_ms(5_000)
    assert copied.is_alive
    scene.settle()
    assert set() == reported(scene, "regressed")
    scene.insert(1)


# ---- the node that still has the entries ----


def assert_stops_and_keeps(scene: OldCopyScene, keeper: SimNode, directory: Path, rows: int = 13) -> None:
    said = scene.last_words(keeper)
    assert f"in data group {scene.group}, " in said
    assert "--from-dir" in said
    assert "'iotdb-cluster rejoin'" in said
    assert rows == rescued_rows(directory, keeper)
    assert all(node.is_alive for node in scene.nodes if node is not keeper)
    scene.insert(1)


def test_a_node_stops_instead_of_dropping_committed_entries(tmp_path: Path) -> None:
    scene = OldCopyScene().begin()
    scene.lose_writes(scene.header, scene.copied, scene.third)
    assert_stops_and_keeps(scene, scene.header, tmp_path)
    assert {scene.group} == reported(scene, "diverged")


def test_it_stops_if_the_others_have_used_the_term_of_its_entries_again(tmp_path: Path) -> None:
    scene = OldCopyScene().begin()
    scene.lose_writes(scene.third, scene.copied, scene.header, reuses_terms=True)
    scene.insert(20)
    own = read_journal(scene.third.disk, "raft").groups[scene.group].recovered().entries[-1]
    theirs = scene.member(scene.copied, scene.group).raft.log
    assert any(start.term == own.term for start in theirs.history)
    assert_stops_and_keeps(scene, scene.third, tmp_path)


@pytest.mark.long
def test_it_stops_instead_of_taking_a_snapshot(tmp_path: Path) -> None:
    scene = OldCopyScene(log_keep_entries=6).begin()
    scene.lose_writes(scene.header, scene.copied, scene.third)
    scene.insert(100)
    # The terms that the logs have forgotten must survive a restart.
    for node in (scene.copied, scene.third):
        scene.crash(node)
        node.start()
    scene.insert(1)
    own = read_journal(scene.header.disk, "raft").groups[scene.group]
    assert scene.member(scene.leader(scene.group), scene.group).raft.log.snapshot.index > own.last_index
    assert_stops_and_keeps(scene, scene.header, tmp_path)


@pytest.mark.long
def test_it_stops_instead_of_dropping_its_replica(tmp_path: Path) -> None:
    scene = OldCopyScene().begin()
    last_on_ring = scene.table.group_of(scene.group)[-1]
    keeper, copied = sorted((scene.third, scene.copied), key=lambda node: node.node.context.me != last_on_ring)
    scene.lose_writes(keeper, copied, scene.header)
    # A new node takes its place, so no leader of this group calls it any more.
    scene.add()
    scene.until(lambda: last_on_ring.identifier not in scene.growing.roster().group(scene.group).members)
    assert f"in data group {scene.group}, " in scene.last_words(keeper)
    assert 13 == rescued_rows(tmp_path, keeper)


def test_it_stops_and_the_majority_goes_on_even_if_its_term_is_the_highest(tmp_path: Path) -> None:
    scene = OldCopyScene().begin()

    def raise_term() -> None:
        for _ in range(3):
            hand_over(scene, scene.copied)
            hand_over(scene, scene.header)

    scene.lose_writes(scene.header, scene.copied, scene.third, raise_term)
    assert_stops_and_keeps(scene, scene.header, tmp_path)


def test_a_backup_refuses_to_choose_between_directories_that_have_committed_different_entries(tmp_path: Path) -> None:
    scene = OldCopyScene().begin()
    scene.lose_writes(scene.header, scene.copied, scene.third)
    scene.crash(scene.third)
    with pytest.raises(CommandRefused, match="have committed different entries"):
        rescued_rows(tmp_path, scene.header, scene.third)


@pytest.mark.long
def test_the_scene_finds_a_node_that_ignores_its_stored_index() -> None:
    (bug,) = BUGS
    assert fault_of_lost_writes(0) is None
    assert hunt(bug, fault_of_lost_writes).is_found
