"""The state of a group member that other modules may read between steps."""

from collections.abc import Mapping

from iotdb_cluster.cluster.raft.cold_start import ColdStart
from iotdb_cluster.cluster.raft.effects import Role
from iotdb_cluster.cluster.raft.election import LeaderWatch
from iotdb_cluster.cluster.raft.events import Answered, CallFailed
from iotdb_cluster.cluster.raft.follower import Follower
from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.cluster.raft.messages import AppendRequest, Verdict
from iotdb_cluster.cluster.raft.progress import Progress
from iotdb_cluster.cluster.raft.replication import Leadership
from iotdb_cluster.cluster.raft.settings import RaftSettings
from iotdb_cluster.cluster.raft.state import GroupState
from iotdb_cluster.cluster.raft.transfer_target import Offer
from iotdb_cluster.types.history import CommittedHistory, history_up_to
from iotdb_cluster.types.identity import EntryId, HardState, LeftMark, LogIndex, NodeId, Term
from iotdb_cluster.types.membership import Membership


class RaftView:
    _state: GroupState
    _watch: LeaderWatch
    _follower: Follower
    _leadership: Leadership | None
    _failed_terms: int
    _offer: Offer | None
    _cold_start: ColdStart | None
    _election_deadline_ms: int

    @property
    def me(self) -> NodeId:
        return self._state.me

    @property
    def settings(self) -> RaftSettings:
        return self._state.settings

    @property
    def role(self) -> Role:
        return self._state.role

    @property
    def is_leader(self) -> bool:
        return self._leadership is not None

    @property
    def leader(self) -> NodeId | None:
        """The leader of the current term, if this member knows it."""
        return self._state.leader

    @property
    def term(self) -> Term:
        return self._state.hard_state.term

    @property
    def hard_state(self) -> HardState:
        return self._state.hard_state

    @property
    def log(self) -> RaftLog:
        return self._state.log

    @property
    def left_mark(self) -> LeftMark:
        """The term, vote and last entry to remember when this replica is dropped.

        A later replica of the group on this node must not vote as if it had less. The result is never behind what was
        remembered of an earlier replica.
        """
        return LeftMark(self._state.hard_state, self._state.voting_position)

    @property
    def last_id(self) -> EntryId:
        return self._state.log.last_id

    @property
    def commit_index(self) -> LogIndex:
        """The index of the last committed entry. It is applied, too, once the last step's effects are carried out."""
        return self._state.commit_index

    @property
    def known_commit_index(self) -> LogIndex:
        """The highest commit index that this member knows of, its own or the leader's."""
        return max(self.commit_index, self._follower.heard_commit)

    @property
    def leader_commit_index(self) -> LogIndex:
        """The commit index that the leader of this term has named last; 0 if it has named none."""
        return self.commit_index if self.is_leader else self._follower.heard_commit

    @property
    def committed_history(self) -> CommittedHistory:
        """Where each term begins among the entries that this member knows to be committed, and the last such index.

        It includes the entries that were committed before the node started.
        """
        index = self._state.kept_index
        return CommittedHistory(history_up_to(self.log.history, index), index)

    def check_snapshot(self, last: EntryId) -> None:
        """Raise `EntriesContradicted` if a snapshot up to `last` must not replace the state machine."""
        self._state.check_snapshot(last)

    @property
    def durable_index(self) -> LogIndex:
        return self._state.durable_index

    @property
    def membership(self) -> Membership | None:
        """The newest membership of the log, committed or not; else the seed nodes, if any."""
        return self._state.membership

    @property
    def committed_membership(self) -> Membership | None:
        return self._state.committed_membership

    @property
    def is_bootstrapped(self) -> bool:
        """False until the bootstrap membership is known to be committed."""
        return self._state.is_bootstrapped

    @property
    def has_heard_leader(self) -> bool:
        """True once this member has heard from a leader, or has led, since its start.

        Until then it may be far behind, so it makes all reads linearizable.
        """
        return self._watch.has_heard_leader

    @property
    def awaited_nodes(self) -> frozenset[NodeId]:
        """The unresponsive nodes for which the first election after a start waits. Any thread may ask."""
        cold_start = self._cold_start
        return frozenset() if cold_start is None else cold_start.awaited

    @property
    def has_committed_own_term(self) -> bool:
        """True for a leader that has committed an entry of its own term, and so may serve reads and change members."""
        return self._leadership is not None and self._leadership.has_committed_own_term

    @property
    def leads_alone(self) -> bool:
        """True for a leader whose group has no other member, once that membership and an entry of its term are
        committed.

        No other leader can exist before its next step.
        """
        leadership, state = self._leadership, self._state
        if leadership is None or leadership.progress:
            return False
        return leadership.has_committed_own_term and state.log.membership_index <= state.commit_index

    @property
    def failed_terms(self) -> int:
        """How often this member has stepped down or was deposed, other than by a hand-over."""
        return self._failed_terms

    @property
    def is_handing_over(self) -> bool:
        """True for a leader that accepts no proposals, because it hands over or stops."""
        return self._leadership is not None and self._leadership.transfer.is_under_way

    @property
    def seeks_next_leader(self) -> bool:
        """True for a leader whose hand-over has begun, and has not failed."""
        return self._leadership is not None and self._leadership.transfer.seeks_next_leader

    def backs_off_from(self, peer: NodeId) -> bool:
        """Return True if this leader would ignore a request to hand over to `peer`, because an attempt failed recently.

        A leader that must step down may still choose that peer.
        """
        return self._leadership is not None and self._leadership.transfer.backs_off_from(peer)

    @property
    def advanced_at_ms(self) -> int | None:
        """When this leader last got closer to committing its waiting entries, or None if it does not lead.

        Any thread may read it.
        """
        leadership = self._leadership
        return None if leadership is None else leadership.advanced_at_ms

    @property
    def is_busy_appending(self) -> bool:
        """True for a leader that has an append to a voter in flight, and can send no voter another one now."""
        return self._leadership is not None and self._leadership.is_busy_appending

    def awaits(self, event: Answered | CallFailed) -> bool:
        """Tell whether the outcome of a call must be processed at once, in an iteration of the event loop of its own.

        The only exception is a follower's acknowledgement of the newest entry when that is already committed, and no
        hand-over is under way. It can wait for the next event. Any thread may call this method.
        """
        message, last = event.message, self.last_id.index
        return not (
            isinstance(event, Answered)
            and isinstance(message, AppendRequest)
            and event.answer.verdict is Verdict.AGREE
            and message.entries[-1].index == last == self.commit_index
            and not self.is_handing_over
        )

    @property
    def progress(self) -> Mapping[NodeId, Progress]:
        """A leader's replication progress for each peer. It is empty for other roles."""
        return self._leadership.progress if self._leadership is not None else {}

    @property
    def next_deadline_ms(self) -> int:
        """The latest time at which this member must get its next `Tick` event."""
        if self._leadership is not None:
            return self._leadership.next_beat_ms
        if self._offer is not None:
            return min(self._offer.deadline_ms, self._election_deadline_ms)
        return self._election_deadline_ms
