"""Finds the unit that a file states for a column of numeric times, in its heading or in the row of units.

A stated unit is applied. One that cannot be converted is refused. A unit is never assumed.
"""

import re
from collections.abc import Sequence

from iotdb_cluster.apps.import_export.importer.cells.times import ELAPSED_UNITS_NS, UNITS
from iotdb_cluster.apps.import_export.importer.layout import Layout, shown
from iotdb_cluster.client.tables.time_units import unit_of
from iotdb_cluster.errors import ValueRefused

_SPELLINGS = {
    unit: re.compile(pattern, re.IGNORECASE)
    for unit, pattern in {
        "wk": "wks?|weeks?|wochen",
        "d": "d|days?|tage|jours|días|天",
        "h": "h|hrs?|hours?|std|stunden|heures|horas|小时",
        "min": r"mins?|minut\w*|分钟?",
        "s": r"s|se[ck]s?|se[ckg][ou]nd\w*|秒",
        "ms": r"ms|mse[ck]s?|millis\w*|millitm|毫秒",
        "us": r"[uµμ](?:s|se[ck]s?)|mi[ck]ros\w*",
        "ns": r"ns|nse[ck]s?|nanos\w*",
        # These have no fixed length, so they are not among `ELAPSED_UNITS_NS`.
        "months": "months|monate",
        "years": "years|yrs|jahre",
        "ticks": "ticks",
    }.items()
}
IN_BRACKETS = re.compile(r"[(\[（]([^()\[\]（）]*)[)\]）]")
_WORD = re.compile(r"[^\W\d_]+")
_CAMEL_CASE = re.compile(r"(?<=[a-z]{2})(?=[A-Z])")
_OTHER_UNIT = re.compile(r"(?!abs$)[a-z]+s|[mM]|mm|mo|y|yr|a|[mM]onth|[yY]ear")
"""Matches a word in brackets that is a unit, although none of `_SPELLINGS`: any plural, or a month or year."""
_SCALE = re.compile(r"(?<![\d./])(?!1 ?[^\W\d])[\d./^-]*\d ?(?P<after>[^\W\d_]+)|(?P<before>[^\W\d_]+) ?[x×*/] ?\d")
"""Matches a word with a factor, as in `10 ms` or `s/100`."""
_NO_UNIT = re.compile(
    r"(?<![a-z])(?:of[ _](?:the[ _])?(?:day|week)|std\.?(?= time)|(?:d|day|wk|week)(?![a-z]|\W*$|[ _]of))",
    re.IGNORECASE,
)
"""Matches the words of a heading that only look like units, as in `Time of day` or `Day 2 time`."""
_RECENT_S = range(946_684_800, 4_102_444_800)
"""The years 2000 to 2099."""


def unit_named(word: str) -> str:
    """Return the unit of time that a word such as `Minutes` names, or "" if it names none."""
    return next((unit for unit, spelling in _SPELLINGS.items() if spelling.fullmatch(word)), "")


def words_in(text: str) -> list[str]:
    """Split a text into its words. `elapsedMs` and `elapsed_ms` have two."""
    return [part for word in _WORD.findall(text) for part in ([word] if unit_named(word) else _CAMEL_CASE.split(word))]


def stated_unit(layout: Layout, place: int) -> str:
    """Return the unit of time that a file states for a column, or "" if it states none.

    The result is one of `ELAPSED_UNITS_NS`, or else the words of a unit that cannot be converted, such as `10 ms`.
    """
    heading, below = layout.headings[place], layout.unit_at(place)
    in_brackets = [_unit_in(text) or _other_unit(text.strip()) for text in IN_BRACKETS.findall(heading)]
    of_heading = next(filter(None, in_brackets), "") or _unit_in(_NO_UNIT.sub("", heading))
    of_row = _unit_in(below) or ("" if of_heading else below)
    return " and ".join(dict.fromkeys(filter(None, [of_heading, of_row])))


def find_elapsed_unit(layout: Layout, place: int) -> None:
    """Set the format of numbers that count from a start: the given unit, or else the stated one.

    It is a doubt if there is none. Raises `ValueRefused` if that unit cannot be converted.
    """
    stated, name = stated_unit(layout, place), shown(layout.name_of(place))
    options = f"--time-format with one of {', '.join(ELAPSED_UNITS_NS)}"
    if layout.time_format and layout.time_format not in ELAPSED_UNITS_NS:
        units = ", ".join(ELAPSED_UNITS_NS)
        raise ValueRefused(f"--time-format {shown(layout.time_format)}: with --start-time, pass one of {units}")
    if not layout.time_format and stated and stated not in ELAPSED_UNITS_NS:
        raise ValueRefused(
            f"{layout.file}, column '{name}': counts in '{shown(stated)}', which the import cannot convert. If the "
            f"numbers have a usual unit, pass {options}; otherwise convert them first. Nothing was written"
        )
    if not layout.time_format and not stated:
        layout.doubts.append(f"'{name}' states no known unit. Pass {options}")
    layout.time_format = layout.time_format or stated or "s"
    if stated not in ("", layout.time_format):
        layout.notes.append(f"'{name}' states the unit '{shown(stated)}', but --time-format says {layout.time_format}")


def find_epoch_unit(layout: Layout, place: int, numbers: Sequence[float]) -> None:
    """Set the format of numbers that count from 1970: the stated unit, or the one that their size suggests.

    Headings are often wrong about this unit. So it is a doubt if only the size gives a recent time.
    """
    stated, by_size = stated_unit(layout, place), unit_of(numbers[0])
    is_recent = int(numbers[0]) // UNITS[by_size] in _RECENT_S
    layout.time_format = stated if stated in UNITS and not is_recent else by_size
    if stated in ELAPSED_UNITS_NS and stated != layout.time_format and is_recent:
        layout.doubts.append(
            f"'{shown(layout.name_of(place))}' states the unit {stated}, but its numbers look like {by_size} since "
            f"1970. If they are, pass --time-format '{by_size}'; if they count {stated} from the start of a "
            "measurement, pass that time as --start-time"
        )


def _unit_in(text: str) -> str:
    """Return the unit of time that a text names, "" for none, or the text itself if it has a factor or two units."""
    units = {unit_named(word) for word in words_in(text)} - {""}
    has_factor = any(unit_named(found["after"] or found["before"]) for found in _SCALE.finditer(text))
    return text.strip() if has_factor or len(units) > 1 else next(iter(units), "")


def _other_unit(word: str) -> str:
    return word if _OTHER_UNIT.fullmatch(word) else ""
