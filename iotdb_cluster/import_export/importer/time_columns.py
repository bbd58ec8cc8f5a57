"""Finds the columns that have the time, their format and their zone. The content decides; headings break ties."""

import re
import zoneinfo
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime
from enum import Enum, auto
from functools import cache

import numpy as np
import pyarrow as pa

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.import_export.importer.cells.dates import (
    ORDERS,
    ZONE_HOURS,
    has_clock,
    local_times,
    moments_of,
    order_of,
)
from iotdb_cluster.import_export.importer.cells.times import EXCEL, UNITS, TimeReader, as_texts, is_pattern, unit_of
from iotdb_cluster.import_export.importer.columns import is_series_heading
from iotdb_cluster.import_export.importer.layout import Layout, listed, shown
from iotdb_cluster.import_export.importer.sources.table import Table, ignore_row
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.time_zones import normalised, zone_of

TIME_WORD = re.compile(r"time|date|datum|zeit|stamp|epoch|unix|heure|hora|fecha|tijd|时间|日期|日時", re.IGNORECASE)
TIME_NAMES = ("time", "timestamp", "datetime", "date time", "zeit", "zeitstempel", "ts")
_CLOCK_NAME = re.compile(
    r"(?:time|time of day|uhrzeit|zeit|heure|hora|ora|tijd|时间|時刻)(?: *[(\[].*)?", re.IGNORECASE
)
_CLOCK = re.compile(r"\d\d?:\d\d?(?::\d\d?(?:[.,:]\d+)?)? ?(?:[AaPp]\.?[Mm]\.?)? ?(?:Z|UTC|[-+][\d:]+)?")
_CLOCK_PARTS = (
    ("(?:h+|hr|hour|heure|stunde|uur)s?", 24),
    ("mm|mi|mn|min|minutes?", 59),
    ("s+|sec|seconds?|sekunde", 59),
)
_NUMBER = re.compile(r"[-+]?\d{1,19}(?:[.,]\d+)?", re.ASCII)
_WRITTEN_ORDER = {"dmy": r"dd\W?mm\W?(yy|jj)", "mdy": r"mm\W?dd\W?yy", "ymd": r"yy\W?mm\W?dd"}
_OFFSET = re.compile(r"(?<![a-z])(?:UTC|GMT)(?![a-z])(?: ?([-+−]) ?(\d\d?)(?::?(\d\d))?)?", re.IGNORECASE)
_UNCLEAR_ZONES = ("CST", "IST", "BST", "AST")

_EXCEL_DAYS = range(32_874, 55_000)
"""1990 to 2050."""
YEAR_S = 31_557_600
_LOOKED_AT = 50


class Content(Enum):
    """What the first values of a column look like."""

    MOMENT = auto()
    DATE = auto()
    CLOCK = auto()
    EPOCH = auto()
    """Numbers since 1970 in a likely year, or the days of a spreadsheet."""
    NUMBER = auto()
    OTHER = auto()


def find_times(layout: Layout, table: Table, sample: Sequence[pa.Array], zone: str) -> None:
    """Fill in the columns, format and zone of the times. `zone` is the default. Raises `ValueRefused` if in doubt."""
    given = [layout.place_of(name, "--time-column") for name in layout.time_columns]
    places = given or _time_places(layout, sample)
    layout.time_columns = [layout.name_of(place) for place in places]
    heading = " ".join(layout.headings[place] for place in places)
    layout.time_zone = normalised(layout.time_zone or _zone_in(heading, zone, layout.file))
    if is_pattern(layout.time_format) and "%" not in layout.time_format:
        known = ", ".join([*ORDERS, *UNITS, EXCEL])
        raise ValueRefused(f"--time-format {shown(layout.time_format)}: pass one of {known}, or codes such as %d.%m.%Y")
    if any(
        pa.types.is_nested(sample[place].type) or pa.types.is_binary(sample[place].type) for place in places if sample
    ):
        raise ValueRefused(f"{layout.file}, column '{shown(heading)}': has no times; pass another --time-column")
    if layout.time_format or not sample or (len(places) == 1 and pa.types.is_temporal(sample[places[0]].type)):
        return
    texts = as_texts([sample[place] for place in places])
    numbers = _numbers_in(_first_texts(texts))
    content = _content(texts, heading)
    if content is Content.CLOCK:
        raise ValueRefused(
            f"{layout.file}, column '{shown(heading)}': has times of day but no date. If another column has the date, "
            "pass --time-column twice"
        )
    if numbers and content not in (Content.MOMENT, Content.DATE):
        layout.time_format = EXCEL if _are_excel_days(numbers, heading) else unit_of(numbers[0])
        return
    pieces = (as_texts([batch.columns[place] for place in places]) for batch in table.batches(ignore_row))
    written = (order for order, pattern in _WRITTEN_ORDER.items() if re.search(pattern, heading, re.IGNORECASE))
    try:
        layout.time_format = next(written, "") or order_of(pieces)
    except ValueRefused as error:
        raise ValueRefused(f"{layout.file}, column '{shown(heading)}': {error.message}") from error


