"""Chooses the type and the decimal mark of each series, from what a first pass over all files has found.

A *key* is the number of the device and measurement that a row names. *Kinds* are the bit flags of `cells.values` that
describe the strings of a series.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import lru_cache, partial

import numpy as np

from iotdb_cluster.apps.import_export.importer.cells import values as kind
from iotdb_cluster.apps.import_export.importer.cells.values import SHOWS_MARK, Reading
from iotdb_cluster.apps.import_export.importer.columns import ValueColumn
from iotdb_cluster.apps.import_export.importer.layout import (
    PLAIN,
    STORED_AS,
    TOOL,
    Layout,
    listed,
    quoted,
    shown,
    types_option,
)
from iotdb_cluster.apps.import_export.importer.lines.fields import LineField
from iotdb_cluster.apps.import_export.importer.reader import Readings
from iotdb_cluster.apps.import_export.importer.survey import ImportProfile
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.columns.values import DECIMALS
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.sql.names import current_path_text, path_text
from iotdb_cluster.types.mixed_numbers import common_type
from iotdb_cluster.types.paths import name_of, path_above, series_path, split_series, stored_node, stored_path
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.widening import can_widen

_WIDTH = ("BOOLEAN", "INT32", "DATE", "FLOAT", "DOUBLE", "INT64", "TIMESTAMP", "TEXT", "STRING", "BLOB")
"""The order of types for a new series whose files disagree, and have no common numeric type.

