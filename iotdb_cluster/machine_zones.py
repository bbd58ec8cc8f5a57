"""Finds the time zone of this machine.

A zone name or an offset in the environment variable `TZ` is the user's choice. Otherwise tzlocal reads the name from
the machine's settings. That name may be wrong: a container's mount on `/etc/localtime` replaces the rules behind the
link, but not its name. So the name counts only if its zone gives the times that `date` shows.
"""

import os
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.zone_rules import is_utc, load_zone, packaged_names

NO_ZONE = "the settings of this machine do not name the time zone that its clock follows"


class MachineZone(NamedTuple):
    """The time zone that was found for this machine."""

    zone_id: str
    is_known: bool = True
    """If False, `zone_id` is only the present offset, which is wrong in another season."""

    def warning(self, option: str) -> str:
        return f"{NO_ZONE}, so times are in {self.zone_id} all year. Name the zone, as in {option}"


def machine_zone() -> MachineZone:
    """Return the zone of this machine. A machine that names none, but runs on UTC all year, has the zone UTC."""
    name = _chosen_zone() or next(filter(_is_followed, (_configured_name(), "UTC")), None)
    if name is None:
        return MachineZone(normalised(f"{datetime.now(UTC).astimezone():%z}"), is_known=False)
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


def _configured_name() -> str | None:
    """Return the zone name in the machine's settings, or None if they have none or contradict each other."""
    import tzlocal  # A command starts faster without it, if `TZ` is set.

    try:
        return tzlocal.get_localzone_name()
    except LookupError, OSError, ValueError:
        return None


def _is_followed(name: str | None) -> bool:
    """True if the C library has the offset of this zone on each day of the past year."""
    if name is None or name not in packaged_names():
        return False
    zone, now = load_zone(name), datetime.now(UTC)
    days = (now - timedelta(days=number) for number in range(365))
    return all(day.astimezone(zone).utcoffset() == day.astimezone().utcoffset() for day in days)
