"""Formats timestamps as strings that people can read and that statements accept.

Arrow must never format a timestamp that has a zone. It takes the rules from the system's files, even for UTC, and those
may be outdated, overwritten or missing.

`time_texts` passes no Python or numpy values to Arrow. To convert them, Arrow would import pandas if that is installed,
which takes longer than all the rest of a short command.
"""

from datetime import UTC, datetime, timedelta, timezone, tzinfo

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.columns.arrow_arrays import column_from_arrow, column_to_arrow
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.dates.time_zones import normalised, zone_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_DAY_S = 86_400
_PER_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
_NUMBER_MAX = 2**63 - 1
_FIRST_S, _END_S = (
    round(day.timestamp()) for day in (datetime(1, 1, 2, tzinfo=UTC), datetime(9999, 12, 31, tzinfo=UTC))
)
"""Times in this range have a year of four digits in every zone."""


def format_timestamp(time: int, zone: tzinfo = UTC, precision: Precision = Precision.MS) -> str:
    """Format one timestamp as `time_texts` does."""
    return str(time_texts(pa.array([time]).cast(pa.timestamp(precision.value, zone)))[0])


def time_texts(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format timestamps in the zone of their column, in a form that statements accept: 2024-02-01T10:00:00.000+01:00.

    Timestamps outside the years 1 to 9999 are written as plain numbers.
    """
    texts = pc.replace_substring(_with_offsets(column, ":"), " ", "T")
    seconds = _numbers(column) // _PER_SECOND[column.type.unit]
    has_date = column_to_arrow(Column((seconds >= _FIRST_S) & (seconds < _END_S)), DataType.BOOLEAN)
    return pc.if_else(has_date, texts, column.cast(pa.int64()).cast(pa.string()))


def _numbers(column: pa.ChunkedArray) -> np.ndarray:
    """Return the timestamps as integers, with 0 for a null."""
    if not len(column):
        return np.zeros(0, np.int64)
    numbers = column_from_arrow(column if isinstance(column, pa.ChunkedArray) else pa.chunked_array([column]), None)
    return numbers.values if numbers.valid is None else np.where(numbers.valid, numbers.values, 0)


def _integers(values: np.ndarray) -> pa.Array:
    return column_to_arrow(Column(values.astype(np.int64, copy=False)), DataType.INT64)


def _strings(*texts: str) -> pa.Array:
    return column_to_arrow(Column(np.array([text.encode() for text in texts], object)), DataType.TEXT)


def cast_in_zone(column: pa.Array, kind: pa.DataType) -> pa.Array:
    """Cast a column as Arrow does, but use our own rules of time zones to make strings and dates of timestamps."""
    if pa.types.is_timestamp(column.type) and column.type.tz is not None:
        if kind == pa.string():
            return _with_offsets(column, "")
        if pa.types.is_date(kind):
            column = _wall_clocks(column, _offset_minutes(column))
    return column.cast(kind)


def _with_offsets(column: pa.ChunkedArray, separator: str) -> pa.ChunkedArray:
    minutes = _offset_minutes(column)
    clocks = _wall_clocks(column, minutes).cast(pa.string())
    utc_suffix, nothing = _strings("Z", "")
    if column.type.tz == "UTC":
        return pc.binary_join_element_wise(clocks, utc_suffix, nothing)
    distinct, positions = np.unique(minutes, return_inverse=True)
    offsets = [
        f"{'-' if count < 0 else '+'}{abs(count) // 60:02}{separator}{abs(count) % 60:02}"
        for count in distinct.tolist()
    ]
    return pc.binary_join_element_wise(clocks, _strings(*offsets).take(_integers(positions)), nothing)


def _offset_minutes(column: pa.ChunkedArray) -> np.ndarray:
    try:
        zone = zone_of(normalised(column.type.tz))
    except RequestError as error:  # A user's file may name any zone.
        raise pa.ArrowInvalid(error.message) from error
    per_second = _PER_SECOND[column.type.unit]
    numbers = _numbers(column)
    # A statement takes no offset with seconds, which some zones had before 1972.
    minutes: np.ndarray = np.trunc(utc_offsets_s(numbers // per_second, zone) / 60).astype(np.int64)
    limit = _NUMBER_MAX - _DAY_S * per_second
    minutes[(numbers < -limit) | (numbers > limit)] = 0
    return minutes


def _wall_clocks(column: pa.ChunkedArray, offset_minutes: np.ndarray) -> pa.ChunkedArray:
    """Add its offset from UTC to each timestamp, and return these local times as timestamps without a zone."""
    shifts = offset_minutes * 60 * _PER_SECOND[column.type.unit]
    return pc.add(column.cast(pa.int64()), _integers(shifts)).cast(pa.timestamp(column.type.unit))


def utc_offsets_s(seconds: np.ndarray, zone: tzinfo) -> np.ndarray:
    """Return the zone's offset from UTC at each time, in seconds.

    It is looked up per day, and per time only on days with a clock change.
    """

    def offset_s(second: int) -> int:
        # In some zones, the first and the last day reach into years that Python does not have.
        second = min(max(second, _FIRST_S), _END_S - 1)
        offset = (_EPOCH + timedelta(seconds=second)).astimezone(zone).utcoffset()
        return int(offset.total_seconds()) if offset else 0

    if isinstance(zone, timezone):
        return np.full(len(seconds), offset_s(0), np.int64)
    days, positions = np.unique(seconds // _DAY_S, return_inverse=True)
    at_start = np.array([offset_s(day * _DAY_S) for day in days.tolist()], np.int64)
    at_end = np.array([offset_s((day + 1) * _DAY_S) for day in days.tolist()], np.int64)
    offsets: np.ndarray = at_start[positions]
    is_uncertain = (at_start != at_end)[positions]
    offsets[is_uncertain] = [offset_s(second) for second in seconds[is_uncertain].tolist()]
    return offsets