The type that comes later here is tried, and the values that do not fit are refused.
"""
_USUAL_DECIMAL = {",": ".", ";": ","}
"""The usual decimal mark for each separator of cells."""
_OTHER = {".": ",", ",": "."}
_MAYBE = {".": kind.MAYBE_POINT, ",": kind.MAYBE_COMMA}
_DEVICES_ASKED_MAX = 20


class SeriesTypes:
    """Chooses the type of each series, and tells the readers how to convert their cells.

    A type that the user gives comes first, then that of the existing series, and then the detected one.
    """

    def __init__(
        self,
        surveys: Sequence[ImportProfile],
        fields: Sequence[LineField],
        layout: Layout,
        session: InternalSession | None,
        alias_session: InternalSession | None,
    ) -> None:
        """Choose all types. `fields` are those of line protocol, and `layout` is that of the first file.

        `alias_session` must be in the current dialect, because the 2020 dialect does not list aliases.
        """
        self.of_fields: dict[str, str] = {}
        """The type of each series that line protocol writes."""
        self.given_to_fields: set[str] = set()
        """The series of line protocol whose type an option names."""
        self.problems: list[str] = []
        """Reasons to refuse the import."""
        self.needs_check = False
        """True if another pass must convert the values to find out whether all of them fit their types."""
        self._detected: dict[str, str] = {}
        self._given: dict[str, str] = {}
        for survey in surveys:
            for column in survey.columns:
                for key, name in _detected_types(survey, column).items():
                    if name:
                        series = column.series_of(survey.reader.keys[key])
                        self._detected[series] = _type_for_both(name, self._detected.get(series, name))
                        if given := given_type(survey, column, key):
                            self._given[series] = _type_for_both(given, self._given.get(series, given))
        all_series = {
            column.series_of(survey.reader.keys[key])
            for survey in surveys
            for column in survey.columns
            for key in _keys_with_cells(survey, column)
        }
        all_series |= {field.series for field in fields}
        self.series = self._detected.keys() | {field.series for field in fields}
        """The paths of all series for which the files have a value."""
        self.existing = _existing_types(session, all_series) if session else {}
        # A series hides an alias with the same name.
        aliased = _series_by_alias(alias_session, all_series - self.existing.keys()) if alias_session else {}
        self.existing |= {series: data_type for series, (_, data_type) in aliased.items()}
        self.real_names = {series: measurement for series, (measurement, _) in aliased.items()}
        """The real measurement of each series that the files name by its alias."""
        unknown = set(layout.types) - {name_of(field.name) for field in fields}
        for survey in surveys:
            self._choose(survey)
            unknown -= {alias for column in survey.columns for alias in column.aliases}
            unknown -= {name_of(key.measurement) for key in survey.reader.keys}
            unknown = {name for name in unknown - all_series if not _could_have_series(survey, name)}
        by_series: dict[str, list[LineField]] = {}
        for field in fields:
            by_series.setdefault(field.series, []).append(field)
        for series, own in by_series.items():
            self.of_fields[series] = self._type_of_field(series, own, layout.types)
        if unknown := unknown - all_series:
            names = [column.heading for survey in surveys[:1] for column in survey.columns]
            headings = listed(names or sorted({name_of(field.name) for field in fields}))
            self.problems.insert(0, f"--types: {layout.file} has no column '{shown(min(unknown))}'; it has {headings}")

    def real_path(self, series: str) -> str:
        """Return the path of a series with its real measurement, even if the files name it by its alias."""
        name = self.real_names.get(series)
        return series if name is None else series_path(split_series(series)[0], name)

    def _type_of_field(self, series: str, fields: Sequence[LineField], types: Mapping[str, str]) -> str:
        """Choose the type of a series that line protocol writes.

        An option comes first, then the existing series, then the tables of the import. Otherwise the first value
        decides, but a mixture of integers and decimals gives DOUBLE.
        """
        name = name_of(fields[0].name)
        there = self.existing.get(series)
        if given := types.get(series) or types.get(name):
            self.given_to_fields.add(series)
            if there is not None and STORED_AS[given] is not there and not _is_narrower(given, there.name):
                problem = f"field '{shown(name)}': {path_text(series)} is {there.name} in the cluster, not {given}"
                self.problems.append(f"{problem}. {type_change(series, there, given)}")
            return given
        first = fields[0].type_name
        if there is not None:
            return first if STORED_AS[first] is there else there.name
        # Tables are written first, so they create the series.
        if of_table := self._given.get(series) or self._detected.get(series):
            return of_table
        numbers = {"INT64", "DOUBLE"}
        if first not in numbers or not numbers <= {field.type_name for field in fields}:
            return first
        if any(field.is_beyond_double for field in fields):
            self.problems.append(
                f"field '{shown(name)}': {path_text(series)} has decimals, and DOUBLE would round its integers beyond "
                f"2^53; {types_option(name, 'DOUBLE')} accepts that, and {types_option(name, 'INT64')} refuses the "
                "decimals"
            )
        return "DOUBLE"

    def _choose(self, survey: ImportProfile) -> None:
        reader, layout = survey.reader, survey.reader.layout
        # The numbers of workbooks, JSON and Parquet always have a point.
        shown_marks = _marks_in(survey) if layout.form else {"."}
        for column, found in survey.columns.items():
            distinct: dict[Reading | None, int] = {}
            choices, remedies, unasked_floats = [], {}, []
            keys = _keys_with_cells(survey, column)
            of_key, detected = survey.kinds(column), _detected_types(survey, column)
            for key in keys:
                kinds, own = of_key.get(key, 0), detected.get(key, "")
                name, remedy = self._type_of(survey, column, key, kinds, own)
                reading = Reading(name) if name else None
                if name and STORED_AS[name] not in (DataType.TEXT, DataType.BOOLEAN):
                    has_unit = unit_count(kinds) == 1 and not kinds & kind.NO_UNIT
                    mark, problem = decimal_mark(layout, column.heading, found.unclear, kinds, shown_marks)
                    self.problems += filter(None, [problem])
                    reading = Reading(name, mark, has_unit)
                # An annotation of InfluxDB only claims the type of its cells.
                is_claimed = layout.is_of_influxdb and column.declared not in ("", "TEXT")
                if name == "FLOAT" and not given_type(survey, column, key):
                    unasked_floats.append(key)
                is_certain = _holds(name, own, is_declared=bool(column.declared))
                if kinds and name and (is_claimed or not is_certain):
                    self.needs_check = True
                    remedies[key] = remedy
                choices.append(distinct.setdefault(reading, len(distinct)))
            reader.readings[column] = Readings(
                list(distinct) or [None], np.array(keys, np.intp), np.array(choices, np.intp), remedies, unasked_floats
            )

    def _type_of(self, survey: ImportProfile, column: ValueColumn, key: int, kinds: int, own: str) -> tuple[str, str]:
        """Return the type of a series, or "" if nothing shows it, and the advice for a value that does not fit."""
        series = column.series_of(survey.reader.keys[key])
        given = given_type(survey, column, key)
        there = self.existing.get(series)
        if there is None:
            name = given or (self._detected.get(series, "") if kinds else "")
            if _is_narrower(given, common := self._given.get(series, given)):
                name = common
            if name == "DOUBLE" and (given or own) == "INT64" and kinds & kind.BEYOND_DOUBLE:
                self.problems.append(
                    f"column '{shown(column.heading)}': {path_text(series)} has decimals in another file, and DOUBLE "
                    f"would round its integers beyond 2^53; {types_option(column.heading, 'DOUBLE')} accepts that"
                )
            option = partial(types_option, name_of(survey.reader.keys[key].measurement) or column.heading)
            if name == own == "INT64":
                return (
                    name,
                    f"; {option('TEXT')} stores all digits as a string, and {option('DOUBLE')} rounds the number",
                )
            return name, f"; {option(own)} would hold all values" if own not in ("", "TEXT", name) else ""
        advice = type_change(series, there, given or own)
        if kinds and given and STORED_AS[given] is not there and not _is_narrower(given, there.name):
            problem = (
                f"column '{shown(column.heading)}': {path_text(series)} is {there.name} in the cluster, not {given}"
            )
            self.problems.append(f"{problem}. {advice}")
        if own == "INT64" and kinds & kind.BEYOND_DOUBLE and there in DECIMALS and given in ("", "INT64"):
            self.problems.append(
                f"column '{shown(column.heading)}': {path_text(series)} is {there.name} and would round its integers "
                f"beyond 2^53; {types_option(column.heading, there.name)} accepts that. {advice}"
            )
        has_gaps_in_numbers = own in ("DOUBLE", "INT64") and kinds & kind.MARK
        if there is DataType.TEXT and has_gaps_in_numbers and survey.reader.layout.no_value and not given:
            self.problems.append(
                f"column '{shown(column.heading)}': {path_text(series)} is TEXT in the cluster, where --null has no "
                f"effect; {types_option(column.heading, 'TEXT')} accepts that. {advice}"
            )
        is_same = column.declared and STORED_AS[column.declared] is there
        name = given or (column.declared if is_same else there.name)
        return name, f", the type of {path_text(series)} in the cluster. {advice}"


def _keys_with_cells(survey: ImportProfile, column: ValueColumn) -> list[int]:
    """List the keys whose rows fill a column, in ascending order.

    A pass that converts the values does not see the cells that do not fit their type, so the keys of the pass before it
    stay.
    """
    earlier = survey.reader.readings.get(column)
    return sorted({*survey.kinds(column), *(earlier.keys.tolist() if earlier else ())})


def _could_have_series(survey: ImportProfile, series: str) -> bool:
    """Tell whether a row and a column of a file name this series, even if their cell is empty."""
    device, measurement = split_series(series)
    keys = [key for key in survey.reader.keys if key.device in ("", device) and key.measurement in ("", measurement)]
    return any(column.series_of(key) == series for key in keys for column in survey.columns)


def given_type(survey: ImportProfile, column: ValueColumn, key: int) -> str:
    """Return the type that an option or the heading gives to a series, or "" if there is none."""
    types, row = survey.reader.layout.types, survey.reader.keys[key]
    return types.get(column.series_of(row)) or types.get(name_of(row.measurement)) or column.given


def _common_name(*names: str) -> str:
    """Return the name of the type that holds numbers of all these types, or "" if they have no common numeric type."""
    are_plain = all(name in DataType.__members__ for name in names)
    common = common_type([DataType[name] for name in names]) if are_plain else None
    return "" if common is None else common.name


def _type_for_both(one: str, other: str) -> str:
    """Choose the type of a new series that has different types in two files."""
    return _common_name(one, other) or max(one, other, key=_WIDTH.index)


def _is_narrower(name: str, other: str) -> bool:
    """Tell whether `name` is a narrower numeric type than `other`, whose series then accept its values."""
    return name != other and bool(other) and _common_name(name, other) == other


def _detected_types(survey: ImportProfile, column: ValueColumn) -> dict[int, str]:
    """Find a type that holds the values of each series of a column, by the keys that have cells in it.

    A type that the file declares is taken as it is. A series without values gets "". Small whole numbers may get
    DOUBLE, because the next file may have decimals.
    """
    layout, of_key = survey.reader.layout, survey.kinds(column)
    if column.declared:
        return dict.fromkeys(of_key, column.declared)
    # The next file may have 70.5 where this one has 70, unless the file shows its types.
    whole = "INT64" if layout.form == TOOL or not layout.separator else "DOUBLE"
    names = {key: type_for(kinds, layout.separator, layout.decimal, whole) for key, kinds in of_key.items()}
    if _has_only_t_and_f(survey, column):
        return {key: "BOOLEAN" if name else "" for key, name in names.items()}
    if layout.is_own_export and not layout.no_value:
        # All of its cells are values, even if a series has only strings such as "none", or only NaN.
        return {key: name or ("TEXT" if of_key[key] & kind.MARK else "DOUBLE") for key, name in names.items()}
    if set(names.values()) == {"", "TEXT"}:
        # Among strings, "none" is a string like others.
        return dict.fromkeys(of_key, "TEXT")
    return names


def _has_only_t_and_f(survey: ImportProfile, column: ValueColumn) -> bool:
    """True for the booleans of PostgreSQL's CSV. Both letters must occur, because `t` alone may stand for tonnes."""
    layout = survey.reader.layout
    cells = survey.columns[column]
    if layout.form != PLAIN or layout.is_of_influxdb or cells.has_prose.any() or cells.counts[:, 0].any():
        return False
    return {word for words in cells.words.values() for word in words} == {"t", "f"}


