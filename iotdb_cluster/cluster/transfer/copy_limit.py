"""Lets a follower decline a snapshot that would cost more than the entries which its leader can send instead."""

from iotdb_cluster.clock import Clock, Deadline
from iotdb_cluster.errors import RequestError

LEAST_COMPARISON_MS = 30_000
APPLIED_BYTES_PER_MS = 10_000
"""About how fast a follower takes and applies entries."""


class CopyDeclined(RequestError):
    """The refusal of a snapshot because the missed log entries are the better way. No file was fetched."""


class CopyLimit:
    """Declines a snapshot that costs more than the missed log entries, whose size is `log_bytes`.

    With 0, the entries are no alternative, for example because the leader no longer has them, so there is no limit.
    """

    def __init__(self, clock: Clock, log_bytes: int) -> None:
        self._clock = clock
        self._log_bytes = log_bytes
        self._deadline = Deadline.after(clock, LEAST_COMPARISON_MS + log_bytes // APPLIED_BYTES_PER_MS)

    async def check_time(self) -> None:
        """Raise `CopyDeclined` if comparing the follower's files with the leader's has taken too long.

        It is raised only if the missed log entries are an alternative, which the leader then sends instead. Without
        saved checksums, both nodes could read years of files, although applying the entries would take only a few
        seconds.
        """
        if self._log_bytes and self._deadline.has_passed(self._clock.now_ms()):
            raise CopyDeclined(f"comparing the files takes longer than the {self._log_bytes:,} bytes of missed entries")

    def check_size(self, fetched_bytes: int) -> None:
        if 0 < self._log_bytes < fetched_bytes:
            raise CopyDeclined(
                f"the changed files have {fetched_bytes:,} bytes, but the missed entries only {self._log_bytes:,}"
            )

    def check_replaced(self, *, has_only_copies: bool) -> None:
        """Raise `CopyDeclined` if the copy concerns files whose points the source may lack.

        It is raised only if the missed log entries are an alternative. They would leave these files in use, which
        matters more than any saved bytes.
        """
        if self._log_bytes and has_only_copies:
            raise CopyDeclined("the copy would replace files of disputed, damaged or lost times")
