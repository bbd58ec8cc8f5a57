"""Finds out what kind of payload a message has, and splits it into records."""

import json
import re
from typing import Any, NamedTuple

from iotdb_cluster.import_export.importer.layout import shown
from iotdb_cluster.mqtt.message import PAYLOAD_MAX_BYTES, BadMessage
from iotdb_cluster.mqtt.values import value_of_text
from iotdb_cluster.types.paths import name_of, stored_node

_LINE = re.compile(r"(?:[ \t]*+(?:#[^\n]*+)?\r?\n)*+(?:[^ \n\\]|\\.)++ ++(?:[^,= \n\\]|\\.)++=[-+.\d\"tTfFnN]")
"""The beginning of line protocol: a head, a space, and the first field."""

_JSON = json.JSONDecoder(parse_constant=lambda word: None if word == "NaN" else float(word))


class Objects(NamedTuple):
    """JSON objects for the device of the topic."""

    records: list[dict[str, Any]]


class Bare(NamedTuple):
    """One value, whose measurement is the last level of the topic. None is no value."""

    value: object


class Lines(NamedTuple):
    """InfluxDB's line protocol."""

    data: bytes


class IotdbRecord(NamedTuple):
    """A row of a message in the format of Apache IoTDB. Its time is in the unit of the cluster."""

    device: str
    time: object
    values: dict[str, Any]


def parse_payload(payload: bytes) -> Objects | Bare | Lines:
    """Raises `BadMessage`."""
    if len(payload) > PAYLOAD_MAX_BYTES:
        raise BadMessage(f"the payload has more than {PAYLOAD_MAX_BYTES:,} bytes")
    try:
        text = payload.decode().lstrip("\ufeff").strip()
    except UnicodeDecodeError:
        raise BadMessage("the payload is not UTF-8; binary formats are not read") from None
    try:
        found = _JSON.decode(text)
    except (ValueError, RecursionError) as error:
        if text.startswith(("{", "[")):
            raise BadMessage(f"'{shown(text)}' is not JSON: {error}") from None
        return Lines(text.encode()) if _LINE.match(text) else Bare(value_of_text(text))
    if type(found) is dict:
        return Objects([found])
    if type(found) is not list:
        return Bare(found)
    if not all(type(each) is dict for each in found):
        raise BadMessage(f"'{shown(text)}' is a list of other things than objects")
    return Objects(found)


def is_of_iotdb(record: dict[str, Any]) -> bool:
    return "measurements" in record and "device" in record and "values" in record


def iotdb_records(record: dict[str, Any]) -> list[IotdbRecord]:
    """The rows of an object with `timestamp` and a list of values, or with `timestamps` and a list of such lists."""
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
    """IoTDB reads every value as a string without a type, so its publishers often send numbers in quotes."""
    return value_of_text(value) if type(value) is str else value
