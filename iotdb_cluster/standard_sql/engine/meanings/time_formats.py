"""Converts the patterns of `to_char`, `to_date` and `to_timestamp` to those of `strftime`."""

import re

from iotdb_cluster.standard_sql.errors import PgError, SqlState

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
_WORDS = {"FMMonth": "%B", "FMDay": "%A", "Mon": "%b", "Dy": "%a", "AM": "%p", "PM": "%p"}
"""The case of these patterns is that of the result."""

_CODES = _NUMBERS | {pattern.lower(): code for pattern, code in _NUMBERS.items()} | _WORDS | {"%": "%%"}

_PART = re.compile(
    r'"(?P<quoted>[^"\\]*)"|(?!SSSS|ssss|IDDD|iddd)(?P<pattern>{})|(?P<plain>[^A-Za-z"\\]|Z\Z)'.format(
        "|".join(sorted(_CODES, key=len, reverse=True))
    )
)


def strftime_format(text: str) -> str:
    """Raises `PgError` for a pattern that `strftime` lacks, because PostgreSQL would not copy its letters."""
    parts: list[str] = []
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
            parts.append(_CODES[found["pattern"]])
        else:
            parts.append((found["plain"] or found["quoted"]).replace("%", "%%"))
        at = found.end()
    return "".join(parts)
