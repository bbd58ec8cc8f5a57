"""Finds the columns that name the device of each row, and those that are no data.

A column of names looks like any other column of strings. So the first rows only propose candidates, and the importer
tries them on the whole file.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.importer.cells.times import as_texts
from iotdb_cluster.apps.import_export.importer.cells.values import begins_with_readings
from iotdb_cluster.apps.import_export.importer.columns import WHOLE, is_series_heading
from iotdb_cluster.apps.import_export.importer.layout import Layout
from iotdb_cluster.apps.import_export.importer.sources.table import SAMPLE_ROWS

_NAME_WORD = re.compile(
    r"(?:tag|var|variable|entity|sensor|series|metric|signal|(?:data)?point|item|channel|topic|field|parameter|device"
    r"|measurement|messstelle)?[ _]?(?:name|id|path)?",
    re.IGNORECASE,
)
_VALUE_WORD = re.compile(r"(?:var|tag|mess|_)?(?:value|val|wert|valeur|valor|state|reading|payload)", re.IGNORECASE)
_ROW_NUMBERS = re.compile(r"#?|Unnamed: 0|__index_level_\d+__")
_FLUX_EXTRAS = ("result", "table", "_start", "_stop")
_FLUX_HEADINGS = ({"_time", "_measurement"}, {"_time", "result", "table"})
_NUMBER = re.compile(r"[-+.,]?\d[\d.,]*(?:e[-+]?\d+)?(?P<unit> .*|\W*)", re.IGNORECASE)
_ADDRESS = re.compile(r"\d+(?:\.\d+){3}")
_TIME_OR_PRICE = re.compile(
    r"(?:.{6,20}[ T])?\d\d?:[0-5]\d(?::[0-5]\d(?:[.,]\d+)?)?(?: ?[A-Za-z.]{1,4})?(?:[-+]\d\d:?\d\d| ?[-–] ?\d\d?:\d\d)?"
    r"|\d\d? ?[AaPp][Mm]|\d{4}-\d\d-\d\d|\d\d?(?P<mark>[-./])\w{1,3}(?P=mark)\d{4}"
    r"|[-(]?(?:[A-Z]{0,2}[$€£¥₹] ?-?[\d.,]+|[\d.,]+ ?[$€£¥₹])\)?"
)
_CANDIDATES_MAX = 3


class Candidate(NamedTuple):
    """One or more columns that may name the device of each row."""

    names: tuple[str, ...]
    is_likely: bool = False
    """True if the headings suggest a table of tag, time and value, in which this column is the tag."""
    is_safe: bool = False
    """True if the columns have short names that repeat, so they may be taken as the device without asking the user."""


def find_devices(layout: Layout, sample: Sequence[pa.Array], has_choice: bool) -> list[Candidate]:
    """Set the certain device columns and skipped columns in `layout`, and return candidates for more device columns.

    Without `has_choice`, the options have named the devices, and only skipped columns are set.
    """
    given = [*layout.time_columns, *(layout.device_columns or ()), *layout.skip_columns, layout.series_column]
    taken = {
        layout.place_of(name, "--skip-column" if name in layout.skip_columns else "--device-column")
        for name in given
        if name
    }
    free = {name: place for place, name in enumerate(layout.column_names()) if place not in taken}
    extras = [
        name for name, place in free.items() if sample and _counts_rows(layout.headings[place], place, sample[place])
    ]
    is_flux = any(names <= set(layout.headings) for names in _FLUX_HEADINGS)
    extras += [name for name in _FLUX_EXTRAS if is_flux and name in free]
    layout.skip_columns = [*layout.skip_columns, *extras]
    free = {name: place for name, place in free.items() if name not in extras and layout.headings[place]}
    if not has_choice:
        return []
    layout.device_columns = []
    if is_flux and {"_measurement", "_field", "_value"} <= free.keys():
        tags = sorted(free.keys() - {"_measurement", "_field", "_value"})
        layout.device_columns, layout.series_column = ["_measurement", *tags], "_field"
        return []
    if is_flux:
        _find_flux_devices(layout, list(free))
        if layout.series_column:
            return []
    elif list(layout.headings[:3]) == ["name", "tags", "time"] and {"name", "tags"} <= free.keys():
        layout.device_columns = ["name", "tags"]
    elif layout.is_of_influxdb and layout.headings[0] == "name" and "name" in free:
        layout.device_columns = ["name"]
    elif not sample and list(layout.headings[:2]) == ["Time", "Device"] and "Device" in free:
        layout.device_columns = ["Device"]  # An export by device has no rows, so no paths can show that.
    free = {name: place for name, place in free.items() if name not in layout.device_columns}
    parts = layout.fraction_column, layout.half_column
    names = [name for name in free if sample and not is_series_heading(name) and name not in parts]
    return _candidates(layout, {name: sample[free[name]] for name in names}, len(free))


def _find_flux_devices(layout: Layout, free: Sequence[str]) -> None:
    """Set the device and series columns of a table that a Flux query has reshaped, for example with `pivot` or `keep`.

    The device columns are the measurement and the tags.
    """
    measurement = ["_measurement"] * ("_measurement" in free)
    others = set(free) - {"_measurement"}
    tags = others.intersection(layout.group_key) - {"_value"}
    if "_field" in tags and others - tags == {"_value"}:
        layout.series_column = "_field"
    # A table needs a column of values, even if the query has grouped by all of them.
    layout.device_columns = [*measurement, *sorted(tags - {layout.series_column} if tags != others else ())]


def names_repeat(names: int, rows: int) -> bool:
    """True if a column with this many different values in these rows can name devices, and does not number the rows."""
    return 3 * names <= 2 * rows


def is_value_heading(heading: str) -> bool:
    """True for a heading such as `value`, which suggests that another column says what was measured."""
    return _VALUE_WORD.fullmatch(heading) is not None


def are_quantities(texts: Sequence[str]) -> bool:
    """True if some cells are numbers, and all of those have the same unit. `1 North` and `2 South` are names."""
    numbers = [_NUMBER.fullmatch(text) for text in texts if not _ADDRESS.fullmatch(text)]
    return len({number["unit"] for number in numbers if number}) == 1


def are_times_or_prices(texts: Sequence[str]) -> bool:
    """True if most cells are times of day, dates or amounts of money, which never name devices."""
    return 2 * sum(_TIME_OR_PRICE.fullmatch(text.strip()) is not None for text in texts) > len(texts)


def _candidates(layout: Layout, columns: dict[str, pa.Array], free_count: int) -> list[Candidate]:
    has_value_word = any(map(_VALUE_WORD.fullmatch, columns))
    found = []
    for name, column in columns.items():
        is_plain = pa.types.is_string(column.type) or pa.types.is_integer(column.type)
        if free_count < 2 or not is_plain or _VALUE_WORD.fullmatch(name) or 2 * column.null_count >= len(column):
            continue
        if begins_with_readings(column, needs_fraction=True):
            continue
        distinct = pc.utf8_trim_whitespace(as_texts([column.drop_null().unique()])).unique()
        texts = distinct[:50].to_pylist()
        is_ids = all(map(str.isdecimal, texts))
        has_unit = len(texts) > 1 and all(re.match(r"\S*\d \D", text) for text in texts) and are_quantities(texts)
        if not is_ids and (has_unit or are_times_or_prices(texts)):
            continue
        is_paths = all(text.startswith(WHOLE) for text in texts)
        if is_paths and not layout.prefix:
            layout.device_columns = [name]
            return []
        is_names = not (is_paths or is_ids) and 2 * sum(
            bool(re.match(r"\s*(?:[-+.]? *\d[^a-zA-Z]*|true|false)$", text, re.IGNORECASE)) for text in texts
        ) < len(texts)
        is_likely = is_names and has_value_word and _NAME_WORD.fullmatch(name) is not None
        # A file that is sorted by name may show only one in its first rows.
        may_vary = len(distinct) > 1 or len(column) == SAMPLE_ROWS or is_likely
        if may_vary and (
            is_names or is_paths or (is_ids and (2 * len(distinct) <= len(column) or _NAME_WORD.fullmatch(name)))
        ):
            is_short = pc.max(pc.utf8_length(distinct)).as_py() <= 100
            is_repeated = 2 * len(distinct) <= len(column) or len(column) == SAMPLE_ROWS
            found.append(Candidate((name,), is_likely, is_names and is_short and is_repeated))
    found.sort(key=lambda each: (not each.is_likely, not each.is_safe, not _NAME_WORD.fullmatch(each.names[0])))
    safe = [each.names[0] for each in found if each.is_safe][:_CANDIDATES_MAX]
    joined = [
        tuple(name for name in columns if name in safe[:count])
        for count in range(2, min(len(safe), free_count - 1) + 1)
    ]
    return [*found[:_CANDIDATES_MAX], *(Candidate(names, is_safe=True) for names in joined)]


def _counts_rows(heading: str, place: int, column: pa.Array) -> bool:
    """Tell whether a column only numbers the rows, as the index of a DataFrame or the row number of a logger does.

    Only a few headings qualify: `Unnamed: 0`, those like `__index_level_0__`, and `#` or none in the first column.
    """
    is_index = _ROW_NUMBERS.fullmatch(heading) and (place == 0 or len(heading) > 1)
    if not is_index or not (pa.types.is_string(column.type) or pa.types.is_integer(column.type)):
        return False
    numbers = [int(text) for text in as_texts([column]).to_pylist() if re.fullmatch(r" *[0-9]{1,15}", text)]
    return 2 * len(numbers) > len(column) and (heading != "#" or len(numbers) < 2 or numbers[1] == numbers[0] + 1)
