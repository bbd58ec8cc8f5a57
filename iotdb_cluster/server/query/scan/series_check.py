"""Makes a query fail instead of missing the rows of a series that is deleted or renamed while it runs."""

from collections.abc import Callable, Iterable
from copy import copy
from functools import cache

from iotdb_cluster.columns.listed_series import (
    MeasurementsByDevice,
    check_listed,
    covering_patterns,
    measurements_of_devices,
)
from iotdb_cluster.server.query.scan.device_kinds import list_devices
from iotdb_cluster.server.query.scan.routes import GroupVersion, RouteFinder


def expecting(finder: RouteFinder, expected: Callable[[], MeasurementsByDevice]) -> RouteFinder:
    """Return a copy of a finder whose scans raise `TypeChanged` if a device that they read lacks an expected series.

    The series must have been looked up through `finder`. `expected` is called only if a schema has changed since then.
    """
    checked = copy(finder)
    checked.check_series = _SeriesCheck(finder, cache(expected)).check
    return checked


class _SeriesCheck:
    def __init__(self, finder: RouteFinder, expected: Callable[[], MeasurementsByDevice]) -> None:
        self._finder = finder
        self._expected = expected
        self._listings: dict[str, tuple[GroupVersion, dict[str, frozenset[str]]]] = {}
        """The last listing of each pattern, with the version that a data group had before it."""

    async def check(self, version: GroupVersion | None, devices: Iterable[str]) -> None:
        """Check the devices of a page, given the version of their data group after it was read, if that is known."""
        if version is not None and version.schema == self._finder.first_versions.get(version.group):
            return
        expected = self._expected()
        for pattern, own in covering_patterns([device for device in devices if device in expected]).items():
            listed_at, listed = self._listings.get(pattern, (None, {}))
            if version is None or version != listed_at:
                listed = measurements_of_devices(await list_devices(self._finder, pattern, None))
                if version is not None:
                    self._listings[pattern] = version, listed
            check_listed(own, expected, listed)
