"""Reads times as people and machines write them: ISO 8601, `01.02.2024 10:00`, `2/13/2024 3:05 PM`, seconds since 1970.

Whole columns are read at once. The result is times since 1970 UTC, in the unit of the cluster.
"""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Any, TypeAlias

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.client.local_time import utc_times
from iotdb_cluster.client.repeated_hours import RepeatedHours
from iotdb_cluster.files.value_text import cast_or_none
from iotdb_cluster.types.datetimes import from_datetime
from iotdb_cluster.types.precision import Precision

Times: TypeAlias = NDArray[np.int64]
Mask: TypeAlias = NDArray[np.bool_]

UNITS = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
"""Units of numbers, and how many of them a second has."""

_SECONDS = range(10**8, 10**11)
"""Whole numbers in this range are seconds: 1973 to 5138. As milliseconds they would all lie before April 1973."""

_MICROSECONDS, _NANOSECONDS = 10**14, 10**17
"""Whole numbers from here on are finer than milliseconds, which would be after the year 5138."""

_FIRST_S, _END_S = (round(datetime(year, 1, 2, tzinfo=UTC).timestamp()) for year in (1, 9999))
"""Only local times in this range have an offset."""

_YEARS, _YEARS_NS = range(2, 9999), range(1678, 2262)
"""The years that can be read. Nanoseconds in 64 bits hold fewer."""

_GREATEST = 2**63 - 1

_MOMENT = (
    r"^\s*(?P<first>\d{1,4})(?P<mark>[-./])(?P<second>\d{1,2})(?P<same_mark>[-./])(?P<third>\d{1,4})"
    r"(?:[T ,]\s*(?P<hour>\d{1,2})(?::(?P<minute>\d{2})(?::(?P<fine>\d{2})(?:[.,](?P<fraction>\d{1,9}))?)?)?"
    r"\s*(?:(?P<half>[AaPp])[Mm])?)?"
    r"\s*(?P<offset>Z|(?P<sign>[+-])(?P<offset_hour>\d{2}):?(?P<offset_minute>\d{2})?)?(?:\[[\w/+-]+\])?\s*$"
)
_DAY_FIRST = r"^(\d\d)\.(\d\d)\.(\d{4})", r"\3-\2-\1"
"""Converts the most common other form to ISO 8601."""
_NUMBER = r"^\s*(?P<sign>[+-]?)(?P<whole>\d{1,19})(?:\.(?P<fraction>\d+))?\s*$"

DAY_OR_MONTH = (
    "does not say whether the day or the month comes first: say --time-format '%d/%m/%Y %H:%M' or '%m/%d/%Y %H:%M'"
)


def not_a_time(precision: Precision) -> str:
    """The fault of a text that is not a time."""
    years = ", from 1678 to 2261 because this cluster counts nanoseconds" if precision is Precision.NS else ""
    return f"is not a time, such as 2024-02-01 10:00, 01.02.2024 10:00 or seconds since 1970{years}"


