"""Looks up what the cluster has at the series and times of some points."""

from collections.abc import Iterator

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.comparing.points import POINT, Names, Points
from iotdb_cluster.client.calls.device_calls import rows_in
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.collisions.finding import fingerprints
from iotdb_cluster.columns.blocks import Positions
from iotdb_cluster.columns.comparison import same_values
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.point_groups import PointGroup, point_groups
from iotdb_cluster.columns.values import DECIMALS, Times, Values

PAIR = np.dtype([*POINT.descr, ("stored", "i8"), ("stored_type", "i1")])
"""A point of a file, with the fingerprint and the type of the value in the cluster."""
MISSING = -1
"""The stored type of a point that the cluster lacks."""

_RANGES_MAX = 16
_WIDE_GAP = 100
"""A gap between timestamps may be left out of the scans if it exceeds this multiple of the median step."""


def read_back(session: InternalSession, points: Points, names: Names, cells_max: float = np.inf) -> Points:
    """Pair each point with the stored value. After `cells_max` cells were read, the other points count as missing."""
    pairs = np.zeros(len(points), PAIR)
    for field, *_ in POINT.descr:
        pairs[field] = points[field]
    pairs["stored_type"] = MISSING
    if not len(points):
        return pairs
    index = _Index(points)
    for first, last in _ranges_of(index.times):
        is_within = (points["time"] >= first) & (points["time"] <= last)
        for measurements, devices in index.devices_by_measurements(is_within).items():
            paths, wanted = ([names.texts[number] for number in numbers] for numbers in (devices, measurements))
            for block in session.scan_pages(paths, wanted, first, last):
                rows = rows_in(block)
                for group in point_groups(rows):
                    index.take(group, names)
                cells_max -= rows.cell_count
                if cells_max < 0:
                    return index.fill(pairs)
    return index.fill(pairs)


def are_equal(pairs: Points) -> Mask:
    """True for the points that the cluster has with their value. A series may have been widened since the export."""
    is_equal = np.zeros(len(pairs), np.bool_)
    for has_kind, values in _by_kind_of_value(pairs["type"], pairs["value"]):
        for has_stored_kind, stored in _by_kind_of_value(pairs["stored_type"], pairs["stored"]):
            if (own := has_kind & has_stored_kind).any():
                is_equal |= own & same_values(values, stored)
    is_equal &= pairs["stored_type"] != MISSING
    return is_equal


def _by_kind_of_value(types: NDArray[np.int8], prints: NDArray[np.int64]) -> list[tuple[Mask, Values]]:
    """Return a mask of the decimals and one of the other values, each with all fingerprints read as such values."""
    is_decimal = np.isin(types, list(DECIMALS))
    return [(is_decimal, prints.view(np.float64)), (~is_decimal, prints)]


def _ranges_of(times: Times) -> Iterator[tuple[int, int]]:
    """Cover sorted times by a few ranges that leave out the widest gaps.

    Otherwise one stray timestamp would make each batch read years of points.
    """
    steps = np.diff(times.astype(np.float64))
    wide = np.flatnonzero(steps > _WIDE_GAP * np.median(steps)) if len(steps) else np.zeros(0, np.intp)
    widest = wide[np.argsort(-steps[wide])[: _RANGES_MAX - 1]]
    for part in np.split(times, np.sort(widest) + 1):
        yield int(part[0]), int(part[-1])


class _Index:
    """Matches stored values to some points, by their distinct series and timestamps."""

    def __init__(self, points: Points) -> None:
        self.times, time_of = np.unique(points["time"], return_inverse=True)
        series = _series_keys(points["device"], points["measurement"])
        self._series, self._series_of = np.unique(series, return_inverse=True)
        self._keys, self._key_of = np.unique(self._series_of * len(self.times) + time_of, return_inverse=True)
        self._values = np.zeros(len(self._keys), np.int64)
        self._types = np.full(len(self._keys), MISSING, np.int8)

    def devices_by_measurements(self, is_wanted: Mask) -> dict[tuple[int, ...], list[int]]:
        """Group the devices of the wanted points by their measurements, so that no scan reads other series."""
        of_device: dict[int, list[int]] = {}
        for key in self._series[np.flatnonzero(np.bincount(self._series_of[is_wanted]))].tolist():
            device, measurement = divmod(key, 2**32)
            of_device.setdefault(device, []).append(measurement)
        groups: dict[tuple[int, ...], list[int]] = {}
        for device, measurements in of_device.items():
            groups.setdefault(tuple(measurements), []).append(device)
        return groups

    def take(self, group: PointGroup, names: Names) -> None:
        """Record those of some stored points that are looked for."""
        devices, measurements = map(names.numbers_of, zip(*group.series, strict=True))
        series_of, has_series = _find(self._series, _series_keys(devices, measurements))
        time_of, has_time = _find(self.times, group.times)
        places, is_found = _find(self._keys, series_of[group.series_of] * len(self.times) + time_of)
        is_found &= has_time & has_series[group.series_of]
        self._values[places[is_found]] = fingerprints(group.values[is_found])
        self._types[places[is_found]] = group.data_type

    def fill(self, pairs: Points) -> Points:
        pairs["stored"] = self._values[self._key_of]
        pairs["stored_type"] = self._types[self._key_of]
        return pairs


def _series_keys(devices: NDArray[np.integer], measurements: NDArray[np.integer]) -> NDArray[np.int64]:
    return np.asarray(devices.astype(np.int64) * 2**32 + measurements, np.int64)


def _find(ordered: NDArray[np.int64], wanted: NDArray[np.int64]) -> tuple[Positions, Mask]:
    """Find the position of each wanted number, and whether it is there."""
    places = ordered.searchsorted(wanted).clip(max=len(ordered) - 1)
    return places, ordered[places] == wanted
