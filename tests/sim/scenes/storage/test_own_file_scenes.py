"""A node that is in both groups of a move links its own files. It neither copies them, nor needs room for them."""

from random import Random

import pytest

from iotdb_cluster.cluster.controllers.moves import move_files
from iotdb_cluster.cluster.datagroup.copies.copy_attempt import CopyAttempt
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotSender
from iotdb_cluster.cluster.datagroup.flushing.room import DiskRoom
from tests.sim.cluster.spread_scene import SpreadScene

pytestmark = pytest.mark.slow


@pytest.fixture
def copied(monkeypatch):
    """The files that moves have pulled, and the groups of all snapshots."""
    found, pull_file, send = [], move_files.pull_file, SnapshotSender.send

    async def pull(disk, file, *rest):
        found.append(file.directory_path)
        await pull_file(disk, file, *rest)

    def send_snapshot(sender, member, *rest):
        found.append(member.group)
        send(sender, member, *rest)

    monkeypatch.setattr(move_files, "pull_file", pull)
    monkeypatch.setattr(SnapshotSender, "send", send_snapshot)
    return found


def with_other_files_on_each_replica(seed="own files"):
    """Three nodes, so each is in every group. The replicas have flushed before and after a deletion."""
    scene = SpreadScene(3, seed).begin()
    for node in scene.nodes:
        node.now(scene.member(node, scene.owner(scene.database)).flush_soon)
        scene.run_ms(300)
        scene.fill()
        scene.do(lambda client: client.delete_span())
    return scene


@pytest.mark.long
def test_buckets_move_beside_a_writer_without_a_copy(copied):
    scene = with_other_files_on_each_replica()
    with scene.writing():
        for groups in (3, 1):
            scene.alter(groups)
            scene.until(lambda groups=groups: len(set(scene.bucket_owners())) == groups)
            scene.run_ms(1_000)
    scene.balanced()
    assert [] == copied
    scene.check_everything()


@pytest.mark.long
def test_a_member_that_is_moments_late_still_links_its_files(copied):
    scene = with_other_files_on_each_replica()
    scene.alter(2)
    scene.until(lambda: bool(scene.newest_state().moves.records))
    move = scene.newest_state().moves.records[0].move
    leaders = {scene.leader(), scene.leader(move.source), scene.leader(move.target)}
    late = next((node for node in scene.nodes if node not in leaders), None) or scene.leader()
    late.longest_job_ms = 400
    scene.balanced()
    assert [] == copied
    scene.check_everything()


@pytest.mark.long
def test_a_region_moves_whole_on_disks_without_room_for_it(copied, monkeypatch):
    scene = with_other_files_on_each_replica()
    scene.alter(2)
    scene.until(lambda: len(set(scene.bucket_owners())) == 2)
    scene.balanced()
    monkeypatch.setattr(DiskRoom, "copy_room_bytes", lambda room: 0)
    scene.alter(1)
    scene.until(lambda: len(set(scene.bucket_owners())) == 1)
    scene.check_everything()


@pytest.mark.long
def test_a_file_system_without_links_copies_its_own_files(copied):
    scene = with_other_files_on_each_replica()
    scene.nodes[1].disk.has_links = False
    scene.alter(2)
    scene.until(lambda: len(set(scene.bucket_owners())) == 2)
    scene.balanced()
    assert copied
    scene.check_everything()


@pytest.mark.long
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 12))])
def test_power_cuts_while_files_are_linked_and_sealed_lose_nothing(seed):
    scene, random = with_other_files_on_each_replica(f"own files/{seed}"), Random(seed)
    scene.alter(3)
    for _ in range(3):
        victim = random.choice(scene.nodes)
        scene.run_ms(random.randrange(20, 200))
        scene.crash(victim)
        scene.run_ms(random.choice([10, 1_500]))
        victim.start()
    scene.until(lambda: scene.table is not None and len(set(scene.bucket_owners())) == 3)
    scene.balanced()
    scene.check_everything()


def test_a_member_that_missed_the_install_gives_up_its_links_to_get_room_for_a_snapshot(monkeypatch):
    """The links keep the room of the moved data, although the source has released it."""
    scene = with_other_files_on_each_replica()
    scene.alter(2)
    scene.until(lambda: bool(scene.newest_state().moves.records))
    move = scene.newest_state().moves.records[0].move
    late = next(node for node in scene.nodes if node is not scene.leader(move.target))
    scene.until(lambda: bool(scene.member(late, move.target).store.moves.staged()))
    scene.crash(late)
    scene.until(lambda: len(set(scene.bucket_owners())) == 2)
    scene.run_ms(5 * scene.short_ms)

    def free_bytes():
        is_staged = bool(late.disk.list_directory(f"data/{move.target}/moves"))
        return 0 if is_staged else 1 << 30

    spare_bytes = CopyAttempt._spare_bytes
    monkeypatch.setattr(
        CopyAttempt, "_spare_bytes", lambda copy: free_bytes() if copy._context.disk is late.disk else spare_bytes(copy)
    )
    late.start()
    scene.balanced(minutes=1)
    scene.check_everything()
