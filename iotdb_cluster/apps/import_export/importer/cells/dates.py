"""Splits written dates and times of day into their parts, and finds the order of day, month and year."""

from collections import Counter
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.cells.values import mask_of
from iotdb_cluster.apps.import_export.importer.cells.zones import PLACE
from iotdb_cluster.types.precision import Precision

ORDERS = ("ymd", "dmy", "mdy")

_MONTH_NAMES = (
    "jan janv januar january ene gen|feb februar february févr fév|mar march mär märz mrz mars mrt|apr april avr abr|"
    "may mai mei mag|jun june juni juin giu|jul july juli juil lug|aug august août ago|sep sept september set|"
    "oct october okt oktober ott|nov november|dec december dez dezember déc dic"
)
_MONTHS = {name: month for month, names in enumerate(_MONTH_NAMES.split("|"), 1) for name in names.split()}

_MOMENT = (
    r"^\s*(?P<first>\d{4}|\d\d?)(?P<mark>[-./])(?P<second>\d\d?|[A-Za-zäéû]{3,9})(?P<same_mark>[-./])(?P<third>\d{4}|\d\d?)"
    r"(?:[T ,_]\s*(?P<hour>\d\d?)(?:[:.h ](?P<minute>\d\d?)(?:[:. ](?P<fine>\d\d?)(?:[.,:](?P<fraction>\d{0,9}))?)?)?"
    r"[\s\x{202f}]*(?:(?P<half>[AaPp])\.?[Mm]\.?)?)?"
    rf"\s*\(?(?P<zone>{PLACE}|[A-Z]{{1,4}})?"
    r"\s*(?:(?P<sign>[+-])(?P<offset_hour>\d\d?):?(?P<offset_minute>\d\d)?(?: [A-Z]{3,4})?)?\)?"
    r"(?:\[(?P<place>[\w/+-]+)\])?\s*$"
)
_DAY = r"(\d\d?)(?:st|nd|rd|th)?"
_DATE = r"^(\s*\d+[-./]\w+[-./]\d+[T ]+)"
_SHORT_DATE = r"^(\s*\d{1,4}[-./]\w{1,9}[-./](?:\d{4}|\d\d?))"
_WHOLE_DAY = r"\d{4}-\d\d-\d\d|\d\d?\.\d\d?\.\d{4}"
_UNTIL = r"(?:/| [-–] )"
_DURATION = r"PT?\d\w*"
PERIODS = (
    rf"^(.*?\d:\d\d[^/]*?){_UNTIL}(?:\d[-\d./:T ,+Z]*|{_DURATION})\s*$",
    rf"^\s*({_WHOLE_DAY}){_UNTIL}(?:{_WHOLE_DAY}|{_DURATION})\s*$",
)
"""Patterns for time intervals: `START/END`, `START - END` and `START/PT15M`. The start is the only group."""
_HALVES = {"AM": r"a\.\sm\.|dop\.|上午|午前|오전", "PM": r"p\.\sm\.|odp\.|下午|午後|오후"}
"""The words for AM and PM in Spanish, Czech, Chinese, Japanese and Korean. The last three stand before the time."""
_REWRITES = (
    *((pattern, r"\1") for pattern in PERIODS),
    (r"^\s*((?:19|20)\d\d)([01]\d)([0-3]\d)[T_ :-]*(\d|$)", r"\1-\2-\3 \4"),  # 20240314
    (r"^\s*(\d{4})(?: +|年)(\d\d?)(?: +|月)(\d\d?)日? *", r"\1-\2-\3 "),  # three columns
    (r"^\s*(\d{1,4})\. (\d\d?)\. (\d{1,4})\.?", r"\1.\2.\3"),  # 14. 3. 2024
    (r"^\s*(\d\d?)[ _]+(\d\d?)[ _]+(\d{4}(?:$|\D)|\d\d[ _]+\d\d?:)", r"\1/\2/\3"),  # 14 03 2024
    (r"^\s*(\d{4})[_:](\d\d?)[_:](\d\d?)", r"\1-\2-\3"),  # 2024_03_14
    (r"(?i)^\s*(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*\.?,?\s+", ""),
    (rf"^\s*{_DAY}[-./ ]*([A-Za-zäéû]{{3,9}})[-./ ,]*(\d{{4}}|\d\d)(?:[ ,]+|$)", r"\1.\2.\3 "),  # 4 Mar 2024
    # 04MAR24:10:00. After a blank, two digits before a colon are the hour of a time without a year.
    (rf"^\s*{_DAY}[-./ ]*([A-Za-zäéû]{{3,9}})(?:[-./ ,]*(\d{{4}})|[-./]?(\d\d)):", r"\1.\2.\3\4 "),
    (r"^([A-Za-zäéû]{3}) +(\d\d?) (\d\d:\d\d:\d\d(?: [A-Z]+)?) (\d{4})$", r"\2.\1.\4 \3"),  # Mar 4 10:00:00 2024
    (
        rf"^\s*([A-Za-zäéû]{{3,9}})[-./ ]+{_DAY}[-/, ]+(\d{{4}}|\d\d)(?:[ ,]+(?:at |@ )?|$)",
        r"\2.\1.\3 ",
    ),  # March 4, 2024
    *((rf"\s*(?:{words})\s*([\d:]*)", rf" \1{half}") for half, words in _HALVES.items()),
    (rf"{_SHORT_DATE}(?:[-:/@;|]|\.? [-–@/|] |\. | +at +)(\d\d?[:.h]\d\d)", r"\1 \2"),  # 14/03/2024-10:00
    (rf"{_SHORT_DATE}[-T _]+(\d\d?)[-_](\d\d)[-_](\d\d)", r"\1 \2:\3:\4"),  # 10-00-00
    (rf"{_SHORT_DATE}[- _]+(\d\d?)[-_](\d\d)(\s|$)", r"\1 \2:\3\4"),  # 10-00
    (rf"{_DATE}(\d\d)(\d\d)(\d\d)(?:[.,](\d+)|(\d{{3}}))?(\D|$)", r"\1\2:\3:\4.\5\6\7"),  # 100000
    (rf"{_DATE}(\d\d)(\d\d)(\D|$)", r"\1\2:\3\4"),  # 1000
)
"""Other ways to write a date and time, each with the replacement that turns it into a form that `_MOMENT` matches."""

