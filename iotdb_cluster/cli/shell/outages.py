"""Finds where a series lacks points, judged by its own usual interval.

The console follows the same rule (gateway/web/outages.js).
"""

from statistics import median_low

import numpy as np
from numpy.typing import NDArray

OUTAGE_FACTOR = 3
"""A pause is an outage if it is more than this many usual intervals long. So jitter and a lost point are none."""
NEIGHBOURS = 8
"""The usual interval comes from this many intervals on each side of a pause, because a series may change its rate."""
LEAST_NEIGHBOURS = 3
"""With fewer intervals on a side, these may all be outages themselves."""


def first_after_outages(times: NDArray[np.datetime64]) -> list[int]:
    """The position of the first point after each outage. The times are ascending."""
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
