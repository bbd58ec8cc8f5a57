"""The thresholds of free disk space below which each kind of work stops."""

from dataclasses import dataclass
from functools import cache
from typing import Self

from iotdb_cluster.types.helpers.sizes import MIB

SMALL_FILES_FLOOR_BYTES = 8 * MIB
"""The free space below which checks and repairs write no small files, because a failed write would stop the node."""


@dataclass(frozen=True, slots=True)
class DiskFloors:
    """The thresholds of free space that follow from `disk_reserve_mb`, from the highest to the lowest."""

    ample_bytes: int
    """The space that optional work must leave free, such as keeping the log for an absent member to save time later."""
    expiry_wait_bytes: int
    """The space that copies and compactions leave free while expired points may be kept for continuous queries.

    A low disk would end that wait, so these jobs must never make the disk low.
    """
    low_bytes: int
    """The threshold for a low disk: `status` warns, and queries get no temporary files.

    Expired points are no longer kept for continuous queries.
    """
    reserve_bytes: int
    """The threshold for a full disk: the node refuses the writes of clients, and hands over its leaderships."""
    way_out_bytes: int
    """The space that is kept for deletions and the jobs that free their space.

    Below it, copies stop, and followers refuse inserts.
    """

    @classmethod
    def of(cls, reserve_bytes: int) -> Self:
        return cls(
            ample_bytes=4 * reserve_bytes,
            expiry_wait_bytes=5 * reserve_bytes // 2,
            low_bytes=2 * reserve_bytes,
            reserve_bytes=reserve_bytes,
            way_out_bytes=reserve_bytes // 2,
        )

    @classmethod
    @cache
    def of_mb(cls, reserve_mb: int) -> Self:
        return cls.of(reserve_mb * MIB)