_CENTURY_BEGINS = 69
"""Years of two digits are 1969 to 2068, as in POSIX."""
_ENOUGH_DATES = 40
_DAY_MINUTES = 1_440
_REGULAR_STEP_FACTOR = 1.5
"""A step between two rows counts as regular if it is at most this many times as long as the usual one."""


def moments_of(texts: pa.Array) -> pa.StructArray:
    """Split each string that is a date, with or without a time of day, into its components (the groups of `_MOMENT`).

    Other strings give null.
    """
    parts = pc.extract_regex(texts, _MOMENT)
    for pattern, replacement in _REWRITES:
        # In `14/03/2024-10:00` and `2024-03-14 10-15`, the minus does not begin an offset.
        if not parts.null_count and not (_is(parts, "sign", "-") & _is(parts, "minute", "")).any():
            break
        before, texts = texts, pc.replace_substring_regex(texts, pattern, replacement)
        if not texts.equals(before):
            parts = pc.extract_regex(texts, _MOMENT)
    return parts


def has_clock(parts: pa.StructArray) -> NDArray[np.bool_]:
    return ~_is(parts, "hour", "")


def local_times(
    parts: pa.StructArray, order: str, precision: Precision, years: range
) -> tuple[NDArray[np.int64], NDArray[np.bool_]]:
    """Convert dates that `moments_of` has split to local timestamps, and also return a mask of the valid ones.

    `order`, such as `dmy`, applies to the dates that do not show their own order.
    """
    first, third = _numbers(parts, "first"), _numbers(parts, "third")
    second, is_named = _months(parts)
    first_digits, third_digits = (pc.utf8_length(_texts(parts, name)).to_numpy() for name in ("first", "third"))
    year_first = (first_digits == 4) | ((order == "ymd") & (third_digits < 4) & ~is_named)
    day_first = (order == "dmy") | is_named | (_is(parts, "mark", ".") & (order != "mdy"))
    year, year_digits = np.where(year_first, first, third), np.where(year_first, first_digits, third_digits)
    year = np.where(year_digits == 2, year + np.where(year < _CENTURY_BEGINS, 2000, 1900), year)
    month = np.where(year_first | day_first, second, first)
    day = np.where(year_first, third, np.where(day_first, first, second))
    hour, minute, fine = (_numbers(parts, name) for name in ("hour", "minute", "fine"))
    hour = hours_of_day(hour, _is(parts, "half", "A", "a"), _is(parts, "half", "P", "p"))
    fraction = pc.utf8_slice_codeunits(pc.utf8_rpad(_texts(parts, "fraction"), 9, "0"), 0, precision.digits)
    exists = (year_first | day_first | (order == "mdy")) & mask_of(
        pc.equal(_texts(parts, "mark"), _texts(parts, "same_mark"))
    )
    exists &= (
        (month >= 1) & (month <= 12) & (day >= 1) & (year_digits >= 2) & (year >= years.start) & (year < years.stop)
    )
    # Some loggers call midnight at the end of a day 24:00.
    exists &= (minute < 60) & (fine < 60) & ((hour < 24) | ((hour == 24) & (minute == 0) & (fine == 0)))
    months = np.where(exists, (year - 1970) * 12 + month - 1, 0)
    begin, end = (np.asarray(each).astype("datetime64[M]").astype("datetime64[D]").astype(np.int64)
                  for each in (months, months + 1))  # fmt: skip
    exists &= day <= end - begin
    seconds = np.where(exists, (((begin + day - 1) * 24 + hour) * 60 + minute) * 60 + fine, 0)
    return seconds * precision.per_second + fraction.cast(pa.int64()).to_numpy(), exists


