"""Completes the layout of a file with what the first pass has found: counts, types, notes and the first rows."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.import_export.binary_columns import as_digits
from iotdb_cluster.apps.import_export.importer.cells import values as kind
from iotdb_cluster.apps.import_export.importer.cells.values import Reading
from iotdb_cluster.apps.import_export.importer.columns import Key, ValueColumn
from iotdb_cluster.apps.import_export.importer.comparing.repeats import Repeats
from iotdb_cluster.apps.import_export.importer.devices.device_columns import names_repeat
from iotdb_cluster.apps.import_export.importer.fates import account_of, with_excluded
from iotdb_cluster.apps.import_export.importer.layout import (
    Layout,
    listed,
    printable,
    shown,
    time_options,
    types_option,
)
from iotdb_cluster.apps.import_export.importer.reader import Reader
from iotdb_cluster.apps.import_export.importer.series.rounding import doubt_on_rounded
from iotdb_cluster.apps.import_export.importer.series.series_types import type_for, unit_count
from iotdb_cluster.apps.import_export.importer.sources.table import ignore_row
from iotdb_cluster.apps.import_export.importer.survey import ImportProfile
from iotdb_cluster.apps.import_export.importer.times.part_columns import add_doubts_on_parts
from iotdb_cluster.apps.import_export.importer.times.zone_doubts import add_zone_doubts
from iotdb_cluster.client.tables.local_times import offset_at, offset_before_gap
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import path_above

_MANY_DEVICES = 10
PREVIEW_ROWS = 5
PREVIEW_CHARACTERS = 200


def summarise(survey: ImportProfile, *, has_summer_time: bool) -> Layout:
    """Return a copy of the reader's layout, completed with the counts, types, notes, doubts and first rows.

    `has_summer_time` is True if a file of the import shows that its logger follows the changes of the clocks.
    """
    reader = survey.reader
    layout = replace(reader.layout, rows=survey.rows, has_local_times=reader.times.is_local, column_types={})
    layout.notes, layout.doubts = list(dict.fromkeys(map(printable, layout.notes))), list(layout.doubts)
    for column in survey.columns:
        of_key = survey.kinds(column)
        cases = {(reading, of_key.get(key, 0)) for key, reading in reader.readings[column].by_key().items()}
        layout.column_types[column.heading] = sorted({each.type_name for each, kinds in cases if each and kinds})
        layout.notes += _notes(survey, column, cases)
        if escaped := survey.columns[column].escaped:
            layout.doubt(
                f"the backslashes in '{shown(column.heading)}', as in '{escaped}', may be escapes of a dump of "
                "PostgreSQL or MySQL; export such a table as CSV instead. To store them as they are, pass "
                "--form 'plain'",
                settled_by="form",
            )
        if any(each and each.decimal == "," for each, _ in cases):
            layout.decimal = ","
    layout.decimal = layout.decimal or "."
    if survey.rows and layout.has_local_times:
        first_s, last_s = (time // reader.precision.per_second for time in (survey.first, survey.last))
        add_zone_doubts(layout, first_s, last_s)
    add_doubts_on_parts(layout, reader.times)
    # In another order of day and month, other rows would meet a change of the clocks.
    for doubt in () if layout.is_order_open else _doubts_on_clock_changes(reader, has_summer_time=has_summer_time):
        layout.doubt(doubt, settled_by="time_zone")
    if survey.rounded:
        layout.doubts.append(doubt_on_rounded(survey.rounded))
    if layout.start_time:
        _add_doubts_on_start(survey, layout)
    layout.lines = with_excluded(reader.fates, layout.emptied_lines)
    layout.account = account_of(layout.lines, reader.table.unit, "to store")
    if survey.rows:
        layout.first, layout.last = reader.format_time(survey.first), reader.format_time(survey.last)
        devices = {reader.keys[key].device for key in survey.used_keys} - {""}
        layout.devices, layout.below = len(devices), path_text(path_above(devices)) if devices else ""
        if len(devices) >= _MANY_DEVICES and not names_repeat(len(devices), survey.rows):
            layout.notes.append(
                f"nearly every row gets a device of its own. If {listed(layout.device_columns or ())} does not name "
                "devices, pass --device-column ''"
            )
        layout.preview = _preview(reader)
        layout.notes += _notes_on_prefix(reader.columns.prefix, devices or {each.device for each in survey.columns})
    return layout


def _add_doubts_on_start(survey: ImportProfile, layout: Layout) -> None:
    """Record doubts if the rows do not all seem to count from the one `start_time`, or may be misread."""
    parts, is_doubtful = survey.reader.later_parts, _may_have_thousands(survey)
    if parts and parts.other_start:
        line, start = parts.other_start
        layout.doubts.append(
            f"the part in line {line} states the time '{start}', but --start-time applies to the whole file. Import "
            f"the parts one by one, each with its start: pass --skip-lines '{line}-', and then --skip-lines {line - 1}"
        )
    elif survey.turns and not layout.has_only_clock:
        # The option would turn values with decimal commas into strings.
        advice = "" if is_doubtful else ". If they have thousands separators, as in 1,020, pass --decimal '.'"
        layout.doubt(
            f"the elapsed times go back in {counted(survey.turns, 'place')}. If they begin again with each step, pass "
            f"another --time-column; if the rows are only out of order, pass "
            f"{time_options(layout.time_columns)}{advice}",
            settled_by="time_columns",
        )
    if is_doubtful:
        layout.doubts.append(
            f"the comma in the elapsed time '{survey.unclear_elapsed}' may separate thousands. If so, remove these "
            "commas from the file; if it is a decimal mark, as in the values, pass --decimal ','"
        )


def _may_have_thousands(survey: ImportProfile) -> bool:
    """Tell whether elapsed times such as 980 and 1,020 are read as fractions only because the values have commas."""
    suggestive = kind.HUNDREDS | kind.MAYBE_COMMA
    is_unclear = survey.elapsed_kinds & (suggestive | kind.SHOWS_MARK[","]) == suggestive
    return is_unclear and not survey.reader.times.thousands and not survey.reader.layout.decimal


def _doubts_on_clock_changes(reader: Reader, *, has_summer_time: bool) -> Iterator[str]:
    """Yield the reasons why local times may be stored an hour off because the clocks change."""
    hours, zone, per_second = reader.times.hours, reader.times.zone, reader.precision.per_second

    def advice_on_zone(winter: str) -> str:
        if has_summer_time:
            return f"The other rows show that the logger has summer time, so --time-zone={reader.layout.time_zone}"
        return f"If the logger has no summer time, pass --time-zone={winter}; --time-zone={reader.layout.time_zone}"

    if (time := hours.first_skipped) is not None:
        winter = offset_before_gap(time // per_second, zone)
        local = f"{datetime_at(time // per_second, zone_of(winter)):, such as %Y-%m-%d %H:%M}" if winter else ""
        yield (
            f"some local times do not exist, because the clocks skip them{local}. {advice_on_zone(winter or 'OFFSET')} "
            f"stores them after the change, such as at {reader.format_time(time)}"
        )
    elif (time := hours.doubts.not_repeated) is not None:
        yield (
            f"the clocks repeat an hour on {reader.format_time(time)[:10]}, but the local times do not. "
            f"{advice_on_zone(offset_at(time // per_second, zone))} stores the rows with a gap of an hour there"
        )
    advice = f"give the times with offsets, or accept that with --time-zone={reader.layout.time_zone}"
    if hours.doubts.is_out_of_order:
        earlier = "second" if hours.is_descending else "first"
        yield (
            "the rows of the hour that the clocks repeat are not in the order of time. Of two equal times, the "
            f"{earlier} is taken as summer time, and so is a single one; {advice}"
        )
    elif hours.doubts.is_unclear:
        yield (
            "the order of the rows does not clearly show when the clocks went back: a row may be late or repeated. "
            f"Some rows of the repeated hour may then be stored an hour off; {advice}"
        )
    elif hours.doubts.is_partial:
        yield (
            "the rows begin in the hour that the clocks repeat, and are too few to show when the clocks went back. "
            f"Some may be stored an hour off; join the files of that night, {advice}"
        )


def _notes_on_prefix(prefix: str, devices: set[str]) -> Iterator[str]:
    outside = [device for device in devices if not f"{device}.".startswith(f"{prefix}.")]
    if prefix and outside:
        example = printable(path_text(min(outside)))
        yield f"--prefix does not apply to whole paths, so the points of {example} keep that path"


def notes_on_repeats(repeats: Repeats, format_time: Callable[[int], str]) -> Iterator[str]:
    if repeats.rows:
        yield f"a later row overwrites {counted(repeats.rows, 'row')}, such as {repeats.row_example.text(format_time)}"
    if repeats.rounded:
        example = repeats.rounded_example.text(format_time)
        yield f"rounded timestamps overwrite {counted(repeats.rounded, 'point')}, such as {example}"
    if repeats.corrected:
        yield f"later lines with the same timestamp change {counted(repeats.corrected, 'point')}"
    if repeats.points and not repeats.loses_values:
        yield f"repeated with the same value: {counted(repeats.points, 'point')}"


def _notes(survey: ImportProfile, column: ValueColumn, cases: set[tuple[Reading | None, int]]) -> Iterator[str]:
    """Yield notes on how a column is stored where its user may not expect it, such as why it is TEXT.

    `cases` has for each of its series the conversion, and the bit flags that describe the strings.
    """
    layout, found, name = survey.reader.layout, survey.columns[column], shown(column.heading)
    texts = [kinds for each, kinds in cases if each == Reading("TEXT") and not column.given and not column.declared]
    numbers = [kinds for kinds in texts if not kinds & (kind.TEXT | kind.BOOLEAN)]
    numbers = [kinds for kinds in numbers if type_for(kinds, layout.separator, layout.decimal) == "TEXT"]
    because = f"'{name}' is TEXT{' for some devices' if len(texts) < len(cases) else ''} because of"
    if found.odd and texts:
        yield (
            f"{because} strings such as '{found.odd[1]}' in {survey.reader.table.unit} {found.odd[0]}. "
            f"A series keeps its type, so for numbers, its first import needs --null for each of them, or "
            f"{types_option(column.heading, 'DOUBLE')} --bad-rows FILE"
        )
    if any(unit_count(kinds) > 1 for kinds in numbers):
        yield f"{because} its different units: {listed(found.units)}{' and none' if len(found.units) < 2 else ''}"
    elif numbers:
        is_code = any(kinds & (kind.ZEROS | kind.BEYOND_INT64) for kinds in numbers)
        why = "leading zeros or very long numbers" if is_code else "its points and commas"
        yield f"{because} {why}; {types_option(column.heading, 'DOUBLE')} makes numbers of it"
    if any(each and each.has_unit for each, _ in cases):
        yield f"the numbers of '{name}' are stored without their unit: {listed(found.units)}"
    if (None, kind.MARK) in cases:
        option = types_option(column.heading, "TEXT")
        yield f"a series of '{name}' has only marks for no value, such as n/a; {option} stores them"


def _preview(reader: Reader) -> dict[str, list[Any]]:
    """Format the first rows as they will be stored, with a string for each cell. A gap is an empty string.

    Values are cut after `PREVIEW_CHARACTERS`.
    """
    rows = next(reader.rows(ignore_row), None)
    if rows is None:
        return {}
    rows = rows.take(np.arange(min(PREVIEW_ROWS, len(rows.times))))
    keys = [reader.keys[key] for key in rows.keys.tolist()]
    columns = [("Time", list(map(reader.format_time, rows.times.tolist())))]
    if reader.columns.devices:
        columns.append(("Device", [path_text(key.device) for key in keys]))
    if reader.columns.series:
        columns.append(("Series", [path_text(key.measurement) for key in keys]))
    cells = {column: [""] * len(keys) for column in reader.columns.measured}
    for each in rows.values:
        texts = as_digits(each.array).cast(pa.string()).to_pylist()
        for row, text in zip(np.arange(len(keys))[each.at].tolist(), texts, strict=True):
            cells[each.column][row] = cells[each.column][row] or (text or "")[:PREVIEW_CHARACTERS]
    columns += [(path_text(column.series_of(Key()).lstrip(".")), texts) for column, texts in cells.items()]
    return {
        "columns": [name for name, _ in columns],
        "rows": [list(row) for row in zip(*(each for _, each in columns), strict=True)],
    }
