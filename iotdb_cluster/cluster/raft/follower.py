"""The rules by which a follower appends and commits entries."""

from iotdb_cluster.cluster.raft.messages import AppendRequest, LogCheck, Verdict
from iotdb_cluster.cluster.raft.state import GroupState
from iotdb_cluster.errors import EntriesContradicted, EntriesForgotten, MalformedInput
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.history import CommittedHistory, contradict
from iotdb_cluster.types.identity import LogIndex
from iotdb_cluster.types.membership import Membership

_MEMBERSHIP = int(EntryKind.MEMBERSHIP)


class Follower:
    """Appends and commits entries as a follower of one term's leader. Each new term needs a new object."""

    def __init__(self, state: GroupState) -> None:
        self._state = state
        self.heard_commit: LogIndex = 0
        self.acknowledged: LogIndex = 0
        self._has_diverged = False

    def check_log(self, check: LogCheck) -> Verdict:
        """Compare this log with the leader's history, and return the verdict.

        Raises an `UnfitReplica` if the log confirms the leader's notice that it has diverged or lost entries.

        If the two logs only contradict each other, without such a notice, the verdict is `DIVERGED` and no node stops.
        The leader itself may be the node whose entries the majority has lost.
        """
        state, log = self._state, self._state.log
        if check.follower != state.me:
            return Verdict.NOT_IN_GROUP
        if self._has_diverged or contradict(log.history, check.history, state.kept_index):
            if check.has_diverged:
                raise EntriesContradicted(state.kept_index)
            return Verdict.DIVERGED
        # A replica that was dropped and made again has not forgotten anything: its mark remembers how far it was.
        if check.forgotten > max(log.last_index, state.voting_position.index):
            raise EntriesForgotten(
                f"this node has acknowledged the entries up to {check.forgotten}, but its log ends at {log.last_index}"
            )
        state.leader_history = check.history
        return Verdict.AGREE

    def append(self, request: AppendRequest) -> Verdict:
        """Append missing entries if this log contains `request.prev` (Raft paper, "Log replication").

        Existing entries are removed only if their terms differ. So a delayed request removes no newer entries.
        A request is also refused if it is malformed, or if log checks are on and `_refusal_of` finds a conflict.
        """
        if not _is_chain(request):
            return Verdict.LOG_MISMATCH
        state, log = self._state, self._state.log
        prev, entries = request.prev, request.entries
        if prev.index < log.snapshot.index:
            # Everything in the snapshot is committed, so the leader has it, too: the chain contains the snapshot point.
            entries = entries[log.snapshot.index - prev.index :]
        elif not log.contains(prev):
            return Verdict.LOG_MISMATCH
        if (refusal := self._refusal_of(entries)) is not None:
            return refusal
        new = self._new_entries(entries)
        if new:
            if new[0].index <= log.last_index:
                state.truncate_from(new[0].index)
            state.append(new)
        self.acknowledged = max(self.acknowledged, prev.index + len(request.entries))
        return Verdict.AGREE

    def forget_acknowledged(self) -> None:
        """Forget which entries were acknowledged, because a snapshot has replaced the log and they may be gone."""
        self.acknowledged = 0

    def _refusal_of(self, entries: tuple[Entry, ...]) -> Verdict | None:
        """Return a refusal if the entries would replace committed ones, or differ from those with the same ids."""
        state, log = self._state, self._state.log
        if not entries or entries[0].index > log.last_index:
            return None
        for own, entry in zip(log.entries(entries[0].index, entries[-1].index), entries, strict=False):
            if own == entry:
                continue
            if own.term == entry.term == state.term:
                return Verdict.WRITTEN_TWICE
            if own.term == entry.term or own.index <= state.kept_index:
                self._has_diverged = True
                return Verdict.DIVERGED
            break
        return None

    def _new_entries(self, entries: tuple[Entry, ...]) -> tuple[Entry, ...]:
        log = self._state.log
        last_index = log.last_index
        for position, entry in enumerate(entries):
            if entry.index > last_index or log.term_at(entry.index) != entry.term:
                return entries[position:] if position else entries
        return ()

    @property
    def matched(self) -> LogIndex:
        """The greatest index up to which this log is known to equal the leader's.

        This is the last index acknowledged in this term. If the last entry is of this term, the leader created it and
        has everything before it. So a restarted follower of an idle group can commit.
        """
        state = self._state
        own = state.log.last_index if state.log.last_id.term == state.term else 0
        return min(max(self.acknowledged, own), state.log.last_index)

    def commit(self) -> None:
        """Commit up to the smallest of the leader's commit index, the matched index and the durable index.

        Call it whenever one of them has grown.
        """
        if self.heard_commit <= self._state.commit_index:
            return  # This is the usual case, because a leader announces its commits only now and then.
        index = min(self.heard_commit, self.matched, self._state.durable_index)
        if index > self._state.commit_index:
            self._state.commit_to(index)

    def commit_as_reported(self, committed: CommittedHistory) -> None:
        """Commit the durable entries that another member has committed. This needs no leader.

        Nothing is committed unless that member's history proves that this log has the same entries.

        A member with damaged files does not vote, so its group may have no majority until it is repaired. But the
        repair needs the applied entries of this member, which has forgotten its commit index if it has restarted.
        """
        state = self._state
        index = min(committed.commit_index, state.durable_index)
        if index > state.commit_index and committed.proves(state.log.history, index):
            state.commit_to(index)


def _is_chain(request: AppendRequest) -> bool:
    """Tell whether the entries of an append request are well-formed.

    Their indexes must be consecutive, their terms must neither fall nor exceed `request.term`, and membership entries
    must be decodable.
    """
    index, term = request.prev.index, request.prev.term
    for entry in request.entries:
        index += 1
        if entry.index != index or entry.term < term:
            return False
        term = entry.term
        if entry.kind == _MEMBERSHIP and not _is_membership(entry.body):
            return False
    return term <= request.term


def _is_membership(body: bytes) -> bool:
    try:
        Membership.decode(body)
    except MalformedInput:
        return False
    return True
