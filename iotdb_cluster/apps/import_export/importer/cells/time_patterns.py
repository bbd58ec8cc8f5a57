"""Reads times in a format of `strptime`, and handles what that function gets wrong.

These cases are a missing year, 24:00, and a time of day without leading zeros.
"""

import re
from collections.abc import Hashable
from datetime import date, datetime, time, timedelta

_COMPACT_CLOCKS = {"%H%M": 4, "%H%M%S": 6}
"""The formats of a time of day without separators, with their number of digits.

Loggers write these as numbers without leading zeros, so that 130 is 01:30. `strptime` would read it as 13:00.
"""
_END_OF_DAY = re.compile(r"24[0:.]*")
LEAP_YEAR = 2000
"""Every day and month exists in this year."""
_HALF_YEAR_MONTHS = 6


def has_year(pattern: str) -> bool:
    return bool(_codes(pattern) & set("YyGcx"))


def has_day(pattern: str) -> bool:
    return bool(_codes(pattern) & set("djUWVcx"))


def _codes(pattern: str) -> set[str]:
    return set(re.findall("%(.)", pattern))


class PatternReader:
    """Reads the times of one file with a format of `strptime`, in the order of the rows.

    If the pattern has no year, the first row of each device is in `year`, and the year of later rows changes where they
    pass New Year. Without a `year`, such a pattern matches nothing.
    """

    def __init__(self, pattern: str, year: int, *, is_descending: bool) -> None:
        self._pattern = pattern
        self._end_of_day_pattern = re.sub("%.", lambda code: "24" if code[0] == "%H" else code[0], pattern)
        """The pattern with a literal 24 for the hour, because `%H` ends at 23."""
        self._parts = pattern.split()
        self._clock_place = next((at for at, part in enumerate(self._parts) if part.startswith("%H")), None)
        self._has_year = has_year(pattern)
        self._year = year
        self._direction = -1 if is_descending else 1
        self._last: dict[Hashable, datetime] = {}

    def moment_of(self, text: str, device: Hashable) -> datetime | None:
        """Parse a text, or return None if it does not match the pattern.

        The result has a zone only if the text has one.
        """
        text, clock = self._with_leading_zeros(text.strip())
        # With `%H%M%S%f`, strptime would take 240000000 for 02:40.
        moment = None if _END_OF_DAY.fullmatch(clock) else self._parse(text, self._pattern, device)
        days_later = 0
        if moment is None:
            moment, days_later = self._parse(text, self._end_of_day_pattern, device), 1
            if moment is None or moment.time() != time.min or moment.date() == date.max:
                return None
        if not self._has_year:
            self._last[device] = moment
        return moment + timedelta(days=days_later)

    def _parse(self, text: str, pattern: str, device: Hashable) -> datetime | None:
        try:
            if self._has_year:
                return datetime.strptime(text, pattern)  # noqa: DTZ007
            return _in_year(text, pattern, self._year_of(text, pattern, device))
        except (ValueError, OverflowError, re.error):
            return None

    def _with_leading_zeros(self, text: str) -> tuple[str, str]:
        """Add the leading zeros of a compact time of day. Return the new text, and its word with the time of day.

        That word is found only if the pattern has `%H` at its start or after a blank, and the text has as many words
        as the pattern. Otherwise it is empty, and the text stays as it is.
        """
        parts = text.split()
        if self._clock_place is None or len(parts) != len(self._parts):
            return text, ""
        digits = _COMPACT_CLOCKS.get(self._parts[self._clock_place], 0)
        parts[self._clock_place] = parts[self._clock_place].zfill(digits)
        return " ".join(parts), parts[self._clock_place]

    def _year_of(self, text: str, pattern: str, device: Hashable) -> int:
        before = self._last.get(device)
        if before is None:
            return self._year
        months_on = (_in_year(text, pattern, LEAP_YEAR).month - before.month) * self._direction
        if months_on < -_HALF_YEAR_MONTHS:
            return before.year + self._direction
        # Just after New Year, a late row of the old year may follow.
        is_late = months_on == 11 and before.year != self._year
        return before.year - self._direction if is_late else before.year


def _in_year(text: str, pattern: str, year: int) -> datetime:
    return datetime.strptime(f"{year:04} {text}", f"%Y {pattern}")  # noqa: DTZ007
