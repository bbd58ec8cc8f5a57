"""Settings of the log on disk."""

from dataclasses import dataclass

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.types.helpers.sizes import MIB

SMALLEST_BYTES = 4096


@dataclass(frozen=True, slots=True)
class JournalSettings:
    """The sizes and limits of the log's segments. The log takes at most about twice the needed bytes plus six segments.

    While nothing is written, it shrinks to twice the needed bytes plus `quiet_slack_bytes`.
    """

    segment_max_bytes: int = 32 * MIB
    carry_over_step_bytes: int = 1 * MIB
    """Most bytes that one `maintain` rewrites, so that it does not delay a turn."""
    quiet_slack_bytes: int = 2 * MIB
    spares_max_count: int = 3
    """The maximum number of files of removed segments that are kept to be overwritten by new segments."""
    busy_segment_ms: int = 10_000
    """The spare files of old segments are removed if the newest segment is not full after this time."""
    small_segments_max_count: int = 8
    """Limit on small segments. Every start begins a new segment, however small the last one is."""

    @property
    def fill_step_bytes(self) -> int:
        """The number of zeros by which the newest segment is filled ahead at a time, while batches are small."""
        return min(MIB // 4, self.segment_max_bytes // 4)

    def __post_init__(self) -> None:
        # Smaller segments would consist mostly of headers.
        if min(self.segment_max_bytes, self.carry_over_step_bytes) < SMALLEST_BYTES:
            raise StartRefused(f"log segments and steps must have at least {SMALLEST_BYTES} bytes")
