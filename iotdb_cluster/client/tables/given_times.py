"""The timestamps of one write, converted to the cluster's unit, with what the conversion had to cut off or assume."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, tzinfo

import numpy as np

from iotdb_cluster.client.encoding.plain_values import plain_time
from iotdb_cluster.client.encoding.values import time_of
from iotdb_cluster.client.tables.local_times import NO_ROWS, ClockChanges, DeviceNumbers, is_skipped, place_local_times
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import Precision

FLOAT_ERROR_REST_NS = 999_000
"""A greater rest is less than a microsecond short of the next millisecond, and is rounded up in a program's rows.

Seconds since 1970 in a float are off by up to a quarter of a microsecond. Only milliseconds have such rests.
"""


@dataclass(frozen=True, slots=True)
class GivenTimes:
    """The time of each row of a write, since 1970 UTC in the unit of the cluster."""

    values: Times
    numbers: Times = field(default_factory=lambda: NO_ROWS)
    """The times that the caller gave as plain numbers, whose unit nobody has stated."""
    rests_ns: Times | None = None
    """For each row, the nanoseconds that the cluster's unit has cut off. None if the input cannot have finer digits."""
    clock_changes: ClockChanges | None = None
    """The rows whose local times fall into a change of the clocks. It may be None if no time was local."""
    doubt: str | None = None
    """Why these times around 1970 are probably a mistake, unless they count from the start of a recording."""


def read_single_times(
    given: Sequence[object], zone: tzinfo, precision: Precision, devices: DeviceNumbers = lambda: None
) -> GivenTimes:
    """Convert a mixture of integers, dates and datetimes to timestamps. Raises `ValueRefused` for anything else.

    When the clocks go back in autumn, one hour of local time occurs twice. If all values are datetimes without a zone
    and none has `fold=1`, the order of the rows tells the two hours apart, as in a table. Single rows are often sent as
    they arrive, so a step back in time that may be just a late row does not begin the second hour.
    """
    given = [time_of_row(time, precision) for time in given]
    values = np.array([time_of(time, zone, precision) for time in given], np.int64)
    moments = {row: time for row, time in enumerate(given) if isinstance(time, datetime)}
    if not moments:
        return GivenTimes(values, numbers=values)
    rests_ns = np.zeros(len(given), np.int64)
    rests_ns[list(moments)] = [rest_of(moment, precision) for moment in moments.values()]
    skipped = np.array([row for row, moment in moments.items() if is_skipped(moment, zone)], np.int64)
    changes = ClockChanges(skipped)
    if len(moments) == len(given) and not any(moment.tzinfo or moment.fold for moment in moments.values()):
        local = np.array([time_of(time, UTC, precision) for time in given], np.int64)
        values, changes = place_local_times(local, zone, precision, devices, expects_late_rows=True)
    return GivenTimes(values, np.delete(values, list(moments)), rests_ns, changes)


def time_of_row(given: object, precision: Precision) -> object:
    """Return the time of a row as `plain_time` does, but rounded up if its rest exceeds `FLOAT_ERROR_REST_NS`."""
    time = plain_time(given)
    if not isinstance(time, datetime) or type(time) is datetime or rest_of(time, precision) <= FLOAT_ERROR_REST_NS:
        return time
    moment = datetime.combine(time.date(), time.timetz())
    if moment.tzinfo:
        return moment.astimezone(UTC) + timedelta(microseconds=1)
    return (moment + timedelta(microseconds=1)).replace(fold=moment.fold)


def rest_of(moment: datetime, precision: Precision) -> int:
    """Return the nanoseconds that the cluster's unit cuts off from a time."""
    # The timestamps of pandas have nanoseconds, too.
    return (moment.microsecond * 1_000 + int(getattr(moment, "nanosecond", 0))) % precision.unit_ns
