"""Makes the first election after a start wait for all nodes (docs/internals/consensus.md, "All nodes go back").

Raft lets any majority elect a leader, because a majority has every committed entry. That is not so if all nodes were
put back to copies from different moments: two old copies would outvote the newest one. No node can tell such a copy
from a power cut. So after every start, a candidate waits until all nodes have shown that they have no longer log.

The wait is limited, because a majority must be enough when a node is dead. It only delays a campaign, so it cannot
break a rule of Raft.
"""

from collections.abc import Iterable

from iotdb_cluster.cluster.raft.messages import Verdict, VoteRequest
from iotdb_cluster.cluster.raft.state import GroupState
from iotdb_cluster.types.identity import EntryId, NodeId

WAIT_TIMEOUTS = 3
"""The shortest wait, in maximum election timeouts. A running node asks for votes several times meanwhile."""

_NO_LONGER_LOG = (Verdict.AGREE, Verdict.META_LOG_STALE, Verdict.NOT_IN_GROUP)


class ColdStart:
    """Delays a member's campaign after a start until the other nodes have shown that they have no longer log.

    The delay has a time limit. The object lasts from the start until the member hears a leader, or becomes one.
    """

    def __init__(self, state: GroupState, nodes: Iterable[NodeId], wait_ms: int) -> None:
        """Begin the wait for the other nodes.

        `nodes` are all nodes of the cluster, because a node with a newer log may know other members of the group than
        this one does.
        """
        self._state = state
        voters = frozenset() if state.membership is None else state.membership.all_voters
        self.peers = voters.union(nodes) - {state.me}
        self._shortest_wait_ms = WAIT_TIMEOUTS * state.settings.election_timeout_max_ms
        self._wait_ms = max(wait_ms, self._shortest_wait_ms)
        self._unheard = self.peers
        """The peers that have not shown their log yet. It is replaced as a whole, because other threads read it."""
        self._ahead_since_ms: dict[NodeId, int] = {}
        self._newcomer_positions: dict[NodeId, EntryId] = {}
        """The last entries of candidates that have a longer log, and that this member does not know as peers."""
        self._majority_since_ms: int | None = None

    def note_answer(self, peer: NodeId, verdict: Verdict) -> None:
        if verdict is Verdict.LOG_MISMATCH:
            self._note_ahead(peer)
        elif verdict in _NO_LONGER_LOG:
            self._unheard -= {peer}

    def compare(self, request: VoteRequest) -> Verdict | None:
        """Compare a candidate's log with this member's. Return a refusal, or None if the usual rules of Raft decide.

        The comparison also applies to candidates that are not members according to this log. The nodes may have been
        restored from copies of different moments, between which the members have changed.
        """
        position = self._state.voting_position
        if request.last > position:
            self._note_ahead(request.candidate)
            if request.candidate not in self.peers:
                self._newcomer_positions[request.candidate] = request.last
        is_behind = request.last < position or self._is_behind_newcomer(request.last)
        return Verdict.LOG_MISMATCH if request.pre and is_behind else None

    def _is_behind_newcomer(self, last: EntryId) -> bool:
        """Return True if a log that ends at `last` is shorter than that of a node which has joined more recently.

        A candidate that was restored from an old copy does not know the nodes that joined later, and cannot ask them.
        So this member refuses the vote on behalf of such a newcomer. It does so only for the length of one wait,
        because the newcomer may have stopped since.
        """
        return any(
            last < position and self._state.now_ms < self._ahead_since_ms[newcomer] + self._wait_ms
            for newcomer, position in self._newcomer_positions.items()
        )

    def _note_ahead(self, peer: NodeId) -> None:
        self._ahead_since_ms.setdefault(peer, self._state.now_ms)
        self._unheard -= {peer}

    def allows_campaign(self) -> bool:
        """Return True if the member has waited long enough to campaign. Call it when a majority grants a pre-vote.

        The wait begins when a majority first agrees, so a node that has long been alone waits, too. If another node has
        shown a longer log, this member waits longer, so that the other node can finish its own wait and campaign
        first.
        """
        now_ms = self._state.now_ms
        if self._majority_since_ms is None:
            self._majority_since_ms = now_ms
        if self._ahead_since_ms:
            since_ms = max(self._majority_since_ms, *self._ahead_since_ms.values())
            return now_ms >= since_ms + self._wait_ms + 2 * self._shortest_wait_ms
        return not self._unheard or now_ms >= self._majority_since_ms + self._wait_ms

    @property
    def awaited(self) -> frozenset[NodeId]:
        """The silent nodes for which this member waits although it has a majority. Any thread may read it."""
        return frozenset() if self._majority_since_ms is None else self._unheard
