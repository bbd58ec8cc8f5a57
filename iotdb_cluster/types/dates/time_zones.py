"""The time zone ids of a session. Java's `ZoneId.of` accepts the same ids (docs/internals/wire/client-2020.md)."""

import re
from datetime import UTC, timedelta, timezone, tzinfo
from functools import lru_cache
from zoneinfo import ZoneInfoNotFoundError

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.zone_rules import named_zone

_OFFSET = re.compile(
    r"(?P<prefix>UTC|GMT|UT)?(?P<sign>[+-])"
    r"(?:(?P<hour>\d)|(?P<hours>\d\d)(?:(?P<colon>:?)(?P<minutes>\d\d)(?:(?P=colon)(?P<seconds>\d\d))?)?)",
    re.ASCII,
)
"""`+h`, `+hh`, `+hh:mm`, `+hhmm`, `+hh:mm:ss` and `+hhmmss`, each with or without a prefix."""
_FIXED = ("Z", "UTC", "GMT", "UT")
_MAX_OFFSET_S = 18 * 3600


def normalised(zone_id: str) -> str:
    """Return the normal form of an id: `Z` for `+00:00`, `GMT+08:00` for `GMT+8`. Raises `RequestError` (403)."""
    if zone_id in _FIXED:
        return zone_id
    if found := _OFFSET.fullmatch(zone_id):
        return _offset_id(found)
    try:
        named_zone(zone_id)
    except ZoneInfoNotFoundError, ValueError, OSError:
        raise _refused(zone_id) from None
    return zone_id


@lru_cache(256)
def zone_of(zone_id: str) -> tzinfo:
    """Return the zone that a normalised id names."""
    if zone_id in _FIXED:
        return UTC
    if found := _OFFSET.fullmatch(zone_id):
        return timezone(timedelta(seconds=_seconds(found)))
    return named_zone(zone_id)


def has_rules(zone_id: str) -> bool:
    """Tell whether an id names a zone with rules.

    A fixed offset has none, so no new version of the rules changes it.
    """
    return zone_id not in _FIXED and _OFFSET.fullmatch(zone_id) is None


def _offset_id(found: re.Match[str]) -> str:
    total = _seconds(found)
    if abs(total) > _MAX_OFFSET_S or int(found["minutes"] or 0) > 59 or int(found["seconds"] or 0) > 59:
        raise _refused(found.string)
    prefix = found["prefix"] or ""
    if total == 0:
        return prefix or "Z"
    hour, rest = divmod(abs(total), 3600)
    minute, second = divmod(rest, 60)
    tail = f":{second:02d}" if second else ""
    return f"{prefix}{found['sign']}{hour:02d}:{minute:02d}{tail}"


def _seconds(found: re.Match[str]) -> int:
    hours = int(found["hour"] or found["hours"])
    total = hours * 3600 + int(found["minutes"] or 0) * 60 + int(found["seconds"] or 0)
    return -total if found["sign"] == "-" else total


def _refused(zone_id: str) -> RequestError:
    return RequestError(
        f"{zone_id[:100]!r} is not a time zone: use an offset such as +08:00, or a name such as Asia/Shanghai",
        code=StatusCode.SET_TIME_ZONE_ERROR,
    )
