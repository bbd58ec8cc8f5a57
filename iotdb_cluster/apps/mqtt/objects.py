"""Splits a JSON object into rows, and takes their times, devices and measurements from its keys."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from iotdb_cluster.apps.import_export.importer.layout import quoted, shown
from iotdb_cluster.apps.mqtt.mapping import TIME_KEYS, VALUE_KEYS, Mapping
from iotdb_cluster.apps.mqtt.message import BadMessage
from iotdb_cluster.apps.mqtt.payloads import Objects, objects_in
from iotdb_cluster.apps.mqtt.remarks import About, Remarks
from iotdb_cluster.apps.mqtt.times import form_of, is_clearly_time
from iotdb_cluster.apps.mqtt.values import NUMBER_TYPES
from iotdb_cluster.types.paths import MAX_PATH_CHARACTERS

LIST_MAX_ITEMS = 32
"""The longest list that `--split-lists` splits.

A longer one is probably a waveform or a log, and would create a series for each item.
"""

_SINGLE_TYPES = frozenset({bool, int, float, str})

_LAST_CONTACT = re.compile(r"last_?seen$", re.IGNORECASE)
"""Matches the key for a device's last radio contact. A bridge repeats that time in later messages of its own."""
_NAME_OF_TIME = re.compile(r"(?i:timestamp|epoch|(?:^|_)(?:ts|date|(?:date|unix)?time)(?:$|_)|_at$)|Time|[a-z]At$")
"""Matches keys that probably hold a timestamp, such as `timestamp_ms`, `received_at` or `eventTime` (not `uptime`)."""

_Objects = list[dict[str, Any]]


class Row(NamedTuple):
    levels: tuple[str | None, ...]
    """The value of each key of `--device-key`, for the levels of the device's path. None if the key is missing."""
    time: object
    """The timestamp as the message states it, or None if it states none."""
    values: dict[str, Any]
    """The values of the row by measurement name. No value is null or an object."""


