"""Links with a rate and a queue.

A message crosses in pieces, and its next piece joins the queue when the last one has passed. So transfers share a link
as TCP connections do, and a heartbeat waits for one piece of each, not for whole messages.
"""

from collections.abc import Callable

from iotdb_cluster.clock import OnProgress
from tests.sim.cluster.scheduler import MS, Scheduler

PACKET_BYTES = 1_400
HEADER_BYTES = 66
"""What Ethernet, IP and TCP add to each packet."""

PIECE_US = 20 * MS
"""A fast link carries several packets in one piece, so that a large message needs few actions."""


class Wire:
    """One direction of the link between a place and the switch."""

    def __init__(self, kbit: int) -> None:
        self.kbit = kbit
        self.carried_bytes = 0
        self._free_at_us = 0

    @property
    def piece_bytes(self) -> int:
        return max(PACKET_BYTES, self.kbit * PIECE_US // 8_000)

    def enqueue(self, size_bytes: int, now_us: int) -> int:
        """Put a piece at the end of the queue, and return when it will have passed."""
        gross_bytes = size_bytes + HEADER_BYTES * -(-size_bytes // PACKET_BYTES)
        self.carried_bytes += gross_bytes
        self._free_at_us = max(self._free_at_us, now_us) + gross_bytes * 8_000 // self.kbit
        return self._free_at_us


def carry(
    scheduler: Scheduler,
    wires: Callable[[], list[Wire] | None],
    size_bytes: int,
    on_progress: OnProgress,
    on_passed: Callable[[], None],
) -> None:
    """Bring a message over the slow wires of its way. `wires` returns None if the way is cut, which loses the rest."""

    def send_from(offset: int) -> None:
        way = wires()
        if way is None or (offset and not on_progress(offset)):
            return
        if not way or offset == size_bytes:
            on_passed()
            return
        piece_bytes = min(size_bytes - offset, *(wire.piece_bytes for wire in way))
        passed_us = max(wire.enqueue(piece_bytes, scheduler.now_us) for wire in way)
        scheduler.at(passed_us, lambda: send_from(offset + piece_bytes))

    send_from(0)
