"""Time zones of standard SQL that are offsets from UTC. Both its engine and the gateway need them."""

import re
from datetime import timedelta, timezone

from iotdb_cluster.types.dates.time_zones import has_rules, zone_of

OFFSET_ZONE = re.compile(r"(?i)(?:GMT|UTC)?([-+])(0?[0-9]|1[0-5]):([0-5][0-9])")
"""A zone without a name, as JDBC sends it. As in POSIX, it counts to the west: GMT-05:30 is the time of India."""


def fixed_zone(name: str) -> timezone | None:
    """Return the zone for a POSIX offset such as GMT-05:30, or None for a zone with a name."""
    if (offset := OFFSET_ZONE.fullmatch(name)) is None:
        return None
    distance = timedelta(hours=int(offset[2]), minutes=int(offset[3]))
    return timezone(distance if offset[1] == "-" else -distance)


def posix_name(zone_id: str) -> str:
    """Convert the zone id of a session to a zone of standard SQL. For example, +05:30 becomes GMT-05:30."""
    if has_rules(zone_id):
        return zone_id
    minutes = (zone_of(zone_id).utcoffset(None) or timedelta()) // timedelta(minutes=1)
    return f"GMT{'-' if minutes > 0 else '+'}{abs(minutes) // 60:02}:{abs(minutes) % 60:02}" if minutes else "UTC"


def zone_id_of(name: str) -> str:
    """Convert a zone of standard SQL to the zone id of a session. It is the reverse of `posix_name`."""
    return duckdb_zone(name).removeprefix("GMT") if OFFSET_ZONE.fullmatch(name) else name


def duckdb_zone(name: str) -> str:
    """Convert a zone name for DuckDB, which counts an offset to the east, by flipping the sign of an offset."""
    return name.translate(str.maketrans("+-", "-+")) if OFFSET_ZONE.fullmatch(name) else name
