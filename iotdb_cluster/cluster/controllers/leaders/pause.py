"""Decides how long a node that has failed as a leader gets no leadership back.

See docs/internals/consensus.md, "The pause".
"""

from enum import Enum, auto

FIRST_PAUSE_MS = 30_000
GROWTH = 4
LONGEST_PAUSE_MS = 64 * FIRST_PAUSE_MS
FORGIVEN_MS = 6 * 3_600_000
"""The time without a failure as a leader after which the pause has its first length again.

So a disk that is slow during each nightly backup does not make the pause grow.
"""


class _Cause(Enum):
    WARNING = auto()
    FAILURE = auto()


class LeadingPause:
    """The period after a failure in which a node gets no leadership back, because its trouble may return.

    The node tells the others about it in its probes.

    A node with a bad disk or link looks well as long as it only follows. So each failure within `FORGIVEN_MS` of the
    last one makes the pause longer, whatever its reason, up to `LONGEST_PAUSE_MS`. Trouble during a pause begins that
    pause again, and belongs to the same failure.

    The pause delays only hand-backs, and hand-overs from a node with the setting `avoid_leading`. The node still votes,
    campaigns, and takes a group from a leader in trouble.
    A restart forgets it.
    """

    def __init__(self) -> None:
        self.length_ms = FIRST_PAUSE_MS
        self._ends_at_ms: int | None = None
        self._cause = _Cause.WARNING
        """The worst thing that has happened since the present pause began."""
        self._failed_at_ms: int | None = None

    def is_running(self, now_ms: int) -> bool:
        return self._ends_at_ms is not None and now_ms < self._ends_at_ms

    def note_warning(self, now_ms: int) -> None:
        """Start or restart the pause without making it longer, after a sign of trouble such as one disk stall."""
        if not self.is_running(now_ms):
            self._cause = _Cause.WARNING
            if not self._has_failed_lately(now_ms):
                self.length_ms = FIRST_PAUSE_MS
        self._ends_at_ms = now_ms + self.length_ms

    def note_failure(self, now_ms: int) -> None:
        """Start or restart the pause, because this node has lost a group or must give its groups away.

        A repeated failure makes the pause longer. Call this method for as long as the failure lasts.
        """
        if not self._has_failed_lately(now_ms):
            self.length_ms = FIRST_PAUSE_MS
        elif not self.is_running(now_ms) or self._cause is _Cause.WARNING:
            self.length_ms = min(GROWTH * self.length_ms, LONGEST_PAUSE_MS)
        self._cause = _Cause.FAILURE
        self._failed_at_ms = now_ms
        self._ends_at_ms = now_ms + self.length_ms

    def _has_failed_lately(self, now_ms: int) -> bool:
        return self._failed_at_ms is not None and now_ms < self._failed_at_ms + FORGIVEN_MS
