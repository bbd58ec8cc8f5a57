"""Plans the device scans for an aggregation.

Series are arranged by device for the request, and by column for collecting the results.

A scan aggregates many devices in one request. The devices of a scan are divided into *result groups*, and the points of
each group are aggregated together. A group is usually a single device. A *sample* device stands for several devices
that the statement treats alike.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate, chain, repeat
from typing import NamedTuple

import numpy as np

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.columns.frames import ranges
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.scan.scan_conditions import ScanCondition
from iotdb_cluster.server.query.scan.scan_packing import packed
from iotdb_cluster.types.devices import SCAN_MAX_PARTIALS, Partial, PartialFunction
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.widening import NARROWER, wider_types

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

_MOST_COLUMNS_WITH_STRINGS = SCAN_MAX_PARTIALS // 16
"""The maximum number of columns in a scan of strings. A response has at least one whole row, however long they are.

No column needs 16 partial aggregates, even with those that detect a widened type (`SimilarColumns.probes`).
"""


class WantedSeries(NamedTuple):
    """A series to aggregate, with its position in the plan's list of series and the functions to compute.

    `key` is its measurement and data type.
    """

    position: int
    device: str
    key: ColumnKey
    functions: frozenset[Function]


_GroupedSeries = tuple[WantedSeries, int]
"""A series, and the number of its first result group in a scan."""


class Members(NamedTuple):
    """The devices that each sample device of a plan stands for, because the statement treats them alike.

    The results of these devices are merged, unless `keeps_apart` is set.
    """

    of_sample: Mapping[str, Sequence[str]]
    conditions: Mapping[str, ScanCondition]
    """For some samples, a condition that the rows of their devices must meet in addition to the common one."""
    keeps_apart: bool = False


class SimilarColumns:
    """Columns that a scan aggregates with the same functions, and the result groups for which each is wanted.

    A column is a measurement with a data type, and all these have the same type. They share one table of partial
    aggregates, which has a place for each wanted pair of a column and a group.
    """

    def __init__(self, series: Sequence[_GroupedSeries], functions: frozenset[Function], size: int, count: int) -> None:
        """Create the columns of some series. The scan has `count` result groups, and each series takes `size`."""
        numbers: dict[ColumnKey, int] = {}
        firsts = [numbers.setdefault(one.key, len(numbers)) * count + first_group for one, first_group in series]
        self.keys = keys = list(numbers)
        self.data_type = keys[0][1]
        self.positions = [one.position for one, _ in series]
        self.functions = functions
        self.groups_per_series = size
        self.place_of: Positions = np.full((len(keys), count), -1, np.int64)
        """For each column and result group, its index in the table of partial aggregates, or -1 if it is unwanted."""
        self.place_of.put(ranges(np.array(firsts), np.full(len(series), size)), np.arange(len(series) * size))
        needed = sorted(partial_functions(functions))
        self.partials = {function: list(map(Partial, repeat(function), keys)) for function in needed}
        """For each needed function, the partial aggregate of each column."""
        self.probes = [[Partial(needed[0], (name, wider)) for name, _ in keys] for wider in wider_types(self.data_type)]
        """For each wider type, extra partial aggregates that detect a change of a column's series to that type.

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
        functions: dict[ColumnKey, frozenset[Function]] = {}
        for one in chain.from_iterable(of_devices):
            if not one.functions <= functions.setdefault(one.key, one.functions):
                functions[one.key] |= one.functions
        alike: dict[tuple[DataType, frozenset[Function], int], list[_GroupedSeries]] = {}
        for series, size, first_group in zip(of_devices, sizes, accumulate(sizes, initial=0), strict=False):
            for one in series:
                alike.setdefault((one.key[1], functions[one.key], size), []).append((one, first_group))
        self.columns = [SimilarColumns(own, wanted, size, sum(sizes)) for (_, wanted, size), own in alike.items()]
        lists = [own for similar in self.columns for own in (*similar.partials.values(), *similar.probes)]
        self.partials = tuple(dict.fromkeys(chain.from_iterable(lists)))
        self.measurements = frozenset([name for name, _ in functions])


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
    most_columns = _most_columns([*chain.from_iterable(of_device.values())])
    alike: dict[frozenset[ColumnKey], list[Sequence[WantedSeries]]] = {}
    for of_one in of_device.values():
        for begin in range(0, len(of_one), most_columns):
            some = of_one[begin : begin + most_columns]
            alike.setdefault(frozenset([series.key for series in some]), []).append(some)
    # No scan gets two lists of one device, because at least one of them fills `most_columns` by itself.
    return list(map(PlannedScan, packed(alike, most_columns), repeat(members)))


def _most_columns(wanted: Sequence[WantedSeries]) -> int:
    """Return the maximum number of columns in one scan."""
    if any(series.key[1] is DataType.TEXT for series in wanted):
        return _MOST_COLUMNS_WITH_STRINGS
    functions = chain.from_iterable({series.functions for series in wanted})
    # A column may also need a probe for each type to which a series can be widened.
    return SCAN_MAX_PARTIALS // (len(partial_functions(functions)) + len(NARROWER))
