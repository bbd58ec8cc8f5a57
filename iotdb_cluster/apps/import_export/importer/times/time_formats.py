"""Finds the format and the zone of the times of a file, and makes a reader for them."""

import re
import shlex
from collections.abc import Iterable, Sequence
from datetime import UTC, tzinfo

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.importer.cells.dates import ORDERS, PERIODS, orders_of
from iotdb_cluster.apps.import_export.importer.cells.time_patterns import has_day, has_year
from iotdb_cluster.apps.import_export.importer.cells.times import EXCEL, UNITS, Parts, TimeReader, as_texts, is_pattern
from iotdb_cluster.apps.import_export.importer.cells.times_of_day import likely_steps
from iotdb_cluster.apps.import_export.importer.layout import Layout, printable, shown, time_options
from iotdb_cluster.apps.import_export.importer.sources.table import Table, ignore_row
from iotdb_cluster.apps.import_export.importer.times.compact_clocks import OPEN_FRACTION, find_fraction_digits
from iotdb_cluster.apps.import_export.importer.times.fraction_columns import find_named_fraction, find_possible_fraction
from iotdb_cluster.apps.import_export.importer.times.part_columns import (
    find_half_column,
    find_zone_column,
    is_half_certain,
    part_cells,
)
from iotdb_cluster.apps.import_export.importer.times.stated_orders import stated_order
from iotdb_cluster.apps.import_export.importer.times.stated_units import find_elapsed_unit, find_epoch_unit, stated_unit
from iotdb_cluster.apps.import_export.importer.times.stated_zones import SECONDS, find_zone, zone_in
from iotdb_cluster.apps.import_export.importer.times.time_columns import (
    COMPACT_CLOCK_NAME,
    LOOKED_AT,
    TIME_WORD,
    Content,
    are_excel_days,
    content_of,
    day_of_year_pattern,
    first_texts,
    numbers_in,
    time_places,
)
from iotdb_cluster.apps.import_export.importer.times.zone_doubts import find_zone_mentions
from iotdb_cluster.client.tables.local_times import RepeatedHours, mostly_go_back
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.types.precision import Precision

_ONE_PM_MS = 13 * 3_600_000
_DATE_AND_MINUS = re.compile(r"\d{4}-\d\d-\d\d-(\d\d:\d\d)")


def find_times(layout: Layout, table: Table, sample: Sequence[pa.Array], zone: str) -> None:
    """Fill in the columns, format and zone of the times. `zone` is the default. Raises `ValueRefused` if in doubt."""
    given = [layout.place_of(name, "--time-column") for name in layout.time_columns]
    all_places = given or time_places(layout, sample)
    layout.time_columns = [layout.name_of(place) for place in all_places]
    if sample and not re.search("%[zZ]", layout.time_format):
        find_zone_column(layout, given[1:], sample)
        all_places = [place for place in all_places if layout.name_of(place) != layout.zone_column]
    find_named_fraction(layout, all_places, sample)
    places = all_places[:-1] if layout.fraction_unit else all_places
    heading = " ".join(layout.headings[place] for place in places)
    description = " ".join([heading, *filter(None, map(layout.unit_at, places))])
    if not given and sample:
        _check_only_time(layout, places, sample)
    if any(
        pa.types.is_nested(sample[place].type) or pa.types.is_binary(sample[place].type) for place in places if sample
    ):
        raise ValueRefused(f"{layout.file}, column '{shown(heading)}': has no times; pass another --time-column")
    if layout.start_time:
        _find_use_of_start(layout, places, heading, sample)
        if not (given or layout.has_only_clock or TIME_WORD.search(heading) or stated_unit(layout, places[0])):
            layout.doubts.append(
                f"no heading says which column has the time since the start. Pass {time_options(layout.time_columns)}, "
                "or another column"
            )
    else:
        _find_format(layout, table, places, sample, description)
    if sample:
        _use_first_times(layout, all_places, sample, description, zone)
    else:
        find_zone(layout, description, zone, None)


def _use_first_times(
    layout: Layout, places: Sequence[int], sample: Sequence[pa.Array], description: str, zone: str
) -> None:
    """Fill in what depends on the first times of a file: its zone, and the columns with other parts of the time."""
    # In UTC, the reader gives each local time as the clock shows it.
    clock = time_reader(layout, UTC, Precision.MS)
    times_ms, bad = clock.read_columns([column[:LOOKED_AT] for column in time_cells(layout, sample)])
    has_first = clock.is_local and not bad[0] and int(times_ms[0]) // 1_000 in SECONDS
    first = datetime_at(int(times_ms[0]) / 1_000, UTC).replace(tzinfo=None) if has_first else None
    find_zone(layout, description, zone, first)
    others = [place for place in range(len(sample)) if place not in places]
    clocks_ms = times_ms[~bad] % Precision.MS.per_day
    if clock.start is None and not clock.has_numbers and clocks_ms.any() and clocks_ms.max() < _ONE_PM_MS:
        find_half_column(layout, others, sample)
    # Beside `time_utc`, a column of zones only says where the logger is.
    if clock.start is None and not (layout.zone_column or zone_in(description)):
        find_zone_column(layout, others, sample)
    if layout.is_zone_assumed and clock.is_local:
        find_zone_mentions(layout, places, sample, None if layout.zone_column or layout.half_column else first)
    if not layout.fraction_unit and not (times_ms[~bad] % 1_000).any():
        find_possible_fraction(layout, places, sample)


