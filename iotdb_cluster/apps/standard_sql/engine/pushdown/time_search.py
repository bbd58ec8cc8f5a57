"""Finds the time at which a comparison starts or stops holding, if its operand rises or falls with the time.

DuckDB tests the comparison itself at sample times. So no function needs an inverse, and the zone, the types and the
rounding are those of the query.
"""

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray
from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.pushdown.expressions import moved_to
from iotdb_cluster.apps.standard_sql.engine.pushdown.trends import QUARTER_US, Trend
from iotdb_cluster.apps.standard_sql.engine.statement import GIVEN, Statement
from iotdb_cluster.apps.standard_sql.engine.tables import TIME
from iotdb_cluster.apps.standard_sql.engine.templates import call, qualified
from iotdb_cluster.apps.standard_sql.engine.times import DAY_US, HOUR_US, SECOND_US, TIMESTAMPTZ, TimeBounds
from iotdb_cluster.apps.standard_sql.engine.zones import REGULAR_SINCE_US

_STEPS_US = (512 * DAY_US, DAY_US, HOUR_US // 12, SECOND_US)
"""The step size of each round of the search for the time at which a comparison starts to hold. Each round subdivides
one step of the round before it."""
_REACH_US = 200 * _STEPS_US[0]
"""The reach of the search: 280 years on each side of 1970."""


def search_times(condition: exp.Expr, trend: Trend, statement: Statement, *, holds_late: bool) -> TimeBounds:
    """Return a range of timestamps, in microseconds, outside of which a condition is sure not to hold.

    The condition compares a constant with an expression that rises or falls with the time, as `trend` describes.
    `holds_late` tells whether the condition holds for late times or for early ones."""
    search = _Search(condition, statement, sign=1 if holds_late else -1)
    start = search.first_start()
    if start is None:
        return TimeBounds()
    if trend.slack_us:
        earliest = start - trend.slack_us
        is_regular = min(search.sign * earliest, search.sign * start) >= REGULAR_SINCE_US
        start = search.first_quarter(earliest, start) if trend.is_aligned and is_regular else earliest
    return TimeBounds(first=start) if holds_late else TimeBounds(last=-start - 1)


class _Search:
    """A search for the first *position* from which a condition on the time holds.

    With the sign 1, a position is a timestamp in microseconds. With the sign -1, the search runs backwards in time: the
    position p stands for the time -p - 1. In both directions, a position that is a multiple of a second is thus the
    first one of a whole second, so a bound at a whole second is found exactly."""

    def __init__(self, condition: exp.Expr, statement: Statement, *, sign: int) -> None:
        self.sign = sign
        self._statement = statement
        first = (exp.Min if sign > 0 else exp.Max)(this=call("epoch_us", qualified(GIVEN, TIME)))
        self._query = exp.select(first).from_(GIVEN).where(moved_to(GIVEN, condition))

    def first_start(self) -> int | None:
        """Return a position (a point in time, in the search's direction) just before which the condition does not yet
        hold.

        It is at most one second before the condition starts to hold, if that happens within the reach of the search.
        Returns None if the condition holds from the earliest searched position, or if DuckDB refuses it."""
        start = -_REACH_US
        end = _REACH_US
        for step in _STEPS_US:
            starts = np.arange(start, end + 1, step)
            first = self._first_holding(starts - 1)
            if first is None or first < start:
                return None
            if first > end:
                return end
            end = first + 1
            start = end - step
        return start

    def first_quarter(self, earliest: int, start: int) -> int:
        """Return the start of the first quarter of an hour since `earliest` in which the condition holds.

        If none comes before `start`, return `start`. If DuckDB refuses the condition, return `earliest`. A condition
        that holds within a quarter holds at one of the quarter's ends, so only those are tested.
        """
        starts = np.arange(earliest // QUARTER_US, start // QUARTER_US + 1) * QUARTER_US
        ends = np.minimum(starts + QUARTER_US, start) - 1
        first = self._first_holding(np.concatenate([starts[starts < start], ends]))
        if first is None:
            return earliest
        return start if first >= start else first // QUARTER_US * QUARTER_US

    def _first_holding(self, positions: NDArray[np.int64]) -> int | None:
        """Return the first of the positions (points in time, in the search's direction) at which the condition holds.

        Returns a position far beyond all of them if the condition holds at none, and None if DuckDB refuses it.
        """
        times = positions if self.sign > 0 else -positions - 1
        samples = pa.table({TIME: pa.array(times, TIMESTAMPTZ)})
        version = int(positions[0]), int(positions[-1]), len(positions)
        match self._statement.evaluate_once(self._query, lambda: samples, version):
            case [(int(time),)]:
                return time if self.sign > 0 else -time - 1
            case [(None,)]:
                return 2 * _REACH_US
        return None
