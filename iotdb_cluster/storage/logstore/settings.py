"""Settings of the log on disk."""

from dataclasses import dataclass

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.types.helpers.sizes import MIB

SMALLEST_BYTES = 4096


@dataclass(frozen=True, slots=True)
class JournalSettings:
    """The sizes and limits of the log's segments. The log takes at most about twice the needed bytes plus six segments.

    While nothing is written, it shrinks to twice the sum of the needed bytes and `quiet_slack_bytes`.
    """

    segment_max_bytes: int = 32 * MIB
    carry_over_step_bytes: int = 1 * MIB
    """The bytes after which one `maintain` stops copying out of the oldest segment, so as not to delay the runtime.

    The last entry that it copies may exceed this limit.
    """
    quiet_slack_bytes: int = 2 * MIB
    spares_max_count: int = 3
    """The maximum number of files of removed segments that are kept to be overwritten by new segments."""
    busy_segment_ms: int = 10_000
    """The time within which a segment must fill for the log to count as busy.

    Only a busy log keeps the files of removed segments for reuse.
    """
    small_segments_max_count: int = 8
    """The number of small segments above which the oldest segment is copied away and removed.

    Small segments pile up because a restart begins a new segment, however small the last one is.
    """

    @property
    def fill_step_bytes(self) -> int:
        """The number of zero bytes written ahead at a time, so that small writes do not grow the segment file."""
        return min(MIB // 4, self.segment_max_bytes // 4)

    def __post_init__(self) -> None:
        # Smaller segments would consist mostly of headers.
        if min(self.segment_max_bytes, self.carry_over_step_bytes) < SMALLEST_BYTES:
            raise StartRefused(f"log segments and steps must have at least {SMALLEST_BYTES} bytes")
