"""Rows whose values already have the data types of their series.

The constants of INSERT statements, and values that clients send as strings, are converted to such rows.
"""

from collections.abc import Sequence
from typing import NamedTuple, cast

import numpy as np

from iotdb_cluster.columns.shapes import Shapes
from iotdb_cluster.columns.values import PACKED, Value, array_of
from iotdb_cluster.server.query.functions.sql_types import SqlType, stored_as
from iotdb_cluster.server.requests.ingest.layout import RowBlocks, RowColumn, layout_of
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType, properties_of
from iotdb_cluster.types.write_rules import CURRENT_WRITES


class TypedRow(NamedTuple):
    """A row with typed columns, and one value from `packed_cells` for each. A row without columns is not written."""

    device: str
    time: int
    columns: tuple[RowColumn, ...]
    values: Sequence[bytes]


def column_for(name: str, kind: SqlType, *, is_aligned: bool) -> RowColumn:
    """Describe the column that writes to a series of this type, with the properties needed to create the series."""
    return RowColumn(name, stored_as(kind), properties_of(kind, aligned=is_aligned))


def packed_cells(values: Sequence[Value], kind: SqlType) -> Sequence[bytes]:
    """Encode each value as the bytes that it has in a client's `insertRecord`, but strings without their length."""
    data_type = stored_as(kind)
    if data_type is DataType.TEXT:
        return cast(Sequence[bytes], values)
    data, width = array_of(list(values), data_type).astype(PACKED[data_type]).tobytes(), WIDTH_BYTES[data_type]
    return [data[at : at + width] for at in range(0, len(data), width)]


def blocks_of_typed_rows(rows: Sequence[TypedRow]) -> RowBlocks:
    counts = np.fromiter([len(row.columns) for row in rows], np.int64, len(rows))
    kinds: dict[tuple[RowColumn, ...], int] = {}
    kind_of = [kinds.setdefault(row.columns, len(kinds)) for row in rows]
    shapes = Shapes.of(list(kinds))
    shapes = shapes.with_last_of_each([column.name for column in shapes.fields])
    layout = layout_of([row.device for row in rows], counts, shapes, np.array(kind_of, np.int64), {}, CURRENT_WRITES)
    return layout.filled_with([row.time for row in rows], [value for row in rows for value in row.values])
