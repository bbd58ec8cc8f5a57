"""Encodes the partial aggregates of one series, for nodes up to 0.6.0. Only windows with points are included.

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
"""The maximum of windows times series in one call.

It keeps responses much smaller than the largest network message, except for TEXT values.
"""


def encode_aggregates(aggregates: PartialAggregates) -> bytes:
    """Encode the windows that have points."""
    at = np.flatnonzero(aggregates.count)
    columns = [packed_values(at, DataType.INT64)]
    columns += [packed_values(values[at], data_type) for _, values, data_type in _columns(aggregates)]
    return b"".join(map(blob, columns))


def _columns(aggregates: PartialAggregates) -> Iterable[tuple[str, Values, DataType]]:
    """Yield the columns that follow the window numbers, each as its name, the values of all windows, and its type."""
    yield "count", aggregates.count, DataType.INT64
    yield "min_time", aggregates.min_time, DataType.INT64
    yield "max_time", aggregates.max_time, DataType.INT64
    for name, values in aggregates.partials.items():
        yield name, values, DataType.DOUBLE if name == "sum" else aggregates.data_type
