"""Snapshots of data groups, for followers that need entries which the log no longer has.

A snapshot names files. The receiver pulls them by `readFile`. The manifest of the sender's store follows the mirrored
bytes, so a snapshot contains the whole state of the group, and the checksums of its files.
"""

import hashlib
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Protocol

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.room import DiskRoom, copy_floor_bytes
from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.raft.events import SnapshotSent
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.offers import Offer, OfferedFiles
from iotdb_cluster.cluster.transfer.pull import (
    PART_SUFFIX,
    PULL_BYTES,
    RateLimit,
    SpaceLimit,
    discard_if_damaged,
    pull_file,
)
from iotdb_cluster.errors import (
    Busy,
    DiskNearlyFull,
    FileDamaged,
    MalformedInput,
    OutcomeUnknown,
    RequestError,
    UnknownGroup,
)
from iotdb_cluster.pending import Pending, backoff_ms
from iotdb_cluster.protocol.payloads.snapshots import decode_data_snapshot, encode_data_snapshot
from iotdb_cluster.storage.partition.slots import slot_of
from iotdb_cluster.storage.timeseries.jobs.snapshots import StoreSnapshot, decode_snapshot
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import EntryId, GroupId, LogIndex, Node, NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.snapshots import DataSnapshot, FileSnapshot, RemoteFile
from iotdb_cluster.types.status.report import SnapshotReport

log = structlog.get_logger()

REFUSED_PAUSE_MS = 500
"""The first pause after a follower did not take a snapshot. Later pauses are longer."""

REFUSED_PAUSE_MAX_TIMEOUTS = 10
"""The longest such pause, in multiples of `election_timeout_max_ms`."""

STAGED_SNAPSHOT = "snapshot"
"""The directory for the files of snapshots that are being pulled."""


def staged_name(file: DataFile) -> str:
    """The name of a pulled file until the snapshot is installed. It is the same in the next snapshot."""
    text = f"{file.database} {file.version} {file.digest.hex()}"
    # Format 2 had no suffix, and gave this name to incomplete files, too.
    return hashlib.md5(text.encode(), usedforsecurity=False).hexdigest() + ".parquet"


class Member(Protocol):
    group: GroupId
    header: Node | None
    raft: Raft
    store: GroupStore
    room: DiskRoom
    is_closed: bool

    def flush_soon(self) -> None:
        """Flush after this turn."""

    def begin_install(self, manifest: Manifest, staged: Mapping[str, str], installed: Pending[None]) -> None:
        """Replace the content of the store by a snapshot whose files are staged."""


def file_snapshots(
    snapshot: StoreSnapshot, source: Node, *, only_files: bool = False
) -> tuple[tuple[int, FileSnapshot], ...]:
    """The content of a snapshot by slot, in the form of the interface. The files can be read at `source`.

    With `only_files`, there are no series, and no first and last time of each device: after years, many megabytes.
    """
    by_slot: dict[int, FileSnapshot] = {}
    for database in snapshot.databases:
        slot = slot_of(database)
        earlier = by_slot.get(slot, FileSnapshot())
        files = tuple(
            RemoteFile(
                source,
                b"",
                file.path,
                () if only_files else file.start_times,
                () if only_files else file.end_times,
                file.has_deletions,
            )
            for file in snapshot.files_of(database)
        )
        schemas = () if only_files else snapshot.schemas(database)
        by_slot[slot] = FileSnapshot(earlier.schemas + schemas, earlier.files + files)
    return tuple(sorted(by_slot.items()))


@dataclass(frozen=True, slots=True)
class Refusal:
    """A follower did not take the last `count` snapshots. The next one is sent after `retry_at_ms`."""

    reason: str
    count: int
    retry_at_ms: int


