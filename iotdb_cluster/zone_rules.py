"""The one source of the rules of named time zones: the newer of the system's files and the package `tzdata`.

`ZoneInfo(name)` always prefers the system's files, however old they are. So no other module may call it.
"""

import zoneinfo
from collections.abc import Callable
from datetime import tzinfo
from functools import cache
from importlib import resources
from pathlib import Path
from zoneinfo import ZoneInfo

import tzdata  # type: ignore[import-untyped]

UPDATE_ADVICE = "pip install --upgrade tzdata, or update the system's package tzdata, and restart the node"

_loaded: dict[str, tzinfo] = {}
"""The zones that this process has used, by name.

A process reads each zone once, so its rules do not change while it runs.
"""


class _PackagedZone(ZoneInfo):
    """A zone from the package `tzdata` that can be pickled.

    Python refuses to pickle a zone that was read from a file, and with it all times in that zone.
    """

    def __reduce__(self) -> tuple[Callable[[str], tzinfo], tuple[str]]:
        return named_zone, (self.key,)


def rules_version() -> str:
    """Return the release of the IANA database that this process follows, such as `2026b`."""
    return max(_system_version(), str(tzdata.IANA_VERSION))


def named_zone(name: str) -> tzinfo:
    """Return the time zone with this name, and remember it as in use.

    Raises `ZoneInfoNotFoundError`, `ValueError` or `OSError` for a name that is no zone.
    """
    if name not in _loaded:
        _loaded[name] = load_zone(name)
    return _loaded[name]


def zones_in_use() -> list[str]:
    """Return the names of the zones that this process has needed, in the order of their first use."""
    return list(_loaded)


def zone_of_format_7(name: str) -> tzinfo:
    """Return a zone as releases before 0.7.0 loaded it, preferring the system's files.

    The continuous queries of those releases have computed their time windows with these rules.
    """
    return ZoneInfo(name)


@cache
def zone_names() -> frozenset[str]:
    """Return the names of all zones in the system's files or in the package `tzdata`."""
    return frozenset(zoneinfo.available_timezones())


def is_utc(name: str) -> bool:
    return name.removeprefix("Etc/") in ("UTC", "UCT", "Universal", "Zulu")


def place_names() -> list[str]:
    """Return the names of the zones of all countries, without old spellings."""
    lines = resources.files(tzdata).joinpath("zoneinfo", "zone.tab").read_text(encoding="utf-8").splitlines()
    return [line.split("\t")[2] for line in lines if not line.startswith("#")]


def load_zone(name: str) -> tzinfo:
    """Load a zone like `named_zone`, but without counting it as in use.

    A mount on the link `/etc/localtime` overwrites one of the system's files, usually that of UTC. So these files are
    read only if they can have newer rules, or if the package `tzdata` lacks the zone.
    """
    may_be_newer = _system_version() > tzdata.IANA_VERSION and not is_utc(name)
    if may_be_newer or name not in packaged_names():
        return ZoneInfo(name)
    with resources.files(tzdata).joinpath("zoneinfo", *name.split("/")).open("rb") as file:
        return _PackagedZone.from_file(file, key=name)


@cache
def packaged_names() -> frozenset[str]:
    return frozenset(resources.files(tzdata).joinpath("zones").read_text(encoding="ascii").split())


@cache
def _system_version() -> str:
    """Return the IANA release of the system's zone files.

    It is empty if the system has no such files, or does not name their release. Linux names it in `tzdata.zi`, and
    macOS in `+VERSION`.
    """
    for path in (Path(directory, name) for directory in zoneinfo.TZPATH for name in ("tzdata.zi", "+VERSION")):
        try:
            with path.open(encoding="ascii", errors="replace") as file:
                version = file.readline(100).removeprefix("# version").strip()
        except OSError:
            continue
        return version if version[:4].isdigit() else ""
    return ""
