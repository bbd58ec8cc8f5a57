"""The leader's side of a hand-over (Raft thesis, "Leadership transfer extension"). `transfer_target` is the other side.

The leader blocks proposals, commits what it has appended, and sends `TimeoutNow` once the target has the whole log.
The target accepts or declines before any term rises. So a hand-over that is declined costs no election.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from iotdb_cluster.cluster.raft.effects import Send
from iotdb_cluster.cluster.raft.messages import AppendRequest, Heartbeat, HeartbeatAnswer, TimeoutNow, Verdict
from iotdb_cluster.cluster.raft.progress import Progress
from iotdb_cluster.cluster.raft.state import GroupState
from iotdb_cluster.cluster.raft.transfer_target import meta_wait_ms
from iotdb_cluster.types.identity import LogIndex, NodeId

BACKOFF_DOUBLINGS_MAX = 3
"""How often the pause after a refused hand-over may double. It begins at one maximum election timeout."""

PREFERENCE_WAITS = 2
"""How long a leader that must step down prefers targets with a current meta log, in units of `meta_wait_ms`."""


@dataclass(slots=True)
class Handover:
    """A leadership transfer in progress, during which the leader accepts no proposals.

    `sent` is the `TimeoutNow` that was sent to `target`, as long as the target has not refused it.
    """

    target: NodeId | None
    deadline_ms: int
    may_decline: bool = True
    insists_at_ms: int | None = None
    """The time from which no target may decline. It is set only if the leader must step down.

    Such a leader tries one target after another.
    """
    sent: TimeoutNow | None = None
    unavailable: set[NodeId] = field(default_factory=set)
    """Targets that did not answer, or that cannot lead for another reason than their meta log."""


@dataclass(slots=True)
class Backoff:
    """A leader's record of a peer that has failed to take over in this term, and of when it may be asked again.

    `refusals` counts the failed hand-overs, and the questions whether the peer's meta log has caught up. The record is
    dropped once the peer answers such a question with yes.
    """

    refusals: int = 0
    until_ms: int = 0
    is_behind: bool = False
    """True if the peer has declined because its meta log lags, and has not said since that it has caught up."""
    question: TimeoutNow | None = None
    """The last `pre` request, which asks the peer whether its meta log has caught up."""


class LeadershipTransfer:
    """Hands leadership over, to one target at a time."""

    def __init__(self, state: GroupState, progress: Mapping[NodeId, Progress]) -> None:
        self._state = state
        self._progress = progress
        self._handover: Handover | None = None
        self._backoffs: dict[NodeId, Backoff] = {}
        self._leaves = False
        """True if the committed membership excludes this leader, which then steps down even if the hand-over fails."""
        self._stops = False
        self.is_over = False
        """True once a leader that is no longer a voter has handed over, or has failed to. It must then step down."""

    @property
    def is_under_way(self) -> bool:
        """True while the leader accepts no proposals, because it is handing over or stopping.

        A stopping leader accepts none even if it has found no target. Its followers are then down or stopping, too,
        so a new entry might never be committed. Only a leader that is its group's single voter accepts proposals until
        it stops.
        """
        return self._handover is not None or (self._stops and bool(self._other_voters()))

    @property
    def seeks_next_leader(self) -> bool:
        """True from the beginning of a hand-over until it has failed, or the target has deposed this leader."""
        return self._handover is not None

    def backs_off_from(self, peer: NodeId) -> bool:
        """True while `begin` ignores this peer, after a failed hand-over to it or a question about its meta log."""
        backoff = self._backoffs.get(peer)
        return backoff is not None and self._state.now_ms < backoff.until_ms

    # ---- beginning ----

    def begin(self, to: NodeId | None, *, may_decline: bool = True) -> None:
        """Hand over to `to`, or to the best follower.

        Nothing happens if there is no such voter, if a hand-over to it has failed lately, if another one is under way,
        or before the bootstrap. With `may_decline`, a target that has declined before is first only asked whether its
        meta log has caught up.
        """
        if self.is_under_way or not self._state.is_bootstrapped:
            return
        if to is None:
            to = self._best_of(peer for peer in self._live_voters() if not self.backs_off_from(peer))
        if to is None or to not in self._other_voters() or self.backs_off_from(to):
            return
        if may_decline and self._is_behind(to):
            self._ask_whether_level(to)
        else:
            self._handover = Handover(to, self._deadline_ms(), may_decline)

    def begin_to_leave(self) -> None:
        """Hand over to any follower, because the committed membership excludes this leader."""
        if not self._leaves:
            self._leaves = True
            self._insist()

    def begin_to_stop(self) -> None:
        """Hand over to any follower, because this node stops."""
        if not self._stops:
            self._stops = True
            if self._state.is_bootstrapped and self._other_voters():
                self._insist()

    def _insist(self) -> None:
        """Begin a leadership transfer that tries one follower after another, because this leader must step down.

        It replaces any transfer in progress. If that transfer's target was already told to campaign, it remains the
        target, so that no second follower campaigns at the same time.
        """
        handover = self._handover or Handover(target=None, deadline_ms=0)
        handover.deadline_ms = self._deadline_ms()
        handover.insists_at_ms = self._state.now_ms + PREFERENCE_WAITS * meta_wait_ms(self._state.settings)
        self._handover = handover

    def _ask_whether_level(self, peer: NodeId) -> None:
        """Ask a peer that has declined before whether its meta log has caught up.

        It will probably decline again, so proposals are not blocked meanwhile.
        """
        state = self._state
        question = TimeoutNow(state.term, state.me, state.context.meta_applied.index, pre=True)
        self._back_off_from(peer).question = question
        state.emit(Send(peer, question))

    # ---- steps ----

    def advance(self) -> None:
        """Tell the target to campaign once it has the whole log, and all of that log is committed. Called at the end of
        each step.
        """
        handover, state = self._handover, self._state
        if handover is None or handover.sent is not None:
            return
        if state.commit_index < state.log.last_index:
            # Callers wait for these entries. A deposed leader that stops or leaves may never learn their outcome.
            return
        may_decline = handover.may_decline
        if handover.insists_at_ms is not None:
            handover.target, may_decline = self._next_target(handover.unavailable, handover.insists_at_ms)
        if handover.target is None or handover.target not in self._other_voters():
            self._end()
        elif self._progress[handover.target].match_index == state.log.last_index:
            handover.sent = TimeoutNow(state.term, state.me, self._required_meta_index() if may_decline else None)
            state.emit(Send(handover.target, handover.sent))

    def _next_target(self, unavailable: set[NodeId], insists_at_ms: int) -> tuple[NodeId | None, bool]:
        """Return the next target to try for a leader that must step down, and whether that target may decline.

        It may decline before `insists_at_ms`, if there is another follower whose meta log may be current. After that it
        may not, because a leader whose meta log lags is better than no leader for an election timeout. Before
        `insists_at_ms`, the followers that are most willing to lead are chosen even if their logs must catch up
        first.
        """
        available = [peer for peer in self._live_voters() if peer not in unavailable]
        preferred = [peer for peer in available if not self._is_behind(peer)]
        if preferred and self._state.now_ms < insists_at_ms:
            return self._best_of(self._most_willing(preferred)), len(preferred) > 1
        return self._best_of(available), False

    def answered(self, message: TimeoutNow, answer: HeartbeatAnswer) -> None:
        if message.pre:
            self._question_answered(message, answer.verdict)
        elif answer.verdict is not Verdict.AGREE:
            self._target_failed(message, is_behind=answer.verdict is Verdict.META_LOG_STALE)
        elif self._leaves and self._handover is not None and self._handover.sent is message:
            self.is_over = True  # This leader is no member, so no vote request will depose it.

    def call_failed(self, message: AppendRequest | Heartbeat | TimeoutNow) -> None:
        """Handle a call that got no response. If it was the hand-over's request, its target counts as unavailable."""
        self._target_failed(message, is_behind=False)

    def _question_answered(self, question: TimeoutNow, verdict: Verdict) -> None:
        asked = next((peer for peer, backoff in self._backoffs.items() if backoff.question is question), None)
        if asked is not None and verdict is Verdict.AGREE:
            del self._backoffs[asked]
            self.begin(asked)

    def _target_failed(self, message: AppendRequest | Heartbeat | TimeoutNow, *, is_behind: bool) -> None:
        handover = self._handover
        if handover is None or handover.target is None or handover.sent is not message:
            return
        self._back_off_from(handover.target).is_behind |= is_behind
        if handover.insists_at_ms is None:
            self._end()
            return
        # A target must not decline a request without a meta index. If it does, asking it again would never end.
        if not is_behind or handover.sent.meta_applied is None:
            handover.unavailable.add(handover.target)
        handover.sent = None

    def tick(self) -> None:
        """End a hand-over that takes too long.

        If the target still lacks committed entries, its network link may be too poor to ever carry them. So `begin`
        ignores that target for a while.
        """
        handover = self._handover
        if handover is None or self._state.now_ms < handover.deadline_ms:
            return
        target, commit_index = handover.target, self._state.commit_index
        if target is not None and target in self._progress and self._progress[target].match_index < commit_index:
            self._back_off_from(target)
        self._end()

    def _end(self) -> None:
        """End the hand-over. The leader continues, unless the membership excludes it."""
        self.is_over = self._leaves
        self._handover = None

    def _back_off_from(self, peer: NodeId) -> Backoff:
        backoff = self._backoffs.setdefault(peer, Backoff())
        pause_ms = self._state.settings.election_timeout_max_ms << min(backoff.refusals, BACKOFF_DOUBLINGS_MAX)
        backoff.until_ms = self._state.now_ms + pause_ms
        backoff.refusals += 1
        return backoff

    # ---- targets ----

    def _deadline_ms(self) -> int:
        return self._state.now_ms + self._state.settings.transfer_timeout_ms

    def _required_meta_index(self) -> LogIndex | None:
        context = self._state.context
        return context.meta_applied.index if context.targets_may_decline else None

    def _is_behind(self, peer: NodeId) -> bool:
        backoff = self._backoffs.get(peer)
        return backoff is not None and backoff.is_behind

    def _other_voters(self) -> frozenset[NodeId]:
        membership = self._state.membership
        return membership.voters - {self._state.me} if membership is not None else frozenset()

    def _live_voters(self) -> list[NodeId]:
        heard_after = self._state.now_ms - self._state.settings.election_timeout_min_ms
        return [
            peer
            for peer in self._other_voters()
            if self._progress[peer].last_contact_ms > heard_after and not self._progress[peer].has_regressed
        ]

    def _most_willing(self, peers: list[NodeId]) -> list[NodeId]:
        least = min(map(self._state.reluctance_of, peers))
        return [peer for peer in peers if self._state.reluctance_of(peer) == least]

    def _best_of(self, peers: Iterable[NodeId]) -> NodeId | None:
        """Return the peer that is best suited to lead: the one that has the most of the leader's log.

        Among equals, prefer a peer whose meta log is not known to lag, then the least reluctant one, then the lowest
        identifier.
        """

        def merits(peer: NodeId) -> tuple[int, ...]:
            return self._progress[peer].match_index, not self._is_behind(peer), -self._state.reluctance_of(peer), -peer

        return max(peers, key=merits, default=None)
