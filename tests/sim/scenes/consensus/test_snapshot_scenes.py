"""What a follower gets that was off for a while: the missing entries, or a snapshot if these are too many."""

from typing import Any

import pytest

from iotdb_cluster.cluster.datagroup.copies.copy_attempt import CopyAttempt
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotSender
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import DiskNearlyFull
from iotdb_cluster.storage.timeseries.jobs.job import Job
from tests.sim.cluster.scene import Scene

pytestmark = pytest.mark.slow

KEPT = 6


@pytest.fixture
def installs(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The number of slots that could be read while the content of a group was replaced, for each install."""
    found: list[int] = []
    install = DataGroupMember._finish_install

    def watched(member: DataGroupMember, job: Job, *rest: Any) -> None:
        finish = job.finish

        def finished() -> None:
            finish()
            found.append(len(member.slots.states.known))

        monkeypatch.setattr(job, "finish", finished)
        install(member, job, *rest)

    monkeypatch.setattr(DataGroupMember, "_finish_install", watched)
    return found


def off_while_written(rows: int) -> Scene:
    """A cluster in which one node was off while each database got so many rows."""
    scene = Scene(log_keep_entries=KEPT).boot()
    scene.write_everywhere()
    node = scene.nodes[0]
    node.crash(power_loss=False)
    for _ in range(rows):
        scene.write_everywhere()
    node.start()
    scene.check_everything()
    return scene


@pytest.mark.long
def test_a_node_that_was_off_for_a_while_copies_no_files(installs: list[int]) -> None:
    scene = off_while_written(2 * KEPT)
    assert any(member.store.covered.index > KEPT for member in scene.nodes[1].node.groups)  # the log could be shorter
    assert installs == []


@pytest.mark.long
def test_no_slot_is_read_while_a_snapshot_replaces_the_content(installs: list[int]) -> None:
    off_while_written(15 * KEPT)
    assert installs
    assert set(installs) == {0}


def test_pulled_files_are_removed_once_entries_come_by_the_log() -> None:
    scene = Scene(databases=12).boot()  # so each data group has some
    node = scene.nodes[0]
    node.crash(power_loss=False)
    pulled = [f"data/{group}/staged/snapshot/0" for group in scene.data_groups()]
    for path in pulled:
        node.disk.write_durably(path, b"of a snapshot that never became complete")
    node.start()
    scene.write_everywhere()
    scene.settle()
    scene.run_ms(1_000)
    assert [] == [path for path in pulled if node.disk.exists(path)]


@pytest.mark.long
def test_a_follower_without_room_is_offered_few_snapshots(monkeypatch: pytest.MonkeyPatch) -> None:
    offers: list[int] = []
    offer_store = SnapshotSender.offer_store
    make_room = CopyAttempt._space_limit

    def refuse(*_: Any, **__: Any) -> None:
        raise DiskNearlyFull("a snapshot needs more room")

    def counted(sender: SnapshotSender, member: Any, **options: Any) -> Any:
        offers.append(member.store.covered.index)
        return offer_store(sender, member, **options)

    monkeypatch.setattr(CopyAttempt, "_space_limit", refuse)
    monkeypatch.setattr(SnapshotSender, "offer_store", counted)
    scene = Scene(log_keep_entries=KEPT).boot()
    node = scene.nodes[0]
    node.crash(power_loss=False)
    for _ in range(15 * KEPT):
        scene.write_everywhere()
    node.start()
    scene.run_ms(20_000)
    assert 0 < len(offers) <= 6 * len(scene.data_groups())
    monkeypatch.setattr(CopyAttempt, "_space_limit", make_room)
    scene.check_everything()
