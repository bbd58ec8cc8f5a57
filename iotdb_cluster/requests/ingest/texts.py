"""Converts rows of texts from current clients to typed values. A new series gets the type that fits its text."""

from collections.abc import Mapping, Sequence

from iotdb_cluster.columns.values import Value, array_of, converted, rounding_error
from iotdb_cluster.errors import MalformedInput, RequestError, ValueRefused, WrongType
from iotdb_cluster.query.functions.sql_types import SqlType, stored_as
from iotdb_cluster.query.result_bytes import packed_values
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.requests.ingest.layout import RowBlocks
from iotdb_cluster.requests.ingest.records import blocks_of_records
from iotdb_cluster.types.datetimes import date_number
from iotdb_cluster.types.paths import series_path, stored_nodes, stored_path
from iotdb_cluster.types.schema import DataType, LogicalType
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
    """The rows of a request whose lists have the same length. A text that does not fit its series is refused alone."""
    devices, names = list(map(stored_path, devices)), list(map(stored_nodes, measurements))
    paths = [[series_path(device, name) for name in own] for device, own in zip(devices, names, strict=True)]
    types = await _types_of(paths, texts, finder)
    kept, records, errors = list[list[str]](), list[bytes](), dict[int, RequestError]()
    for row, (own_names, own_paths, own_texts) in enumerate(zip(names, paths, texts, strict=True)):
        cells: list[tuple[str, bytes]] = []
        if len(own_names) != len(own_texts):
            errors[row] = MalformedInput(f"{len(own_names)} measurements and {len(own_texts)} values")
        for name, path, text in () if row in errors else zip(own_names, own_paths, own_texts, strict=True):
            try:
                cells.append((name, bytes((types[path],)) + _packed(text, types[path], name)))
            except ValueRefused as error:
                errors.setdefault(row, WrongType(error.message))
        kept.append([name for name, _ in cells])
        records.append(b"".join([cell for _, cell in cells]))
    rows = blocks_of_records(devices, times, kept, records, is_aligned=is_aligned)
    return RowBlocks(rows.count, rows.blocks, [*[(error, [row]) for row, error in errors.items()], *rows.refusals])


async def _types_of(
    paths: Sequence[Sequence[str]], texts: Sequence[Sequence[str]], finder: CatalogReader
) -> Mapping[str, SqlType]:
    catalog = await finder.find(sorted({path for own in paths for path in own}))
    types = {known.path: known.schema.logical_type or known.data_type for found in catalog.values() for known in found}
    new: dict[str, list[object]] = {}
    for own_paths, own_texts in zip(paths, texts, strict=True):
        for path, text in zip(own_paths, own_texts, strict=False):
            if path not in types:
                new.setdefault(path, []).append(CURRENT_WRITES.value_shown_by(text, path))
    return types | {path: CURRENT_WRITES.type_of_new(values) for path, values in new.items()}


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
    elif error := rounding_error(text, data_type, name):
        raise error
    else:
        is_bare = data_type is DataType.TEXT and not (len(text) >= 2 and text[0] in "'\"" and text[-1] == text[0])
        value = converted(f"'{text}'" if is_bare else text, data_type, name)
    return packed_values(array_of([value], data_type), data_type)
