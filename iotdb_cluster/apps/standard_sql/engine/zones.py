"""Looks up the time zones of connections by name, and finds the grid on which their days and clock changes fall."""

from datetime import UTC, datetime
from functools import cache
from math import gcd

from iotdb_cluster.apps.standard_sql.engine.times import DAY_US, HOUR_US, SECOND_US
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.dates.clock_changes import change_at
from iotdb_cluster.types.dates.posix_zones import OFFSET_ZONE, fixed_zone
from iotdb_cluster.types.dates.recorded_zones import changes_of
from iotdb_cluster.zone_rules import named_zone, zone_names

_REGULAR_SINCE_S = int(datetime(2012, 1, 1, tzinfo=UTC).timestamp())

REGULAR_SINCE_US = _REGULAR_SINCE_S * SECOND_US
"""The start of 2012, since when all time zones have had offsets and clock changes at round times.

Before then, some zones had offsets with seconds, or changed their clocks a minute after midnight."""


def zone_named(name: str) -> str:
    """Return the canonical spelling of a time zone's name or offset. Raises `PgError` for an unknown zone."""
    if name.upper() in ("UTC", "Z"):
        return "UTC"
    if (offset := OFFSET_ZONE.fullmatch(name)) is not None:
        return f"GMT{offset[1]}{offset[2]:0>2}:{offset[3]}"
    found = known_zone(name)
    if found is None:
        raise PgError(
            SqlState.INVALID_PARAMETER_VALUE,
            f'invalid value for parameter "TimeZone": "{name[:100]}": use a name such as Europe/Berlin or UTC',
        )
    return found


def known_zone(name: str) -> str | None:
    """Return the canonical spelling of a zone name such as Europe/Berlin, or None if there is no such zone."""
    return _zones().get(name.lower())


@cache
def zone_step_us(name: str) -> int:
    """Return a length of time such that a zone's days begin, and its clocks change, only at multiples of it.

    The length is in microseconds, and this holds since the start of 2012 (`REGULAR_SINCE_US`)."""
    if name == "UTC":
        return DAY_US
    changes = changes_of(fixed_zone(name) or named_zone(name))
    lengths_s = [change_at(changes, _REGULAR_SINCE_S).offset_s]
    for change in changes:
        if change.time_s > _REGULAR_SINCE_S:
            lengths_s += [change.time_s, change.offset_s]
    return gcd(HOUR_US, *[length_s * SECOND_US for length_s in lengths_s])


@cache
def _zones() -> dict[str, str]:
    return {name.lower(): name for name in zone_names()}
