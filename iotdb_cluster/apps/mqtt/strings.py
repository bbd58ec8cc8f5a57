"""Decides whether each string of a message is a number, a mark for a missing value, or just a string."""

import glob
from fnmatch import fnmatchcase
from typing import Any

from iotdb_cluster.apps.import_export.importer.layout import quoted, shown
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.remarks import About, Remarks
from iotdb_cluster.apps.mqtt.values import Spellings, Untyped, Value, is_gap, parse_string, value_of_text
from iotdb_cluster.types.paths import node_of, series_path

DroppedUnits = dict[str, tuple[str, str]]
"""For each number that had a unit, by its name: the whole string, and the unit."""

_SWITCH_STATES = {"on": True, "off": False}
"""The booleans for "on" and "off".

They apply only with `--numeric`, because a thermometer that is "off" does not measure 0.
"""


class StringReader:
    """Converts the strings of one batch of messages to the values that they stand for.

    It adds hints for the user to `remarks`, and the original text of each converted string to `spellings`.
    """

    def __init__(self, mapping: Mapping, remarks: Remarks, spellings: Spellings) -> None:
        self._numeric_names = mapping.numeric_names
        self._remarks = remarks
        self._spellings = spellings
        self._checked_names: set[str] = set()

    def convert(self, position: int, device: str, values: dict[str, Any], units: DroppedUnits) -> dict[str, str]:
        """Convert in place the strings in `values` that stand for numbers or booleans.

        Strings that stand for a missing value, such as `n/a`, are removed from `values`, and returned by name.
        The units that numbers lose are added to `units`.
        """
        marks = {}
        for name, text in [each for each in values.items() if isinstance(each[1], str)]:
            value = value_of_text(text) if type(text) is Untyped else text
            if value is None or is_gap(text):
                marks[name] = str(values.pop(name))
                continue
            if isinstance(value, str):
                value = self._value_of(position, device, name, str(text), units)
            values[name] = value
            if not isinstance(value, str):
                self._spellings[position, node_of(name), value] = str(text)
        return marks

    def _value_of(self, position: int, device: str, name: str, text: str, units: DroppedUnits) -> Value:
        if self._numeric_names and any(fnmatchcase(name, pattern) for pattern in self._numeric_names):
            if (switch := _SWITCH_STATES.get(text.lower())) is not None:
                return switch
            if (parsed := parse_string(text)) is None:
                return text
            self._remarks.note_unit(position, name, parsed.unit)
            if parsed.unit:
                units[name] = text, parsed.unit
            return parsed.value
        # Parsing is slow, and a hint needs only one example in a batch.
        if name not in self._checked_names:
            self._checked_names.add(name)
            if parse_string(text) is not None:
                option = f"--numeric {quoted(glob.escape(name))}"
                hint = f"'{shown(text)}' is stored as a string; to store what it means, pass {option}"
                self._remarks.note(position, About.NUMBER_IN_STRING, series_path(device, node_of(name)), hint)
        return text
