"""Writes a result as InfluxDB's line protocol (docs/import.md, "Line protocol")."""

from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from typing import BinaryIO

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.exporter.line_names import LineNames, cannot_hold
from iotdb_cluster.apps.import_export.exporter.series_columns import (
    SeriesColumn,
    concatenated,
    date_texts,
    is_by_device,
    series_columns,
)
from iotdb_cluster.client.encoding.time_texts import time_texts
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.path_parts import POLICY_SIGN
from iotdb_cluster.types.paths import series_path, stored_path
from iotdb_cluster.types.precision import GREATEST_TIME, Precision
from iotdb_cluster.types.schema import LogicalType
from iotdb_cluster.types.write_limits import ROW_FIELDS_MAX

_FIELD_TYPES = {
    "BOOLEAN": "boolean",
    **dict.fromkeys(("INT32", "INT64", "TIMESTAMP"), "integer"),
    **dict.fromkeys(("FLOAT", "DOUBLE"), "decimal"),
    **dict.fromkeys(("TEXT", "STRING", "DATE"), "string"),
}
_TIME_MAX_NS = GREATEST_TIME - 1
"""InfluxDB accepts timestamps up to this many nanoseconds before or after 1970."""
_PIECE_CELLS = 1 << 17
"""The number of values that are converted at a time.

Each repeats the name of its field, so the text is many times larger.
"""


