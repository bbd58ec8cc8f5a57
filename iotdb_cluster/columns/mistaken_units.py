"""Recognises timestamps that were sent in another unit than they claim, or that are dates written as digits.

Seconds that are read as milliseconds fall into January 1970. So do the times of a recording that counts from zero. A
time is *early* if it lies within ten years of 0, and a *suspect* if it is early, but would be a likely date if it were
read in another way.
"""

from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.values import Times
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.dates.digit_dates import digit_date_format
from iotdb_cluster.types.precision import Precision

UNITS_NS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
UNIT_WORDS = {"s": "seconds", "ms": "milliseconds", "us": "microseconds", "ns": "nanoseconds"}

_FIRST_RECENT_S = 1_009_843_200
"""The earliest timestamp that counts as recent: the start of 2002.

Tests often write the timestamp of one second in nanoseconds, 1,000,000,000. Read as seconds, that number is in 2001,
and it must not count as a mistake.
"""
_DAY_S = 86_400
_AHEAD_DAYS = 367
_DIGITS_AFTER_DAY = (0, 2, 4, 6, 9)
"""How many digits follow the day in a date that is written as digits: none, or a time of day."""


class Years(NamedTuple):
    """The years in which a number must lie, when it is read in another way, to count as mistaken."""

    seconds: range
    days: range
    """The days as digits, such as 20240312."""

    def numbers_in(self, unit: str) -> range:
        """Return the numbers that are times of these years in a unit."""
        per_second = 10**9 // UNITS_NS[unit]
        return range(self.seconds.start * per_second, self.seconds.stop * per_second)

    def other_unit(self, number: int, cluster: Precision) -> str | None:
        """Return the unit, other than the cluster's, in which a number is a time of these years, if there is one."""
        return next((unit for unit in UNITS_NS if unit != cluster and number in self.numbers_in(unit)), None)

    def has_digit_date(self, number: int) -> bool:
        return digit_date_format(number) is not None and int(str(number)[:8]) in self.days

    def suspects(self, times: Times, cluster: Precision) -> NDArray[np.bool_]:
        """Return a mask of the early times that lie in these years in a coarser unit, or as digits."""
        is_suspect = np.zeros(len(times), np.bool_)
        for _, numbers in self.in_coarser_units(cluster.unit_ns):
            is_suspect |= (times >= numbers.start) & (times < numbers.stop)
        for scale in (10**digits for digits in _DIGITS_AFTER_DAY):
            stop = min(self.days.stop * scale, cluster.elapsed_max)
            rows = np.flatnonzero((times >= self.days.start * scale) & (times < stop))
            month, day = np.divmod(times[rows] // scale % 10_000, 100)
            rows = rows[(month <= 12) & (day <= 31) & ~is_suspect[rows]]
            is_suspect[rows] = [digit_date_format(time) is not None for time in times[rows].tolist()]
        return is_suspect

    def in_coarser_units(self, unit_ns: int) -> Iterator[tuple[str, range]]:
        """Yield each unit that is coarser than `unit_ns`, with the numbers that are times of these years in it."""
        return ((unit, self.numbers_in(unit)) for unit, length_ns in UNITS_NS.items() if length_ns > unit_ns)


LIKELY_YEARS = Years(range(10**8, 4_102_444_800), range(1800_01_01, 2100_01_01))
"""The years 1973 to 2099, and as digits from 1800 on. In milliseconds, these seconds all lie before March 1970."""
LEAST_SUSPECT = LIKELY_YEARS.days.start


def recent_years(now_ns: int) -> Years:
    """Return the years from 2002 until a year from now."""
    return _recent_years(now_ns // 10**9 // _DAY_S)


@lru_cache(2)
def _recent_years(today: int) -> Years:
    end_s = min((today + _AHEAD_DAYS) * _DAY_S, LIKELY_YEARS.seconds.stop)
    return Years(range(_FIRST_RECENT_S, end_s), range(2002_01_01, int(_day_text(end_s).replace("-", ""))))


def _day_text(time_s: int) -> str:
    """Return the day of a time in UTC, such as `2024-03-12`."""
    return str(np.datetime64(time_s // _DAY_S, "D"))


def is_early(times: Times, unit_ns: int) -> NDArray[np.bool_]:
    """True for the times within ten years of 0. They are probably elapsed times, or have a wrong unit."""
    limit = Precision.NS.elapsed_max // unit_ns
    return (times >= -limit) & (times <= limit)


def mistaken_units(times: Times, unit_ns: int, cluster: Precision, now_ns: int) -> dict[int, str]:
    """Return `recent_in_coarser_units` if the cluster would cut off digits, and otherwise nothing.

    A node judges the times whose digits it receives, but it cannot recognise those that have lost their last digits.
    """
    return recent_in_coarser_units(times, unit_ns, now_ns) if unit_ns < cluster.unit_ns else {}


def recent_in_coarser_units(times: Times, unit_ns: int, now_ns: int) -> dict[int, str]:
    """Find the timestamps that would be recent dates in a coarser unit than `unit_ns`, the unit that they claim.

    The result maps the position of each such timestamp to the name of the coarser unit.
    """
    if not len(times) or int(times.min()) > Precision.NS.elapsed_max // unit_ns:
        return {}
    units: dict[int, str] = {}
    for name, recent in recent_years(now_ns).in_coarser_units(unit_ns):
        is_recent = (times >= recent.start) & (times < recent.stop)
        units |= dict.fromkeys(np.flatnonzero(is_recent).tolist(), name)
    return units


def suspect_refusal(time: int, cluster: Precision, remedy_for_recordings: str) -> ValueRefused:
    """Return the error for a write with a suspect time."""
    # 2024043009 is also the year 2034 in seconds, but the present in seconds may pass for a date of the 19th century.
    is_date = str(time).startswith("20") and digit_date_format(time)
    if not is_date and (unit := LIKELY_YEARS.other_unit(time, cluster)):
        meaning = f"{UNIT_WORDS[unit]} since 1970"
        remedy = f"Multiply it by {UNITS_NS[unit] // cluster.unit_ns:,}"
    else:
        meaning = "a date that is written as digits"
        remedy = f"Convert it from the format {digit_date_format(time)}"
    return ValueRefused(
        f"the time {time} looks like {meaning}, but this cluster counts {UNIT_WORDS[cluster]} since 1970, so it would "
        f"be stored on {_day_text(time // cluster.per_second)}. {remedy}. If the times count from the start of "
        f"a recording, {remedy_for_recordings}"
    )
