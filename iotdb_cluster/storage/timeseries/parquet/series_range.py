"""The range of series of a data file, by which readers choose their files (docs/internals/storage.md, "Tiles")."""

from bisect import bisect_left
from collections.abc import Sequence
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.types.helpers.name_caches import cache_of_names


class SeriesRange(NamedTuple):
    """The least and the greatest device and measurement of a file, by their stored names.

    A wrong range would hide points without an error. So `parquet/usable.py` compares it with the file's content.
    """

    first_device: str
    last_device: str
    first_measurement: str
    last_measurement: str

    def meets(self, devices: Sequence[str], measurements: Sequence[str] | None) -> bool:
        """Tell whether the range includes one of these devices and one of these measurements.

        Both lists must be sorted. None stands for all measurements.
        """
        if not _has_any(devices, self.first_device, self.last_device):
            return False
        return measurements is None or _has_any(measurements, self.first_measurement, self.last_measurement)


@cache_of_names(1_024)
def series_range(*names: str) -> SeriesRange:
    """Return a `SeriesRange`. Raise `ValueError` for an impossible one.

    Most files of a plant have equal ranges, and these share one object.
    """
    if len(names) != len(SeriesRange._fields) or set(map(type, names)) != {str}:
        raise ValueError(f"{names!r:.200} is not a range of series")
    series = SeriesRange(*names)
    if series.first_device > series.last_device or series.first_measurement > series.last_measurement:
        raise ValueError(f"the range of series {names!r:.200} ends before it begins")
    return series


def series_range_of(index: FileIndex) -> SeriesRange:
    measurements = index.columns or [""]
    return series_range(min(index.devices), max(index.devices), min(measurements), max(measurements))


def _has_any(names: Sequence[str], first: str, last: str) -> bool:
    at = bisect_left(names, first)
    return at < len(names) and names[at] <= last
