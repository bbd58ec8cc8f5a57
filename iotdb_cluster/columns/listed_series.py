"""Compares the series that a reader expects with a later list of devices.

A scan finds no rows of a series that was deleted or renamed, which looks the same as the end of its data. Both the
queries of a node and the scans of a client tell the two apart in this way
(docs/internals/renames.md, "Reads meanwhile").
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

from iotdb_cluster.columns.device_pages import Devices
from iotdb_cluster.errors import TypeChanged
from iotdb_cluster.types.paths import WILDCARD, path_above, series_path, split_series
from iotdb_cluster.types.patterns import BELOW

FEW_DEVICES = 4
"""The most devices that are listed one by one."""

MeasurementsByDevice = Mapping[str, Collection[str]]


def measurements_of_paths(paths: Iterable[str]) -> dict[str, set[str]]:
    """Return the measurements of some series, by device."""
    measurements: dict[str, set[str]] = {}
    for device, name in map(split_series, paths):
        measurements.setdefault(device, set()).add(name)
    return measurements


def measurements_of_devices(devices: Devices) -> dict[str, frozenset[str]]:
    """Return the measurements of each listed device. Similar devices share one set."""
    of_kinds = [frozenset([name for name, _ in kind.measurements]) for kind in devices.kinds]
    return dict(zip(devices.paths, map(of_kinds.__getitem__, devices.kind_of.tolist()), strict=True))


def covering_patterns(devices: Sequence[str]) -> dict[str, list[str]]:
    """Return a few patterns that match all series of some devices, each with the devices that it is meant for."""
    if len(devices) <= FEW_DEVICES:
        return {series_path(device, WILDCARD): [device] for device in devices}
    # A pattern at the root would need all databases, and so also data groups that have none of the devices.
    by_top_node: dict[str, list[str]] = {}
    for device in devices:
        by_top_node.setdefault(device.split(".", 2)[1], []).append(device)
    patterns: dict[str, list[str]] = {}
    for own in by_top_node.values():
        patterns.setdefault(path_above([min(own), max(own)]) + BELOW, []).extend(own)
    return patterns


def check_listed(devices: Iterable[str], expected: MeasurementsByDevice, listed: Mapping[str, frozenset[str]]) -> None:
    """Raise `TypeChanged` if one of these devices has an expected measurement that is not listed."""
    for device in devices:
        names, present = expected.get(device, ()), listed.get(device, frozenset())
        if not present.issuperset(names):
            path = series_path(device, min(name for name in names if name not in present))
            raise TypeChanged(f"{path} was deleted or renamed while it was read: try again")
