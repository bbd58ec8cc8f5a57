"""Parses a small body of line protocol in plain Python.

The parser for large bodies needs hundreds of array operations, each of which costs as much as several values do here.
A collector repeats its fields, so the text around the values of a line is only parsed once, and then looked up.

This module reports no errors. It leaves every unusual body to `parser`, which gives the same result for the others.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import repeat
from operator import call
from typing import Any, NamedTuple

from iotdb_cluster.apps.line_protocol.parser import times_in_ns, unescaped_string
from iotdb_cluster.client.tables.mixed_rows import Field
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.paths import node_of
from iotdb_cluster.types.schema import DataType

_MAX_BYTES, _MAX_LINES, _MAX_PAIRS = 16_384, 64, 600
"""The limits of a small body, beyond which arrays pay. A *pair* is a tag or a field."""

_STRING = re.compile(r'="((?:[^"\\\n]++|\\.)*+)"')
_LINE = re.compile(r'^(?!#)((?:[^\s"\\]++|\\[,= ]?+)++) ([^\s\\?]++)(?: ([0-9]{1,19}+))?\r?$', re.MULTILINE)
"""Matches a line whose strings were replaced. Its groups are the measurement with the tags, the fields and the time."""
_BOOLEAN = re.compile(r"=(?:t(?:rue)?|T(?:rue|RUE)?|(f(?:alse)?|F(?:alse|ALSE)?))(?=[,\n]|\Z)")
_NUMBER = re.compile(r"=(-?[0-9]{1,18}+(?:\.[0-9]*+)?(?:[eE][+-]?[0-9]{1,2}+)?)")
"""Matches a number with so few digits that it is never out of range, without the suffix that tells its type."""
_FIELD = re.compile(r'([^ ="]++) ([iu"?]?)')
"""Matches the name and the suffix of a field whose equals sign and number were replaced by a space."""
_FIRST_USUAL_NS, _LAST_NS = 10**18, (1 << 63) - 1
"""The timestamps from September 2001 on. An earlier one may be in a wrong unit, which the other parser checks."""


def _unsigned(digits: str) -> int:
    if digits[0] == "-":
        raise ValueError("an unsigned integer has no sign")
    return int(digits)


_KINDS: dict[str, tuple[DataType, Callable[[str], Any]]] = {
    "": (DataType.DOUBLE, float),
    "i": (DataType.INT64, int),
    "u": (DataType.INT64, _unsigned),
    "?": (DataType.BOOLEAN, int),
    '"': (DataType.TEXT, int),
}
"""The type and the converter of a number, by its suffix.

Booleans and strings are first rewritten as numbers with the last two suffixes: `true` as `1?`, and a string as its
position among the strings of the body.
"""


@dataclass(frozen=True, slots=True, eq=False)
class LineFields:
    """The fields of a line. Lines with the same fields in the same order share this object while it is cached."""

    fields: tuple[Field, ...]
    names: tuple[str, ...]
    converters: tuple[Callable[[str], Any], ...]
    strings_at: tuple[int, ...]


_FIELDS: BoundedCache[str, LineFields] = BoundedCache(4 * MIB)
"""The fields of lines, by the text around their numbers."""
_FIELD_BYTES = 400


class SmallBody(NamedTuple):
    """The parsed lines of a body. Each sequence has an item for each line."""

    heads: Sequence[str]
    """The measurement and the tags."""
    fields: Sequence[LineFields]
    values: Sequence[list[Any]]
    """Integers, floats, 0 or 1 for a Boolean, and bytes for a string."""
    times_ns: Sequence[int]
    has_times: bool
    """False if the lines have no timestamps, so that `times_ns` repeats the time of their arrival."""


def small_body(body: bytes, precision: str, now_ns: int) -> SmallBody | None:
    """Parse a small body of ordinary lines, of which all or none have a recent timestamp. Return None for any other.

    The measurements and the tags are not validated.
    """
    if len(body) > _MAX_BYTES or body.count(b"=") > _MAX_PAIRS:
        return None
    try:
        return _parsed(body.decode(), precision, now_ns)
    except ValueError:
        return None


def _parsed(text: str, precision: str, now_ns: int) -> SmallBody | None:
    """Raises `ValueError` for some unusual bodies, and returns None for the others."""
    text, strings = _without_strings(text) if '"' in text else (text, ())
    count = text.count("\n") + (not text.endswith("\n"))
    if count > _MAX_LINES or len(lines := _LINE.findall(text)) != count:
        return None
    heads, field_lists, time_texts = zip(*lines, strict=True)
    times_ns, has_times = times_in_ns(time_texts, precision, now_ns), all(time_texts)
    if has_times != any(time_texts) or min(times_ns) < _FIRST_USUAL_NS or max(times_ns) > _LAST_NS:
        return None
    fields, numbers = _fields_and_numbers(field_lists)
    unread = iter(numbers)
    values = [list(map(call, own.converters, unread, strict=False)) for own in fields]
    if strings:
        for own, row in zip(fields, values, strict=True):
            for at in own.strings_at:
                row[at] = strings[row[at]]
    return SmallBody(heads, fields, values, times_ns, has_times)


def _without_strings(text: str) -> tuple[str, Sequence[bytes]]:
    """Replace each string by its position and a quote, and also return the strings."""
    pieces = _STRING.split(text)
    strings = [unescaped_string(each).encode() for each in pieces[1::2]]
    pieces[1::2] = map('={}"'.format, range(len(strings)))
    if (text := "".join(pieces)).count('"') != len(strings):
        raise ValueError("a quote belongs to no string")
    return text, strings


def _fields_and_numbers(field_lists: Sequence[str]) -> tuple[list[LineFields], list[str]]:
    """Return the fields of each line, and the digits of all values.

    Telegraf shuffles its fields. Once they are sorted, they repeat those of its last request. But if all lines agree on
    an order, they keep it, because their new series are created in that order.
    """
    first_name = field_lists[0][: field_lists[0].find("=") + 1]
    if len(field_lists) == 1 or all(map(str.startswith, field_lists, repeat(first_name), strict=False)):
        patterns, numbers = _patterns_and_numbers(field_lists)
        if patterns.count(patterns[0]) == len(patterns):
            return [_FIELDS.get(patterns[0]) or _new_fields(patterns[0])] * len(patterns), numbers
    patterns, numbers = _patterns_and_numbers([",".join(sorted(each.split(","))) for each in field_lists])
    return [_FIELDS.get(pattern) or _new_fields(pattern) for pattern in patterns], numbers


def _patterns_and_numbers(field_lists: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the fields of each line with a space in place of each equals sign and number, and these numbers."""
    pieces = _NUMBER.split(_BOOLEAN.sub(_as_number, "\n".join(field_lists)))
    return " ".join(pieces[::2]).split("\n"), pieces[1::2]


def _as_number(boolean: re.Match[str]) -> str:
    return "=0?" if boolean[1] else "=1?"


def _new_fields(pattern: str) -> LineFields:
    found = [match.groups() for match in map(_FIELD.fullmatch, pattern.split(",")) if match]
    names = tuple([node_of(name) for name, _ in found])
    if len(set(names)) != pattern.count(",") + 1:
        raise ValueError("a field is unusual, or comes twice")
    data_types, converters = zip(*[_KINDS[suffix] for _, suffix in found], strict=True)
    strings_at = tuple([at for at, data_type in enumerate(data_types) if data_type is DataType.TEXT])
    fields = LineFields(tuple(map(Field, names, data_types, strict=True)), names, converters, strings_at)
    return _FIELDS.put(pattern, fields, _FIELD_BYTES * (1 + len(names)) + 2 * len(pattern))
