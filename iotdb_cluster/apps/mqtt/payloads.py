"""Detects whether an MQTT payload is JSON, a single value or line protocol, and parses it."""

import json
import re
from difflib import get_close_matches
from typing import Any, NamedTuple

from iotdb_cluster.apps.import_export.importer.layout import shown
from iotdb_cluster.apps.mqtt.message import PAYLOAD_MAX_BYTES, BadMessage
from iotdb_cluster.apps.mqtt.values import NUMBER_TYPES, Untyped
from iotdb_cluster.types.paths import name_of, stored_node

_COMMENTS = r"(?:[ \t]*+(?:#[^\n]*+)?\r?\n)*+"
_NAME = r"(?:[^,= \n\\]|\\.)++"
_PLAIN_VALUE = r"(?:[-+]?[.\d][-+.\deE]*+[iutn]?|(?i:true|false|t|f)|NaN|-?Infinity)"
_LINE_WITH_TAGS = rf"{_NAME},{_NAME}=(?:[^ \n\\]|\\.)++ ++{_NAME}=[-+.\d\"tTfFnN]"
_LINE_WITHOUT_TAGS = rf"{_NAME} ++{_NAME}=(?:\"|{_PLAIN_VALUE}(?:,{_NAME}=|(?: ++-?\d++)? *+(?:\r?\n|$)))"
_LINE = re.compile(f"{_COMMENTS}(?:{_LINE_WITH_TAGS}|{_LINE_WITHOUT_TAGS})")
"""Matches the beginning of line protocol.

A line without tags is easily confused with ordinary text, so its first value must be valid, too.
"""

_PAIR = re.compile(r'([^\W\d][\w.-]*+)=("[^"]*+"|(?:[^\s,;&="]|(?<=\d),(?=\d))+)(?:[\s,;&]++|$)')
_TIME_AND_VALUES = re.compile(r"[0-9]{10}(?:\.[0-9]+)?(?::(?:-?[0-9][-+.0-9e]*|-?nan|U))+")
"""Matches a payload of collectd, which has the form `TIME:VALUE:VALUE`."""

_STRING_OR_SLIP = re.compile(r'"(?:[^"\\]|\\.)*+"?|(?<![\w.])(?:-?nan\b|inf\b|[0-9]++\.(?![0-9]))', re.DOTALL)
_UNDECODED = re.compile("[\udc80-\udcff]")
_IOTDB_KEYS, _IOTDB_TIMES = {"device", "measurements", "values"}, {"timestamp", "timestamps"}
_MENDED = {"nan": "NaN", "-nan": "NaN", "inf": "Infinity"}


class Objects(NamedTuple):
    """A payload of JSON objects, whose values belong to the device that the topic names.

    --device-key adds levels to that path, and an object in the format of Apache IoTDB names its own device.
    """

    records: list[dict[str, Any]]
    fault: str = ""
    """The reason why a part of the payload is missing from `records`, or an empty string."""


class Bare(NamedTuple):
    """A payload with a single value, whose measurement is the last level of the topic after --template is applied.

    A `value` of None means no value.
    """

    value: object
    spelling: str = ""
    """The original text of the payload if it is a number, and otherwise an empty string."""


class Lines(NamedTuple):
    """A payload in InfluxDB's line protocol."""

    data: bytes


class IotdbRecord(NamedTuple):
    """A row of a message in the format of Apache IoTDB.

    Its time is in the unit of the cluster, unless --time-format is given.
    """

    device: str
    time: object
    values: dict[str, Any]


class _RepeatedKeyError(Exception):
    """An object has a key twice, with different values."""


