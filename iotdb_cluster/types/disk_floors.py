"""The free disk below which each kind of work stops."""

from dataclasses import dataclass
from functools import cache
from typing import Self

from iotdb_cluster.types.helpers.sizes import MIB

SMALL_FILES_FLOOR_BYTES = 8 * MIB
"""With less, checks and repairs write no small files, because a write that fails would stop the node."""


@dataclass(frozen=True, slots=True)
class DiskFloors:
    """The floors that follow from `disk_reserve_mb`, in the order in which a filling disk reaches them."""

    ample_bytes: int
    """Work that only saves time later must leave so much, such as keeping the log for an absent member."""
    expiry_wait_bytes: int
    """Copies and compactions leave so much while expiry may wait, so that they never make the disk low."""
    low_bytes: int
    """With less, the disk is low: `status` warns, expiry stops waiting, and queries get no temporary files."""
    reserve_bytes: int
    """With less, the disk is full: the node refuses the writes of clients, and hands over its leaderships."""
    way_out_bytes: int
    """The rest is for deletions and the jobs that free their space. Copies stop, and followers refuse inserts."""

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