def _find_format(
    layout: Layout, table: Table, places: Sequence[int], sample: Sequence[pa.Array], description: str
) -> None:
    """Check or detect the format of the time columns at `places`. `description` has their headings and units."""
    heading = " ".join(layout.headings[place] for place in places)
    if sample and not layout.time_format:
        layout.time_format = day_of_year_pattern(places, layout.headings, sample)
    _check_format(layout)
    pieces = (as_texts(time_cells(layout, batch.columns)[: len(places)]) for batch in table.batches(ignore_row))
    if OPEN_FRACTION in layout.time_format:
        find_fraction_digits(layout, pieces)
    if layout.time_format or not sample or (len(places) == 1 and pa.types.is_temporal(sample[places[0]].type)):
        return
    texts = as_texts(time_cells(layout, sample)[: len(places)])
    if any(pc.any(pc.match_substring_regex(texts[:LOOKED_AT], pattern)).as_py() for pattern in PERIODS):
        layout.notes.append("the times are periods; each row is stored at the start of its period")
    numbers = numbers_in(first_texts(texts))
    if _are_dates_with_offsets(layout, first_texts(texts)):
        layout.time_format = "%Y-%m-%d%z"
        return
    content = content_of(texts, heading)
    if content is Content.CLOCK:
        raise ValueRefused(
            f"{layout.file}, column '{shown(heading)}': has times of day but no date. If another column has the date, "
            "pass --time-column twice. Otherwise pass the date of the first row, as in --start-time 2024-03-14"
        )
    if numbers and content not in (Content.MOMENT, Content.DATE):
        if are_excel_days(numbers, heading):
            layout.time_format = EXCEL
        else:
            find_epoch_unit(layout, places[0], numbers)
        return
    layout.time_format = stated_order(description, texts) or stated_order(layout.date_form_above, texts)
    if not layout.time_format:
        _find_order(layout, heading, pieces)


def _find_order(layout: Layout, heading: str, pieces: Iterable[pa.Array]) -> None:
    """Set the order of day, month and year that the times show, and record a doubt if they fit several orders."""
    orders = orders_of(pieces)
    layout.time_format, layout.is_order_open = orders.possible[0], len(orders.possible) > 1
    example = f"'{shown(orders.example)}' in the column '{shown(heading)}'"
    if layout.is_order_open:
        what = "the day or the year" if "ymd" in orders.possible else "the day or the month"
        options = " or ".join(f"--time-format {order}" for order in orders.possible)
        layout.doubts.append(f"{example} does not say whether {what} comes first: pass {options}")
    elif orders.is_shown_by_midnight:
        words = ", ".join({"d": "day", "m": "month", "y": "year"}[letter] for letter in layout.time_format)
        layout.notes.append(f"{example} is read as {words}, because only then do the rows run on through midnight")


def _are_dates_with_offsets(layout: Layout, texts: Sequence[str]) -> bool:
    """Tell whether texts such as `2024-03-14-05:00` are the dates of XML with an American offset, and no times of day.

    Records a doubt if they can just as well be either.
    """
    found = [match for text in texts if (match := _DATE_AND_MINUS.fullmatch(text))]
    ends = {match[1] for match in found}
    is_daily = len({text[:10] for text in texts}) == len(set(texts))
    if not (0 < len(ends) <= 2 and is_daily and all(re.fullmatch("0[1-9]:00|1[01]:00|0[239]:30", end) for end in ends)):
        return False
    if max(ends) > "08:00":
        layout.doubts.append(
            f"'{found[0][0]}' may end with a time of day or with an offset. Pass --time-format '%Y-%m-%d-%H:%M' or "
            "--time-format '%Y-%m-%d%z'"
        )
    return len(found) == len(texts)


