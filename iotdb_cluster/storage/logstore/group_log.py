"""The journal's index of one group: its base, its entries, and which segment (log file) holds each entry.

The *base* is all of the group's state but the entries: term, vote, the last entry of the snapshot, and the *mark*. The
mark is the term, vote and last entry that an earlier, dropped replica of the group has left on this node.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import groupby

from iotdb_cluster.errors import Fault
from iotdb_cluster.storage.logstore.records import (
    CarriedRecord,
    EntriesRecord,
    GroupBase,
    HardStateRecord,
    LogRecord,
    ResetRecord,
    SnapshotPointRecord,
    stored_size,
)
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.history import History
from iotdb_cluster.types.identity import EntryId, GroupId, HardState, LeftMark, LogIndex
from iotdb_cluster.types.membership import Membership


@dataclass(frozen=True, slots=True)
class RecoveredGroup:
    """The log, term, vote and snapshot point of one group, as they were last saved.

    If not `present`, the replica was dropped, and `mark` has its last term, vote and entry id. `snapshot_membership` is
    None while the log begins at index 1. `entries` follow `snapshot` without a gap. `commit_index` may lag, and
    `history` (the terms of the entries that the log no longer has) may be outdated. These two fields are kept when the
    replica is dropped.
    """

    present: bool
    hard_state: HardState
    snapshot: EntryId
    snapshot_membership: Membership | None
    entries: tuple[Entry, ...]
    mark: LeftMark | None
    commit_index: LogIndex = 0
    history: History = ()


@dataclass(slots=True)
class _Run:
    """Consecutive entries that lie in the segment `sequence`, where they take `size` bytes.

    They begin at the index `first`, and end where the next `_Run` of the log begins.
    """

    first: LogIndex
    sequence: int
    size: int


class SegmentUse:
    """Counts, for each segment, the bytes of its entries that are still needed."""

    def __init__(self) -> None:
        self._needed: dict[int, int] = {}
        self.total = 0

    def add(self, sequence: int, size: int) -> None:
        self._needed[sequence] = self._needed.get(sequence, 0) + size
        self.total += size

    def of(self, sequence: int) -> int:
        return self._needed.get(sequence, 0)

    def forget(self, sequence: int) -> None:
        self._needed.pop(sequence, None)

    def check(self, counted: Counter[int]) -> None:
        assert counted == Counter({sequence: size for sequence, size in self._needed.items() if size}), self._needed
        assert self.total == counted.total(), (self.total, counted)


class GroupLog:
    """The journal's in-memory record of one group's log. Its entry objects are shared with the Raft core.

    Invariant: the entries follow the snapshot without a gap. `_runs` cover them in order, and `_use` counts their
    sizes.
    """

    def __init__(self, group: GroupId, use: SegmentUse, base: GroupBase, base_sequence: int) -> None:
        self.group = group
        self.base = base
        self.base_sequence = base_sequence
        """The number of the segment with a complete copy of `base`. Later segments may change parts of `base`."""
        self.commit_index: LogIndex = 0
        self.history: History = ()
        self._use = use
        self._entries: list[Entry] = []
        self._runs: list[_Run] = []

    @property
    def first_index(self) -> LogIndex:
        return self.base.snapshot.index + 1

    @property
    def last_index(self) -> LogIndex:
        """Index of the last entry, or of the snapshot."""
        return self.base.snapshot.index + len(self._entries)

    def recovered(self) -> RecoveredGroup:
        base = self.base
        return RecoveredGroup(
            base.present,
            base.hard_state,
            base.snapshot,
            base.membership,
            tuple(self._entries),
            base.mark,
            self.commit_index,
            self.history,
        )

    def apply(self, record: LogRecord, sequence: int) -> None:
        """Apply a record written to segment `sequence`. Raise `Fault` if it does not fit."""
        if not self.base.present and not isinstance(record, ResetRecord):
            raise Fault(f"group {self.group} has no replica here and cannot save {type(record).__name__}")
        match record:
            case EntriesRecord():
                self._append(record.entries, sequence)
            case HardStateRecord(_, hard_state):
                self.base = replace(self.base, hard_state=hard_state)
            case SnapshotPointRecord(_, last, membership, drop_log):
                if last.index < self.base.snapshot.index:
                    raise Fault(f"group {self.group} cannot go back from {self.base.snapshot} to the snapshot {last}")
                self._forget(self.last_index if drop_log else last.index)
                self.base = replace(self.base, snapshot=last, membership=membership)
            case ResetRecord(_, base):
                self._forget(self.last_index)
                self.base, self.base_sequence = base, sequence
                if base.present:
                    self.commit_index, self.history = 0, ()
            case CarriedRecord():
                raise Fault("a carried record changes nothing and is never applied")

    def place(self, entries: Sequence[Entry], sequences: Sequence[int]) -> None:
        """Set the entries read from disk, with the segment of each. The log must be empty."""
        self._entries = list(entries)
        start = 0
        for sequence, same in groupby(sequences):
            stop = start + len(list(same))
            self._extend(entries[start].index, sequence, stored_size(entries[start:stop]))
            start = stop

    def carry_over(self, oldest: int, newest: int, budget: int) -> CarriedRecord | None:
        """Move about `budget` bytes, and at least one entry, from segment `oldest` to `newest`.

        Return the record to write, or None if this group needs nothing of `oldest`. If the group needs only its
        base from there, the record has no entries.
        """
        position = next((i for i in reversed(range(len(self._runs))) if self._runs[i].sequence == oldest), None)
        if position is None and self.base_sequence > oldest:
            return None
        self.base_sequence = newest
        if position is None:
            return CarriedRecord(self.group, self.base, ())
        run = self._runs[position]
        stop = self._runs[position + 1].first if position + 1 < len(self._runs) else self.last_index + 1
        start, size = stop, 0
        while start > run.first and (start == stop or size < budget):
            start -= 1
            size += stored_size((self._entries[start - self.first_index],))
        self._use.add(oldest, -size)
        self._use.add(newest, size)
        moved = _Run(start, newest, size)
        run.size -= size
        self._runs[position : position + 1] = [moved] if start == run.first else [run, moved]
        offset = self.first_index
        return CarriedRecord(self.group, self.base, self._entries[start - offset : stop - offset])

    def check(self) -> Counter[int]:
        """Assert the invariants of this class. Return the needed bytes of each segment."""
        counted: Counter[int] = Counter()
        ends = [*(run.first for run in self._runs), self.last_index + 1][1:]
        assert bool(self._runs) == bool(self._entries), self._runs
        assert not self._runs or self._runs[0].first == self.first_index, self._runs
        for position, entry in enumerate(self._entries, self.first_index):
            assert entry.index == position, entry
        for run, end in zip(self._runs, ends, strict=True):
            assert run.first < end, self._runs
            size = stored_size(self._entries[run.first - self.first_index : end - self.first_index])
            assert run.size == size, (run, size)
            counted[run.sequence] += size
        return counted

    def _append(self, entries: Sequence[Entry], sequence: int) -> None:
        if not entries:
            return
        first = entries[0].index
        follows = first == self.last_index + 1
        if not (follows or self.first_index <= first <= self.last_index):
            raise Fault(
                f"group {self.group} cannot save entry {first}: its log has {self.first_index} to {self.last_index}"
            )
        if entries[-1].index != first + len(entries) - 1:
            raise Fault(f"group {self.group} cannot save entries from {first} on: there is a gap")
        if not follows:
            self._truncate(first)
        self._entries += entries
        self._extend(first, sequence, stored_size(entries))

    def _extend(self, first: LogIndex, sequence: int, size: int) -> None:
        if self._runs and self._runs[-1].sequence == sequence:
            self._runs[-1].size += size
        else:
            self._runs.append(_Run(first, sequence, size))
        self._use.add(sequence, size)

    def _truncate(self, index: LogIndex) -> None:
        if index > self.last_index:
            return
        offset, stop = self.first_index, self.last_index + 1
        while self._runs and self._runs[-1].first >= index:
            stop = self._runs[-1].first
            self._shrink(self._runs.pop(), 0)
        if self._runs:
            run = self._runs[-1]
            self._shrink(run, run.size - stored_size(self._entries[index - offset : stop - offset]))
        del self._entries[index - offset :]

    def _forget(self, upto: LogIndex) -> None:
        """Drop the entries up to and including `upto`. The caller moves the snapshot point."""
        count = min(upto, self.last_index) - self.first_index + 1
        if count <= 0:
            return
        kept = self.first_index + count
        while len(self._runs) > 1 and self._runs[1].first <= kept:
            self._shrink(self._runs.pop(0), 0)
        run = self._runs[0]
        dropped = stored_size(self._entries[run.first - self.first_index : count])
        self._shrink(run, run.size - dropped)
        run.first = kept
        del self._entries[:count]
        if not self._entries:
            self._runs.clear()

    def _shrink(self, run: _Run, size: int) -> None:
        self._use.add(run.sequence, size - run.size)
        run.size = size
