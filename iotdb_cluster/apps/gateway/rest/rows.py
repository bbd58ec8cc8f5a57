"""Converts the JSON values of the REST calls `insertTablet` and `insertRecords` to rows."""

import json
import struct
from array import array
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import numpy as np

from iotdb_cluster.client.tables.mixed_rows import Field, MixedRows
from iotdb_cluster.client.tables.row_builder import PackedRow, RowBuilder, struct_format
from iotdb_cluster.columns.shapes import Shapes
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.dates.datetimes import date_number, date_text
from iotdb_cluster.types.paths import check_device, stored_node, stored_path
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision
from iotdb_cluster.types.schema import DataType, LogicalType, properties_of
from iotdb_cluster.types.write_limits import check_field_count

_KINDS: dict[str, DataType | LogicalType] = {**DataType.__members__, **LogicalType.__members__}


class _Column(NamedTuple):
    """A measurement with its type, and the function that converts its JSON values.

    All rows of a request that have this measurement and type share the object.
    """

    field: Field
    convert: Callable[[Any], float]
    code: str
    """The format character of the value for the `struct` module."""


class _Form(NamedTuple):
    """The converters and the packing function for all rows that have the same measurements and types."""

    number: int
    converters: Sequence[Callable[[Any], float]]
    pack: Callable[..., bytes]


class JsonRows:
    """Collects the rows of one REST insert request, and converts their JSON values to the stated types."""

    def __init__(self, precision: Precision | None, *, is_aligned: bool) -> None:
        """With a `precision`, times after the year 2286 are refused. Delete that when the minimum format is 14."""
        self._precision = precision
        self._is_aligned = is_aligned
        self._forms: dict[tuple[Sequence[str], Sequence[str]], _Form] = {}
        self._columns: dict[tuple[str, str], _Column] = {}
        self._builder = RowBuilder()
        self._times: list[int] = []

    def __len__(self) -> int:
        return len(self._times)

    def add(self, device: str, time: int, names: Sequence[str], kinds: Sequence[str], values: Sequence[Any]) -> None:
        """Add a row, unless all its values are null. For an invalid row, raise `RequestError` and add nothing."""
        check_field_count(len(names))
        if None in values or not values:
            cells = [cell for cell in zip(names, kinds, values, strict=True) if cell[2] is not None]
            if not cells:
                return
            names, kinds, values = zip(*cells, strict=True)
        check_device(device := stored_path(device))
        self._check_time(time)
        key = tuple(names), tuple(kinds)
        form = self._forms.get(key) or self._forms.setdefault(key, self._form(names, kinds))
        numbers: list[float] = []
        try:
            for convert, value in zip(form.converters, values, strict=True):
                numbers.append(convert(value))
        except ValueError, OverflowError:
            at = len(numbers)
            raise _misfit(names[at], kinds[at], values[at]) from None
        self._builder.add_row(device, PackedRow(form.number, form.pack(*numbers)))
        self._times.append(time)

    def rows(self) -> MixedRows:
        return self._builder.rows_at(np.array(self._times, np.int64))

    def of_tablet(
        self, device: str, times: Sequence[int], names: Sequence[str], kinds: Sequence[str], values: Sequence[list[Any]]
    ) -> MixedRows:
        """Convert a tablet, which has a list of `values` for each measurement. Rows that have only nulls are left out.

        Unlike `add`, this keeps no object for a row or for its pattern of nulls. Raises `RequestError`.
        """
        columns = list(map(self._new_column, names, kinds, strict=False))
        is_given = bytes([value is not None for own in values for value in own])
        has_value = np.frombuffer(is_given, np.bool_).reshape(len(names), len(times))
        kept = np.flatnonzero(has_value.any(axis=0))
        if not len(kept):
            return self.rows()
        check_device(device := stored_path(device))
        kept_times = times if len(kept) == len(times) else [times[row] for row in kept.tolist()]
        for time in kept_times:
            self._check_time(time)
        table = np.empty(has_value.shape, np.int64)
        table[has_value] = np.frombuffer(
            b"".join(map(_packed_column, columns, names, kinds, values, strict=False)), np.int64
        )
        fields, widths = [column.field for column in columns], has_value.sum(axis=0)[kept]
        bounds = np.append(0, widths.cumsum())
        if (widths == len(fields)).all():
            shapes, shape_of = Shapes.of([fields]), np.zeros(len(kept), np.intp)
        else:
            shapes, shape_of = Shapes(fields, np.flatnonzero(has_value.T) % len(fields), bounds), np.arange(len(kept))
        devices, numbers, texts = [device] * len(kept), table.T[has_value.T], self._builder.texts
        return MixedRows(devices, np.array(kept_times, np.int64), shapes, shape_of, bounds[:-1], numbers, texts)

    def _check_time(self, time: int) -> None:
        if not LEAST_TIME <= time <= GREATEST_TIME:
            raise MalformedInput(f"the timestamp {str(time)[:40]} does not fit in 64 bits")
        if self._precision is not None:
            self._precision.check(time)

    def _form(self, names: Sequence[str], kinds: Sequence[str]) -> _Form:
        columns = [self._columns.get(pair) or self._new_column(*pair) for pair in zip(names, kinds, strict=True)]
        fields, converters, codes = zip(*columns, strict=True)
        return _Form(self._builder.add_shape(fields), converters, struct.Struct("".join(codes)).pack)

    def _new_column(self, name: str, kind: str) -> _Column:
        found = kind_of(name, kind)
        data_type = found.stored_as if isinstance(found, LogicalType) else found
        field = Field(stored_node(name), data_type, properties_of(found, aligned=self._is_aligned))
        column = self._columns[name, kind] = _Column(
            field, _CONVERTERS.get(found, self._text), struct_format([data_type])
        )
        return column

    def _text(self, value: Any) -> int:
        """Store a JSON value as a string in the row builder, and return the number that refers to it.

        Numbers and booleans become their JSON text. A BLOB gets the UTF-8 of the string, as in IoTDB.
        """
        if isinstance(value, list | dict):
            raise ValueError(value)  # noqa: TRY004 - all converters raise this
        return self._builder.add_text(value if isinstance(value, str) else json.dumps(value))


