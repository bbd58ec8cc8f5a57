"""Reads times as people and machines write them: ISO 8601, `01.02.2024 10:00`, `2/13/24 3:05 PM`, seconds since 1970.

Whole columns are read at once. The result is times since 1970 UTC, in the unit of the cluster.
"""

import re
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.cells.dates import (
    ORDERS,
    hours_of_day,
    local_times,
    moments_of,
    zones_of,
)
from iotdb_cluster.apps.import_export.importer.cells.time_patterns import PatternReader
from iotdb_cluster.apps.import_export.importer.cells.times_of_day import DayCounter
from iotdb_cluster.apps.import_export.importer.cells.values import cast_or_none, mask_of
from iotdb_cluster.apps.import_export.importer.cells.zones import RowZones
from iotdb_cluster.client.encoding.time_texts import cast_in_zone
from iotdb_cluster.client.tables.arrow import is_local
from iotdb_cluster.client.tables.local_times import RepeatedHours, utc_times
from iotdb_cluster.client.tables.time_columns import times_of
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.values import Times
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


class Parts(NamedTuple):
    """The parts of timestamps that stand in columns of their own, as strings."""

    zones: pa.Array | None = None
    """The zone or offset of each time that has none of its own."""
    halves: pa.Array | None = None
    """AM or PM."""


_NO_PARTS = Parts()


