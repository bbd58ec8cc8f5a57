"""Times as people and statements read them."""

from datetime import UTC, datetime, timedelta, tzinfo

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.types.dates.time_zones import has_rules, zone_of
from iotdb_cluster.types.precision import Precision

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_DAY_S = 86_400
_NUMBER_MAX = 2**63 - 1
_FIRST_S, _END_S = (
    round(day.timestamp()) for day in (datetime(1, 1, 2, tzinfo=UTC), datetime(9999, 12, 31, tzinfo=UTC))
)
"""Times in this range have a year of four digits in every zone."""


def format_timestamp(time: int, zone: tzinfo = UTC, precision: Precision = Precision.MS) -> str:
    """One timestamp as `time_texts` shows it."""
    return str(time_texts(pa.array([time]).cast(pa.timestamp(precision.value, zone)))[0])


def time_texts(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Timestamps in the zone of their column, as a statement takes them: 2024-02-01T10:00:00.000+01:00.

    Times outside the calendar are plain numbers.
    """
    if column.type.tz is not None and has_rules(column.type.tz):
        texts = _in_named_zone(column)
    else:
        texts = column.cast(pa.string())
        if column.type.tz != "UTC":
            texts = pc.utf8_replace_slice(texts, -2, -2, ":")
    texts = pc.replace_substring(texts, " ", "T")
    numbers = column.cast(pa.int64())
    seconds = pc.floor(pc.divide(numbers.cast(pa.float64(), safe=False), Precision(column.type.unit).per_second))
    has_date = pc.and_(pc.greater_equal(seconds, _FIRST_S), pc.less(seconds, _END_S))
    return pc.if_else(has_date, texts, numbers.cast(pa.string()))


def _in_named_zone(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Arrow would take the rules of the zone from the system's files, even if they are outdated."""
    per_second = Precision(column.type.unit).per_second
    numbers = column.cast(pa.int64())
    filled = numbers.fill_null(0).to_numpy()
    # A statement takes no offset with seconds, which some zones had before 1972.
    minutes = np.trunc(utc_offsets_s(filled // per_second, zone_of(column.type.tz)) / 60).astype(np.int64)
    limit = _NUMBER_MAX - _DAY_S * per_second
    minutes[(filled < -limit) | (filled > limit)] = 0
    distinct, positions = np.unique(minutes, return_inverse=True)
    offsets = [f"{'-' if count < 0 else '+'}{abs(count) // 60:02}:{abs(count) % 60:02}" for count in distinct.tolist()]
    clocks = pc.add(numbers, minutes * 60 * per_second).cast(pa.timestamp(column.type.unit)).cast(pa.string())
    return pc.binary_join_element_wise(clocks, pa.array(offsets, pa.string()).take(positions), "")


def utc_offsets_s(seconds: np.ndarray, zone: tzinfo) -> np.ndarray:
    """The zone's offset at each time. Only on a day with a clock change is it looked up for each of them."""

    def offset_s(second: int) -> int:
        # In some zones, the first and the last day reach into years that Python does not have.
        second = min(max(second, _FIRST_S), _END_S - 1)
        offset = (_EPOCH + timedelta(seconds=second)).astimezone(zone).utcoffset()
        return int(offset.total_seconds()) if offset else 0

    days, positions = np.unique(seconds // _DAY_S, return_inverse=True)
    at_start = np.array([offset_s(day * _DAY_S) for day in days.tolist()], np.int64)
    at_end = np.array([offset_s((day + 1) * _DAY_S) for day in days.tolist()], np.int64)
    offsets: np.ndarray = at_start[positions]
    is_uncertain = (at_start != at_end)[positions]
    offsets[is_uncertain] = [offset_s(second) for second in seconds[is_uncertain].tolist()]
    return offsets
