"""Converts times of points to datetimes and back, and to strings for messages."""

import re
from datetime import UTC, date, datetime, timedelta, tzinfo

from iotdb_cluster.types.precision import Precision

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND = timedelta(seconds=1)
_MICROSECOND = timedelta(microseconds=1)
_SECONDS_END = len("2000-01-01T00:00:00")


def from_datetime(value: datetime, precision: Precision) -> int:
    """The time of a datetime with a zone. What is finer than the precision is cut off."""
    return (value - _EPOCH) // _MICROSECOND * precision.per_second // 10**6


def datetime_at(time_s: float, zone: tzinfo) -> datetime:
    """Convert seconds since 1970. Raises `OverflowError` outside of the years 1 to 9999.

    `datetime.fromtimestamp` asks the C library, and that of Windows refuses times before 1970.
    """
    return (_EPOCH + time_s * _SECOND).astimezone(zone)


def to_datetime(time: int, zone: tzinfo, precision: Precision) -> tuple[datetime, int]:
    """The second of a time in a zone, and the rest as a number, because a datetime cannot hold nanoseconds.

    Raises `OverflowError` outside of the years 1 to 9999.
    """
    seconds, rest = divmod(time, precision.per_second)
    return datetime_at(seconds, zone), rest


def time_text(time: int, zone: tzinfo, precision: Precision) -> str | None:
    """None for a time outside of the years 1 to 9999, such as the least one."""
    try:
        return to_datetime(time, zone, precision)[0].isoformat()
    except OverflowError:
        return None


def utc_text(time_ms: int) -> str:
    """A reading of a clock for a message. SQL takes it as a timestamp."""
    return time_text(time_ms, UTC, Precision.MS) or f"{time_ms} ms from 1970"


def exact_time_text(time: int, zone: tzinfo, precision: Precision) -> str | None:
    """As `time_text`, but with the fraction of the second, if there is one. So it can name a single point."""
    whole = time_text(time, zone, precision)
    rest = time % precision.per_second
    if whole is None or not rest:
        return whole
    return f"{whole[:_SECONDS_END]}.{str(precision.per_second + rest)[1:]}{whole[_SECONDS_END:]}"


def date_number(text: str) -> int:
    """The stored form of a DATE: `2024-01-31` is 20240131. Raises `ValueError` for any other spelling."""
    if not re.fullmatch("[0-9]{4}-[0-9]{2}-[0-9]{2}", text):
        raise ValueError("not a date such as 2024-01-31")
    date.fromisoformat(text)
    return int(text.replace("-", ""))


def date_text(number: int) -> str:
    """The counterpart of `date_number`."""
    return f"{number // 10_000:04}-{number // 100 % 100:02}-{number % 100:02}"