def hours_of_day(hours: NDArray[np.int64], is_am: NDArray[np.bool_], is_pm: NDArray[np.bool_]) -> NDArray[np.int64]:
    """Apply AM and PM to hours. An hour above 12 is that of a 24-hour clock, and stays as it is."""
    return np.where(is_pm & (hours < 12), hours + 12, np.where(is_am & (hours == 12), 0, hours))


def zones_of(parts: pa.StructArray) -> pa.Array:
    """Return the offset, or else the name of the zone, of each time that `moments_of` has split, or "" for none."""
    sign, hour, minute, zone, place = (
        _texts(parts, name) for name in ("sign", "offset_hour", "offset_minute", "zone", "place")
    )
    offsets = pc.binary_join_element_wise(sign, hour, ":", pc.ascii_lpad(minute, 2, "0"), "")
    return pc.if_else(pc.equal(sign, ""), pc.if_else(pc.equal(zone, ""), place, zone), offsets)


class DateOrders(NamedTuple):
    """The orders of day, month and year that a column of dates can have."""

    possible: list[str]
    example: str = ""
    """The first date that does not show its own order."""
    is_shown_by_midnight: bool = False
    """True if the dates alone would suggest another order, or several, but the times of day decide."""


def orders_of(pieces: Iterable[pa.Array]) -> DateOrders:
    """Find the order of day, month and year in a column, reading only until it is certain.

    If regular rows run through midnight in exactly one order, that is the order. Otherwise, the numbers above 12
    decide. Without any, dates with dots, such as 01.02.2024, are taken to begin with the day, unless their times of day
    run on from one month into the next. If midnight contradicts these rules, and may be chance, the order stays open.
    """
    dates: dict[tuple[int, int, int], str] = {}
    readings = {order: _Reading() for order in ORDERS}
    for texts in pieces:
        parts = moments_of(texts)
        is_open = mask_of(parts.is_valid()) & (pc.utf8_length(_texts(parts, "first")).to_numpy() < 4)
        rows = np.flatnonzero(is_open & ~_months(parts)[1])
        found = np.stack([_numbers(parts, "first"), _months(parts)[0], _numbers(parts, "third")], axis=1)[rows]
        _, firsts = np.unique(found @ np.array([10**6, 10**4, 1]), return_index=True)
        for at in np.sort(firsts).tolist():
            dates.setdefault(tuple(found[at].tolist()), texts[rows[at]].as_py().strip())
        if not dates and parts.null_count < len(parts):
            return DateOrders(["dmy" if is_open.any() else "ymd"])
        has_long_years = any(date[2] > 99 for date in dates)
        is_shown = any(max(date[:2]) > 12 for date in dates) and len(_orders(dates)) == 1
        if is_shown and (has_long_years or len(dates) >= _ENOUGH_DATES):
            return DateOrders(_orders(dates))
        for order in ("dmy", "mdy") if has_long_years else ORDERS:
            readings[order].take(*local_times(parts.take(rows), order, Precision.MS, range(1, 9999)))
    if not dates:
        return DateOrders(["ymd"])
    orders, example = _orders(dates), next(iter(dates.values()))
    most = max(reading.valid for reading in readings.values())
    fitting = {order: reading for order, reading in readings.items() if reading.valid == most}
    through_midnight = [order for order, reading in fitting.items() if reading.runs_through_midnight()]
    if len(through_midnight) == 1 and not any(reading.is_one_day_per_month() for reading in fitting.values()):
        if len(orders) == 1 and orders != through_midnight and readings[through_midnight[0]].may_be_chance():
            return DateOrders(sorted(orders + through_midnight), example)
        return DateOrders(through_midnight, example, is_shown_by_midnight=through_midnight != orders)
    if len(dates) > 1 and all(max(date[:2]) <= 12 for date in dates) and readings["mdy"].has_no_long_pause():
        orders = ["dmy", "mdy"]
    return DateOrders(orders, example)


