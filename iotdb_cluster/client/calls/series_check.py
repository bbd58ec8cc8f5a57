"""Makes a client's reads fail instead of missing the rows of a series that is deleted or renamed between them."""

from collections.abc import Iterable, Sequence
from typing import Protocol

from iotdb_cluster.columns.device_pages import Devices
from iotdb_cluster.columns.listed_series import (
    MeasurementsByDevice,
    check_listed,
    covering_patterns,
    measurements_of_devices,
)


class Listings(Protocol):
    """The part of `DeviceCalls` that `SeriesCheck` needs."""

    def own_version(self, pattern: str) -> int:
        """Return a number that changes with the series that a pattern matches."""

    def devices(self, pattern: str) -> Devices:
        """List the devices with series that a pattern matches."""


class SeriesCheck:
    """Tells which series some devices have now. It lists them again only if their schema version has changed.

    Paths and names are in stored form. A series that the user may not read counts as missing.
    """

    def __init__(self, calls: Listings, devices: Sequence[str]) -> None:
        self._calls = calls
        self._pattern_of = {device: pattern for pattern, own in covering_patterns(devices).items() for device in own}
        self._versions: dict[str, int] = {}
        self._listed: dict[str, dict[str, frozenset[str]]] = {}

    def present(self, devices: Sequence[str]) -> dict[str, frozenset[str]]:
        """Return the measurements that each of these devices has now."""
        for pattern in dict.fromkeys(map(self._pattern_of.__getitem__, devices)):
            version = self._calls.own_version(pattern)
            if version != self._versions.get(pattern):
                self._listed[pattern] = measurements_of_devices(self._calls.devices(pattern))
                self._versions[pattern] = version
        return {device: self._listed[self._pattern_of[device]].get(device, frozenset()) for device in devices}

    def check(self, devices: Iterable[str], expected: MeasurementsByDevice) -> None:
        """Raise `TypeChanged` if one of these devices lacks an expected measurement. Call this after reading them."""
        wanted = [device for device in devices if expected.get(device)]
        check_listed(wanted, expected, self.present(wanted))
