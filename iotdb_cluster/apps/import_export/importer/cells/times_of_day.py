"""Adds dates to times of day, and advances the date when the times pass midnight."""

from collections.abc import Hashable, Sequence
from datetime import date

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.importer.cells.dates import local_times, moments_of
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import Precision

_DAY_MS = Precision.MS.per_day
_STEP_BACK_MAX_MS = 3_600_000
"""A clock may go back this far without a new day: at the end of summer time, or for a late row."""
_LIKELY_BACK_MAX_MS = 6 * 3_600_000
_ANY_DAY = "2000-01-01"


def likely_steps(steps_ms: Times) -> Times:
    """Read each difference between successive times of day as a step forward or back, whichever is likelier.

    This tells whether a file has its newest rows first.

    From 14:00 to 12:00 is more likely 2 hours back than 22 hours ahead.
    """
    return (steps_ms + _LIKELY_BACK_MAX_MS) % _DAY_MS - _LIKELY_BACK_MAX_MS


class DayCounter:
    """Adds dates to the times of day of one file, in file order. The first row of each device is on `first_day`."""

    def __init__(self, first_day: date, *, is_descending: bool) -> None:
        self._first_day = np.datetime64(first_day)
        self._direction = -1 if is_descending else 1
        self._last_ms: dict[Hashable, int] = {}
        """For each device, its last time in milliseconds since the start of the first day."""

    def with_dates(self, clocks: pa.Array, devices: Sequence[Hashable]) -> pa.Array:
        """Put the date before each time of day. Any other text becomes empty."""
        clocks = pc.utf8_trim_whitespace(clocks)
        moments = moments_of(pc.binary_join_element_wise(_ANY_DAY, clocks, " "))
        times, is_time = local_times(moments, "ymd", Precision.MS, range(1, 9999))
        # A date alone would be midnight, and a number after it an hour.
        is_time &= pc.match_substring(clocks, ":").to_numpy(zero_copy_only=False)
        clocks_ms = (times - np.datetime64(_ANY_DAY, "ms").astype(np.int64)).tolist()
        days = np.zeros(len(clocks), np.int64)
        for row in np.flatnonzero(is_time).tolist():
            days[row] = self._day_of(clocks_ms[row], devices[row])
        dates = pa.array(self._first_day + days.astype("timedelta64[D]")).cast(pa.string())
        return pc.if_else(is_time, pc.binary_join_element_wise(dates, clocks, " "), "")

    def _day_of(self, clock_ms: int, device: Hashable) -> int:
        last_ms = self._last_ms.get(device, clock_ms)
        step_ms = (clock_ms - last_ms) * self._direction
        step_ms = (step_ms + _STEP_BACK_MAX_MS) % _DAY_MS - _STEP_BACK_MAX_MS
        day = (last_ms + step_ms * self._direction - clock_ms) // _DAY_MS
        # From 00:10 to 23:50 on the first day is a long step, and no late row of the day before.
        if day * self._direction < 0:
            day = 0
        self._last_ms[device] = day * _DAY_MS + clock_ms
        return day
