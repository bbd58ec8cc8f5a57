"""Finds the columns that have the time. The content decides; headings break ties."""

import re
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC
from enum import Enum, auto
from functools import cache
from itertools import islice, pairwise

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.cells.dates import (
    ORDERS,
    has_clock,
    local_times,
    moments_of,
)
from iotdb_cluster.apps.import_export.importer.cells.time_patterns import LEAP_YEAR, PatternReader
from iotdb_cluster.apps.import_export.importer.cells.times import (
    ELAPSED_UNITS_NS,
    EXCEL,
    UNITS,
    as_texts,
    is_pattern,
    parse_time,
)
from iotdb_cluster.apps.import_export.importer.cells.values import begins_with_readings
from iotdb_cluster.apps.import_export.importer.cells.zones import ABBREVIATION
from iotdb_cluster.apps.import_export.importer.columns import is_series_heading
from iotdb_cluster.apps.import_export.importer.layout import Layout, listed, quoted, shown, time_options
from iotdb_cluster.apps.import_export.importer.times.compact_clocks import with_places
from iotdb_cluster.apps.import_export.importer.times.stated_units import stated_unit
from iotdb_cluster.client.tables.time_units import unit_of
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision

TIME_WORD = re.compile(r"time|date|datum|zeit|stamp|epoch|unix|heure|hora|fecha|tijd|时间|日期|日時", re.IGNORECASE)
TIME_NAMES = ("time", "timestamp", "datetime", "date time", "zeit", "zeitstempel", "ts")
_CLOCK_NAME = re.compile(
    r"(?:(?:local|utc|gmt)[ _])?(?:time|time of day|uhrzeit|zeit|heure|hora|ora|tijd|时间|時刻)"
    rf"(?: *[(\[].*|,? ?_?(?:local|utc|gmt|(?-i:{ABBREVIATION}))[-+:\d]*)?",
    re.IGNORECASE,
)
_CLOCK = re.compile(
    r"\d\d?:\d\d?(?::\d\d?(?:[.,:]\d+)?)? ?(?:[AaPp]\.?[Mm]\.?)? ?"
    rf"(?:(?:UTC|GMT)?[-+][\d:]+|Z|UTC|{ABBREVIATION}|[-–] \d\d?:\d\d(?::\d\d)?)?"
)
_CLOCK_PARTS = (
    ("(?:h+|hr|hour|heure|stunde|uur)s?", 24),
    ("mm|mi|mn|min|minutes?", 59),
    ("s+|sec|seconds?|sekunde", 59),
)
_CLOCK_CODES = ("%H", "%M", "%S")
_YEAR_NAME = re.compile(r"#?(?:y|j|a[nñ])", re.IGNORECASE)
_DAY_OF_YEAR_NAME = re.compile(r"doy|day\W?_?of|jul|[jy]_?day|jd$|tag.?(?:des|im).?jahr", re.IGNORECASE)
COMPACT_CLOCK_NAME = re.compile(
    r"(?<![a-z])(?:hh?mm(?P<seconds>ss)?|h(?:ou)?r[ _/]?mi?n(?:ute)?)(?![a-z])", re.IGNORECASE
)
_NUMBER = re.compile(r"(?:[-+] *)?(?:\d{1,19}(?:[.,]\d+)?|\.\d+)(?:[eE][-+]?0?\d\d?)?", re.ASCII)

_EXCEL_DAYS = range(32_874, 55_000)
"""The day numbers of a spreadsheet for the years 1990 to 2050."""
YEAR_S = 31_557_600
LOOKED_AT = 50


class Content(Enum):
    """What the first values of a column look like."""

    MOMENT = auto()
    DATE = auto()
    CLOCK = auto()
    EPOCH = auto()
    """Numbers since 1970 in a likely year, or the days of a spreadsheet."""
    NUMBER = auto()
    OTHER = auto()


def is_time_name(heading: str) -> bool:
    """True for a heading that means nothing but the time or the date, perhaps with a unit."""
    return heading.lower().strip("_@ ") in (*TIME_NAMES, "date", "datum") or bool(_CLOCK_NAME.fullmatch(heading))


