"""Chooses between the kept log and a copy for a follower that is back (docs/internals/consensus.md, "The cheaper way").

New rows take a tenth as much in files as in the log. But one late point makes a copy fetch its whole period. Only the
follower can tell what a copy costs, because that depends on its own files. So the leader offers one, and names the size
of the entries. The follower declines if these are cheaper (`transfer/copy_limit.py`).
"""

from dataclasses import dataclass
from enum import Enum

from iotdb_cluster.cluster.datagroup.snapshots import Member, SnapshotSender
from iotdb_cluster.cluster.raft.progress import Progress
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import LogIndex, Node, Term

SMALL_LOG_BYTES = 4 * MIB
"""So few entries are not worth a flush and a comparison."""

FLUSH_WAIT_MS = 30_000
"""An offer waits so long for the leader's flush. Unflushed points follow a copy as entries."""

AWAY_MS = 600_000
"""The core asks only for a follower that responds. After so long without a question, it has been away again."""

OFFERS_MAX = 5
"""The log serves after so many offers have failed for a passing reason."""


def is_worth_a_flush(member: Member, entry_bytes: int) -> bool:
    """True if a follower should rather not get entries of this size without a look at their files."""
    return entry_bytes > SMALL_LOG_BYTES and supports(member.cluster_format, Feature.DECLINED_COPIES)


class Way(Enum):
    UNDECIDED = "nothing is sent yet"
    COPY = "a snapshot that the follower may decline"
    LOG = "the entries of the archive"


@dataclass(slots=True)
class _Return:
    """The state of one follower's return: what the leader saw when it began to choose a way, and its choice so far."""

    term: Term
    match_index: LogIndex
    installed_index: LogIndex
    commit_index: LogIndex
    begun_at_ms: int
    asked_at_ms: int
    way: Way = Way.UNDECIDED

    def goes_on(self, term: Term, progress: Progress, now_ms: int) -> bool:
        """Return True if this is still the same return.

        The choice is outdated if the term has changed, or if the follower has caught up, installed a copy or been away
        since.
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
        """The next step for a follower that the archive can bring up to date. No earlier step is under way."""
        member = self._member
        if not is_worth_a_flush(member, missed_bytes):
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
        """True while the copy for a follower that has no other way should wait for a flush."""
        if not is_worth_a_flush(self._member, unflushed_bytes):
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
