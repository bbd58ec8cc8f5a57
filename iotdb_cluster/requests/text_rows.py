"""Converts rows of texts from current clients to typed values. A new series gets the type that fits its text."""

import re
from collections.abc import Sequence
from typing import NamedTuple

from iotdb_cluster.errors import MalformedInput, RequestError, ValueRefused, WrongType
from iotdb_cluster.query.result_bytes import packed_values
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.timeseries.values import array_of, converted
from iotdb_cluster.types.paths import series_path, stored_nodes
from iotdb_cluster.types.schema import DataType

_NUMBER = re.compile(r"[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?|NaN|[+-]?Infinity", re.ASCII)


class TextRow(NamedTuple):
    """One row; `device` has the stored form."""

    device: str
    time: int
    measurements: Sequence[str]
    values: Sequence[str]


class TypedRow(NamedTuple):
    """A row with its values encoded as in a record: each follows the number of its type."""

    measurements: Sequence[str]
    values: bytes
    refusal: RequestError | None
    """The reason if some texts were left out."""


async def typed_rows(rows: Sequence[TextRow], finder: CatalogReader) -> list[TypedRow]:
    """The rows with typed values. Texts that do not fit the type of their series are left out."""
    names = [stored_nodes(row.measurements) for row in rows]
    series = {series_path(row.device, name) for row, own in zip(rows, names, strict=True) for name in own}
    catalog = await finder.find(sorted(series))
    types = {known.path: known.data_type for found in catalog.values() for known in found}
    return [
        _typed(row, own, [types.get(series_path(row.device, name)) for name in own])
        for row, own in zip(rows, names, strict=True)
    ]


def _typed(row: TextRow, names: Sequence[str], known: Sequence[DataType | None]) -> TypedRow:
    if len(names) != len(row.values):
        return TypedRow((), b"", MalformedInput(f"{len(names)} measurements and {len(row.values)} values"))
    left: list[str] = []
    values: list[bytes] = []
    refusal: RequestError | None = None
    for name, text, series_type in zip(names, row.values, known, strict=True):
        data_type = series_type or inferred_type(text)
        try:
            values += (bytes((data_type,)), _packed(text, data_type, name))
            left.append(name)
        except ValueRefused as error:
            refusal = refusal or WrongType(error.message)
    return TypedRow(left, b"".join(values), refusal)


def inferred_type(text: str) -> DataType:
    """The type of a new series: all numbers are DOUBLE, so that 21 can be followed by 21.5."""
    if text.lower() in ("true", "false"):
        return DataType.BOOLEAN
    return DataType.DOUBLE if _NUMBER.fullmatch(text) else DataType.TEXT


def _packed(text: str, data_type: DataType, name: str) -> bytes:
    if data_type is DataType.TEXT and not (len(text) >= 2 and text[0] in "'\"" and text[-1] == text[0]):
        text = f"'{text}'"
    return packed_values(array_of([converted(text, data_type, name)], data_type), data_type)
