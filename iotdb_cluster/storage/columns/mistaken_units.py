"""Finds times that were sent in a coarser unit than they claim, such as milliseconds as nanoseconds.

They fall into January 1970. If the cluster then cuts off their last digits, they overwrite each other beyond repair.
"""

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.precision import Precision

UNITS_NS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
UNIT_WORDS = {"s": "seconds", "ms": "milliseconds", "us": "microseconds", "ns": "nanoseconds"}

_FIRST_RECENT_NS = 1_009_843_200 * 10**9
"""The earliest timestamp that counts as recent: the start of 2002.

Tests often write the timestamp of one second in nanoseconds, 1,000,000,000. Read as seconds, that number is in 2001,
and it must not count as a mistake.
"""
_AHEAD_NS = 366 * 86_400 * 10**9
_ELAPSED_MAX_NS = 3_653 * 86_400 * 10**9


def mistaken_units(times: Times, unit_ns: int, cluster: Precision, now_ns: int) -> dict[int, str]:
    """Find the timestamps that would be recent dates in a coarser unit than `unit_ns`, the unit that they claim.

    The result maps the position of each such timestamp to the name of the coarser unit. It is empty if the cluster's
    precision keeps all digits, because the timestamps can then still be corrected.
    """
    if unit_ns >= UNITS_NS[cluster] or not len(times) or int(times.min()) > _last_mistaken(unit_ns, now_ns):
        return {}
    units: dict[int, str] = {}
    for name, recent in recent_ranges(unit_ns, now_ns).items():
        is_recent = (times >= recent.start) & (times < recent.stop)
        units |= dict.fromkeys(np.flatnonzero(is_recent).tolist(), name)
    return units


def recent_ranges(unit_ns: int, now_ns: int) -> dict[str, range]:
    """The numbers that are recent times in each unit that is coarser than `unit_ns`."""
    return {name: recent_range(coarser_ns, now_ns) for name, coarser_ns in UNITS_NS.items() if coarser_ns > unit_ns}


def recent_range(unit_ns: int, now_ns: int) -> range:
    """The numbers that are recent times in a unit: from 2002 until a year from now."""
    return range(_FIRST_RECENT_NS // unit_ns, (now_ns + _AHEAD_NS) // unit_ns + 1)


def is_early(times: Times, unit_ns: int) -> NDArray[np.bool_]:
    """True for the times within ten years of 0. They are probably elapsed times, or have a wrong unit."""
    limit = _ELAPSED_MAX_NS // unit_ns
    return (times >= -limit) & (times <= limit)


def _last_mistaken(unit_ns: int, now_ns: int) -> int:
    """Return the greatest number that can be a recent time in a coarser unit than `unit_ns`."""
    return (now_ns + _AHEAD_NS) // (unit_ns * 1_000)