def is_descending(layout: Layout, sample: Sequence[pa.Array]) -> bool:
    """True if the first times of a file mostly go back."""
    if not sample:
        return False
    columns = [sample[layout.place_of(name, "--time-column")] for name in layout.time_columns]
    times, bad = TimeReader(UTC, layout.time_format).read_columns(columns)
    steps = np.diff(times[~bad])
    return (int(np.sign(steps).sum()), int(steps.sum())) < (0, 0)


def _time_places(layout: Layout, sample: Sequence[pa.Array]) -> list[int]:
    headings = layout.headings
    taken = [layout.place_of(name, "--skip-column") for name in layout.skip_columns]
    taken += [layout.place_of(name, "--device-column") for name in layout.device_columns or ()]
    free = [at for at, heading in enumerate(headings) if at not in taken and not (at and is_series_heading(heading))]
    named = [at for at in free if headings[at].lower().strip("_@ ") in TIME_NAMES]
    worded = [at for at in free if TIME_WORD.search(headings[at])]

    @cache
    def content(place: int) -> Content:
        return _content(sample[place], headings[place]) if sample else Content.OTHER

    if is_pattern(layout.time_format) and sample:
        choices = [*([at] for at in [*named, *free[:20]]), *([a, b] for a in free[:20] for b in free[:20] if a != b)]
        found = next((each for each in choices if _fit(layout.time_format, [sample[at] for at in each])), [])
    elif layout.time_format in (*UNITS, EXCEL):
        found = [at for at in [*named, *worded, *free] if content(at) in (Content.EPOCH, Content.NUMBER)][:1]
        found = [at for at in named if content(at) is Content.MOMENT][:1] or found
    else:
        found = _by_content(layout, sample, free, named, content) if sample else []
    is_first = bool(layout.time_format) or not sample or any(map(is_series_heading, headings))
    found = found or [*named, *worded, *free[:is_first]][:1]
    if not found:
        raise ValueRefused(
            f"{layout.file}: no column has times. Pass one of {listed(headings)} as --time-column with --time-format"
        )
    return found


def _by_content(
    layout: Layout, sample: Sequence[pa.Array], free: list[int], named: list[int], content: Callable[[int], Content]
) -> list[int]:
    headings = layout.headings
    dates = [at for at in free if content(at) is Content.DATE]
    pairs = [pair for date in dates for pair in _with_clock(date, headings, sample, free, content)]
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
        layout.notes.append(f"'{headings[best[1]]}' has times, too; --time-column chooses another column")
    return best[:1]


def _with_clock(
    date: int, headings: Sequence[str], sample: Sequence[pa.Array], free: list[int], content: Callable[[int], Content]
) -> Iterator[list[int]]:
    """A column of dates with those that have its time of day. A daily table may have others, such as the sunrise."""
    repeats = len(sample[date].unique()) < len(sample[date])
    clocks = sorted((at for at in free if content(at) is Content.CLOCK), key=lambda at: (abs(at - date), at < date))
    yield from ([date, at] for at in clocks if _CLOCK_NAME.fullmatch(headings[at]))
    yield from ([date, at] for at in clocks if abs(at - date) == 1 and (repeats or not headings[at]))
    if date + 1 in free:
        texts = _first_texts(sample[date + 1])
        is_compact = all(re.fullmatch(r"[0-2]\d[0-5]\d(?:[0-5]\d)?", text) for text in texts)
        if parts := _clock_columns(date + 1, headings, sample, free):
            yield [date, *parts]
        elif texts and is_compact and re.search("time|hhmm|zeit", headings[date + 1], re.IGNORECASE):
            yield [date, date + 1]


