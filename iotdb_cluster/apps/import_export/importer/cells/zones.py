"""Resolves the time zones that rows state: places such as `Europe/Oslo`, offsets, and abbreviations such as `CST`."""

import re
from dataclasses import dataclass, field
from datetime import UTC, timedelta, timezone, tzinfo

from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.zone_rules import zone_names

ZONE_HOURS = {
    "Z": 0, "UTC": 0, "GMT": 0, "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "MEZ": 1, "MESZ": 2, "EET": 2, "EEST": 3,
    "SAST": 2, "HKT": 8, "AWST": 8, "JST": 9, "KST": 9, "ACST": 9.5, "ACDT": 10.5, "AEST": 10, "AEDT": 11, "NZST": 12,
    "NZDT": 13, "EST": -5, "EDT": -4, "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7, "AKST": -9, "AKDT": -8,
    "HST": -10,
}  # fmt: skip
"""The usual meaning of each abbreviation, as hours from UTC."""
UNCLEAR_ZONES = ("CST", "IST", "BST", "AST")
"""Abbreviations that each stand for several time zones."""
ABBREVIATION = r"[A-Z]{2,3}T|MES?Z|MSK|WIB"
"""Matches the words that may be abbreviations of zones, whether their meaning is known or not."""
PLACE = r"[A-Z][A-Za-z]+/[\w/+-]+"
_OFFSET = re.compile(
    r"(?:UTC|GMT)? ?(?P<sign>[-+−]?)(?P<hours>[01]?\d|2[0-3])"
    r"(?:(?::|(?<=\d\d))(?P<minutes>[0-5]\d)(?::?(?P<seconds>[0-5]\d))?|[.,](?P<fraction>0+|50*|750*))?",
    re.ASCII,
)


def offset_in(text: str) -> timedelta | None:
    """Return the offset that a text such as `+01:00`, `UTC-5` or `5.5` stands for, or None for any other text."""
    found = _OFFSET.fullmatch(text)
    return offset_of(found) if found else None


def offset_of(found: re.Match[str]) -> timedelta:
    """Return the offset in a match with the groups `sign`, `hours`, `fraction`, `minutes`, and perhaps `seconds`."""
    hours = float(f"{found['hours'] or 0}.{found['fraction'] or 0}")
    seconds = int(found.groupdict().get("seconds") or 0)
    amount = timedelta(hours=hours, minutes=int(found["minutes"] or 0), seconds=seconds)
    return -amount if found["sign"] in ("-", "−", "–") else amount


def is_zone_name(text: str) -> bool:
    """True for a place or a well-known abbreviation."""
    return text.upper() in ZONE_HOURS or text in UNCLEAR_ZONES or ("/" in text and text in zone_names())


@dataclass(slots=True)
class RowZones:
    """Finds the zones that the rows of one file name.

    An abbreviation means what it means in the `chosen` zone, and otherwise what it usually means. So PST is the time of
    Manila there, and that of California elsewhere.
    """

    chosen: tzinfo
    is_given: bool
    """True if the user has named the chosen zone. If that has no abbreviation, it then explains one unknown one."""
    local_name: str = ""
    """An abbreviation that was read by the chosen zone, although it means something else elsewhere."""
    foreign_name: str = ""
    """An abbreviation other than UTC that the chosen zone does not have."""
    _explained: list[str] = field(default_factory=list)

    def zone_of(self, name: str, day: int) -> tzinfo | None:
        """Return the zone that a name means on a local day since 1970, or None if that is not known."""
        if (offset := offset_in(name)) is not None:
            return timezone(offset)
        if "/" in name:
            return zone_of(name) if name in zone_names() else None
        name = name.upper()
        usual = timedelta(hours=ZONE_HOURS[name]) if name in ZONE_HOURS else None
        start = datetime_at(day * 86_400, UTC).replace(tzinfo=self.chosen)
        # A logger may keep standard time all year.
        moments = [start, start.replace(hour=23), start.replace(month=1, day=15), start.replace(month=7, day=15)]
        for moment in moments:
            if moment.tzname() == name:
                self.local_name = name if moment.utcoffset() != usual else self.local_name
                return timezone(moment.utcoffset() or timedelta())
        if usual is not None:
            self.foreign_name = name if usual else self.foreign_name
            return timezone(usual)
        if not (self.is_given and re.fullmatch(ABBREVIATION, name)) or str(start.tzname()).isalpha():
            return None
        # Each season of the chosen zone explains only one abbreviation.
        if name not in self._explained and len(self._explained) < len({each.utcoffset() for each in moments}):
            self._explained.append(name)
        return self.chosen if name in self._explained else None
