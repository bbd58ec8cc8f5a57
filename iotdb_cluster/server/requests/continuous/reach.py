"""Finds the points outside a run's windows that affect its results, if the query has time-weighted aggregates.

docs/internals/retention.md, "Values that hold", has the rules.
"""

from collections.abc import Iterable, Mapping, Sequence

from iotdb_cluster.cluster.metagroup.continuous.query import Reach
from iotdb_cluster.server.query.functions.weighted import Weighted, holding_of
from iotdb_cluster.server.query.plan.weighted_clauses import calls_of
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.continuous.reads import WindowReader
from iotdb_cluster.server.requests.continuous.results import Expiry
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.sql.times import UNITS_NS
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision

RISE_GAP_NS = 45 * UNITS_NS["d"]
"""The longest gap between two readings that an `increase` without 'max_gap' bridges in a continuous query.

It covers a monthly reading that is two weeks late. After one late point, this much time is computed again.
"""


def reach_of(query: Query, precision: Precision) -> Reach:
    """Return how far a point can affect results outside its own window in this query.

    Invalid options of an aggregate raise an error with the status code 401.
    """
    holdings = [holding_of(call) for call in calls_of(query)]
    has_open_gap = any(call.name == Weighted.INCREASE and not holding_of(call).max_gap_ns for call in calls_of(query))
    return Reach(
        max_gap=max((each.max_gap(precision) for each in holdings), default=0),
        line_gap=max((each.max_gap(precision) for each in holdings if each.is_linear), default=0),
        rise_gap=precision.from_ns(RISE_GAP_NS) if has_open_gap else 0,
    )


class Neighbours:
    """Finds the points next to a given time whose held value or interpolated line extends across that time.

    `known` has the sources of the query, by path.
    """

    def __init__(self, reader: WindowReader, reach: Reach, known: Mapping[str, KnownSeries]) -> None:
        self._reader = reader
        self._reach = reach
        self._known = known

    async def any_holds_at(self, series: Sequence[KnownSeries], time: int) -> bool:
        """Tell whether any of these series has a point so shortly before `time` that its value may still hold then."""
        max_gap = self._reach.max_gap
        return bool(max_gap and await self._reader.last_times(series, time, max(LEAST_TIME, time - max_gap)))

    async def cuts(self, copies: Sequence[Copy], expiries: Mapping[str, Expiry], needed_from: int) -> dict[str, int]:
        """Return, for each output series, the latest start of a window whose result may depend on an expired point.

        In a time-weighted aggregate, the value of an expired point holds at most until the first remaining point. That
        point is looked up only if the sources have expired up to `needed_from`, the first time whose points the run
        needs. Otherwise the returned time is an upper bound, which still lies before the windows of the run.
        """
        cuts = {copy.path: self._later(expiries[copy.path].of_sources, self._reach.max_gap) for copy in copies}
        by_expiry: dict[int, list[Copy]] = {}
        for copy in copies if self._reach.max_gap else ():
            if expiries[copy.path].of_sources >= needed_from:
                by_expiry.setdefault(expiries[copy.path].of_sources, []).append(copy)
        for expired, own in by_expiry.items():
            latest = cuts[own[0].path]
            firsts = await self._reader.first_times(self._series_of(own), expired + 1, latest)
            cuts |= {copy.path: max(firsts.get(path, latest) for path in copy.reads) for copy in own}
        return cuts

    async def lines_across(self, copies: Sequence[Copy], time: int) -> dict[str, tuple[int, int | None]]:
        """Return the interpolation line that crosses `time`, for each source with a point shortly before `time`.

        A line is the timestamp of that point and the timestamp of the next one, or None if no point follows soon
        enough.
        """
        line_gap = self._reach.line_gap
        starts = await self._reader.last_times(self._series_of(copies), time, max(LEAST_TIME, time - line_gap))
        ends = await self._reader.first_times([self._known[path] for path in starts], time, self._later(time, line_gap))
        return {
            path: (start, ends[path] if path in ends and ends[path] - start <= line_gap else None)
            for path, start in starts.items()
        }

    def _series_of(self, copies: Iterable[Copy]) -> list[KnownSeries]:
        return [self._known[path] for path in dict.fromkeys(path for copy in copies for path in copy.reads)]

    @staticmethod
    def _later(time: int, length: int) -> int:
        """Return `time + length`, at most `GREATEST_TIME`.

        `LEAST_TIME` means that nothing has expired, so it is returned unchanged.
        """
        return time if time == LEAST_TIME else min(GREATEST_TIME, time + length)
