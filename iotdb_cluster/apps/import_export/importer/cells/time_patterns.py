"""Reads times in a format of `strptime`, and handles what that function gets wrong.

That function drops a zone, whether the pattern has it as `%Z` or as literal text, and it drops AM and PM beside `%H`.
The other cases are a missing year, 24:00, and a *compact clock*, which is a time of day without separators. Loggers
write one as a number without leading zeros, so that 130 is 01:30, which `strptime` would read as 13:00. That
function also takes a single digit wherever two digits are too large, and so reads 2501 as 02:50:01.

The pattern may give the number of digits in the fraction of a second, as in `%H%M%S%3f`.

Each release of Python knows more codes. So `in_basic_codes` translates a user's pattern once into a fixed set of codes,
and all other functions expect only these.
"""

import re
from collections import Counter
from collections.abc import Hashable
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from functools import lru_cache

from iotdb_cluster.apps.import_export.importer.cells.zones import ABBREVIATION, PLACE, is_zone_name
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.messages.wording import printable

_BASIC_CODES = "YymdjHIMSfpzZbBaAGVUWuw%"
_OTHER_CODES = {
    "F": "%Y-%m-%d", "D": "%m/%d/%y", "x": "%m/%d/%y", "T": "%H:%M:%S", "X": "%H:%M:%S", "R": "%H:%M",
    "r": "%I:%M:%S %p", "c": "%a %b %d %H:%M:%S %Y", "e": "%d", "k": "%H", "l": "%I", "h": "%b", "P": "%p",
    ":z": "%z", "n": " ", "t": " ",
}  # fmt: skip
"""What the other codes of `date` and `strftime` stand for in the C locale."""
_CODE = re.compile(r"%[-_0^#]*(?P<width>[0-9]*)[EO]?(?P<letter>:z|.?)", re.DOTALL)
"""Matches a code, with the flags and modifiers that matter only for writing a time."""
_COMPACT_CLOCK = re.compile(r"(?P<whole>(?P<day>(?:%[Yymdj])*)%[HI]%M(?P<seconds>%S)?)(?:%(?P<places>[1-6])f)?")
_ZONE = re.compile(rf"{PLACE}|(?:UTC|GMT)[-+][\d:]+|(?:(?<=T)|(?<![A-Za-z]))[A-Za-z]{{1,4}}(?![A-Za-z])")
"""Matches the words of a text that `%Z` may stand for."""
_LITERAL_ZONE = re.compile(
    rf"(?:%[Sf]|%M(?!-\d\d(?![\d:]))(?::00)?|UTC|GMT)(?:\.0+)? ?(?P<offset>[-+]\d\d?(?::?\d\d)?)(?![\d%])"
    rf"|%.|(?P<name>{PLACE}|[A-Za-z]+)"
)
"""Matches the literal words of a pattern, and an offset after its time of day."""
_DIGITS = re.compile("[0-9]+")
LEAP_YEAR = 2000
"""Every day and month exists in this year."""
_ANY_MOMENT = datetime(LEAP_YEAR, 1, 1, tzinfo=UTC)
_HALF_YEAR_MONTHS = 6


def in_basic_codes(pattern: str) -> str:
    """Translate a pattern such as `%F %-I:%M %P` into basic codes. A text without codes stays as it is.

    Raises `ValueRefused` for an unknown code, and for a part of the time that the pattern has twice.
    """
    option = f"--time-format '{printable(pattern[:60])}'"

    def translate(code: re.Match[str]) -> str:
        letter = code["letter"]
        if letter == "f" and re.fullmatch("[1-6]", code["width"]):
            return f"%{code['width']}f"
        if letter and letter in _BASIC_CODES:
            return f"%{letter}"
        if letter in _OTHER_CODES:
            return _OTHER_CODES[letter]
        known = " ".join(f"%{name}" for name in [*_BASIC_CODES, *_OTHER_CODES])
        remedy = "For seconds since 1970, pass --time-format s" if letter == "s" else f"The codes are {known}"
        raise ValueRefused(f"{option}: has the unknown code '{printable(code[0])}'. {remedy}")

    basic = _CODE.sub(translate, pattern)
    letters = [letter for letter in re.findall("%(.)", strptime_pattern(basic)) if letter not in "%Z"]
    if twice := [letter for letter, count in Counter(letters).items() if count > 1]:
        raise ValueRefused(f"{option}: has %{twice[0]} twice. Give each part of the time once")
    return basic


def has_year(pattern: str) -> bool:
    return bool(_codes(pattern) & set("YyG"))


def has_day(pattern: str) -> bool:
    return bool(_codes(pattern) & set("djUWV"))


def _codes(pattern: str) -> set[str]:
    return set(re.findall("%(.)", pattern))


def strptime_pattern(pattern: str) -> str:
    """Rewrite `%3f` and the like as `%f`, which is all that `strptime` knows."""
    return re.sub("(%%)|%[1-6]f", lambda code: code[1] or "%f", pattern)


