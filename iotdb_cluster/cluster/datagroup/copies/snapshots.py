"""Snapshots of data groups, for followers that need entries which the log no longer has.

A snapshot is an *offer* of the sender's store: a view of its files at one log entry, which the receiver may read. The
receiver compares it with its own, fetches the files that differ, and installs the result (`copy_attempt.py`).
"""

import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Protocol

import structlog

from iotdb_cluster.clock import Deadline, OnProgress
from iotdb_cluster.cluster.datagroup.copies.copy_attempt import CopyAttempt
from iotdb_cluster.cluster.datagroup.copies.logged_rows import LogOwner, apply_own_log
from iotdb_cluster.cluster.datagroup.flushing.room import DiskRoom
from iotdb_cluster.cluster.raft.events import SnapshotSent
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.offered_history import OfferedHistory
from iotdb_cluster.cluster.transfer.offers import Offer, OfferedFiles
from iotdb_cluster.cluster.transfer.range_sources import Helper
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import (
    Busy,
    DiskNearlyFull,
    FileDamaged,
    OutcomeUnknown,
    RequestError,
    UnknownGroup,
)
from iotdb_cluster.pending import Pending, doubling_pause
from iotdb_cluster.protocol.payloads.periods import PAGED_OFFER, DisputedRange
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.snapshots import decode_data_snapshot, encode_data_snapshot
from iotdb_cluster.storage.timeseries.jobs.leftovers import STAGED_DIRECTORY
from iotdb_cluster.storage.timeseries.jobs.snapshots import StoreSnapshot
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.topology.hashing import slot_of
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

OFFER_NUMBER_MAX = 1 << 62


class Member(LogOwner, Protocol):
    """The view of a `DataGroupMember` that its components, such as the flusher, may use. Some of them extend this
    protocol.
    """

    header: Node | None
    store: GroupStore
    room: DiskRoom

    def flush_soon(self) -> None:
        """Flush after this turn."""

    def transfer_watch(self, to: NodeId, *, is_snapshot: bool = False) -> OnProgress:
        """Return the progress callback for a call in which this leader sends entries or a snapshot."""

    def check_released_slots(self, context: bytes) -> None:
        """Raise `Busy` if a snapshot with this `Manifest.context` lacks slots whose data this replica must keep yet."""

    def may_copy_in_steps(self, offered: EntryId) -> bool:
        """Tell whether this replica may install a snapshot in steps, and so be incomplete meanwhile. Call it in a
        turn.
        """

    def begin_install(self, manifest: Manifest, staged: Mapping[str, str], installed: Pending[None]) -> None:
        """Replace the content of the store by a snapshot whose files are staged."""


def _disputed_ranges(member: Member) -> tuple[DisputedRange, ...]:
    by_database = sorted(member.store.history.disputes.by_database().items())
    return tuple(DisputedRange(path, span.first, span.last) for path, spans in by_database for span in spans)


async def _flush_last_copies(member: Member, received: Manifest) -> None:
    """Request a flush and raise `Busy` if a snapshot would discard unflushed rows at times that its source has lost.

    A copy protects only files, and this replica may have flushed later than those that have given up their file.
    """
    known = {loss for database in member.store.files.manifest.databases for loss in database.losses}
    losses = [(each.path, loss) for each in received.databases for loss in each.losses if loss not in known]
    if losses:
        await apply_own_log(member)
    for database, loss in losses:
        if member.store.history.has_rows_in_memory(database, loss.spans):
            member.flush_soon()
            raise Busy(f"this replica may have the last copy of lost rows of {database}, and must flush them first")


def other_members(context: Context, group: GroupId, offer: RemoteHistory) -> list[Helper]:
    """Return a function for each other replica that may serve the time ranges in which an offer's source is damaged or
    outvoted.

    These replicas are the voters at the offer's log entry, except for the source and this node.
    """
    if not offer.unknown:
        return []

    async def ask(node: Node) -> RemoteHistory:
        at_least = offer.manifest.covered.index
        timeout_ms = context.settings.connection_time_out_ms
        data = await context.peers.offer_store(node, group, at_least, timeout_ms=timeout_ms)
        return RemoteHistory.of(data, context.peers.list_periods)

    membership, _ = Membership.decode(offer.manifest.context)
    others = membership.all_voters - {node.identifier for node in (context.me, offer.node) if node is not None}
    return [partial(ask, node) for node in map(context.address_book.find, sorted(others)) if node is not None]


