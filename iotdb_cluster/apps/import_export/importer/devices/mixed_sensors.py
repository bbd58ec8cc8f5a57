"""Refuses a guess that would put several sensors into one series. No later statement could take them apart."""

from collections.abc import Sequence
from itertools import pairwise

from iotdb_cluster.apps.import_export.importer.devices.id_columns import (
    NARROW_COLUMNS_MAX,
    IdColumn,
    is_id_heading,
    is_plain_value_heading,
    is_sensor_heading,
)
from iotdb_cluster.apps.import_export.importer.layout import Layout, listed, quoted, shown
from iotdb_cluster.apps.import_export.importer.survey import ImportProfile
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.sql.names import path_text

_NUMBERED_SENSORS_MAX = 20
"""A column with more distinct numbers than this, in no regular order, is taken for values and not for sensor ids."""
ROWS_OF_TURN_MAX = 4
"""The most rows, on average, for which a column keeps its value if it names sensors that report alternately.

A shift or a state lasts longer.
"""


def check_tags(surveys: Sequence[ImportProfile], layouts: Sequence[Layout], *, is_guessed: bool) -> None:
    """Raise `ValueRefused` if rows with different tags would share a device, unless options have asked for that."""
    for survey, layout in zip(surveys, layouts, strict=False):
        layout.notes += _check_tags(survey, is_guessed=is_guessed)[:1]


def series_of_several_results(surveys: Sequence[ImportProfile]) -> dict[str, str]:
    """Find the files in which different results of a Flux query would share a series. Each maps to such a series."""
    results: dict[tuple[str, str], str] = {}
    shared = {}
    for survey in surveys:
        file = survey.reader.layout.file
        for column in survey.columns if survey.results else ():
            kinds = survey.kinds(column)
            for key, result in sorted(survey.results):
                series = column.series_of(survey.reader.keys[key])
                if key in kinds and results.setdefault((file, series), result) != result:
                    shared[file] = series
    return shared


def check_results(surveys: Sequence[ImportProfile]) -> None:
    """Raise `ValueRefused` if different results of a Flux query would share a series."""
    for file, series in series_of_several_results(surveys).items():
        raise ValueRefused(
            f"{file}: different results of its query would share {path_text(series)}. To keep them apart, add "
            "--device-column 'result' to the other device columns; to join them, pass --skip-column 'result'. "
            "Nothing was written"
        )


def check_ids(surveys: Sequence[ImportProfile], layouts: Sequence[Layout]) -> None:
    """Raise `ValueRefused` if a column is likely to name sensors, and add a note if that is only possible."""
    for survey, layout in zip(surveys, layouts, strict=False):
        for column in survey.id_columns:
            _check_ids(survey, column, layout)


def _check_tags(survey: ImportProfile, *, is_guessed: bool) -> list[str]:
    """Check the devices of one table, and return notes on those that a collector would continue at another path.

    A path leaves out the empty cells, so the same name in two different columns gives the same device.
    """
    reader = survey.reader
    notes = []
    filled: dict[str, list[bool]] = {}
    for cells, key in reader.named_keys():
        if key not in survey.used_keys:
            continue
        device = reader.keys[key].device
        if reader.tags:
            notes.append(reader.tags.take(reader.layout, reader.columns, cells, device))
        elif is_guessed and filled.setdefault(device, list(map(bool, cells))) != list(map(bool, cells)):
            raise ValueRefused(
                f"{reader.layout.file}: rows with names in different columns would share {path_text(device)}. To keep "
                f"them apart, fill the empty cells; to join them, pass {_options_for(reader.layout)}. "
                "Nothing was written"
            )
    return list(filter(None, notes))


def _check_ids(survey: ImportProfile, column: IdColumn, layout: Layout) -> None:
    if not column.repeats(survey.rows):
        return
    others = [each for each, found in survey.columns.items() if each.place != column.place and found.kinds.any()]
    come_back = column.changes >= len(column.ids)
    take_turns = come_back and ROWS_OF_TURN_MAX * column.changes >= survey.rows
    # In a file that is sorted by id, the time turns back where the next id begins.
    turns_back = int(column.steps[survey.steps.argmin()])
    begin_again = turns_back > 0 and 2 * turns_back >= max(column.changes, survey.turns)
    is_named = is_sensor_heading(layout.headings[column.place])
    is_regular = begin_again or column.rotates(survey.rows)
    if column.may_be_measured:
        is_possible = is_regular or (take_turns and len(column.ids) <= _NUMBERED_SENSORS_MAX)
        is_likely = is_regular and (is_named or len(others) == 1)
    else:
        has_ids = is_named or is_id_heading(layout.headings[column.place])
        alternate = take_turns or begin_again
        is_possible = alternate or (has_ids and come_back and len(others) <= NARROW_COLUMNS_MAX)
        # Beside several columns of values, an id is just as often that of a tool or a cycle.
        is_likely = is_named or (
            len(others) == 1 and alternate and (has_ids or is_regular or is_plain_value_heading(others[0].heading))
        )
    if not others or not is_possible:
        return
    name = layout.name_of(column.place)
    examples = listed(sorted(column.names())[:4])
    doubt = (
        f"the rows of {examples} in the column '{shown(name)}' take turns in time, and go "
        f"into the same series. If they are different sensors, pass {_options_for(layout, name)}"
    )
    if is_likely:
        raise ValueRefused(
            f"{layout.file}: {doubt}; to store the column as a series, pass {_options_for(layout)}. Nothing was written"
        )
    layout.notes.append(doubt)


def _options_for(layout: Layout, *more: str) -> str:
    options = [f"--device-column {quoted(name)}" for name in [*(layout.device_columns or ()), *more] or [""]]
    if layout.series_column:
        options.append(f"--series-column {quoted(layout.series_column)}")
    return " ".join(options)


def doubt_on_interleaved(surveys: Sequence[ImportProfile]) -> str:
    """Return a doubt if two files, or two sections of a concatenated file, write the same series in the same period.

    The exports of two sensors with equal headings do that. Files are compared only if --prefix is their
    device, and if they have exactly the same set of series. Returns "" if there are none.
    """
    by_series: dict[frozenset[str], list[ImportProfile]] = {}
    for survey in surveys:
        columns = survey.reader.columns
        if len(survey.used_keys) == 1 and columns.measured[0].device == columns.prefix != "":
            key = survey.reader.keys[min(survey.used_keys)]
            by_series.setdefault(frozenset(column.series_of(key) for column in survey.columns), []).append(survey)
    for series, files in by_series.items():
        ranges = sorted(
            (first, last, survey.reader.layout.file, line)
            for survey in files
            for line, (first, last) in (survey.part_ranges or {0: (survey.first, survey.last)}).items()
        )
        for (_, end, file, line), (start, _, other_file, other_line) in pairwise(ranges):
            if start >= end:
                continue
            doubt = f"both write {path_text(min(series))} in the same time range. If they are of different sensors"
            otherwise = "; if they are of one sensor, pass --device-column ''"
            if file != other_file or not line:
                return f"{file} and {other_file} {doubt}, import each with a --prefix of its own{otherwise}"
            return (
                f"the parts of {file} that begin in lines {min(line, other_line)} and {max(line, other_line)} {doubt}, "
                f"import each with --skip-lines and a --prefix of its own{otherwise}"
            )
    return ""
