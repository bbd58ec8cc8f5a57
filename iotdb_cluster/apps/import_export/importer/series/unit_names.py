"""Recognises the row of units of a file, and compares the spellings of units."""

import re
import unicodedata
from collections.abc import Sequence
from functools import lru_cache

from iotdb_cluster.apps.import_export.importer.times.stated_units import unit_named, words_in
from iotdb_cluster.apps.import_export.importer.times.time_columns import TIME_WORD
from iotdb_cluster.apps.import_export.importer.times.zone_doubts import mentions_in
from iotdb_cluster.types.write_limits import UNIT_MAX_CHARACTERS

_LABEL = re.compile(r"[#/ ]*(?:units?|einheit(?:en)?|unités?)\W*", re.IGNORECASE)
_NO_UNIT = re.compile(r"[-–_/. ]*|n/?a|none|unitless|TS|RN", re.IGNORECASE)
"""Matches the cells of a row of units that name no unit.

Campbell's loggers write TS and RN below the time and the row number.
"""
RDB_TYPE = re.compile(r"\d+[sdn]")
"""Matches the width and type that the RDB files of the USGS have below each heading."""

_SPELLINGS = (
    (r"(?i)^(?:deg(?:rees?)?[ ._]*|[o*]|° )(?=[CF]$)", "°"),
    (r"(?i)^(?:degrees? )?celsius$", "°C"),
    (r"(?i)^(?:degrees? )?fahrenheit$", "°F"),
    (r"(?i)^volts?$", "V"),
    (r"^mbar$", "hPa"),
    (r"^kph$", "km/h"),
    (r"[\^ ]", ""),
    (r"^u(?=[gmsSAV])", "μ"),
    (r"\bl\b", "L"),
)
_SIMPLE = r"(?:[μmcdhkMG]?(?:Wh|W|VA|V|A|Hz|Pa|bar|m[23]?|g|s|L|S|J|N)|min|h|ft|in)"
_KNOWN = re.compile(rf"°[CF]|K|%|pp[mb]|psi|inHg|mmHg|mph|rpm|lx|{_SIMPLE}(?:/{_SIMPLE})?")
_OF_TIME = re.compile(r"UTC|GMT|dd\W?mm|mm\W?dd", re.IGNORECASE)


def units_among(rows: Sequence[Sequence[str]], headings: Sequence[str]) -> list[str]:
    """Find the row of units among the `rows` between the headings and the data, and return its cell for each column.

    Other such rows have types, names or serial numbers. The row of units has a label, a well-known unit, or a
    description of the time, such as `UTC`, `dd.mm` or `days`.
    """
    time_places = [at for at, heading in enumerate(headings) if at == 0 or TIME_WORD.search(heading)]
    for row in (row for row in rows if not all(map(RDB_TYPE.fullmatch, row))):
        cells = [bare_unit(cell) for cell in row]
        # Below other headings, `Min` may be a statistic.
        has_time = any(_describes_time(cells[at]) for at in time_places if at < len(cells))
        if has_time or _LABEL.fullmatch(row[0]) or any(is_well_known(cell) or _OF_TIME.search(cell) for cell in cells):
            return ["" if _NO_UNIT.fullmatch(cell) or _LABEL.fullmatch(cell) else cell for cell in cells]
    return []


def _describes_time(cell: str) -> bool:
    return any(map(unit_named, words_in(cell)[-1:])) or bool(mentions_in([f"time {cell}"]))


def are_same(unit: str, other: str) -> bool:
    return _standard(unit) == _standard(other)


def are_different(unit: str, other: str) -> bool:
    """True if two well-known units differ. `rel. %` and `%RH` are known neither to be the same nor to be different."""
    return is_well_known(unit) and is_well_known(other) and not are_same(unit, other)


def bare_unit(cell: str) -> str:
    """Return the unit in a cell without its brackets, or "" for a string that cannot be a unit."""
    bare = re.sub(r"^\[(.*)\]$|^\(([^()]*)\)$", r"\1\2", cell.strip()).strip()
    return bare if len(bare) <= UNIT_MAX_CHARACTERS and bare.isprintable() else ""


def is_well_known(unit: str) -> bool:
    return _KNOWN.fullmatch(_standard(unit)) is not None


@lru_cache(maxsize=1024)
def _standard(unit: str) -> str:
    text = unicodedata.normalize("NFKC", bare_unit(unit).replace("º", "°"))
    for pattern, replacement in _SPELLINGS:
        text = re.sub(pattern, replacement, text)
    return text
