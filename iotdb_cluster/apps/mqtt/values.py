"""Collects the values of JSON objects as rows, with the types that the importer would choose."""

import json
import re
import struct
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.cells import values as kind
from iotdb_cluster.apps.import_export.importer.series.series_types import type_for
from iotdb_cluster.apps.mqtt.message import BadMessage
from iotdb_cluster.client.tables.mixed_rows import Field, MixedRows
from iotdb_cluster.client.tables.row_builder import PackedRow, RowBuilder, struct_format
from iotdb_cluster.types.paths import check_measurement, name_of, node_of
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType

FIELDS_MAX_COUNT = 10_000
NUMBER_TYPES = frozenset({int, float})
_INT64 = range(-(2**63), 2**63)
_WORD_MAX_CHARACTERS = 40
"""The length of the longest string that is tested for being a number or a missing value, such as `n/a`."""
_NOT_PLAIN = kind.DECORATED | kind.COMMA | kind.MAYBE_COMMA
_PLAIN_DECIMAL = re.compile(r"[-+]?[0-9]{1,15}(?:\.[0-9]+)?")
_MAY_BE_NUMBER = re.compile(r"[^\w:/]{0,3}[0-9][^:]*")

Value = bool | int | float | str

Series = tuple[str, str]
"""The device and the name of a series, as the cluster stores them."""

Spellings = dict[tuple[int, str, object], str]
"""The original text of converted values, such as `007` for 7.

The key is the message's position in its batch, the measurement's name as the cluster stores it, and the value.
"""


class Untyped(str):
    """A string from a format without types, in which `21.5` is a number."""

    __slots__ = ()


class Point(NamedTuple):
    """One value from the MQTT message at `position` in its batch.

    `device` and `name` are spelled as the cluster stores them.
    """

    position: int
    device: str
    name: str
    time: int
    value: Value
    spelling: str = ""
    """The original text of a number in the message, such as `007` or `1.10`."""

    def as_string(self) -> Point:
        if isinstance(self.value, str):
            return self
        return self._replace(value=self.spelling or str(self.value).lower().removesuffix(".0"))


class Parsed(NamedTuple):
    value: Value
    unit: str = ""


def is_gap(text: str) -> bool:
    """Return True if the text is a mark for a missing value, such as `n/a` or `unavailable`."""
    return kind.is_placeholder(text.strip()) or (text[:1] == "#" and value_of_text(text) is None)


def parse_string(text: str) -> Parsed | None:
    """Return the number or boolean in a string such as `236.8`, `21,5` or `21.5 °C`, or None if there is none.

    An ambiguous number such as `1,002` also gives None, and so does a string longer than `_WORD_MAX_CHARACTERS`.
    """
    if len(text) > _WORD_MAX_CHARACTERS:
        return None
    text = text.strip()
    if _PLAIN_DECIMAL.fullmatch(text):
        return Parsed(float(text))
    if text.lower() in ("true", "false"):
        return Parsed(text.lower() == "true")
    return _decorated_number(text) if _MAY_BE_NUMBER.fullmatch(text) and text.isprintable() else None


@lru_cache(maxsize=4096)
def _decorated_number(text: str) -> Parsed | None:
    column, units = pa.array([text], pa.string()), list[str]()
    kinds = int(kind.kinds_of(column, (), units)[0])
    if not kinds & kind.NUMBERS or kinds & (kind.TEXT | kind.MAYBE_COMMA | kind.BY_POINTS | kind.BEYOND_INT64):
        return None
    reading = kind.Reading("DOUBLE", "," if kinds & kind.COMMA else ".", has_unit=True)
    values, _ = kind.values_of(column, pa.int64() if kinds & kind.BEYOND_DOUBLE else pa.float64(), reading, ())
    return None if values.null_count else Parsed(values[0].as_py(), "".join(units))


def points_of(rows: MixedRows, positions: Sequence[int]) -> Iterator[Point]:
    """Yield a `Point` for each value of the rows. `positions` has the position of each row's message."""
    fields, *cells = rows.cells()
    for row, place, at in zip(*cells, strict=True):
        yield point_at(rows, row, fields[place], at, positions[row])


def point_at(rows: MixedRows, row: int, field: Field, at: int, position: int) -> Point:
    number = rows.numbers[at]
    value: Value = int(number)
    if field.data_type is DataType.TEXT:
        value = rows.texts[int(number)].decode()
    elif field.data_type is DataType.BOOLEAN:
        value = bool(number)
    elif field.data_type in (DataType.FLOAT, DataType.DOUBLE):
        value = float(number.view(np.float64))
    return Point(position, rows.devices[row], field.name, int(rows.times[row]), value)