def advice_on_start(layout: Layout) -> str:
    """Return the advice for a file whose numbers may count from the start of a measurement."""
    advice = "If the numbers count from a start, pass --start-time"
    try:
        parse_time(layout.time_above, UTC)
    except ValueError:
        return f"{advice} with that time"
    return f"{advice} {quoted(layout.time_above)} (the time above the table) or another one"


def time_places(layout: Layout, sample: Sequence[pa.Array]) -> list[int]:
    headings = layout.headings
    taken = [layout.place_of(name, "--skip-column") for name in layout.skip_columns]
    taken += [layout.place_of(name, "--device-column") for name in layout.device_columns or ()]
    free = [at for at, heading in enumerate(headings) if at not in taken and not (at and is_series_heading(heading))]
    named = [at for at in free if headings[at].lower().strip("_@ ") in TIME_NAMES]
    worded = [at for at in free if TIME_WORD.search(headings[at])]

    @cache
    def content(place: int) -> Content:
        return content_of(sample[place], headings[place]) if sample else Content.OTHER

    if layout.start_time:
        found = _after_start(layout, sample, free, [*named, *worded], content)
    elif is_pattern(layout.time_format) and sample:
        choices = [*([at] for at in [*named, *free[:20]]), *([a, b] for a in free[:20] for b in free[:20] if a != b)]
        choices += [free[at : at + count] for count in range(3, 7) for at in range(len(free[:20]) - count + 1)]
        found = next((each for each in choices if _fit(layout.time_format, [sample[at] for at in each])), [])
    elif layout.time_format in (*UNITS, EXCEL):
        found = [at for at in [*named, *worded, *free] if content(at) in (Content.EPOCH, Content.NUMBER)][:1]
        found = [at for at in named if content(at) is Content.MOMENT][:1] or found
    else:
        found = _by_content(layout, sample, free, named, content) if sample else []
    is_first = bool(layout.time_format) or not sample or any(map(is_series_heading, headings))
    found = found or [*named, *worded, *free[:is_first]][:1]
    if not found:
        may_count = sample and any(_counts_up(sample[at]) for at in free[:3])
        start = f". {advice_on_start(layout)}" if may_count else ""
        raise ValueRefused(
            f"{layout.file}: no column has times. Pass one of {listed(headings)} as --time-column with --time-format"
            f"{start}. If these are not the names of the columns, pass --header-line, or --skip-lines and --names. "
            "To store a list without time, pass --table"
        )
    return found


def _after_start(
    layout: Layout, sample: Sequence[pa.Array], free: list[int], likely: list[int], content: Callable[[int], Content]
) -> list[int]:
    """Choose the time column of a file that has a `start_time`.

    The first column is the last choice, because it may only number the rows.
    """
    counting = [at for at in likely if content(at) is Content.NUMBER]
    if sample and free and _is_index_or_empty(sample[free[0]]):
        counting += [at for at in free if stated_unit(layout, at) in ELAPSED_UNITS_NS and _counts_up(sample[at])]
    # A time that cannot be read must be refused, and not replaced by the number of the row.
    unreadable = [at for at in likely if content(at) is Content.OTHER and _CLOCK_NAME.fullmatch(layout.headings[at])]
    last_choices = [*(at for at in unreadable if sample and first_texts(sample[at])), *free]
    if layout.time_format in ELAPSED_UNITS_NS:
        return [*counting, *last_choices][:1]
    clocks = [at for at in [*likely, *free] if content(at) is Content.CLOCK]
    written = [at for at in likely if content(at) in (Content.CLOCK, Content.MOMENT)]
    if ":" in layout.start_time:
        return [*counting, *written, *last_choices][:1]
    named_clocks = [at for at in clocks if is_time_name(layout.headings[at])]
    return [*named_clocks, *counting, *clocks, *written, *last_choices][:1]


