"""The files of a snapshot are pulled, checked, resumed, and durable before they are used."""

from collections.abc import Callable
from dataclasses import replace
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.datagroup.snapshots import (
    STAGED_SNAPSHOT,
    SnapshotReceiver,
    SnapshotSender,
    pull_snapshot,
    staged_name,
)
from iotdb_cluster.cluster.raft.events import SnapshotSent
from iotdb_cluster.errors import Busy, DiskNearlyFull, MalformedInput, OutcomeUnknown, RequestError
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.payloads.snapshots import encode_data_snapshot
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.timeseries.jobs.snapshots import StoreSnapshot
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, DataFile, Manifest
from iotdb_cluster.storage.timeseries.parquet.writer import Checksums
from iotdb_cluster.types.identity import EntryId, GroupId, Node, NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.snapshots import DataSnapshot, FileSnapshot, RemoteFile
from tests.sim.disk import SimDisk

SOURCE = Node("10.0.0.2", 9003, NodeId(2), 40010)
CONTENT = bytes(range(200)) * 5
FILE = RemoteFile(SOURCE, b"", "data/2/root.a/0000000001.parquet")
DIRECTORY = "data/2/staged/1-1"
SETTINGS = Settings(disk_reserve_mb=1, snapshot_timeout_ms=1_000)


class Source:
    """A peer that gives 300 bytes a call and fails at the calls named."""

    def __init__(self, fails_at: set[int], content: bytes = CONTENT) -> None:
        self.calls = 0
        self._fails_at = fails_at
        self._content = content

    async def read_file(
        self, source: Node, group: GroupId, path: str, offset: int, length: int, timeout_ms: int
    ) -> bytes:
        self.calls += 1
        if self.calls in self._fails_at:
            raise OutcomeUnknown("no answer")
        return self._content[offset : offset + 300]


def manifest(database: str = "root.a") -> Manifest:
    """Names the file as it is at the source."""
    checks = Checksums()
    checks.add(CONTENT)
    file = DataFile("0000000001.parquet", database, 1, 0, 1, 0, 1, checks.size, bytes(16), checks.blocks)
    return Manifest(databases=(DatabaseContent(database, files=(file,)),))


STAGED = f"{DIRECTORY}/{staged_name(manifest().files[0])}"


def pull(disk: SimDisk, source: Source, named: Manifest | None = None) -> str:
    context: Any = SimpleNamespace(
        disk=disk, peers=source, settings=SETTINGS, may_expiry_wait=False, clock=MonotonicClock()
    )
    image = DataSnapshot(slots=((0, FileSnapshot(files=(FILE,))),), last_index=1, last_term=1)
    staged = drive(pull_snapshot(context, GroupId(2), image, named or manifest(), DIRECTORY), MonotonicClock())
    return staged["root.a/0000000001.parquet"]


@pytest.mark.parametrize("cut_off_at", [1, 2, 4])
def test_a_pulled_file_survives_a_power_cut_however_often_the_pull_was_cut_off(cut_off_at: int) -> None:
    for seed in range(10):
        disk = SimDisk(Random(seed))
        with pytest.raises(OutcomeUnknown):
            pull(disk, Source({cut_off_at}))
        rest = Source(set())
        assert STAGED == pull(disk, rest)
        assert 5 - cut_off_at == rest.calls
        disk.crash()
        assert CONTENT == disk.read(STAGED)


def test_a_file_that_is_there_already_is_not_pulled_again() -> None:
    disk = SimDisk(Random(1))
    pull(disk, Source(set()))
    again = Source(set())
    pull(disk, again)
    assert 0 == again.calls


@pytest.mark.parametrize("content", [CONTENT[:-1] + b"!", CONTENT[:-1], CONTENT + b"!", b""])
def test_a_file_that_arrives_damaged_is_refused_and_pulled_again(content: bytes) -> None:
    disk = SimDisk(Random(1))
    with pytest.raises(RequestError, match="damaged"):
        pull(disk, Source(set(), content))
    assert CONTENT == disk.read(pull(disk, Source(set())))


def test_a_file_that_the_manifest_does_not_name_is_refused() -> None:
    with pytest.raises(MalformedInput, match="does not name"):
        pull(SimDisk(Random(1)), Source(set()), manifest("root.b"))


def staging_on(disk: SimDisk) -> Any:
    """The parts of a store that hold pulled files."""
    return SimpleNamespace(
        space=SimpleNamespace(file_bytes=0),
        staged=lambda: disk.list_directory("staged"),
        stage_directory=lambda name: f"staged/{name}",
        discard_staged=lambda name: disk.remove_directory(f"staged/{name}"),
    )


