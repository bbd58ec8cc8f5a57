"""How long to wait for the other side of a connection, which may be slow without being gone."""

from math import inf
from time import monotonic

from iotdb_cluster.clock import OnProgress

PROGRESS_BYTES = 4 * 1024
"""The least number of bytes that counts as progress.

Otherwise a few bytes now and then could hold a connection and its memory.
"""

PROGRESS_NOTE = bytes(4)
"""An empty frame before a response. It tells the waiting caller that a transfer for its request has advanced.

A node sends it only to callers that have said that they accept such frames (docs/internals/consensus.md, "Slow links").
"""


class Patience:
    """A timeout that begins again whenever the transfer makes progress.

    So the size of a message and the speed of a link do not matter, and a side that has stopped is noticed as early as
    with a fixed timeout. Progress never moves the end beyond `latest_s`. Times are those of `time.monotonic`.
    `waited_s` of the first timeout have passed already.
    """

    __slots__ = ("_latest_s", "_moved_bytes", "_on_progress", "ends_at_s", "progressed_at_s", "timeout_s")

    def __init__(
        self, timeout_s: float, latest_s: float = inf, on_progress: OnProgress | None = None, waited_s: float = 0.0
    ) -> None:
        self.timeout_s = timeout_s
        self.progressed_at_s = monotonic()
        self.ends_at_s = self.progressed_at_s + timeout_s - waited_s
        self._latest_s = latest_s
        self._on_progress = on_progress
        self._moved_bytes = 0

    @property
    def is_over(self) -> bool:
        return monotonic() >= self.ends_at_s

    def restart(self) -> None:
        """Restart the timeout, because the other side has a good reason for its silence.

        Like any progress, this never moves the end beyond `latest_s`.
        """
        self.count(PROGRESS_BYTES)

    def count(self, moved_bytes: int) -> None:
        """Count bytes that the other side has taken or sent."""
        self._moved_bytes += moved_bytes
        if self._moved_bytes < PROGRESS_BYTES:
            return
        new_bytes, self._moved_bytes = self._moved_bytes, 0
        self.progressed_at_s = monotonic()
        if self._on_progress is None or self._on_progress(new_bytes):
            self.ends_at_s = max(self.ends_at_s, min(self.progressed_at_s + self.timeout_s, self._latest_s))
        else:
            self.ends_at_s = self.progressed_at_s
