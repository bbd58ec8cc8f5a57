"""A leader's record of one peer: how far its log matches, which calls are in flight, what is due."""

from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.cluster.raft.messages import AppendRequest, Heartbeat
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import EntryId, LogIndex

APPEND_SHARE_MIN = 1 / 256
APPEND_SHARE_GROWTH = 1.125
"""About six appends succeed before their size is back at the one that has failed."""


@value
class InflightCall:
    """An unanswered append or heartbeat, and the peer's `match_index` when it was sent."""

    message: AppendRequest | Heartbeat
    match_index: LogIndex


@value
class PeerRecord:
    """What a leader remembers of a peer for its later terms. `acknowledged` counts only committed entries."""

    acknowledged: LogIndex
    has_regressed: bool
    has_diverged: bool
    append_share: float


class Progress:
    """A leader's record of one peer. A peer that leaves and comes back gets a new object.

    Invariants: `match_index < next_index`. `match_index` never decreases, unless the peer `has_regressed`. While
    `is_probing`, the leader sends one append at a time to find the last common entry.
    """

    __slots__ = (
        "_backoff",
        "acked_round",
        "acknowledged_before",
        "append_sent_ms",
        "append_share",
        "appends",
        "catch_up_started_ms",
        "catch_up_target",
        "commit_told",
        "has_diverged",
        "has_refused",
        "has_regressed",
        "heartbeat",
        "heartbeat_failed",
        "heartbeat_sent_ms",
        "installed_index",
        "is_beat_due",
        "is_caught_up",
        "is_checked",
        "is_paused",
        "is_probing",
        "is_sure",
        "last_contact_ms",
        "match_index",
        "needs_snapshot",
        "next_index",
        "retry_at_ms",
        "round_asked",
        "spare_until_ms",
        "voter_since",
    )

    def __init__(self, *, next_index: LogIndex, now_ms: int, voter_since: LogIndex | None) -> None:
        self.next_index = next_index
        self.voter_since = voter_since
        """Index of the membership that made the peer a voter; None for a learner."""
        self.match_index: LogIndex = 0
        self.appends: list[InflightCall] = []
        self.append_sent_ms = 0
        self.append_share = 1.0
        """The part of `append_max_bytes` that the next append may have. Safety never depends on it."""
        self.heartbeat: InflightCall | None = None
        self.heartbeat_sent_ms = 0
        self.is_probing = True
        self.is_sure = False
        """The next append will match, so it may be a large one."""
        self.is_paused = False
        """A call failed: send no appends before `retry_at_ms`, and only after a heartbeat was answered."""
        self.retry_at_ms = now_ms
        self.spare_until_ms: int | None = None
        """The last quorum did not need this peer, so new entries are collected for it until then."""
        self.needs_snapshot = False
        """A snapshot is in flight: send no appends until `SnapshotSent`."""
        self.installed_index: LogIndex = 0
        """Last index of the snapshot that the peer installed. It proves no match, but hints below it are outdated."""
        self.acknowledged_before: LogIndex = 0
        """What the peer acknowledged in an earlier term, or before it regressed. It must still have these entries."""
        self.has_regressed = False
        self.has_refused = False
        """The peer has answered DIVERGED to its last check."""
        self.has_diverged = False
        """The peer has refused the history of this leader, and a majority has accepted it since then."""
        self.is_checked = True
        """While false, each heartbeat carries a `LogCheck`, and the peer gets no entries and no snapshot."""
        self.last_contact_ms = now_ms
        self.is_beat_due = True
        self.heartbeat_failed = False
        self.commit_told: LogIndex = -1
        self.round_asked = 0
        self.acked_round = 0
        self.is_caught_up = False
        self.catch_up_target: LogIndex = 0
        self.catch_up_started_ms = now_ms
        self._backoff = 1

    def may_append(self, inflight_max: int) -> bool:
        if self.is_paused or self.needs_snapshot or self.has_regressed or self.spare_until_ms is not None:
            return False
        return self.is_checked and len(self.appends) < (1 if self.is_probing else inflight_max)

    def append_sent(self, message: AppendRequest, now_ms: int) -> None:
        """Note a sent append. Unless the leader is probing, the next one need not wait for the answer."""
        self.appends.append(InflightCall(message, self.match_index))
        self.append_sent_ms = now_ms
        if not self.is_probing:
            self.next_index = message.entries[-1].index + 1

    def take_append(self, message: AppendRequest) -> InflightCall | None:
        """Remove and return the call of `message`; None if it does not count any more.

        Calls are compared by identity: an answer from before the peer left and came back must not count for its new
        replica.
        """
        for position, call in enumerate(self.appends):
            if call.message is message:
                del self.appends[position]
                return call
        return None

    def note_match(self, index: LogIndex) -> bool:
        """The peer holds the leader's log durably up to `index`. True if it did not before."""
        self.is_probing = False
        self.is_sure = True
        self._backoff = 1
        if self.append_share < 1:
            self.append_share = min(1.0, self.append_share * APPEND_SHARE_GROWTH)
        self.next_index = max(self.next_index, index + 1)
        if index <= self.match_index:
            return False
        self.match_index = index
        return True

    def note_mismatch(self, call: InflightCall, log: RaftLog) -> None:
        """The peer lacks `prev`. Go back, twice as far each time."""
        assert isinstance(call.message, AppendRequest)
        tried = call.message.prev.index
        was_probing, self.is_probing = self.is_probing, True
        if self.match_index > 0:
            # The appends arrived out of order. Matched entries stay matched.
            self.next_index = self.match_index + 1
            return
        self.is_sure = False
        if was_probing and tried >= self.next_index:
            return  # the answer to a heartbeat has already led further back
        if tried <= log.snapshot.index:
            self.next_index = max(1, tried)  # the peer lacks even the snapshot point, so it needs a snapshot
            return
        self.next_index = max(tried - self._backoff, log.snapshot.index) + 1
        self._backoff *= 2

    def note_hint(self, last: EntryId, log: RaftLog, sendable: LogIndex) -> None:
        """The peer's last entry, from the answer to a heartbeat. Used while nothing matches yet."""
        if self.match_index == 0 and self.is_probing and last.index >= self.installed_index:
            self._continue_after(last, log, sendable)

    def note_snapshot(self, last: EntryId, log: RaftLog, sendable: LogIndex) -> None:
        """The peer installed a snapshot up to `last`. The next append shows whether its log continues there."""
        self.needs_snapshot = False
        self.is_probing = True
        self._backoff = 1
        self.installed_index = max(self.installed_index, last.index)
        self._continue_after(last, log, sendable)

    def _continue_after(self, last: EntryId, log: RaftLog, sendable: LogIndex) -> None:
        """Continue after `last` if the log contains it, else after the last entry that can be common."""
        if log.contains(last):
            # Keep at least one entry to send: only the answer to an append proves a match.
            meet = min(last.index, max(sendable - 1, log.snapshot.index))
            self.next_index = max(self.match_index, meet) + 1
            self.is_sure = True
        elif last.index < log.snapshot.index:
            self.next_index = max(self.match_index, last.index) + 1
        else:
            meet = log.last_index_of_term_at_most(last.term, last.index)
            self.next_index = max(self.match_index, min(self.next_index - 1, meet)) + 1

    def note_append_failed(self, message: AppendRequest | None, now_ms: int, pause_ms: int) -> None:
        """The outcome of an append or snapshot is unknown. Send it again after a pause."""
        self.is_probing = True
        self.is_paused = True
        self.retry_at_ms = now_ms + pause_ms
        if message is not None:
            self.next_index = max(self.match_index, min(self.next_index - 1, message.prev.index)) + 1

    def shrink_appends(self) -> None:
        """An append got no answer. The link may be too slow to carry one of that size before its timeout."""
        self.append_share = max(APPEND_SHARE_MIN, self.append_share / 2)

    def require_check(self) -> None:
        self.is_checked = False
        self.is_beat_due = True

    def note_regressed(self, acknowledged: LogIndex, *, is_told: bool) -> None:
        """The peer lost acknowledged entries and does not count any more. Unless it is told, it gets no more calls."""
        if is_told:
            self.require_check()
        self.acknowledged_before = acknowledged
        self.has_regressed = True
        self.match_index = 0
        self.acked_round = 0
        self.is_caught_up = False

    # ---- heartbeats ----

    def heartbeat_due_at_ms(
        self, commit_index: LogIndex, asked_round: int, commit_interval_ms: int, *, commit_not_before_ms: int
    ) -> int | None:
        """When to send the next heartbeat; None while one is in flight, or after a failure until the next interval.

        Regular heartbeats and waiting reads are due at once. A new commit index is sent at most once in
        `commit_interval_ms`, so that one heartbeat covers many entries.
        """
        if self.heartbeat is not None or (self.has_regressed and self.is_checked):
            return None
        if self.is_beat_due:
            return 0
        if self.heartbeat_failed:
            return None
        if asked_round > self.round_asked:
            return 0
        if commit_index <= self.commit_told:
            return None
        return max(self.heartbeat_sent_ms + commit_interval_ms, commit_not_before_ms)

    def heartbeat_sent(self, message: Heartbeat, now_ms: int) -> None:
        self.heartbeat = InflightCall(message, self.match_index)
        self.heartbeat_sent_ms = now_ms
        self.is_beat_due = False
        self.commit_told = message.commit_index
        self.round_asked = message.round

    def take_heartbeat(self, message: Heartbeat) -> InflightCall | None:
        """Remove and return the call of `message`; None if it does not count any more."""
        call = self.heartbeat
        if call is None or call.message is not message:
            return None
        self.heartbeat = None
        return call

    def note_contact(self, now_ms: int) -> None:
        self.last_contact_ms = now_ms

    # ---- learners ----

    def note_catching_up(self, commit_index: LogIndex, now_ms: int, round_ms: int) -> None:
        """Replicate in rounds (Raft thesis, "Catching up new servers"). A fast round means caught up."""
        if self.match_index >= self.catch_up_target:
            self.is_caught_up = self.match_index > 0 and now_ms - self.catch_up_started_ms <= round_ms
            self.catch_up_target = commit_index
            self.catch_up_started_ms = now_ms
        elif now_ms - self.catch_up_started_ms > round_ms:
            self.is_caught_up = False

    def check(self, last_index: LogIndex) -> None:
        assert self.match_index < self.next_index, f"{self.match_index} < {self.next_index}"
        assert self.match_index <= last_index, f"{self.match_index} <= {last_index}"
        assert not (self.is_probing and len(self.appends) > 1 and self.is_sure and self.match_index == 0)
