"""Reads times as people and machines write them: ISO 8601, `01.02.2024 10:00`, `2/13/24 3:05 PM`, seconds since 1970.

Whole columns are read at once. The result is times since 1970 UTC, in the unit of the cluster.
"""

import re
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta, tzinfo
from decimal import Decimal
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.cells.dates import ORDERS, local_times, moments_of, offsets_s
from iotdb_cluster.apps.import_export.importer.cells.time_patterns import PatternReader
from iotdb_cluster.apps.import_export.importer.cells.times_of_day import DayCounter
from iotdb_cluster.apps.import_export.importer.cells.values import cast_or_none, mask_of
from iotdb_cluster.client.encoding.time_texts import cast_in_zone
from iotdb_cluster.client.tables.arrow import is_local
from iotdb_cluster.client.tables.local_times import RepeatedHours
from iotdb_cluster.client.tables.time_columns import times_of
from iotdb_cluster.storage.columns.frames import Mask
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.dates.datetimes import from_datetime
from iotdb_cluster.types.precision import Precision

UNITS = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
"""The units of numeric timestamps, each with how many of them make a second."""

ELAPSED_UNITS_NS = {
    **{unit: seconds * 10**9 for unit, seconds in {"wk": 604_800, "d": 86_400, "h": 3_600, "min": 60}.items()},
    **{unit: 10**9 // count for unit, count in UNITS.items()},
}
"""The units of elapsed times, which count from a given start, each with its length in nanoseconds."""

EXCEL = "excel"
"""The format of spreadsheets: local days since 30 December 1899."""
_EXCEL_1970 = 25_569

_FIRST_S, _END_S = (round(datetime(year, 1, 2, tzinfo=UTC).timestamp()) for year in (1, 9999))
"""The range, in seconds since 1970, in which the offset of a local time can be looked up."""

_YEARS, _YEARS_NS = range(2, 9999), range(1678, 2262)
"""The years that can be read. Nanoseconds in 64 bits hold fewer."""

_GREATEST = 2**63 - 1

_DAY_FIRST = r"^(\d\d)\.(\d\d)\.(\d{4})", r"\3-\2-\1"
"""A pattern and its replacement that convert `dd.mm.yyyy`, the most common other form of dates, to ISO 8601."""
_NUMBER = r"^\s*(?P<sign>[+-]?)(?P<whole>\d{1,19})(?:[.,](?P<fraction>\d+))?\s*$"
_DECIMAL = r"^[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d{1,3})?$"
_WITH_EXPONENT = r"^\s*\+?\d+[.,]\d+[eE]\+?0?\d\d?\s*$"


def not_a_time(precision: Precision) -> str:
    years = ", from 1678 to 2261 because this cluster counts nanoseconds" if precision is Precision.NS else ""
    return f"is not a time, such as 2024-02-01 10:00, 01.02.2024 10:00 or seconds since 1970{years}"


def is_pattern(form: str) -> bool:
    """Tell whether a time format is to be taken as a pattern of `strptime`, which need not be a valid one.

    That is any format that is not empty, not `EXCEL`, and in neither `UNITS` nor `ORDERS`.
    """
    return form not in ("", EXCEL, *UNITS, *ORDERS)


def as_texts(columns: list[pa.Array]) -> pa.Array:
    """Convert columns of any type to strings, and join the cells of each row by a space. A missing value is empty.

    If there are several columns, a column of timestamps gives only its dates.
    """
    texts = []
    for column in columns:
        if pa.types.is_floating(column.type):
            # Arrow would write an exponent.
            column = pa.array(
                [None if each is None else f"{each:.9f}".rstrip("0").rstrip(".") for each in column.to_pylist()],
                pa.string(),
            )
        elif pa.types.is_timestamp(column.type) and len(columns) > 1:
            column = cast_in_zone(column, pa.date32())
        texts.append(cast_in_zone(column, pa.string()).fill_null(""))
    return texts[0] if len(texts) == 1 else pc.binary_join_element_wise(*texts, " ")


@dataclass(slots=True)
class TimeReader:
    """Reads the times of one file, piece by piece in file order.

    `zone` is for times without an offset. `form` is a format of `strptime`, one of `UNITS` or `EXCEL` for numbers, or
    one of `ORDERS` for dates. When the clocks are set back, an hour comes twice; the order of the rows tells which.
    """

    zone: tzinfo
    form: str = ""
    precision: Precision = Precision.MS
    hours: RepeatedHours = field(default_factory=RepeatedHours)
    start: int | None = None
    """If set, the times are numbers that count from this timestamp, and `form` is one of `ELAPSED_UNITS_NS`."""
    thousands: str | None = None
    """The mark that separates thousands in an elapsed time such as 1,020. Empty if none does, and None until known."""
    year: int = 0
    """The year of the first row, for a format of `strptime` that has none."""
    first_day: date | None = None
    """If set, the times have no date, and the first row is on this day."""
    fraction_unit: str = ""
    """If set, the last of several columns counts the fraction of the second in this one of `UNITS`."""
    is_local: bool = False
    """True once a time without an offset was read."""
    has_numbers: bool = False
    """True once a number since 1970 was read."""
    has_fractions: bool = False
    """True once such a number had a fraction."""

    _patterns: PatternReader | None = None
    _days: DayCounter | None = None

    def rewind(self) -> None:
        """Start again, so that the next piece counts as the first one of the file."""
        self.hours.rewind()
        self._patterns = None
        self._days = None

    def read_columns(self, columns: list[pa.Array], devices: pa.Array | None = None) -> tuple[Times, Mask]:
        """Read timestamps as `read` does, but from one or more columns of any type."""
        if not self.fraction_unit:
            return self._read_joined(columns, devices)
        times, bad = self._read_joined(columns[:-1], devices)
        parts = pc.extract_regex(as_texts(columns[-1:]), r"^\s*(?P<count>\d{1,9})(?:\.0+)?\s*$")
        counts = pc.struct_field(parts, "count").cast(pa.int64()).fill_null(-1).to_numpy()
        per_second = self.precision.per_second
        # A time with a fraction of its own would get that fraction twice.
        bad |= (counts < 0) | (counts >= UNITS[self.fraction_unit]) | (times % per_second != 0)
        return times + counts * per_second // UNITS[self.fraction_unit], bad

    def _read_joined(self, columns: list[pa.Array], devices: pa.Array | None) -> tuple[Times, Mask]:
        first = columns[0]
        if len(columns) > 1 or not (pa.types.is_timestamp(first.type) or pa.types.is_date(first.type)):
            return self.read(as_texts(columns), devices)
        self.is_local |= is_local(first.type)
        times, bad = np.zeros(len(first), np.int64), mask_of(first.is_null())
        times[~bad] = times_of("time", pa.chunked_array([first.drop_null()]), UTC, self.precision)
        return self._utc_where(~bad, times, devices) if self.is_local else times, bad

    def read(self, texts: pa.Array, devices: pa.Array | None = None) -> tuple[Times, Mask]:
        """Convert texts to timestamps, and return a mask of the texts that are not timestamps."""
        if self.start is not None:
            return self._since(self.start, texts)
        if self.first_day is not None:
            return self._times_of_day(self.first_day, texts, devices)
        if self.form == EXCEL:
            return self._excel_days(texts, devices)
        if is_pattern(self.form):
            return self._formatted(texts, devices)
        numbers = None if self.form in ORDERS else cast_or_none(texts, pa.int64())
        if numbers is not None:
            return self.scaled(numbers.to_numpy())
        # Arrow refuses digits that are finer than the unit, so ask for one that is fine enough.
        finest, part = ("ns", 1) if self.precision is Precision.NS else ("us", 10**6 // self.precision.per_second)
        moments = cast_or_none(texts, pa.timestamp(finest, "UTC"))
        if moments is not None:
            return moments.cast(pa.int64()).to_numpy() // part, _none(texts)
        moments = cast_or_none(texts, pa.timestamp(finest))
        if moments is None and self.form != "mdy":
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
        if self._patterns is None:
            self._patterns = PatternReader(self.form, self.year, is_descending=self.hours.is_descending)
        names = [None] * len(texts) if devices is None else devices.to_pylist()
        for row, text in enumerate(texts.to_pylist()):
            moment = self._patterns.moment_of(text or "", names[row])
            if moment is None or moment.year not in self.years:
                bad[row] = True
                continue
            local[row] = from_datetime(moment.replace(tzinfo=UTC), self.precision)
            offset = moment.utcoffset()
            if offset is not None:
                has_offset[row], offsets[row] = True, offset // timedelta(seconds=1) * self.precision.per_second
        self.is_local |= not (has_offset | bad).all()
        return np.where(has_offset, local - offsets, self._utc_where(~has_offset & ~bad, local, devices)), bad

    def _times_of_day(self, first_day: date, texts: pa.Array, devices: pa.Array | None) -> tuple[Times, Mask]:
        if self._days is None:
            self._days = DayCounter(first_day, is_descending=self.hours.is_descending)
        names = [None] * len(texts) if devices is None else devices.to_pylist()
        return self._parsed(self._days.with_dates(texts, names), devices)

    def _since(self, start: int, texts: pa.Array) -> tuple[Times, Mask]:
        """Read elapsed times as timestamps after `start`, and also return a mask of the bad strings.

        The numbers are rounded, because 0.3 is a little less as a binary number.
        """
        texts = pc.replace_substring_regex(texts, r"^\s*([-+]?) *|\s+$", r"\1")
        if self.thousands:
            texts = pc.replace_substring_regex(texts, rf"^([-+]?[1-9]\d{{0,2}})[{self.thousands}](\d{{3}})$", r"\1\2")
        texts = pc.replace_substring(texts, ",", ".")
        numbers = pc.if_else(pc.match_substring_regex(texts, _DECIMAL), texts, "nan").cast(pa.float64())
        steps_per_unit = ELAPSED_UNITS_NS[self.form] * self.precision.per_second / 10**9
        with np.errstate(over="ignore"):
            steps = np.round(numbers.to_numpy(zero_copy_only=False) * steps_per_unit)
        fits = abs(steps) < (_GREATEST - abs(start)) // 2
        return start + np.where(fits, steps, 0).astype(np.int64), ~fits

    def _excel_days(self, texts: pa.Array, devices: pa.Array | None) -> tuple[Times, Mask]:
        """Read the day numbers of a spreadsheet as timestamps, and also return a mask of the bad strings.

        A few decimals cannot hold a time exactly. So 45365.416667 is read as the whole minute or second that rounds to
        this number.
        """
        parts = pc.extract_regex(texts, r"^\s*(?P<days>\d{1,5})(?:[.,](?P<fraction>\d+))?\s*$")
        days, fraction = (pc.struct_field(parts, name).fill_null("") for name in ("days", "fraction"))
        number = pc.binary_join_element_wise("0", days, ".", fraction, "").cast(pa.float64()).to_numpy()
        exact_ms = (number - _EXCEL_1970) * 86_400_000
        error_ms = 43_200_001 / 10.0 ** np.minimum(pc.utf8_length(fraction).to_numpy(), 20)
        found_ms = np.round(exact_ms)
        for step_ms in (1_000, 60_000):
            whole_ms = np.round(exact_ms / step_ms) * step_ms
            found_ms = np.where(abs(whole_ms - exact_ms) <= error_ms, whole_ms, found_ms)
        self.is_local = True
        bad = mask_of(parts.is_null())
        return self._utc_where(~bad, found_ms.astype(np.int64) * self.precision.per_ms, devices), bad

    def _parsed(self, texts: pa.Array, devices: pa.Array | None) -> tuple[Times, Mask]:
        """Read any mixture of numbers and dates as timestamps, and also return a mask of the bad strings."""
        if self.form in UNITS and pc.any(pc.match_substring_regex(texts, _WITH_EXPONENT)).as_py():
            texts = pa.array([_without_exponent(text or "") for text in texts.to_pylist()], pa.string())
        parts = moments_of(texts)
        local, is_real = local_times(parts, self.form, self.precision, self.years)
        offsets, has_offset, is_known = offsets_s(parts)
        numbers = (
            pc.extract_regex(texts, _NUMBER) if parts.null_count or self.form not in ORDERS else pa.nulls(len(texts))
        )
        # Under an order of dates, 20240314 is a date. Otherwise it is a number.
        is_number = mask_of(numbers.is_valid()) & (mask_of(parts.is_null()) | (self.form not in ORDERS))
        is_real &= is_known & ~is_number
        is_local = is_real & ~has_offset
        self.is_local |= bool(is_local.any())
        times = self._utc_where(is_local, local - offsets * self.precision.per_second * ~is_local, devices)
        if is_number.any():
            times[is_number], does_not_fit = self._exact(numbers.filter(pa.array(is_number)))
            is_number[is_number] = ~does_not_fit
        return times, ~is_number & ~is_real

    @property
    def years(self) -> range:
        return _YEARS_NS if self.precision is Precision.NS else _YEARS

    def scaled(self, numbers: NDArray[Any]) -> tuple[Times, Mask]:
        """Convert whole numbers to timestamps in the cluster's unit.

        Also returns a mask of the numbers that do not fit into 64 bits, which become 0.
        """
        given, wanted = UNITS.get(self.form, 1_000), self.precision.per_second
        self.has_numbers |= bool(len(numbers))
        factor, divisor = max(1, wanted // given), max(1, given // wanted)
        too_large = (numbers > _GREATEST // factor) | (numbers < -(_GREATEST // factor))
        times = np.where(too_large, 0, numbers).astype(np.int64, copy=False)
        times *= factor
        times //= divisor
        return times, too_large

    def _exact(self, parts: pa.Array) -> tuple[Times, Mask]:
        """Convert numbers with a fraction as `scaled` does.

        It uses integers, because a float could not hold nanoseconds.
        """
        times, too_large = self.scaled(pc.struct_field(parts, "whole").cast(pa.uint64()).to_numpy())
        digits = pc.utf8_rpad(pc.struct_field(parts, "fraction").fill_null(""), 9, "0")
        billionths = pc.utf8_slice_codeunits(digits, 0, 9).cast(pa.int64()).to_numpy()
        self.has_fractions |= bool(billionths.any())
        times += self.scaled(billionths)[0] // 10**9
        return np.where(mask_of(pc.equal(pc.struct_field(parts, "sign"), "-")), -times, times), too_large

    def _utc_where(self, is_local: Mask, times: Times, devices: pa.Array | None) -> Times:
        """Convert the marked times to UTC. The others stay as they are, and say nothing about the order of the rows."""
        rows = np.flatnonzero(is_local)
        converted = times.copy()
        converted[rows] = self._utc(times[rows], None if devices is None else devices.take(rows))
        return converted

    def _utc(self, local: Times, devices: pa.Array | None) -> Times:
        if self.zone is UTC:
            return local
        return self.hours.utc_times(local, self.zone, self.precision, devices)


def parse_time(text: str, zone: tzinfo, precision: Precision = Precision.MS) -> int:
    """Parse one timestamp, or raise `ValueError`. A whole number is taken as a timestamp in the cluster's unit."""
    times, bad = TimeReader(zone, precision.value, precision).read(pa.array([text], pa.string()))
    if bad[0]:
        raise ValueError(f"'{text[:60]}' {not_a_time(precision)}")
    return int(times[0])


def _without_exponent(text: str) -> str:
    """Write out a number such as 1.710410400e+09, unless it has lost digits, as 1.71041E+09 from a spreadsheet has."""
    if not re.match(_WITH_EXPONENT, text, re.ASCII):
        return text
    number = Decimal(text.strip().replace(",", "."))
    return f"{number:f}" if int(number.as_tuple().exponent) <= 0 else text


def _none(texts: pa.Array) -> Mask:
    return np.zeros(len(texts), np.bool_)
