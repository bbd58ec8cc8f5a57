"""Aggregates whole classes of devices by one scan. A series of the plan stands for all those of its class."""

from array import array
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, product
from math import prod
from typing import NamedTuple

import numpy as np

from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.functions.partial_aggregates import Function, PartialAggregates, SeriesAggregates
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.predicates import AllOf, Never, Predicate, TimeTest, ValueTest
from iotdb_cluster.server.query.scan.devices import DeviceCursor
from iotdb_cluster.server.query.scan.group_tables import PARTIAL_NAMES
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.device_pages import DevicePage
from iotdb_cluster.storage.columns.filters import is_time_range, time_bounds
from iotdb_cluster.storage.columns.runs import Positions
from iotdb_cluster.storage.columns.widening import check_no_wider
from iotdb_cluster.types.devices import (
    Aggregation,
    Condition,
    DeviceScan,
    MeasurementTest,
    Partial,
    PartialFunction,
    RowChoice,
)
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.widening import wider_types

_MOST_TERMS = 16
"""An OR of ANDs is multiplied out, as long as that gives no more terms than this."""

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


class ScanCondition(NamedTuple):
    first: int
    last: int
    values: Condition


def scan_condition(predicate: Predicate | None, series: Sequence[KnownSeries]) -> ScanCondition | None:
    """A condition on the series of one device, as a scan tests it. None if it cannot."""
    first, last = LEAST_TIME, GREATEST_TIME
    values: Condition = ()
    for term in _conjuncts(predicate):
        if isinstance(term, TimeTest) and is_time_range(term.test):
            own_first, own_last = time_bounds(term.test)
            first, last = max(first, own_first), min(last, own_last)
        elif (own := _on_values(term, series)) is not None:
            values += own
        else:
            return None
    return ScanCondition(first, last, values)


def _conjuncts(predicate: Predicate | None) -> Iterator[Predicate]:
    if isinstance(predicate, AllOf):
        yield from chain.from_iterable(map(_conjuncts, predicate.terms))
    elif predicate is not None:
        yield predicate


def _on_values(predicate: Predicate, series: Sequence[KnownSeries]) -> Condition | None:
    match predicate:
        case TimeTest():
            return None
        case Never():
            return ((),)
        case ValueTest(position, _, test):
            return ((MeasurementTest(split_series(series[position].path)[1], test.op, test.constant.value),),)
    found = [own for term in predicate.terms if (own := _on_values(term, series)) is not None]
    if len(found) < len(predicate.terms):
        return None
    if isinstance(predicate, AllOf):
        return tuple(chain.from_iterable(found))
    if prod(map(len, found)) > _MOST_TERMS:
        return None
    return tuple(tuple(chain.from_iterable(choice)) for choice in product(*found))


class ClassAggregator:
    """An `Aggregator` for a plan of samples. `members` has the devices for which each sample stands.

    The devices of a class are merged. With `keeps_apart`, a result has the windows of one device after the other
    instead. The windows must follow each other without gaps, and `scan_condition` must accept the condition.
    """

    def __init__(
        self,
        finder: RouteFinder,
        members: Mapping[str, Sequence[str]],
        plan: AggregatePlan,
        condition: Predicate | None,
        *,
        keeps_apart: bool = False,
    ) -> None:
        scanned = scan_condition(condition, plan.series)
        assert scanned is not None, "the planner has tried the condition"
        self._finder = finder
        self._condition = scanned
        self._devices: list[str] = []
        self._groups = array("q")
        self._series: dict[int, _ClassSeries] = {}
        groups_of: dict[str, range] = {}
        for position, functions in plan.wanted.items():
            sample, measurement = split_series(plan.series[position].path)
            if sample not in groups_of:
                own = members[sample]
                first = self._groups[-1] + 1 if self._groups else 0
                groups_of[sample] = range(first, first + (len(own) if keeps_apart else 1))
                self._devices += own
                self._groups += array("q", groups_of[sample]) * (1 if keeps_apart else len(own))
            key = measurement, plan.series[position].data_type
            self._series[position] = _ClassSeries(key, functions, groups_of[sample])

    async def aggregate(self, grid: Grid) -> Mapping[int, SeriesAggregates]:
        tables = {
            position: PartialAggregates(each.key[1], Grid(len(each.groups) * grid.count), each.functions)
            for position, each in self._series.items()
        }
        group_of = np.array(self._groups)
        cursor = DeviceCursor(self._finder, self._scan(grid))
        while cursor.has_more:
            positions, page = await cursor.next_page()
            bins = group_of[positions].repeat(page.counts) * grid.count + grid.windows_of(page.times, page.times)
            for position, each in self._series.items():
                each.add(tables[position], page, bins, grid.count)
        return {position: SeriesAggregates(table) for position, table in tables.items()}

    def close(self) -> None:
        """A scan keeps nothing open."""

    def _scan(self, grid: Grid) -> DeviceScan:
        partials = tuple(
            dict.fromkeys(partial for each in self._series.values() for partial in each.partials + each.probes)
        )
        width = 0 if grid.windows is None or grid.count == 1 else grid.windows.step
        return DeviceScan(
            devices=self._devices,
            measurements=None,
            first=max(self._condition.first, grid.first),
            last=min(self._condition.last, grid.last),
            rows=RowChoice.ALL,
            condition=self._condition.values,
            aggregation=Aggregation(self._groups, partials, width, origin=grid.first),
        )


class _ClassSeries:
    """One measurement of a class, whose devices form some groups of the scan."""

    def __init__(self, key: ColumnKey, functions: frozenset[Function], groups: range) -> None:
        self.key = key
        self.functions = functions
        self.groups = groups
        self.partials = [Partial(each, key) for each in sorted({each for own in functions for each in _NEEDED[own]})]
        self.probes = [Partial(self.partials[0].function, (key[0], wider)) for wider in wider_types(key[1])]
        """These groups have a result for one of them only if a series was widened after the query had found it."""

    def add(self, table: PartialAggregates, page: DevicePage, bins: Positions, window_count: int) -> None:
        """Add the rows of these groups to a table. `bins` ascend, and number the group and window of each row."""
        first_bin = self.groups.start * window_count
        rows = np.arange(*bins.searchsorted((first_bin, self.groups.stop * window_count)))
        probed = [probe for probe in self.probes if probe.column in page.columns]
        check_no_wider({each.series: page.columns[each.column].where(rows) for each in probed if each.series}, self.key)
        some_column = page.columns.get(self.partials[0].column)
        if some_column is None:
            return
        if some_column.valid is not None:
            rows = rows[some_column.valid[rows]]
        found = {each.function: page.columns[each.column].values[rows] for each in self.partials}
        # A count that no function needs only has to show that there are points. Such times have no meaning.
        unneeded = np.ones(len(rows), np.int64)
        table.merge(
            bins[rows] - first_bin,
            found.get(PartialFunction.COUNT, unneeded),
            found.get(PartialFunction.MIN_TIME, unneeded),
            found.get(PartialFunction.MAX_TIME, unneeded),
            {name: found[function] for function, name in PARTIAL_NAMES.items() if function in found},
        )
