"""The windows of GROUP BY in a time zone. A day has 23 or 25 hours when the clocks change, and months differ, too.

With GROUP BY LOCAL TIME, hours and minutes follow the local clock as well (`sql/local_clock.py`).

The result is a sequence of grids, each with windows of equal length and distance. The node that plans the statement
computes them, so that other nodes need neither the time zone nor the same version of its rules.
"""

from bisect import bisect_left
from collections.abc import Iterator
from datetime import timezone, tzinfo
from itertools import groupby, pairwise

from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.sql.local_clock import OFFSETS_DIFFER_MAX_DAYS, LocalClock
from iotdb_cluster.sql.times import CalendarDuration, add_duration, add_months, start_of_day
from iotdb_cluster.sql.tree import TimeGroups
from iotdb_cluster.types.precision import Precision

RUN_MAX_WINDOWS = 4_096
"""The maximum number of calendar windows in one `Grid`.

It limits time and memory, because the borders of each window are computed separately.
"""


class Calendar:
    """The windows of one GROUP BY. They are numbered from 0, and any of them can be computed without the others."""

    def __init__(self, groups: TimeGroups, zone: tzinfo, precision: Precision) -> None:
        self._zone = zone
        self._precision = precision
        self._start, self._end = groups.start, groups.end
        self._lacks_midnight = groups.lacks_midnight
        self._shift = int(groups.left_open)
        self._unit, self._step = unit, step = self._simplified(groups.unit), self._simplified(groups.step)
        self._local_clock: LocalClock | None = None
        if groups.local_start is not None and not isinstance(zone, timezone):
            self._local_clock = LocalClock(groups.start, groups.local_start, zone, precision)
        self.may_skip_windows = self._local_clock is not None
        """Whether `count` may include windows of an hour that the clocks skip, which `grids` leaves out."""
        self.is_regular = not (self.may_skip_windows or unit.months or unit.days or step.months or step.days)
        # Windows that are written not to overlap never do, also where a day is shorter than 24 hours.
        self._ends_at_next = not (unit.months or step.months) and self._length(unit, 0) <= self._length(step, 0)
        self.count = max(0, (self._end - self._start - 1) // self._length(step, 28) + 1)
        if unit.months or step.months:
            try:
                add_months(self._start, 0, zone, precision)
            except OverflowError:
                raise ExpressionRefused("windows of months must begin in the years 1 to 9998") from None
        if self.may_skip_windows:
            self.count += OFFSETS_DIFFER_MAX_DAYS * precision.per_day // self._length(step, 28)
        if self.may_skip_windows or step.months or step.days:
            self.count = bisect_left(range(self.count + 2), self._end, key=self._start_of)

    @property
    def span(self) -> tuple[int, int]:
        """Return the first and the last timestamp that can lie in a window."""
        return self._start + self._shift, self._end - 1 + self._shift

    def grids(self, numbers: range) -> Iterator[Grid]:
        """Yield the windows with these numbers in order, as grids of equally long windows.

        Where the clocks skip an hour or a day, a window may have no duration, or begin together with the next one.
        Such a window is left out.
        """
        if self.is_regular:
            if numbers:
                start = self._start_of(numbers.start)
                yield self._grid(start, numbers.stop - numbers.start, self._unit.fixed, self._step.fixed)
            return
        starts = pairwise(map(self._start_of, range(numbers.start, numbers.stop + 1)))
        windows = (
            (start, (number // RUN_MAX_WINDOWS, self._end_of(number, start, after) - start, after - start))
            for number, (start, after) in enumerate(starts, numbers.start)
        )
        for (_, unit, step), run in groupby(windows, key=lambda window: window[1]):
            begun = [start for start, _ in run]
            if unit > 0 and step > 0:
                yield self._grid(begun[0], len(begun), unit, step if len(begun) > 1 else max(unit, step))

    def _grid(self, start: int, count: int, unit: int, step: int) -> Grid:
        end = min(self._end, start + (count - 1) * step + unit)
        return Grid(count, Windows(start + self._shift, end - 1 + self._shift, unit, step))

    def _simplified(self, length: CalendarDuration) -> CalendarDuration:
        if length.days and isinstance(self._zone, timezone):
            return CalendarDuration(length.months, length.fixed + length.days * self._precision.per_day)
        return length

    def _length(self, length: CalendarDuration, days_of_month: int) -> int:
        return (length.months * days_of_month + length.days) * self._precision.per_day + length.fixed

    def _start_of(self, number: int) -> int:
        step = self._step
        if self._local_clock is not None:
            return self._local_border(self._local_clock, step, number)
        return self._later(self._start, number * step.months, number * step.days) + number * step.fixed

    def _end_of(self, number: int, start: int, next_start: int) -> int:
        unit, step = self._unit, self._step
        if self._local_clock is not None:
            months, days = number * step.months + unit.months, number * step.days + unit.days
            since_first = CalendarDuration(months, number * step.fixed + unit.fixed, days)
            return next_start if unit == step else self._local_border(self._local_clock, since_first, 1)
        if unit.months or (unit.days and not step.fixed):
            # Count from the first window. The 31st plus a month is the 30th, and from there the 31st is never reached.
            months, days = number * step.months + unit.months, number * step.days + unit.days
            end = self._later(self._start, months, days) + number * step.fixed + unit.fixed
        else:
            end = self._later(start, 0, unit.days) + unit.fixed
        return min(end, next_start) if self._ends_at_next else end

    def _local_border(self, clock: LocalClock, length: CalendarDuration, count: int) -> int:
        try:
            return clock.time_after(length, count)
        except OverflowError:
            return self._end  # The window in which the year 9998 ends is the last one.

    def _later(self, time: int, months: int, days: int) -> int:
        try:
            later = add_duration(time, CalendarDuration(months, 0, days), 1, self._zone, self._precision)
            is_day = self._lacks_midnight and time == self._start
            return start_of_day(later, self._zone, self._precision) if is_day else later
        except OverflowError:
            return self._end  # The window in which the year 9998 ends is the last one.