def _by_content(
    layout: Layout, sample: Sequence[pa.Array], free: list[int], named: list[int], content: Callable[[int], Content]
) -> list[int]:
    headings = layout.headings
    dates = [at for at in free if content(at) is Content.DATE]
    pairs = list(islice((pair for date in dates for pair in _with_clock(date, headings, sample, free, content)), 1))
    whole = [at for at in named if content(at) in (Content.MOMENT, Content.DATE, Content.EPOCH)]
    if pairs and (not whole or pairs[0][0] in whole or _CLOCK_NAME.fullmatch(headings[pairs[0][1]])):
        return pairs[0]

    def rank(place: int) -> tuple[bool, ...]:
        distinct = len(sample[place].unique())
        is_clear = content(place) is not Content.EPOCH or place in named or bool(TIME_WORD.search(headings[place]))
        # A column that repeats its values, such as the day beside the moment, cannot tell the rows apart.
        return (
            place in named,
            is_clear,
            distinct > 1,
            place == free[0] and distinct == len(sample[place]),
            place not in dates,
        )

    choices = [at for at in free if content(at) in (Content.MOMENT, Content.DATE, Content.EPOCH)]
    if not any(rank(at)[1] for at in choices) and (parts := _calendar_columns(headings, sample, free)):
        return parts
    best = sorted(choices, key=rank, reverse=True)
    if len(best) > 1 and rank(best[0]) == rank(best[1]):
        if not rank(best[0])[1] and best[0] != free[0]:
            return []
        if not sample[best[0]].equals(sample[best[1]]):
            first, second = (time_options([layout.name_of(place)]) for place in best[:2])
            layout.doubts.append(f"several columns have times. Choose the time of the rows: pass {first} or {second}")
    clocks = [at for at in free if _CLOCK_NAME.fullmatch(headings[at]) and content(at) is Content.CLOCK]
    if best and clocks:
        _check_whole_days(layout, best[0], sample[best[0]], clocks[0])
    return best[:1]


def _check_whole_days(layout: Layout, place: int, column: pa.Array, clock: int) -> None:
    """Raise `ValueRefused` if a column has the whole days of a spreadsheet, and `clock` has their times of day."""
    numbers = numbers_in(first_texts(column))
    if numbers and all(map(float.is_integer, numbers)) and are_excel_days(numbers, layout.headings[place]):
        name = layout.name_of(place)
        raise ValueRefused(
            f"{layout.file}, column '{shown(name)}': has the day numbers of a spreadsheet, to which the import cannot "
            f"add the times in '{shown(layout.name_of(clock))}'. Format the column as dates, and save the file again. "
            f"To store each row at midnight instead, pass --time-column {quoted(name)}"
        )


def _with_clock(
    date: int, headings: Sequence[str], sample: Sequence[pa.Array], free: list[int], content: Callable[[int], Content]
) -> Iterator[list[int]]:
    """Yield a column of dates together with the columns that may have its time of day, the likeliest first.

    A daily table may have other times of day, such as the sunrise.
    """
    repeats = len(sample[date].unique()) < len(sample[date])
    clocks = sorted((at for at in free if content(at) is Content.CLOCK), key=lambda at: (abs(at - date), at < date))
    yield from ([date, at] for at in clocks if _CLOCK_NAME.fullmatch(headings[at]))
    yield from ([date, at] for at in clocks if abs(at - date) == 1 and (repeats or not headings[at]))
    # `Start Time` belongs to `Start Date`.
    stem = TIME_WORD.sub("", headings[date]).lower()
    yield from ([date, at] for at in clocks if stem and TIME_WORD.sub("", headings[at]).lower() == stem)
    if date + 1 not in free:
        return
    heading, texts = headings[date + 1], first_texts(sample[date + 1])
    has_full_digits = all(re.fullmatch(r"[0-2]\d[0-5]\d(?:[0-5]\d)?", text) for text in texts)
    is_compact = has_full_digits and re.search("time|hhmm|zeit", heading, re.IGNORECASE)
    is_named_compact = COMPACT_CLOCK_NAME.search(heading) and all(map(str.isdecimal, texts))
    # A time of day in an unknown form must be refused, and not be replaced by midnight.
    has_clocks = any(re.search(r"\d:\d\d", text) for text in texts) and content(date + 1) is Content.OTHER
    if parts := _clock_columns(date + 1, headings, sample, free):
        yield [date, *parts]
    elif texts and (is_compact or is_named_compact or (has_clocks and _CLOCK_NAME.fullmatch(heading))):
        yield [date, date + 1]


