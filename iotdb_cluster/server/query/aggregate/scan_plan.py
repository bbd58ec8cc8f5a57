"""Plans the device scans for an aggregation.

Series are arranged by device for the request, and by column for collecting the results.

A scan aggregates many devices in one request. The devices of a scan are divided into *result groups*, and the points of
each group are aggregated together. A group is usually a single device. A *sample* device stands for several devices
that the statement treats alike.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, chain, repeat
from typing import NamedTuple

import numpy as np

from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition
from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.frames import ranges
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.types.devices import SCAN_MAX_PARTIALS, Partial, PartialFunction
from iotdb_cluster.types.widening import wider_types

_NEEDED = {
    Function.COUNT: (PartialFunction.COUNT,),
    Function.SUM: (PartialFunction.COUNT, PartialFunction.SUM),
    Function.AVG: (PartialFunction.COUNT, PartialFunction.SUM),
    Function.MIN_TIME: (PartialFunction.MIN_TIME,),
    Function.MAX_TIME: (PartialFunction.MAX_TIME,),
    Function.MIN_VALUE: (PartialFunction.LEAST,),
    Function.MAX_VALUE: (PartialFunction.GREATEST,),
    Function.FIRST_VALUE: (PartialFunction.MIN_TIME, PartialFunction.FIRST),
    Function.LAST_VALUE: (PartialFunction.MAX_TIME, PartialFunction.LAST),
    Function.EXTREME: (PartialFunction.LEAST, PartialFunction.GREATEST),
}

_MOST_COLUMNS = SCAN_MAX_PARTIALS // 16
"""The maximum number of columns in one scan.

No column needs 16 partial aggregates, even with those that detect a widened type (`ScanColumn.probes`).
"""

_CELLS_PER_SERIES = 4
_SPARE_CELLS = 1_024
"""The cells that a scan may have beyond `_CELLS_PER_SERIES` for each wanted series.

A cell is a pair of a device and a column. A response has every column for every device, so devices share a scan only
while few of these cells are unwanted.
"""


class WantedSeries(NamedTuple):
    """A series to aggregate, with its position in the plan's list of series and the functions to compute.

    `key` is its measurement and data type.
    """

    position: int
    device: str
    key: ColumnKey
    functions: frozenset[Function]


class Members(NamedTuple):
    """The devices that each sample device of a plan stands for, because the statement treats them alike.

    The results of these devices are merged, unless `keeps_apart` is set.
    """

    of_sample: Mapping[str, Sequence[str]]
    conditions: Mapping[str, ScanCondition]
    """For some samples, a condition that the rows of their devices must meet in addition to the common one."""
    keeps_apart: bool = False


class ScanColumn:
    """One measurement and data type that a scan aggregates, and the result groups of devices for which it is wanted.

    The column's table of partial aggregates has a place for each of these groups.
    """

    def __init__(self, series: Sequence[WantedSeries], first_groups: Sequence[int], size: int, count: int) -> None:
        """Create the column for some series with the same measurement and type.

        The scan has `count` result groups. Each series takes `size` of them, beginning at its item in `first_groups`.
        """
        self.key = key = series[0].key
        self.positions = [one.position for one in series]
        self.groups_per_series = size
        self.place_of: Positions = np.full(count, -1, np.int64)
        """For each result group of the scan, its index in this column's partial aggregates, or -1 if it is unwanted."""
        self.place_of[ranges(np.array(first_groups), np.full(len(series), size))] = np.arange(len(series) * size)
        self.functions = frozenset[Function]().union(*{one.functions for one in series})
        needed = sorted(partial_functions(self.functions))
        self.partials = [Partial(function, key) for function in needed]
        self.probes = [Partial(needed[0], (key[0], wider)) for wider in wider_types(key[1])]
        """Extra partial aggregates that detect a change of the series to a wider type.

        A group has a result for a probe only if its series was widened after the query had looked it up.
        """


class PlannedScan:
    """The devices and columns of one scan, without time range or condition. Queries in several threads may share it."""

    def __init__(self, of_devices: Sequence[Sequence[WantedSeries]], members: Members | None) -> None:
        """Plan the scan. Each item of `of_devices` has the series of one device, or of one sample device."""
        names = [series[0].device for series in of_devices]
        read: Sequence[Sequence[str]] = [(name,) if members is None else members.of_sample[name] for name in names]
        self.devices = tuple(chain.from_iterable(read))
        is_merged = members is not None and not members.keeps_apart
        sizes = [1] * len(read) if is_merged else list(map(len, read))
        self.group_of: Positions = np.arange(sum(sizes))
        """The number of each device's result group. The points of the devices in one group are aggregated together."""
        if is_merged:
            self.group_of = self.group_of.repeat(list(map(len, read)))
        alike: dict[tuple[ColumnKey, int], list[tuple[WantedSeries, int]]] = {}
        for series, size, first_group in zip(of_devices, sizes, accumulate(sizes, initial=0), strict=False):
            for one in series:
                alike.setdefault((one.key, size), []).append((one, first_group))
        self.columns = [
            ScanColumn([one for one, _ in pairs], [group for _, group in pairs], size, sum(sizes))
            for (_, size), pairs in alike.items()
        ]
        self.partials = tuple(dict.fromkeys(chain.from_iterable(one.partials + one.probes for one in self.columns)))


def partial_functions(functions: Iterable[Function]) -> set[PartialFunction]:
    """Return the partial aggregates that a scan must compute for the given functions."""
    return {partial for function in functions for partial in _NEEDED[function]}


def planned_scans(wanted: Iterable[WantedSeries], members: Members | None = None) -> list[PlannedScan]:
    """Divide the wanted series among scans.

    Usually one scan serves all series, but very many measurements or very different devices need several.
    """
    of_device: dict[str, list[WantedSeries]] = {}
    for series in wanted:
        of_device.setdefault(series.device, []).append(series)
    alike: dict[frozenset[ColumnKey], list[Sequence[WantedSeries]]] = {}
    for of_one in of_device.values():
        for begin in range(0, len(of_one), _MOST_COLUMNS):
            some = of_one[begin : begin + _MOST_COLUMNS]
            alike.setdefault(frozenset([series.key for series in some]), []).append(some)
    return list(map(PlannedScan, _packed(alike), repeat(members)))


def _packed(
    alike: Mapping[frozenset[ColumnKey], Sequence[Sequence[WantedSeries]]],
) -> Iterator[list[Sequence[WantedSeries]]]:
    """Pack devices into scans with limited numbers of columns and unwanted cells, and yield the devices of each scan.

    A device with very many series is split into several lists of series. No scan gets two lists of one device, because
    at least one of them fills `_MOST_COLUMNS` by itself.
    """
    devices: list[Sequence[WantedSeries]] = []
    keys: frozenset[ColumnKey] = frozenset()
    series_count = 0
    for own_keys, own_devices in alike.items():
        own_count = len(own_keys) * len(own_devices)
        width = len(keys | own_keys)
        most_cells = _CELLS_PER_SERIES * (series_count + own_count) + _SPARE_CELLS
        if devices and (width > _MOST_COLUMNS or width * (len(devices) + len(own_devices)) > most_cells):
            yield devices
            devices = []
            keys = frozenset()
            series_count = 0
        devices += own_devices
        keys |= own_keys
        series_count += own_count
    if devices:
        yield devices
