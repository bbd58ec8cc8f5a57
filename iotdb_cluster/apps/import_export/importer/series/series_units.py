"""Keeps the units that files state in the attribute `unit` of their series, so that no series mixes two of them."""

import json
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from iotdb_cluster.apps.import_export.importer.cells.values import NO_UNIT
from iotdb_cluster.apps.import_export.importer.devices.collector_paths import CollectorPaths
from iotdb_cluster.apps.import_export.importer.layout import Layout, shown
from iotdb_cluster.apps.import_export.importer.series.series_types import SeriesTypes, paths_to_list
from iotdb_cluster.apps.import_export.importer.series.unit_names import are_different, are_same, bare_unit
from iotdb_cluster.apps.import_export.importer.survey import ImportProfile
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError, RowsRefused, ValueRefused
from iotdb_cluster.sql.names import current_path_text, path_text, quoted
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import split_series, stored_path

_NUMBERS = ("INT32", "INT64", "FLOAT", "DOUBLE")
_STATEMENTS_OF_BATCH = 100


class _Statement(NamedTuple):
    """A unit, and the file that states it."""

    unit: str
    layout: Layout


class SeriesUnits:
    """Checks and stores the units of one import. A unit that a series already has is never replaced.

    Two well-known units that differ, such as °C and °F, always make the import fail. Other differences may be
    mere spellings, which `--same-units` confirms.
    """

    def __init__(self, session: InternalSession | None, paths: CollectorPaths) -> None:
        """Use `session` to look up and store units, but only if a file states one.

        It must be in the current dialect, because the 2020 dialect does not list attributes.
        """
        self._session = session
        self._paths = paths
        self._new: dict[str, str] = {}
        """The units to store, for the series that have none in the cluster yet."""

    def check(self, surveys: Sequence[ImportProfile], layouts: Sequence[Layout], types: SeriesTypes) -> None:
        """Compare the units of the files with each other, and with the stored ones. Raises `ValueRefused`."""
        stated = [
            (types.real_path(series), _Statement(unit, layout))
            for survey, layout in zip(surveys, layouts, strict=False)
            for series, unit in _units_of(survey)
        ]
        stored = self._stored_units({series for series, _ in stated})
        first: dict[str, _Statement] = {}
        noted: set[tuple[str, str]] = set()
        for series, statement in stated:
            earlier = first.setdefault(series, statement)
            known = stored.get(series, earlier.unit)
            if are_same(statement.unit, known):
                continue
            source = "the series has" if series in stored else f"{earlier.layout.file} has"
            conflict = f"{path_text(series)} is in '{shown(statement.unit)}' here, but {source} '{shown(known)}'"
            if are_different(statement.unit, known):
                raise ValueRefused(
                    f"{statement.layout.file}: {conflict}. {_remedy(series, is_stored=series in stored)}"
                )
            if (statement.unit, known) not in noted:
                noted.add((statement.unit, known))
                statement.layout.doubt(
                    f"{conflict}. Numbers are never converted. If both mean the same unit, pass --same-units",
                    settled_by="same_units",
                )
        self._new = {series: statement.unit for series, statement in first.items() if series not in stored}

    def store(self) -> str:
        """Store the units of the series that had none.

        Returns a note if the cluster refused, as it does for an account that may only write, and otherwise "".
        """
        statements = [
            f"ALTER TIMESERIES {current_path_text(series)} ADD ATTRIBUTES unit={quoted(unit)}"
            for series, unit in self._new.items()
        ]
        errors: list[RequestError] = []
        for start in range(0, len(statements), _STATEMENTS_OF_BATCH):
            try:
                if self._session is not None:
                    self._session.execute_batch(statements[start : start + _STATEMENTS_OF_BATCH])
            except RowsRefused as refused:
                errors += refused.errors.values()
        return f"{counted(len(errors), 'unit')} could not be stored: {errors[0].message}" if errors else ""

    def _stored_units(self, series: set[str]) -> dict[str, str]:
        found: dict[str, str] = {}
        if self._session is None:
            return found
        for above in paths_to_list(series):
            with self._session.query(f"SHOW TIMESERIES {current_path_text(above)}.**") as result:
                path_at, *labels = map(result.columns.index, ("Timeseries", "Attributes", "Tags"))
                for row in result:
                    attribute, tag = (json.loads(row[at] or "{}").get("unit") for at in labels)
                    path = stored_path(row[path_at])
                    # A tag that is a level of the path names the device, such as the unit A of a power station.
                    if attribute or (tag and "unit" not in self._paths.keys_of(split_series(path)[0])):
                        found[path] = attribute or tag
        return found


def _units_of(survey: ImportProfile) -> Iterator[tuple[str, str]]:
    """Yield each numeric series with the unit from its cells, as in `20.5 °C`, or from the row of units.

    The series of one column may have different units in their cells, such as °C for one device and °F for another.
    """
    reader = survey.reader
    for column, found in survey.columns.items():
        in_row = reader.layout.unit_at(column.place)
        if not in_row and not found.units:
            continue
        readings = reader.readings[column].by_key()
        for key, kinds in survey.kinds(column).items():
            reading = readings[key]
            if (
                reading
                and reading.type_name in _NUMBERS
                and (unit := _unit_in_cells(kinds, found.units) if reading.has_unit else in_row)
            ):
                yield column.series_of(reader.keys[key]), unit


def _unit_in_cells(kinds: int, units: Sequence[str]) -> str:
    """Return the unit of a series whose numbers all have the same one.

    `kinds` has the bit flags of its cells, in which each bit above `NO_UNIT` stands for one of the column's `units`.
    """
    return bare_unit(units[kinds.bit_length() - NO_UNIT.bit_length() - 1])


def _remedy(series: str, *, is_stored: bool) -> str:
    remedy = "Convert the numbers, or pass another --prefix, or --skip-column"
    if not is_stored:
        return remedy
    return f"{remedy}. If the stored unit is wrong, run ALTER TIMESERIES {current_path_text(series)} DROP unit"
