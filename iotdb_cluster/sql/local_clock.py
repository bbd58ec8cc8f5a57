"""The borders of the windows of GROUP BY LOCAL TIME, which follow the local clock.

A *reading* is what the local clock shows, written as the timestamp at which a clock in UTC shows the same. Readings
have no daylight saving time, so durations are simply added to them. A border lies at the first moment at which the
clock has reached its reading. So borders never go backwards, and each timestamp lies in exactly one of some adjacent
windows:

- If the clocks skip a reading, its border lies at the moment of the change. A window may then have no duration.
- If they show a reading twice, the first time counts, and the window that contains the change is longer.
"""

from bisect import bisect_left
from dataclasses import dataclass, replace
from datetime import UTC, date, timedelta, tzinfo

from iotdb_cluster.sql.times import CalendarDuration, add_duration
from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.types.precision import Precision

SETBACK_MAX_S = 3 * 3_600
"""The most by which a clock change makes a window longer. No zone has set its clocks back further since 2000."""

OFFSETS_DIFFER_MAX_DAYS = 2
"""A bound for the difference between two UTC offsets of a zone, each of which is less than a day."""

_SECOND = timedelta(seconds=1)
_FIRST_S, _LAST_S = ((day - date(1970, 1, 1)) // _SECOND for day in (date(1, 1, 2), date(9999, 12, 30)))
"""The seconds that a datetime can hold in any zone. Earlier and later times have the offsets of these two."""


@dataclass(frozen=True, slots=True)
class LocalClock:
    """The clock of a time zone from the timestamp `start` on, at which the first window begins with `reading`."""

    start: int
    reading: int
    zone: tzinfo
    precision: Precision

    def time_after(self, length: CalendarDuration, count: int = 1) -> int:
        """Return the first timestamp at which the clock has advanced by `count` times a duration.

        Raises `OverflowError` if months lead beyond the year 9998.
        """
        return self._time_of(add_duration(self.reading, length, count, UTC, self.precision))

    def advanced(self, length: CalendarDuration, count: int) -> LocalClock:
        """Return the clock from the moment on that `time_after` gives."""
        reading = add_duration(self.reading, length, count, UTC, self.precision)
        return replace(self, start=self._time_of(reading), reading=reading)

    def _time_of(self, reading: int) -> int:
        per_second = self.precision.per_second
        local = datetime_at(_within_calendar(reading // per_second), UTC).replace(tzinfo=self.zone)
        old_s, new_s = ((local.replace(fold=fold).utcoffset() or timedelta()) // _SECOND for fold in (0, 1))
        if old_s < new_s:
            # The clocks skip this reading. They change between the times that the two offsets give for it.
            seconds = range(reading // per_second - new_s, reading // per_second - old_s + 1)
            change_s = seconds[bisect_left(seconds, new_s, key=lambda time_s: _offset_s(time_s, self.zone))]
            return max(self.start, change_s * per_second)
        # The first window may begin while the clocks repeat an hour, and so after the first of the two times.
        first, second = reading - old_s * per_second, reading - new_s * per_second
        return first if first >= self.start else max(self.start, second)


def reading_at(time: int, zone: tzinfo, precision: Precision) -> int:
    """Return what the clock of a zone shows at a timestamp."""
    return time + _offset_s(time // precision.per_second, zone) * precision.per_second


def _offset_s(time_s: int, zone: tzinfo) -> int:
    return (datetime_at(_within_calendar(time_s), zone).utcoffset() or timedelta()) // _SECOND


def _within_calendar(time_s: int) -> int:
    return min(max(time_s, _FIRST_S), _LAST_S)
