"""The target's side of a leadership transfer (hand-over): it accepts or declines before any term rises.

The leader of a data group learns of slot moves and new databases from the meta log that its own node has applied. So a
target that has applied less of the meta log than the present leader declines the `TimeoutNow`, if the leader allows
that by naming its own meta index. The target first waits a moment, because a healthy node applies an entry only
milliseconds after the other nodes.
"""

from iotdb_cluster.cluster.raft.effects import Role
from iotdb_cluster.cluster.raft.events import Token
from iotdb_cluster.cluster.raft.messages import TimeoutNow, Verdict
from iotdb_cluster.cluster.raft.settings import RaftSettings
from iotdb_cluster.cluster.raft.state import GroupState

META_WAIT_MS = 100


def meta_wait_ms(settings: RaftSettings) -> int:
    """Return how long the target of a hand-over may wait for its meta log to catch up.

    The wait leaves a leader that must step down enough time to try three targets.
    """
    return min(META_WAIT_MS, settings.transfer_timeout_ms // 4)


class Offer:
    """A leader's request to take over (`TimeoutNow`) that this member has not answered yet."""

    def __init__(self, state: GroupState, message: TimeoutNow, token: Token) -> None:
        self._state = state
        self.message = message
        self.token = token
        self.deadline_ms = state.now_ms + meta_wait_ms(state.settings)
        self._last = state.log.last_id

    def verdict(self, *, is_stopping: bool) -> Verdict | None:
        """Return whether this member accepts the leadership, or None while it still waits for its meta log."""
        state, message = self._state, self.message
        if state.term != message.term:
            return Verdict.STALE_TERM
        if is_stopping or state.role is not Role.FOLLOWER or not state.is_voter or not state.may_campaign:
            return Verdict.NOT_IN_GROUP
        if not message.pre and state.log.last_id != self._last:
            # The leader has given up and appends again. A campaign would depose it, and might lose.
            return Verdict.META_LOG_STALE
        if message.meta_applied is None or state.context.meta_applied.index >= message.meta_applied:
            return Verdict.AGREE
        return Verdict.META_LOG_STALE if state.now_ms >= self.deadline_ms else None
