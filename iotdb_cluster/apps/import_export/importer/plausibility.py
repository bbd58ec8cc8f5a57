"""Refuses an import whose times or repeated rows suggest that the file is misunderstood."""

import shlex
from collections.abc import Sequence
from time import time_ns

import numpy as np

from iotdb_cluster.apps.import_export.importer.cells.times import UNITS
from iotdb_cluster.apps.import_export.importer.columns import WHOLE
from iotdb_cluster.apps.import_export.importer.comparing.repeats import Repeats
from iotdb_cluster.apps.import_export.importer.layout import TOOL, ImportOptions, quoted, shown
from iotdb_cluster.apps.import_export.importer.lines.line_survey import LineSurvey
from iotdb_cluster.apps.import_export.importer.sources.table import ignore_row
from iotdb_cluster.apps.import_export.importer.survey import ImportProfile, show_summer_time
from iotdb_cluster.apps.import_export.importer.times.fraction_columns import advice_on_fraction
from iotdb_cluster.apps.import_export.importer.times.time_columns import YEAR_S, advice_on_start
from iotdb_cluster.apps.import_export.importer.times.time_formats import time_cells, time_reader
from iotdb_cluster.client.tables.local_times import offset_before_gap, zone_that_repeats
from iotdb_cluster.collisions.finding import unit_that_keeps_apart
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.messages.overwrites import advice_on_unit
from iotdb_cluster.types.messages.wording import counted, plural
from iotdb_cluster.types.precision import Precision

_NUMBER_YEARS, _DATE_YEARS = range(1850, 2100), range(1700, 2200)
"""The plausible years for numeric timestamps, and for written dates."""
_COUNTER_YEARS = range(1969, 1973)
"""The years that result when row numbers or elapsed seconds are mistaken for timestamps."""
_EXAMPLE_ROWS_MAX = 10_000
_FIRST_RECENT_YEAR = 1990
_KEEP_ALL = "--keep-all stores all of them, and moves each repeated one to the next free timestamp"
_KEEP_LAST = "--keep-last stores the last value of each time. Nothing was written"
_IMPORT = "import the file"


def check_times(survey: ImportProfile, options: ImportOptions) -> None:
    """Raise `ValueRefused` if a guessed format gives implausible times.

    A file with whole paths is refused only if a guessed unit other than the cluster's puts a time in the year 2100 or
    later.
    """
    reader, layout = survey.reader, survey.reader.layout
    # Files with whole paths come from a database like this one, where any number in its unit is a time.
    has_paths = not layout.prefix or layout.form == TOOL or any(each.startswith(WHOLE) for each in layout.headings)
    is_unit_known = bool(options.time_format) or (layout.is_of_influxdb and layout.time_format == "ns")
    if is_unit_known or options.start_time or not survey.rows:
        return
    # The first row chooses the unit. If its clock was not set, all other rows land thousands of years ahead.
    is_scaled = layout.time_format in UNITS and layout.time_format != reader.precision.value
    for time in (survey.first, survey.last):
        year = 1970 + time // (reader.precision.per_second * YEAR_S)
        if has_paths and not (is_scaled and year >= _NUMBER_YEARS.stop):
            continue
        if reader.times.has_numbers and (year in _COUNTER_YEARS or year not in _NUMBER_YEARS):
            remedy = (
                f"For numbers, pass --time-format {', '.join(UNITS)} (since 1970) or excel. {advice_on_start(layout)}"
            )
        elif year not in _DATE_YEARS:
            remedy = f"If that is right, pass --time-format {shlex.quote(layout.time_format or 'ymd')}"
        else:
            continue
        raise ValueRefused(
            f"{layout.file}, column '{shown(' '.join(layout.time_columns))}': gives the implausible time "
            f"{reader.format_time(time)}. {remedy}; --time-column chooses another column"
        )


def check_line_times(survey: LineSurvey, options: ImportOptions) -> None:
    """Raise `ValueRefused` if the guessed units of lines give implausible times.

    `--time-format auto` accepts any guess.
    """
    units = survey.source.file.times.guessed_units_ns
    per_second = survey.source.precision.per_second
    if options.time_format or not units or not survey.rows:
        return
    # A device whose clock is not set writes small numbers in the unit of the others. They can look like any year.
    next_year = 1971 + time_ns() // (10**9 * YEAR_S)
    years = _NUMBER_YEARS if len(units) == 1 else range(_FIRST_RECENT_YEAR, next_year + 1)
    for time in (survey.first, survey.last):
        year = 1970 + time // (per_second * YEAR_S)
        if year in _COUNTER_YEARS or year not in years:
            raise ValueRefused(
                f"{survey.source.file.layout.file}: guessing the unit of each timestamp gives the implausible time "
                f"{survey.format_time(time)}. Pass --time-format 'ns' for an export of InfluxDB, or else s, ms or us; "
                "--time-format 'auto' accepts the guess. Nothing was written"
            )