def _packed_column(column: _Column, name: str, kind: str, values: Sequence[Any]) -> bytes:
    """Convert the values of a tablet's column, without its nulls, to the 8 bytes that `MixedRows` has for each."""
    numbers: array[Any] = array(column.code)
    convert = column.convert
    for value in values:
        if value is not None:
            try:
                numbers.append(convert(value))
            except ValueError, OverflowError:
                raise _misfit(name, kind, value) from None
    return numbers.tobytes()


def _misfit(name: str, kind: str, value: Any) -> MalformedInput:
    return MalformedInput(f"{name}: {str(value)[:80]!r} is not a value of type {kind}")


def kind_of(name: str, kind: str) -> DataType | LogicalType:
    """Return the data type called `kind`. If there is none, raise `MalformedInput`, which names the measurement."""
    if kind.upper() not in _KINDS:
        raise MalformedInput(f"{name}: unknown type {kind[:80]!r}, expected one of {', '.join(_KINDS)}")
    return _KINDS[kind.upper()]


def _boolean(value: Any) -> int:
    return (0, 1).index(value)


def _integer(bits: int) -> Callable[[Any], int]:
    allowed = range(-(1 << bits - 1), 1 << bits - 1)

    def convert(value: Any) -> int:
        if type(value) is not int or value not in allowed:
            raise ValueError(value)
        return value

    return convert


def _decimal(value: Any) -> float:
    if type(value) not in (float, int, str):
        raise ValueError(value)
    return float(value)


def _float(value: Any) -> float:
    number = _decimal(value)
    struct.pack("<f", number)  # This raises `OverflowError` for a finite number beyond the range.
    return number


def _date(value: Any) -> int:
    """Convert a date to its stored number.

    The date is either `20240131`, as in IoTDB, or the `2024-01-31` that queries return.
    """
    return date_number(date_text(value) if type(value) is int else str(value))


_CONVERTERS: dict[DataType | LogicalType, Callable[[Any], float]] = {
    DataType.BOOLEAN: _boolean,
    DataType.INT32: _integer(32),
    DataType.INT64: _integer(64),
    DataType.FLOAT: _float,
    DataType.DOUBLE: _decimal,
    LogicalType.TIMESTAMP: _integer(64),
    LogicalType.DATE: _date,
}
"""The converter for each type other than strings. Each raises `ValueError` for a value that does not fit."""
