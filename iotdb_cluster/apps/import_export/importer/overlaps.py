"""Counts the points that have the same series and time as another one, with flat memory.

The survey marks the times that may occur twice. Most files have none. Otherwise, one more pass writes the points at
those times into files by their hash, and each file is sorted in memory.
"""

import tempfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeAlias

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.cells.values import mask_of
from iotdb_cluster.apps.import_export.importer.reader import Reader, Rows
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.paths import series_path

Points: TypeAlias = NDArray[Any]
"""Records of `_POINT`. Devices and measurements are numbered, and a value is a fingerprint."""
Names: TypeAlias = tuple[Sequence[str], NDArray[np.intp]]
"""Distinct names, and for each point the position of its name."""

BUCKET_POINTS = 500_000
_BUCKETS_MAX = 4_096
_MARK_BITS = 22
_POINT = np.dtype([("device", np.int32), ("measurement", np.int32), ("time", np.int64), ("value", np.int64)])
_GOLDEN = np.uint64(0x9E3779B97F4A7C15)


@dataclass(slots=True)
class Repeats:
    """The points that a later one replaces."""

    points: int = 0
    rows: int = 0
    """The number of rows in which such a point has another value, which is lost."""
    series: str = ""
    """An example of those."""
    time: int = 0


class Overlaps:
    def __init__(self) -> None:
        self._marks: NDArray[np.bool_] | None = None
        """By the hash of a time: whether it may occur twice."""
        self._ranges: dict[str, tuple[int, int]] = {}
        """The first and the last time of each device so far."""
        self._points_max = 0
        self._numbers: dict[str, int] = {}

    def take(self, reader: Reader, rows: Rows) -> None:
        in_headings = list({column.device for column in reader.columns.measured})
        used = np.flatnonzero(np.bincount(rows.keys)).tolist()
        devices = {key: [reader.keys[key].device] if reader.columns.devices else in_headings for key in used}
        self.take_times(rows.times, rows.keys, devices, len(rows.times) * len(reader.columns.measured))

    def take_times(
        self, times: Times, keys: NDArray[np.intp], devices: Mapping[int, Sequence[str]], points: int
    ) -> None:
        """Mark the times that occur twice with one key, or that lie among earlier rows of the key's devices."""
        self._points_max += points
        if len(devices) > 1 or not (times[1:] > times[:-1]).all():
            order = np.lexsort((times, keys))
            times, keys = times[order], keys[order]
            self._mark(times[1:][(times[1:] == times[:-1]) & (keys[1:] == keys[:-1])])
        begins = np.flatnonzero(np.diff(keys, prepend=-1))
        for key, own in zip(keys[begins].tolist(), np.split(times, begins[1:]), strict=True):
            low, high = int(own[0]), int(own[-1])
            for device in devices[key]:
                first, last = self._ranges.get(device, (high + 1, low - 1))
                if low <= last and high >= first:
                    self._mark(own[(own >= first) & (own <= last)])
                self._ranges[device] = min(first, low), max(last, high)

    def _mark(self, times: Times) -> None:
        if len(times):
            self._marks = np.zeros(1 << _MARK_BITS, np.bool_) if self._marks is None else self._marks
            self._marks[_hashed(times)] = True

    def marked(self, times: Times) -> NDArray[np.intp]:
        """The positions of the times that may occur twice."""
        return np.zeros(0, np.intp) if self._marks is None else np.flatnonzero(self._marks[_hashed(times)])

    def points(self, devices: Names, measurements: Names, times: Times, values: NDArray[np.int64] | int) -> Points:
        """Points in the form that `count` takes."""
        points = np.empty(len(times), _POINT)
        for part, (names, codes) in ("device", devices), ("measurement", measurements):
            points[part] = np.array([self._numbers.setdefault(name, len(self._numbers)) for name in names])[codes]
        points["time"], points["value"] = times, values
        return points

    def points_of(self, reader: Reader, rows: Rows) -> Points:
        """The same for the marked rows of a table."""
        rows = rows.take(self.marked(rows.times))
        used, codes = np.unique(rows.keys, return_inverse=True)
        keys = [reader.keys[key] for key in used.tolist()]
        found = [np.zeros(0, _POINT)]
        if not keys:
            return found[0]
        for each in rows.values:
            is_valid = mask_of(each.array.is_valid())
            devices = [key.device or each.column.device for key in keys], codes[is_valid]
            measurements = [key.measurement or each.column.measurement for key in keys], codes[is_valid]
            found.append(
                self.points(devices, measurements, rows.times[is_valid], _fingerprints(each.array.drop_null()))
            )
        return np.concatenate(found)

    def count(self, batches: Iterable[Points], directory: Path) -> Repeats:
        """Count exactly. `batches` has all points at marked times, and is read only if there are such times."""
        found = Repeats()
        if self._marks is None:
            return found
        buckets = min(_BUCKETS_MAX, self._points_max // BUCKET_POINTS + 1)
        with tempfile.TemporaryDirectory(dir=directory) as temporary:
            for batch in batches:
                # Reducing each batch keeps a bucket small even if all rows have the same time.
                points = self._reduced(batch, found)
                places = _hashed(points["time"] + points["device"]) % buckets
                order = np.argsort(places, kind="stable")
                used, begins = np.unique(places[order], return_index=True)
                for place, part in zip(used.tolist(), np.split(points[order], begins[1:]), strict=False):
                    with Path(temporary, str(place)).open("ab") as file:
                        file.write(part.tobytes())
            for path in sorted(Path(temporary).iterdir()):
                self._reduced(np.fromfile(path, _POINT), found)
        return found

    def _reduced(self, points: Points, found: Repeats) -> Points:
        """Keep the last point of each series and time, and count the others."""
        points = points[np.lexsort((points["time"], points["measurement"], points["device"]))]
        is_replaced = np.zeros(len(points), np.bool_)
        is_replaced[:-1] = np.logical_and.reduce(
            [np.diff(points[part]) == 0 for part in ("device", "measurement", "time")]
        )
        found.points += int(is_replaced.sum())
        lost = points[:-1][is_replaced[:-1] & (np.diff(points["value"]) != 0)]
        if len(lost):
            # A row has a point in each column, so count the column that loses most.
            found.rows += int(np.unique(lost["measurement"], return_counts=True)[1].max())
            if not found.series:
                names = list(self._numbers)
                found.series = series_path(names[lost["device"][0]], names[lost["measurement"][0]])
                found.time = int(lost["time"][0])
        kept: Points = points[~is_replaced]
        return kept


def _hashed(times: Times) -> NDArray[np.intp]:
    return ((times.astype(np.uint64) * _GOLDEN) >> np.uint64(64 - _MARK_BITS)).astype(np.intp)


def _fingerprints(values: pa.Array) -> NDArray[np.int64]:
    """Numbers that are equal for equal values."""
    if pa.types.is_string(values.type) or pa.types.is_binary(values.type):
        return np.array([hash(each) for each in values.to_pylist()], np.int64)
    numbers: NDArray[Any] = values.to_numpy(zero_copy_only=False)
    return numbers.astype(np.float64).view(np.int64) if numbers.dtype.kind == "f" else numbers.astype(np.int64)
