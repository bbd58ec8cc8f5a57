"""Prepares the values of rows that are given one by one, as `insert_row` and `insert_rows` take them.

Such rows are usually sent as strings. But a string cannot tell a new series that it is a DATE, TIMESTAMP or BLOB, so a
call with such a value is sent in typed blocks.
"""

from collections.abc import Sequence
from datetime import date, datetime, tzinfo
from typing import Any, NamedTuple, TypeGuard

import numpy as np

from iotdb_cluster.client.encoding.plain_values import PLAIN_TYPES, PlainValue, plain_value
from iotdb_cluster.client.encoding.values import text_of, time_of
from iotdb_cluster.client.tables.missing_values import is_missing
from iotdb_cluster.client.tables.mixed_rows import Field, MixedRows
from iotdb_cluster.client.tables.write_checks import CheckedRows
from iotdb_cluster.columns.shapes import Shapes
from iotdb_cluster.errors import PathIllegal, RequestError, ValueRefused
from iotdb_cluster.types.dates.datetimes import date_number
from iotdb_cluster.types.paths import check_device, stored_nodes, stored_path
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE, DataType, LogicalType, properties_of

_TEXT_TYPES = PLAIN_TYPES - {bytes}


class RowValues(NamedTuple):
    """The measurements of one row that have a value, and those values."""

    names: tuple[str, ...]
    values: tuple[PlainValue, ...]
    texts: list[str]
    """The values as strings. Those of dates and bytes are never sent."""
    has_dates: bool
    """True if a value is a date, a datetime or bytes."""


def read_row(measurements: Sequence[str], values: Sequence[Any]) -> RowValues:
    """Convert the values of one row, and leave out its gaps. Raises `ValueRefused`."""
    if isinstance(measurements, str):
        raise ValueRefused(f"measurements: a list of names is needed, not the text {measurements!r}")
    if len(measurements) != len(values):
        raise ValueRefused(f"{len(measurements)} measurements and {len(values)} values")
    if len(values) and _TEXT_TYPES.issuperset(map(type, values)):
        return RowValues(tuple(measurements), tuple(values), list(map(text_of, values)), False)
    pairs = [(name, value) for name, value in zip(measurements, values, strict=True) if not is_missing(value)]
    if not pairs:
        raise ValueRefused("a row without a single value")
    plain = tuple([plain_value(value) for _, value in pairs])
    texts = [repr(value) if isinstance(value, date | bytes) else text_of(value) for value in plain]
    return RowValues(
        tuple([name for name, _ in pairs]), plain, texts, any(isinstance(value, date | bytes) for value in plain)
    )


def values_by_name(row: RowValues) -> dict[str, object]:
    """Return the values of a row by measurement in stored form."""
    return dict(zip(stored_nodes(row.names), row.values, strict=True))


def with_doubles(row: RowValues) -> RowValues:
    """Return a row whose whole numbers are floats if that is exact, so that a typed block creates DOUBLE series.

    An existing series of integers still takes them.
    """
    return row._replace(values=tuple([float(each) if _is_exact_integer(each) else each for each in row.values]))


def _is_exact_integer(value: PlainValue) -> TypeGuard[int]:
    return type(value) is int and abs(value) <= EXACT_IN_DOUBLE


def as_mixed_rows(rows: Sequence[RowValues], checked: CheckedRows, zone: tzinfo, precision: Precision) -> MixedRows:
    """Convert rows, whose devices and times are in `checked`, to typed values. Raises `ValueRefused`."""
    shapes: dict[tuple[Field, ...], int] = {}
    shape_of: list[int] = []
    numbers: list[int] = []
    texts: list[bytes] = []
    for row in rows:
        names = stored_nodes(row.names)
        if len(set(names)) < len(names):
            raise ValueRefused(f"measurements must differ: {', '.join(row.names)}")
        cells = [_typed_cell(*cell, texts, zone, precision) for cell in zip(names, row.values, strict=True)]
        shape_of.append(shapes.setdefault(tuple(field for field, _ in cells), len(shapes)))
        numbers += [number for _, number in cells]
    assert checked.device_of is not None
    devices = [checked.devices[place] for place in checked.device_of.tolist()]
    widths = np.array([len(row.names) for row in rows])
    starts = np.cumsum(widths) - widths
    packed = np.array(numbers, np.int64)
    return MixedRows(devices, checked.times.values, Shapes.of(list(shapes)), np.array(shape_of), starts, packed, texts)


def rows_with_illegal_devices(devices: Sequence[str]) -> dict[int, RequestError]:
    """Find the rows that must stay out of typed blocks, because a node refuses a whole block for one such device."""
    refused: dict[int, RequestError] = {}
    for row, device in enumerate(devices):
        try:
            check_device(stored_path(device))
        except PathIllegal as error:
            refused[row] = error
    return refused


def _typed_cell(
    name: str, value: PlainValue, texts: list[bytes], zone: tzinfo, precision: Precision
) -> tuple[Field, int]:
    """Return the field of a value, and its number in `MixedRows.numbers`. A string is added to `texts`."""
    match value:
        case bool():
            return Field(name, DataType.BOOLEAN), value
        case int() if -(2**63) <= value < 2**63:
            return Field(name, DataType.INT64), value
        case float():
            return Field(name, DataType.DOUBLE), int(np.float64(value).view(np.int64))
        case str():
            texts.append(value.encode("utf-8", "surrogateescape"))
            return Field(name, DataType.TEXT), len(texts) - 1
        case bytes():
            texts.append(value)
            return _logical_field(name, LogicalType.BLOB), len(texts) - 1
        case datetime():
            return _logical_field(name, LogicalType.TIMESTAMP), time_of(value, zone, precision)
        case date():
            return _logical_field(name, LogicalType.DATE), date_number(value.isoformat())
    raise ValueRefused(f"{name}: {value!r:.80} does not fit into 64 bits: convert it with float() or str()")


def _logical_field(name: str, kind: LogicalType) -> Field:
    return Field(name, kind.stored_as, properties_of(kind, aligned=False))