class ObjectReader:
    """Converts the JSON objects of one batch of MQTT messages to rows, and adds errors and hints to `remarks`."""

    def __init__(self, mapping: Mapping, remarks: Remarks, arrival_s: int) -> None:
        self._arrival_s = arrival_s
        self._mapping = mapping
        self._remarks = remarks
        self._time_names = _names_of(TIME_KEYS if mapping.time_keys is None else mapping.time_keys)
        self._device_names = [_names_of([key]) for key in mapping.device_keys]
        self._measurement_names = _names_of([mapping.measurement_key])
        self._row_names = frozenset(_names_of(mapping.row_keys))
        self._no_outer_row = Row((None,) * len(mapping.device_keys), None, {})
        self._examined_names: defaultdict[str, set[str]] = defaultdict(set)
        """The keys of each topic that were checked for times. That is slow, so it is done once in a batch."""

    def rows(self, position: int, topic: str, record: dict[str, Any], outer: Row | None = None) -> Iterator[Row]:
        """Yield the row of a JSON object, and then the rows of the objects under the keys of `--rows`.

        An inner row inherits the timestamp and the device keys that it lacks from the `outer` row.
        """
        outer = outer or self._no_outer_row
        inner: _Objects = []
        values = self.flattened(position, record, inner)
        time = _take(values, self._time_names)
        levels = outer.levels
        if levels:
            own = [_name_in(_take(values, names)) for names in self._device_names]
            levels = tuple([level or above for level, above in zip(own, levels, strict=True)])
        measurement = _name_in(_take(values, self._measurement_names))
        if measurement is not None:
            values = _named_after(measurement, values)
        row = Row(levels, outer.time if time is None else time, values)
        if row.time is None and not all(map(self._has_time, inner or [{}])):
            self._note_unused_times(position, topic, values)
        # The keys may be meant for the inner rows only.
        if values and not inner:
            self._note_missing_keys(position, topic, row, measurement)
        yield row
        for each in inner:
            yield from self.rows(position, topic, each, row)

    def flattened(self, position: int, record: dict[str, Any], inner: _Objects | None = None) -> dict[str, Any]:
        """Flatten a JSON object into its non-null values, joining nested keys with `_`.

        The objects under the keys of `--rows` are appended to `inner`. If `inner` is None, their lists are treated like
        any other list.
        """
        kinds = set(map(type, record.values()))
        if kinds <= _SINGLE_TYPES and not (str in kinds and any(map(_may_be_json, record.values()))):
            return record
        values: dict[str, Any] = {}
        self._flatten(position, record, "", values, inner)
        return values

    def split(self, position: int, subject: str, text: str) -> Objects | None:
        """Parse a string that holds several values, such as JSON or `temp=21.5 hum=40`, into objects.

        Returns None if the string has no such form. Without `--split-strings`, it always returns None, and only adds a
        hint about that option.
        """
        found = objects_in(text, (*self._time_names, "time")[0])
        if found is None or self._mapping.splits_strings:
            return found
        hint = f"'{shown(text)}' is stored as one string; --split-strings makes a series of each value"
        self._remarks.note(position, About.LIST, subject, hint)
        return None

    def _unwrapped(self, position: int, name: str, text: str) -> Any:
        if (found := self.split(position, name, text)) is None:
            return text
        if found.fault:
            self._remarks.refuse(position, found.fault)
        return found.records[0] if text.startswith("{") else found.records

    def _flatten(
        self, position: int, record: dict[str, Any], above: str, values: dict[str, Any], inner: _Objects | None
    ) -> None:
        for key, value in record.items():
            name, kept = above + key, value
            if type(value) not in NUMBER_TYPES:
                kept = self._open(position, name, value, values, inner)
            if kept is not None and values.setdefault(name, kept) != kept:
                self._remarks.refuse(position, f"two values would become the measurement '{shown(name)}'")

    def _open(self, position: int, name: str, value: Any, values: dict[str, Any], inner: _Objects | None) -> object:
        """Flatten a JSON value that is an object or a list into `values`, or add its objects to `inner` as rows.

        Return None if that was done. Return the value itself if it is not split, and so is stored as a single value.
        """
        if _may_be_json(value):
            value = self._unwrapped(position, name, value)
        if type(value) is not dict and type(value) is not list:
            return value
        if len(name) > MAX_PATH_CHARACTERS:
            raise BadMessage(f"the keys from '{shown(name)}' on are too long for a path")
        if inner is not None and name in self._row_names and (rows := _objects_in(value)) is not None:
            inner += rows
        elif isinstance(value, dict):
            self._flatten(position, value, f"{name}_", values, inner)
        elif self._mapping.splits_lists and len(value) <= LIST_MAX_ITEMS:
            self._flatten(position, {str(at): each for at, each in enumerate(value)}, f"{name}_", values, inner)
        else:
            self._note_list(position, name, value)
            return value
        return None

    def _note_list(self, position: int, name: str, items: list[Any]) -> None:
        kinds = set(map(type, items))
        options = [f"--rows {quoted(name)} makes a row of each object"] if dict in kinds else []
        if len(items) <= LIST_MAX_ITEMS and (dict in kinds or kinds & NUMBER_TYPES):
            options.append("--split-lists makes series of each item")
        if options:
            text = f"the list '{shown(name)}' is stored as one string; {', and '.join(options)}"
            self._remarks.note(position, About.LIST, name, text)

    def _has_time(self, record: dict[str, Any]) -> bool:
        return any(record.get(name) is not None for name in self._time_names)

    def _note_unused_times(self, position: int, topic: str, values: dict[str, Any]) -> None:
        """Name each value that could replace the arrival time, unless the user has asked for that time."""
        examined = self._examined_names[topic]
        if not self._time_names or examined.issuperset(values):
            return
        for name, value in [each for each in values.items() if each[0] not in examined]:
            examined.add(name)
            if _LAST_CONTACT.search(name):
                continue
            if (_NAME_OF_TIME.search(name) and form_of(value)) or is_clearly_time(value, self._arrival_s):
                option = f"--time-key {quoted(name)}{'' if form_of(value) else ' with its --time-format'}"
                text = f"the message gets the time of its arrival; {option} takes that key instead"
                self._remarks.note(position, About.UNUSED_TIME, name, text)

    def _note_missing_keys(self, position: int, topic: str, row: Row, measurement: str | None) -> None:
        mapping = self._mapping

        def note(option: str, key: str, effect: str) -> None:
            text = f"the message lacks the key of {option} {quoted(key)}, so {effect}"
            self._remarks.note(position, About.MISSING_KEY, f"{topic} {key}", text)

        if row.time is None and mapping.time_keys and self._time_names:
            note("--time-key", mapping.time_keys[0], "it gets the time of its arrival")
        for key, level in zip(mapping.device_keys, row.levels, strict=True):
            if level is None:
                note("--device-key", key, "its path lacks that level")
        if mapping.measurement_key and measurement is None:
            note("--measurement-key", mapping.measurement_key, "its keys name the measurements")


def _may_be_json(value: object) -> bool:
    return type(value) is str and value.startswith(('{"', "{ ", "{\n", "[{"))


def _names_of(keys: Sequence[str]) -> tuple[str, ...]:
    """Return the names that JSON keys from the options can have in a flattened object.

    `a.b` gives both `a.b` and `a_b`, because the dot may be a part of a key, or may mean a nested key.
    """
    return tuple(dict.fromkeys(name for key in keys if key for name in (key, key.replace(".", "_"))))


def _take(values: dict[str, Any], names: Sequence[str]) -> object:
    for name in names:
        if name in values:
            return values.pop(name)
    return None


def _name_in(value: object) -> str | None:
    if value is None or value == "":
        return None
    return str(value).lower() if type(value) is bool else str(value)


def _named_after(measurement: str, values: dict[str, Any]) -> dict[str, Any]:
    value_key = next((key for key in VALUE_KEYS if key in values), None)
    return {measurement if key == value_key else f"{measurement}_{key}": value for key, value in values.items()}


def _objects_in(value: dict[str, Any] | list[Any]) -> _Objects | None:
    """Return the objects of a list, or None if the list also has other items than objects and nulls.

    A single object counts as a list, because some senders omit the list if they have only one row.
    """
    items = [value] if isinstance(value, dict) else [each for each in value if each is not None]
    return items if all(type(each) is dict for each in items) else None
