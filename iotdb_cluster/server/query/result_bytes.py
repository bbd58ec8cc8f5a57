"""Encodes rows as clients read them (docs/internals/wire/client-2020.md, "Result bytes").

Nodes use the same form among each other.
"""

from dataclasses import dataclass
from operator import attrgetter

import numpy as np

from iotdb_cluster.columns.values import PACKED, PACKED_TIME, Values
from iotdb_cluster.server.query.rows import DataTypes, Rows
from iotdb_cluster.types.helpers.bits import every_bit
from iotdb_cluster.types.schema import DataType

LENGTH_BYTES = 4
TIME_BYTES = 8
_MANY_COLUMNS = 8
_SHORT_ROWS = 1_000
_ITEM_BYTES = attrgetter("itemsize")


@dataclass(frozen=True, slots=True)
class PackedRows:
    """The three buffers of a `TSQueryDataSet`. The lists have an item for each column, even without rows."""

    time: bytes
    values: tuple[bytes, ...]
    bitmaps: tuple[bytes, ...]


def packed_rows(rows: Rows, data_types: DataTypes) -> PackedRows:
    """Pack rows: big-endian times, and for each column its values without nulls and a bitmap of the non-null rows."""
    count = len(rows)
    every = every_bit(count)
    if _is_matrix(rows, data_types):
        data = packed_values(np.concatenate([column.values for column in rows.columns]), data_types[0])
        size = len(data) // len(data_types)
        parts = tuple([data[at : at + size] for at in range(0, len(data), size)])
        return PackedRows(rows.times.astype(PACKED_TIME).tobytes(), parts, (every,) * len(parts))
    values: list[bytes] = []
    bitmaps: list[bytes] = []
    for column, data_type in zip(rows.columns, data_types, strict=True):
        present = column.values if column.valid is None else column.values[column.valid]
        values.append(packed_values(present, data_type))
        bitmaps.append(every if column.valid is None else np.packbits(column.valid).tobytes())
    return PackedRows(rows.times.astype(PACKED_TIME).tobytes(), tuple(values), tuple(bitmaps))


def _is_matrix(rows: Rows, data_types: DataTypes) -> bool:
    """Tell whether the rows are many short columns of one type other than TEXT, without nulls.

    Such columns can all be packed in a single conversion.
    """
    return (
        len(rows.columns) == len(data_types) >= _MANY_COLUMNS
        and 0 < len(rows) <= _SHORT_ROWS
        and len(set(data_types)) == 1
        and data_types[0] is not DataType.TEXT
        and not [column for column in rows.columns if column.valid is not None]
    )


def packed_column(rows: Rows, data_type: DataType) -> tuple[bytes, bytes]:
    """Pack times and values of rows with one column, for a result with DISABLE ALIGN."""
    points = rows.columns[0].present(rows.times)
    return points.times.astype(PACKED_TIME).tobytes(), packed_values(points.values, data_type)


def rows_that_fit(rows: Rows, max_bytes: int) -> tuple[int, int]:
    """Estimate how many of the first rows fit into `max_bytes` when packed, and return that number and their size.

    The estimate counts null cells like values, and the bitmaps of the columns in whole bytes per row.
    """
    arrays = [column.values for column in rows.columns]
    texts = [values for values in arrays if values.dtype.hasobject]
    width = TIME_BYTES + max(1, -(-len(arrays) // 8)) + sum(map(_ITEM_BYTES, arrays))
    width += sum([LENGTH_BYTES - each.itemsize for each in texts])
    if not texts:
        fitting = max(0, min(len(rows), max_bytes // width))
        return fitting, fitting * width
    sizes = np.full(len(rows), width, np.int64)
    for values in texts:
        sizes += np.fromiter(map(len, values), np.int64, len(values))
    ends = np.cumsum(sizes)
    fitting = int(np.searchsorted(ends, max_bytes, "right"))
    return fitting, int(ends[fitting - 1]) if fitting else 0


def packed_values(values: Values, data_type: DataType) -> bytes:
    """Pack values without separators, big-endian. Each TEXT has its length in front."""
    if data_type is DataType.TEXT:
        return b"".join([len(value).to_bytes(4, "big") + value for value in values])
    return values.astype(PACKED[data_type]).tobytes()
