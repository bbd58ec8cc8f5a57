"""Writes the tables of a result as CSV, for `export`, `read`, `sql` and the gateway."""

import io
import re
from collections.abc import Callable, Collection, Iterator
from itertools import chain
from typing import Any

import pyarrow as pa
import pyarrow.csv

from iotdb_cluster.apps.import_export.binary_columns import as_digits
from iotdb_cluster.apps.import_export.guard import guarded_tables
from iotdb_cluster.client.encoding.time_texts import time_texts
from iotdb_cluster.types.helpers.sizes import KIB, MIB

OFFSET_HEADING = "UTC offset"
"""The column in which a download of the console has the offset of each local time, as in `UTC+01:00`."""

SLICE_BYTES = 2 * MIB
_SLICE_BYTES_PER_COLUMN = 256 * KIB
"""Each slice costs time for each column, so those of a wide table are larger."""

_QUOTED_CELL = re.compile(rb'(?:"[^"]*")+')
_NEEDLESSLY_QUOTED = re.compile(rb'"[^",\r\n]+"')


def csv_of(
    schema: pa.Schema, tables: Iterator[pa.Table], *, time_places: Collection[int] = (), guard: bool = False
) -> Iterator[bytes]:
    """Yield CSV in chunks: first the headings, and then the rows of the tables. Bytes are written as 0x0aff.

    The timestamps in the columns at `time_places` are written in ISO 8601. `guard` puts an apostrophe before strings
    that a spreadsheet would run as formulas. That step comes first, so that a time before the year 1, which is a
    negative number, gets no apostrophe.
    """
    if guard:
        schema, tables = guarded_tables(schema, tables)
    written = pa.schema(
        field.with_type(pa.string()) if place in time_places or pa.types.is_binary(field.type) else field
        for place, field in enumerate(schema)
    )

    def converted(table: pa.Table) -> pa.Table:
        columns = [
            time_texts(column) if place in time_places else as_digits(column)
            for place, column in enumerate(table.columns)
        ]
        return pa.table(columns, schema=written)

    return written_parts(pyarrow.csv.CSVWriter, written, map(converted, chain.from_iterable(map(_slices_of, tables))))


def _slices_of(table: pa.Table) -> Iterator[pa.Table]:
    """Divide a table of long strings into slices, because its CSV is copied several times on the way to a client."""
    slice_bytes = max(SLICE_BYTES, _SLICE_BYTES_PER_COLUMN * table.num_columns)
    size_bytes = table.nbytes
    if size_bytes <= slice_bytes or not len(table):
        return iter([table])
    rows = max(1, len(table) * slice_bytes // size_bytes)
    return (table.slice(low, rows) for low in range(0, len(table), rows))


def with_few_quotes(chunk: bytes) -> bytes:
    """Remove the quotes that a chunk of `csv_of` does not need, for tools such as `cut`. Arrow quotes every string."""
    return _QUOTED_CELL.sub(lambda cell: cell[0][1:-1] if _NEEDLESSLY_QUOTED.fullmatch(cell[0]) else cell[0], chunk)


def written_parts(writer_of: Callable[..., Any], schema: pa.Schema, tables: Iterator[pa.Table]) -> Iterator[bytes]:
    """Pass tables through one of Arrow's writers, and yield its output as soon as each table is written."""
    out = io.BytesIO()
    with writer_of(out, schema) as writer:
        yield out.getvalue()
        for table in tables:
            out.truncate(out.seek(0))
            writer.write_table(table)
            yield out.getvalue()
        out.truncate(out.seek(0))
    yield out.getvalue()
