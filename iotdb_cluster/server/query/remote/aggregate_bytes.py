"""Partial aggregates of one series as bytes between nodes. They contain only windows with points.

The columns are: numbers of the windows, numbers of points, first times, last times. Then follow those of sums, least,
greatest, first and last values that the functions need. Each column is an i32 length and its bytes. Numbers are
big-endian, values are packed as in a tablet.
"""

from collections.abc import Iterable

import numpy as np

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob
from iotdb_cluster.server.query.functions.partial_aggregates import Function, PartialAggregates
from iotdb_cluster.server.query.functions.windows import Grid
from iotdb_cluster.server.query.result_bytes import packed_values
from iotdb_cluster.storage.columns.values import Values, native, unpacked_column
from iotdb_cluster.types.schema import DataType

MAX_CELLS = 131_072
"""The most windows times series in one call. It keeps answers much smaller than a frame, except for TEXT values."""


def encode_aggregates(aggregates: PartialAggregates) -> bytes:
    """Encode the windows that have points."""
    at = np.flatnonzero(aggregates.count)
    columns = [packed_values(at, DataType.INT64)]
    columns += [packed_values(values[at], data_type) for _, values, data_type in _columns(aggregates)]
    return b"".join(map(blob, columns))


def decode_aggregates(
    data: bytes, data_type: DataType, grid: Grid, functions: frozenset[Function]
) -> PartialAggregates:
    """Decode partial aggregates. Raises `MalformedInput` for bytes that do not fit these windows."""
    reader = PayloadReader(data, "gathered")
    packed = reader.blob()
    rows = len(packed) // 8
    at = native(unpacked_column(packed, DataType.INT64, rows, "windows"), DataType.INT64)
    if rows and (at[0] < 0 or at[-1] >= grid.count or (np.diff(at) <= 0).any()):
        raise MalformedInput(f"gathered: windows that are not ascending within {grid.count}")
    aggregates = PartialAggregates(data_type, grid, functions)
    for name, values, of_type in _columns(aggregates):
        values[at] = native(unpacked_column(reader.blob(), of_type, rows, name), of_type)
    reader.expect_end()
    if (aggregates.count[at] <= 0).any() or (aggregates.min_time[at] > aggregates.max_time[at]).any():
        raise MalformedInput("gathered: a window without points, or whose last point is before its first")
    return aggregates


def _columns(aggregates: PartialAggregates) -> Iterable[tuple[str, Values, DataType]]:
    """The columns after the numbers of the windows: name, values of all windows, type."""
    yield "count", aggregates.count, DataType.INT64
    yield "min_time", aggregates.min_time, DataType.INT64
    yield "max_time", aggregates.max_time, DataType.INT64
    for name, values in aggregates.partials.items():
        yield name, values, DataType.DOUBLE if name == "sum" else aggregates.data_type
