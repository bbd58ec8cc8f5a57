"""Partial aggregates as bytes between nodes."""

import numpy as np
import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.server.query.functions.partial_aggregates import Function, PartialAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.remote.aggregate_bytes import decode_aggregates, encode_aggregates
from iotdb_cluster.storage.columns.values import array_of
from iotdb_cluster.types.schema import DataType

EVERY = frozenset(Function)
NO_SUMS = EVERY - {Function.SUM, Function.AVG, Function.EXTREME}
GRID = Grid.of(Windows(0, 99, 10, 20))
VALUES = {
    DataType.BOOLEAN: [True, False, True],
    DataType.INT32: [-(2**31), 7, 2**31 - 1],
    DataType.INT64: [-(2**63), 7, 2**63 - 1],
    DataType.FLOAT: [0.5, float("nan"), -1.5],
    DataType.DOUBLE: [0.1, float("inf"), float("nan")],
    DataType.TEXT: [b"", b"a\0", b"\xff"],
}


def aggregates(data_type: DataType, functions: frozenset[Function]) -> PartialAggregates:
    found = PartialAggregates(data_type, GRID, functions)
    found.add(np.array([20, 21, 85]), array_of(VALUES[data_type], data_type))
    return found


@pytest.mark.parametrize("data_type", DataType)
def test_encoded_aggregates_decode_to_the_same(data_type: DataType) -> None:
    functions = EVERY if data_type in (DataType.INT32, DataType.INT64, DataType.FLOAT, DataType.DOUBLE) else NO_SUMS
    before = aggregates(data_type, functions)
    behind = decode_aggregates(encode_aggregates(before), data_type, GRID, functions)
    for function in functions:
        (one,), (other,) = (each.results(function, empty_sum_is_zero=True) for each in (before, behind))
        np.testing.assert_array_equal(one.values, other.values)
        np.testing.assert_array_equal(one.valid, other.valid)


def test_truncated_bytes_and_other_windows_are_refused() -> None:
    data = encode_aggregates(aggregates(DataType.TEXT, NO_SUMS))
    for end in range(len(data)):
        with pytest.raises(MalformedInput):
            decode_aggregates(data[:end], DataType.TEXT, GRID, NO_SUMS)
    for grid, functions in ((Grid.of(Windows(0, 79, 10, 20)), NO_SUMS), (GRID, frozenset({Function.COUNT}))):
        with pytest.raises(MalformedInput):
            decode_aggregates(data, DataType.TEXT, grid, functions)
    with pytest.raises(MalformedInput):
        decode_aggregates(data + b"\0", DataType.TEXT, GRID, NO_SUMS)


def test_windows_out_of_order_and_without_points_are_refused() -> None:
    functions = frozenset({Function.COUNT})
    data = encode_aggregates(aggregates(DataType.INT64, functions))
    at, count = data[4:20], data[24:40]
    for part, other in ((at, at[8:] + at[:8]), (at, at[:8] * 2), (count, count[:8] + bytes(8))):
        with pytest.raises(MalformedInput):
            decode_aggregates(data.replace(part, other), DataType.INT64, GRID, functions)
