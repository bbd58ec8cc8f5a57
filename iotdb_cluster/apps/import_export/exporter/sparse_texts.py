"""Writes the points of sparse series as CSV or line protocol, with the same bytes as the writers of tables.

Each point becomes a text, and the texts of all points in the order of the file are its content. So the work follows
from the points, apart from the commas of empty cells, which are repeated in bulk.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import BinaryIO

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.binary_columns import as_digits
from iotdb_cluster.apps.import_export.exporter.formats import write_csv
from iotdb_cluster.apps.import_export.exporter.lines import LineExport, times_in_ns
from iotdb_cluster.apps.import_export.exporter.series_columns import SeriesColumn, concatenated, series_columns
from iotdb_cluster.apps.import_export.exporter.sparse_series import ListedRows, SparseSeries
from iotdb_cluster.apps.import_export.guard import guarded_texts
from iotdb_cluster.client.encoding.time_texts import time_texts
from iotdb_cluster.columns.arrow_arrays import column_to_arrow
from iotdb_cluster.columns.frames import Column, last_of_equal
from iotdb_cluster.columns.runs import Positions, equal_numbers
from iotdb_cluster.columns.sparse import Cells
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.write_limits import ROW_FIELDS_MAX

_CSV_CELLS = 1 << 24
_LINE_ROWS = 1 << 16
"""The cells of CSV, and the rows of line protocol, that are converted at a time."""


def write_sparse_csv(
    series: SparseSeries, schema: pa.Schema, all_rows: Iterable[ListedRows], out: BinaryIO, *, guard: bool
) -> int:
    """Write what `write_csv` would for the same rows, and return their number. `schema` has the final headings."""
    write_csv(schema, iter(()), out)
    is_binary = np.array(list(map(pa.types.is_binary, schema.types)))
    count = 0
    for rows in _in_pieces(all_rows, max(1, _CSV_CELLS // len(schema))):
        row_numbers = np.arange(len(rows.times))
        times = _quoted(time_texts(pa.chunked_array([series.time_array(rows.times)]))).combine_chunks()
        # The end of a line counts as a cell after the last comma.
        parts: list[tuple[Positions, np.ndarray, pa.Array]] = [
            (row_numbers, np.zeros_like(row_numbers), times),
            (row_numbers, np.full_like(row_numbers, len(schema)), pa.repeat("\n", len(row_numbers))),
        ]
        for data_type, cells in rows.columns.cells.items():
            for binary, positions in equal_numbers(is_binary[cells.columns].astype(np.int64)):
                own = cells.where(positions)
                parts.append((own.rows, own.columns, _csv_texts(own, data_type, is_binary=bool(binary), guard=guard)))
        _, places, texts = _in_order(parts, len(schema) + 1)
        commas = np.diff(np.minimum(places, len(schema) - 1), prepend=0).clip(0)
        out.write(_bytes_of(concatenated(pc.binary_repeat(",", pa.array(commas)), texts)))
        count += len(row_numbers)
    return count


def _csv_texts(cells: Cells, data_type: DataType, *, is_binary: bool, guard: bool) -> pa.Array:
    values = column_to_arrow(Column(cells.values), data_type, binary=is_binary)
    if data_type is not DataType.TEXT:
        return values.cast(pa.string())
    if is_binary:
        return _quoted(as_digits(values).combine_chunks())
    return _quoted(guarded_texts(values) if guard else values)


def _quoted(texts: pa.Array) -> pa.Array:
    return concatenated('"', pc.replace_substring(texts, '"', '""'), '"')


class SparseLines:
    """Writes sparse series as line protocol. `export` names the series, formats their values and checks them."""

    def __init__(self, export: LineExport, series: SparseSeries) -> None:
        self._export = export
        self._series = series
        self._columns = {column.place: column for column in series_columns(series.schema, "line protocol")}
        self._devices = list(dict.fromkeys(column.device for column in self._columns.values()))
        self._type_names = sorted({column.type_name for column in self._columns.values()})
        numbers = {device: number for number, device in enumerate(self._devices)}
        self._device_of = np.array([0, *(numbers[column.device] for column in self._columns.values())])
        self._type_of = np.array([0, *(self._type_names.index(column.type_name) for column in self._columns.values())])
        self._keys = [""] * len(series.schema)
        """For each place in the schema, the text `key=`. It is empty until the series has a point."""
        self._is_named = np.zeros(len(self._keys), np.bool_)

    def write(self, all_rows: Iterable[ListedRows], out: BinaryIO) -> int:
        """Write a line for each device and time, and return the number of lines. Raises `CommandRefused`."""
        count = 0
        for rows in _in_pieces(all_rows, _LINE_ROWS):
            lines, line_count = self._lines(rows)
            if not count:
                out.write(self._export.preamble().encode())
            out.write(_bytes_of(lines))
            count += line_count
        self._export.give_notes()
        return count

    def _lines(self, rows: ListedRows) -> tuple[pa.Array, int]:
        """Return a text for each point, which together are the lines, and the number of these lines."""
        times = self._series.time_array(rows.times)
        parts = []
        for data_type, cells in rows.columns.cells.items():
            for _, positions in equal_numbers(self._type_of[cells.columns]):
                own = cells.where(positions)
                line_numbers = self._device_of[own.columns] * len(times) + own.rows
                parts.append((line_numbers, own.columns, self._values(own, data_type, times)))
        line_of, places, values = _in_order(parts, len(self._keys))
        for place in np.unique(places[~self._is_named[places]]).tolist():
            self._keys[place] = self._export.key_of(self._columns[place].device, self._columns[place])
        self._is_named[places] = True
        is_last = last_of_equal(line_of)
        # A row of more series than a line may have fields takes several lines.
        is_last |= (np.arange(len(line_of)) - line_of.searchsorted(line_of)) % ROW_FIELDS_MAX == ROW_FIELDS_MAX - 1
        is_first = np.append(True, is_last[:-1])
        device_of, row_of = np.divmod(line_of, len(times))
        heads = [","] * (len(self._devices) + 1)
        times_ns = []
        for number, points in equal_numbers(device_of):
            heads[number] = f"{self._export.head_of(self._devices[number])} "
            times_ns.append(times_in_ns(self._devices[number], times.take(row_of[points])))
        before = pa.array(heads).take(np.where(is_first, device_of, len(self._devices)))
        after = pc.if_else(is_last, concatenated(" ", pa.concat_arrays(times_ns).cast(pa.string()), "\n"), "")
        return concatenated(before, pa.array(self._keys).take(places), values, after), int(is_last.sum())

    def _values(self, cells: Cells, data_type: DataType, times: pa.Array) -> pa.Array:
        """Format values of many series that have the same type name."""

        def texts_of(column: SeriesColumn, own: Cells) -> pa.Array:
            values = column_to_arrow(Column(own.values), data_type, binary=True)
            return self._export.value_texts(column.device, column, times.take(own.rows), values)

        def check_each_series() -> None:
            # A refusal or a note must name the right series.
            for place, positions in equal_numbers(cells.columns.astype(np.int64)):
                texts_of(self._columns[place], cells.where(positions))

        try:
            texts = texts_of(self._columns[cells.columns.item(0)], cells)
        except CommandRefused:
            check_each_series()
            raise
        if data_type is DataType.TEXT and any(b"\n" in text for text in cells.values.tolist()):
            check_each_series()
        return texts


def _in_pieces(all_rows: Iterable[ListedRows], size: int) -> Iterator[ListedRows]:
    for times, columns in all_rows:
        for low in range(0, len(times), size):
            high = min(low + size, len(times))
            yield ListedRows(times[low:high], columns.slice(low, high))


def _in_order(
    parts: Sequence[tuple[Positions, np.ndarray, pa.Array]], width: int
) -> tuple[Positions, Positions, pa.Array]:
    """Join parts that have the line, the place within the line and the text of some cells, and sort all three."""
    lines, places = (np.concatenate([part[at] for part in parts]) for at in (0, 1))
    order = np.argsort(lines * width + places, kind="stable")
    return lines[order], places[order], pa.concat_arrays([texts for _, _, texts in parts]).take(order)


def _bytes_of(texts: pa.Array) -> pa.Buffer:
    """Return all strings of a newly computed array, one after the other."""
    return texts.buffers()[2][: pc.sum(pc.binary_length(texts)).as_py()]
