"""Looks up what the cluster has at the series and times of some points."""

from collections.abc import Iterator

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.points import POINT, Names, Points
from iotdb_cluster.client.calls.device_calls import DeviceBlock
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.tables.collisions import fingerprints
from iotdb_cluster.storage.columns.blocks import Positions
from iotdb_cluster.storage.columns.frames import Mask
from iotdb_cluster.storage.columns.sparse import SparseColumns
from iotdb_cluster.storage.columns.values import DECIMALS, Times, Values
from iotdb_cluster.types.schema import DataType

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
                index.take(block, np.array(devices)[block.positions], names)
                columns = block.columns
                cells_max -= columns.points if isinstance(columns, SparseColumns) else len(block) * len(columns)
                if cells_max < 0:
                    return index.fill(pairs)
    return index.fill(pairs)


def are_equal(pairs: Points) -> Mask:
    """True for the points that the cluster has with their value. A series may have been widened since the export."""
    is_decimal, is_stored_decimal = (np.isin(pairs[field], list(DECIMALS)) for field in ("type", "stored_type"))
    is_widened = is_stored_decimal & ~is_decimal & (pairs["type"] != DataType.TEXT)
    values = np.where(is_widened, fingerprints(pairs["value"].astype(np.float64)), pairs["value"])
    is_equal: Mask = (pairs["stored_type"] != MISSING) & (values == pairs["stored"])
    return is_equal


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

    def take(self, block: DeviceBlock, devices: NDArray[np.int64], names: Names) -> None:
        time_of, has_time = _find(self.times, block.times)
        if isinstance(block.columns, SparseColumns):
            device_of = devices.repeat(block.counts)
            for data_type, listed in block.columns.cells.items():
                cells = listed.where(has_time[listed.rows])
                numbers = cells.columns_in({cells.names[at]: names.number_of(cells.names[at]) for at in cells.used})
                series_of, has_series = _find(self._series, _series_keys(device_of[cells.rows], numbers))
                cells = cells.where(has_series)
                self._note(series_of[has_series], time_of[cells.rows], cells.values, data_type)
            return
        for (name, data_type), column in block.columns.items():
            series_of, has_series = _find(self._series, _series_keys(devices, names.number_of(name)))
            is_candidate = has_time & has_series.repeat(block.counts)
            rows = np.flatnonzero(is_candidate if column.valid is None else is_candidate & column.valid)
            self._note(series_of.repeat(block.counts)[rows], time_of[rows], column.values[rows], data_type)

    def _note(self, series_of: Positions, time_of: Positions, values: Values, data_type: DataType) -> None:
        """Record those of some stored points that are looked for, given the numbers of their series and times."""
        places, is_found = _find(self._keys, series_of * len(self.times) + time_of)
        self._values[places[is_found]] = fingerprints(values[is_found])
        self._types[places[is_found]] = data_type

    def fill(self, pairs: Points) -> Points:
        pairs["stored"] = self._values[self._key_of]
        pairs["stored_type"] = self._types[self._key_of]
        return pairs


def _series_keys(devices: NDArray[np.integer], measurements: NDArray[np.integer] | int) -> NDArray[np.int64]:
    return np.asarray(devices.astype(np.int64) * 2**32 + measurements, np.int64)


def _find(ordered: NDArray[np.int64], wanted: NDArray[np.int64]) -> tuple[Positions, Mask]:
    """Find the position of each wanted number, and whether it is there."""
    places = ordered.searchsorted(wanted).clip(max=len(ordered) - 1)
    return places, ordered[places] == wanted