@dataclass(frozen=True, slots=True)
class CompactClock:
    """Where the texts of a pattern have a time of day without separators, and how many digits it has."""

    place: int
    """The index of the group of digits with the clock.

    It counts from the end if an offset stands before the clock, because offsets differ in their number of groups.
    """
    codes: str
    """The codes with which that group begins, up to the minutes or the whole seconds."""
    width: int
    """The number of digits in the group. It is 0 if the group has the date, too, or a fraction of any length."""

    @classmethod
    def of(cls, pattern: str) -> CompactClock | None:
        """Find the compact clock of a pattern. Returns None if there is none, or if another number runs into it."""
        found = _COMPACT_CLOCK.search(pattern)
        if found is None:
            return None
        before, after = pattern[: found.start()], pattern[found.end() :]
        if _example_of(before)[-1:].isdigit():
            return None
        if "z" in _codes(before):
            place = -len(_DIGITS.findall(_example_of(pattern[found.start() :])))
        else:
            place = len(_DIGITS.findall(_example_of(before)))
        is_open = found["day"] or _example_of(after)[:1].isdigit()
        width = 0 if is_open else (6 if found["seconds"] else 4) + int(found["places"] or 0)
        return cls(place, found["whole"], width)

    def digits_in(self, text: str) -> str:
        """Return the group of digits in which a text has its clock, or "" if it has too few groups."""
        group = self._group_in(text)
        return group[0] if group else ""

    def padded(self, text: str) -> str:
        """Add the leading zeros that the clock in a text lacks."""
        group = self._group_in(text)
        return text[: group.start()] + group[0].zfill(self.width) + text[group.end() :] if group else text

    def shows(self, text: str, moment: datetime, pattern: str) -> bool:
        """Tell whether a padded text has exactly the digits of the moment that `strptime` has made of it.

        A date before the clock may lack its leading zero. It is not padded, because 1032024 may be 1 or 10 March.
        """
        codes = self.codes if "%H" in pattern else self.codes.replace("%H", "%I")
        digits, expected = self.digits_in(text), moment.strftime(codes)
        has_date = not codes.startswith(("%H", "%I"))
        spellings = (expected, expected.lstrip("0") if has_date else expected)
        return digits.startswith(spellings) and self.width in (0, len(digits))

    def _group_in(self, text: str) -> re.Match[str] | None:
        groups = list(_DIGITS.finditer(text))
        return groups[self.place] if -len(groups) <= self.place < len(groups) else None


def _example_of(pattern: str) -> str:
    """Format some moment with a part of a pattern, to show where its digits stand."""
    # `strftime` refuses some characters, and only the digits matter here.
    return _ANY_MOMENT.strftime(re.sub("[^ -~]", " ", strptime_pattern(pattern)))


class PatternReader:
    """Reads the times of one file with a format of `strptime`, in the order of the rows.

    If the pattern has no year, the first row of each device is in `year`, and the year of later rows changes where they
    pass New Year. Without a `year`, such a pattern matches nothing.
    """

    def __init__(self, pattern: str, year: int, *, is_descending: bool) -> None:
        self._pattern = re.sub("(?:(?<=%.)|(?<![%A-Za-z]))[AP]M(?![A-Za-z])", "%p", strptime_pattern(pattern))
        self._literal_zone = _literal_zone(self._pattern)
        self._has_zone_code = "Z" in _codes(pattern)
        self._needs_offset = "z" in _codes(pattern)
        self._clock = CompactClock.of(pattern)
        self._has_year = has_year(pattern)
        self._year = year
        self._direction = -1 if is_descending else 1
        self._last: dict[Hashable, datetime] = {}

    def moment_of(self, text: str, device: Hashable) -> tuple[datetime, str] | None:
        """Parse a text into its time on the clock, and its offset or the name of its zone, which may be empty.

        Returns None if the text does not match the pattern.
        """
        text = self._clock.padded(text.strip()) if self._clock else text.strip()
        for name in _ZONE.findall(text)[::-1] if self._has_zone_code else [self._literal_zone]:
            for pattern in _readings_of(self._pattern, name):
                if moment := self._moment_in(text, pattern, device):
                    return moment.replace(tzinfo=None), f"{moment:%z}" if moment.tzinfo else name
        return None

    def _moment_in(self, text: str, pattern: str, device: Hashable) -> datetime | None:
        moment = self._parse(text, pattern, device)
        days_later = 0
        if moment is not None and self._clock and not self._clock.shows(text, moment, pattern):
            moment = None
        if moment is None:
            # `%H` ends at 23.
            moment, days_later = self._parse(text, _with_code_as(pattern, "%H", "24"), device), 1
            if moment is None or "H" not in _codes(pattern) or moment.time() != time.min or moment.date() == date.max:
                return None
        if not self._has_year:
            self._last[device] = moment
        return moment + timedelta(days=days_later)

    def _parse(self, text: str, pattern: str, device: Hashable) -> datetime | None:
        try:
            if self._has_year:
                moment = datetime.strptime(text, pattern)  # noqa: DTZ007
            else:
                moment = _in_year(text, pattern, self._year_of(text, pattern, device))
        except ValueError, OverflowError, re.error:
            return None
        # Since Python 3.15, `%z` also matches an empty text.
        return None if self._needs_offset and moment.tzinfo is None else moment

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


def _literal_zone(pattern: str) -> str:
    """Return the zone that a pattern has as literal text, such as the `Z` in `%H:%M:%SZ`, or "" if it has none."""
    parts = list(_LITERAL_ZONE.finditer(pattern))
    names = [part["name"] for part in parts if part["name"]]
    zones = [name for name in names if is_zone_name(name) or re.fullmatch(ABBREVIATION, name)]
    return next((part["offset"] for part in parts if part["offset"]), "") or next(iter(zones), "")


@lru_cache(maxsize=256)
def _readings_of(pattern: str, zone: str) -> list[str]:
    """List the patterns that `strptime` must try for a text in which `%Z` stands for `zone`."""
    pattern = _with_code_as(pattern, "%Z", zone)
    return [_with_code_as(pattern, "%H", "%I"), pattern] if {"H", "p"} <= _codes(pattern) else [pattern]


def _with_code_as(pattern: str, code: str, text: str) -> str:
    return re.sub("%.", lambda found: text if found[0] == code else found[0], pattern)


def _in_year(text: str, pattern: str, year: int) -> datetime:
    return datetime.strptime(f"{year:04} {text}", f"%Y {pattern}")  # noqa: DTZ007
