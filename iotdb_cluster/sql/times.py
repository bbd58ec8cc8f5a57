"""Parses the timestamps and durations in statements, and converts them to the time unit of the cluster."""

import re
from calendar import monthrange
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import lru_cache

from iotdb_cluster.types.dates.datetimes import from_datetime, to_datetime
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision

_TIMESTAMP = re.compile(
    r"(\d{1,4})([-/.])(\d\d?)\2(\d\d?)"
    r"(?:(?:T|\s+)(\d\d?):(\d\d?)(?::(\d\d?)(?:\.(\d+))?)?(?:([+-])(\d\d?):(\d\d?)|(Z))?)?",
    re.ASCII | re.IGNORECASE,
)
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_FIRST_SECOND = (datetime(1, 1, 1, tzinfo=UTC) - _EPOCH) // timedelta(seconds=1)
_GREATEST_OFFSET = timedelta(hours=18)

UNITS_NS = {
    "y": 365 * 86_400 * 10**9,
    "mo": 30 * 86_400 * 10**9,
    "w": 7 * 86_400 * 10**9,
    "d": 86_400 * 10**9,
    "h": 3_600 * 10**9,
    "m": 60 * 10**9,
    "s": 10**9,
    "ms": 10**6,
    "us": 10**3,
    "ns": 1,
}
_DURATION_PART = re.compile(r"([0-9]+)(mo|ms|us|ns|[ywdhms])", re.IGNORECASE | re.ASCII)
_GREATEST_DIGITS = 19


class BadTime(ValueError):
    """The error for an invalid timestamp or duration. Its message gives the reason."""


@dataclass(frozen=True, slots=True)
class CalendarDuration:
    """A duration of months and days, whose lengths depend on the date and the time zone, plus a fixed remainder."""

    months: int
    fixed: int
    days: int = 0


@lru_cache(256)
def duration_of(text: str, precision: Precision = Precision.MS) -> int:
    """Return the length of a duration such as `1d2h`. The units are y, mo, w, d, h, m, s, ms, us and ns.

    Raises `BadTime` unless it is greater than 0 and fits in 64 bits, and for a unit that is finer than the precision.
    """
    total = 0
    for number, unit in _DURATION_PART.findall(text):
        length = precision.from_ns(UNITS_NS[unit.lower()])
        if not length:
            raise BadTime(f"the unit {unit} is finer than {precision}, the precision of times")
        if len(number.lstrip("0")) > _GREATEST_DIGITS:
            raise BadTime("the duration does not fit in 64 bits")
        total += int(number) * length
    if total <= 0:
        raise BadTime("a duration must be longer than 0")
    if total > GREATEST_TIME:
        raise BadTime("the duration does not fit in 64 bits")
    return total