class _Reading:
    """The times that a column has if its dates are read in one order."""

    def __init__(self) -> None:
        self.valid = 0
        """The number of cells that are valid times in this order."""
        self._minutes = np.zeros(0, np.int64)
        """The distinct local times, in minutes since 1970 and in ascending order."""

    def take(self, times_ms: NDArray[np.int64], is_valid: NDArray[np.bool_]) -> None:
        self.valid += int(is_valid.sum())
        self._minutes = np.union1d(self._minutes, times_ms[is_valid] // 60_000)

    def runs_through_midnight(self) -> bool:
        """Tell whether the rows mostly go on at their usual pace where the date changes."""
        steps = np.diff(self._minutes)
        is_new_day = np.diff(self._minutes // _DAY_MINUTES) > 0
        if is_new_day.all():
            return False
        longest = min(_REGULAR_STEP_FACTOR * float(np.median(steps[~is_new_day])), _DAY_MINUTES / 2)
        return bool(2 * np.count_nonzero(steps[is_new_day] <= longest) > np.count_nonzero(is_new_day))

    def may_be_chance(self) -> bool:
        """Tell whether the rows could also run through midnight if their days were unrelated.

        They could if each day has the same times of day, or if there are only a few rows a day.
        """
        days, clocks = np.divmod(self._minutes, _DAY_MINUTES)
        has_equal_days = len(np.unique(days)) * len(np.unique(clocks)) == len(self._minutes)
        return has_equal_days or bool(np.median(np.diff(self._minutes)) > _DAY_MINUTES / 4)

    def has_no_long_pause(self) -> bool:
        return len(self._minutes) > 1 and bool(np.diff(self._minutes // 60).max() <= 12)

    def is_one_day_per_month(self) -> bool:
        """Tell whether the dates are the first days of months, as in a table of each month's typical day.

        In the other order, they are the first days of January. That is likelier for a few dates of a single year.
        """
        days = np.unique(self._minutes // _DAY_MINUTES).astype("datetime64[D]")
        months = days.astype("datetime64[M]")
        years, months_of_year = (len(np.unique(part)) for part in np.divmod(months.astype(np.int64), 12))
        return bool((days == months).all()) and months_of_year >= (2 if years > 1 else 12)


def _orders(dates: dict[tuple[int, int, int], str]) -> list[str]:
    if not dates:
        return []
    votes = Counter("ymd" if a > 31 else "dmy" if a > 12 else "mdy" for a, b, _ in dates if (a > 12) != (b > 12))
    if not votes:
        is_day_first = "." in next(iter(dates.values()))[:3] or all(a == b for a, b, _ in dates)
        return ["dmy"] if is_day_first else ["dmy", "mdy"]
    order = votes.most_common(1)[0][0]
    firsts, _, thirds = map(set, zip(*dates, strict=True))
    this_year = datetime.now(UTC).year % 100
    # 24.03.14 may begin with the year. Days change more often than years, and recent years are likelier.
    may_be_ymd = 12 < min(firsts) <= max(firsts) <= this_year and 0 < min(thirds) <= max(thirds) <= 31
    is_dmy_likely = (len(firsts), max(firsts) <= max(thirds) <= this_year) >= (len(thirds), True)
    return ["dmy", "ymd"] if order == "dmy" and may_be_ymd and not is_dmy_likely else [order]


def _months(parts: pa.StructArray) -> tuple[NDArray[np.int64], NDArray[np.bool_]]:
    """Return the middle component of each date as a number, and a mask of those that are words, such as `Mar`."""
    texts = _texts(parts, "second")
    is_name = pc.utf8_is_alpha(texts)
    if not pc.any(is_name).as_py():
        return _numbers(parts, "second"), mask_of(is_name)
    numbers = {f"{number:0{width}}": number for number in range(32) for width in (1, 2)}
    return _looked_up(pc.utf8_lower(texts), _MONTHS | numbers).fill_null(0).to_numpy(), mask_of(is_name)


def _looked_up(texts: pa.Array, numbers: dict[str, int]) -> pa.Array:
    return pa.array(list(numbers.values()), pa.int64()).take(pc.index_in(texts, value_set=pa.array(list(numbers))))


def _texts(parts: pa.StructArray, name: str) -> pa.Array:
    return pc.struct_field(parts, name).fill_null("")


def _is(parts: pa.StructArray, name: str, *texts: str) -> NDArray[np.bool_]:
    return mask_of(pc.is_in(_texts(parts, name), value_set=pa.array(texts)))


def _numbers(parts: pa.StructArray, name: str) -> NDArray[np.int64]:
    numbers: NDArray[np.int64] = pc.ascii_lpad(_texts(parts, name), 1, "0").cast(pa.int64()).to_numpy()
    return numbers
