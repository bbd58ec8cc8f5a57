"""Copies between two stores in memory, by the product's own routine. Each call and each byte is counted."""

import contextlib
from types import SimpleNamespace

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.datagroup.copies.copy_attempt import CopyAttempt
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotSender
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import OutcomeUnknown, RequestError
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.payloads.snapshots import encode_data_snapshot
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.identity import EntryId, GroupId, Node, NodeId

GROUP = GroupId(7)
STAGED = "data/7/staged"
STAGING = f"{STAGED}/copy"
SETTINGS = Settings(disk_reserve_mb=1, slot_move_mb_per_second=1_000_000, snapshot_timeout_ms=60_000)


class Source:
    """A node that offers its store. Its link breaks once `reads_left` reads of files are used up."""

    def __init__(self, store, disk, number=2, reads_left=None, piece_bytes=1 << 20):
        self.store = store
        self.reads_left = reads_left
        self.piece_bytes = piece_bytes
        self.file_bytes = 0
        self.messages = []
        self.offered = OfferedFiles(disk, MonotonicClock(), 60_000)
        self.node = Node(f"10.0.0.{number}", 9003, NodeId(number), 40010)
        self.sender = SnapshotSender(SimpleNamespace(me=self.node, draw=lambda low, high: number), self.offered)

    @contextlib.contextmanager
    def offer(self):
        member = SimpleNamespace(store=self.store)
        offer, image = self.sender.offer_store(member)
        data = encode_data_snapshot(image)
        self.messages.append(len(data))
        try:
            yield data
        finally:
            self.offered.withdraw(offer)

    async def list_periods(self, node, request):
        page = self.offered.list_periods(request)
        self.messages.append(len(page))
        return page

    async def read_file(self, node, group, path, offset, length, timeout_ms):
        if self.reads_left is not None:
            self.reads_left -= 1
            if self.reads_left < 0:
                raise OutcomeUnknown("no response")
        chunk = self.offered.read(path, offset, min(length, self.piece_bytes))
        self.file_bytes += len(chunk)
        return chunk


def context_of(disk, source):
    return SimpleNamespace(disk=disk, peers=source, settings=SETTINGS, clock=MonotonicClock(), may_expiry_wait=False)


def copy(source, store, disk, *, before_install=lambda: None, reports=None, directory=STAGED):
    """Make `store` equal to the source's files. Return the bytes of files that were fetched."""
    context, before = context_of(disk, source), source.file_bytes
    report = (reports if reports is not None else []).append

    async def run(data):
        offer = RemoteHistory.of(data, source.list_periods)
        async with CopyAttempt(context, GROUP, store, offer, directory, report).staged() as result:
            before_install()
            store.jobs.install(result.manifest, result.staged)

    with source.offer() as data:
        drive(run(data), MonotonicClock())
    disk.remove_directory(directory)
    return source.file_bytes - before


def replay(store, log, end=None):
    """Apply the entries of a log that a store has not applied yet."""
    for number in range(store.applied.index + 1, (len(log) if end is None else end) + 1):
        with contextlib.suppress(RequestError):
            store.apply(EntryId(1, number), log[number - 1])