def rows_of(points: Sequence[Point]) -> MixedRows:
    """Convert points to rows, with one row for each point."""
    collector = RowCollector()
    for each in points:
        collector.add_row(each.device, collector.row_of({name_of(each.name): each.value}))
    return collector.rows_at(np.array([each.time for each in points], np.int64))


def type_of(value: object) -> DataType:
    """Return the data type in which a value is stored.

    Integers are DOUBLE, too, if that is exact, because the next message may have 70.5 where this one has 70.
    """
    if type(value) is bool:
        return DataType.BOOLEAN
    if type(value) is float or (type(value) is int and abs(value) <= EXACT_IN_DOUBLE):
        return DataType.DOUBLE
    return DataType.INT64 if type(value) is int and value in _INT64 else DataType.TEXT


def value_of_text(text: str) -> object:
    """Convert an untyped string to a number or a boolean, or else return it unchanged.

    `n/a` and the like become None.
    """
    return _value_of_word(text) if len(text) <= _WORD_MAX_CHARACTERS else text


@lru_cache(maxsize=4096)
def _value_of_word(text: str) -> object:
    kinds = int(kind.kinds_of(pa.array([text], pa.string()), (), [])[0])
    # A single value does not show what a comma in it means.
    match "TEXT" if kinds & _NOT_PLAIN else type_for(kinds, ",", ""):
        case "":
            return None
        case "BOOLEAN":
            return text.strip().lower() == "true"
        case "INT64":
            return int(text)
        case "DOUBLE":
            return float(text)
    return text


class RowCollector(RowBuilder):
    """Builds the rows of one batch of messages."""

    def __init__(self) -> None:
        super().__init__()
        self._numeric_shapes: dict[tuple[str, ...], int] = {}
        self._mixed_shapes: dict[tuple[tuple[str, ...], tuple[DataType, ...]], tuple[int, str]] = {}
        """A cache of row shapes (lists of fields), by the names and types of the fields.

        Each value is the shape's number, and the `struct` format that packs its values.
        """
        self._fields: dict[tuple[str, DataType], Field] = {}
        """A cache of the fields by name and type.

        It helps with devices that report only changed values. They have few fields, but nearly every message has
        another combination, so the caches of whole row shapes miss.
        """

    def row_of(self, record: Mapping[str, Any]) -> PackedRow:
        """Pack a non-empty mapping of measurement names to values as a binary row, without adding it to the batch.

        Raises `BadMessage` or `PathIllegal`, or `UnicodeEncodeError` for a string that is not valid Unicode.
        """
        values = record.values()
        is_numeric = NUMBER_TYPES.issuperset(map(type, values))
        if not (values and is_numeric and min(values) >= -EXACT_IN_DOUBLE and max(values) <= EXACT_IN_DOUBLE):
            return self._mixed_row(record)
        # Most objects have only ordinary numbers. These need no work for each value.
        keys = tuple(record)
        if (number := self._numeric_shapes.get(keys)) is None:
            number = self._numeric_shapes[keys] = self._number_of([(key, DataType.DOUBLE) for key in keys])
        return PackedRow(number, struct.pack(f"{len(keys)}d", *values))

    def _mixed_row(self, record: Mapping[str, Any]) -> PackedRow:
        types, numbers = zip(*map(self._typed, record.values()), strict=True)
        key = (tuple(record), types)
        if (known := self._mixed_shapes.get(key)) is None:
            known = self._mixed_shapes[key] = (self._number_of(list(zip(*key, strict=True))), struct_format(types))
        number, form = known
        return PackedRow(number, struct.pack(form, *numbers))

    def _typed(self, value: Any) -> tuple[DataType, float]:
        if (data_type := type_of(value)) is not DataType.TEXT:
            return data_type, value
        text = value if type(value) is str else json.dumps(value, ensure_ascii=False)
        return DataType.TEXT, self.add_text(text)

    def _number_of(self, fields: list[tuple[str, DataType]]) -> int:
        if len(fields) > FIELDS_MAX_COUNT:
            raise BadMessage(f"an object has {len(fields):,} values, but at most {FIELDS_MAX_COUNT:,} are allowed")
        return self.add_shape(tuple([self._fields.get(each) or self._new_field(*each) for each in fields]))

    def _new_field(self, key: str, data_type: DataType) -> Field:
        field = Field(node_of(key), data_type)
        check_measurement(field.name)
        self._fields[key, data_type] = field
        return field
