"""The records that the Raft log writes to disk. Each call that saves something for a group adds one to a batch.

Layout, big-endian: `u32 length | u8 kind | i64 group | payload`. The length counts everything after itself.
"""

import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from operator import attrgetter

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.history import History, decode_history, encode_history
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId, GroupId, HardState, LeftMark, LogIndex, NodeId
from iotdb_cluster.types.membership import Membership

_FRAME = struct.Struct(">IBq")
_ENTRY = struct.Struct(">qqBI")
_HARD_STATE = struct.Struct(">q?i")
_ENTRY_ID = struct.Struct(">qq")
_INDEX = struct.Struct(">q")
_FLAG = struct.Struct(">?")
_SIZE = struct.Struct(">I")
_LENGTH_BYTES = 4
_FRAMED_BYTES = _FRAME.size - _LENGTH_BYTES
_BODY_OF = attrgetter("body")
ENTRY_OVERHEAD_BYTES = _ENTRY.size
INITIAL_HARD_STATE = HardState()


class RecordKind(IntEnum):
    HARD_STATE = 1
    ENTRIES = 2
    SNAPSHOT_POINT = 3
    RESET = 4
    CARRIED = 5
    COMMIT_INDEX = 6
    HISTORY = 7


@dataclass(frozen=True, slots=True)
class GroupBase:
    """The saved Raft state of a group, apart from its entries.

    If not `present`, the replica was dropped, and only `mark` (its last term, vote and entry id) is valid. `membership`
    is in force at `snapshot`. It is None while the log begins at index 1.
    """

    present: bool = True
    hard_state: HardState = INITIAL_HARD_STATE
    snapshot: EntryId = BEFORE_FIRST
    membership: Membership | None = None
    mark: LeftMark | None = None


@dataclass(frozen=True, slots=True)
class HardStateRecord:
    group: GroupId
    hard_state: HardState


@value
class EntriesRecord:
    """Entries that replace everything from the first one's index on."""

    group: GroupId
    entries: Sequence[Entry]


@dataclass(frozen=True, slots=True)
class SnapshotPointRecord:
    """A record that a group's log begins after `last`. With `drop_log`, all later entries are removed, too."""

    group: GroupId
    last: EntryId
    membership: Membership
    drop_log: bool


@dataclass(frozen=True, slots=True)
class ResetRecord:
    """A record that a replica was created or dropped. The group then has `base` and an empty log."""

    group: GroupId
    base: GroupBase


@dataclass(frozen=True, slots=True)
class CarriedRecord:
    """A copy of a group's `base` and of some of its entries, written so that an old segment can be removed.

    It does not change the group's state. Unlike `EntriesRecord`, it never truncates the log.
    """

    group: GroupId
    base: GroupBase
    entries: Sequence[Entry]


@value
class CommitIndexRecord:
    """A record that a group's entries up to `index` are committed. It needs format 5.

    It is valid until a new replica of the group is created.
    """

    group: GroupId
    index: LogIndex


@dataclass(frozen=True, slots=True)
class HistoryRecord:
    """A record of the history of terms of the entries that a group's log no longer has. It needs format 5.

    It is valid until a new replica of the group is created.
    """

    group: GroupId
    history: History


LogRecord = HardStateRecord | EntriesRecord | SnapshotPointRecord | ResetRecord | CarriedRecord
Record = LogRecord | CommitIndexRecord | HistoryRecord


def stored_size(entries: Sequence[Entry]) -> int:
    """Return the number of bytes that these entries take in a record."""
    return sum(map(len, map(_BODY_OF, entries))) + ENTRY_OVERHEAD_BYTES * len(entries)


def encode_record(record: Record, parts: list[bytes]) -> int:
    """Append the bytes of a record to `parts` and return their number. Entry bodies are not copied."""
    match record:
        # Each write has these two records. Cases are tried in their order.
        case EntriesRecord():
            return _framed(parts, RecordKind.ENTRIES, record.group, b"", record.entries)
        case CommitIndexRecord():
            parts += (
                _FRAME.pack(_FRAMED_BYTES + _INDEX.size, RecordKind.COMMIT_INDEX, record.group),
                _INDEX.pack(record.index),
            )
            return _FRAME.size + _INDEX.size
        case HardStateRecord(group, hard_state):
            return _framed(parts, RecordKind.HARD_STATE, group, _hard_state(hard_state))
        case SnapshotPointRecord(group, last, membership, drop_log):
            payload = _FLAG.pack(drop_log) + _entry_id(last) + membership.encode()
            return _framed(parts, RecordKind.SNAPSHOT_POINT, group, payload)
        case ResetRecord(group, base):
            return _framed(parts, RecordKind.RESET, group, _base(base))
        case CarriedRecord(group, base, entries):
            return _framed(parts, RecordKind.CARRIED, group, _base(base), entries)
        case HistoryRecord(group, history):
            return _framed(parts, RecordKind.HISTORY, group, encode_history(history))


