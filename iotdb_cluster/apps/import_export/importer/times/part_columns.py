"""Finds the columns that have the zone of each time, or its AM or PM."""

import re
from collections.abc import Sequence
from datetime import timedelta

import pyarrow as pa

from iotdb_cluster.apps.import_export.csv_output import OFFSET_HEADING
from iotdb_cluster.apps.import_export.importer.cells.times import Parts, TimeReader, as_texts
from iotdb_cluster.apps.import_export.importer.cells.values import begins_with_readings
from iotdb_cluster.apps.import_export.importer.cells.zones import ABBREVIATION, is_zone_name, offset_in
from iotdb_cluster.apps.import_export.importer.columns import WHOLE, is_series_heading
from iotdb_cluster.apps.import_export.importer.layout import Layout, quoted, shown, time_options
from iotdb_cluster.apps.import_export.importer.times.stated_units import stated_unit
from iotdb_cluster.apps.import_export.importer.times.time_columns import first_texts

_ZONE_HEADING = re.compile(r"time[ _.-]?zone|zeitzone|fuseau|zona horaria|时区|(?<![a-z])tz|utc|gmt", re.IGNORECASE)
_OFFSET_HEADING = re.compile(r"(?:utc|gmt|tz|zone)[ _.-]?offset|offset\W?(?:from |to |_)?(?:utc|gmt)", re.IGNORECASE)
_POSSIBLE_ZONE_HEADING = re.compile(r"(?:time[ _]?)?(?:zone|offset)|", re.IGNORECASE)
_ALSO_WORDS = ("Z", "WEST", "WET")
"""Abbreviations of zones that may also name an axis or a part of a building."""
_HALF_HEADING = re.compile(r".*(?:a\.?m\W*_?(?:or )?p\.?m|meridi).*|", re.IGNORECASE)
_HALF = re.compile(r"[ap]\.?m\.?", re.IGNORECASE)


def find_zone_column(layout: Layout, places: Sequence[int], sample: Sequence[pa.Array]) -> None:
    """Set `zone_column` to the column among `places` that has zones.

    A column that the user skips still counts, unless --time-zone replaces it.
    """
    skipped = [layout.place_of(name, "--skip-column") for name in layout.skip_columns if "time_zone" in layout.given]
    place = next((at for at in places if at not in skipped and _has_zones(layout, at, sample[at])), None)
    if place is not None:
        is_of_download = layout.headings[place] == OFFSET_HEADING and first_texts(sample[place])[0].startswith("UTC")
        layout.zone_column = _taken(layout, place, is_only_time=is_of_download)


def find_half_column(layout: Layout, places: Sequence[int], sample: Sequence[pa.Array]) -> None:
    """Set `half_column` to the column among `places` that has AM and PM.

    Under a heading such as `shift`, it is only tried, and only if the user has not named the time columns.
    """
    for place in places:
        are_halves = list(map(_HALF.fullmatch, _names_in(layout, place, sample[place])))
        is_tried = _mostly(are_halves) and "time_columns" not in layout.given
        if is_tried or (any(are_halves) and _HALF_HEADING.fullmatch(layout.headings[place])):
            layout.half_column = _taken(layout, place)
            return


def is_half_certain(layout: Layout) -> bool:
    """True if the heading of the `half_column` says that it belongs to the time."""
    return bool(_HALF_HEADING.fullmatch(layout.headings[layout.place_of(layout.half_column, "--time-column")]))


def part_cells(layout: Layout, columns: Sequence[pa.Array]) -> Parts:
    """Pick the column of zones and that of halves from all columns."""
    names = layout.zone_column, layout.half_column
    return Parts(*(as_texts([columns[layout.place_of(name, "--time-column")]]) if name else None for name in names))


def add_doubts_on_parts(layout: Layout, times: TimeReader) -> None:
    """Record the doubts about zones and halves of the day in the rows, after `times` has read the whole file."""
    name, zone = layout.zone_column, layout.time_zone
    if times.other_zone and (times.is_local if layout.is_zone_assumed else name not in layout.time_columns):
        both = time_options(list(dict.fromkeys([*layout.time_columns, name])))
        layout.doubts.append(
            f"the column '{shown(name)}' says '{shown(times.other_zone)}', but the zone for local times is {zone}. To "
            f"use the column, and {zone} only where it is empty, pass {both} --time-zone={zone}; to ignore the "
            f"column, pass --skip-column {quoted(name)} and --time-zone"
        )
    if times.has_moved_half and not is_half_certain(layout):
        both = time_options([*layout.time_columns, layout.half_column])
        layout.doubts.append(
            f"the column '{shown(layout.half_column)}' has AM or PM. If that belongs to the time, pass {both}; if not, "
            f"pass {time_options(layout.time_columns)}"
        )
    if layout.is_zone_assumed and times.row_zones.local_name and times.row_zones.foreign_name:
        layout.doubts.append(
            f"'{times.row_zones.local_name}' would be read as the time of {zone}, but that zone has no "
            f"'{times.row_zones.foreign_name}'. Pass the zone of the logger as --time-zone"
        )


def _has_zones(layout: Layout, place: int, column: pa.Array) -> bool:
    """Tell whether a column has zones. The less its heading says so, the clearer its cells must be."""
    heading = layout.headings[place]
    if _OFFSET_HEADING.search(heading) and stated_unit(layout, place) in ("", "h"):
        texts = first_texts(column)
        return bool(texts) and all(_is_offset(text) or is_zone_name(text) for text in texts)
    texts = _names_in(layout, place, column)
    # A plain number may be that of a tariff zone, and the direction of minutes differs between programs.
    offsets = [text for text in texts if re.match(r"UTC|GMT|[-+−]\d\d?:?\d\d$", text) and _is_offset(text)]
    if _ZONE_HEADING.search(heading):
        return any(text in offsets or is_zone_name(text) or re.fullmatch(ABBREVIATION, text) for text in texts)
    if _POSSIBLE_ZONE_HEADING.fullmatch(heading):
        return _mostly([(text in offsets and not text[1:].isdecimal()) or _is_only_zone(text) for text in texts])
    return _mostly([text in ("UTC", "GMT") or (text in offsets and text[0] in "UG") for text in texts])


def _is_only_zone(text: str) -> bool:
    return is_zone_name(text) and text.upper() not in _ALSO_WORDS


def _is_offset(text: str) -> bool:
    offset = offset_in(text)
    return offset is not None and abs(offset) <= timedelta(hours=14) and not offset % timedelta(minutes=15)


def _names_in(layout: Layout, place: int, column: pa.Array) -> list[str]:
    """Return the first strings of a column, unless it plainly has none that could be a part of a time."""
    if column.type != pa.string() or is_series_heading(layout.headings[place]) or begins_with_readings(column):
        return []
    return first_texts(column)


def _mostly(verdicts: Sequence[object]) -> bool:
    return 2 * sum(map(bool, verdicts)) > len(verdicts)


def _taken(layout: Layout, place: int, *, is_only_time: bool = False) -> str:
    """Return the name of a column that is a part of the time.

    Unless it `is_only_time`, it is a series as well. That is impossible if it has no heading, or if the other series
    have whole paths and there is no prefix.
    """
    name = layout.name_of(place)
    has_no_path = not layout.prefix and any(heading.startswith(WHOLE) for heading in layout.headings)
    if (is_only_time or has_no_path or not layout.headings[place]) and name not in layout.time_columns:
        layout.skip_columns = [*layout.skip_columns, name]
    return name
