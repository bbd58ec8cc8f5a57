"""Reads many series in few scans, also if each device has measurements with its own names."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import batched
from typing import NamedTuple

import numpy as np

from iotdb_cluster.client.calls.device_calls import DeviceCalls
from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.types.devices import Aggregation, DeviceScan, Partial, PartialFunction, RowChoice

_DEVICES_AT_ONCE = 500
_CELLS_AT_ONCE = 1 << 16
"""The most devices times columns of a scan of several devices. A scan asks each device for the columns of all."""
_PARTIALS_AT_ONCE = 2_000


class ScannedSeries(NamedTuple):
    """The devices of one scan, and the columns that any of them needs."""

    devices: list[str]
    keys: set[ColumnKey]


def scans_of(series: Iterable[tuple[str, Collection[ColumnKey]]]) -> Iterator[ScannedSeries]:
    """Divide distinct devices, each with its wanted columns, into scans. The devices keep their order."""
    scan = ScannedSeries([], set())
    for device, keys in series:
        width = len(scan.keys) + len(set(keys) - scan.keys)
        if scan.devices and (len(scan.devices) == _DEVICES_AT_ONCE or width * (len(scan.devices) + 1) > _CELLS_AT_ONCE):
            yield scan
            scan = ScannedSeries([], set())
        scan.devices.append(device)
        scan.keys.update(keys)
    if scan.devices:
        yield scan


def partial_aggregates(
    calls: DeviceCalls, function: PartialFunction, series: Mapping[str, Collection[ColumnKey]], first: int, last: int
) -> Iterator[tuple[str, str, int]]:
    """Yield the device, the measurement and the count or time of the given series, which are keyed by their device.

    A series may be yielded several times, for different parts of the time range, or not at all if it has no point.
    """
    for devices, keys in scans_of(sorted(series.items())):
        for some in batched(sorted(keys), _PARTIALS_AT_ONCE, strict=False):
            partials = tuple(Partial(function, key) for key in some)
            aggregation = Aggregation(list(range(len(devices))), partials)
            for block in calls.query(DeviceScan(devices, None, first, last, RowChoice.ALL, aggregation=aggregation)):
                places = np.arange(len(block.devices)).repeat(block.counts)
                for key, partial in zip(some, partials, strict=True):
                    if (column := block.columns.get(partial.column)) is None:
                        continue
                    present = column.present(places)
                    if function is PartialFunction.COUNT:
                        present = present.where(present.values > 0)
                    for place, number in zip(present.times.tolist(), present.values.tolist(), strict=True):
                        if key in series[block.devices[place]]:
                            yield block.devices[place], key[0], number
