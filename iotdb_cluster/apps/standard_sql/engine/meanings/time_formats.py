"""Converts the patterns of `to_char`, `to_date` and `to_timestamp` to those of `strftime`."""

import re
from collections.abc import Iterator
from functools import reduce
from typing import NamedTuple

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, evaluated_once
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_NUMBERS = {
    "YYYY": "%Y",
    "IYYY": "%G",
    "YY": "%y",
    "MM": "%m",
    "DDD": "%j",
    "DD": "%d",
    "IW": "%V",
    "ID": "%u",
    "HH24": "%H",
    "HH12": "%I",
    "HH": "%I",
    "MI": "%M",
    "SS": "%S",
    "MS": "%g",
    "US": "%f",
    "FMMM": "%-m",
    "FMDD": "%-d",
    "FMHH24": "%-H",
    "FMHH12": "%-I",
}
_WORDS = {"FMMonth": "%B", "FMDay": "%A", "Month": "%B", "Day": "%A", "Mon": "%b", "Dy": "%a", "AM": "%p", "PM": "%p"}
"""The `strftime` codes for the patterns that give words. In PostgreSQL, a pattern's capitalization decides that of its
result."""

_INTERVAL_FIELDS = {
    "%Y": ("year", 4),
    "%m": ("month", 2),
    "%d": ("day", 2),
    "%H": ("hour", 2),
    "%M": ("minute", 2),
    "%S": ("second", 2),
    "%g": ("millisecond", 3),
    "%f": ("microsecond", 6),
}
"""The codes that apply to an interval, each with its field and its minimum number of digits."""

_PADDED = ("Month", "Day")
_PADDED_LENGTH = 9
"""The length to which PostgreSQL pads month and day names with spaces: that of September and Wednesday."""

_CODES = _NUMBERS | {pattern.lower(): code for pattern, code in _NUMBERS.items()} | _WORDS | {"%": "%%"}

_PART = re.compile(
    r'"(?P<quoted>[^"\\]*)"|(?!SSSS|ssss|IDDD|iddd)(?P<pattern>{})|(?P<plain>[^A-Za-z"\\]|Z\Z)'.format(
        "|".join(sorted(_CODES, key=len, reverse=True))
    )
)


class _FormatPart(NamedTuple):
    code: str
    is_padded: bool = False


def parsed_time(value: exp.Expr, text: str) -> exp.Expr:
    """Return an expression that parses the string `value` as a timestamp in the format `text`."""
    codes = [part.code for part in _parts_of(text)]
    time = call("strptime", value, exp.Literal.string("".join(codes)))
    if "%y" not in codes:
        return time
    # Years of two digits run from 1970 to 2069 in PostgreSQL, and from 1969 to 2068 in DuckDB.
    return evaluated_once("CASE WHEN \"date_part\"('year', t) = 1969 THEN t + INTERVAL '100 years' ELSE t END", t=time)


def formatted_time(time: exp.Expr, text: str) -> exp.Expr:
    """Translate `to_char` of a timestamp. `strftime` cannot pad a name, so each padded name needs a separate call."""
    runs: list[_FormatPart] = []
    for part in _parts_of(text):
        if not runs or part.is_padded or runs[-1].is_padded:
            runs.append(part)
        else:
            runs[-1] = _FormatPart(runs[-1].code + part.code)
    if not runs:
        return cast(exp.Null(), "TEXT")
    strings = [_formatted_run(time.copy(), run) for run in runs]
    return exp.paren(reduce(lambda left, right: exp.DPipe(this=left, expression=right), strings), copy=False)


def formatted_interval(interval: exp.Expr, text: str) -> exp.Expr:
    """Translate `to_char` of an interval or a time of day. Hours may exceed 24, and each negative field has a sign."""
    strings = []
    for code, _ in _parts_of(text):
        field, digits = _INTERVAL_FIELDS.get(code.replace("%-", "%"), (None, 0))
        if field is not None:
            number = f"\"date_part\"('{field}', i)" + (f" % {10**digits}" if code in ("%g", "%f") else "")
            padding = "" if "-" in code else f"0{digits}"
            padded = f"CASE WHEN {number} < 0 THEN '-' ELSE '' END || printf('%{padding}d', abs({number}))"
            # In these fields, a sign counts as one of the digits.
            strings.append(f"printf('%{padding}d', {number})" if code in ("%d", "%g", "%f") else padded)
        elif code.replace("%%", "").startswith("%"):
            message = f'the format "{text}" is not supported for an interval: use YYYY, MM, DD, HH24, MI, SS, MS and US'
            raise PgError(SqlState.FEATURE_NOT_SUPPORTED, message)
        else:
            strings.append(exp.Literal.string(code.replace("%%", "%")).sql("duckdb"))
    if not strings:
        return cast(exp.Null(), "TEXT")
    return evaluated_once(f"CASE WHEN i IS NOT NULL THEN {' || '.join(strings)} END", i=interval)


def _formatted_run(time: exp.Expr, run: _FormatPart) -> exp.Expr:
    string = call("strftime", time, exp.Literal.string(run.code))
    if not run.is_padded:
        return string
    return call("rpad", string, exp.Literal.number(_PADDED_LENGTH), exp.Literal.string(" "))


def _parts_of(text: str) -> Iterator[_FormatPart]:
    """Split a PostgreSQL format into `strftime` codes and literal text.

    Raises `PgError` for unquoted letters that are not a supported pattern, because PostgreSQL might not copy them.
    """
    at = 0
    while at < len(text):
        found = _PART.match(text, at)
        if found is None:
            raise PgError(
                SqlState.FEATURE_NOT_SUPPORTED,
                f'the format "{text}" is not supported at "{text[at:]}": put other letters in double quotes, '
                f"and use only {', '.join([*_NUMBERS, *_WORDS])}",
            )
        if found["pattern"]:
            yield _FormatPart(_CODES[found["pattern"]], is_padded=found["pattern"] in _PADDED)
        else:
            yield _FormatPart((found["plain"] or found["quoted"]).replace("%", "%%"))
        at = found.end()
