"""Linearizable (strong) reads, which wait until a quorum confirms that this member still leads.

This is ReadIndex (Raft thesis, "Processing read-only queries more efficiently").
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from iotdb_cluster.cluster.raft.events import Token
from iotdb_cluster.types.identity import LogIndex


@dataclass(frozen=True, slots=True)
class PendingRead:
    """A read that is answered with `index` once a quorum has answered the heartbeats of `round`."""

    token: Token
    round: int
    index: LogIndex
    asked_at_ms: int


class ReadQueue:
    """The pending reads of a leader, oldest first.

    A round of heartbeats confirms only reads that came before it began. Its first heartbeat closes the round; later
    reads share the next one.
    """

    def __init__(self) -> None:
        self._waiting: deque[PendingRead] = deque()
        self._is_closed = False
        self.round = 0
        """The number of the newest round of heartbeats that confirms reads. Each heartbeat carries it."""

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, token: Token, index: LogIndex, now_ms: int) -> None:
        """Queue a read, which waits for the next round of heartbeats and until `index` is committed."""
        if self._is_closed or self.round == 0:
            self.round += 1
            self._is_closed = False
        self._waiting.append(PendingRead(token, self.round, index, now_ms))

    def heartbeat_sent(self) -> None:
        """Close the current round, because one of its heartbeats was sent. Later reads need another round."""
        self._is_closed = True

    @property
    def asked_round(self) -> int:
        """The newest round that a read waits for; 0 if none waits."""
        return self._waiting[-1].round if self._waiting else 0

    def take_confirmed(self, is_confirmed: Callable[[int], bool], commit_index: LogIndex) -> list[PendingRead]:
        """Remove and return the reads whose round is confirmed and whose index is committed."""
        confirmed: list[PendingRead] = []
        known_round = -1
        while self._waiting:
            read = self._waiting[0]
            if read.index > commit_index:
                break
            if read.round != known_round:
                if not is_confirmed(read.round):
                    break
                known_round = read.round
            confirmed.append(self._waiting.popleft())
        return confirmed

    def take_older_than(self, asked_before_ms: int) -> list[PendingRead]:
        late: list[PendingRead] = []
        while self._waiting and self._waiting[0].asked_at_ms < asked_before_ms:
            late.append(self._waiting.popleft())
        return late

    def take_all(self) -> list[PendingRead]:
        reads = list(self._waiting)
        self._waiting.clear()
        return reads
