"""Finds where a series lacks points, judged by its own usual interval.

The console follows the same rule (apps/gateway/web/outages.js).
"""

from statistics import median_low

import numpy as np
from numpy.typing import NDArray

OUTAGE_FACTOR = 3
"""The number of usual intervals that a pause must exceed to count as an outage.

Jitter and a single lost point therefore do not count.
"""
NEIGHBOURS = 8
"""The number of intervals on each side of a pause from which the usual interval is estimated.

Only nearby intervals are used, because a series may change its rate.
"""
LEAST_NEIGHBOURS = 3
"""The fewest intervals that one side of a pause needs for an estimate. Fewer might all be outages themselves."""


def first_after_outages(times: NDArray[np.datetime64]) -> list[int]:
    """Return the index of the first point after each outage. `times` must be ascending."""
    intervals = np.diff(times.astype(np.int64))
    # An outage is much longer than at least one interval near it. This test spares most intervals the medians.
    shortest = intervals.copy()
    for distance in range(1, NEIGHBOURS + 1):
        np.minimum(shortest[distance:], intervals[:-distance], out=shortest[distance:])
        np.minimum(shortest[:-distance], intervals[distance:], out=shortest[:-distance])
    found = []
    for at in np.flatnonzero(intervals / OUTAGE_FACTOR > shortest).tolist():
        before = intervals[max(0, at - NEIGHBOURS) : at].tolist()
        after = intervals[at + 1 : at + 1 + NEIGHBOURS].tolist()
        if 0 < OUTAGE_FACTOR * _usual_interval(before, after) < int(intervals[at]):
            found.append(at + 1)
    return found


def _usual_interval(before: list[int], after: list[int]) -> int:
    sides = [side for side in (before, after) if len(side) >= LEAST_NEIGHBOURS]
    return max(map(median_low, sides or [before + after]))
