"""Refuses a guess that would put several sensors into one series. No later statement could take them apart."""

from collections.abc import Sequence
from itertools import pairwise

from iotdb_cluster.apps.import_export.importer.id_columns import IdColumn, is_sensor_heading
from iotdb_cluster.apps.import_export.importer.layout import Layout, listed, quoted, shown
from iotdb_cluster.apps.import_export.importer.survey import ImportProfile
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.sql.names import path_text

NARROW_COLUMNS_MAX = 3
"""A narrow file has one column of values, and perhaps a quality and a unit."""
_ROWS_OF_TURN_MAX = 4
"""Sensors that report side by side change after a few rows. A shift or a state lasts longer."""


def check_tags(surveys: Sequence[ImportProfile], *, is_guessed: bool) -> None:
    """Raise `ValueRefused` if rows with different tags would share a device, unless options have asked for that."""
    for survey in surveys:
        _check_tags(survey, is_guessed=is_guessed)


def check_ids(surveys: Sequence[ImportProfile], layouts: Sequence[Layout]) -> None:
    """Raise `ValueRefused` if a column is likely to name sensors, and add a note if that is only possible."""
    for survey, layout in zip(surveys, layouts, strict=False):
        for column in survey.id_columns:
            _check_ids(survey, column, layout)


def _check_tags(survey: ImportProfile, *, is_guessed: bool) -> None:
    """A path leaves out the empty cells, so the same name in two different columns gives the same device."""
    reader = survey.reader
    filled: dict[str, list[bool]] = {}
    for cells, key in reader.named_keys():
        if key not in survey.used_keys:
            continue
        device = reader.keys[key].device
        if reader.tags:
            reader.tags.take(reader.layout, reader.columns, cells, device)
        elif is_guessed and filled.setdefault(device, list(map(bool, cells))) != list(map(bool, cells)):
            raise ValueRefused(
                f"{reader.layout.file}: rows with names in different columns would share {path_text(device)}. To keep "
                f"them apart, fill the empty cells; to join them, pass {_options_for(reader.layout)}. "
                "Nothing was written"
            )


def _check_ids(survey: ImportProfile, column: IdColumn, layout: Layout) -> None:
    if not column.repeats(survey.rows):
        return
    others = [each for each, found in survey.columns.items() if each.place != column.place and found.kinds.any()]
    come_back = column.changes >= len(column.ids)
    take_turns = come_back and _ROWS_OF_TURN_MAX * column.changes >= survey.rows
    # In a file that is sorted by id, the time turns back where the next id begins.
    turns_back = int(column.steps[survey.steps.argmin()])
    begin_again = turns_back > 0 and 2 * turns_back >= max(column.changes, survey.turns)
    is_named = is_sensor_heading(layout.headings[column.place])
    if not others or not (take_turns or begin_again or (is_named and come_back and len(others) <= NARROW_COLUMNS_MAX)):
        return
    name = layout.name_of(column.place)
    doubt = (
        f"the rows of {listed(sorted(column.ids - {''})[:4])} in the column '{shown(name)}' take turns in time, and go "
        f"into the same series. If they are different sensors, pass {_options_for(layout, name)}"
    )
    if is_named or len(others) == 1:
        raise ValueRefused(
            f"{layout.file}: {doubt}; to store the column as a series, pass {_options_for(layout)}. Nothing was written"
        )
    layout.notes.append(doubt)


def _options_for(layout: Layout, *more: str) -> str:
    options = [f"--device-column {quoted(name)}" for name in [*(layout.device_columns or ()), *more] or [""]]
    if layout.series_column:
        options.append(f"--series-column {quoted(layout.series_column)}")
    return " ".join(options)


def note_on_interleaved(surveys: Sequence[ImportProfile]) -> str:
    """Warn of two files that have the same series at the same period, as the exports of two tags do. Empty for none."""
    by_series: dict[frozenset[str], list[ImportProfile]] = {}
    for survey in surveys:
        if len(survey.used_keys) == 1:
            key = survey.reader.keys[min(survey.used_keys)]
            by_series.setdefault(frozenset(column.series_of(key) for column in survey.columns), []).append(survey)
    for series, files in by_series.items():
        for earlier, later in pairwise(sorted(files, key=lambda survey: survey.first)):
            if later.first < earlier.last:
                return (
                    f"{earlier.reader.layout.file} and {later.reader.layout.file} both write {path_text(min(series))} "
                    "in the same time range. If they are of different sensors, import each with a --prefix of its own"
                )
    return ""