class _Parsed(NamedTuple):
    """Times as they are written, before any zone is applied."""

    times: Times
    bad: Mask
    is_clock: Mask
    """True for the readings of a clock. The other times are bad, or already count from 1970 UTC."""
    zones: pa.Array | None = None
    """The zone or offset that each time has of its own, or an empty string."""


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
    is_zone_given: bool = False
    """True if the user has named `zone`."""
    needs_half: bool = False
    """If True, a time of a 12-hour clock is bad if its cell in the column of halves is neither AM nor PM."""
    is_local: bool = False
    """True once a time was read in `zone`."""
    has_moved_half: bool = False
    """True once the column of halves has changed a time."""
    other_zone: str = ""
    """A cell in the column of zones that disagrees with `zone`."""
    unknown_zones: dict[int, str] = field(default_factory=dict)
    """The zones that could not be resolved in the last piece, by row."""
    row_zones: RowZones = field(init=False)
    has_numbers: bool = False
    """True once a number since 1970 was read."""

    _patterns: PatternReader | None = None
    _days: DayCounter | None = None

    def __post_init__(self) -> None:
        self.row_zones = RowZones(self.zone, self.is_zone_given)

    def rewind(self) -> None:
        """Start again, so that the next piece counts as the first one of the file."""
        self.hours.rewind()
        self._patterns = None
        self._days = None

    def read(self, texts: pa.Array) -> tuple[Times, Mask]:
        """Convert texts to timestamps, and return a mask of the texts that are not timestamps."""
        return self.read_columns([texts])

    def read_columns(
        self, columns: list[pa.Array], devices: pa.Array | None = None, parts: Parts = _NO_PARTS
    ) -> tuple[Times, Mask]:
        """Read timestamps as `read` does, but from one or more columns of any type."""
        times, bad, is_local = self.read_local(columns[:-1] if self.fraction_unit else columns, devices, parts)
        if is_local.any():
            self.is_local = True
            times = self._utc_where(is_local, times, self.zone, devices)
        if not self.fraction_unit:
            return times, bad
        digits = pc.extract_regex(as_texts(columns[-1:]), r"^\s*(?P<count>\d{1,9})(?:\.0+)?\s*$")
        counts = pc.struct_field(digits, "count").cast(pa.int64()).fill_null(-1).to_numpy()
        per_second = self.precision.per_second
        # A time with a fraction of its own would get that fraction twice.
        bad |= (counts < 0) | (counts >= UNITS[self.fraction_unit]) | (times % per_second != 0)
        return times + counts * per_second // UNITS[self.fraction_unit], bad

    def read_local(
        self, columns: list[pa.Array], devices: pa.Array | None = None, parts: Parts = _NO_PARTS
    ) -> tuple[Times, Mask, Mask]:
        """Read timestamps, but leave those in `zone` as the clock shows them. The second mask marks these."""
        self.unknown_zones = {}
        parsed = self._parse(columns, devices, parts.halves)
        if parts.halves is not None:
            parsed = self._with_halves(parsed, parts.halves)
        if parsed.zones is not None:
            parsed = self._with_zones(parsed, parsed.zones, devices)
        if parts.zones is not None:
            clocks, parsed = parsed, self._with_zones(parsed, pc.utf8_trim_whitespace(parts.zones), devices)
            rows = np.flatnonzero(clocks.is_clock & ~parsed.is_clock & ~parsed.bad)
            earlier, later = utc_times(clocks.times[rows], self.zone, self.precision)
            for row in rows[(parsed.times[rows] != earlier) & (parsed.times[rows] != later)][:1]:
                self.other_zone = self.other_zone or parts.zones[row].as_py()
        return parsed.times, parsed.bad, parsed.is_clock

    def _with_halves(self, parsed: _Parsed, halves: pa.Array) -> _Parsed:
        per_hour = self.precision.per_day // 24
        hours = parsed.times // per_hour % 24
        is_am, is_pm = (mask_of(pc.match_substring_regex(halves, rf"(?i)^\s*{each}\.?m\.?\s*$")) for each in "ap")
        moves = (hours_of_day(hours, is_am, is_pm) - hours) * parsed.is_clock
        self.has_moved_half |= bool(moves.any())
        is_open = parsed.is_clock & ~is_am & ~is_pm & (hours <= 12) & self.needs_half
        return _Parsed(parsed.times + moves * per_hour, parsed.bad | is_open, parsed.is_clock & ~is_open, parsed.zones)

    def _with_zones(self, parsed: _Parsed, zones: pa.Array, devices: pa.Array | None) -> _Parsed:
        """Convert the readings of a clock to UTC where `zones` has a name for them."""
        rows = np.flatnonzero(parsed.is_clock & mask_of(pc.not_equal(zones, "")))
        encoded = zones.take(rows).dictionary_encode()
        names = encoded.dictionary.to_pylist()
        days = parsed.times[rows] // self.precision.per_day
        cases, case_of = np.unique(days * len(names) + encoded.indices.to_numpy(), return_inverse=True)
        found = [self.row_zones.zone_of(names[case % len(names)], case // len(names)) for case in cases.tolist()]
        times, bad, is_clock = parsed.times, parsed.bad.copy(), parsed.is_clock.copy()
        for zone in dict.fromkeys(found):
            is_own = _none(zones)
            is_own[rows] = np.array([each == zone for each in found])[case_of]
            if zone is None:
                bad |= is_own
                self.unknown_zones |= zip(
                    np.flatnonzero(is_own).tolist(), zones.filter(is_own).to_pylist(), strict=True
                )
            else:
                times = self._utc_where(is_own, times, zone, devices)
        is_clock[rows] = False
        return _Parsed(times, bad, is_clock)

    def _parse(self, columns: list[pa.Array], devices: pa.Array | None, halves: pa.Array | None) -> _Parsed:
        first = columns[0]
        if len(columns) == 1 and (pa.types.is_timestamp(first.type) or pa.types.is_date(first.type)):
            times, bad = np.zeros(len(first), np.int64), mask_of(first.is_null())
            times[~bad] = times_of("time", pa.chunked_array([first.drop_null()]), UTC, self.precision)
            return _Parsed(times, bad, ~bad & is_local(first.type))
        texts = as_texts(columns)
        if self.start is not None:
            return _Parsed(*self._since(self.start, texts), _none(texts))
        if self.first_day is not None:
            self._days = self._days or DayCounter(self.first_day, is_descending=self.hours.is_descending)
            clocks = texts if halves is None else as_texts([texts, halves])
            return self._mixture(self._days.with_dates(clocks, _listed(devices, texts)))
        if self.form == EXCEL:
            return self._excel_days(texts)
        if is_pattern(self.form):
            return self._formatted(texts, devices)
        return (self._regular(texts) if halves is None else None) or self._mixture(texts)

    def _regular(self, texts: pa.Array) -> _Parsed | None:
        """Read texts quickly if all are whole numbers, or have the same one of the most common forms."""
        numbers = None if self.form in ORDERS else cast_or_none(texts, pa.int64())
        if numbers is not None:
            return _Parsed(*self.scaled(numbers.to_numpy()), _none(texts))
        # Arrow refuses digits that are finer than the unit, so ask for one that is fine enough.
        finest, part = ("ns", 1) if self.precision is Precision.NS else ("us", 10**6 // self.precision.per_second)
        moments = cast_or_none(texts, pa.timestamp(finest, "UTC"))
        # Arrow would take the minutes in `2024-03-14 10-15` for an offset.
        if moments is not None and not pc.any(pc.match_like(texts, "__________ __-__")).as_py():
            return _Parsed(moments.cast(pa.int64()).to_numpy() // part, _none(texts), _none(texts))
        moments = cast_or_none(texts, pa.timestamp(finest))
        if moments is None and self.form != "mdy":
            moments = cast_or_none(pc.replace_substring_regex(texts, *_DAY_FIRST), pa.timestamp(finest))
        if moments is not None:
            local = moments.cast(pa.int64()).to_numpy() // part
            per_second = self.precision.per_second
            if _FIRST_S <= local.min() // per_second <= local.max() // per_second < _END_S:
                return _Parsed(local, _none(texts), ~_none(texts))
        return None

    def _formatted(self, texts: pa.Array, devices: pa.Array | None) -> _Parsed:
        """Read times in a format that the user has given. This is slow."""
        local, bad, zones = np.zeros(len(texts), np.int64), _none(texts), [""] * len(texts)
        self._patterns = self._patterns or PatternReader(self.form, self.year, is_descending=self.hours.is_descending)
        for row, (text, device) in enumerate(zip(texts.to_pylist(), _listed(devices, texts), strict=True)):
            found = self._patterns.moment_of(text, device)
            if found is None or found[0].year not in self.years:
                bad[row] = True
            else:
                local[row], zones[row] = from_datetime(found[0].replace(tzinfo=UTC), self.precision), found[1]
        return _Parsed(local, bad, ~bad, pa.array(zones, pa.string()))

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

    def _excel_days(self, texts: pa.Array) -> _Parsed:
        """Read the day numbers of a spreadsheet.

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
        bad = mask_of(parts.is_null())
        return _Parsed(found_ms.astype(np.int64) * self.precision.per_ms, bad, ~bad)

    def _mixture(self, texts: pa.Array) -> _Parsed:
        """Read any mixture of numbers and dates."""
        if self.form in UNITS and pc.any(pc.match_substring_regex(texts, _WITH_EXPONENT)).as_py():
            texts = pa.array([_without_exponent(text or "") for text in texts.to_pylist()], pa.string())
        parts = moments_of(texts)
        times, is_real = local_times(parts, self.form, self.precision, self.years)
        numbers = (
            pc.extract_regex(texts, _NUMBER) if parts.null_count or self.form not in ORDERS else pa.nulls(len(texts))
        )
        # Under an order of dates, 20240314 is a date. Otherwise it is a number.
        is_number = mask_of(numbers.is_valid()) & (mask_of(parts.is_null()) | (self.form not in ORDERS))
        is_real &= ~is_number
        if is_number.any():
            times[is_number], does_not_fit = self._exact(numbers.filter(pa.array(is_number)))
            is_number[is_number] = ~does_not_fit
        return _Parsed(times, ~is_number & ~is_real, is_real, zones_of(parts))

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
        times += self.scaled(billionths)[0] // 10**9
        return np.where(mask_of(pc.equal(pc.struct_field(parts, "sign"), "-")), -times, times), too_large

    def _utc_where(self, is_local: Mask, times: Times, zone: tzinfo, devices: pa.Array | None) -> Times:
        """Convert the marked times to UTC. The others stay as they are, and say nothing about the order of the rows."""
        if isinstance(zone, timezone):
            return times - is_local * (zone.utcoffset(None) // timedelta(seconds=1) * self.precision.per_second)
        rows = np.flatnonzero(is_local)
        converted, own_devices = times.copy(), None if devices is None else devices.take(rows)
        converted[rows] = self.hours.utc_times(times[rows], zone, self.precision, own_devices)
        return converted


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


def _listed(devices: pa.Array | None, texts: pa.Array) -> list[Any]:
    return [None] * len(texts) if devices is None else list(devices.to_pylist())


def _none(texts: pa.Array) -> Mask:
    return np.zeros(len(texts), np.bool_)
