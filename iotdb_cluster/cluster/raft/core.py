"""One member of one Raft group: `step(event)` returns effects and performs none."""

from collections.abc import Iterable, Mapping
from typing import assert_never

from iotdb_cluster.cluster.raft.cold_start import ColdStart
from iotdb_cluster.cluster.raft.effects import Effect, Refusal, Refused, Reply, Role, RoleChanged, Send
from iotdb_cluster.cluster.raft.election import Ballot, LeaderWatch, judge, refusal_before_term
from iotdb_cluster.cluster.raft.events import (
    Answered,
    BytesMoved,
    CallFailed,
    ChangeMembership,
    CommitReported,
    Compact,
    ContextChanged,
    Event,
    Persisted,
    PrepareStop,
    Propose,
    ReadIndex,
    Received,
    SnapshotInstalled,
    SnapshotSent,
    Tick,
    Token,
    TransferLeadership,
)
from iotdb_cluster.cluster.raft.follower import Follower
from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.cluster.raft.messages import (
    Answer,
    AppendAnswer,
    AppendRequest,
    Heartbeat,
    HeartbeatAnswer,
    Message,
    TimeoutNow,
    Verdict,
    VoteAnswer,
    VoteRequest,
)
from iotdb_cluster.cluster.raft.replication import Leadership
from iotdb_cluster.cluster.raft.settings import RaftSettings
from iotdb_cluster.cluster.raft.state import Draw, GroupState
from iotdb_cluster.cluster.raft.transfer_target import Offer
from iotdb_cluster.cluster.raft.view import RaftView
from iotdb_cluster.types.identity import EntryId, HardState, LeftMark, LogIndex, NodeId, Term
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.status.links import Reluctance


