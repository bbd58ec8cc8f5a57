"""Distinguishes timestamps that count from the start of a recording from present timestamps in a wrong unit.

Minute 20 of an experiment is 1.2e12 in nanoseconds, and so is the year 2008 in milliseconds. One line cannot tell them
apart. But a recording also has timestamps that are recent in no unit, such as 0, so the request as a whole can, or else
the stored points. A timestamp is *early* if it lies within ten years of 0, the start of 1970. The *head* of a line
is its measurement and tags.
"""

from collections.abc import Callable, Container, Iterable, Sequence
from functools import cached_property
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.mistaken_units import is_early, recent_years
from iotdb_cluster.columns.values import Times

Lines = tuple[Sequence[str], Times]
"""The measurement and tags of some lines as text, and their timestamps in the unit in which they were sent."""
FindStored = Callable[[Sequence[str]], Container[str]]
"""A function that returns those of some heads whose stored points count from zero."""


class _Evidence(NamedTuple):
    """What a whole request shows about which timestamps near 1970 count from the start of a recording."""

    recordings: set[str]
    """The measurements and tags that have a timestamp near 1970 which would not be recent in any other unit."""
    shared_units: set[str]
    """The units in which a seemingly recent timestamp counts as an elapsed time, whichever line has it.

    A recording in the request spans these timestamps. So they are also accepted for series with too few points to show
    that themselves, such as rare events.
    """


class Recordings:
    """Finds the series in one request or file whose timestamps count from the start of a recording.

    `read` yields all lines of the request or file. It is called only if a timestamp may be in a wrong unit.
    """

    def __init__(self, read: Callable[[], Iterable[Lines]], unit_ns: int, now_ns: int) -> None:
        self._read = read
        self._unit_ns = unit_ns
        self._now_ns = now_ns

    def is_elapsed(self, head: str, seeming_unit: str) -> bool:
        """Tell whether a timestamp that would be recent in `seeming_unit` counts from the start of a recording.

        `head` is the measurement and tags of its line.
        """
        return head in self._evidence.recordings or seeming_unit in self._evidence.shared_units

    @cached_property
    def _evidence(self) -> _Evidence:
        ranges = dict(recent_years(self._now_ns).in_coarser_units(self._unit_ns))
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