def time_reader(layout: Layout, zone: tzinfo, precision: Precision, *, is_descending: bool = False) -> TimeReader:
    """Make a reader for the timestamps of a file whose layout is complete.

    Raises `ValueRefused` for a bad start time.
    """
    hours, is_given = RepeatedHours(is_descending), "time_zone" in layout.given
    reader = TimeReader(zone, layout.time_format, precision, hours, year=layout.year, is_zone_given=is_given)
    reader.fraction_unit = layout.fraction_unit
    reader.needs_half = bool(layout.half_column) and is_half_certain(layout)
    if layout.start_time:
        start = TimeReader(zone, "ymd", precision)
        times, bad = start.read(pa.array([printable(layout.start_time)]))
        if bad[0] or start.has_numbers or not re.search(r"\d{4}", layout.start_time):
            raise ValueRefused(f"--start-time '{shown(layout.start_time)}': pass a time such as '2024-03-14 10:00:00'")
        if layout.has_only_clock:
            reader.first_day = datetime_at(int(times[0]) // precision.per_second, zone).date()
        else:
            reader.start = int(times[0])
            reader.is_local = start.is_local
    return reader


def time_cells(layout: Layout, columns: Sequence[pa.Array]) -> list[pa.Array]:
    """Pick the time columns from all columns, except for a column of zones.

    A time of day beside its date gets its leading zeros if it has a heading such as `hhmm`.
    """
    places = [layout.place_of(name, "--time-column") for name in layout.time_columns if name != layout.zone_column]
    cells = [columns[place] for place in places]
    last = len(places) - (2 if layout.fraction_unit else 1)
    compact = COMPACT_CLOCK_NAME.search(layout.headings[places[last]])
    if compact and last > 0:
        clock = pc.utf8_trim_whitespace(as_texts([cells[last]]))
        cells[last] = pc.if_else(pc.equal(clock, ""), None, pc.utf8_lpad(clock, 6 if compact["seconds"] else 4, "0"))
    return cells


def is_descending(layout: Layout, sample: Sequence[pa.Array]) -> bool:
    """True if the first times of a file mostly go back."""
    if not sample:
        return False
    parts = Parts(halves=part_cells(layout, sample).halves)
    times, bad = time_reader(layout, UTC, Precision.MS).read_columns(time_cells(layout, sample), parts=parts)
    steps = np.diff(times[~bad])
    if layout.has_only_clock and len(steps) > 1:
        steps = likely_steps(steps)
    return mostly_go_back(steps)


def _check_format(layout: Layout) -> None:
    """Raise `ValueRefused` if --time-format is unknown, or does not go together with --year.

    A pattern without a year needs a day and --year. Any other format must come without --year.
    """
    form = layout.time_format
    option = f"--time-format '{shown(form)}'"
    if is_pattern(form) and "%" not in form:
        known = ", ".join([*ORDERS, *UNITS, EXCEL])
        raise ValueRefused(f"--time-format {shown(form)}: pass one of {known}, or codes such as %d.%m.%Y")
    lacks_year = is_pattern(form) and not has_year(form)
    if lacks_year and not has_day(form):
        raise ValueRefused(f"{option}: has no date. If another column has the date, pass --time-column twice")
    if lacks_year and not layout.year:
        raise ValueRefused(f"{option}: has no year; pass --year with the year of the first row")
    if layout.year and not lacks_year:
        raise ValueRefused("--year is for times without a year; pass their --time-format, such as '%d %b %H:%M'")


def _check_only_time(layout: Layout, places: Sequence[int], sample: Sequence[pa.Array]) -> None:
    """Raise `ValueRefused` for a file such as `Time,a,Time,b`, in which `b` has other times than `a`."""
    first, heading = places[0], layout.headings[places[0]]
    skipped = [layout.place_of(name, "--skip-column") for name in layout.skip_columns]
    for place, other in enumerate(layout.headings):
        is_twin = heading != "" and other == heading and place not in (*places, *skipped)
        if is_twin and not sample[place].equals(sample[first]):
            raise ValueRefused(
                f"{layout.file}: has several columns '{shown(heading)}' with different times. Import one at a time: "
                f"pass --time-column {shlex.quote(layout.number_of(first))}, and --skip-column for the other times "
                "and their values"
            )


def _find_use_of_start(layout: Layout, places: Sequence[int], heading: str, sample: Sequence[pa.Array]) -> None:
    """Decide whether `start_time` is the date for times of day, or the moment from which numbers count."""
    columns = [sample[place] for place in places] if sample else []
    layout.has_only_clock = len(columns) == 1 and content_of(columns[0], heading) is Content.CLOCK
    if not layout.has_only_clock:
        if len(columns) > 1 or any(pa.types.is_temporal(column.type) for column in columns):
            raise ValueRefused(f"--start-time needs one --time-column of numbers, not '{shown(heading)}'")
        if columns and not numbers_in(first_texts(columns[0])):
            raise ValueRefused(f"{layout.file}, column '{shown(heading)}': has no numbers that count from --start-time")
        find_elapsed_unit(layout, places[0])
        return
    # With either of these, the user may mean durations, such as 00:05 after a start at 10:00.
    if ":" in layout.start_time or layout.time_format:
        raise ValueRefused(
            f"{layout.file}, column '{shown(heading)}': has times of day. Pass only a date as --start-time, and no "
            "--time-format; or pass a --time-column of numbers that count from the start"
        )
    layout.notes.append("the times have no date; a step back by more than an hour begins another day")
