"""When a follower keeps and removes the files that it has pulled, and when its leader sends a snapshot again."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotReceiver, SnapshotSender
from iotdb_cluster.cluster.raft.events import SnapshotSent
from iotdb_cluster.errors import Busy, DiskNearlyFull
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.jobs.snapshots import StoreSnapshot
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.identity import EntryId, GroupId, Node, NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.plans import InsertPlan
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.replicas import GROUP, STAGING, Source, context_of
from tests.storage.timeseries.timeseries_disk import MemoryDisk

SOURCE = Node("10.0.0.2", 9003, NodeId(2), 40010)


class Follower:
    """Receives a snapshot up to entry 5, which is not installed. Work in the background waits in `background`."""

    def __init__(self) -> None:
        leader = Bench(MemoryDisk(), StoreSettings())
        leader.device("root.sg.d", s=DataType.INT64)
        leader.write(InsertPlan(1, "root.sg.d", ("s",), ("1",)))
        flush = leader.store.jobs.begin_flush(EntryId(1, 5), Membership(frozenset({NodeId(1), NodeId(2)})).encode())
        flush.run()
        flush.finish()
        self.source = Source(leader.store, leader.disk)
        self.disk = MemoryDisk()
        self.background: list[Callable[[], None]] = []
        context = context_of(self.disk, self.source)
        context.runtime = SimpleNamespace(call_soon=lambda work: work())
        context.submit = self.background.append
        self.receiver = SnapshotReceiver(context)
        self.member: Any = SimpleNamespace(
            store=Bench(self.disk, StoreSettings()).store,
            group=GROUP,
            raft=SimpleNamespace(commit_index=1),
            room=SimpleNamespace(bytes_for_smaller_snapshot=lambda: 0),
            is_closed=False,
            check_released_slots=lambda context: None,
            begin_install=lambda manifest, staged, installed: installed.fail(Busy("the store is being flushed")),
        )

    @property
    def pulled(self) -> list[str]:
        return self.disk.list_directory(f"{STAGING}/root.sg")

    def receive(self) -> None:
        with self.source.offer() as data:
            drive(self.receiver.receive(self.member, data), MonotonicClock())

    def run_background(self) -> None:
        while self.background:
            self.background.pop(0)()


def test_what_earlier_releases_have_pulled_is_removed() -> None:
    """Release 0.7 fails on a directory inside `snapshot`, so nothing may be staged there."""
    follower = Follower()
    follower.disk.write_durably("data/7/staged/1-7/0", b"of an earlier version")
    follower.disk.write_durably("data/7/staged/snapshot/0", b"of release 0.7")
    with pytest.raises(Busy, match="flushed"):
        follower.receive()
    assert ["copy"] == follower.disk.list_directory("data/7/staged")
    assert ["from-2", "root.sg"] == follower.disk.list_directory(STAGING)


def test_pulled_files_stay_until_entries_come_by_the_log() -> None:
    follower = Follower()
    with pytest.raises(Busy, match="flushed"):
        follower.receive()
    follower.run_background()
    assert 1 == len(follower.pulled)
    follower.receiver.discard_pulled(follower.member)
    with pytest.raises(Busy, match="another snapshot"):
        follower.receive()  # it would pull files into a directory that is being removed
    follower.run_background()
    assert [] == follower.pulled


def test_no_pulled_file_is_removed_while_others_are_pulled() -> None:
    follower = Follower()
    read_file = follower.source.read_file

    async def read_while_entries_come(*arguments: Any) -> bytes:
        follower.receiver.discard_pulled(follower.member)
        follower.run_background()
        follower.member.raft.commit_index = 5
        return await read_file(*arguments)

    follower.source.read_file = read_while_entries_come
    with pytest.raises(Busy, match="flushed"):
        follower.receive()
    assert 1 == len(follower.pulled)
    follower.run_background()
    assert [] == follower.pulled


def test_a_refused_snapshot_is_sent_again_after_a_pause_that_grows() -> None:
    now_ms, sent_at_ms = 0, []
    background: list[Callable[[], None]] = []
    answers: list[SnapshotSent] = []

    def refuse(to: Node, group: GroupId, data: bytes, on_done: Callable[[Exception], None], on_progress: Any) -> None:
        sent_at_ms.append(now_ms)
        on_done(DiskNearlyFull("no room"))

    context: Any = SimpleNamespace(
        me=SOURCE,
        peers=SimpleNamespace(send_snapshot=refuse),
        settings=SimpleNamespace(election_timeout_max_ms=300),
        clock=SimpleNamespace(now_ms=lambda: now_ms),
        runtime=SimpleNamespace(call_soon=lambda work: work(), post=lambda group, event: answers.append(event)),
        submit=background.append,
        draw=lambda low, high: low,
    )
    offered: Any = SimpleNamespace(
        offer=lambda paths, release, *_: SimpleNamespace(number=1), withdraw=lambda offer: None
    )
    covered = EntryId(1, 5)
    snapshots = SimpleNamespace(take=lambda: StoreSnapshot(Manifest(covered=covered), ()))
    disputes = SimpleNamespace(by_database=dict)
    history = SimpleNamespace(directory="data/2", unknown_ranges=lambda manifest: (), disputes=disputes)
    space = SimpleNamespace(has_new_deletions=False)
    store = SimpleNamespace(covered=covered, snapshots=snapshots, history=history, space=space)
    member: Any = SimpleNamespace(store=store, group=GroupId(2), transfer_watch=lambda to, is_snapshot: None)
    sender = SnapshotSender(context, offered)
    for now_ms in range(0, 10_000, 250):
        sender.send(member, SOURCE, 5)
        assert now_ms not in sent_at_ms  # encoding would take too long for a turn
        while background:
            background.pop()()
    assert [0, 500, 1_500, 3_500, 6_500, 9_500] == sent_at_ms
    assert [SnapshotSent(SOURCE.identifier, covered, ok=False)] * 40 == answers