class SnapshotSender:
    def __init__(self, context: Context, offered: OfferedFiles) -> None:
        self._context = context
        self._offered = offered
        self._waiting: dict[GroupId, dict[Node, LogIndex]] = {}
        self._under_way: dict[GroupId, list[LogIndex]] = {}
        self._refusals: dict[tuple[GroupId, Node], Refusal] = {}

    def oldest_under_way(self, group: GroupId) -> LogIndex | None:
        """The index of the oldest snapshot that is being pulled. Its follower needs the log from there on."""
        return min(self._under_way.get(group, ()), default=None)

    def send(self, member: Member, to: Node, at_least: LogIndex) -> None:
        """In a turn, send a snapshot as soon as the store covers `at_least`.

        The core asks with every heartbeat. After a refusal, report a failure at once until the pause is over.
        """
        covered = member.store.covered
        refusal = self._refusals.get((member.group, to))
        if refusal is not None and self._context.clock.now_ms() < refusal.retry_at_ms:
            self._context.runtime.post(member.group, SnapshotSent(to.identifier, covered, ok=False))
            return
        if covered.index < at_least:
            self._waiting.setdefault(member.group, {})[to] = at_least
            member.flush_soon()
            return
        self._under_way.setdefault(member.group, []).append(covered.index)
        # With many series, encoding takes so long that the other members would elect another leader.
        self._context.submit(lambda: self._encode_and_send(member, to, covered.index))

    def _encode_and_send(self, member: Member, to: Node, kept_from: LogIndex) -> None:
        """In the background, send a snapshot that reaches at least `kept_from`, which is in `_under_way`."""

        def report(covered: EntryId, error: Exception | None) -> None:
            self._context.runtime.call_soon(lambda: self._under_way[member.group].remove(kept_from))
            self._note_outcome(member.group, to, error)
            self._context.runtime.post(member.group, SnapshotSent(to.identifier, covered, error is None))

        try:
            snapshot = member.store.snapshot()
        except FileDamaged as damage:
            report(member.store.covered, damage)
            return
        offer = self.offer(member, snapshot)

        def done(error: Exception | None) -> None:
            self._offered.withdraw(offer)
            report(snapshot.covered, error)

        say = log.debug if (member.group, to) in self._refusals else log.info
        say("snapshot_sent", group=member.group, peer=str(to), index=snapshot.covered.index)
        self._context.peers.send_snapshot(to, member.group, self.encoded(snapshot), done)

    def _note_outcome(self, group: GroupId, to: Node, error: Exception | None) -> None:
        """Remember a refusal. Each reason is logged once, since snapshots are repeated."""
        last = self._refusals.pop((group, to), None)
        if error is None:
            return
        reason, count = str(error), 0 if last is None else last.count
        if last is None or last.reason != reason:
            log.info("snapshot_not_taken", group=group, peer=str(to), reason=reason)
        longest_ms = REFUSED_PAUSE_MAX_TIMEOUTS * self._context.settings.election_timeout_max_ms
        retry_at_ms = self._context.clock.now_ms() + backoff_ms(count, REFUSED_PAUSE_MS, longest_ms)
        self._refusals[group, to] = Refusal(reason, count + 1, retry_at_ms)

    def encoded(self, snapshot: StoreSnapshot) -> bytes:
        """The mirrored bytes of a snapshot, followed by the manifest, which has all that our nodes need."""
        image = DataSnapshot(
            slots=file_snapshots(snapshot, self._context.me, only_files=True),
            last_index=snapshot.covered.index,
            last_term=snapshot.covered.term,
            extension=snapshot.encode(),
        )
        return encode_data_snapshot(image)

    def offer(self, member: Member, snapshot: StoreSnapshot) -> Offer:
        """Allow `readFile` for the files of a snapshot, until they have not been read for a while."""
        paths = [file.path for file in snapshot.files]
        return self._offered.offer(paths, lambda: member.store.release(snapshot))

    def offer_paths(self, paths: Sequence[str]) -> None:
        """Allow `readFile` for files that the store does not delete meanwhile."""
        self._offered.offer(paths, lambda: None)

    def withdraw(self, offer: Offer) -> None:
        self._offered.withdraw(offer)

    def send_waiting(self, member: Member) -> None:
        """Send the snapshots that waited for this flush."""
        for to, at_least in self._waiting.pop(member.group, {}).items():
            self.send(member, to, at_least)


