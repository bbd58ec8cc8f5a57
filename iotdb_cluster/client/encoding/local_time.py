"""Finds the time zone of this machine.

The names in a machine's settings may be wrong. For example, a container's mount on `/etc/localtime` replaces the rules
behind that link, but not its name. So the C library decides, because it gives the times that `date` shows.
Only a zone name or an offset in the environment variable `TZ` is accepted without that check.
"""

import os
import sys
import time
import warnings
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.zone_rules import is_utc, load_zone, packaged_names, place_names, system_rules_year

NO_ZONE = "no known time zone changes its clocks as this machine does"

_DAY_S = 86_400
_FIRST_YEAR = 1971 if sys.platform == "win32" else 1900
"""Zones are told apart by their history since this year. The C library of Windows refuses times before 1970."""

_Samples = tuple[tuple[int, timedelta], ...]
"""Times in seconds, each with the C library's offset from UTC."""


class MachineZone(NamedTuple):
    """The time zone that was found for this machine."""

    zone_id: str
    is_known: bool = True
    """If False, `zone_id` is only the present offset, which is wrong in another season."""

    def warning(self, option: str) -> str:
        return f"{NO_ZONE}, so times are in {self.zone_id} all year. Name the zone, as in {option}"


def local_time_zone() -> str:
    """The id of this machine's zone, such as `Europe/Berlin`. If it is unknown, warn and return the present offset."""
    zone = machine_zone()
    if not zone.is_known:
        warnings.warn(zone.warning("time_zone='Europe/Berlin' or TZ=Europe/Berlin"), RuntimeWarning, stacklevel=3)
    return zone.zone_id


def machine_zone() -> MachineZone:
    name = _chosen_zone() or next(filter(_agrees, _claimed_names()), None) or _zone_by_rules()
    if name is None:
        return MachineZone(_offset_id(_system_offset(int(time.time()))), is_known=False)
    return MachineZone("UTC" if is_utc(name) else name)


def _chosen_zone() -> str | None:
    """Return the zone name or plain offset in the environment variable `TZ`, or None.

    That is the user's choice, even if the C library lacks the right file for it.

    `GMT-8` counts as neither a name nor an offset. It means eight hours east in `TZ`, and eight hours west as the zone
    of a session.
    """
    value = os.environ.get("TZ", "").removeprefix(":")
    if value in packaged_names() or value.startswith(("+", "-")):
        with suppress(RequestError):
            return normalised(value)
    return None


def _claimed_names() -> Iterator[str]:
    """Yield the zone names that the machine's settings state. They may be wrong."""
    if sys.platform == "win32":
        import tzlocal

        with suppress(LookupError, OSError):
            yield tzlocal.get_localzone_name()
    else:
        for path in (os.environ.get("TZ", ""), os.path.realpath("/etc/localtime")):
            yield path.rpartition("zoneinfo/")[2]
        with suppress(OSError, ValueError):
            yield Path("/etc/timezone").read_text(encoding="ascii").strip()


def _agrees(name: str) -> bool:
    """True if the zone has the C library's offset on every day of this year.

    The system's files may be older than a change of the zone. So it is also enough if the zone agrees in the last year
    that these files fully cover.
    """
    if name not in packaged_names():
        return False
    years = [time.gmtime().tm_year]
    if (rules_year := system_rules_year()) is not None:
        years.append(rules_year - 1)
    zone = load_zone(name)
    return any(all(_matches(zone, _samples(year, year))) for year in years)


def _zone_by_rules() -> str | None:
    year = time.gmtime().tm_year
    return _closest_zone(_samples(year, year), _samples(_FIRST_YEAR, year, step_days=30))


@lru_cache(1)
def _closest_zone(this_year: _Samples, history: _Samples) -> str | None:
    """Return the zone that has the machine's offsets throughout this year, and agrees with them furthest into the past.

    Returns None if no zone fits this year. This reads all zones.

    Most data is recent, so a recent mismatch outweighs any agreement in earlier decades.
    """
    _, offset = this_year[0]
    # The fixed offset comes first, so that it wins a tie.
    zones: dict[str, tzinfo] = {_offset_id(offset): timezone(offset)}
    zones |= {name: load_zone(name) for name in place_names()}
    agreeing = [name for name, zone in zones.items() if all(_matches(zone, this_year))]
    return max(agreeing, key=lambda name: list(_matches(zones[name], history[::-1])), default=None)


def _samples(first_year: int, last_year: int, step_days: int = 1) -> _Samples:
    first_s, end_s = (int(datetime(year, 1, 1, 12, tzinfo=UTC).timestamp()) for year in (first_year, last_year + 1))
    return tuple((time_s, _system_offset(time_s)) for time_s in range(first_s, end_s, step_days * _DAY_S))


def _matches(zone: tzinfo, samples: _Samples) -> Iterator[bool]:
    return (datetime_at(time_s, zone).utcoffset() == offset for time_s, offset in samples)


def _system_offset(time_s: int) -> timedelta:
    return timedelta(seconds=time.localtime(time_s).tm_gmtoff)


def _offset_id(offset: timedelta) -> str:
    return normalised(f"{datetime.now(timezone(offset)):%z}") if offset else "UTC"
