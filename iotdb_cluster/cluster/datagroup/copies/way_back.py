"""Chooses between archived log entries and a snapshot for a follower that returns after an absence.

See docs/internals/consensus.md, "The cheaper way".

New rows take a tenth as much in files as in the log. But one late point makes a copy fetch all files that overlap in
time with the point's file. Only the follower can tell what a copy costs, because that depends on its own files. So the
leader offers one, and names the size of the entries. The follower declines if these are cheaper
(`transfer/copy_limit.py`).
"""

from dataclasses import dataclass
from enum import Enum

from iotdb_cluster.cluster.datagroup.copies.snapshots import Member, SnapshotSender
from iotdb_cluster.cluster.raft.progress import Progress
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import LogIndex, Node, Term

SMALL_LOG_BYTES = 4 * MIB
"""The size up to which missed entries are simply sent, because a flush and a comparison would cost more."""

FLUSH_WAIT_MS = 30_000
"""How long a snapshot waits for the leader's flush. Points that are not flushed by then follow the snapshot as
entries.
"""

AWAY_MS = 600_000
"""The time without a request from Raft to catch a follower up, after which the follower counts as having been away
again.

Raft makes these requests only for a follower that responds.
"""

OFFERS_MAX = 5
"""The number of snapshots that may fail temporarily, before the leader sends the archived entries instead."""


def is_worth_a_flush(entry_bytes: int) -> bool:
    """Tell whether a follower has missed so many bytes of entries that the leader should flush and offer a snapshot
    first.
    """
    return entry_bytes > SMALL_LOG_BYTES


class Way(Enum):
    UNDECIDED = "nothing is sent yet"
    COPY = "a snapshot that the follower may decline"
    LOG = "the entries of the archive"


@dataclass(slots=True)
class _Return:
    """The catch-up of one follower after an absence: what the leader saw at its start, and whether it sends entries or
    a snapshot.
    """

    term: Term
    match_index: LogIndex
    installed_index: LogIndex
    commit_index: LogIndex
    begun_at_ms: int
    asked_at_ms: int
    way: Way = Way.UNDECIDED

    def goes_on(self, term: Term, progress: Progress, now_ms: int) -> bool:
        """Tell whether the follower is still in the same catch-up, so that the choice of entries or a snapshot still
        holds.

        The choice is outdated if the term has changed, or if the follower has caught up. The choice of a snapshot also
        ends when the follower has installed one, and any other choice when it has been away again.
        """
        if term != self.term or progress.match_index != self.match_index:
            return False
        if self.way is Way.COPY:
            return progress.installed_index == self.installed_index
        return now_ms - self.asked_at_ms < AWAY_MS


class WayChooser:
    """Chooses whether a returning follower gets archived entries or a snapshot.

    A snapshot only saves bytes here, so if anything keeps it from working, the entries are sent. For use in a turn.
    """

    def __init__(self, member: Member, sender: SnapshotSender) -> None:
        self._member = member
        self._sender = sender
        self._returns: dict[Node, _Return] = {}

    def choose(self, to: Node, missed_bytes: int) -> Way:
        """Return what to send next to a follower that the archived entries can bring up to date: these, a snapshot, or
        nothing yet.

        The caller has no earlier append or snapshot under way to this follower.
        """
        member = self._member
        if not is_worth_a_flush(missed_bytes):
            self._returns.pop(to, None)
            return Way.LOG
        now_ms = member.context.clock.now_ms()
        current = self._current_return(to, now_ms)
        if current.way is Way.UNDECIDED:
            if not self._awaits_flush(current, now_ms):
                current.way = Way.COPY
        elif current.way is Way.COPY and not self._may_offer_again(to):
            current.way = Way.LOG
        return current.way

    def delays_copy(self, to: Node, unflushed_bytes: int) -> bool:
        """Tell whether the snapshot for a follower that no kept entries can catch up should wait for the leader's
        flush.
        """
        if not is_worth_a_flush(unflushed_bytes):
            return False
        now_ms = self._member.context.clock.now_ms()
        return self._awaits_flush(self._current_return(to, now_ms), now_ms)

    def _awaits_flush(self, current: _Return, now_ms: int) -> bool:
        is_flushed = self._member.store.covered.index >= current.commit_index
        return not is_flushed and now_ms - current.begun_at_ms < FLUSH_WAIT_MS

    def _current_return(self, to: Node, now_ms: int) -> _Return:
        raft = self._member.raft
        progress = raft.progress[to.identifier]
        known = self._returns.get(to)
        if known is not None and known.goes_on(raft.term, progress, now_ms):
            known.asked_at_ms = now_ms
            return known
        self._sender.forget_refusal(self._member.group, to)
        self._member.flush_soon()
        self._returns[to] = _Return(
            raft.term, progress.match_index, progress.installed_index, raft.commit_index, now_ms, asked_at_ms=now_ms
        )
        return self._returns[to]

    def _may_offer_again(self, to: Node) -> bool:
        refusal = self._sender.refusal_of(self._member.group, to)
        return refusal is not None and refusal.is_passing and refusal.count < OFFERS_MAX
