"""Writes the CSV that the import tool of IoTDB 2 reads (docs/import.md, "CSV for IoTDB").

That tool ends a cell at each comma without a backslash, also inside double quotes. It reports success after most
failures, so this module refuses whatever the tool would drop or rename.
"""

import re
from collections import Counter
from collections.abc import Iterator
from typing import BinaryIO

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.binary_columns import as_digits
from iotdb_cluster.apps.import_export.exporter.series_columns import (
    DEVICE,
    SeriesColumn,
    concatenated,
    date_texts,
    is_by_device,
    series_columns,
)
from iotdb_cluster.client.encoding.time_texts import time_texts
from iotdb_cluster.client.result import TIME
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.sql.names import quoted
from iotdb_cluster.types.paths import ROOT, name_of, nodes_of, stored_path
from iotdb_cluster.types.schema import LogicalType

_FORM = "the CSV of IoTDB's tool"
_ESCAPES = {"\\": "\\\\", ",": "\\,", "\n": "\\n", "\r": "\\r"}
_WORD = re.compile(r"[0-9A-Za-z_\u2e80-\u9fff]+")
_NUMBER = re.compile(r"[0-9]+(?:e[0-9]+[df]?)?|0*[1-9][0-9]*[dfl]", re.IGNORECASE)
"""Names that Java reads as numbers.

IoTDB needs backticks for these, and for names that do not match `_WORD`. Its tool fails on needless backticks.
"""
_RESERVED_NAMES = ("root", "time", "timestamp")
_NOT_IN_HEADING = re.compile(r"[\s(]", re.ASCII)
"""The characters that a heading cannot have.

IoTDB's tool removes blanks, and takes what follows the first parenthesis for the type.
"""


def write_iotdb_csv(schema: pa.Schema, tables: Iterator[pa.Table], out: BinaryIO) -> int:
    """Write rows as CSV for IoTDB, and return their number. Raises `CommandRefused` for what its tool cannot read."""
    columns = series_columns(schema, _FORM)
    _check_columns(schema, columns)
    has_devices = is_by_device(schema)
    headings = [TIME, DEVICE] if has_devices else [TIME]
    headings += map(_heading_of, columns)
    out.write(f"{','.join(headings)}\n".encode())
    count = 0
    for table in tables:
        cells = [_time_cells(table.column(0))]
        if has_devices:
            cells.append(_device_cells(table.column(1)))
        cells += [_value_cells(table.column(column.place), column.type_name) for column in columns]
        lines = pc.binary_join_element_wise(*cells, ",", null_handling="replace")
        out.writelines(f"{line}\n".encode() for line in lines.to_pylist())
        count += len(table)
    return count


def _check_columns(schema: pa.Schema, columns: list[SeriesColumn]) -> None:
    counts = Counter(map(_name_of, columns))
    for column in columns:
        name = _name_of(column)
        if _NOT_IN_HEADING.search(column.measurement):
            problem = "its name has a blank or a parenthesis. Rename it in a query with AS and ALIGN BY DEVICE"
        elif _NOT_IN_HEADING.search(column.device):
            problem = "its device has a blank or a parenthesis. Export a query with ALIGN BY DEVICE"
        elif counts[name] > 1:
            problem = "it has several columns. Select it once, and export devices with other types to another file"
        elif pa.types.is_binary(schema.field(column.place).type) and column.type_name != LogicalType.BLOB.name:
            problem = "it has strings that are not UTF-8. Leave it out, or export it as Parquet"
        else:
            continue
        raise CommandRefused(f"{_FORM} cannot hold {name}: {problem}")


def _name_of(column: SeriesColumn) -> str:
    measurement = _node_text(column.measurement)
    return f"{_device_text(column.device)}.{measurement}" if column.device else measurement


def _heading_of(column: SeriesColumn) -> str:
    heading = _escaped(f"{_name_of(column)}({column.type_name})")
    # The tool takes a backtick at the start of a cell for a quote of CSV. It ignores a blank in front of it.
    return f" {heading}" if heading.startswith("`") else heading


def _node_text(node: str) -> str:
    if node.lower() in _RESERVED_NAMES:
        raise CommandRefused(f"IoTDB does not allow the name {node} in a path: leave those series out, or rename them")
    return node if _WORD.fullmatch(node) and not _NUMBER.fullmatch(node) else quoted(name_of(node))


def _device_text(device: str) -> str:
    return ".".join([ROOT, *map(_node_text, nodes_of(device)[1:])])


def _escaped(text: str) -> str:
    return text.translate({ord(character): escape for character, escape in _ESCAPES.items()})


def _time_cells(times: pa.ChunkedArray) -> pa.ChunkedArray:
    """Format timestamps in milliseconds as ISO 8601, and finer ones as numbers, which IoTDB's tool does not round."""
    return time_texts(times) if times.type.unit == "ms" else times.cast(pa.int64()).cast(pa.string())


def _device_cells(devices: pa.ChunkedArray) -> pa.Array:
    encoded = devices.combine_chunks().dictionary_encode()
    cells = [_escaped(_device_text(stored_path(device))) for device in encoded.dictionary.to_pylist()]
    return pa.array(cells, pa.string()).take(encoded.indices)


def _value_cells(values: pa.ChunkedArray, type_name: str) -> pa.ChunkedArray:
    if type_name == LogicalType.DATE.name:
        return date_texts(values)
    if pa.types.is_binary(values.type):
        return as_digits(values)
    if pa.types.is_string(values.type):
        for character, escape in _ESCAPES.items():
            values = pc.replace_substring(values, character, escape)
        return concatenated('"', values, '"')
    if pa.types.is_timestamp(values.type):
        values = values.cast(pa.int64())
    texts = values.cast(pa.string())
    if pa.types.is_floating(values.type):
        return pc.if_else(pc.is_nan(values), "NaN", pc.replace_substring(texts, "inf", "Infinity"))
    return texts
