"""Measures decoded rows in bytes. A count of rows or cells bounds no memory, because a string may have megabytes."""

from collections.abc import Iterator

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.sparse import Cells, SparseColumns
from iotdb_cluster.columns.values import Values
from iotdb_cluster.types.schema import DataType

_OBJECT_BYTES = 40
"""The estimated memory of a `bytes` object without its content."""


def has_texts(rows: DeviceRows) -> bool:
    return next(_texts_of(rows), None) is not None


def text_sizes(rows: DeviceRows) -> NDArray[np.int64]:
    """Return the total length of the strings in each row."""
    sizes = np.zeros(len(rows), np.int64)
    if not isinstance(rows.columns, SparseColumns):
        for texts in _texts_of(rows):
            sizes += _lengths(texts)
    elif (cells := rows.columns.cells.get(DataType.TEXT)) is not None:
        np.add.at(sizes, cells.rows, _lengths(cells.values))
    return sizes


def text_bytes(rows: DeviceRows) -> int:
    """Return the total length of all strings."""
    return sum([sum(map(len, texts.tolist())) for texts in _texts_of(rows)])


def memory_bytes(rows: DeviceRows) -> int:
    """Return the memory of rows that were read from a file. Equal strings there are mostly one object."""
    arrays: list[Values | None] = [rows.times]
    if isinstance(rows.columns, SparseColumns):
        for cells in rows.columns.cells.values():
            arrays += [cells.rows, cells.columns, cells.values]
    else:
        for column in rows.columns.values():
            arrays += [column.values, column.valid]
    size = sum([array.nbytes for array in arrays if array is not None])
    for texts in _texts_of(rows):
        listed = texts.tolist()
        objects = dict(zip(map(id, listed), listed, strict=True))
        size += sum(map(len, objects.values())) + _OBJECT_BYTES * len(objects)
    return size


def copied(rows: DeviceRows, low: int, high: int) -> DeviceRows:
    """Return rows `low` to `high`, at least one. Unlike a slice, they do not keep the other rows in memory."""
    part = rows.slice(low, high)
    if isinstance(part.columns, SparseColumns):
        cells = {
            data_type: Cells(own.names, own.rows, own.columns.copy(), own.values.copy())
            for data_type, own in part.columns.cells.items()
        }
        return DeviceRows(part.devices, part.ends, part.times.copy(), SparseColumns(len(part), cells))
    columns = {
        key: Column(column.values.copy(), None if column.valid is None else column.valid.copy())
        for key, column in part.columns.items()
    }
    return DeviceRows(part.devices, part.ends, part.times.copy(), columns)


def _texts_of(rows: DeviceRows) -> Iterator[Values]:
    if not isinstance(rows.columns, SparseColumns):
        yield from (rows.columns[key].values for key in rows.columns if key[1] is DataType.TEXT)
    elif DataType.TEXT in rows.columns.cells:
        yield rows.columns.cells[DataType.TEXT].values


def _lengths(texts: Values) -> NDArray[np.int64]:
    return np.fromiter(map(len, texts.tolist()), np.int64, len(texts))