def _calendar_columns(headings: Sequence[str], sample: Sequence[pa.Array], free: list[int]) -> list[int]:
    """Find columns with year, month and day, or with year and day of the year, and those with the time of day."""
    for at in free[:20]:
        day = next((place for place in free[:20] if _is_day_of_year(at, place, headings, sample)), None)
        if day is not None:
            nearest = sorted(set(free[:20]) - {at, day}, key=lambda place: (abs(place - day), place < day))
            clocks = [place for place in nearest[:1] if _clock_pattern(headings[place], sample[place])]
            return [at, day, *(clocks or _clock_columns(max(at, day) + 1, headings, sample, free))]
        bounds = ((at, 1800, 2100), (at + 1, 1, 12), (at + 2, 1, 31))
        is_named = _YEAR_NAME.match(headings[at])
        if is_named and all(place in free and _are_within(sample[place], low, high) for place, low, high in bounds):
            return [at, at + 1, at + 2, *_clock_columns(at + 3, headings, sample, free)]
    return []


def _is_day_of_year(year: int, day: int, headings: Sequence[str], sample: Sequence[pa.Array]) -> bool:
    """Tell whether two columns have a year and the day of that year.

    A plain heading `day` counts only between the year and a column such as `hhmm`.
    """
    is_before_clock = any(map(COMPACT_CLOCK_NAME.search, headings[day + 1 : day + 2]))
    is_plain_day = day == year + 1 and headings[day].lower().startswith("day") and is_before_clock
    if not _YEAR_NAME.match(headings[year]) or not (_DAY_OF_YEAR_NAME.match(headings[day]) or is_plain_day):
        return False
    return _are_within(sample[year], 1800, 2100) and _are_within(sample[day], 1, 366)


def day_of_year_pattern(places: Sequence[int], headings: Sequence[str], sample: Sequence[pa.Array]) -> str:
    """Return the format of time columns that begin with a year and its day, or "" for other columns."""
    if len(places) < 2 or not _is_day_of_year(places[0], places[1], headings, sample):
        return ""
    clocks = places[2:]
    whole_clock = _clock_pattern(headings[clocks[0]], sample[clocks[0]]) if len(clocks) == 1 else ""
    return " ".join(["%Y %j", *([whole_clock] if whole_clock else _CLOCK_CODES[: len(clocks)])])


def _clock_pattern(heading: str, column: pa.Array) -> str:
    """Return the format of a column that has the whole time of day, as 13:30 or as 1330, or "" for other columns."""
    texts = first_texts(column)
    for pattern, form in ((r"\d\d?:\d\d", "%H:%M"), (r"\d\d?:\d\d:\d\d", "%H:%M:%S")):
        if texts and all(re.fullmatch(pattern, text) for text in texts):
            return form
    if compact := COMPACT_CLOCK_NAME.search(heading):
        return "%H%M%S" if compact["seconds"] else "%H%M"
    # Under another heading, small numbers could be hours. 0, 30, 100, 130 cannot.
    is_named = _CLOCK_NAME.fullmatch(heading) or re.fullmatch(_CLOCK_PARTS[0][0], heading, re.IGNORECASE)
    if not is_named or not _are_within(column, 0, 2400):
        return ""
    # With a row each minute, the first hundred rows of a day are too few to tell.
    numbers = [int(text) for text in as_texts([column]).to_pylist() if re.fullmatch(" *[0-9]{1,4} *", text)]
    return "%H%M" if max(numbers, default=0) >= 100 and all(number % 100 < 60 for number in numbers) else ""


def _clock_columns(first: int, headings: Sequence[str], sample: Sequence[pa.Array], free: list[int]) -> list[int]:
    """Find the columns with hour, minute and second, starting at position `first`.

    Small numbers count as a time only under a fitting heading.
    """
    places = []
    for at, (name, highest) in enumerate(_CLOCK_PARTS, first):
        is_named = at in free and re.fullmatch(rf"(?:{name})(?:[\W_].*)?", headings[at], re.IGNORECASE)
        if not is_named or not _are_within(sample[at], 0, highest):
            break
        places.append(at)
    return places


