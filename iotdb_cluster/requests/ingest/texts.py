"""Converts rows of texts from current clients to typed values. A new series gets the type that fits its text."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from iotdb_cluster.columns.values import Value, array_of, converted
from iotdb_cluster.errors import MalformedInput, RequestError, ValueRefused, WrongType
from iotdb_cluster.query.functions.sql_types import SqlType, stored_as
from iotdb_cluster.query.result_bytes import packed_values
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.types.datetimes import date_number
from iotdb_cluster.types.paths import series_path, stored_nodes
from iotdb_cluster.types.schema import DataType, LogicalType
from iotdb_cluster.types.write_rules import BLOB_TEXT, CURRENT_WRITES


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
    paths = [[series_path(row.device, name) for name in own] for row, own in zip(rows, names, strict=True)]
    catalog = await finder.find(sorted({path for own in paths for path in own}))
    types = {known.path: known.schema.logical_type or known.data_type for found in catalog.values() for known in found}
    new: dict[str, list[object]] = {}
    for row, own in zip(rows, paths, strict=True):
        for path, text in zip(own, row.values, strict=False):
            if path not in types:
                new.setdefault(path, []).append(CURRENT_WRITES.value_shown_by(text, path))
    types |= {path: CURRENT_WRITES.type_of_new(values) for path, values in new.items()}
    return list(map(_typed, rows, names, paths, [types] * len(rows)))


def _typed(row: TextRow, names: Sequence[str], paths: Sequence[str], types: Mapping[str, SqlType]) -> TypedRow:
    if len(names) != len(row.values):
        return TypedRow((), b"", MalformedInput(f"{len(names)} measurements and {len(row.values)} values"))
    left: list[str] = []
    values: list[bytes] = []
    refusal: RequestError | None = None
    for name, text, path in zip(names, row.values, paths, strict=True):
        try:
            values += (bytes((types[path],)), _packed(text, types[path], name))
            left.append(name)
        except ValueRefused as error:
            refusal = refusal or WrongType(error.message)
    return TypedRow(left, b"".join(values), refusal)


def _packed(text: str, kind: SqlType, name: str) -> bytes:
    data_type = stored_as(kind)
    value: Value
    if kind is LogicalType.BLOB and BLOB_TEXT.fullmatch(text):
        value = bytes.fromhex(text[2:-1])
    elif kind is LogicalType.DATE and "-" in text:
        try:
            value = date_number(text.strip("'\""))
        except ValueError:
            raise ValueRefused(f"{name}: {text[:60]!r} is not a DATE value such as 2024-01-31") from None
    else:
        is_bare = data_type is DataType.TEXT and not (len(text) >= 2 and text[0] in "'\"" and text[-1] == text[0])
        value = converted(f"'{text}'" if is_bare else text, data_type, name)
    return packed_values(array_of([value], data_type), data_type)