def _object_of(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        for key, value in pairs:
            if found[key] != value:
                raise _RepeatedKeyError(key)
    return found


def _constant_of(word: str) -> float | None:
    return None if word == "NaN" else float(word)


_JSON = json.JSONDecoder(parse_constant=_constant_of, strict=False)
_JSON_WITH_UNIQUE_KEYS = json.JSONDecoder(parse_constant=_constant_of, strict=False, object_pairs_hook=_object_of)


def parse_payload(
    payload: bytes, encoding: str = "utf-8", *, reads_line_protocol: bool = True
) -> Objects | Bare | Lines:
    """Parse a payload as JSON objects, a single value or line protocol. Raises `BadMessage` if it cannot be read.

    Bytes that are invalid in `encoding` become surrogates, so that only their key, string or line is lost.
    """
    if len(payload) > PAYLOAD_MAX_BYTES:
        raise BadMessage(f"the payload has more than {PAYLOAD_MAX_BYTES:,} bytes")
    try:
        # Programs in C often send the zero byte that ends their string.
        text = payload.decode(encoding, "surrogateescape").lstrip("\ufeff").rstrip("\0").strip()
    except UnicodeError:
        raise _not_text(encoding) from None
    try:
        found, fault = _json_in(text)
    except (ValueError, RecursionError) as error:
        if reads_line_protocol and not text.startswith(("{", "[")) and _LINE.match(text):
            return Lines(text.encode(errors="surrogateescape"))
        if _UNDECODED.search(text):
            raise _not_text(encoding) from None
        if text.startswith(("{", "[")):
            raise BadMessage(f"'{shown(text)}' is not JSON: {error}") from None
        return Bare(Untyped(text) if text else None)
    if type(found) is dict:
        return Objects([found], fault)
    if type(found) is not list:
        return Bare(found, text if type(found) in NUMBER_TYPES else "")
    records = [each for each in found if type(each) is dict]
    if len(records) + found.count(None) == len(found):
        return Objects(records, fault)
    return Objects(records, f"'{shown(text)}' has other things beside its objects") if records else Bare(found)


def _not_text(encoding: str) -> BadMessage:
    return BadMessage(
        f"the payload is not {encoding.upper()}. If it is text, pass its --encoding, such as cp1252; binary formats "
        "are not read, and --skip-topic leaves them out"
    )


def _json_in(text: str) -> tuple[Any, str]:
    """Parse JSON leniently. Return the value, and the reason why a part of it is lost, or an empty string.

    Raises `ValueError` or `RecursionError`.
    """
    try:
        return _decoded(text)
    except ValueError:
        if not text.startswith(("{", "[")):
            raise
    return _decoded(_STRING_OR_SLIP.sub(_mended, text))


def _mended(found: re.Match[str]) -> str:
    """Return the readable form of a matched `nan`, `inf` or `5.`, and leave a matched string as it is.

    Small devices write such numbers, although JSON lacks them. Rejecting them would also lose the other values of the
    message.
    """
    text = found[0]
    return text if text.startswith('"') else _MENDED.get(text, f"{text}0")


def _decoded(text: str) -> tuple[Any, str]:
    try:
        return _JSON_WITH_UNIQUE_KEYS.decode(text), ""
    except _RepeatedKeyError as key:
        return _JSON.decode(text), f"an object has the key '{shown(str(key))}' twice, and only the last value stays"


def objects_in(text: str, time_key: str) -> Objects | None:
    """Parse a string of JSON objects, of pairs such as `temp=21.5 hum=40`, or of collectd's `TIME:VALUE:VALUE`.

    Returns None if the string has none of these forms.
    """
    if text.startswith(("{", "[")):
        try:
            found = parse_payload(text.encode(errors="surrogateescape"))
        except BadMessage, UnicodeEncodeError:
            return None
        return found if isinstance(found, Objects) and found.records else None
    if _TIME_AND_VALUES.fullmatch(text):
        time, *values = text.split(":")
        names = ["value"] if len(values) == 1 else [f"value_{at}" for at in range(len(values))]
        known = {name: Untyped(value) for name, value in zip(names, values, strict=True) if value != "U"}
        return Objects([{time_key: time, **known}])
    pairs, at = [], 0
    while pair := _PAIR.match(text, at):
        name, value = pair.groups()
        pairs.append((name, value[1:-1] if value.startswith('"') else Untyped(value)))
        at = pair.end()
    if not pairs or at < len(text):
        return None
    record = dict(pairs)
    return Objects([record], "it has a name twice, and only the last value stays" if len(record) < len(pairs) else "")


def is_of_iotdb(record: dict[str, Any]) -> bool:
    """Tell whether an object has the format of Apache IoTDB. Raises `BadMessage` if one of its keys is misspelt."""
    if len(_IOTDB_KEYS & record.keys()) < 2:
        return False
    has_lists = sum(type(value) is list for value in record.values()) > 1
    has_path = any(type(value) is str and value.startswith("root.") for value in record.values())
    if (has_lists and has_path) or record.keys() >= _IOTDB_KEYS:
        missing = (_IOTDB_KEYS - record.keys()) | (set() if _IOTDB_TIMES & record.keys() else _IOTDB_TIMES)
        for key in sorted(record.keys() - _IOTDB_KEYS) if missing else ():
            if meant := get_close_matches(key.lower(), missing, 1):
                raise BadMessage(f"it has the format of IoTDB, but the key '{shown(key)}' instead of '{meant[0]}'")
    return record.keys() >= _IOTDB_KEYS


def iotdb_records(record: dict[str, Any]) -> list[IotdbRecord]:
    """Return the rows of a message in Apache IoTDB's JSON format.

    It has `timestamp` and a list of values, or `timestamps` and a list of such lists.
    """
    device, names = record["device"], record["measurements"]
    if "timestamps" in record:
        times, rows = record["timestamps"], record["values"]
    else:
        times, rows = [record.get("timestamp")], [record["values"]]
    if type(device) is not str or type(names) is not list or not all(type(name) is str for name in names):
        raise BadMessage("'device' must be a path, and 'measurements' a list of names")
    if len(set(names)) < len(names):
        raise BadMessage("'measurements' has a name twice")
    if type(times) is not list or type(rows) is not list or len(times) != len(rows):
        raise BadMessage("'values' must have a list for each of the 'timestamps'")
    if not all(type(row) is list and len(row) == len(names) for row in rows):
        raise BadMessage(f"'values' must have {len(names)} values for each time, one for each of the 'measurements'")
    return [
        IotdbRecord(device, time, dict(zip(map(_name_of, names), map(_iotdb_value, row), strict=True)))
        for time, row in zip(times, rows, strict=True)
    ]


def _name_of(measurement: str) -> str:
    return name_of(stored_node(measurement))


def _iotdb_value(value: object) -> object:
    """Mark a string as `Untyped`, so that it may be read as a number.

    Apache IoTDB reads every value as a string without a type, so programs that publish for it often send numbers in
    quotes.
    """
    return Untyped(value) if type(value) is str else value
