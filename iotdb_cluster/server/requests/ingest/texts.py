"""Converts rows of texts from current clients to typed values. A new series gets the type that fits its text."""

from collections.abc import Callable, Mapping, Sequence
from functools import cache, partial
from typing import NamedTuple

from iotdb_cluster.columns.values import Value, converted, rounding_error
from iotdb_cluster.errors import MalformedInput, RequestError, ValueRefused, WrongType
from iotdb_cluster.server.query.functions.sql_types import SqlType, stored_as
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.ingest.layout import Refusals, RowBlocks, RowColumn
from iotdb_cluster.server.requests.ingest.records import repeated_measurement
from iotdb_cluster.server.requests.ingest.typed_rows import TypedRow, blocks_of_typed_rows, column_for, packed_cells
from iotdb_cluster.types.dates.datetimes import date_number
from iotdb_cluster.types.paths import series_path, stored_nodes, stored_path
from iotdb_cluster.types.schema import DataType, LogicalType
from iotdb_cluster.types.write_limits import field_count_error
from iotdb_cluster.types.write_rules import BLOB_TEXT, CURRENT_WRITES


async def blocks_of_texts(
    devices: Sequence[str],
    times: Sequence[int],
    measurements: Sequence[Sequence[str]],
    texts: Sequence[Sequence[str]],
    finder: CatalogReader,
    *,
    is_aligned: bool,
) -> RowBlocks:
    """Convert rows of strings to typed blocks.

    A string that does not fit its series is refused, but not the rest of its row.

    The four lists must have the same length.
    """
    refusals: Refusals = [
        (error, [row]) for row, own in enumerate(measurements) if (error := field_count_error(len(own)))
    ]
    if refusals:
        measurements, texts = list(measurements), list(texts)
        for _, (row,) in refusals:
            measurements[row] = texts[row] = ()
    # Rows repeat their names and columns. With objects of their own, they would take several times the memory.
    heads = _heads_of(devices, measurements)
    types = await _types_of([head.paths for head in heads], texts, finder)
    known_columns: dict[tuple[RowColumn, ...], tuple[RowColumn, ...]] = {}
    column_of = cache(partial(column_for, is_aligned=is_aligned))
    rows: list[TypedRow] = []
    for row, (head, time) in enumerate(zip(heads, times, strict=True)):
        cells = _typed_cells(head.names, list(map(types.get, head.paths)), texts[row], column_of)
        columns = tuple(cells.columns)
        rows.append(TypedRow(head.device, time, known_columns.setdefault(columns, columns), tuple(cells.values)))
        if cells.error is not None:
            refusals.append((cells.error, [row]))
    found = blocks_of_typed_rows(rows)
    return RowBlocks(found.count, found.blocks, [*refusals, *found.refusals])


class _Head(NamedTuple):
    """The device, the measurements and the series of a row, in stored form."""

    device: str
    names: tuple[str, ...]
    paths: tuple[str, ...]


def _heads_of(devices: Sequence[str], measurements: Sequence[Sequence[str]]) -> list[_Head]:
    """Return the head of each row. Rows with the same device and measurements share one."""
    known: dict[tuple[str, ...], _Head] = {}
    heads = []
    for written_device, written_names in zip(devices, measurements, strict=True):
        if (head := known.get(key := (written_device, *written_names))) is None:
            device, names = stored_path(written_device), stored_nodes(written_names)
            head = known[key] = _Head(device, names, tuple([series_path(device, name) for name in names]))
        heads.append(head)
    return heads


class _Cells(NamedTuple):
    """The values of a row that fit their series, and the error of the first one that does not.

    A malformed row, such as one that names a measurement twice, has no values and only an error.
    """

    columns: Sequence[RowColumn]
    values: Sequence[bytes]
    error: RequestError | None


def _typed_cells(
    names: Sequence[str],
    kinds: Sequence[SqlType | None],
    texts: Sequence[str],
    column_of: Callable[[str, SqlType], RowColumn],
) -> _Cells:
    """Convert the strings of one row to values of the given types. A type may be None only if its string is missing."""
    if len(names) != len(texts):
        return _Cells((), (), MalformedInput(f"{len(names)} measurements and {len(texts)} values"))
    columns: list[RowColumn] = []
    values: list[bytes] = []
    first_error: RequestError | None = None
    for name, kind, text in zip(names, kinds, texts, strict=True):
        assert kind is not None
        try:
            values += packed_cells([_value_of(text, kind, name)], kind)
        except ValueRefused as error:
            first_error = first_error or WrongType(error.message)
        else:
            columns.append(column_of(name, kind))
    if repeated := repeated_measurement([column.name for column in columns]):
        return _Cells((), (), repeated)
    return _Cells(columns, values, first_error)


async def _types_of(
    paths: Sequence[Sequence[str]], texts: Sequence[Sequence[str]], finder: CatalogReader
) -> Mapping[str, SqlType]:
    catalog = await finder.named(sorted({path for own in paths for path in own}))
    # A path may end with an alias, which the leader replaces.
    types = {path: known.schema.logical_type or known.data_type for path, found in catalog.items() for known in found}
    new: dict[str, list[object]] = {}
    for own_paths, own_texts in zip(paths, texts, strict=True):
        for path, text in zip(own_paths, own_texts, strict=False):
            if path not in types:
                new.setdefault(path, []).append(CURRENT_WRITES.value_shown_by(text, path))
    return types | {path: CURRENT_WRITES.type_of_new(values) for path, values in new.items()}


def _value_of(text: str, kind: SqlType, name: str) -> Value:
    """Parse a string as a value of this type. Raises `ValueRefused`."""
    data_type = stored_as(kind)
    if kind is LogicalType.BLOB and BLOB_TEXT.fullmatch(text):
        return bytes.fromhex(text[2:-1])
    if kind is LogicalType.DATE and "-" in text:
        try:
            return date_number(text.strip("'\""))
        except ValueError:
            raise ValueRefused(f"{name}: {text[:60]!r} is not a DATE value such as 2024-01-31") from None
    if error := rounding_error(text, data_type, name):
        raise error
    has_quotes = len(text) >= 2 and text[0] in "'\"" and text[-1] == text[0]
    return converted(f"'{text}'" if data_type is DataType.TEXT and not has_quotes else text, data_type, name)
