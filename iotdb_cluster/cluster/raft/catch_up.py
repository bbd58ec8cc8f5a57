"""Decides whether a peer keeps up with the leader's log well enough to become a voter."""

from iotdb_cluster.types.identity import LogIndex


class CatchUp:
    """Decides whether a peer has caught up, by rounds of replication (Raft thesis, "Catching up new servers").

    A round ends when the peer has all entries that were committed when the round began. The peer has caught up if a
    round takes at most `round_ms`.
    """

    __slots__ = ("_began_at_ms", "_target", "is_complete")

    def __init__(self, now_ms: int) -> None:
        self.is_complete = False
        self._target: LogIndex = 0
        self._began_at_ms = now_ms

    def note(self, match_index: LogIndex, commit_index: LogIndex, now_ms: int, round_ms: int) -> None:
        is_fast = now_ms - self._began_at_ms <= round_ms
        if match_index >= self._target:
            self.is_complete = match_index > 0 and is_fast
            self._target = commit_index
            self._began_at_ms = now_ms
        elif not is_fast:
            self.is_complete = False