class SnapshotReceiver:
    def __init__(self, context: Context) -> None:
        self._context = context
        self._guard = threading.Lock()
        self._busy: set[GroupId] = set()
        """Groups whose files are being pulled or removed. Both at once would stop the node."""
        self._tidy: set[GroupId] = set()
        """Groups without pulled files. At a start, no group is known to be one."""
        self._copies: dict[GroupId, SnapshotReport] = {}
        """The last attempt of each member that still needs a snapshot."""

    def reports(self) -> dict[NodeId, SnapshotReport]:
        """For any thread."""
        return {NodeId(group): copy for group, copy in self._copies.copy().items()}

    def forget(self, group: GroupId) -> None:
        """The member needs no snapshot any more, or was dropped."""
        self._copies.pop(group, None)

    def is_receiving(self, group: GroupId) -> bool:
        """True while files are pulled into the group's directory, or removed from it."""
        return group in self._busy

    def discard_pulled(self, member: Member) -> None:
        """Remove the pulled files of a member that needs no snapshot any more. Do nothing while a pull is running."""
        group = member.group
        if group in self._tidy or not self._reserve(group):
            return
        self.forget(group)

        def discard() -> None:
            for name in member.store.staged():
                member.store.discard_staged(name)
            self._tidy.add(group)
            self._busy.discard(group)

        # An install runs in the background, too. So it ends before its files are removed.
        self._context.submit(discard)

    def _reserve(self, group: GroupId) -> bool:
        """Begin to pull or remove files of a group. False if that is being done already."""
        with self._guard:
            if group in self._busy:
                return False
            self._busy.add(group)
            return True

    async def receive(self, member: Member, data: bytes) -> None:
        """Install a snapshot if it reaches beyond the commit index here. Return when it is durable."""
        image = decode_data_snapshot(data)
        if image.last_index <= member.raft.commit_index:
            return
        if not image.extension:
            raise MalformedInput("a data snapshot without a manifest cannot be installed")
        manifest = decode_snapshot(image.extension)
        if manifest.covered != EntryId(image.last_term, image.last_index):
            raise MalformedInput("a data snapshot ends at another entry than its manifest")
        Membership.decode(manifest.context)
        if not self._reserve(member.group):
            raise Busy("another snapshot of this group is being installed")
        self._tidy.discard(member.group)
        try:
            if member.is_closed:
                raise UnknownGroup("this node left the group")
            staged = await self._pull(member, image, manifest)
            installed: Pending[None] = Pending()
            self._context.runtime.call_soon(lambda: member.begin_install(manifest, staged, installed))
            deadline = Deadline.after(self._context.clock, self._context.settings.snapshot_timeout_ms)
            with discarding_damage(self._context, manifest, staged):
                await installed.within(deadline, OutcomeUnknown("the snapshot was not installed in time"))
        except RequestError as error:
            self._note_failure(member.group, manifest, error)
            raise
        finally:
            self._busy.discard(member.group)
            if image.last_index <= member.raft.commit_index:
                self.discard_pulled(member)  # the missing entries may have come by the log meanwhile

    def _note_progress(self, group: GroupId, total_bytes: int, copied_bytes: int) -> None:
        self._copies[group] = SnapshotReport(total_bytes, copied_bytes)

    def _note_failure(self, group: GroupId, manifest: Manifest, error: RequestError) -> None:
        last = self._copies.get(group) or SnapshotReport(0)
        lacks_room = isinstance(error, DiskNearlyFull)
        if lacks_room and not last.lacks_room:
            log.warning("snapshot_waits_for_room", group=group, reason=error.message)
        total_bytes = sum(file.size for file in manifest.files)
        self._copies[group] = replace(last, total_bytes=total_bytes, has_failed=True, lacks_room=lacks_room)

    async def _pull(self, member: Member, image: DataSnapshot, manifest: Manifest) -> Mapping[str, str]:
        """Pull the files, but keep those of earlier attempts. Return the path of each by database and name.

        A large store needs more time than one attempt has. Most of its files are still the same in the next snapshot.
        """
        for other in member.store.staged():
            if other != STAGED_SNAPSHOT:
                member.store.discard_staged(other)
        directory = member.store.stage_directory(STAGED_SNAPSHOT)
        total_bytes = sum(file.size for file in manifest.files)
        # After deletions, a snapshot is smaller than the files that it replaces. Then it is the way out of a full disk.
        frees_space = total_bytes < member.store.space.file_bytes
        granted_bytes = member.room.bytes_for_smaller_snapshot() if frees_space else 0
        on_progress = partial(self._note_progress, member.group, total_bytes)
        return await pull_snapshot(self._context, member.group, image, manifest, directory, granted_bytes, on_progress)


