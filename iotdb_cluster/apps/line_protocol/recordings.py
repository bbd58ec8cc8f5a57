"""Tells the elapsed times of a recording from present times in a wrong unit.

Minute 20 of an experiment is 1.2e12 in nanoseconds, and so is the year 2008 in milliseconds. One line cannot tell them
apart. But a recording also has times that fit no other unit, such as 0, so the request as a whole can.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from typing import NamedTuple

import numpy as np

from iotdb_cluster.storage.columns.mistaken_units import is_early, recent_ranges
from iotdb_cluster.storage.columns.values import Times

Lines = tuple[Sequence[str], Times]
"""The heads of some lines, and their times as they were sent."""


class _Evidence(NamedTuple):
    """What the lines of a whole request show about which early timestamps are elapsed times."""

    recordings: set[str]
    """The heads that have an early time which fits no other unit."""
    shared_units: set[str]
    """Times that look like these units are elapsed times in all lines, such as those of rare events."""


class Recordings:
    """Finds the recordings, whose timestamps count from a start, in one request or file.

    `read` yields all of its lines, and is called only if a line is in doubt.
    """

    def __init__(self, read: Callable[[], Iterable[Lines]], unit_ns: int, now_ns: int) -> None:
        self._read = read
        self._unit_ns = unit_ns
        self._now_ns = now_ns

    def is_elapsed(self, head: str, seeming_unit: str) -> bool:
        """True if a line whose timestamp would be recent in `seeming_unit` really has an elapsed time."""
        return head in self._evidence.recordings or seeming_unit in self._evidence.shared_units

    @cached_property
    def _evidence(self) -> _Evidence:
        ranges = recent_ranges(self._unit_ns, self._now_ns)
        recordings: set[str] = set()
        extents: dict[str, tuple[int, int]] = {}
        has_present_times = False
        for heads, times in self._read():
            early_rows = np.flatnonzero(is_early(times, self._unit_ns))
            has_present_times |= len(early_rows) < len(times)
            for row, time in zip(early_rows.tolist(), times[early_rows].tolist(), strict=True):
                head = heads[row]
                first, last = extents.get(head, (time, time))
                extents[head] = min(first, time), max(last, time)
                if head not in recordings and not any(time in recent for recent in ranges.values()):
                    recordings.add(head)
        if has_present_times:
            return _Evidence(recordings, set())
        # A recording must reach the doubtful times. Otherwise one device with an unset clock would excuse all others.
        shared_units = {
            unit
            for unit, recent in ranges.items()
            if any(extents[head][0] < recent.stop and recent.start <= extents[head][1] for head in recordings)
        }
        return _Evidence(recordings, shared_units)