class LineExport:
    """Writes the result of one query as a file of line protocol."""

    def __init__(self, tag_keys: TagKeys, on_note: Callable[[str], None]) -> None:
        self._on_note = on_note
        self._names = LineNames(tag_keys)
        self._series_with_line_break = ""

    def write(self, schema: pa.Schema, tables: Iterator[pa.Table], out: BinaryIO) -> int:
        """Write a line for each device and time that has a value, and return the number of lines.

        Raises `CommandRefused`.
        """
        columns = series_columns(schema, "line protocol")
        count = 0
        for table in tables:
            for device, own_columns, rows in _by_device(table, columns):
                step = max(1, _PIECE_CELLS // len(rows.schema))
                for first in range(0, len(rows), step):
                    lines = self._lines(device, own_columns, rows.slice(first, step))
                    if lines and not count:
                        out.write(self.preamble().encode())
                    out.writelines(lines)
                    count += len(lines)
        self.give_notes()
        return count

    def give_notes(self) -> None:
        for note in self._notes():
            self._on_note(note)

    def _notes(self) -> Iterator[str]:
        """Yield what the user must know before loading the file: renamed devices, and line breaks in strings."""
        if self._names.renamed:
            device, measurement = self._names.renamed
            yield f"devices without tag keys are measurements of their own: {path_text(device)} is {measurement!r}"
        if self._series_with_line_break:
            yield (
                f"{path_text(self._series_with_line_break)} has strings with line breaks, which 'influx -import' "
                "changes: send the file to /write instead"
            )

    def preamble(self) -> str:
        """Return the comments that begin the file.

        The title tells `import` the unit of the timestamps, and `influx -import` needs the other lines.
        """
        database, _, policy = self._names.database.partition(POLICY_SIGN)
        of_policy = f"# CONTEXT-RETENTION-POLICY:{policy}\n" if policy else ""
        return f"# INFLUXDB EXPORT: in nanoseconds\n# DML\n# CONTEXT-DATABASE:{database}\n{of_policy}"

    def _lines(self, device: str, columns: Sequence[SeriesColumn], rows: pa.Table) -> list[bytes]:
        """Format the rows of one device as lines. `rows` has the timestamps, and then the values of `columns`."""
        times = rows.column(0)
        fields = [
            self._fields(device, column, times, values)
            for column, values in zip(columns, rows.columns[1:], strict=True)
            if values.null_count < len(values)
        ]
        # A row of more series than a line may have fields takes several lines.
        parts = (fields[low : low + ROW_FIELDS_MAX] for low in range(0, len(fields), ROW_FIELDS_MAX))
        return [line for part in parts for line in self._lines_of_fields(device, times, part)]

    def _lines_of_fields(self, device: str, times: pa.ChunkedArray, fields: Sequence[pa.ChunkedArray]) -> list[bytes]:
        joined = pc.binary_join_element_wise(*fields, "", null_handling="replace")
        has_values = pc.not_equal(joined, "")
        listed = pc.utf8_slice_codeunits(joined.filter(has_values), len(","))
        times_ns = times_in_ns(device, times.filter(has_values)).cast(pa.string())
        lines = concatenated(f"{self.head_of(device)} ", listed, " ", times_ns, "\n")
        return list(lines.cast(pa.binary()).to_pylist())

    def _fields(
        self, device: str, column: SeriesColumn, times: pa.ChunkedArray, values: pa.ChunkedArray
    ) -> pa.ChunkedArray:
        """Return the string `,key=value` for each value of one series, and null for each gap."""
        texts = self.value_texts(device, column, times, values)
        return concatenated(f",{self.key_of(device, column)}", texts)

    def head_of(self, device: str) -> str:
        """Return the start of a device's lines: its measurement and its tags. Raises `CommandRefused`."""
        return self._names.head_of(device)

    def key_of(self, device: str, column: SeriesColumn) -> str:
        """Return the string `key=` for a series whose values were formatted. Raises `CommandRefused`."""
        return f"{self._names.field_of(device, column.measurement, _FIELD_TYPES[column.type_name])}="

    def value_texts(
        self, device: str, column: SeriesColumn, times: pa.ChunkedArray, values: pa.ChunkedArray
    ) -> pa.ChunkedArray:
        """Format the values of one series, with null for each gap. Raises `CommandRefused`."""
        series = series_path(device, column.measurement)
        if pa.types.is_binary(values.type):
            values = _as_strings(series, column, values)
        field_type = _FIELD_TYPES[column.type_name]
        if field_type == "integer":
            return concatenated(values.cast(pa.int64()).cast(pa.string()), "i")
        if field_type == "string":
            strings = date_texts(values) if column.type_name == LogicalType.DATE.name else values
            if pc.any(pc.match_substring(strings, "\n")).as_py():
                self._series_with_line_break = series
            return concatenated('"', pc.replace_substring_regex(strings, r'["\\]', r"\\\0"), '"')
        if field_type == "decimal" and (row := pc.index(pc.is_finite(values), False).as_py()) >= 0:
            time = time_texts(times.slice(row, 1))[0]
            raise cannot_hold(series, f"it is {values[row]} at {time}. Leave such points out, or export it as Parquet")
        return values.cast(pa.string())


def _by_device(table: pa.Table, columns: list[SeriesColumn]) -> Iterator[tuple[str, list[SeriesColumn], pa.Table]]:
    """Split a table by device. Yields each device, its columns, and a table with the times and then those columns."""
    if is_by_device(table.schema):
        ordered = table.take(pc.sort_indices(table.column(1)))
        runs = pc.run_end_encode(ordered.column(1).combine_chunks())
        rows = ordered.remove_column(1)
        bounds = pairwise([0, *runs.run_ends.to_pylist()])
        for device, (first, end) in zip(runs.values.to_pylist(), bounds, strict=True):
            yield stored_path(device), columns, rows.slice(first, end - first)
        return
    of_device: dict[str, list[SeriesColumn]] = {}
    for column in columns:
        of_device.setdefault(column.device, []).append(column)
    for device, own_columns in of_device.items():
        yield device, own_columns, table.select([0, *(column.place for column in own_columns)])


def _as_strings(series: str, column: SeriesColumn, values: pa.ChunkedArray) -> pa.ChunkedArray:
    """Convert the binary values of one series to strings. Raises `CommandRefused` for a BLOB or for invalid UTF-8.

    A column of strings is binary if any of its devices has a string that is not UTF-8. The refusal names that device.
    """
    if column.type_name == LogicalType.BLOB.name:
        raise cannot_hold(series, "it is a BLOB. Leave it out, or export it as Parquet")
    try:
        return values.cast(pa.string())
    except pa.ArrowInvalid:
        raise cannot_hold(series, "it has strings that are not UTF-8. Leave it out, or export it as Parquet") from None


def times_in_ns(device: str, times: pa.ChunkedArray) -> pa.ChunkedArray:
    unit_ns = 10**9 // Precision(times.type.unit).per_second
    numbers = times.cast(pa.int64())
    for time in pc.min_max(numbers).as_py().values():
        if abs(time) * unit_ns > _TIME_MAX_NS:
            raise cannot_hold(device, f"its timestamp {time} is not {Precision.NS.span}. Leave it out with WHERE")
    return pc.multiply(numbers, unit_ns)
