"""Rebuilds the groups from the records of all segments, oldest first.

Needed data of removed segments was copied into later ones. So an entry may be missing until a later record adds it. At
the end, each log must be complete.
"""

from collections.abc import Iterator
from dataclasses import replace

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.logstore.group_log import GroupLog, SegmentUse
from iotdb_cluster.storage.logstore.records import (
    CarriedRecord,
    CommitIndexRecord,
    EntriesRecord,
    GroupBase,
    HardStateRecord,
    HistoryRecord,
    Record,
    ResetRecord,
    SnapshotPointRecord,
)
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.history import History
from iotdb_cluster.types.identity import GroupId, LogIndex


class _GroupReplay:
    """The state of one group while the log's records are replayed.

    `base_sequence` is None until a record with the group's complete `GroupBase` was read.
    """

    def __init__(self) -> None:
        self.base = GroupBase()
        self.base_sequence: int | None = None
        self._commit_index: LogIndex = 0
        self._history: History = ()
        # All indexes are between `_first` and `_last`.
        self._entries: dict[LogIndex, tuple[Entry, int]] = {}
        self._first: LogIndex = 1
        self._last: LogIndex = 0

    def apply(self, record: Record, sequence: int) -> None:
        match record:
            case HardStateRecord(_, hard_state):
                self.base = replace(self.base, hard_state=hard_state)
            case EntriesRecord(_, entries):
                self._replace(list(entries), sequence)
            case SnapshotPointRecord(_, last, membership, drop_log):
                self.base = replace(self.base, snapshot=last, membership=membership)
                self._forget(self._last if drop_log else last.index)
            case ResetRecord(_, base):
                self.base, self.base_sequence = base, sequence
                self._entries, self._first, self._last = {}, 1, 0
                if base.present:
                    self._commit_index, self._history = 0, ()
            case CarriedRecord(_, base, entries):
                self.base, self.base_sequence = base, sequence
                self._add(list(entries), sequence)
            case CommitIndexRecord(_, index):
                self._commit_index = index
            case HistoryRecord(_, history):
                self._history = history

    def finish(self, group: GroupId, use: SegmentUse) -> GroupLog:
        """Return the group's log. Raise `MalformedInput` if something is missing."""
        if self.base_sequence is None:
            raise MalformedInput(f"the beginning of group {group} is missing")
        log = GroupLog(group, use, self.base, self.base_sequence)
        log.commit_index, log.history = self._commit_index, self._history
        placed = [self._entries[index] for index in sorted(self._entries)]
        term = self.base.snapshot.term
        for expected, (entry, _) in enumerate(placed, log.first_index):
            if entry.index != expected:
                raise MalformedInput(f"entry {expected} of group {group} is missing")
            if entry.term < term:
                raise MalformedInput(f"entry {expected} of group {group} has term {entry.term} after term {term}")
            term = entry.term
        log.place([entry for entry, _ in placed], [sequence for _, sequence in placed])
        return log

    def entries(self) -> list[Entry]:
        return [self._entries[index][0] for index in sorted(self._entries)]

    def _forget(self, upto: LogIndex) -> None:
        if upto >= self._last:
            self._entries, self._first, self._last = {}, upto + 1, upto
            return
        for index in range(self._first, upto + 1):
            self._entries.pop(index, None)
        self._first = max(self._first, upto + 1)

    def _replace(self, entries: list[Entry], sequence: int) -> None:
        if not entries:
            return
        for index in range(entries[0].index, self._last + 1):
            self._entries.pop(index, None)
        self._entries.update({entry.index: (entry, sequence) for entry in entries})
        self._first, self._last = min(self._first, entries[0].index), entries[-1].index

    def _add(self, entries: list[Entry], sequence: int) -> None:
        for entry in entries:
            known = self._entries.get(entry.index)
            if known is not None and known[0] != entry:
                raise MalformedInput(f"two copies of entry {entry.index} differ")
            # The earlier segment will be removed first.
            self._entries[entry.index] = (entry, sequence)
        if entries:
            self._first = min(self._first, entries[0].index)
            self._last = max(self._last, entries[-1].index)


class Replay:
    def __init__(self) -> None:
        self._groups: dict[GroupId, _GroupReplay] = {}

    def apply(self, records: Iterator[Record], sequence: int) -> None:
        """Apply the records of a batch in segment `sequence`."""
        for record in records:
            replay = self._groups.get(record.group)
            if replay is None:
                replay = self._groups[record.group] = _GroupReplay()
            replay.apply(record, sequence)

    def unfinished(self) -> dict[GroupId, tuple[GroupBase, list[Entry]]]:
        """Return the state (term, vote, snapshot point) and the entries of each group, even if some are missing."""
        return {group: (replay.base, replay.entries()) for group, replay in sorted(self._groups.items())}

    def finish(self, use: SegmentUse) -> dict[GroupId, GroupLog]:
        """Return the logs of all groups in ascending order, and count the bytes that they need in `use`."""
        return {group: self._groups[group].finish(group, use) for group in sorted(self._groups)}