def content_of(column: pa.Array, heading: str) -> Content:
    if pa.types.is_timestamp(column.type) or pa.types.is_date(column.type):
        return Content.MOMENT if pa.types.is_timestamp(column.type) else Content.DATE
    if column.null_count < len(column) and begins_with_readings(column):
        return Content.NUMBER
    texts = first_texts(column)
    if not texts:
        # One stray cell gives a sheet thousands of empty columns.
        return Content.OTHER
    half = max(1, len(texts) / 2)
    if sum(_CLOCK.fullmatch(text) is not None for text in texts) >= half:
        return Content.CLOCK
    numbers = numbers_in(texts)
    if len(numbers) < half or all(re.match(r"(?:19|20)\d{6}", text) for text in texts if _NUMBER.fullmatch(text)):
        parts = moments_of(pa.array([text for text in texts if re.search(r"\d\d", text)], pa.string()))
        exists = np.logical_or.reduce([local_times(parts, order, Precision.MS, range(1, 9999))[1] for order in ORDERS])
        # Seconds since 1970 can look like a date with an hour, but not for long.
        if exists.sum() >= max(half, len(numbers)):
            return Content.MOMENT if has_clock(parts)[exists].any() else Content.DATE
    if len(numbers) < half:
        return Content.OTHER
    years = abs(numbers[0]) / UNITS[unit_of(numbers[0])] / YEAR_S
    is_named = heading.lower() in TIME_NAMES or TIME_WORD.search(heading)
    # Large measured values often have an exponent.
    is_epoch = 3 <= years < 130 if is_named else 20 <= years < 130 and "e" not in texts[0].lower()
    return Content.EPOCH if is_epoch or are_excel_days(numbers, heading) else Content.NUMBER


def are_excel_days(numbers: Sequence[float], heading: str) -> bool:
    """True if numbers are probably the days of a spreadsheet.

    They could also be seconds since midnight or since a start, but those are whole or have short fractions.
    """
    has_long_fractions = any(round(number, 3) != number for number in numbers)
    is_likely = re.search("dat(e|um)", heading, re.IGNORECASE) or (has_long_fractions and TIME_WORD.search(heading))
    return bool(is_likely) and all(int(number) in _EXCEL_DAYS for number in numbers)


def first_texts(column: pa.Array) -> list[str]:
    if column.null_count == len(column) or pa.types.is_nested(column.type) or pa.types.is_binary(column.type):
        return []
    return [text.strip() for text in as_texts([column.drop_null()[:LOOKED_AT]]).to_pylist() if text.strip()]


def numbers_in(texts: Sequence[str]) -> list[float]:
    return [float(text.replace(",", ".").replace(" ", "")) for text in texts if _NUMBER.fullmatch(text)]


def _are_within(column: pa.Array, low: int, high: int) -> bool:
    """Tell whether the first values of a column are whole numbers from `low` to `high`, of at most four digits.

    Fewer than half of them may be words such as `Total`. Those rows are refused later.
    """
    texts = first_texts(column)
    numbers = [text for text in texts if not text.isalpha()]
    is_mostly_numbers = 2 * len(numbers) > len(texts)
    return is_mostly_numbers and all(re.fullmatch("[0-9]{1,4}", text) and low <= int(text) <= high for text in numbers)


def _counts_up(column: pa.Array) -> bool:
    numbers = numbers_in(first_texts(column))
    return bool(numbers) and all(before < after for before, after in pairwise(numbers))


def _is_index_or_empty(column: pa.Array) -> bool:
    return all(after == before + 1 for before, after in pairwise(numbers_in(first_texts(column))))


def _fit(pattern: str, columns: list[pa.Array]) -> bool:
    """True if some of the first rows have this format of `strptime`, with or without their leading zeros."""
    readers = [PatternReader(form, LEAP_YEAR, is_descending=False) for form in {pattern, with_places(pattern, 3)}]
    texts = as_texts([column[:5] for column in columns]).to_pylist() if all(map(first_texts, columns)) else []
    return any(reader.moment_of(text, None) for reader in readers for text in texts)
