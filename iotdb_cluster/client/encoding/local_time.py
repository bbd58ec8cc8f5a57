"""The time zone of this machine."""

import os
from datetime import datetime
from pathlib import Path

from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.dates.time_zones import normalised

_UTC_NAMES = frozenset({"UTC", "UCT", "Universal", "Zulu"})


def local_time_zone() -> str:
    """The id of this machine's time zone, such as `Europe/Berlin`; its present offset if it has no name."""
    for name in (os.environ.get("TZ", "").removeprefix(":"), _linked_zone(), _written_zone()):
        if name.removeprefix("Etc/") in _UTC_NAMES:
            return "UTC"
        try:
            return normalised(name)
        except RequestError:
            continue
    return normalised(f"{datetime.now().astimezone():%z}")


def _linked_zone() -> str:
    return os.path.realpath("/etc/localtime").partition("zoneinfo/")[2]


def _written_zone() -> str:
    """The zone in Debian's /etc/timezone. In many containers /etc/localtime is a copy and does not show it."""
    try:
        return Path("/etc/timezone").read_text(encoding="ascii").strip()
    except (OSError, ValueError):
        return ""
