"""Tells the two hours apart that have the same local times when the clocks go back, for rows that come one per call."""

from collections.abc import Sequence
from datetime import date, datetime, timedelta, tzinfo

from iotdb_cluster.client.encoding.values import time_of
from iotdb_cluster.client.tables.local_times import CLEAR_STEP_SHARE
from iotdb_cluster.types.precision import Precision


def repeated_length(local: datetime, zone: tzinfo) -> timedelta:
    """Return by how much the clocks go back if they repeat a local time, and zero for any other time."""
    moment = datetime.combine(local.date(), local.time(), zone)
    before, after = (moment.replace(fold=fold).utcoffset() or timedelta() for fold in (0, 1))
    return max(before - after, timedelta())


class SecondHour:
    """Notices when the local times of a series begin the repeated hour for the second time.

    A logger that reads the clock of a PLC, or the lines of a file, passes no `fold`. Its second hour would overwrite
    the first one. So, as in a table, a clear step back within that hour begins the second hour.
    """

    def __init__(self) -> None:
        self._day = date.min
        self._previous: dict[tuple[str, str], datetime] = {}
        """By device and measurement: the last local time in the repeated hour of `_day`, with the fold that it got."""

    def with_fold(
        self, local: datetime, device: str, names: Sequence[str], newest: int, zone: tzinfo, precision: Precision
    ) -> datetime:
        """Return a local time of the repeated hour, with `fold=1` if it continues its series in the second hour.

        `newest` is the latest timestamp that the session has written to the device. If that lies after both hours'
        readings of `local`, the rows are not in ascending order, and say nothing about their hour.
        """
        if local.date() != self._day:
            self._day, self._previous = local.date(), {}
        series, clear_step = [(device, name) for name in names], CLEAR_STEP_SHARE * repeated_length(local, zone)
        previous = filter(None, map(self._previous.get, series))
        if any(each.fold or each - local >= clear_step for each in previous):
            second = local.replace(fold=1)
            local = second if newest <= time_of(second, zone, precision) else local
        self._previous.update(dict.fromkeys(series, local))
        return local
