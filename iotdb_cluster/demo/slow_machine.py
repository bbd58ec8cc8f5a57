"""Stretches the timeouts of Raft on a slow or busy machine.

The defaults suit one node on each machine. A scene runs up to five on one. If they get little CPU time, heartbeats use
most of it and still come too late, so that one election follows the other.
"""

import os
import time

from iotdb_cluster.settings import Settings

MEASURE_S = 0.4
ENOUGH_ROUNDS_PER_S = 50_000
"""The speed of the measuring loop at which the default timeouts work. It is about half a core of a server."""
GREATEST_FACTOR = 8

_TIMEOUTS = ("heartbeat_interval_ms", "election_timeout_min_ms", "election_timeout_max_ms", "leader_stall_timeout_ms")


def measure_slowness() -> int:
    """Measure the CPU speed, and return the factor by which to stretch the timeouts. It is 1 on most machines."""
    rounds = 0
    begun_s = time.monotonic()
    while rounds == 0 or time.monotonic() - begun_s < MEASURE_S:
        sum(range(1_000))
        rounds += 1
    rounds_per_s = len(os.sched_getaffinity(0)) * rounds / (time.monotonic() - begun_s)
    return min(GREATEST_FACTOR, 1 + int(ENOUGH_ROUNDS_PER_S / rounds_per_s))


def stretched_timeouts(factor: int) -> dict[str, object]:
    defaults = Settings()
    return {name: factor * getattr(defaults, name) for name in _TIMEOUTS}