class Raft(RaftView):
    """The Raft state machine of one group member, which turns events into effects. No other class changes term or role.

    Invariants: `_leadership` is set exactly while the role is LEADER, and `_ballot` only in other roles. `_follower`
    belongs to the current term.
    """

    def __init__(
        self,
        *,
        me: NodeId,
        settings: RaftSettings,
        log: RaftLog,
        hard_state: HardState,
        draw: Draw,
        initial_members: frozenset[NodeId] = frozenset(),
        bootstrapped: bool = True,
        mark: LeftMark | None = None,
        now_ms: int = 0,
        stored_commit_index: LogIndex = 0,
    ) -> None:
        """Create a follower from its stored state.

        Entries up to `stored_commit_index` are never dropped. They are applied once a leader commits them again.
        """
        self._state = GroupState(
            me=me,
            settings=settings,
            log=log,
            hard_state=hard_state,
            draw=draw,
            initial_members=initial_members,
            bootstrapped=bootstrapped,
            mark=mark,
            now_ms=now_ms,
            stored_commit_index=stored_commit_index,
        )
        self._watch = LeaderWatch(now_ms)
        self._follower = Follower(self._state)
        self._leadership: Leadership | None = None
        self._failed_terms = 0
        self._ballot: Ballot | None = None
        self._offer: Offer | None = None
        self._cold_start: ColdStart | None = None
        self._is_stopping = False
        self._announced: tuple[Role, Term, NodeId | None] = (Role.FOLLOWER, self.term, None)
        self._election_deadline_ms = 0
        self._has_let_others_go_first = False
        self._reset_election_timer()

    def begin_cold_start(self, nodes: Iterable[NodeId], wait_ms: int) -> None:
        """Make this member's campaigns wait for `nodes` until it hears a leader, after a start from the disk."""
        self._cold_start = ColdStart(self._state, nodes, wait_ms)

    def skip_timeout_if_alone(self) -> None:
        """Make this member campaign at its next tick if it is the only voter. It begins with a pre-vote as usual."""
        membership = self._state.membership
        if membership is not None and membership.all_voters == {self._state.me}:
            self._election_deadline_ms = self._state.now_ms

    def set_needs_every_node(self, is_needed: bool) -> None:
        """Set whether other groups need every node for their majority.

        While they do, a voter that has lost entries gets them again instead of being told to stop.
        """
        self._state.needs_every_node = is_needed

    def set_incomplete(self, is_incomplete: bool) -> None:
        """Set whether this follower's state machine has only a part of a snapshot. It does not campaign meanwhile."""
        self._state.is_incomplete = is_incomplete
        if is_incomplete:
            assert self._state.role is Role.FOLLOWER
            self._ballot = None

    def set_reluctant(self, nodes: Mapping[NodeId, Reluctance]) -> None:
        """Set the nodes that should lead only if no other node can, each with its degree of reluctance.

        They campaign later than less reluctant voters, and a leader that must step down prefers other targets at
        first. If that leader's hand-over takes long, reluctance decides only between equally up-to-date followers.
        """
        self._state.reluctant = nodes

    def step(self, event: Event, now_ms: int) -> list[Effect]:
        """Process one event and return its effects, in order."""
        return self.step_all((event,), now_ms)

    def step_all(self, events: Iterable[Event], now_ms: int) -> list[Effect]:
        """Process a batch of events and return their effects together.

        Pass `Persisted` alone, right after the sync.
        """
        has_news = now_ms != self._state.now_ms
        self._state.now_ms = now_ms
        for event in events:
            has_news = has_news or type(event) is not Persisted
            self._handle(event)
            if self._offer is not None:
                self._consider(self._offer)
            if self._leadership is not None and self._leadership.is_over:
                self._become_follower(None)
            self._announce()
        # A leader's sync follows its append at once. Unless it commits something, all that is due was just sent.
        if self._leadership is not None and (has_news or self._state.has_effects):
            self._leadership.send_what_is_due()
            if self._leadership.is_over:
                self._become_follower(None)
                self._announce()
        return self._state.take_effects()

    def _handle(self, event: Event) -> None:
        leadership = self._leadership
        match event:
            case Answered(peer, message, answer):
                self._answered(peer, message, answer)
            case Received(message, token):
                self._received(message, token)
            case Persisted(last):
                self._persisted(last)
            case Propose(token) | ChangeMembership(token) | ReadIndex(token) if leadership is None:
                self._state.emit(Refused(token, Refusal.NOT_LEADER, self.leader))
            case Propose():
                self._lead().propose(event)
            case ReadIndex(token):
                self._lead().read_index(token)
            case Tick():
                self._tick()
            case CallFailed(peer, message):
                if leadership is not None and message.term == self.term and not isinstance(message, VoteRequest):
                    leadership.call_failed(peer, message)
            case BytesMoved(peer, term, moved_bytes):
                if leadership is not None and term == self.term:
                    leadership.bytes_moved(peer, moved_bytes)
            case ChangeMembership():
                self._lead().change_membership(event)
            case TransferLeadership(to, may_decline):
                if leadership is not None:
                    leadership.transfer.begin(to, may_decline=may_decline)
            case PrepareStop():
                self._is_stopping = True
                if leadership is not None:
                    leadership.transfer.begin_to_stop()
            case SnapshotSent():
                if leadership is not None:
                    leadership.snapshot_sent(event)
            case SnapshotInstalled(last, membership):
                self._snapshot_installed(last, membership)
            case CommitReported(committed):
                # A leader commits the entries of its own term only by counting, because other steps follow from that.
                if leadership is None or committed.commit_index < leadership.first_own_index:
                    self._follower.commit_as_reported(committed)
            case Compact(upto):
                self._state.compact(upto)
            case ContextChanged():
                self._state.context = event
                self._state.knows_meta = True
            case _:
                assert_never(event)

    def _lead(self) -> Leadership:
        assert self._leadership is not None
        return self._leadership

    def _received(self, message: Message, token: Token) -> None:
        """Handle another member's request. A request with an outdated term is refused here.

        A newer term is adopted first, except that of a vote request, about which `_vote_asked` decides.
        """
        if message.term < self.term:
            self._reply(token, _refusal(message, Verdict.STALE_TERM, self.term))
        elif isinstance(message, VoteRequest):
            self._vote_asked(message, token)
        else:
            if message.term > self.term:
                self._adopt_term(message.term)
            match message:
                case AppendRequest():
                    self._append_received(message, token)
                case Heartbeat():
                    self._heartbeat_received(message, token)
                case TimeoutNow():
                    self._timeout_now_received(message, token)
                case _:
                    assert_never(message)

    def _answered(self, peer: NodeId, message: Message, answer: Answer) -> None:
        """Handle a peer's response to `message`.

        A member's refusal with a newer term makes this member adopt that term. Apart from that, the response counts
        only in the term in which the request was sent.
        """
        if answer.verdict is Verdict.STALE_TERM and answer.term > self.term:
            membership = self._state.membership
            if membership is not None and peer in membership.members:
                self._adopt_term(answer.term)
                return
        leadership = self._leadership
        match message, answer:
            case VoteRequest(), VoteAnswer(verdict):
                self._vote_answered(peer, message, verdict)
            case _ if leadership is None or message.term != self.term:
                pass
            case AppendRequest(), AppendAnswer():
                leadership.append_answered(peer, message, answer)
            case Heartbeat(), HeartbeatAnswer():
                leadership.heartbeat_answered(peer, message, answer)
            case TimeoutNow(), HeartbeatAnswer():
                leadership.timeout_now_answered(message, answer)
            case _:
                raise TypeError(f"{answer!r} is not an answer to {message!r}")

    def _adopt_term(self, term: Term) -> None:
        """Adopt another member's higher term, and become a follower. No other method adopts a term."""
        self._state.save_hard_state(HardState(term))
        self._become_follower(None)
        self._follower = Follower(self._state)

    def _become_follower(self, leader: NodeId | None) -> None:
        state = self._state
        if self._leadership is not None:
            self._failed_terms += not self._leadership.transfer.is_under_way
            self._leadership.end()
            self._leadership = None
            self._watch.heard(state.now_ms)
            self._reset_election_timer()
        self._ballot = None
        state.role = Role.FOLLOWER
        state.leader = leader
        if leader is None:
            self._watch.lost(state.now_ms, state.settings.election_timeout_min_ms)

    def _announce(self) -> None:
        state = self._state
        now = (state.role, state.hard_state.term, state.leader)
        if now != self._announced:
            self._announced = now
            state.emit(RoleChanged(*now))

    def _reply(self, token: Token, answer: Answer, *, durable: bool = False) -> None:
        self._state.emit(Reply(token, answer, durable))

    # ---- elections ----

    def _reset_election_timer(self) -> None:
        state = self._state
        low, high = state.settings.election_timeout_min_ms, state.settings.election_timeout_max_ms
        self._election_deadline_ms = state.now_ms + state.draw(low, high)
        self._has_let_others_go_first = False

    def _tick(self) -> None:
        if self._leadership is not None:
            self._leadership.tick()
        elif self._state.now_ms >= self._election_deadline_ms:
            self._become_follower(None)
            if self._should_let_others_go_first():
                self._has_let_others_go_first = True
                self._election_deadline_ms = self._state.now_ms + self._state.settings.election_timeout_max_ms
                return
            self._reset_election_timer()
            if self._state.may_campaign and not self._is_stopping:
                self._ask_for_votes(pre=True)

    def _should_let_others_go_first(self) -> bool:
        """Return True if this member should wait one more timeout before it campaigns, for a less reluctant voter.

        It waits only once per campaign, because it may be the only member that can win.
        """
        state = self._state
        if state.me not in state.reluctant or self._has_let_others_go_first or state.membership is None:
            return False
        return any(state.reluctance_of(voter) < state.reluctance_of(state.me) for voter in state.membership.all_voters)

    def _ask_for_votes(self, *, pre: bool, handover: bool = False) -> None:
        """Send vote requests to all voters.

        A real campaign (not `pre`) first begins a new term and votes for itself.
        """
        state = self._state
        if not pre:
            state.save_hard_state(HardState(state.term + 1, state.me))
            self._follower = Follower(state)
            state.role, state.leader = Role.CANDIDATE, None
            self._watch.lost(state.now_ms, state.settings.election_timeout_min_ms)
            self._reset_election_timer()
        request = VoteRequest(
            term=state.term + 1 if pre else state.term,
            candidate=state.me,
            last=state.log.last_id,
            meta_last=state.context.meta_last if state.knows_meta else None,
            pre=pre,
            handover=handover,
        )
        self._ballot = Ballot(request)
        membership = state.membership
        voters = membership.all_voters if membership is not None else frozenset()
        if pre and self._cold_start is not None:
            voters |= self._cold_start.peers
        for voter in sorted(voters - {state.me}):
            # Our own vote must be durable before anybody counts it.
            state.emit(Send(voter, request, durable=not pre))
        if pre:
            self._count_vote(state.me, Verdict.AGREE)

    def _vote_answered(self, peer: NodeId, message: VoteRequest, verdict: Verdict) -> None:
        if self._ballot is not None and message == self._ballot.request:
            if self._cold_start is not None:
                self._cold_start.note_answer(peer, verdict)
            # The request was sent after our own vote was durable.
            self._ballot.note(self._state.me, Verdict.AGREE)
            self._count_vote(peer, verdict)

    def _count_vote(self, voter: NodeId, verdict: Verdict) -> None:
        ballot = self._ballot
        if ballot is None:
            return
        ballot.note(voter, verdict)
        if self._state.has_quorum(ballot.granted):
            if not ballot.request.pre:
                self._become_leader()
            elif self._cold_start is None or self._cold_start.allows_campaign():
                self._ask_for_votes(pre=False)

    def _become_leader(self) -> None:
        state = self._state
        self._ballot = self._cold_start = None
        state.role, state.leader = Role.LEADER, state.me
        self._watch.heard(state.now_ms)
        self._leadership = Leadership(state)
        self._leadership.commit()  # a single seed node gets no answer that would commit its first entry
        if self._is_stopping:
            self._leadership.transfer.begin_to_stop()  # its campaign had begun before the stop

    def _vote_asked(self, request: VoteRequest, token: Token) -> None:
        """Grant or refuse a vote request, and reply.

        A request that `refusal_before_term` refuses, for example because a leader is alive, does not change this
        member's term.
        """
        state = self._state
        if self._leadership is not None and self._leadership.has_contact(state.settings.election_timeout_min_ms):
            self._watch.heard(state.now_ms)
        verdict = None if self._cold_start is None else self._cold_start.compare(request)
        if verdict is None:
            verdict = refusal_before_term(state, self._watch, request)
        if verdict is None:
            if not request.pre and request.term > state.term:
                self._adopt_term(request.term)
            verdict = judge(state, self._watch, request)
        answer = VoteAnswer(verdict, state.term)
        if verdict is not Verdict.AGREE or request.pre:
            self._reply(token, answer)
            return
        if state.hard_state.vote is None:
            state.save_hard_state(HardState(state.term, request.candidate))
        self._ballot = None  # our own pre-vote would only disturb the candidate
        self._reset_election_timer()
        self._reply(token, answer, durable=True)

    # ---- taking over ----

    def _timeout_now_received(self, message: TimeoutNow, token: Token) -> None:
        """Record the leader's request that this voter take over, and decline any earlier request that still waits.

        The leader no longer waits for the response to the earlier request.
        """
        if self._offer is not None:
            self._reply(self._offer.token, HeartbeatAnswer(Verdict.META_LOG_STALE, self.term, self.last_id))
        self._offer = Offer(self._state, message, token)

    def _consider(self, offer: Offer) -> None:
        """Accept or decline the leader's offer to take over, unless the decision must wait.

        If this member accepts, it campaigns at once, and marks its vote requests so that the voters grant them although
        the leader is alive. An offer that is only a question (`pre`) gets its response, but starts no campaign.
        """
        verdict = offer.verdict(is_stopping=self._is_stopping)
        if verdict is None:
            return
        self._offer = None
        answer = HeartbeatAnswer(verdict, self.term, self.last_id)
        if verdict is Verdict.AGREE and not offer.message.pre:
            self._ask_for_votes(pre=False, handover=True)
        self._reply(offer.token, answer)

    # ---- following ----

    def _follow(self, leader: NodeId | None) -> bool:
        """Accept the sender of a message as leader. Return False if another member is known to lead this term."""
        state = self._state
        if self._leadership is not None or (leader is not None and state.leader not in (None, leader)):
            return False
        if state.role is not Role.FOLLOWER or self._ballot is not None:
            self._become_follower(None)
        state.leader = leader if leader is not None else state.leader
        self._cold_start = None
        self._watch.heard(state.now_ms)
        self._reset_election_timer()
        return True

    def _append_received(self, request: AppendRequest, token: Token) -> None:
        """Handle a request to append entries. It names no leader, but only the leader of its term sends one."""
        if not self._follow(None):
            self._reply(token, AppendAnswer(Verdict.NOT_IN_GROUP, self.term))
            return
        verdict = self._follower.append(request)
        self._follower.commit()
        self._reply(token, AppendAnswer(verdict, self.term), durable=verdict is Verdict.AGREE)

    def _heartbeat_received(self, message: Heartbeat, token: Token) -> None:
        # A member does not follow a leader that contradicts it, so that the majority soon elects another one.
        verdict = Verdict.AGREE if message.check is None else self._follower.check_log(message.check)
        if verdict is not Verdict.AGREE:
            self._reply(token, HeartbeatAnswer(verdict, self.term))
            return
        if not self._follow(message.leader):
            self._reply(token, HeartbeatAnswer(Verdict.NOT_IN_GROUP, self.term))
            return
        self._follower.heard_commit = max(self._follower.heard_commit, message.commit_index)
        self._follower.commit()
        self._reply(token, HeartbeatAnswer(Verdict.AGREE, self.term, self._state.log.last_id))

    # ---- durability and snapshots ----

    def _persisted(self, last: EntryId) -> None:
        """Handle the news that the saved state is durable: commit, or count a candidate's vote for itself."""
        state = self._state
        state.note_durable(last)
        if self._leadership is not None:
            self._leadership.commit()
        elif self._ballot is not None and not self._ballot.request.pre:
            self._count_vote(state.me, Verdict.AGREE)
        else:
            self._follower.commit()

    def _snapshot_installed(self, last: EntryId, membership: Membership) -> None:
        """Continue the log after an installed snapshot, unless the snapshot ends at or before the commit index."""
        state = self._state
        if last.index <= state.commit_index:
            return
        if last.term > state.term:
            self._adopt_term(last.term)  # the group had a leader in that term
        elif self._leadership is not None:
            self._become_follower(None)  # others committed entries that this leader lacks: it was deposed
        if state.install(last, membership):
            self._follower.forget_acknowledged()
        self._follower.commit()

    def check(self, *, whole_log: bool = False) -> None:
        """Assert the invariants of this member. Tests call it after every step; `whole_log` also checks each entry."""
        state = self._state
        state.check()
        if whole_log:
            state.log.check()
        assert (self._leadership is not None) == (state.role is Role.LEADER)
        assert self._leadership is None or self._ballot is None
        assert state.role is not Role.LEADER or state.leader == state.me
        assert state.role is not Role.CANDIDATE or state.hard_state.vote == state.me
        if self._leadership is not None:
            self._leadership.check()


def _refusal(message: Message, verdict: Verdict, term: Term) -> Answer:
    """Return a refusal with this verdict, as the type of response that belongs to `message`."""
    match message:
        case VoteRequest():
            return VoteAnswer(verdict, term)
        case AppendRequest():
            return AppendAnswer(verdict, term)
        case Heartbeat() | TimeoutNow():
            return HeartbeatAnswer(verdict, term)
        case _:
            assert_never(message)
