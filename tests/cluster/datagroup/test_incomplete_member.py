"""The guards of a member whose snapshot comes in steps. Scenes reach these moments only by chance."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.datagroup.copies.installs import LoggedInstall
from iotdb_cluster.errors import Busy, DiskNearlyFull
from iotdb_cluster.pending import Pending
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.status.report import SnapshotReport
from tests.cluster.datagroup.test_data_snapshots import Follower
from tests.sim.cluster.history_scene import DEVICES, HistoryScene
from tests.storage.timeseries.replicas import GROUP


def test_a_snapshot_before_the_awaited_entry_is_refused():
    follower = Follower()
    store = follower.member.store
    store.jobs.install(replace(store.snapshots.take().manifest, awaited=EntryId(1, 6)), {})
    with pytest.raises(Busy, match="a part of entry 6"):
        follower.receive()


@pytest.mark.parametrize("other_waits", [False, True])
def test_a_copy_without_room_gives_up_its_files_only_for_another_one(other_waits):
    follower = Follower()
    follower.member.begin_install = lambda manifest, staged, installed: installed.fail(DiskNearlyFull("no room"))
    follower.receiver.note_copy(GROUP + 1, SnapshotReport(100, lacks_room=other_waits))
    with pytest.raises(DiskNearlyFull):
        follower.receive()
    assert other_waits == (not follower.pulled)


@pytest.mark.slow
def test_a_step_never_costs_the_entries_that_its_manifest_lacks(monkeypatch):
    scene = HistoryScene(log_keep_entries=1_000).boot()
    scene.write(DEVICES[0], [1])
    scene.sql("FLUSH")
    scene.run_ms(2_000)
    node = next(node for node in scene.nodes if not scene.replicas_at(node)[0].raft.is_leader)
    (member,) = scene.replicas_at(node)
    offered = EntryId(member.raft.term, 1_000)

    def planned_step():
        return replace(member.store.snapshots.take().manifest, awaited=offered)

    def is_installed(step):
        installed = Pending()
        node.now(lambda: member.context.runtime.call_soon(lambda: member.begin_install(step, {}, installed)))
        scene.until(lambda: installed.done)
        return member.store.awaited is not None

    before_flush = planned_step()
    scene.write(DEVICES[0], [2])
    scene.sql("FLUSH")
    scene.run_ms(2_000)
    assert not is_installed(before_flush)

    scene.write(DEVICES[0], [3])
    scene.settle()
    with monkeypatch.context() as patch:
        patch.setattr(member.installs, "_installs", (LoggedInstall(member.raft.last_id, None),))
        assert not member.may_copy_in_steps(offered)

    covered = member.store.covered
    assert is_installed(planned_step())
    assert node.node.groups.serving(member.group) is None
    node.now(member.flush_soon)
    scene.run_ms(2_000)
    assert covered == member.store.covered < member.applied
