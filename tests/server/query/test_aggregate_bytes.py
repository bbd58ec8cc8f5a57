"""Partial aggregates as bytes, which nodes up to 0.6.0 ask for during an upgrade."""

import struct

import numpy as np
import pytest

from iotdb_cluster.server.query.functions.partial_aggregates import Function, PartialAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.remote.aggregate_bytes import encode_aggregates
from iotdb_cluster.storage.columns.values import array_of
from iotdb_cluster.types.schema import DataType

WINDOWS_COUNTS_AND_TIMES = [struct.pack(">2q", *pair) for pair in ((1, 4), (2, 1), (20, 85), (21, 85))]


def encoded(data_type, values, functions):
    aggregates = PartialAggregates(data_type, Grid.of(Windows(0, 99, 10, 20)), frozenset(functions))
    aggregates.add(np.array([20, 21, 85]), array_of(values, data_type))
    return encode_aggregates(aggregates)


def with_lengths(columns):
    return b"".join(struct.pack(">i", len(column)) + column for column in columns)


@pytest.mark.parametrize(
    ("data_type", "form"), [(DataType.INT32, "i"), (DataType.INT64, "q"), (DataType.FLOAT, "f"), (DataType.DOUBLE, "d")]
)
def test_numbers_have_the_released_form(data_type, form):
    least_greatest_first_last = [struct.pack(f">2{form}", value, 5) for value in (-2, 7, 7, -2)]
    expected = [*WINDOWS_COUNTS_AND_TIMES, struct.pack(">2d", 5, 5), *least_greatest_first_last]
    assert with_lengths(expected) == encoded(data_type, [7, -2, 5], Function)


@pytest.mark.parametrize(
    ("data_type", "values", "lasts"),
    [
        (DataType.BOOLEAN, [True, False, True], b"\0\1"),
        (DataType.TEXT, [b"", b"a\0", b"\xff"], with_lengths([b"a\0", b"\xff"])),
    ],
)
def test_other_values_have_the_released_form(data_type, values, lasts):
    assert with_lengths([*WINDOWS_COUNTS_AND_TIMES, lasts]) == encoded(data_type, values, {Function.LAST_VALUE})
