"""Writes the console's downloads: CSV that a spreadsheet opens as it is, and that `iotdb-cluster import` reads back.

A spreadsheet takes a time with an offset for a string, but without its offset a time is ambiguous. So the cells have
local times, and the offset has a column of its own, after the first column of times. A time in another column keeps its
offset only if it differs from that of the row. Some spreadsheets also need a space in place of the `T` of ISO 8601.
"""

import codecs
import re
from collections.abc import Iterator, Sequence

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.gateway.result_formats import BLOB, DATE, tables_of
from iotdb_cluster.apps.import_export.csv_output import OFFSET_HEADING, csv_of
from iotdb_cluster.client.encoding.time_texts import time_texts
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.paths import ROOT

_OFFSET = r"(?P<offset>Z|[+-]\d\d:\d\d)$"
_LAST_VALUE = re.compile(rb',"([-+.\w]+)",("(?:INT32|INT64|FLOAT|DOUBLE|BOOLEAN)"\n)')
"""Matches the end of a row of SELECT LAST whose value is no string. That query returns all values as strings."""


def download_of(session: InternalSession, sql: str) -> Iterator[bytes]:
    """Run a query, and yield its result as a download."""
    time_type = pa.timestamp(session.precision.value, normalised(session.time_zone))
    with session.query(sql) as result:
        schema, tables = tables_of(result, {BLOB: pa.string(), DATE: pa.string()})
        type_names = ["TIMESTAMP"] * result.has_time + list(result.type_names)
        places = [
            at for at, name in enumerate(type_names) if name == "TIMESTAMP" or pa.types.is_timestamp(schema[at].type)
        ]

        headings = list(map(_heading_of, schema.names, type_names, strict=True))

        def with_texts(table: pa.Table) -> pa.Table:
            columns = [
                time_texts(column.cast(time_type)) if at in places else column
                for at, column in enumerate(table.columns)
            ]
            return pa.table(columns, names=headings)

        is_last = headings[-2:] == ["Value", "DataType"]
        for part in spreadsheet_csv(with_texts(schema.empty_table()).schema, map(with_texts, tables), places):
            yield _LAST_VALUE.sub(rb",\1,\2", part) if is_last else part


def _heading_of(name: str, type_name: str) -> str:
    """Add the type to the path of a series whose values an import would otherwise take for strings."""
    return f"{name}({type_name})" if name.startswith(f"{ROOT}.") and type_name in (BLOB, DATE, "TIMESTAMP") else name


def spreadsheet_csv(schema: pa.Schema, tables: Iterator[pa.Table], time_places: Sequence[int]) -> Iterator[bytes]:
    """Yield tables as a download. The columns at `time_places` have times as strings, in ISO 8601 with an offset."""
    if time_places:
        schema = schema.insert(time_places[0] + 1, pa.field(OFFSET_HEADING, pa.string()))
        tables = (_with_local_times(table, time_places).cast(schema) for table in tables)
    parts = csv_of(schema, tables, guard=True)
    # Without a byte order mark, Excel does not read the file as UTF-8.
    yield codecs.BOM_UTF8 + next(parts)
    yield from parts


def _with_local_times(table: pa.Table, places: Sequence[int]) -> pa.Table:
    offsets = _offsets_of(table[places[0]])
    for place in places:
        times = table[place]
        has_offset_of_row = pc.equal(_offsets_of(times), offsets).fill_null(False)
        local = pc.if_else(has_offset_of_row, pc.replace_substring_regex(times, _OFFSET, ""), times)
        table = table.set_column(place, table.column_names[place], pc.replace_substring(local, "T", " "))
    # A spreadsheet would take `+01:00` alone for a formula.
    zones = pc.binary_join_element_wise("UTC", pc.replace_substring(offsets, "Z", "+00:00"), "")
    return table.add_column(places[0] + 1, OFFSET_HEADING, zones)


def _offsets_of(times: pa.ChunkedArray) -> pa.ChunkedArray:
    """Return the offset of each time. It is null for a time that has none, such as `infinity`."""
    return pc.struct_field(pc.extract_regex(times, _OFFSET), "offset")