@dataclass(slots=True)
class TimeReader:
    """Reads the times of one file, piece by piece in file order.

    `zone` is for times without an offset. `form` is a format of `strptime`, or `s`, `ms`, `us` or `ns` for numbers; it
    is empty if the form can be detected. When the clocks are set back, an hour comes twice. With `ascending`, these are
    read as two hours; otherwise both are the first one.
    """

    zone: tzinfo
    form: str = ""
    day_first: bool | None = None
    """Whether 3/4/2024 is in April; None if the file does not show it."""
    ascending: bool = False
    is_local: bool = False
    """True once a time without an offset was read."""
    precision: Precision = Precision.MS
    _hours: RepeatedHours = field(default_factory=RepeatedHours)

    def read(self, texts: pa.Array, devices: pa.Array | None = None) -> tuple[Times, Mask]:
        """The time of each text, and a mask of the texts that are no times. Those have 0."""
        if self.form and self.form not in UNITS:
            return self._formatted(texts, devices)
        numbers = cast_or_none(texts, pa.int64())
        if numbers is not None:
            return self.scaled(numbers.to_numpy())
        # Arrow refuses digits that are finer than the unit, so ask for one that is fine enough.
        finest, part = ("ns", 1) if self.precision is Precision.NS else ("us", 10**6 // self.precision.per_second)
        moments = cast_or_none(texts, pa.timestamp(finest, "UTC"))
        if moments is not None:
            return moments.cast(pa.int64()).to_numpy() // part, _none(texts)
        moments = cast_or_none(pc.replace_substring_regex(texts, *_DAY_FIRST), pa.timestamp(finest))
        if moments is not None:
            local = moments.cast(pa.int64()).to_numpy() // part
            per_second = self.precision.per_second
            if _FIRST_S <= local.min() // per_second <= local.max() // per_second < _END_S:
                self.is_local = True
                return self._utc(local, devices), _none(texts)
        return self._parsed(texts, devices)

    def _formatted(self, texts: pa.Array, devices: pa.Array | None) -> tuple[Times, Mask]:
        """Read times in a format that the user has given. This is slow."""
        local, offsets, bad = np.zeros(len(texts), np.int64), np.zeros(len(texts), np.int64), _none(texts)
        has_offset = _none(texts)
        for row, text in enumerate(texts.to_pylist()):
            try:
                moment = datetime.strptime((text or "").strip(), self.form)  # noqa: DTZ007 - it may have no zone
            except ValueError:
                bad[row] = True
                continue
            if moment.year not in self.years:
                bad[row] = True
                continue
            local[row] = from_datetime(moment.replace(tzinfo=UTC), self.precision)
            offset = moment.utcoffset()
            if offset is not None:
                has_offset[row], offsets[row] = True, offset // timedelta(seconds=1) * self.precision.per_second
        self.is_local |= not (has_offset | bad).all()
        return np.where(has_offset, local - offsets, self._utc(local, devices)), bad

    def _parsed(self, texts: pa.Array, devices: pa.Array | None) -> tuple[Times, Mask]:
        """Read any mixture of numbers and dates."""
        numbers = pc.extract_regex(texts, _NUMBER)
        is_number = numbers.is_valid().to_numpy(zero_copy_only=False)
        parts = pc.extract_regex(texts, _MOMENT)
        is_moment = parts.is_valid().to_numpy(zero_copy_only=False)
        local, is_real = _local_times(parts, self.day_first, self.precision, self.years)
        local = np.where(is_real, local, 0)
        has_offset = _texts_of(parts, "offset") != ""
        self.is_local |= bool((is_real & ~has_offset).any())
        offsets = _offsets_s(parts) * self.precision.per_second
        times = np.where(has_offset, local - offsets, self._utc(local, devices))
        if is_number.any():
            found, does_not_fit = self._exact(numbers.filter(pa.array(is_number)))
            times[is_number] = found
            is_number[is_number] = ~does_not_fit
        bad = ~is_number & ~(is_moment & is_real)
        times[bad] = 0
        return times, bad

    @property
    def years(self) -> range:
        """The years that can be read."""
        return _YEARS_NS if self.precision is Precision.NS else _YEARS

    def scaled(self, numbers: NDArray[Any]) -> tuple[Times, Mask]:
        """Whole numbers as times, and a mask of those that do not fit. Those become 0."""
        given, wanted = UNITS[self.form or "ms"], self.precision.per_second
        factor, divisor = max(1, wanted // given), max(1, given // wanted)
        too_large = (numbers > _GREATEST // factor) | (numbers < -(_GREATEST // factor))
        times = np.where(too_large, 0, numbers).astype(np.int64, copy=False)
        times *= factor
        times //= divisor
        return times, too_large

    def _exact(self, parts: pa.Array) -> tuple[Times, Mask]:
        """The same for numbers with a fraction. A floating-point number could not hold nanoseconds."""
        times, too_large = self.scaled(_texts_of(parts, "whole").astype(np.uint64))
        digits = pc.utf8_rpad(pc.struct_field(parts, "fraction").fill_null(""), 9, "0")
        billionths = pc.utf8_slice_codeunits(digits, 0, 9).cast(pa.int64()).to_numpy()
        times += self.scaled(billionths)[0] // 10**9
        return np.where(_texts_of(parts, "sign") == "-", -times, times), too_large

    def _utc(self, local: Times, devices: pa.Array | None) -> Times:
        """Local times as times since 1970 UTC. If the times ascend, a repeated hour is read as two hours."""
        if self.ascending:
            return self._hours.utc_times(local, self.zone, self.precision, devices)
        return utc_times(local, self.zone, self.precision)


def parse_time(text: str, zone: tzinfo, precision: Precision = Precision.MS) -> int:
    """One time; raises `ValueError`. A whole number is one already, in the unit of the cluster."""
    times, bad = TimeReader(zone, precision.value, precision=precision).read(pa.array([text], pa.string()))
    if bad[0]:
        raise ValueError(f"'{text[:60]}' {not_a_time(precision)}")
    return int(times[0])


def unit_of(first: str) -> str:
    """The unit of numbers in a column that begins with this text: milliseconds, unless the year would be unlikely."""
    try:
        number = abs(float(first))
    except ValueError:
        return ""
    if int(number) in _SECONDS:
        return "s"
    if number >= _NANOSECONDS:
        return "ns"
    return "us" if number >= _MICROSECONDS else "ms"


def may_begin_with_month(first: str) -> bool:
    """True for a date such as 3/4/2024. Only other dates can show whether the day or the month comes first."""
    parts = pc.extract_regex(pa.array([first]), _MOMENT)[0].as_py()
    return parts is not None and parts["mark"] != "." and len(parts["first"]) <= 2


def day_comes_first(texts: pa.Array) -> bool | None:
    """True if the day comes first in a column of dates such as 13/4/2024, False for the month, None if unknown."""
    parts = pc.extract_regex(texts, _MOMENT).drop_null()
    if not len(parts):
        return None
    if _numbers_of(parts, "first").max() > 12:
        return True
    return False if _numbers_of(parts, "second").max() > 12 else None


def _none(texts: pa.Array) -> Mask:
    return np.zeros(len(texts), np.bool_)


def _local_times(parts: pa.Array, day_first: bool | None, precision: Precision, years: range) -> tuple[Times, Mask]:
    """The local times of parsed dates, and a mask of those that exist."""
    first, second, third = (_numbers_of(parts, name) for name in ("first", "second", "third"))
    mark = _texts_of(parts, "mark")
    year_first = first > 31
    is_day_first = (mark == ".") | np.bool_(bool(day_first))
    year = np.where(year_first, first, third)
    # Accept years of two digits only in dates with points, which are unambiguous: 01.02.24.
    year = np.where((mark == ".") & ~year_first & (third < 100), 2000 + third, year)
    month = np.where(year_first | is_day_first, second, first)
    day = np.where(year_first, third, np.where(is_day_first, first, second))
    is_known = year_first | (mark == ".") | np.bool_(day_first is not None)
    hour, minute, fine = (_numbers_of(parts, name) for name in ("hour", "minute", "fine"))
    half = _texts_of(parts, "half")
    hour = np.where(half != "", hour % 12 + 12 * ((half == "P") | (half == "p")), hour)
    fraction = pc.utf8_slice_codeunits(
        pc.utf8_rpad(pc.struct_field(parts, "fraction").fill_null(""), 9, "0"), 0, precision.digits
    )
    exists = is_known & (mark == _texts_of(parts, "same_mark")) & (month >= 1) & (month <= 12) & (day >= 1)
    exists &= (year >= years.start) & (year < years.stop) & (minute < 60) & (fine < 60)
    # Some loggers call midnight at the end of a day 24:00.
    exists &= (hour < 24) | ((hour == 24) & (minute == 0) & (fine == 0))
    months = np.where(exists, (year - 1970) * 12 + month - 1, 0)
    begin, end = (np.asarray(each).astype("datetime64[M]").astype("datetime64[D]").astype(np.int64)
                  for each in (months, months + 1))  # fmt: skip
    exists &= day <= end - begin
    days = begin + day - 1
    seconds = np.where(exists, ((days * 24 + hour) * 60 + minute) * 60 + fine, 0)
    return seconds * precision.per_second + fraction.cast(pa.int64()).to_numpy(), exists


def _offsets_s(parts: pa.Array) -> Times:
    minutes = _numbers_of(parts, "offset_hour") * 60 + _numbers_of(parts, "offset_minute")
    result: Times = np.where(_texts_of(parts, "sign") == "-", -minutes, minutes) * 60
    return result


def _texts_of(parts: pa.Array, name: str) -> NDArray[Any]:
    found: NDArray[Any] = pc.struct_field(parts, name).fill_null("").to_numpy(zero_copy_only=False)
    return found


def _numbers_of(parts: pa.Array, name: str) -> Times:
    texts = pc.struct_field(parts, name).fill_null("")
    numbers: Times = pc.if_else(pc.equal(texts, ""), "0", texts).cast(pa.int64()).to_numpy()
    return numbers
