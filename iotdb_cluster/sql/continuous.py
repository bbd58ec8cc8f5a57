"""The statements of continuous queries, and the windows that they compute."""

from bisect import bisect_right
from dataclasses import dataclass, field
from datetime import tzinfo

from iotdb_cluster.sql.local_clock import OFFSETS_DIFFER_MAX_DAYS, LocalClock
from iotdb_cluster.sql.statements import Statement
from iotdb_cluster.sql.times import CalendarDuration, add_duration
from iotdb_cluster.sql.tree import Query, TimeGroups
from iotdb_cluster.types.precision import Precision


@dataclass(frozen=True, slots=True)
class Schedule:
    """The time windows of a continuous query, and the times at which they are computed.

    Window 0 begins at `boundary`. Each window has the length `unit`, and begins `step` after the previous one. The
    query runs at intervals of `every`, counted from `boundary`, and a window is due at the first run that comes at
    least `delay` after its end. With GROUP BY LOCAL TIME, `unit`, `step` and `every` follow `local_clock`, and the
    windows that the clocks skip keep their numbers, but have no duration."""

    boundary: int
    unit: CalendarDuration
    step: CalendarDuration
    every: CalendarDuration
    delay: int
    zone: tzinfo
    precision: Precision
    local_clock: LocalClock | None = None

    def start_of(self, window: int) -> int:
        return self._after_boundary(self.step, window)

    def end_of(self, window: int) -> int:
        if self.unit == self.step:  # A start that the clocks skip is later, but the end is not.
            return self.start_of(window + 1)
        if self.local_clock is not None:
            return self.local_clock.advanced(self.step, window).time_after(self.unit)
        return add_duration(self.start_of(window), self.unit, 1, self.zone, self.precision)

    def groups_of(self, windows: range) -> TimeGroups:
        """Return the GROUP BY clause that computes some windows."""
        reading = None if self.local_clock is None else self.local_clock.advanced(self.step, windows.start).reading
        start, end = self.start_of(windows.start), self.end_of(windows.stop - 1)
        return TimeGroups(start, end, self.unit, self.step, local_start=reading)

    def window_at(self, time: int) -> int:
        """Return the number of the last window that begins at or before a time, or 0 if there is none."""
        return max(0, bisect_right(self._up_to(time, self.step), time, key=self.start_of) - 1)

    def due(self, now: int) -> int:
        """Return the number of windows that are due at the time `now`."""
        limit = self._run_at(self._runs_until(now) - 1) - self.delay
        return bisect_right(self._up_to(limit, self.step), limit, key=self.end_of)

    def due_at(self, window: int) -> int:
        """Return the time at which a window becomes due."""
        return self._run_at(self._runs_until(self.end_of(window) + self.delay - 1))

    def _run_at(self, number: int) -> int:
        return self._after_boundary(self.every, number)

    def _after_boundary(self, length: CalendarDuration, count: int) -> int:
        if self.local_clock is not None:
            return self.local_clock.time_after(length, count)
        return add_duration(self.boundary, length, count, self.zone, self.precision)

    def _runs_until(self, time: int) -> int:
        return bisect_right(self._up_to(time, self.every), time, key=self._run_at)

    def _up_to(self, time: int, length: CalendarDuration) -> range:
        least = (28 * length.months + length.days) * self.precision.per_day + length.fixed
        skipped = 0 if self.local_clock is None else OFFSETS_DIFFER_MAX_DAYS * self.precision.per_day
        return range(min((time - self.boundary + skipped) // least + 2, 1 << 62))


@dataclass(frozen=True, slots=True)
class CreateContinuousQuery(Statement):
    """The statement CREATE CONTINUOUS QUERY. The GROUP BY of `query` has no real time range yet, because each run
    supplies its own."""

    name: str
    text: str
    now: int
    query: Query = field(repr=False)
    schedule: Schedule = field(repr=False)


@dataclass(frozen=True, slots=True)
class DropContinuousQuery(Statement):
    name: str


@dataclass(frozen=True, slots=True)
class TakeOverContinuousQuery(Statement):
    """The statement ALTER CONTINUOUS QUERY ... OWNER TO CURRENT_USER."""

    name: str


@dataclass(frozen=True, slots=True)
class ClearContinuousQueryLosses(Statement):
    """The statement ALTER CONTINUOUS QUERY ... CLEAR LOSSES, which empties the query's list of recorded losses."""

    name: str


ContinuousQueryChange = (
    CreateContinuousQuery | DropContinuousQuery | TakeOverContinuousQuery | ClearContinuousQueryLosses
)