def test_the_next_snapshot_continues_with_the_files_that_are_there() -> None:
    disk, source = SimDisk(Random(1)), Source(set())
    store = staging_on(disk)
    disk.write_durably("staged/1-7/0", b"of an earlier version")
    disk.write_durably(f"staged/{STAGED_SNAPSHOT}/0", b"a file that was merged since")
    context: Any = SimpleNamespace(
        disk=disk, peers=source, settings=SETTINGS, may_expiry_wait=False, clock=MonotonicClock()
    )
    receiver, member = SnapshotReceiver(context), SimpleNamespace(store=store, group=GroupId(2))
    for index in (1, 2):
        image = DataSnapshot(slots=((0, FileSnapshot(files=(FILE,))),), last_index=index, last_term=1)
        staged = drive(receiver._pull(member, image, manifest()), MonotonicClock())
        assert CONTENT == disk.read(staged["root.a/0000000001.parquet"])
        assert [STAGED_SNAPSHOT] == disk.list_directory("staged")
        assert 1 == len(disk.list_directory(f"staged/{STAGED_SNAPSHOT}"))
    assert len(CONTENT) // 300 + 1 == source.calls


class Follower:
    """Receives a snapshot up to entry 5, which is not installed. Work in the background waits in `background`."""

    def __init__(self, source: Source) -> None:
        self.disk = SimDisk(Random(1))
        self.background: list[Callable[[], None]] = []
        settings = SETTINGS
        context: Any = SimpleNamespace(
            disk=self.disk,
            peers=source,
            settings=settings,
            may_expiry_wait=False,
            clock=MonotonicClock(),
            runtime=SimpleNamespace(call_soon=lambda work: work()),
            submit=self.background.append,
        )
        self.receiver = SnapshotReceiver(context)
        self.member: Any = SimpleNamespace(
            store=staging_on(self.disk),
            group=GroupId(2),
            raft=SimpleNamespace(commit_index=1),
            is_closed=False,
            begin_install=lambda manifest, staged, installed: installed.fail(Busy("the store is being flushed")),
        )

    @property
    def pulled(self) -> list[str]:
        return self.disk.list_directory(f"staged/{STAGED_SNAPSHOT}")

    def receive(self) -> None:
        membership = Membership(frozenset({NodeId(1), NodeId(2)})).encode()
        named = replace(manifest(), covered=EntryId(1, 5), context=membership)
        slots = ((0, FileSnapshot(files=(FILE,))),)
        data = encode_data_snapshot(DataSnapshot(slots, last_index=5, last_term=1, extension=named.encode()))
        drive(self.receiver.receive(self.member, data), MonotonicClock())

    def run_background(self) -> None:
        while self.background:
            self.background.pop(0)()


def test_pulled_files_stay_until_entries_come_by_the_log() -> None:
    follower = Follower(Source(set()))
    with pytest.raises(Busy, match="flushed"):
        follower.receive()
    follower.run_background()
    assert [staged_name(manifest().files[0])] == follower.pulled
    follower.receiver.discard_pulled(follower.member)
    with pytest.raises(Busy, match="another snapshot"):
        follower.receive()  # it would pull files into a directory that is being removed
    follower.run_background()
    assert [] == follower.pulled


def test_no_pulled_file_is_removed_while_others_are_pulled() -> None:
    class Meanwhile(Source):
        async def read_file(self, *arguments: Any) -> bytes:
            """Entries come by the log during the pull."""
            follower.receiver.discard_pulled(follower.member)
            follower.run_background()
            follower.member.raft.commit_index = 5
            return await super().read_file(*arguments)

    follower = Follower(Meanwhile(set()))
    with pytest.raises(Busy, match="flushed"):
        follower.receive()
    assert [staged_name(manifest().files[0])] == follower.pulled
    follower.run_background()
    assert [] == follower.pulled


def test_a_refused_snapshot_is_sent_again_after_a_pause_that_grows() -> None:
    now_ms, sent_at_ms = 0, []
    background: list[Callable[[], None]] = []
    answers: list[SnapshotSent] = []

    def refuse(to: Node, group: GroupId, data: bytes, on_done: Callable[[Exception], None]) -> None:
        sent_at_ms.append(now_ms)
        on_done(DiskNearlyFull("no room"))

    context: Any = SimpleNamespace(
        me=SOURCE,
        peers=SimpleNamespace(send_snapshot=refuse),
        settings=SimpleNamespace(election_timeout_max_ms=300),
        clock=SimpleNamespace(now_ms=lambda: now_ms),
        runtime=SimpleNamespace(call_soon=lambda work: work(), post=lambda group, event: answers.append(event)),
        submit=background.append,
    )
    offered: Any = SimpleNamespace(offer=lambda paths, release: None, withdraw=lambda offer: None)
    covered = EntryId(1, 5)
    store = SimpleNamespace(covered=covered, snapshot=lambda: StoreSnapshot(Manifest(covered=covered), ()))
    member: Any = SimpleNamespace(store=store, group=GroupId(2))
    sender = SnapshotSender(context, offered)
    for now_ms in range(0, 10_000, 250):
        sender.send(member, SOURCE, 5)
        assert now_ms not in sent_at_ms  # encoding would take too long for a turn
        while background:
            background.pop()()
    assert [0, 500, 1_500, 3_500, 6_500, 9_500] == sent_at_ms
    assert [SnapshotSent(SOURCE.identifier, covered, ok=False)] * 40 == answers
