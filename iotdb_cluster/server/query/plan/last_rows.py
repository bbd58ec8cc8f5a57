"""Finds the last rows of scopes, where ORDER BY TIME DESC begins to read backwards.

A scope is an independently computed part of a query, such as one device of ALIGN BY DEVICE.
"""

from collections.abc import Sequence
from itertools import islice, pairwise
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregate_scan import aggregate_once
from iotdb_cluster.server.query.aggregate.select_last import MANY_SERIES
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.plan.scopes import Scope
from iotdb_cluster.server.query.predicates import PointFilters, Predicate, all_of, time_range
from iotdb_cluster.server.query.scan.reverse_scan import LastRow
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.columns.blocks import ColumnKey
from iotdb_cluster.storage.columns.filters import time_bounds
from iotdb_cluster.storage.columns.series_table import SeriesTable
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import Span

_SCOPES_TOGETHER = 1_000
"""The number of scopes whose last points are found at once. Calls to other nodes take a limited number of series."""

_MEASURED_STEPS = 2
"""The number of intervals between points that are measured.

The shorter one is used, so that one point in the far future is not mistaken for the usual interval.
"""


class _LastPoint(NamedTuple):
    time: int
    series: KnownSeries


class LastRows:
    """Finds the timestamp of the last row in each scope of one query, so that a backward scan knows where to begin.

    A scope is an independently computed part of the query, such as one device. `times` is the query's condition on
    time.
    """

    def __init__(self, sources: Sources, times: Predicate | None) -> None:
        self._sources = sources
        self._times = times
        self._newest: dict[Scope, list[_LastPoint]] = {}

    async def last_until(self, scope: Scope, scopes: Sequence[Scope], time: int) -> LastRow | None:
        """Return the timestamp of the last row of `scope` up to `time` and the usual interval between rows, or None.

        The interval is measured only in the first call, in which `time` is `GREATEST_TIME`, because the backward scan
        needs it only then. That call also finds the last points of the following `scopes`, for later calls.
        Conditions on values are not tested, so the last row that meets WHERE may be earlier.
        """
        if time < GREATEST_TIME:
            points = (await self._last_points([scope], time))[scope]
            return LastRow(max(point.time for point in points), 1) if points else None
        if scope not in self._newest:
            place = scopes.index(scope)
            self._newest |= await self._last_points(scopes[place : place + _SCOPES_TOGETHER], time)
        points = self._newest[scope]
        if not points:
            return None
        newest = max(points, key=attrgetter("time"))
        step = await self._step_before(newest, scope)
        # Series that report at different times each add a row within that step.
        row_count = len({point.time for point in points if point.time > newest.time - step})
        return LastRow(newest.time, step // row_count)

    async def _last_points(self, scopes: Sequence[Scope], until: int) -> dict[Scope, list[_LastPoint]]:
        """Return the last point of each series up to `until`, by scope. Many scopes take about as long as one.

        Only the time range that spans the conditions of all `scopes` is searched. Series without a point are left out.
        """
        firsts, lasts = zip(*map(self._bounds, scopes), strict=True)
        series = [each for scope in scopes for each in scope.series]
        points = iter(await self._last_of_each(series, min(firsts), min(until, max(lasts))))
        return {scope: list(filter(None, islice(points, len(scope.series)))) for scope in scopes}

    async def _step_before(self, point: _LastPoint, scope: Scope) -> int:
        """Measure the usual interval between the points of one series.

        Measuring costs far less than reading backwards in time ranges that are much too long or too short.
        """
        first, _ = self._bounds(scope)
        times = [point.time]
        while len(times) <= _MEASURED_STEPS and times[-1] > first:
            (earlier,) = await self._last_of_each([point.series], first, times[-1] - 1)
            if earlier is None:
                break
            times.append(earlier.time)
        return min((later - earlier for later, earlier in pairwise(times)), default=1)

    async def _last_of_each(self, series: Sequence[KnownSeries], first: int, last: int) -> list[_LastPoint | None]:
        """Return the last point of each series from `first` to `last`, or None where there is none.

        Many numeric series are searched like those of SELECT LAST. Strings are not, because that search would read
        their values.
        """
        distinct = {each.path: each for each in series}
        searched: dict[GroupId, list[KnownSeries]] = {}
        others: list[KnownSeries] = []
        for each in distinct.values():
            if len(distinct) >= MANY_SERIES and each.data_type is not DataType.TEXT:
                searched.setdefault(each.group, []).append(each)
            else:
                others.append(each)
        times = await self._aggregated(others, first, last) if others else {}
        for group, own in searched.items():
            times |= await self._searched(group, own, first, last)
        return [_LastPoint(times[each.path], each) if each.path in times else None for each in series]

    async def _aggregated(self, series: Sequence[KnownSeries], first: int, last: int) -> dict[str, int]:
        plan = AggregatePlan.of_each(series, Function.MAX_TIME)
        aggregates = await aggregate_once(self._sources, plan, time_range(first, last), Grid(1))
        found = ((aggregates[position].alone, each) for position, each in enumerate(series))
        return {each.path: int(alone.max_time[0]) for alone, each in found if alone.count[0]}

    async def _searched(self, group: GroupId, series: Sequence[KnownSeries], first: int, last: int) -> dict[str, int]:
        points = LastPoints(_table_of(series))
        await self._sources.find_last_points(group, points, np.arange(len(series)), first, last)
        return {series[at].path: int(points.times[at]) for at in np.flatnonzero(points.is_found).tolist()}

    def _bounds(self, scope: Scope) -> Span:
        return time_bounds(PointFilters(all_of(self._times, scope.pushed[0])).of(0))


def _table_of(series: Sequence[KnownSeries]) -> SeriesTable:
    devices: dict[str, int] = {}
    keys: dict[ColumnKey, int] = {}
    device_of: list[int] = []
    key_of: list[int] = []
    for each in series:
        device, name = split_series(each.path)
        device_of.append(devices.setdefault(device, len(devices)))
        key_of.append(keys.setdefault((name, each.data_type), len(keys)))
    return SeriesTable(list(devices), list(keys), np.array(device_of, np.int64), np.array(key_of, np.int64))
