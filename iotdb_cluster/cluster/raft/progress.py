"""A leader's record of one peer: how far its log matches, and which entries it gets next."""

from enum import Enum, auto

from iotdb_cluster.cluster.raft.catch_up import CatchUp
from iotdb_cluster.cluster.raft.heartbeats import Heartbeats
from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.cluster.raft.messages import AppendRequest
from iotdb_cluster.cluster.raft.standing import Standing
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import EntryId, LogIndex


class Flow(Enum):
    """How the leader sends entries to a peer."""

    PROBING = auto()
    """The leader does not know where the logs meet. It sends one append at a time, and goes back after a mismatch."""
    STREAMING = auto()
    """The last append has matched. The leader sends new entries without waiting for the answers."""
    PAUSED = auto()
    """An append or a snapshot has failed.

    The leader probes again once a pause is over and the peer has answered a heartbeat.
    """
    SNAPSHOT = auto()
    """The peer needs entries that the log has dropped. It gets no appends until `SnapshotSent`."""


@value
class InflightAppend:
    """An unanswered append, and the peer's `match_index` when it was sent."""

    message: AppendRequest
    match_index: LogIndex


class Progress:
    """Follows the replication of the leader's log to one peer. A peer that leaves and comes back gets a new object.

    `flow` says what the peer gets next. Only the methods of this class change it:

    - A term begins with PROBING, and the first append that matches leads to STREAMING. A mismatch leads back.
    - A failed append or snapshot leads to PAUSED, so that a dead peer costs only heartbeats.
    - SNAPSHOT ends only with its own outcome, in PROBING or PAUSED. Late answers to appends do not end it.

    Three helper objects keep the rest: `heartbeats` times the heartbeats, `standing` says whether the peer's log can be
    trusted, and `catch_up` says whether a learner may become a voter.

    Invariants: `match_index < next_index`. `match_index` never decreases, unless the peer `has_regressed`.
    """

    __slots__ = (
        "_backoff",
        "_furthest_bytes",
        "_retry_at_ms",
        "advanced_at_ms",
        "append_sent_ms",
        "appends",
        "catch_up",
        "expects_match",
        "flow",
        "heartbeats",
        "installed_index",
        "last_contact_ms",
        "match_index",
        "next_index",
        "spare_until_ms",
        "standing",
    )

    def __init__(self, *, next_index: LogIndex, now_ms: int, voter_since: LogIndex | None) -> None:
        self.flow = Flow.PROBING
        self.match_index: LogIndex = 0
        """The index up to which the peer durably holds the leader's log. Only the response to an append proves that."""
        self.next_index = next_index
        """The first entry of the next append."""
        self.expects_match = False
        """False while `next_index` is a guess. The leader then sends a single entry, which costs little if it fails."""
        self.installed_index: LogIndex = 0
        """The last index of the snapshot that the peer has installed.

        It does not prove that the logs match. It only serves to ignore outdated heartbeat responses, which name an
        earlier last entry.
        """
        self.appends: list[InflightAppend] = []
        self.append_sent_ms = 0
        self.spare_until_ms: int | None = None
        """The time until which new entries are held back for this peer, so that one call carries many of them.

        It is set if the last entries were committed without this peer's acknowledgement.
        """
        self.last_contact_ms = now_ms
        """When the peer last answered as a follower of this leader."""
        self.advanced_at_ms = now_ms
        """When the peer last got further: it acknowledged new entries, or took bytes that it had not taken before."""
        self.heartbeats = Heartbeats()
        self.standing = Standing(voter_since)
        self.catch_up = CatchUp(now_ms)
        self._furthest_bytes = 0
        """The most bytes that any one call has sent to the peer since the peer last acknowledged something new."""
        self._retry_at_ms = now_ms
        """The earliest time at which the state PAUSED may end."""
        self._backoff = 1
        """The number of entries by which the next mismatch moves `next_index` back."""

    @property
    def has_regressed(self) -> bool:
        return self.standing.has_regressed

    @property
    def is_caught_up(self) -> bool:
        return self.catch_up.is_complete

    # ---- sending ----

    def may_append(self, inflight_max: int) -> bool:
        if self.spare_until_ms is not None or not self.standing.may_get_entries:
            return False
        if self.flow is Flow.STREAMING:
            return len(self.appends) < inflight_max
        return self.flow is Flow.PROBING and not self.appends

    def append_sent(self, message: AppendRequest, now_ms: int) -> None:
        self.appends.append(InflightAppend(message, self.match_index))
        self.append_sent_ms = now_ms
        if self.flow is Flow.STREAMING:
            self.next_index = message.entries[-1].index + 1

    def snapshot_requested(self) -> None:
        self.flow = Flow.SNAPSHOT

    def note_bytes_moved(self, moved_bytes: int, now_ms: int) -> None:
        """Record how many bytes a call with entries or a snapshot has sent so far.

        A repeated call counts as progress only once it gets further than the earlier attempts.
        """
        if moved_bytes > self._furthest_bytes:
            self._furthest_bytes = moved_bytes
            self.advanced_at_ms = now_ms

    # ---- outcomes of appends ----

    def take_append(self, message: AppendRequest) -> InflightAppend | None:
        """Remove and return the in-flight record of `message`, or return None if that append no longer counts.

        Calls are compared by identity: an answer from before the peer left and came back must not count for its new
        replica.
        """
        for position, call in enumerate(self.appends):
            if call.message is message:
                del self.appends[position]
                return call
        return None

    def note_match(self, index: LogIndex, now_ms: int) -> bool:
        """Record that the peer durably holds the leader's log up to `index`. Return True if that is new."""
        if self.flow is not Flow.SNAPSHOT:
            self.flow = Flow.STREAMING
        self.expects_match = True
        self._backoff = 1
        self.next_index = max(self.next_index, index + 1)
        if index <= self.match_index:
            return False
        self.match_index = index
        self._note_advance(now_ms)
        return True

    def note_mismatch(self, message: AppendRequest, log: RaftLog) -> None:
        """Move `next_index` back because the peer lacks `message.prev`.

        If some entries are known to match, the next append begins after them. Otherwise the step back doubles with each
        mismatch, until it reaches the snapshot point.
        """
        tried = message.prev.index
        was_streaming = self.flow is Flow.STREAMING
        if was_streaming:
            self.flow = Flow.PROBING
        if self.match_index > 0:
            # The appends arrived out of order. Matched entries stay matched.
            self.next_index = self.match_index + 1
            return
        self.expects_match = False
        if not was_streaming and tried >= self.next_index:
            return  # the answer to a heartbeat has already led further back
        if tried <= log.snapshot.index:
            self.next_index = max(1, tried)  # the peer lacks even the snapshot point, so it needs a snapshot
            return
        self.next_index = max(tried - self._backoff, log.snapshot.index) + 1
        self._backoff *= 2

    def note_append_failed(self, message: AppendRequest, retry_at_ms: int) -> None:
        """Record that an append got no response or was refused, so that its entries are sent again after a pause."""
        self.next_index = max(self.match_index, min(self.next_index - 1, message.prev.index)) + 1
        if self.flow is not Flow.SNAPSHOT:
            self._pause(retry_at_ms)

    # ---- outcomes of snapshots ----

    def note_snapshot(self, last: EntryId, log: RaftLog, sendable: LogIndex, now_ms: int) -> None:
        """Record that the peer has installed a snapshot up to `last`.

        The next append shows whether the peer's log matches the leader's from there on.
        """
        self.flow = Flow.PROBING
        self._backoff = 1
        if last.index > self.installed_index:
            self.installed_index = last.index
            self._note_advance(now_ms)
        self._continue_after(last, log, sendable)

    def note_snapshot_failed(self, retry_at_ms: int) -> None:
        self._pause(retry_at_ms)

    # ---- outcomes of heartbeats ----

    def note_hint(self, last: EntryId, log: RaftLog, sendable: LogIndex) -> None:
        """Use the peer's last entry, from a heartbeat's response, to guess `next_index` while nothing matches yet."""
        if self.match_index == 0 and self.flow is not Flow.STREAMING and last.index >= self.installed_index:
            self._continue_after(last, log, sendable)

    def end_pause_if_over(self, now_ms: int) -> None:
        """Resume probing if the pause is over. The peer has answered a heartbeat, so an append may reach it, too."""
        if self.flow is Flow.PAUSED and now_ms >= self._retry_at_ms:
            self.flow = Flow.PROBING

    def require_check(self) -> None:
        """Send the peer no entries until it has compared its log with the leader's, and request that at once."""
        self.standing.is_checked = False
        self.heartbeats.make_due()

    def note_regressed(self, acknowledged: LogIndex) -> None:
        """Record that the peer has lost acknowledged entries, so that it no longer counts for a quorum.

        The next heartbeats tell the peer of its loss, so that it stops.
        """
        self.require_check()
        self.standing.acknowledged_before = acknowledged
        self.standing.has_regressed = True
        self.match_index = 0
        self.heartbeats.acked_round = 0
        self.catch_up.is_complete = False

    # ---- inside ----

    def _continue_after(self, last: EntryId, log: RaftLog, sendable: LogIndex) -> None:
        """Make the next append begin after `last`, which is the peer's last entry.

        If the leader's log lacks that entry, the append begins after the last entry that both logs may share. The
        append may also begin earlier, so that it has an entry to send, but it never repeats entries that are known to
        match.
        """
        if log.contains(last):
            # Keep at least one entry to send: only the answer to an append proves a match.
            meet = min(last.index, max(sendable - 1, log.snapshot.index))
            self.next_index = max(self.match_index, meet) + 1
            self.expects_match = True
        elif last.index < log.snapshot.index:
            self.next_index = max(self.match_index, last.index) + 1
        else:
            meet = log.last_index_of_term_at_most(last.term, last.index)
            self.next_index = max(self.match_index, min(self.next_index - 1, meet)) + 1

    def _pause(self, retry_at_ms: int) -> None:
        self.flow = Flow.PAUSED
        self._retry_at_ms = retry_at_ms

    def _note_advance(self, now_ms: int) -> None:
        self.advanced_at_ms = now_ms
        self._furthest_bytes = 0

    def check(self, last_index: LogIndex) -> None:
        assert self.match_index < self.next_index, f"{self.match_index} < {self.next_index}"
        assert self.match_index <= last_index, f"{self.match_index} <= {last_index}"
        is_probing = self.flow is not Flow.STREAMING
        assert not (is_probing and len(self.appends) > 1 and self.expects_match and self.match_index == 0)