def check_repeats(surveys: Sequence[ImportProfile], repeats: Repeats, suggestion: Sequence[str]) -> None:
    """Raise `ValueRefused` if rows overwrite each other with other values, however few they are.

    `suggestion` has the columns that would keep the rows apart as device columns.
    """
    if not repeats.rows:
        return
    reader, rows = surveys[0].reader, sum(each.rows for each in surveys)
    time_s = repeats.row_example.time // reader.precision.per_second
    has_skipped_times = any(survey.reader.times.hours.first_skipped is not None for survey in surveys)
    winter = offset_before_gap(time_s, reader.times.zone) if has_skipped_times else ""
    first_s = surveys[0].first // reader.precision.per_second
    zone = zone_that_repeats(time_s, reader.times.zone, first_s) if reader.times.is_local else ""
    if winter and (show_summer_time(surveys) or "time_zone" not in reader.layout.given):
        # Unless the zone is given, a doubt has the advice on it.
        remedy = "A row in the hour that the clocks skip gets that time, too"
    elif winter:
        remedy = f"The clocks skip an hour there. If the logger has no summer time, pass --time-zone={winter}"
    elif suggestion:
        options = " ".join(f"--device-column {quoted(name)}" for name in suggestion)
        remedy = f"If they are rows of different devices, pass {options}"
    elif reader.layout.fraction_column:
        remedy = advice_on_fraction(reader.layout)
    elif finer := _unit_that_keeps_apart(surveys, repeats):
        remedy = advice_on_unit(reader.precision, finer, _IMPORT)
    elif zone:
        remedy = f"Some clocks repeat an hour there. Pass the zone of the logger, such as --time-zone={zone}"
    else:
        remedy = (
            "If a column names the device, pass --device-column; if one has the rest of the time, pass --time-column "
            f"for each part{'; import files of different devices one by one' if len(surveys) > 1 else ''}"
        )
    # Moving the rows would hide a wrong zone, so its remedy comes first.
    remedies = (remedy, _KEEP_ALL) if winter or (zone and not suggestion) else (_KEEP_ALL, remedy)
    raise ValueRefused(
        f"{reader.layout.file}{' and others' if len(surveys) > 1 else ''}: {min(repeats.rows, rows):,} of {rows:,} "
        f"{plural(rows, 'row')} would be overwritten, such as {repeats.row_example.text(reader.format_time)}. "
        f"{'. '.join(remedies)}. {_KEEP_LAST}"
    )


def check_line_repeats(surveys: Sequence[LineSurvey], repeats: Repeats) -> None:
    """Raise `ValueRefused` if lines overwrite each other with other values, or because their times are rounded."""
    if repeats.rounded:
        source = surveys[0].source
        raise ValueRefused(
            f"{source.file.layout.file}{' and others' if len(surveys) > 1 else ''}: {repeats.rounded:,} "
            f"{plural(repeats.rounded, 'point')} would be overwritten, such as "
            f"{repeats.rounded_example.text(surveys[0].format_time)}. "
            f"{_KEEP_ALL}. {advice_on_unit(source.precision, repeats.finer_unit, _IMPORT)}. {_KEEP_LAST}"
        )
    if repeats.corrected:
        raise ValueRefused(
            f"{surveys[0].source.file.layout.file}{' and others' if len(surveys) > 1 else ''}: later lines with the "
            f"same timestamp would change {counted(repeats.corrected, 'point')}, such as "
            f"{repeats.corrected_example.text(surveys[0].format_time)}. {_KEEP_ALL}. "
            f"If they are corrections, {_KEEP_LAST}"
        )


def _unit_that_keeps_apart(surveys: Sequence[ImportProfile], repeats: Repeats) -> Precision | None:
    """Find the coarsest unit that keeps the colliding rows of `repeats.row_example` apart, or None."""
    times_ns: list[int] = []
    for reader in (survey.reader for survey in surveys):
        own_keys = [
            place
            for place, key in enumerate(reader.keys)
            if any(column.series_of(key) == repeats.row_example.series for column in reader.columns.measured)
        ]
        finest = time_reader(reader.layout, reader.times.zone, Precision.NS)
        for rows in reader.rows(ignore_row):
            places = rows.places[(rows.times == repeats.row_example.time) & np.isin(rows.keys, own_keys)]
            if len(places):
                cells = [each.take(places) for each in time_cells(reader.layout, rows.batch.columns)]
                times, bad = finest.read_columns(cells)
                times_ns += times[~bad].tolist()
            if len(times_ns) > _EXAMPLE_ROWS_MAX:
                break
    return unit_that_keeps_apart(times_ns, surveys[0].reader.precision)
