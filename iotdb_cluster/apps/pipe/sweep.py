"""Chooses the time ranges that a running pipe compares each day, even if nothing has changed."""

from iotdb_cluster.apps.pipe.agenda import Outcome
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe, Sweep
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision
from iotdb_cluster.types.spans import MarkedSpan

EVERY_MS = 86_400_000
RECENT_MS = 2 * EVERY_MS
OLDER_POINTS = 20_000_000
"""The least number of points older than `RECENT_MS` that the daily comparison covers, if there are that many.

It also compares at least twice as many older points as recent ones.
"""


class DailySweep:
    """One daily comparison of both sides: all recent data, and then a part of the older data.

    The next sweep continues in the older data where this one has ended.
    """

    def __init__(self, pipe: Pipe, now_ms: int, precision: Precision) -> None:
        self._now_ms = now_ms
        self._border = (now_ms - RECENT_MS) * precision.per_ms
        self._older = MarkedSpan(pipe.sweep.next_time, self._border - 1)
        self._points_left = 0
        self.span: MarkedSpan | None = MarkedSpan(self._border, GREATEST_TIME)
        """The time range to compare next, or None when the sweep is finished."""

    @staticmethod
    def is_due(pipe: Pipe, now_ms: int) -> bool:
        """Return True if the clock is a day or more away from the last sweep, in either direction.

        Before the first sweep, the creation of the pipe counts instead.
        """
        return abs(now_ms - (pipe.sweep.ended_at_ms or pipe.created_ms)) >= EVERY_MS

    @property
    def end(self) -> Sweep:
        has_reached_border = self._older.first > self._older.last
        return Sweep(LEAST_TIME if has_reached_border else self._older.first, self._now_ms)

    def after(self, outcome: Outcome) -> None:
        last = outcome.done[-1].last
        if last >= self._border:
            self._points_left += 2 * outcome.points
            if last < GREATEST_TIME:
                self.span = MarkedSpan(last + 1, GREATEST_TIME)
                return
            self._points_left = max(self._points_left, OLDER_POINTS)
        else:
            self._points_left -= outcome.points
            self._older = self._older._replace(first=last + 1)
        self.span = self._older if self._points_left > 0 and self._older.first <= self._older.last else None
