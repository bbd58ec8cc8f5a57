"""The durable log of all groups of a node. One write and one sync serve all of them.

`recover` reads the log, `save_...` methods fill a buffer, and `sync` writes it as one batch. `maintain` begins new
segments and removes old ones after copying what is still needed into the newest.

*Notes* are commit indexes and histories. The `note_...` methods cause no sync: notes are written with the next batch,
or by `maintain` once writes pause. A *mark* is a batch without records of the log. It shows that the log records
before it were synced, so that damage in them is not mistaken for a torn write.

The log is a series of files called *segments*, which all groups share. The invariant is that everything a group still
needs is in the segments from `needed_from` on. So an idle group does not keep old segments alive: its few entries and
its *base* (term, vote and snapshot point) are *carried over* into the newest segment before the oldest one is removed.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from time import perf_counter

import structlog

from iotdb_cluster.errors import Fault, StorageFailure
from iotdb_cluster.metrics import Durations
from iotdb_cluster.storage.logstore.group_log import GroupLog, RecoveredGroup
from iotdb_cluster.storage.logstore.journal_reader import Recovered, read_journal, verify_segment
from iotdb_cluster.storage.logstore.newest_segment import note_newest
from iotdb_cluster.storage.logstore.paths import TEMPORARY_SUFFIX
from iotdb_cluster.storage.logstore.records import (
    CommitIndexRecord,
    EntriesRecord,
    GroupBase,
    HardStateRecord,
    HistoryRecord,
    LogRecord,
    ResetRecord,
    SnapshotPointRecord,
    encode_record,
)
from iotdb_cluster.storage.logstore.segment import (
    NO_BATCH,
    SEGMENT_HEADER_BYTES,
    SegmentEnd,
    SegmentHeader,
    batch_room,
    finish_batch,
    segment_name,
    sequence_of,
)
from iotdb_cluster.storage.logstore.settings import JournalSettings
from iotdb_cluster.types.disk import AppendFile, Disk
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.history import TERM_START_BYTES, CommittedHistory, History
from iotdb_cluster.types.identity import EntryId, GroupId, HardState, LeftMark, LogIndex
from iotdb_cluster.types.membership import Membership

_log = structlog.get_logger(__name__)
_BASES_BYTES = 1024
"""The bytes that a segment must allow for each group's base: its term, vote and snapshot point."""

NOTES_SYNC_MS = 1_000
"""How long writes must pause before the notes (commit indexes and histories) are synced.

An earlier sync could delay the next write.
"""

_SMALL_BATCH_BYTES = 8_192
"""The largest batch that counts as small, so that the segment is filled with zeros ahead of the writes.

For larger batches, writing the zeros would cost about as much as it saves.
"""

FILL_AFTER_BATCHES = 32
"""The number of small batches in a row after which a segment is filled ahead with zeros.

More small batches are then likely to follow.
"""


class _Writer:
    """Appends batches (the records of one write) to the newest segment file of the log.

    Invariant: everything before `durable_to` was synced. Outside of a sync only marks and notes follow it.
    """

    def __init__(self, header: SegmentHeader, file: AppendFile, end: SegmentEnd) -> None:
        self.header = header
        self.file = file
        self.end = end
        self.durable_to = end.length

    def write(self, data: bytearray, needed_from: int) -> None:
        """Append a batch without a sync. `data` begins with space for the batch's header, which is filled in here.

        `needed_from` is the number of the oldest segment that a start must read.
        """
        end = self._finish(data, needed_from)
        self.file.write(data)
        self.end = end

    def write_durably(self, data: bytearray, needed_from: int) -> None:
        """Write a batch and make it durable, with everything before it."""
        if self.durable_to < self.end.length:
            # A mark is not synced yet. `write_durably` of the file would sync only the new bytes.
            self.write(data, needed_from)
            self.sync()
            return
        end = self._finish(data, needed_from)
        self.file.write_durably(data)
        self.end = end
        self.durable_to = end.length

    def _finish(self, data: bytearray, needed_from: int) -> SegmentEnd:
        """Fill in the header of a batch. Return the end of the segment after it."""
        chain = finish_batch(data, self.header, self.end, durable_to=self.durable_to, needed_from=needed_from)
        return SegmentEnd(self.end.length + len(data), chain)

    def sync(self) -> None:
        self.file.sync()
        self.durable_to = self.end.length


