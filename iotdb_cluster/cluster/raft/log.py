"""The in-memory log of one group: a snapshot point and the entries after it."""

from bisect import bisect_right
from collections.abc import Sequence

from iotdb_cluster.errors import LogDiverged
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.history import HISTORY_MAX_TERMS, History, history_of_snapshot, history_up_to, start_of
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId, LogIndex, Term
from iotdb_cluster.types.membership import Membership

_HEADER_BYTES = 33
"""Size of an entry on the wire without its body."""

_MEMBERSHIP = int(EntryKind.MEMBERSHIP)


class RaftLog:
    """The in-memory Raft log of a group: its entries, and the memberships among them.

    The log begins after its *snapshot point*, `snapshot`, which is the id of the last entry that was compacted away.

    Invariants: indexes are contiguous from `snapshot.index + 1`; terms never decrease; `last_id` is the last entry's
    id, or the snapshot point if there is none. Entry objects are shared with the journal.
    """

    __slots__ = ("_entries", "_memberships", "_total_bytes", "history", "last_id", "last_index", "snapshot")

    def __init__(
        self,
        *,
        snapshot: EntryId = BEFORE_FIRST,
        snapshot_membership: Membership | None = None,
        entries: Sequence[Entry] = (),
        snapshot_history: History = (),
    ) -> None:
        self.history = history_of_snapshot(snapshot_history, snapshot)
        """The first entry of each term in this log (its *history*), by which the logs of two members are compared.

        It reaches back at least to the snapshot point.
        """
        self.snapshot = snapshot
        self.last_id = snapshot
        self.last_index: LogIndex = snapshot.index
        self._entries: list[Entry] = []
        # _total_bytes[k]: size of the first k entries, plus a constant. A bisection finds how many entries fit in a
        # batch.
        self._total_bytes: list[int] = [0]
        # (index, membership) in ascending order. The first one may be that of the snapshot, with its own index, or with
        # that of the snapshot if this node has not seen its entry since the start.
        self._memberships: list[tuple[LogIndex, Membership]] = []
        if snapshot_membership is not None:
            self._memberships.append((snapshot.index, snapshot_membership))
        self.append(entries)

    def __len__(self) -> int:
        return len(self._entries)

    @property
    def first_index(self) -> LogIndex:
        """The index of the first entry after the snapshot point, even if the log does not have that entry yet."""
        return self.snapshot.index + 1

    @property
    def membership(self) -> Membership | None:
        """The newest membership. It is in force from the moment it is appended, committed or not."""
        return self._memberships[-1][1] if self._memberships else None

    @property
    def membership_index(self) -> LogIndex:
        """Index of the newest membership; 0 if there is none."""
        return self._memberships[-1][0] if self._memberships else 0

    @property
    def memberships(self) -> tuple[tuple[LogIndex, Membership], ...]:
        """All known memberships with their indexes, oldest first."""
        return tuple(self._memberships)

    def membership_at(self, index: LogIndex) -> Membership | None:
        for at, membership in reversed(self._memberships):
            if at <= index:
                return membership
        return None

    def term_at(self, index: LogIndex) -> Term | None:
        """The term of the entry at `index` or of the snapshot point; None if unknown."""
        offset = index - self.snapshot.index - 1
        if 0 <= offset < len(self._entries):
            return self._entries[offset].term
        return self.snapshot.term if offset == -1 else None

    def contains(self, entry_id: EntryId) -> bool:
        return self.term_at(entry_id.index) == entry_id.term

    def id_at(self, index: LogIndex) -> EntryId:
        """Return the id of the entry at `index`. Raises `LogDiverged` if the log does not have it."""
        term = self.term_at(index)
        if term is None:
            raise LogDiverged(f"entry {index} is not in the log, which holds {self.first_index} to {self.last_index}")
        return EntryId(term, index)

    def entries(self, first: LogIndex, last: LogIndex) -> tuple[Entry, ...]:
        """The entries `first` to `last`, both included."""
        base = self.snapshot.index + 1
        if first < base:
            raise LogDiverged(f"entry {first} is not in the log, which begins at {base}")
        return tuple(self._entries[first - base : last - base + 1])

    def entries_within(self, first: LogIndex, last: LogIndex, *, max_bytes: int, max_entries: int) -> tuple[Entry, ...]:
        """Return the entries from `first` to `last` that fit the limits, but at least one if there is one."""
        start = first - self.snapshot.index - 1
        stop = min(last - self.snapshot.index, start + max_entries)
        totals = self._total_bytes
        if totals[stop] - totals[start] > max_bytes:
            stop = max(start + 1, bisect_right(totals, totals[start] + max_bytes, start + 1, stop) - 1)
        return tuple(self._entries[start:stop])

    def bytes_behind(self, index: LogIndex) -> int:
        """Size of all entries after `index`."""
        return self._total_bytes[-1] - self._total_bytes[max(0, index - self.snapshot.index)]

    def last_index_of_term_at_most(self, term: Term, bound: LogIndex) -> LogIndex:
        """The greatest index up to `bound` whose term is at most `term`, or the snapshot point's index."""
        entries = self._entries
        low, high = 0, max(0, min(bound, self.last_index) - self.snapshot.index)
        while low < high:
            middle = (low + high) // 2
            if entries[middle].term <= term:
                low = middle + 1
            else:
                high = middle
        return self.snapshot.index + low

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries that follow `last_id` without a gap. Remove conflicting ones with `truncate_from` first.

        A membership among them is in force at once (Raft paper, "Cluster membership changes").
        """
        if not entries:
            return
        totals = self._total_bytes
        total = totals[-1]
        for entry in entries:
            total += len(entry.body) + _HEADER_BYTES
            totals.append(total)
            if entry.kind == _MEMBERSHIP:
                self._memberships.append((entry.index, Membership.decode(entry.body)[0]))
        if not self.history or self.history[-1].term != entries[-1].term:
            self._note_terms(entries)
        self._entries.extend(entries)
        self.last_id = entries[-1].id
        self.last_index = self.last_id.index

    def _note_terms(self, entries: Sequence[Entry]) -> None:
        for entry in entries:
            if not self.history or self.history[-1].term != entry.term:
                self.history += (start_of(entry),)

    def truncate_from(self, index: LogIndex) -> None:
        """Drop the entries from `index` on, and their memberships."""
        offset = index - self.snapshot.index - 1
        if offset < 0:
            raise LogDiverged(f"entry {index} would be replaced, the log is compacted up to {self.snapshot.index}")
        del self._entries[offset:]
        self.history = history_up_to(self.history, index - 1)
        del self._total_bytes[offset + 1 :]
        while (
            self._memberships and self._memberships[-1][0] >= index and self._memberships[-1][0] > self.snapshot.index
        ):
            self._memberships.pop()
        self.last_id = self._entries[-1].id if self._entries else self.snapshot
        self.last_index = self.last_id.index

    def compact(self, upto: LogIndex) -> None:
        """Drop the entries up to and including `upto`, which becomes the snapshot point."""
        point = self.id_at(upto)
        count = upto - self.snapshot.index
        del self._entries[:count]
        del self._total_bytes[:count]
        older = [pair for pair in self._memberships if pair[0] <= upto]
        self._memberships = [*older[-1:], *self._memberships[len(older) :]]
        self.snapshot = point
        compacted_terms = len(history_up_to(self.history, upto))
        self.history = self.history[max(0, compacted_terms - HISTORY_MAX_TERMS) :]

    def install(self, point: EntryId, membership: Membership, history: History = ()) -> bool:
        """Make the log begin after another member's snapshot, which ends at `point`.

        If the log lacks the entry `point`, all entries are dropped, and the result is True.

        `history` is that of the other member, as far as it is known.
        """
        if self.contains(point):
            self.compact(point.index)
            self._memberships = [
                (point.index, membership),
                *(pair for pair in self._memberships if pair[0] > point.index),
            ]
            return False
        self._entries, self._total_bytes = [], [0]
        self.history = history_of_snapshot(history, point)
        self._memberships = [(point.index, membership)]
        self.snapshot = self.last_id = point
        self.last_index = point.index
        return True

    def check(self) -> None:
        """Assert what Log Matching relies on: indexes have no gaps, and terms never decrease. Also check the caches."""
        previous = self.snapshot
        for entry in self._entries:
            assert entry.index == previous.index + 1, f"{entry.id} follows {previous}"
            assert entry.term >= previous.term, f"{entry.id} follows {previous}"
            previous = entry.id
        assert previous == self.last_id
        starts = [start.index for start in self.history if start.index > self.snapshot.index]
        assert starts == [
            entry.index for entry in self._entries if entry.index == 1 or self.term_at(entry.index - 1) != entry.term
        ]
        assert self.last_index == self.last_id.index
        assert len(self._total_bytes) == len(self._entries) + 1
        positions = [at for at, _ in self._memberships]
        assert positions == sorted(set(positions))
        assert not positions or positions[-1] <= self.last_index
