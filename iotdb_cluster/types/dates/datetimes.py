"""Converts times of points to datetimes and back, and to strings for messages."""

import re
from datetime import UTC, date, datetime, timedelta, tzinfo

from iotdb_cluster.types.precision import Precision

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND = timedelta(seconds=1)
_MICROSECOND = timedelta(microseconds=1)
_SECONDS_END = len("2000-01-01T00:00:00")


def from_datetime(value: datetime, precision: Precision) -> int:
    """Convert a datetime with a zone to a timestamp, rounding down to the precision."""
    return (value - _EPOCH) // _MICROSECOND * precision.per_second // 10**6


def datetime_at(time_s: float, zone: tzinfo) -> datetime:
    """Convert seconds since 1970 to a datetime in a zone. Raises `OverflowError` outside of the years 1 to 9999.

    `datetime.fromtimestamp` asks the C library, and that of Windows refuses times before 1970.
    """
    return (_EPOCH + time_s * _SECOND).astimezone(zone)


def to_datetime(time: int, zone: tzinfo, precision: Precision) -> tuple[datetime, int]:
    """Split a timestamp into a datetime of whole seconds and the rest, because a datetime cannot hold nanoseconds.

    Raises `OverflowError` outside of the years 1 to 9999.
    """
    seconds, rest = divmod(time, precision.per_second)
    return datetime_at(seconds, zone), rest


def time_text(time: int, zone: tzinfo, precision: Precision) -> str | None:
    """Format a timestamp in ISO 8601, to the second.

    Return None outside of the years 1 to 9999, as for `LEAST_TIME`.
    """
    try:
        return to_datetime(time, zone, precision)[0].isoformat()
    except OverflowError:
        return None


def utc_text(time_ms: int) -> str:
    """Format a clock reading in UTC for a message. SQL accepts the text as a timestamp."""
    return time_text(time_ms, UTC, Precision.MS) or f"{time_ms} ms from 1970"


def exact_time_text(time: int, zone: tzinfo, precision: Precision) -> str | None:
    """Format a timestamp like `time_text`, but with any fraction of a second, so that it can name a single point."""
    whole = time_text(time, zone, precision)
    rest = time % precision.per_second
    if whole is None or not rest:
        return whole
    return f"{whole[:_SECONDS_END]}.{str(precision.per_second + rest)[1:]}{whole[_SECONDS_END:]}"


def date_number(text: str) -> int:
    """Return the stored form of a DATE: `2024-01-31` is 20240131. Raises `ValueError` for any other spelling."""
    if not re.fullmatch("[0-9]{4}-[0-9]{2}-[0-9]{2}", text):
        raise ValueError("not a date such as 2024-01-31")
    date.fromisoformat(text)
    return int(text.replace("-", ""))


def date_text(number: int) -> str:
    """Format the stored form of a DATE: 20240131 is `2024-01-31`."""
    return f"{number // 10_000:04}-{number // 100 % 100:02}-{number % 100:02}"