@lru_cache(256)
def window_length(text: str, precision: Precision, *, calendar_months: bool) -> CalendarDuration:
    """Parse the length or step of the windows of GROUP BY. Raises the same errors as `duration_of`.

    Days follow the local clock if there is no shorter unit: in `1d` and `1w`, but not in `24h` or `1d2h`.
    """
    rest, months = duration_of(text, precision), 0
    for number, unit in _DURATION_PART.findall(text.lower()):
        if calendar_months and unit in ("mo", "y"):
            rest -= int(number) * precision.from_ns(UNITS_NS[unit])
            months += int(number) * (12 if unit == "y" else 1)
    return (
        CalendarDuration(months, 0, rest // precision.per_day) if is_in_days(text) else CalendarDuration(months, rest)
    )


def add_months(time: int, months: int, zone: tzinfo, precision: Precision) -> int:
    """Add calendar months. If the resulting month is too short for the day, the result is its last day.

    Raises `OverflowError` outside of the years 1 to 9998.
    """
    local, rest = to_datetime(time, zone, precision)
    year, month = divmod(local.year * 12 + local.month - 1 + months, 12)
    if not 1 <= year <= 9998:
        raise OverflowError
    last_day = monthrange(year, month + 1)[1]
    moved = local.replace(year=year, month=month + 1, day=min(local.day, last_day), fold=0)
    return from_datetime(moved, precision) + rest


def start_of_day(time: int, zone: tzinfo, precision: Precision) -> int:
    """Return the first timestamp of a time's local day. Raises `OverflowError` outside of the years 1 to 9999."""
    local, _ = to_datetime(time, zone, precision)
    return from_datetime(local.replace(hour=0, minute=0, second=0, fold=0), precision)


def follows_skipped_midnight(time: int, zone: tzinfo, precision: Precision) -> bool:
    """Tell whether a time is the first of a day whose midnight the clocks skip, as they do in Chile and Egypt."""
    try:
        return to_datetime(time, zone, precision)[0].hour > 0 and time == start_of_day(time, zone, precision)
    except OverflowError:
        return False


def is_in_days(text: str) -> bool:
    """Tell whether a duration is written only in days, weeks, months and years, like `1d` but not `24h` or `1d2h`."""
    return all(UNITS_NS[unit.lower()] % UNITS_NS["d"] == 0 for _, unit in _DURATION_PART.findall(text))


def add_duration(time: int, length: CalendarDuration, count: int, zone: tzinfo, precision: Precision) -> int:
    """Add a duration to a timestamp `count` times.

    Adding days keeps the local time of day, except outside the years 1 to 9999, where a day has 24 hours. Raises the
    same errors as `add_months`.
    """
    if length.months:
        time = add_months(time, count * length.months, zone, precision)
    if length.days:
        try:
            local, rest = to_datetime(time, zone, precision)
            time = from_datetime(local.replace(fold=0) + timedelta(days=count * length.days), precision) + rest
        except OverflowError:
            time += count * length.days * precision.per_day
    return time + count * length.fixed


def is_timestamp(text: str) -> bool:
    """Tell whether a string looks like a date or a timestamp. `timestamp_of` may still refuse it."""
    return _TIMESTAMP.fullmatch(text) is not None


def timestamp_of(text: str, zone: tzinfo | None, precision: Precision = Precision.MS) -> int:
    """Parse a timestamp such as `2020-02-03 04:05:06.789+08:00`, also written with `T`, `/` or `.`. Raises `BadTime`.

    The time of day, the seconds and the fraction are optional. Digits that are finer than the precision are cut off.
    Without an offset the time is in `zone`. If the clocks skip a local time, the offset before the change is used. If
    a local time comes twice, the first one is used.
    """
    found = _TIMESTAMP.fullmatch(text)
    if found is None:
        raise BadTime("a time looks like 2020-02-03 04:05:06, with .789 and +08:00 where needed")
    year, _, month, day, hour, minute, second, fraction, sign, hours, minutes, is_utc = found.groups()
    if sign:
        zone = _offset(sign, hours, minutes)
    elif is_utc:
        zone = UTC
    try:
        local = datetime(
            int(year),
            int(month),
            int(day),
            int(hour or 0),
            int(minute or 0),
            int(second or 0),
            tzinfo=zone,
        )
    except ValueError as error:
        # Python 3.14 words this error differently. The nodes of a cluster may run different versions.
        if 1 <= int(month) <= 12 and not 1 <= int(day) <= monthrange(int(year), int(month))[1]:
            raise BadTime("day is out of range for month") from None
        raise BadTime(str(error)) from None
    offset = local.utcoffset()
    if offset is None:
        raise ValueError("a time without an offset needs a zone")
    # `astimezone(UTC)` could leave the range of years on the first and the last day.
    seconds = (local.replace(tzinfo=UTC) - _EPOCH - offset) // timedelta(seconds=1)
    if seconds < _FIRST_SECOND:
        raise BadTime("the time lies before the year 1")
    time = precision.from_ns(seconds * 10**9 + int((fraction or "0")[:9].ljust(9, "0")))
    if not LEAST_TIME <= time <= GREATEST_TIME:
        raise BadTime(f"the time does not fit in 64 bits: this cluster counts in {precision}, {precision.span}")
    return time


def doubt_about_local_time(text: str, zone: tzinfo, *, is_bound: bool) -> str:
    """Return a message if a valid timestamp has no offset, and the clocks of `zone` repeat or skip it, or else "".

    A date alone means the beginning of its day, which is never in doubt. So does midnight as the bound of a range.
    """
    found = _TIMESTAMP.fullmatch(text)
    if found is None or found[5] is None or found[9] or found[12]:
        return ""
    year, month, day, hour, minute, second = [int(part or 0) for part in found.group(1, 3, 4, 5, 6, 7)]
    before = datetime(year, month, day, hour, minute, second, tzinfo=zone)
    after = before.replace(fold=1)
    if before.utcoffset() == after.utcoffset() or (is_bound and not (hour or minute or second)):
        return ""
    problem = "occurs twice" if before.timestamp() < after.timestamp() else "does not exist"
    old, new = [
        moment.isoformat().removeprefix(f"{moment.replace(tzinfo=None).isoformat()}") for moment in (before, after)
    ]
    return (
        f"the local time {text[:40]} {problem} in the session's time zone, because the clocks change. "
        f"Append its offset: {old} before the change, or {new} after it"
    )


def has_offset(text: str) -> bool:
    """Tell whether a valid timestamp names its offset from UTC, as `2020-02-03 04:05+08:00` does."""
    found = _TIMESTAMP.fullmatch(text)
    return found is not None and bool(found[9] or found[12])


def rest_of(text: str, precision: Precision) -> int:
    """Return the nanoseconds that `timestamp_of` cuts off from a valid timestamp."""
    found = _TIMESTAMP.fullmatch(text)
    return int(found[8][:9].ljust(9, "0")) % precision.unit_ns if found and found[8] else 0


def _offset(sign: str, hours: str, minutes: str) -> tzinfo:
    size = timedelta(hours=int(hours), minutes=int(minutes))
    if int(minutes) > 59 or size > _GREATEST_OFFSET:
        raise BadTime("an offset lies between -18:00 and +18:00")
    return timezone(-size if sign == "-" else size)


def time_literal(time: int, precision: Precision = Precision.MS) -> str:
    """Write a timestamp so that any statement accepts it.

    The result is a number, or a date if the timestamp is before 1980. The INSERT of IoTDB 0.10 takes no sign, and a
    small number may be refused as a year or as a time in another unit. Raises `OverflowError` for a timestamp before
    the year 1.
    """
    if time > precision.elapsed_max:
        return str(time)
    second, rest = to_datetime(time, UTC, precision)
    return f"{second.replace(tzinfo=None).isoformat()}.{rest:0{precision.digits}}+00:00"
