"""Adapts dates, times and zones in strings, some forms of which DuckDB reads unlike PostgreSQL or not at all."""

import re

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.rules import string_in, unsupported
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import DATE, TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

ABBREVIATIONS = {
    **dict.fromkeys(("Z", "UTC", "GMT", "WET"), 0),
    "CET": 1,
    "CEST": 2,
    "EET": 2,
    "EEST": 3,
    "BST": 1,
    "JST": 9,
    "AST": -4,
    "EST": -5,
    "EDT": -4,
    "CST": -6,
    "CDT": -5,
    "MST": -7,
    "MDT": -6,
    "PST": -8,
    "PDT": -7,
}
"""The hours east of UTC for each zone abbreviation, as in PostgreSQL.

DuckDB would take BST for Bangladesh, and give CET a summer time.
"""

_TIMESTAMP = re.compile(
    r"""(?P<date>\d{4,}(?P<mark>[-/])\d\d?(?P=mark)\d\d?)
        (?:(?:T|\s+)(?P<clock>\d\d?:\d\d?(?::\d\d?(?:\.\d+)?)?))?
        \s*(?P<zone>[-+A-Z].*)?""",
    re.VERBOSE | re.IGNORECASE | re.ASCII,
)
_OFFSET = re.compile(r"([-+])(\d\d?)(?::?(\d\d))?(?::(\d\d))?", re.ASCII)
_SPECIAL_VALUES = ("infinity", "-infinity", "epoch")
_OFFSET_MAX_HOURS = 15

_ADVICE = "write a time such as '2024-03-05 08:00', with an offset such as +01 or a zone such as Europe/Berlin"
_ZONE_ADVICE = "use a name, such as 'Europe/Berlin' or 'UTC'"

_MISREAD = r"(?i)^\s*(\d{1,3}[-/ ].*|.*[\d ][a-z]{2,}[-+\d:]*)\s*$"
"""Matches the time strings that DuckDB would misread.

They have a year without its century, or a zone that is neither an offset nor a name with a slash.
"""


def duckdb_time_string(text: str, type_name: str) -> str:
    """Return the string from which DuckDB reads the same value as PostgreSQL reads from `text`. Raises `PgError`."""
    if text.strip().lower() in _SPECIAL_VALUES:
        return text
    found = _TIMESTAMP.fullmatch(text.strip())
    zone = _zone_suffix(found["zone"]) if found else None
    if found is None or zone is None:
        raise PgError(SqlState.INVALID_TEXT_REPRESENTATION, f'the time "{text[:100]}" is not supported: {_ADVICE}')
    if type_name == DATE:
        return found["date"]
    clock = found["clock"] or "00:00"
    seconds = ":00" if clock.count(":") == 1 else ""
    # A type without a zone ignores the zone of its string.
    return f"{found['date']} {clock}{seconds}{zone if type_name == TIMESTAMPTZ else ''}"


def duckdb_interval_string(text: str) -> str:
    """Adapt an interval string for DuckDB, which accepts no plus sign, and no space after a minus sign."""
    return re.sub(r"(?<![\d:.])([-+]) *(?=[\d.])", lambda sign: " -" if sign[1] == "-" else " ", text).strip()


def _zone_suffix(zone: str | None) -> str | None:
    if zone is None:
        return ""
    if zone.upper() in ABBREVIATIONS:
        return f"{ABBREVIATIONS[zone.upper()]:+03}"
    if (offset := _OFFSET.fullmatch(zone)) is not None and int(offset[2]) <= _OFFSET_MAX_HOURS:
        sign, hours, minutes, seconds = offset.groups("00")
        return f"{sign}{hours:0>2}:{minutes}:{seconds}"
    return f" {zone}" if "/" in zone else None


def checked_time_texts(strings: exp.Expr) -> exp.Expr:
    """Wrap an expression of strings so that casting them to a timestamp fails where DuckDB would misread them.

    This is for strings that are known only while the query runs.
    """
    with_offset = _replaced(strings, r"(?i)\s*(UTC|GMT)\s*$", "+00")
    return _replaced(with_offset, _MISREAD, rf"unsupported: \1 ({_ADVICE})")


def checked_zone(node: exp.Expr) -> exp.Expr:
    """Return a time zone argument that fails unless it is UTC, GMT or a name with a slash.

    The two systems disagree on other forms: unlike DuckDB, PostgreSQL counts an offset westward, and gives
    abbreviations such as CET no summer time.
    """
    zone = string_in(node)
    if zone is None:
        named = _replaced(cast(node, "TEXT"), r"(?i)^(UTC|GMT)$", "Etc/UTC")
        return _replaced(named, r"^([^/]*)$", rf"unsupported: \1 ({_ZONE_ADVICE})")
    if "/" not in zone and zone.upper() not in ("UTC", "GMT"):
        raise unsupported(f'the time zone "{zone}" is not supported: {_ZONE_ADVICE}')
    return node


def _replaced(strings: exp.Expr, pattern: str, replacement: str) -> exp.Expr:
    return call("regexp_replace", strings, exp.Literal.string(pattern), exp.Literal.string(replacement))
