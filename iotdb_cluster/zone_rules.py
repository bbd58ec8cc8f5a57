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
"""A process reads each zone once, so its rules do not change while it runs."""


class _PackagedZone(ZoneInfo):
    """A zone of the package. Python refuses to pickle a zone from a file, and with it all times in that zone."""

    def __reduce__(self) -> tuple[Callable[[str], tzinfo], tuple[str]]:
        return named_zone, (self.key,)


def rules_version() -> str:
    """The release of the IANA database that this process follows, such as `2026b`."""
    return max(_system_version(), str(tzdata.IANA_VERSION))


def named_zone(name: str) -> tzinfo:
    """Raises `ZoneInfoNotFoundError`, `ValueError` or `OSError` for a name that is no zone."""
    if name not in _loaded:
        _loaded[name] = _load(name)
    return _loaded[name]


def zones_in_use() -> list[str]:
    """The names of the zones that this process has needed, in the order of their first use."""
    return list(_loaded)


def zone_of_format_7(name: str) -> tzinfo:
    """The zone as releases before 0.7.0 found it. Their continuous queries have computed their windows in it."""
    return ZoneInfo(name)


@cache
def zone_names() -> frozenset[str]:
    """The names that either source has."""
    return frozenset(zoneinfo.available_timezones())


def _load(name: str) -> tzinfo:
    if _system_version() >= tzdata.IANA_VERSION or name not in _packaged_names():
        return ZoneInfo(name)
    with resources.files(tzdata).joinpath("zoneinfo", *name.split("/")).open("rb") as file:
        return _PackagedZone.from_file(file, key=name)


@cache
def _packaged_names() -> frozenset[str]:
    return frozenset(resources.files(tzdata).joinpath("zones").read_text(encoding="ascii").split())


@cache
def _system_version() -> str:
    """Empty if the system has no zone files, or does not say which. Linux has the first file, and macOS the second."""
    for path in (Path(directory, name) for directory in zoneinfo.TZPATH for name in ("tzdata.zi", "+VERSION")):
        try:
            with path.open(encoding="ascii", errors="replace") as file:
                version = file.readline(100).removeprefix("# version").strip()
        except OSError:
            continue
        return version if version[:4].isdigit() else ""
    return ""
