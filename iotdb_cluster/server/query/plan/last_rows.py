"""Finds the last rows of scopes, where ORDER BY TIME DESC begins to read backwards."""

from collections.abc import Sequence
from itertools import islice, pairwise
from operator import attrgetter
from typing import NamedTuple

from iotdb_cluster.server.query.aggregate.aggregate_plan import AggregatePlan
from iotdb_cluster.server.query.aggregate.aggregate_scan import aggregate_once
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.plan.scopes import Scope
from iotdb_cluster.server.query.predicates import PointFilters, Predicate, all_of, time_range
from iotdb_cluster.server.query.scan.reverse_scan import LastRow
from iotdb_cluster.server.query.scan.sources import Sources
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.columns.filters import time_bounds
from iotdb_cluster.types.precision import GREATEST_TIME
from iotdb_cluster.types.spans import Span

_SCOPES_TOGETHER = 1_000
"""So many devices are measured at once. Calls to other nodes take a limited number of series."""

_MEASURED_STEPS = 2
"""The shorter one counts, so that one point in the far future does not pass for the usual step."""


class _LastPoint(NamedTuple):
    time: int
    series: KnownSeries


class LastRows:
    """For the scopes of one query, which has the condition `times`."""

    def __init__(self, sources: Sources, times: Predicate | None) -> None:
        self._sources = sources
        self._times = times
        self._newest: dict[Scope, _LastPoint | None] = {}

    async def last_until(self, scope: Scope, scopes: Sequence[Scope], time: int) -> LastRow | None:
        """The last row of one of the scopes up to a time. A scan needs the step only from its first call."""
        if time < GREATEST_TIME:
            point = (await self._last_points([scope], time))[scope]
            return None if point is None else LastRow(point.time, 1)
        if scope not in self._newest:
            place = scopes.index(scope)
            self._newest |= await self._last_points(scopes[place : place + _SCOPES_TOGETHER], time)
        point = self._newest[scope]
        return None if point is None else LastRow(point.time, await self._step_before(point, scope))

    async def _last_points(self, scopes: Sequence[Scope], until: int) -> dict[Scope, _LastPoint | None]:
        """The last point of each scope up to a time. To find those of many scopes takes about as long as for one."""
        firsts, lasts = zip(*map(self._bounds, scopes), strict=True)
        series = [each for scope in scopes for each in scope.series]
        points = iter(await self._last_of_each(series, min(firsts), min(until, max(lasts))))
        return {
            scope: max(filter(None, islice(points, len(scope.series))), key=attrgetter("time"), default=None)
            for scope in scopes
        }

    async def _step_before(self, point: _LastPoint, scope: Scope) -> int:
        """The usual time between the points of one series. That costs far less than a range of the wrong length."""
        first, _ = self._bounds(scope)
        times = [point.time]
        while len(times) <= _MEASURED_STEPS and times[-1] > first:
            (earlier,) = await self._last_of_each([point.series], first, times[-1] - 1)
            if earlier is None:
                break
            times.append(earlier.time)
        return min((later - earlier for later, earlier in pairwise(times)), default=1)

    async def _last_of_each(self, series: Sequence[KnownSeries], first: int, last: int) -> list[_LastPoint | None]:
        plan = AggregatePlan.of_each(series, Function.MAX_TIME)
        aggregates = await aggregate_once(self._sources, plan, time_range(first, last), Grid(1))
        found = [(aggregates[position].alone, each) for position, each in enumerate(series)]
        return [_LastPoint(int(alone.max_time[0]), each) if alone.count[0] else None for alone, each in found]

    def _bounds(self, scope: Scope) -> Span:
        return time_bounds(PointFilters(all_of(self._times, scope.pushed[0])).of(0))
