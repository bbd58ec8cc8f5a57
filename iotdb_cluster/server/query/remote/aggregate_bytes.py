"""Partial aggregates of one series as bytes, for nodes up to 0.6.0. They contain only windows with points.

The columns are: numbers of the windows, numbers of points, first times, last times. Then follow those of sums, least,
greatest, first and last values that the functions need. Each column is an i32 length and its bytes. Numbers are
big-endian, values are packed as in a tablet.
"""

from collections.abc import Iterable

import numpy as np

from iotdb_cluster.protocol.payloads.reader import blob
from iotdb_cluster.server.query.functions.partial_aggregates import PartialAggregates
from iotdb_cluster.server.query.result_bytes import packed_values
from iotdb_cluster.storage.columns.values import Values
from iotdb_cluster.types.schema import DataType

MAX_CELLS = 131_072
"""The most windows times series in one call. It keeps answers much smaller than a frame, except for TEXT values."""


def encode_aggregates(aggregates: PartialAggregates) -> bytes:
    """Encode the windows that have points."""
    at = np.flatnonzero(aggregates.count)
    columns = [packed_values(at, DataType.INT64)]
    columns += [packed_values(values[at], data_type) for _, values, data_type in _columns(aggregates)]
    return b"".join(map(blob, columns))


def _columns(aggregates: PartialAggregates) -> Iterable[tuple[str, Values, DataType]]:
    """The columns after the numbers of the windows: name, values of all windows, type."""
    yield "count", aggregates.count, DataType.INT64
    yield "min_time", aggregates.min_time, DataType.INT64
    yield "max_time", aggregates.max_time, DataType.INT64
    for name, values in aggregates.partials.items():
        yield name, values, DataType.DOUBLE if name == "sum" else aggregates.data_type
