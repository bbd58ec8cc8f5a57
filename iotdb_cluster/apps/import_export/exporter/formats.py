"""Writes results as CSV, JSON or Parquet."""

import json
import math
from collections.abc import Callable, Iterator, Sequence
from typing import Any, BinaryIO

import pyarrow as pa
import pyarrow.parquet

from iotdb_cluster.apps.import_export.binary_columns import as_digits
from iotdb_cluster.apps.import_export.csv_output import csv_of
from iotdb_cluster.apps.import_export.exporter.series_columns import DEVICE, is_by_device, path_in
from iotdb_cluster.client.encoding.pages import plain_floats
from iotdb_cluster.client.encoding.time_texts import time_texts
from iotdb_cluster.client.tables.arrow import text_sizes_in, type_name_of
from iotdb_cluster.client.tables.parquet_footer import while_footer_fits
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.types.parquet_pages import DATA_PAGE_VERSION
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.schema import LogicalType
from iotdb_cluster.types.series_footer import SeriesFooter

CSV, JSON, PARQUET, LINES = FORMATS = ("csv", "json", "parquet", "lp")

PART_ROWS = 100_000
PART_BYTES = 64 * 1024 * 1024
"""Pages of a result are joined into one saved part or row group until they have `PART_ROWS` rows or this many bytes."""
PART_TEXT_BYTES = 8 * 1024 * 1024
"""A smaller limit for the strings in joined pages, because the writers make several copies of strings."""


def write_csv(schema: pa.Schema, tables: Iterator[pa.Table], out: BinaryIO) -> int:
    """Write rows with times in ISO 8601, and return their number. A gap is a cell without quotes.

    A binary column has the heading `name(BLOB)` and values such as 0x0aff.
    """
    counts = []

    def counted(table: pa.Table) -> pa.Table:
        counts.append(len(table))
        return table

    headed = pa.schema(_typed(field) if pa.types.is_binary(field.type) else field for field in schema)
    time_places = [place for place, field in enumerate(schema) if pa.types.is_timestamp(field.type)]
    out.writelines(csv_of(headed, map(counted, tables), time_places=time_places))
    return sum(counts)


def write_parquet(schema: pa.Schema, tables: Iterator[pa.Table], out: BinaryIO, tag_keys: TagKeys | None = None) -> int:
    """Write rows with the types of the result, and the tag keys of their devices. Returns the number of rows."""
    count = 0
    devices = {split_series(path)[0] for path in map(path_in, schema.names) if path}
    with pyarrow.parquet.ParquetWriter(out, schema, data_page_version=DATA_PAGE_VERSION) as writer:
        for table in while_footer_fits(_gathered(tables), "export fewer series or a shorter time range into each file"):
            writer.write_table(table)
            count += len(table)
            if is_by_device(schema):
                devices.update(filter(None, map(path_in, table.column(1).unique().drop_null().to_pylist())))
        if tag_keys is not None:
            writer.add_key_value_metadata(SeriesFooter(tag_keys.entries_for(devices)).metadata())
    return count


def write_json(schema: pa.Schema, tables: Iterator[pa.Table], out: BinaryIO) -> int:
    """Write a list with one object in each line. Returns the number of rows.

    NaN, infinities and bytes (0x0aff) become texts, because JSON does not have them.
    """
    labels = schema.names
    count = 0
    out.write(b"[")
    for table in tables:
        columns = [_in_json(column) for column in table.columns]
        for values in zip(*columns, strict=True):
            entry = json.dumps(dict(zip(labels, values, strict=True)), ensure_ascii=False)
            out.write((",\n" if count else "\n").encode() + entry.encode())
            count += 1
    out.write(b"\n]\n")
    return count


Writer = Callable[[pa.Schema, Iterator[pa.Table], BinaryIO], int]

WRITERS: dict[str, Writer] = {CSV: write_csv, JSON: write_json, PARQUET: write_parquet}
"""The writer of each format that can hold any result. Line protocol is missing, because it holds only series."""


def with_types(schema: pa.Schema) -> pa.Schema:
    """Give each column of a series a heading such as `name(FLOAT)`, from which an import takes the type."""
    return pa.schema(
        field if pa.types.is_timestamp(field.type) or (place < 2 and field.name == DEVICE) else _typed(field)
        for place, field in enumerate(schema)
    )


def _typed(field: pa.Field) -> pa.Field:
    kind = LogicalType.BLOB.name if pa.types.is_binary(field.type) else type_name_of(field)
    return field.with_name(f"{field.name.removesuffix(f'({type_name_of(field)})').removesuffix(f'({kind})')}({kind})")


def is_part(pages: Sequence[pa.Table]) -> bool:
    if sum(int(text_sizes_in(page).sum()) for page in pages) >= PART_TEXT_BYTES:
        return True
    return sum(map(len, pages)) >= PART_ROWS or sum(each.nbytes for each in pages) >= PART_BYTES


def _gathered(tables: Iterator[pa.Table]) -> Iterator[pa.Table]:
    """Join pages to row groups of a useful size."""
    waiting: list[pa.Table] = []
    for table in tables:
        waiting.append(table)
        if is_part(waiting):
            yield pa.concat_tables(waiting)
            waiting = []
    if waiting:
        yield pa.concat_tables(waiting)


def _in_json(column: pa.ChunkedArray) -> list[Any]:
    values: list[Any] = (
        time_texts(column) if pa.types.is_timestamp(column.type) else as_digits(plain_floats(column))
    ).to_pylist()
    if pa.types.is_decimal(column.type):
        return [None if value is None else (float if column.type.scale else int)(value) for value in values]
    if not pa.types.is_floating(column.type):
        return values
    return [str(value) if value is not None and not math.isfinite(value) else value for value in values]