def make_room(context: Context, manifest: Manifest, directory: str, granted_bytes: int = 0) -> SpaceLimit:
    """Remove pulled files that a snapshot does not need. Raise `DiskNearlyFull` unless all others fit, too.

    `copy_floor_bytes` must stay free, unless the files fit into `granted_bytes`.
    """
    disk = context.disk
    needed_names = {staged_name(file) for file in manifest.files}
    here = 0
    for name in disk.list_directory(directory):
        if name.removesuffix(PART_SUFFIX) in needed_names:
            here += disk.size(f"{directory}/{name}")
        else:
            disk.remove(f"{directory}/{name}")
    needed = sum(file.size for file in manifest.files) - here
    free_bytes = disk.free_bytes()
    free = free_bytes - copy_floor_bytes(context)
    if granted_bytes:
        free = max(free, granted_bytes)
    if needed > free:
        raise DiskNearlyFull(
            f"a snapshot needs {needed // MIB} MB more, but only {max(0, free) // MIB} MB may be used: make room"
        )
    return SpaceLimit(disk, free_bytes - free)


async def pull_snapshot(
    context: Context,
    group: GroupId,
    image: DataSnapshot,
    manifest: Manifest,
    directory: str,
    granted_bytes: int = 0,
    on_progress: Callable[[int], None] = lambda copied_bytes: None,
) -> Mapping[str, str]:
    """Pull the files that are not in `directory` yet. Return the path of each by database and name."""
    space_limit = make_room(context, manifest, directory, granted_bytes)
    expected = {file.directory_path: file for file in manifest.files}
    paths = {name: f"{directory}/{staged_name(file)}" for name, file in expected.items()}
    if len(set(paths.values())) < len(paths):
        raise MalformedInput("a data snapshot names one file twice")
    limit = RateLimit(context.clock, context.settings.slot_move_mb_per_second)

    async def read(remote: RemoteFile, offset: int) -> bytes:
        timeout_ms = context.settings.connection_time_out_ms
        return await context.peers.read_file(remote.source, group, remote.path, offset, PULL_BYTES, timeout_ms)

    staged: dict[str, str] = {}
    copied_bytes = 0
    on_progress(copied_bytes)
    for remote in [file for _, slot in image.slots for file in slot.files]:
        directory_path = "/".join(remote.path.split("/")[-2:])
        if directory_path not in expected:
            raise MalformedInput(f"a data snapshot offers {remote.path}, which its manifest does not name")
        staged[directory_path] = path = paths[directory_path]
        limited = space_limit.applied_to(limit.applied_to(partial(read, remote)))
        await pull_file(context.disk, expected[directory_path], path, limited)
        copied_bytes += expected[directory_path].size
        on_progress(copied_bytes)
    return staged


@contextmanager
def discarding_damage(context: Context, manifest: Manifest, staged: Mapping[str, str]) -> Iterator[None]:
    """Around an install. If it finds a pulled file damaged, remove that one, so that it is pulled again."""
    try:
        yield
    except MalformedInput:
        for file in manifest.files:
            if file.directory_path in staged:
                discard_if_damaged(context.disk, file, staged[file.directory_path])
        raise