class Journal:
    """The durable Raft log of all groups of a node. Call `recover` first, and use it from one thread at a time.

    After a `StorageFailure`, every call that saves or syncs raises `StorageFailure` too, and the node must stop.
    """

    def __init__(
        self,
        disk: Disk,
        directory: str = "raft",
        settings: JournalSettings | None = None,
        syncs: Durations | None = None,
    ) -> None:
        """Create a journal in `directory` without reading it yet.

        `syncs` records how long each sync of a batch takes.
        """
        self._disk = disk
        self._directory = directory
        self._settings = settings or JournalSettings()
        self._syncs = Durations() if syncs is None else syncs
        self._recovered: Recovered | None = None
        self._writer: _Writer | None = None
        self._failed = False
        # The first part is room for the header of the batch.
        self._parts: list[bytes] = [batch_room()]
        self.unsynced_bytes = 0
        self._small_batches = 0
        """How many small batches were written since the last large one."""
        self._has_mark = True
        """True if a mark (a batch without log records) follows the last batch, and so proves that it was synced."""
        self._quiet_at = -1
        """The length of the newest segment after the last `maintain`. While it stays the same, the log is quiet."""
        self._now_ms = 0
        self._begun_ms = 0
        """When the newest segment began."""
        self._new_commits: set[GroupId] = set()
        self._new_histories: set[GroupId] = set()
        self._notes_sync_at_ms: int | None = None
        """When to sync the commit indexes and histories that were written while the log was idle, if there are any."""
        self._spares: list[str] = []
        """Files of removed segments. New segments overwrite them, which makes their syncs faster."""
        self._damaged_up_to = 0
        """The number of the last damaged segment. It must be removed, with all segments before it."""
        self._noted_newest = 0

    def recover(
        self, make_room: Callable[[Mapping[GroupId, RecoveredGroup]], None] | None = None
    ) -> dict[GroupId, RecoveredGroup]:
        """Read all groups, including dropped ones, cut off a half-written tail, and open the log for writing.

        If the disk is nearly full, `make_room` gets the groups before anything is written. Their last changes may not
        be durable yet.
        """
        if self._recovered is not None:
            raise Fault("the log was recovered twice")
        self._guarded(self._read)
        groups = {group: log.recovered() for group, log in self._state.groups.items()}
        if make_room is not None and not self._has_room_for(len(self._state.newest_data)):
            make_room(groups)
        self._guarded(self._open)
        return groups

    def note_commit(self, group: GroupId, index: LogIndex) -> None:
        """Note that a group's entries up to `index`, which are durable here, are committed. This causes no sync."""
        log = self._state.groups[group]
        if index > log.commit_index:
            log.commit_index = index
            self._new_commits.add(group)

    def note_history(self, group: GroupId, history: History) -> None:
        """Note the history of terms of the entries that a group's log drops. This causes no sync."""
        log = self._state.groups[group]
        if history != log.history:
            log.history = history
            self._new_histories.add(group)

    def saved(self, group: GroupId) -> RecoveredGroup:
        """Return a group's state in the form that `recover` returns, with the changes that are not synced yet.

        Its commit index and history may still be missing on the disk after the next `sync`.
        """
        return self._state.groups[group].recovered()

    def save_hard_state(self, group: GroupId, state: HardState) -> None:
        """Save term and vote with the next `sync`."""
        self._save(HardStateRecord(group, state))

    def save_entries(self, group: GroupId, entries: Sequence[Entry]) -> None:
        """Save consecutive entries. They replace everything from the first one's index on."""
        if entries:
            self._save(EntriesRecord(group, entries))

    def save_snapshot_point(self, group: GroupId, last: EntryId, membership: Membership, drop_log: bool) -> None:
        """Save that a group's log now begins after `last`. With `drop_log`, all later entries are removed, too."""
        self._save(SnapshotPointRecord(group, last, membership, drop_log))

    def create_group(self, group: GroupId) -> HardState:
        """Create a replica with an empty log. Returns its term and vote, which an earlier replica may have left."""
        log = self._state.groups.get(group)
        mark = None if log is None else log.base.mark
        if log is not None and log.base.present:
            raise Fault(f"group {group} exists already")
        base = GroupBase(mark=mark) if mark is None else GroupBase(mark=mark, hard_state=mark.hard_state)
        if log is None:
            self._state.groups[group] = GroupLog(group, self._state.use, base, self._current.header.sequence)
        self._save(ResetRecord(group, base))
        return base.hard_state

    def drop_group(self, group: GroupId, mark: LeftMark) -> None:
        """Drop a group's replica, except for its commit index, history and `mark` (its term, vote and last entry)."""
        self._save(ResetRecord(group, GroupBase(present=False, hard_state=mark.hard_state, mark=mark)))
        # The base is now in the newest segment, so nothing of this group is carried over from older ones.
        log = self._state.groups[group]
        if log.commit_index:
            self._new_commits.add(group)
        if log.history:
            self._new_histories.add(group)

    def mark_of(self, group: GroupId) -> LeftMark | None:
        """Return the term, vote and last entry that an earlier replica of this group has left, if there was one."""
        log = self._state.groups.get(group)
        return None if log is None else log.base.mark

    def dropped_history(self, group: GroupId) -> CommittedHistory:
        """Return the committed history of a dropped replica. It is empty for any other group."""
        log = self._state.groups.get(group)
        if log is None or log.base.present:
            return CommittedHistory((), 0)
        return CommittedHistory(log.history, log.commit_index)

    def sync(self) -> None:
        """Make everything saved durable with one write and one sync."""
        if self.unsynced_bytes or self._failed:
            self._guarded(self._write_batch)

    def maintain(self, now_ms: int) -> bool:
        """Do one bounded step of housekeeping between two turns of the runtime. Return True if more is due now.

        A step begins a new segment, or copies data out of the oldest one. If neither is due and nothing was written
        since the last call, it records that the log is durable, and writes the new commit indexes and histories.
        """
        self._now_ms = now_ms
        self.sync()
        return self._guarded(self._housekeeping)

    def needs(self, sequence: int) -> bool:
        """Tell whether the segment with the number `sequence` would be read if the node restarted now."""
        return sequence >= self._state.needed_from

    def durable_lengths(self) -> dict[int, int]:
        """Return, by number, the segments that a restart would read, each with the length that is synced and final."""
        lengths = self._state.older | {self._current.header.sequence: self._current.durable_to}
        return {sequence: length for sequence, length in lengths.items() if self.needs(sequence)}

    def verify_segment(self, sequence: int, length: int) -> None:
        """Raise `Corruption` if a segment that `durable_lengths` has listed is damaged or missing.

        Any thread may call this method.
        """
        verify_segment(self._disk, self._directory, sequence, length)

    def replace_segments(self, up_to: int) -> None:
        """Let `maintain` remove the damaged segment `up_to` and all older ones.

        The data that groups still need from them is written to the newest segment, from the copy in memory.
        """
        self._damaged_up_to = max(self._damaged_up_to, up_to)

    def close(self) -> None:
        """Sync the log, mark it as durable and close it. After a failure, it is only closed."""
        if self._writer is None:
            return
        if not self._failed:
            self.sync()
            self._guarded(self._write_last_mark)
            self._guarded(self._writer.file.cut)
            self._guarded(self._free_space)
            self._guarded(self._note_newest)
        self._writer.file.close()
        self._failed = True

    def check(self) -> None:
        """Assert the invariants of the bookkeeping. Tests call it after every step."""
        counted: Counter[int] = Counter()
        for log in self._state.groups.values():
            counted += log.check()
        self._state.use.check(counted)
        present = {*self._state.older, self._current.header.sequence}
        assert counted.keys() <= present, (counted, present)

    @property
    def total_bytes(self) -> int:
        return sum(self._state.older.values()) + self._current.end.length

    @property
    def needed_bytes(self) -> int:
        return self._state.use.total

    @property
    def _state(self) -> Recovered:
        if self._recovered is None:
            raise Fault("the log was used before it was recovered")
        return self._recovered

    @property
    def _current(self) -> _Writer:
        if self._writer is None:
            raise Fault("the log was used before it was recovered")
        return self._writer

    def _path(self, sequence: int) -> str:
        return f"{self._directory}/{segment_name(sequence)}"

    def _guarded[T](self, action: Callable[[], T]) -> T:
        """Run `action`, which touches the disk. After a failure the journal stays unusable."""
        if self._failed:
            raise StorageFailure("write", self._directory, "the log failed before or is closed")
        # A failed action leaves a file in an unknown state.
        self._failed = True
        result = action()
        self._failed = False
        return result

    def _save(self, record: LogRecord) -> None:
        if self._failed:
            raise StorageFailure("save", self._directory, "the log failed before or is closed")
        log = self._state.groups.get(record.group)
        if log is None:
            raise Fault(f"group {record.group} was never created here and cannot save {type(record).__name__}")
        log.apply(record, self._current.header.sequence)
        self.unsynced_bytes += encode_record(record, self._parts)

    @property
    def _has_notes(self) -> bool:
        return bool(self._new_commits or self._new_histories)

    def _encode_notes(self, parts: list[bytes]) -> None:
        if not self._has_notes:
            return
        groups = self._state.groups
        for group in sorted(self._new_commits):
            encode_record(CommitIndexRecord(group, groups[group].commit_index), parts)
        for group in sorted(self._new_histories):
            encode_record(HistoryRecord(group, groups[group].history), parts)
        self._new_commits.clear()
        self._new_histories.clear()

    def _write_batch(self) -> None:
        begun_at_s = perf_counter()
        self._encode_notes(self._parts)
        self._notes_sync_at_ms = None
        self._current.write_durably(bytearray().join(self._parts), self._state.needed_from)
        self._parts = [batch_room()]
        self._small_batches = self._small_batches + 1 if self.unsynced_bytes <= _SMALL_BATCH_BYTES else 0
        self.unsynced_bytes = 0
        self._has_mark = False
        self._syncs.add(perf_counter() - begun_at_s)

    def _read(self) -> None:
        state = read_journal(self._disk, self._directory)
        for name in self._disk.list_directory(self._directory):
            if name.endswith(TEMPORARY_SUFFIX) and sequence_of(name.removesuffix(TEMPORARY_SUFFIX)) is not None:
                self._disk.remove(f"{self._directory}/{name}")
        self._recovered = state

    def _open(self) -> None:
        state = self._state
        newest = state.newest
        if newest is None:
            self._begin_segment(SegmentHeader(1, SegmentEnd(), 1))
            return
        path, data = self._path(newest.header.sequence), state.newest_data
        state.newest_data = b""
        if not newest.batches and newest.torn is None:
            self._writer = _Writer(newest.header, self._disk.append(path), newest.end)
            return
        if newest.torn is not None:
            cut_bytes = len(data) - newest.end.length
            # Old data behind the end is normal after a crash. Other damage may be that of an acknowledged batch.
            say = _log.info if newest.torn == NO_BATCH else _log.warning
            say("cut_end_of_log", file=path, offset=newest.end.length, cut_bytes=cut_bytes, found=newest.torn)
        # After a failed sync, the end of the file may be only in the page cache. A second sync of the same pages would
        # report success without writing them, and a second read may find what was there before. So write what was read.
        self._write_again(path, memoryview(data)[: newest.end.length])
        # Never write where other data may have been: begin a new segment.
        state.older[newest.header.sequence] = newest.end.length
        self._begin_segment(SegmentHeader(newest.header.sequence + 1, newest.end, state.needed_from))

    def _write_again(self, path: str, data: memoryview) -> None:
        """Make the valid part of a segment durable, and remove the rest.

        A copy is safest, because it touches no sector with acknowledged data. On a full disk, each sector is
        overwritten with the bytes that it has already.
        """
        if self._has_room_for(len(data)):
            self._disk.write_durably(path, data)
            return
        with closing(self._disk.reuse(path, path, data)) as file:
            file.cut()

    def _begin_segment(self, header: SegmentHeader) -> None:
        """Create a segment. Its header is durable before the file has its name."""
        path, data = self._path(header.sequence), header.encode()
        if self._spares:
            file = self._disk.reuse(self._spares.pop(), path, data)
        else:
            self._disk.write_durably(path, data)
            file = self._disk.append(path)
        self._writer = _Writer(header, file, SegmentEnd(SEGMENT_HEADER_BYTES, header.checksum))
        self._has_mark = True
        self._begun_ms = self._now_ms

    def _housekeeping(self) -> bool:
        writer = self._current
        is_quiet = self._quiet_at == writer.end.length
        if not self._is_busy:
            self._free_space()
        must_end = writer.end.length >= self._segment_limit or writer.header.sequence <= self._damaged_up_to
        if must_end or (is_quiet and self._is_mostly_old(writer.end.length)):
            if writer.durable_to < writer.end.length:
                writer.sync()  # A segment must be durable to its end, with its mark, before the next one begins.
            writer.file.cut()
            writer.file.close()
            sequence = writer.header.sequence
            self._state.older[sequence] = writer.end.length
            self._begin_segment(SegmentHeader(sequence + 1, writer.end, self._state.needed_from))
        elif self._oldest_should_go(is_quiet=is_quiet):
            self._carry_over()
        elif is_quiet and (not self._has_mark or self._has_notes):
            self._write_mark()
        elif self._notes_sync_at_ms is not None and self._now_ms >= self._notes_sync_at_ms:
            self._notes_sync_at_ms = None
            writer.sync()
        elif not is_quiet and self._small_batches >= FILL_AFTER_BATCHES:
            self._fill_ahead()
        self._note_newest()
        self._quiet_at = self._current.end.length
        return self._oldest_should_go(is_quiet=is_quiet)

    def _note_newest(self) -> None:
        """Record the number of the newest segment beside the log, so that a start notices if that segment is gone.

        Nothing is recorded while the disk is nearly full.
        """
        sequence = self._current.header.sequence
        if sequence != self._noted_newest and self._has_room_for(0):
            note_newest(self._disk, self._directory, sequence)
            self._noted_newest = sequence

    def _fill_ahead(self) -> None:
        """Keep zeros after the end of the newest segment, so that small batches do not grow its file.

        When a file has grown, its sync also commits the journal of the file system. A row then costs the disk four
        blocks instead of one, which wears out flash cards. A reader takes the zeros for the end of the log.
        """
        writer = self._current
        step = self._settings.fill_step_bytes
        ahead = writer.file.bytes_ahead()
        count = min(step, self._segment_limit - writer.end.length - ahead)
        if ahead < step // 2 and count > 0 and self._has_room_for(count):
            writer.file.fill_ahead(count)
            writer.sync()

    def _has_room_for(self, count: int) -> bool:
        """Return True if `count` bytes fit on the disk, and leave enough space for the next batches."""
        return self._disk.free_bytes() >= count + self._settings.quiet_slack_bytes

    def _is_mostly_old(self, length: int) -> bool:
        """Tell whether the newest segment, of `length` bytes, should end early, because most of the log is obsolete."""
        slack = self._settings.quiet_slack_bytes
        return length > slack and self.total_bytes > 2 * (self._state.use.total + slack)

    def _write_mark(self) -> None:
        """Append a mark: a batch which proves that all earlier batches with log records were synced.

        It includes the new commit indexes and histories. Nobody waits for these, so the mark itself is not synced.
        """
        if self._has_notes and self._notes_sync_at_ms is None:
            self._notes_sync_at_ms = self._now_ms + NOTES_SYNC_MS
        parts = [batch_room()]
        self._encode_notes(parts)
        self._current.write(bytearray().join(parts), self._state.needed_from)
        self._has_mark = True

    def _write_last_mark(self) -> None:
        if not self._has_mark or self._has_notes:
            self._write_mark()
        self._current.sync()

    @property
    def _is_busy(self) -> bool:
        """True if the newest segment began so recently that it is worth keeping the space of old ones."""
        return self._now_ms - self._begun_ms < self._settings.busy_segment_ms

    def _free_space(self) -> None:
        """Delete the spare segment files, and cut off the space that is allocated after the end of the newest segment.

        That space stays if it is as small as the zeros that `_fill_ahead` writes.
        """
        if self._current.file.bytes_ahead() > 2 * self._settings.fill_step_bytes:
            self._current.file.cut()
        while self._spares:
            self._disk.remove(self._spares.pop())

    def _oldest_should_go(self, *, is_quiet: bool) -> bool:
        """Return True if the oldest segment should be removed now.

        That is so if no group needs its entries. It is also so if the log has damage, too many bytes or too many files,
        and the disk has space for a copy of the needed entries.
        """
        state = self._state
        if not state.older:
            return False
        total, limit = self.total_bytes, self._segment_limit
        slack = min(self._settings.quiet_slack_bytes, limit) if is_quiet else limit
        small_segments = len(state.older) - 2 * (total // limit)
        is_too_large = total > 2 * (self.needed_bytes + slack)
        has_too_many_files = small_segments > self._settings.small_segments_max_count
        should_copy = is_too_large or has_too_many_files or min(state.older) <= self._damaged_up_to
        bytes_to_copy = state.use.of(min(state.older))
        # A copy that fills the disk would stop the node, and again after each start.
        return bytes_to_copy == 0 or (should_copy and self._has_room_for(bytes_to_copy))

    @property
    def _segment_limit(self) -> int:
        """The size at which a new segment begins.

        It must be far larger than the state that is copied for all groups when an old segment is removed: their terms,
        votes, snapshot points and histories.
        """
        logs = self._state.groups.values()
        carried = sum(_BASES_BYTES + 4 * TERM_START_BYTES * len(log.history) for log in logs)
        return max(self._settings.segment_max_bytes, carried)

    def _carry_over(self) -> None:
        """Copy some needed data from the oldest segment to the newest. Remove the oldest once it is empty."""
        state = self._state
        oldest, newest = min(state.older), self._current.header.sequence
        budget = self._settings.carry_over_step_bytes
        is_empty = True
        for group in sorted(state.groups):
            while budget > 0 and (record := state.groups[group].carry_over(oldest, newest, budget)) is not None:
                budget -= encode_record(record, self._parts)
                # The oldest segment may hold the last notes of this group.
                self._new_commits.add(group)
                self._new_histories.add(group)
            is_empty = is_empty and budget > 0
        if not is_empty:
            self._write_batch()
            return
        # One batch holds the last copied data and the new `needed_from`, so a crash keeps both or neither.
        state.needed_from = max(state.needed_from, oldest + 1)
        self._write_batch()
        path, size = self._path(oldest), state.older.pop(oldest)
        is_reusable = size >= self._segment_limit and oldest > self._damaged_up_to
        if self._is_busy and is_reusable and len(self._spares) < self._settings.spares_max_count:
            self._spares.append(path + TEMPORARY_SUFFIX)
            self._disk.rename(path, self._spares[-1])
        else:
            self._disk.remove(path)
        state.use.forget(oldest)