def file_snapshots(snapshot: StoreSnapshot, source: Node) -> tuple[tuple[int, FileSnapshot], ...]:
    """Return the series and files of a snapshot by slot, as IoTDB 0.10's interface lists them. The files can be read at
    `source`.
    """
    by_slot: dict[int, FileSnapshot] = {}
    for database in snapshot.databases:
        slot = slot_of(database)
        earlier = by_slot.get(slot, FileSnapshot())
        files = tuple(
            RemoteFile(source, b"", file.path, file.start_times, file.end_times, file.has_deletions)
            for file in snapshot.files_of(database)
        )
        by_slot[slot] = FileSnapshot(earlier.schemas + snapshot.schemas(database), earlier.files + files)
    return tuple(sorted(by_slot.items()))


@dataclass(frozen=True, slots=True)
class Refusal:
    """The record that the last `count` snapshots for a follower have failed. The next one is sent after `retry_at_ms`.

    The follower may have refused them or not responded, or this replica could not offer its files.
    """

    reason: str
    count: int
    retry_at_ms: int
    is_passing: bool
    """True if the follower was busy, or did not respond."""


class SnapshotSender:
    """Lets other nodes read the files of this node's replicas, and sends a snapshot to each follower for which Raft
    asks.
    """

    def __init__(self, context: Context, offered: OfferedFiles) -> None:
        self._context = context
        self._offered = offered
        self._waiting: dict[GroupId, dict[Node, LogIndex]] = {}
        self._under_way: dict[GroupId, list[LogIndex]] = {}
        self._refusals: dict[tuple[GroupId, Node], Refusal] = {}

    def oldest_under_way(self, group: GroupId) -> LogIndex | None:
        """The index of the oldest snapshot that is being pulled. Its follower needs the log from there on."""
        return min(self._under_way.get(group, ()), default=None)

    def refusal_of(self, group: GroupId, to: Node) -> Refusal | None:
        return self._refusals.get((group, to))

    def forget_refusal(self, group: GroupId, to: Node) -> None:
        self._refusals.pop((group, to), None)

    def send(self, member: Member, to: Node, at_least: LogIndex, log_bytes: int = 0) -> None:
        """Send a snapshot as soon as the data files cover the log index `at_least`. Call it in a turn.

        `log_bytes` is the size of the entries that the leader could send instead, or 0. The follower may decline a
        larger copy.

        Raft asks with every heartbeat. After a refusal, this method reports a failure at once until the pause is
        over.
        """
        covered = member.store.covered
        refusal = self._refusals.get((member.group, to))
        if refusal is not None and member.store.space.has_new_deletions:
            # A follower with a full disk may take only a smaller snapshot, and a snapshot has only flushed deletions.
            member.flush_soon()
        if refusal is not None and self._context.clock.now_ms() < refusal.retry_at_ms:
            self._context.runtime.post(member.group, SnapshotSent(to.identifier, covered, ok=False))
            return
        if covered.index < at_least:
            self._waiting.setdefault(member.group, {})[to] = at_least
            member.flush_soon()
            return
        self._under_way.setdefault(member.group, []).append(covered.index)
        on_progress = member.transfer_watch(to.identifier, is_snapshot=True)
        # With many series, encoding takes so long that the other members would elect another leader.
        self._context.submit(lambda: self._encode_and_send(member, to, covered.index, log_bytes, on_progress))

    def _encode_and_send(
        self, member: Member, to: Node, kept_from: LogIndex, log_bytes: int, on_progress: OnProgress
    ) -> None:
        """Encode and send a snapshot that reaches at least the log index `kept_from`. It runs in the background.

        The caller has added `kept_from` to `_under_way`, and the end of the transfer removes it.
        """

        def report(covered: EntryId, error: Exception | None) -> None:
            self._context.runtime.call_soon(lambda: self._under_way[member.group].remove(kept_from))
            self._note_outcome(member.group, to, error)
            self._context.runtime.post(member.group, SnapshotSent(to.identifier, covered, error is None))

        try:
            offer, image = self.offer_store(member, log_bytes=log_bytes)
        except FileDamaged as damage:
            report(member.store.covered, damage)
            return

        def done(error: Exception | None) -> None:
            self._offered.withdraw(offer)
            report(EntryId(image.last_term, image.last_index), error)

        say = log.debug if (member.group, to) in self._refusals else log.info
        say("snapshot_sent", group=member.group, peer=str(to), index=image.last_index)
        self._context.peers.send_snapshot(to, member.group, encode_data_snapshot(image), done, on_progress)

    def _note_outcome(self, group: GroupId, to: Node, error: Exception | None) -> None:
        """Record whether a snapshot for a follower has succeeded, and when to retry. A failure is logged unless it
        repeats the reason of the one before.
        """
        last = self._refusals.pop((group, to), None)
        if error is None:
            return
        reason, count = str(error), 0 if last is None else last.count
        if last is None or last.reason != reason:
            log.info("snapshot_not_taken", group=group, peer=str(to), reason=reason)
        longest_ms = REFUSED_PAUSE_MAX_TIMEOUTS * self._context.settings.election_timeout_max_ms
        retry_at_ms = self._context.clock.now_ms() + doubling_pause(count, REFUSED_PAUSE_MS, longest_ms)
        is_passing = isinstance(error, RequestError) and error.code in (Busy.code, OutcomeUnknown.code)
        self._refusals[group, to] = Refusal(reason, count + 1, retry_at_ms, is_passing)

    def offer_store(self, member: Member, *, log_bytes: int = 0) -> tuple[Offer, DataSnapshot]:
        """Offer all files of a replica, and return the snapshot that tells of them. Raise `FileDamaged`.

        The snapshot names no file. The receiver asks for the list by `listPeriods`, and then for the files it lacks.
        """
        store = member.store
        snapshot = store.snapshots.take()
        manifest, covered = snapshot.manifest, snapshot.covered
        history = OfferedHistory(
            manifest,
            lambda database: store.history.checksums_of(database.path, database.widened),
            unknown=store.history.unknown_ranges(manifest),
        )
        offer = self.offer(member, snapshot, history)
        head = history.head(offer.number, self._context.me, store.history.directory)
        head = replace(head, disputed=_disputed_ranges(member), log_bytes=log_bytes)
        return offer, DataSnapshot((), covered.index, covered.term, PAGED_OFFER + encode_record(head))

    def offer(self, member: Member, snapshot: StoreSnapshot, history: OfferedHistory | None = None) -> Offer:
        """Allow `readFile` for the files of a snapshot, until they have not been read for a while.

        Raise `FileDamaged`, and release the snapshot, if this replica is incomplete.
        """
        if snapshot.manifest.awaited is not None:
            member.store.snapshots.release(snapshot)
            raise FileDamaged("this replica is incomplete until its own copy has ended: ask another member")
        paths = [file.path for file in snapshot.files]
        return self._offered.offer(
            paths, lambda: member.store.snapshots.release(snapshot), history, self._number_for(history)
        )

    def offer_paths(self, paths: Sequence[str], history: OfferedHistory | None = None) -> Offer:
        """Allow `readFile` for files that the store does not delete meanwhile."""
        return self._offered.offer(paths, lambda: None, history, self._number_for(history))

    def _number_for(self, history: OfferedHistory | None) -> int:
        return 0 if history is None else self._context.draw(1, OFFER_NUMBER_MAX)

    def withdraw(self, offer: Offer) -> None:
        self._offered.withdraw(offer)

    def send_waiting(self, member: Member) -> None:
        """Send the snapshots that waited for this flush."""
        for to, at_least in self._waiting.pop(member.group, {}).items():
            self.send(member, to, at_least)


