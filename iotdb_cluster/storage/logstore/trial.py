"""Measures how long a sync of the log's disk takes, with a separate file, for a node whose log is idle."""

from contextlib import closing

from iotdb_cluster.clock import Clock
from iotdb_cluster.storage.logstore.paths import TEMPORARY_SUFFIX
from iotdb_cluster.storage.logstore.segment import segment_name
from iotdb_cluster.types.disk import Disk

TRIAL_FILE = f"raft/{segment_name(0)}{TEMPORARY_SUFFIX}"
"""The file that a trial sync writes to. It is named like an unfinished segment, so the next start removes it.

No segment has the number 0.
"""

TRIAL_FILE_MAX_BYTES = 4_096


def trial_sync_ms(disk: Disk, clock: Clock) -> int:
    """Append a byte durably, and return how long that took. A sync without new data would not reach the disk."""
    with closing(disk.append(TRIAL_FILE)) as file:
        began_at_ms = clock.now_ms()
        file.write_durably(b"\0")
        took_ms = clock.now_ms() - began_at_ms
        is_full = file.size() >= TRIAL_FILE_MAX_BYTES
    if is_full:
        disk.remove(TRIAL_FILE)
    return took_ms
