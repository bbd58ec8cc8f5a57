"""Divides devices with different columns among scans.

A page has every column of its scan for every device. So devices share a scan only if few of these cells are unwanted.
"""

from collections.abc import Iterator, Mapping, Sequence
from math import inf

from iotdb_cluster.columns.blocks import ColumnKey

_CELLS_PER_SERIES = 4
_SPARE_CELLS = 1_024
"""The pairs of a device and a column that a scan may have beyond `_CELLS_PER_SERIES` for each wanted series."""


def packed[Device](
    alike: Mapping[frozenset[ColumnKey], Sequence[Device]], most_columns: float = inf
) -> Iterator[list[Device]]:
    """Yield the devices of each scan. `alike` has the devices by their wanted columns, and these stay together."""
    devices: list[Device] = []
    keys: frozenset[ColumnKey] = frozenset()
    series_count = 0
    for own_keys, own_devices in alike.items():
        own_count = len(own_keys) * len(own_devices)
        width = len(keys | own_keys)
        most_cells = _CELLS_PER_SERIES * (series_count + own_count) + _SPARE_CELLS
        if devices and (width > most_columns or width * (len(devices) + len(own_devices)) > most_cells):
            yield devices
            devices = []
            keys = frozenset()
            series_count = 0
        devices += own_devices
        keys |= own_keys
        series_count += own_count
    if devices:
        yield devices