def _calendar_columns(headings: Sequence[str], sample: Sequence[pa.Array], free: list[int]) -> list[int]:
    """Neighbouring columns with year, month and day, and those with the time of day that follow them."""
    for at in free[:20]:
        bounds = ((at, 1800, 2100), (at + 1, 1, 12), (at + 2, 1, 31))
        is_named = re.match(r"#?(?:y|j|a[nñ])", headings[at], re.IGNORECASE)
        if is_named and all(place in free and _are_within(sample[place], low, high) for place, low, high in bounds):
            return [at, at + 1, at + 2, *_clock_columns(at + 3, headings, sample, free)]
    return []


def _clock_columns(first: int, headings: Sequence[str], sample: Sequence[pa.Array], free: list[int]) -> list[int]:
    """The columns with hour, minute and second that begin at a position. Small numbers need a heading to be a time."""
    places = []
    for at, (name, highest) in enumerate(_CLOCK_PARTS, first):
        is_named = at in free and re.fullmatch(rf"(?:{name})(?:[\W_].*)?", headings[at], re.IGNORECASE)
        if not is_named or not _are_within(sample[at], 0, highest):
            break
        places.append(at)
    return places


def _content(column: pa.Array, heading: str) -> Content:
    if pa.types.is_timestamp(column.type) or pa.types.is_date(column.type):
        return Content.MOMENT if pa.types.is_timestamp(column.type) else Content.DATE
    texts = _first_texts(column)
    half = max(1, len(texts) / 2)
    if sum(_CLOCK.fullmatch(text) is not None for text in texts) >= half:
        return Content.CLOCK
    numbers = _numbers_in(texts)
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
    return (
        Content.EPOCH if (3 if is_named else 20) <= years < 130 or _are_excel_days(numbers, heading) else Content.NUMBER
    )


def _are_excel_days(numbers: Sequence[float], heading: str) -> bool:
    """Such numbers could also be seconds since midnight or since a start, which are whole or have short fractions."""
    has_long_fractions = any(round(number, 3) != number for number in numbers)
    is_likely = re.search("dat(e|um)", heading, re.IGNORECASE) or (has_long_fractions and TIME_WORD.search(heading))
    return bool(is_likely) and all(int(number) in _EXCEL_DAYS for number in numbers)


def _first_texts(column: pa.Array) -> list[str]:
    if pa.types.is_nested(column.type) or pa.types.is_binary(column.type):
        return []
    return [text.strip() for text in as_texts([column.drop_null()[:_LOOKED_AT]]).to_pylist() if text.strip()]


def _numbers_in(texts: Sequence[str]) -> list[float]:
    return [float(text.replace(",", ".")) for text in texts if _NUMBER.fullmatch(text)]


def _are_within(column: pa.Array, low: int, high: int) -> bool:
    texts = _first_texts(column)
    return bool(texts) and all(re.fullmatch("[0-9]{1,4}", text) and low <= int(text) <= high for text in texts)


def _fit(pattern: str, columns: list[pa.Array]) -> bool:
    """True if some of the first rows have this format of `strptime`."""
    return (
        all(map(_first_texts, columns))
        and not TimeReader(UTC, pattern).read(as_texts([c[:5] for c in columns]))[1].all()
    )


def _zone_in(heading: str, default: str, file: str) -> str:
    """The zone that a heading names, as in `Time (UTC)` or `Date Time, GMT-05:00`."""
    if found := _OFFSET.search(heading):
        return f"{'+' if found[1] == '+' else '-'}{int(found[2]):02}:{found[3] or '00'}" if found[1] else "UTC"
    for name in re.findall(r"[A-Z][a-z]+/[A-Za-z_/]+", heading):
        if name in zoneinfo.available_timezones():
            return str(name)
    own = {datetime(datetime.now(UTC).year, month, 1, tzinfo=zone_of(default)).tzname() for month in (1, 7)}
    names = re.findall(r"(?<![A-Za-z])[A-Z]{3,4}(?![A-Za-z])", heading)
    names = [name for name in names if name in ZONE_HOURS or name in _UNCLEAR_ZONES]
    if not names or names[0] in own:
        return default
    if len(names) > 1 or names[0] in _UNCLEAR_ZONES:
        raise ValueRefused(f"{file}: '{shown(heading)}' does not say exactly which zone it means; pass --time-zone")
    return f"{ZONE_HOURS[names[0]]:+03}:00"
