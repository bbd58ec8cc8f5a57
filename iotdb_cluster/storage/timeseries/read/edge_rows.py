"""Builds a device's first or last row in a row group from the file's statistics. Only text columns are decoded.

A file is sorted by device. So the newest row of all devices lies in all its row groups, and reading it would decode the
whole file.
"""

from collections.abc import Sequence

import numpy as np

from iotdb_cluster.columns.blocks import ENDS, ColumnKey, DeviceRows
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import blank
from iotdb_cluster.storage.timeseries.read.chunks import DEVICE, FIRST, LAST, NUMBER, FileSource
from iotdb_cluster.storage.timeseries.read.database_reader import DatabaseReader
from iotdb_cluster.types.schema import DataType


def with_edge_rows(reader: DatabaseReader, parts: Positions, keys: Sequence[ColumnKey]) -> Positions:
    """Replace row ranges (parts) of files whose first or last row alone is wanted by rows built from statistics.

    A range stays if it has no statistics, or if its row may be deleted, replaced or have cells in another source.
    The new rows are in memory, and have only the columns `keys`.
    """
    tables = [reader.in_memory(parts)]
    for file, own in reader.files(parts):
        is_edge = _are_edges(reader, file, own)
        edges = own[is_edge]
        if len(edges):
            tables += [own[~is_edge], reader.add_rows(_rows_of(reader, file, edges, keys))]
        else:
            tables.append(own)
    return np.concatenate(tables)


def _are_edges(reader: DatabaseReader, file: FileSource, parts: Positions) -> Mask:
    stored = file.reader.index.parts
    numbers = parts[:, NUMBER]
    is_edge: Mask = (parts[:, FIRST] == stored.max_time[numbers]) | (parts[:, LAST] == stored.min_time[numbers])
    is_edge &= file.has_statistics(stored.rows[numbers])
    return is_edge & reader.is_untouched(file, parts) & ~reader.may_share_rows(parts)


def _rows_of(reader: DatabaseReader, file: FileSource, edges: Positions, keys: Sequence[ColumnKey]) -> DeviceRows:
    edges = edges[np.lexsort((edges[:, FIRST], edges[:, DEVICE]))]
    times = edges[:, FIRST].copy()
    columns = {}
    for key in keys:
        if key[1] is DataType.TEXT:
            if not file.is_empty(edges, key):
                columns[key] = _texts_of(reader, file, edges, key)
            continue
        found = file.statistics(edges, key, ("first", "last"))
        if found is None:
            continue
        # A series has a value in the row only if its own first or last point has that time.
        is_last = found.last == times[found.runs]
        values = blank(len(edges), key[1])
        values[found.runs] = np.where(is_last, found.partials["last"], found.partials["first"])
        valid = np.zeros(len(edges), np.bool_)
        valid[found.runs] = is_last | (found.first == times[found.runs])
        columns[key] = Column(values, valid)
    places, counts = np.unique(edges[:, DEVICE], return_counts=True)
    devices = tuple(map(reader.devices.__getitem__, places.tolist()))
    return DeviceRows(devices, counts.cumsum().astype(ENDS), times, columns)


def _texts_of(reader: DatabaseReader, file: FileSource, edges: Positions, key: ColumnKey) -> Column:
    """Read a text column's value in the first or last row of each row range in `edges`, as statistics have no strings.

    The file's index gives the position of each of these rows.
    """
    stored = file.reader.index.parts
    values, valid = blank(len(edges), key[1]), np.ones(len(edges), np.bool_)
    end = 0
    for chunk in reader.chunks(edges):
        begin, end = end, end + len(chunk.parts)
        numbers = chunk.parts[:, NUMBER]
        is_last = chunk.parts[:, FIRST] == stored.max_time[numbers]
        rows = stored.first_row[numbers] + np.where(is_last, stored.rows[numbers] - 1, 0)
        (column,) = file.columns(chunk.number, [key], keep=True)
        assert column is not None, "the column has values"
        chosen = column.where(rows)
        values[begin:end] = chosen.values
        if chosen.valid is not None:
            valid[begin:end] = chosen.valid
    return Column(values, valid)