def _framed(parts: list[bytes], kind: RecordKind, group: GroupId, payload: bytes, entries: Sequence[Entry] = ()) -> int:
    length = _FRAMED_BYTES + len(payload) + stored_size(entries)
    parts.append(_FRAME.pack(length, kind, group))
    if payload:
        parts.append(payload)
    pack = _ENTRY.pack
    for entry in entries:
        body = entry.body
        parts += (pack(entry.term, entry.index, entry.kind, len(body)), body)
    return length + _LENGTH_BYTES


def _hard_state(state: HardState) -> bytes:
    return _HARD_STATE.pack(state.term, state.vote is not None, state.vote or 0)


def _entry_id(entry_id: EntryId) -> bytes:
    return _ENTRY_ID.pack(entry_id.term, entry_id.index)


def _base(base: GroupBase) -> bytes:
    parts = [_FLAG.pack(base.present), _hard_state(base.hard_state), _entry_id(base.snapshot)]
    membership = b"" if base.membership is None else base.membership.encode()
    parts += [_SIZE.pack(len(membership)), membership, _FLAG.pack(base.mark is not None)]
    if base.mark is not None:
        parts += [_hard_state(base.mark.hard_state), _entry_id(base.mark.last)]
    return b"".join(parts)


def decode_records(data: bytes, start: int, end: int) -> Iterator[Record]:
    while start < end:
        if start + _FRAME.size > end:
            raise MalformedInput("a record is cut off")
        length, kind, group = _FRAME.unpack_from(data, start)
        stop = start + _LENGTH_BYTES + length
        if stop > end or length < _FRAMED_BYTES:
            raise MalformedInput(f"a record of {length} bytes exceeds the {end - start} left in its batch")
        yield _decode(_Reader(data, start + _FRAME.size, stop), kind, GroupId(group))
        start = stop


class _Reader:
    def __init__(self, data: bytes, position: int, end: int) -> None:
        self._data = data
        self._position = position
        self._end = end

    def _take(self, length: int) -> int:
        """Skip `length` bytes and return where they begin."""
        position = self._position
        if position + length > self._end:
            raise MalformedInput("a record ends too early")
        self._position = position + length
        return position

    def flag(self) -> bool:
        return self._data[self._take(1)] != 0

    def size(self) -> int:
        return int(_SIZE.unpack_from(self._data, self._take(_SIZE.size))[0])

    def hard_state(self) -> HardState:
        term, has_vote, vote = _HARD_STATE.unpack_from(self._data, self._take(_HARD_STATE.size))
        return HardState(term, NodeId(vote) if has_vote else None)

    def entry_id(self) -> EntryId:
        return EntryId(*_ENTRY_ID.unpack_from(self._data, self._take(_ENTRY_ID.size)))

    def index(self) -> LogIndex:
        return int(_INDEX.unpack_from(self._data, self._take(_INDEX.size))[0])

    def history(self) -> History:
        """Read a history up to the end of the record."""
        return decode_history(self._data[self._take(self._end - self._position) : self._end])

    def membership(self, length: int | None = None) -> Membership:
        """Read a membership of `length` bytes, or up to the end of the record."""
        start = self._take(self._end - self._position if length is None else length)
        membership, stop = Membership.decode(self._data, start)
        if stop != self._position:
            raise MalformedInput("there are bytes after a membership")
        return membership

    def base(self) -> GroupBase:
        present, hard_state, snapshot = self.flag(), self.hard_state(), self.entry_id()
        length = self.size()
        membership = self.membership(length) if length else None
        mark = LeftMark(self.hard_state(), self.entry_id()) if self.flag() else None
        return GroupBase(present, hard_state, snapshot, membership, mark)

    def entries(self) -> list[Entry]:
        data, position, end = self._data, self._position, self._end
        unpack, overhead = _ENTRY.unpack_from, _ENTRY.size
        entries: list[Entry] = []
        while position < end:
            if position + overhead > end:
                raise MalformedInput("an entry is cut off")
            term, index, kind, length = unpack(data, position)
            start = position + overhead
            position = start + length
            if position > end:
                raise MalformedInput(f"entry {index} has a body of {length} bytes, which is cut off")
            entries.append(Entry(term, index, kind, data[start:position]))
        self._position = position
        return entries

    def finish(self) -> None:
        if self._position != self._end:
            raise MalformedInput("there are bytes after a record")


def _decode(reader: _Reader, kind: int, group: GroupId) -> Record:
    record: Record
    match kind:
        case RecordKind.HARD_STATE:
            record = HardStateRecord(group, reader.hard_state())
        case RecordKind.ENTRIES:
            record = EntriesRecord(group, reader.entries())
        case RecordKind.SNAPSHOT_POINT:
            drop_log, last = reader.flag(), reader.entry_id()
            record = SnapshotPointRecord(group, last, reader.membership(), drop_log)
        case RecordKind.RESET:
            record = ResetRecord(group, reader.base())
        case RecordKind.CARRIED:
            record = CarriedRecord(group, reader.base(), reader.entries())
        case RecordKind.COMMIT_INDEX:
            record = CommitIndexRecord(group, reader.index())
        case RecordKind.HISTORY:
            record = HistoryRecord(group, reader.history())
        case _:
            raise MalformedInput(f"a record has the unknown kind {kind}")
    reader.finish()
    return record