class SnapshotReceiver:
    """Copies and installs the snapshots that this node gets, one for each group at a time. Reports on all copies."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._guard = threading.Lock()
        self._busy: set[GroupId] = set()
        """The groups whose staged files are being fetched or removed. Doing both at once would stop the node."""
        self._tidy: set[GroupId] = set()
        """The groups that are known to have no staged snapshot files. It is empty when the node starts."""
        self._copies: dict[GroupId, SnapshotReport] = {}
        """The progress of the last attempt of each replica that still needs a snapshot or a repair."""
        self._waiting_for_room: set[GroupId] = set()

    def reports(self) -> dict[NodeId, SnapshotReport]:
        """Return the progress of each unfinished snapshot or repair, by the header of its group. For any thread."""
        return {NodeId(group): copy for group, copy in self._copies.copy().items()}

    def note_copy(self, group: GroupId, report: SnapshotReport) -> None:
        """Record the progress of a snapshot or a repair. For any thread.

        A report that the copy lacks room is replaced only by one that has bytes to copy, or that tells of a failure.
        """
        if report.lacks_room and group not in self._waiting_for_room:
            needed_mb = -(-report.needed_bytes // MIB)
            log.warning("snapshot_waits_for_room", group=group, reason=f"a copy needs {needed_mb} MB more: make room")
            self._waiting_for_room.add(group)
        last = self._copies.get(group)
        # Each new attempt begins with nothing to fetch. The lack of room must not vanish from `status` meanwhile.
        if last is None or not last.lacks_room or report.total_bytes or report.has_failed:
            self._copies[group] = report

    def forget(self, group: GroupId) -> None:
        """Drop the progress report of a member that no longer needs a snapshot, or was dropped."""
        self._copies.pop(group, None)
        self._waiting_for_room.discard(group)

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
            for name in member.store.snapshots.staged():
                member.store.snapshots.discard_staged(name)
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
        last_index = decode_data_snapshot(data).last_index
        if last_index <= member.raft.commit_index:
            return
        offer = RemoteHistory.of(data, self._context.peers.list_periods)
        member.check_released_slots(offer.manifest.context)
        if not self._reserve(member.group):
            raise Busy("another snapshot of this group is being installed")
        self._tidy.discard(member.group)
        try:
            if member.is_closed:
                raise UnknownGroup("this node left the group")
            await self._copy_and_install(member, offer)
        except DiskNearlyFull:
            self._give_way(member)
            raise
        finally:
            self._busy.discard(member.group)
            if last_index <= member.raft.commit_index:
                self.discard_pulled(member)  # the missing entries may have come by the log meanwhile

    def _give_way(self, member: Member) -> None:
        """Discard this member's staged files if another copy on this node also lacks disk space.

        Otherwise each copy could hold the space that the other one needs.
        """
        if any(copy.lacks_room for header, copy in self.reports().items() if header != NodeId(member.group)):
            for name in member.store.snapshots.staged():
                member.store.snapshots.discard_staged(name)

    async def _copy_and_install(self, member: Member, offer: RemoteHistory) -> None:
        context, store = self._context, member.store
        offered = offer.manifest.covered
        if store.awaited is not None and offered.index < store.awaited.index:
            raise Busy(f"this replica has a part of entry {store.awaited.index}, and the snapshot ends before that")
        await _flush_last_copies(member, offer.manifest)
        directory = f"{store.history.directory}/{STAGED_DIRECTORY}"
        report = partial(self.note_copy, member.group)
        granted_bytes = member.room.bytes_for_smaller_snapshot
        helpers = other_members(context, member.group, offer)
        copy = CopyAttempt(context, member.group, store, offer, directory, report, granted_bytes, helpers=helpers)

        async def may_take_step() -> bool:
            return await self._in_time(context.runtime.run_in_turn(partial(member.may_copy_in_steps, offered)))

        while True:
            async with copy.staged(may_take_step) as result:
                # Another member may have served a time range in which it has given up a file.
                await _flush_last_copies(member, result.manifest)
                installed: Pending[None] = Pending()
                context.runtime.call_soon(partial(member.begin_install, result.manifest, result.staged, installed))
                await self._in_time(installed)
            if store.awaited is None or result.manifest.awaited is None:
                return
            await self._wait_for_removals()

    async def _wait_for_removals(self) -> None:
        """Wait until the replaced files are removed, because the next step of the copy needs their disk space.

        Their removal is ahead of this task in the queue. A file that a reader still holds is removed only later.
        """
        removed: Pending[None] = Pending()

        def note_removed() -> None:
            removed.resolve(None)

        self._context.submit(note_removed)
        await self._in_time(removed)

    async def _in_time[T](self, pending: Pending[T]) -> T:
        deadline = Deadline.after(self._context.clock, self._context.settings.snapshot_timeout_ms)
        return await pending.within(deadline, OutcomeUnknown("the snapshot was not installed in time"))
