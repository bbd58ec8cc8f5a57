"""Decides when a leader sends the next heartbeat to one peer."""

from iotdb_cluster.cluster.raft.messages import Heartbeat
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import LogIndex


@value
class InflightHeartbeat:
    """An unanswered heartbeat, and the peer's `match_index` when it was sent."""

    message: Heartbeat
    match_index: LogIndex


class Heartbeats:
    """Times the heartbeats to one peer. At most one is in flight.

    A regular heartbeat is due once in each interval. An extra one confirms the leader for a strong read, or announces
    a new commit index. After a failure there are no extra ones, so a dead peer costs one call an interval.
    """

    __slots__ = ("_has_failed", "_inflight", "_is_due", "_round_asked", "_sent_ms", "acked_round", "commit_told")

    def __init__(self) -> None:
        self.commit_told: LogIndex = -1
        """The commit index that the last heartbeat carried."""
        self.acked_round = 0
        """The newest round of heartbeats in which the peer has confirmed this leader, for strong reads."""
        self._round_asked = 0
        self._inflight: InflightHeartbeat | None = None
        self._sent_ms = 0
        self._is_due = True
        self._has_failed = False

    def make_due(self) -> None:
        """Send the next heartbeat as soon as none is in flight."""
        self._is_due = True

    def due_at_ms(
        self, commit_index: LogIndex, asked_round: int, commit_interval_ms: int, *, commit_not_before_ms: int
    ) -> int | None:
        """Return the time at which to send the next heartbeat, or None if none is due.

        None is due while one is in flight, or after a failure until the next interval.

        Regular heartbeats and waiting reads are due at once. A new commit index is sent at most once in
        `commit_interval_ms`, so that one heartbeat covers many entries.
        """
        if self._inflight is not None:
            return None
        if self._is_due:
            return 0
        if self._has_failed:
            return None
        if asked_round > self._round_asked:
            return 0
        if commit_index <= self.commit_told:
            return None
        return max(self._sent_ms + commit_interval_ms, commit_not_before_ms)

    def note_sent(self, message: Heartbeat, match_index: LogIndex, now_ms: int) -> None:
        self._inflight = InflightHeartbeat(message, match_index)
        self._sent_ms = now_ms
        self._is_due = False
        self.commit_told = message.commit_index
        self._round_asked = message.round

    def take(self, message: Heartbeat) -> InflightHeartbeat | None:
        """Remove and return the in-flight record of `message`, or return None if that heartbeat no longer counts."""
        call = self._inflight
        if call is None or call.message is not message:
            return None
        self._inflight = None
        return call

    def note_agreed(self, message: Heartbeat) -> None:
        self._has_failed = False
        self.acked_round = max(self.acked_round, message.round)

    def note_failed(self) -> None:
        """Record that the peer has not responded, or has refused this leader."""
        self._has_failed = True
