"""The rules for granting a vote, and the votes that a candidate has collected."""

from iotdb_cluster.cluster.raft.effects import Role
from iotdb_cluster.cluster.raft.messages import Verdict, VoteRequest
from iotdb_cluster.cluster.raft.state import GroupState
from iotdb_cluster.types.identity import NodeId


class Ballot:
    """One campaign or pre-vote of this member. Votes are a set: a repeated answer adds nothing."""

    def __init__(self, request: VoteRequest) -> None:
        self.request = request
        self.granted: set[NodeId] = set()
        self.refused: dict[NodeId, Verdict] = {}

    def note(self, peer: NodeId, verdict: Verdict) -> None:
        if verdict is Verdict.AGREE:
            self.granted.add(peer)
        else:
            self.refused[peer] = verdict


class LeaderWatch:
    """Tracks when this member last heard from a live leader, and since when it has had none.

    `leaderless_since_ms` is valid while `heard_at_ms` is None.
    """

    def __init__(self, now_ms: int) -> None:
        self.heard_at_ms: int | None = None
        self.leaderless_since_ms = now_ms
        self.has_heard_leader = False

    def heard(self, now_ms: int) -> None:
        """Record that a leader of the current term has called, or that this member has led until now."""
        self.heard_at_ms = now_ms
        self.has_heard_leader = True

    def lost(self, now_ms: int, grace_ms: int) -> None:
        """Record that the last leader no longer counts as alive. It was lost now, or after `grace_ms` of silence."""
        if self.heard_at_ms is not None:
            self.leaderless_since_ms = min(now_ms, self.heard_at_ms + grace_ms)
            self.heard_at_ms = None

    def is_live(self, now_ms: int, grace_ms: int) -> bool:
        return self.heard_at_ms is not None and now_ms - self.heard_at_ms < grace_ms

    def lost_within(self, now_ms: int, grace_ms: int, window_ms: int) -> bool:
        """Return True if the leader was lost less than `window_ms` ago. Silence counts as a loss after `grace_ms`.

        This member's start counts as a loss, too.
        """
        since = self.leaderless_since_ms if self.heard_at_ms is None else self.heard_at_ms + grace_ms
        return since <= now_ms < since + window_ms


def refusal_before_term(state: GroupState, watch: LeaderWatch, request: VoteRequest) -> Verdict | None:
    """Return the refusal that a vote request gets before its term may be adopted, or None if `judge` decides.

    That applies while a leader is alive, except in a leadership transfer. It also applies to removed nodes, and to
    other candidates outside the group unless their log is newer than this member's. Without this rule, a removed or
    isolated node could depose a healthy leader with its high term.
    """
    if not request.handover and watch.is_live(state.now_ms, state.settings.election_timeout_min_ms):
        return Verdict.LEADER_STILL_ONLINE
    if request.candidate in state.context.tombstones:
        return Verdict.NOT_IN_GROUP
    if not _is_known(state, request.candidate) and request.last <= state.voting_position:
        return Verdict.NOT_IN_GROUP
    return None


def _is_known(state: GroupState, candidate: NodeId) -> bool:
    """Return True if the candidate is in the newest or the committed membership, or if there is none yet."""
    membership, committed = state.membership, state.committed_membership
    if membership is None or candidate in membership.members:
        return True
    return committed is not None and candidate in committed.members


def judge(state: GroupState, watch: LeaderWatch, request: VoteRequest) -> Verdict:
    """Grant the vote if this member has not voted for another node and the candidate's log is up to date.

    This is the "Election restriction" of the Raft paper. A learner answers like a voter, because only the candidate
    counts the votes. A candidate whose node is behind in the meta log is no danger to safety, so it is refused only for
    a short time after the leader was lost. It is never refused for that reason in a leadership transfer: the
    candidate's term has already deposed the leader, so the group would have no leader.
    """
    # A pre-vote asks about a later term, in which nobody has voted yet.
    vote = state.hard_state.vote if request.term == state.term else None
    if vote not in (None, request.candidate) or (state.role is Role.LEADER and request.term == state.term):
        return Verdict.STALE_TERM
    if request.last < state.voting_position:
        return Verdict.LOG_MISMATCH
    if not request.handover and request.meta_last is not None and request.meta_last < state.context.meta_applied:
        settings = state.settings
        if watch.lost_within(state.now_ms, settings.election_timeout_min_ms, settings.election_timeout_max_ms):
            return Verdict.META_LOG_STALE
    return Verdict.AGREE