@lru_cache(maxsize=1024)
def type_for(kinds: int, separator: str, decimal: str, whole: str = "DOUBLE") -> str:
    """Find the narrowest type for strings with the bit flags `kinds` of `cells.values`, or "" if none is a value.

    `whole` is the type of small integers.
    """
    if kinds & kind.TEXT or unit_count(kinds) > 1:
        return "TEXT"
    if kinds & kind.BOOLEAN:
        return "TEXT" if kinds & kind.NUMBERS & ~kind.BIT else "BOOLEAN"
    if not kinds & kind.NUMBERS:
        return ""
    marks = {mark for mark, shows in SHOWS_MARK.items() if kinds & shows} | set(decimal)
    has_both_marks = len(marks or [bit for bit in _MAYBE.values() if kinds & bit]) > 1
    is_version = kinds & kind.BY_POINTS and not kinds & kind.COMMA and separator == "," and not decimal
    # Padded numbers such as 020.5 are numbers. Between commas, "+0041,1" is a value and a flag.
    is_code = kinds & kind.ZEROS and not kinds & (
        kind.POINT | kind.MAYBE_POINT | (0 if separator == "," else kind.COMMA)
    )
    if has_both_marks or is_version or is_code:
        return "TEXT"
    if kinds & kind.FRACTIONS:
        return "DOUBLE"
    return "TEXT" if kinds & kind.BEYOND_INT64 else "INT64" if kinds & kind.BEYOND_DOUBLE else whole


