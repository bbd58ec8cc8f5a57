"""Refuses an import whose times or repeated rows suggest that the file is misunderstood."""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.import_export.importer.cells.times import UNITS
from iotdb_cluster.import_export.importer.columns import WHOLE
from iotdb_cluster.import_export.importer.layout import TOOL, ImportOptions, shown
from iotdb_cluster.import_export.importer.overlaps import Repeats
from iotdb_cluster.import_export.importer.survey import Survey
from iotdb_cluster.import_export.importer.time_columns import TIME_NAMES, YEAR_S
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.wording import plural

_NUMBER_YEARS, _DATE_YEARS = range(1850, 2100), range(1700, 2200)
"""The plausible years of numbers since 1970, and of written dates."""
_COUNTER_YEARS = range(1969, 1973)
"""Row numbers and seconds since a start give these years."""
_EXAMPLE_MAX_MS = 20_000
"""Larger numbers may be the days of a spreadsheet."""


def check_times(survey: Survey, options: ImportOptions) -> None:
    """Raise `ValueRefused` if a guessed format gives implausible times."""
    reader, layout = survey.reader, survey.reader.layout
    # Files with whole paths come from a database like this one, where any number is a time.
    has_paths = not layout.prefix or layout.form == TOOL or any(each.startswith(WHOLE) for each in layout.headings)
    # So do 1, 2, 3 under the heading "time", as in IoTDB's examples. Seconds since a start would begin with 0.
    is_named = bool(options.time_columns) or layout.time_columns[0].lower() in TIME_NAMES
    is_example = is_named and 0 < survey.first <= survey.last < _EXAMPLE_MAX_MS * reader.precision.per_ms
    if options.time_format or has_paths or is_example or not survey.rows:
        return
    for time in (survey.first, survey.last):
        year = 1970 + time // (reader.precision.per_second * YEAR_S)
        if reader.times.has_numbers and (year in _COUNTER_YEARS or year not in _NUMBER_YEARS):
            remedy = f"For numbers, pass --time-format {', '.join(UNITS)} (since 1970) or excel"
        elif year not in _DATE_YEARS:
            remedy = f"If that is right, pass --time-format {layout.time_format or 'ymd'}"
        else:
            continue
        raise ValueRefused(
            f"{layout.file}, column '{shown(' '.join(layout.time_columns))}': gives the implausible time "
            f"{reader.time_text(time)}. {remedy}; --time-column chooses another column"
        )


def check_repeats(surveys: Sequence[Survey], repeats: Repeats, suggestion: Sequence[str]) -> None:
    """Raise `ValueRefused` if rows overwrite each other, unless they are a few corrections.

    `suggestion` has the columns that would keep them apart.
    """
    if not repeats.rows:
        return
    reader, rows = surveys[0].reader, sum(each.rows for each in surveys)
    winter = _offset_before_gap(repeats.time // reader.precision.per_second, surveys[0])
    if winter:
        remedy = f"The clocks skip an hour there. If the logger has no summer time, pass --time-zone={winter}"
    elif suggestion:
        remedy = "To keep them apart, pass " + " ".join(f"--device-column '{shown(name)}'" for name in suggestion)
    elif repeats.rows <= max(rows // 100, rows >= 5):
        return
    else:
        remedy = (
            "If a column names the device, pass --device-column; if one has the rest of the time, pass --time-column "
            f"for each part{'; import files of different devices one by one' if len(surveys) > 1 else ''}"
        )
    raise ValueRefused(
        f"{reader.layout.file}{' and others' if len(surveys) > 1 else ''}: {min(repeats.rows, rows):,} of {rows:,} "
        f"{plural(rows, 'row')} would be overwritten, such as {example_of(repeats, surveys[0])}. {remedy}. "
        "--keep-last stores the last value of each time. Nothing was written"
    )


def example_of(repeats: Repeats, survey: Survey) -> str:
    """A point that is overwritten."""
    return f"{path_text(repeats.series)} at {survey.reader.time_text(repeats.time)}"


def _offset_before_gap(time_s: int, survey: Survey) -> str:
    """The offset of winter time, if the clocks were set forward in the hour before; otherwise empty."""
    if not survey.reader.times.is_local or not 0 < time_s < 200 * YEAR_S:
        return ""
    moment = datetime.fromtimestamp(time_s, UTC)
    before, after = ((moment - timedelta(hours=hours)).astimezone(survey.reader.times.zone) for hours in (1, 0))
    return before.isoformat()[-6:] if (before.utcoffset() or timedelta()) < (after.utcoffset() or timedelta()) else ""
