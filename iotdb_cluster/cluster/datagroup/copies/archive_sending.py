"""Catches a follower up with entries that the leader's in-memory log has dropped, unless a snapshot is cheaper.

The entries come from the *archive*, which is the older part of the log that a leader keeps only on disk. The *core* is
the Raft state machine.
"""

from dataclasses import dataclass
from functools import partial

import structlog

from iotdb_cluster.cluster.datagroup.copies.log_keeping import LogKeeper
from iotdb_cluster.cluster.datagroup.copies.snapshots import Member, SnapshotSender
from iotdb_cluster.cluster.datagroup.copies.way_back import Way, WayChooser
from iotdb_cluster.cluster.raft.events import SnapshotSent
from iotdb_cluster.cluster.raft.messages import Answer, AppendRequest, Verdict
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.archive import ArchiveFile, EntryRun
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId, LogIndex, Node, Term

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class _Request:
    """A request of the Raft core, as the leader of `term`, for a snapshot that brings `to` up to the log index
    `at_least` or beyond.
    """

    to: Node
    term: Term
    at_least: LogIndex


class ArchiveSender:
    """Answers each `SendSnapshot` of the Raft core with one append of archived log entries, or else with a snapshot.

    While the choice waits for a flush, it reports a failure instead, so that the core asks again.

    The core knows nothing of the archive. It hears that the follower has got as far as the last entry of the append,
    and asks again until its own log continues there. As after a snapshot, that proves no match. The follower gets an
    ordinary append of this leader's term, and checks it by the ordinary rules.

    All methods but `_read` are called in a turn.
    """

    def __init__(self, member: Member, keeper: LogKeeper, snapshot_sender: SnapshotSender) -> None:
        self._context = member.context
        self._member = member
        self._keeper = keeper
        self._archive = keeper.archive
        self._ways = WayChooser(member, snapshot_sender)
        self._snapshots = snapshot_sender
        self._failed: set[Node] = set()
        """The followers that did not accept the last append of archived entries that was sent to them."""

    def send(self, to: Node, at_least: LogIndex) -> None:
        raft = self._member.raft
        request = _Request(to, raft.term, at_least)
        progress = raft.progress.get(to.identifier)
        # A full follower refuses inserts. After deletions, it may have room for a snapshot.
        lacks_room = to in self._failed and self._member.room.is_full(to.identifier)
        self._failed.discard(to)
        if progress is None or lacks_room:
            self._send_snapshot(request)
            return
        unflushed_bytes = self._keeper.bytes_after(self._member.store.covered.index)
        if not self._has_entries(progress.next_index, at_least):
            if self._ways.delays_copy(to, unflushed_bytes):
                self._report_failure(request)
            else:
                self._send_snapshot(request)
            return
        missed_bytes = self._keeper.bytes_after(progress.next_index - 1)
        match self._ways.choose(to, missed_bytes):
            case Way.UNDECIDED:
                self._report_failure(request)
            case Way.COPY:
                self._snapshots.send(self._member, to, at_least, missed_bytes - unflushed_bytes)
            case Way.LOG:
                self._send_from(request, progress.next_index)

    def _has_entries(self, first: LogIndex, last: LogIndex) -> bool:
        return self._archive.file_with(first) is not None and self._archive.last_index >= last

    def _send_from(self, request: _Request, index: LogIndex) -> None:
        file = self._archive.file_with(index)
        if file is None:
            self._send_snapshot(request)
        else:
            # Behind the flushes and merges of all groups, a follower would get one append for each of these jobs.
            self._context.submit(partial(self._read, request, file, index), is_urgent=True)

    def _read(self, request: _Request, file: ArchiveFile, index: LogIndex) -> None:
        call_soon = self._context.runtime.call_soon
        try:
            run = self._archive.read(file)
        except Corruption as damage:
            call_soon(partial(self._note_damage, request, file, damage))
        else:
            call_soon(partial(self._append, request, run.starting_at(index)))

    def _note_damage(self, request: _Request, file: ArchiveFile, damage: Corruption) -> None:
        if self._archive.file_with(file.first) is file:
            log.warning("log_archive_damaged", group=self._member.group, reason=str(damage))
            self._archive.drop_up_to(file.last)
        self._report_failure(request)

    def _append(self, request: _Request, run: EntryRun) -> None:
        if not self._is_current(request):
            return
        message = AppendRequest(request.term, run.prev, tuple(run.entries))

        def done(answer: Answer | None) -> None:
            self._context.runtime.call_soon(partial(self._answered, request, message, answer))

        on_progress = self._member.transfer_watch(request.to.identifier)
        self._context.peers.send_message(request.to, self._member.group, message, done, on_progress)

    def _answered(self, request: _Request, message: AppendRequest, answer: Answer | None) -> None:
        if not self._is_current(request):
            return
        match None if answer is None else answer.verdict:
            case Verdict.AGREE:
                self._report(request, message.entries[-1].id, ok=True)
            case Verdict.LOG_MISMATCH:
                # The follower's log ends with entries of a deposed leader. Go back one file at a time.
                file = self._archive.file_with(message.prev.index)
                self._send_from(request, 0 if file is None else file.first)
            case Verdict.DIVERGED | Verdict.WRITTEN_TWICE:
                self._send_snapshot(request)
            case _:
                self._failed.add(request.to)
                self._report_failure(request)

    def _is_current(self, request: _Request) -> bool:
        """Return True while this member still leads in the term of the request. Later, nobody waits for its outcome."""
        member = self._member
        return not member.is_closed and member.raft.is_leader and member.raft.term == request.term

    def _send_snapshot(self, request: _Request) -> None:
        self._snapshots.send(self._member, request.to, request.at_least)

    def _report_failure(self, request: _Request) -> None:
        if self._is_current(request):
            self._report(request, BEFORE_FIRST, ok=False)

    def _report(self, request: _Request, last: EntryId, *, ok: bool) -> None:
        self._context.runtime.post(self._member.group, SnapshotSent(request.to.identifier, last, ok))