def unit_count(kinds: int) -> int:
    """Count the distinct units in the bit flags of some numeric strings. Having no unit counts as one unit."""
    return (kinds // kind.NO_UNIT).bit_count()


def settle_thousands(survey: ImportProfile) -> bool:
    """Decide after the first pass whether an elapsed time such as 1,020 has a thousands separator, as for values.

    Returns True if it has, so that the file must be read again. Raises `ValueRefused` if the file does not show it.
    """
    layout, times, kinds = survey.reader.layout, survey.reader.times, survey.elapsed_kinds
    if times.thousands is not None or not survey.unclear_elapsed:
        return False
    if not layout.form:
        kinds &= ~kind.MAYBE_POINT  # The point in a number of a workbook, JSON or Parquet is a decimal point.
    if any(kinds & shows for shows in SHOWS_MARK.values()):
        layout = replace(layout, decimal="")  # The option is then meant for the values.
    mark, problem = decimal_mark(layout, layout.time_columns[0], survey.unclear_elapsed, kinds, _marks_in(survey))
    if problem:
        raise ValueRefused(problem)
    times.thousands = _OTHER[mark] if mark and kinds & _MAYBE[_OTHER[mark]] else ""
    return bool(times.thousands)


def decimal_mark(layout: Layout, heading: str, unclear: str, kinds: int, in_file: set[str]) -> tuple[str, str]:
    """Choose the decimal mark of numbers with the bit flags `kinds`. Also returns a reason to refuse them, or "".

    If all of them are ambiguous, like the example `unclear`, the marks of the other columns (`in_file`) or the
    separator must decide.
    """
    own = [mark for mark, shows in SHOWS_MARK.items() if kinds & shows]
    maybe = [mark for mark, bit in _MAYBE.items() if kinds & bit]
    if layout.decimal or own or len(maybe) != 1:
        return layout.decimal or ("" if len(own or maybe) > 1 else own[0] if own else "."), ""
    (mark,) = maybe
    usual = _USUAL_DECIMAL.get(layout.separator)
    if in_file == {_OTHER[mark]} and mark != usual:
        return _OTHER[mark], ""
    may_count = kinds & kind.HUNDREDS and layout.separator != ","
    if in_file != {mark} and (in_file == {_OTHER[mark]} or mark != (usual or ".") or (may_count and not in_file)):
        return mark, (
            f"{layout.file}, column '{shown(heading)}': the '{mark}' in '{unclear}' may be a decimal mark or separate "
            f"thousands: pass --decimal '{mark}' or --decimal '{_OTHER[mark]}'"
        )
    return mark, ""


def _marks_in(survey: ImportProfile) -> set[str]:
    """Find the decimal marks that the numbers of a file certainly have."""
    layout = survey.reader.layout
    all_kinds = {kinds for found in survey.columns.values() for kinds in found.kinds.tolist()}
    numbers = [kinds for kinds in all_kinds if type_for(kinds, layout.separator, layout.decimal) == "DOUBLE"]
    return {mark for mark, shows in SHOWS_MARK.items() if any(kinds & shows for kinds in numbers)}


def _holds(name: str, detected: str, *, is_declared: bool) -> bool:
    """Tell whether all values of the `detected` type certainly fit the type `name`, so that they need no check.

    Unless the file declares its type, any number counts as fitting DOUBLE, even if it would be rounded. For a FLOAT,
    only the values show whether it rounds any, or whether one is beyond its range.
    """
    if name in ("BLOB", "DATE", "TIMESTAMP") or is_declared:
        # A date of Parquet may lie beyond the year 9999, where a DATE ends.
        return is_declared and name == detected and name != "DATE"
    return detected in ("", name) or STORED_AS[name] is DataType.TEXT or (name == "DOUBLE" and detected == "INT64")


def paths_to_list(series: set[str]) -> list[str]:
    """Choose a few paths that all of these series are below, so that few queries list them all."""
    devices = sorted({split_series(each)[0] for each in series})
    return devices if len(devices) <= _DEVICES_ASKED_MAX else [path_above(devices)]


def _existing_types(session: InternalSession, series: set[str]) -> dict[str, DataType]:
    wanted = {path_text(each): each for each in series}
    found: dict[str, DataType] = {}
    for above in paths_to_list(series):
        with session.query(f"SHOW TIMESERIES {path_text(above)}") as result:
            path, name = result.columns.index("timeseries"), result.columns.index("dataType")
            found |= {wanted[row[path]]: STORED_AS[row[name]] for row in result if row[path] in wanted}
    return found


def _series_by_alias(session: InternalSession, paths: set[str]) -> dict[str, tuple[str, DataType]]:
    """Return the measurement and the type of the series for each of these paths that ends with an alias."""
    found: dict[str, tuple[str, DataType]] = {}
    for above in paths_to_list(paths):
        with session.query(f"SHOW TIMESERIES {current_path_text(above)}.**") as result:
            path, alias, name = map(result.columns.index, ("Timeseries", "Alias", "DataType"))
            for row in result:
                if row[alias]:
                    device, measurement = split_series(stored_path(row[path]))
                    found[series_path(device, stored_node(row[alias]))] = measurement, STORED_AS[row[name]]
    return {path: found[path] for path in paths & found.keys()}


def type_change(series: str, present: DataType, wanted: str) -> str:
    """Return the advice for a series that does not accept values of the wanted type."""
    if wanted in DataType.__members__ and can_widen(present, DataType[wanted]):
        statement = f"ALTER TIMESERIES {current_path_text(series)} SET DATA TYPE {wanted}"
        return f"{quoted(statement)} widens the series, and keeps its points"
    return 'For another type, see "Change a type" in docs/corrections.md'
