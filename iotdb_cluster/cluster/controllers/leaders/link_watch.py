"""Probes the link to one other node."""

from collections import deque
from collections.abc import Callable
from enum import Enum, auto

from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.status.links import Links

LARGE_PROBE_ROUNDS = 10
"""The number of rounds between two probes with large packets. One in every round would multiply an idle node's
traffic.
"""

SILENT_AFTER_LOSSES = 2
"""The number of large probes that must be lost in a row before a node counts as silent.

After the first loss, the node counts as neither answering nor silent. So the other nodes test their own links to it
first. Otherwise the node that noticed the loss would be blamed for the bad link.
"""

MEASURED_ROUNDS = 10


class ProbeState(Enum):
    """The state of the last small probe to a node."""

    NONE = auto()
    UNDER_WAY = auto()
    ANSWERED = auto()
    FAILED = auto()


class LinkWatch:
    """Finds out whether a node answers, how fast, and whether its link carries full packets.

    A badly configured tunnel drops large packets, and lets heartbeats pass. So a large probe follows some of the small
    ones, and follows every small one after a large probe was lost. The small probes go on, because the nodes must tell
    each other what they found.

    `begin_round` is called in a turn. Answers come in any thread.
    """

    def __init__(self, context: Context, peer: NodeId, heard: Callable[[Links], object]) -> None:
        """Store the dependencies. `heard` is called with the peer's report on its own links, which comes with each
        response.
        """
        self._context = context
        self._heard = heard
        self._probe = ProbeState.NONE
        self._is_large_under_way = False
        self._rounds = context.me.identifier + 2 * peer
        """The counter of rounds. It begins at a different number for each link, to spread the large probes in time."""
        self._round_trips_ms: deque[int] = deque(maxlen=MEASURED_ROUNDS)
        self.lost_large_count = 0
        """The number of large probes that were lost in a row, each right after a small one had passed."""

    @property
    def is_answering(self) -> bool:
        return self._probe is ProbeState.ANSWERED and not self.lost_large_count

    @property
    def is_silent(self) -> bool:
        """True if the last small probe failed, or if several large probes in a row were lost.

        A probe that is still under way after a whole round counts as failed. A new member is not silent yet.
        """
        return self._probe in (ProbeState.UNDER_WAY, ProbeState.FAILED) or self.lost_large_count >= SILENT_AFTER_LOSSES

    @property
    def round_trip_ms(self) -> int:
        """The shortest round-trip time of the recent probes, or 0 if too few were answered.

        The shortest one is used because the longer ones include the delays of a busy node.
        """
        measured = tuple(self._round_trips_ms)
        return min(measured) if len(measured) == MEASURED_ROUNDS else 0

    def begin_round(self, node: Node, own: Links, timeout_ms: int, *, is_suspect: bool) -> None:
        """Send a small probe to the node, unless one is still under way.

        A large probe follows the answer if one is due.

        A link `is_suspect` if the peer does not reach this node, or if a third node does not reach the peer.
        """
        if self._probe is ProbeState.UNDER_WAY:
            return
        self._probe = ProbeState.UNDER_WAY
        self._rounds += 1
        is_large_due = is_suspect or self.lost_large_count > 0 or self._rounds % LARGE_PROBE_ROUNDS == 0
        sent_at_ms = self._context.clock.now_ms()

        def probed(links: Links | None) -> None:
            if links is None:
                self._note_failure()
                return
            self._heard(links)
            self._round_trips_ms.append(self._context.clock.now_ms() - sent_at_ms)
            self._probe = ProbeState.ANSWERED
            if is_large_due:
                self._send_large(node, own, timeout_ms)

        self._context.peers.probe(node, own, timeout_ms, probed)

    def _note_failure(self) -> None:
        self._probe = ProbeState.FAILED
        self._round_trips_ms.clear()
        # Whether the link drops large packets is open again. The next large probe follows the next answer.
        self.lost_large_count = min(self.lost_large_count, 1)

    def _send_large(self, node: Node, own: Links, timeout_ms: int) -> None:
        def probed(has_passed: bool) -> None:
            self.lost_large_count = 0 if has_passed else self.lost_large_count + 1
            self._is_large_under_way = False

        if not self._is_large_under_way:
            self._is_large_under_way = True
            self._context.peers.probe_large(node, own, timeout_ms, probed)
