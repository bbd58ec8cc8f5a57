"""Merging, aggregating and packing, compared with plain Python over the same points."""

from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.columns.frames import Column, Points
from iotdb_cluster.columns.runs import SKIPPED_POINTS, Runs
from iotdb_cluster.columns.values import NATIVE
from iotdb_cluster.server.query.functions.partial_aggregates import Function, PartialAggregates
from iotdb_cluster.server.query.functions.windows import Grid, Windows
from iotdb_cluster.server.query.result_bytes import packed_rows
from iotdb_cluster.server.query.rows import Rows, join_by_time
from iotdb_cluster.types.schema import DataType

SERIES = st.dictionaries(st.integers(-50, 50), st.integers(-1000, 1000), max_size=40)


def points_of(series: dict[int, int]) -> Points:
    times = sorted(series)
    return Points(np.array(times, np.int64), np.array([series[t] for t in times], np.int64))


@given(SERIES, st.integers(-60, 60), st.integers(0, 100), st.integers(1, 20), st.integers(0, 20), st.integers(1, 9))
def test_window_aggregates_equal_those_of_a_loop_over_points(
    series: dict[int, int], start: int, length: int, unit: int, gap: int, batch: int
) -> None:
    windows = Windows(start, start + length, unit, unit + gap)
    grid = Grid.of(windows)
    aggregates = PartialAggregates(DataType.INT64, grid, frozenset(Function))
    points = points_of(series)
    for low in range(0, len(points), batch):
        piece = points.slice(low, low + batch)
        aggregates.add(piece.times, piece.values)
    for number, begin in enumerate(grid.starts().tolist()):
        inside = [(t, v) for t, v in sorted(series.items()) if begin <= t < begin + unit and t <= start + length]
        values = [v for _, v in inside]
        expected: dict[Function, Any] = {Function.COUNT: len(inside), Function.SUM: float(sum(values))}
        if inside:
            expected |= {
                Function.AVG: sum(values) / len(values),
                Function.MIN_TIME: inside[0][0],
                Function.MAX_TIME: inside[-1][0],
                Function.MIN_VALUE: min(values),
                Function.MAX_VALUE: max(values),
                Function.FIRST_VALUE: values[0],
                Function.LAST_VALUE: values[-1],
                Function.EXTREME: max(values, key=lambda value: (abs(value), value)),
            }
        for function in Function:
            (column,) = aggregates.results(function, empty_sum_is_zero=True)
            assert (function in expected) == (column.valid is None or bool(column.valid[number])), function
            if function in expected:
                assert expected[function] == column.values[number], function


def test_packed_rows_equal_the_example_of_the_interface_page() -> None:
    numbers = Rows(np.array([10], np.int64), (Column(np.array([1], np.int32)),))
    texts = Rows(np.array([20], np.int64), (Column(np.array([b"x"], object)),))
    rows = join_by_time([numbers, texts], [(DataType.INT32,), (DataType.TEXT,)], np.array([10, 20]))
    packed = packed_rows(rows, (DataType.INT32, DataType.TEXT))
    assert bytes.fromhex("000000000000000a0000000000000014") == packed.time
    assert (bytes.fromhex("00000001"), bytes.fromhex("0000000178")) == packed.values
    assert (b"\x80", b"\x40") == packed.bitmaps


@pytest.mark.parametrize("data_type", [DataType.BOOLEAN, DataType.INT32, DataType.DOUBLE])
@pytest.mark.parametrize("count", [0, 1, 9])
def test_many_short_columns_are_packed_like_each_one_alone(data_type: DataType, count: int) -> None:
    values = np.random.default_rng(1).integers(0, 3, (20, count)).astype(NATIVE[data_type])
    rows = Rows(np.arange(count), tuple(map(Column, values)))
    packed = packed_rows(rows, (data_type,) * 20)
    alone = [packed_rows(rows.select([at]), (data_type,)) for at in range(20)]
    assert [(each.time, *each.values, *each.bitmaps) for each in alone] == [
        (packed.time, *column) for column in zip(packed.values, packed.bitmaps, strict=True)
    ]


@given(st.lists(st.tuples(st.integers(0, 2 * SKIPPED_POINTS), st.integers(0, 50)), min_size=2, max_size=20))
def test_short_runs_among_many_values_may_be_empty_or_overlap(runs: list[tuple[int, int]]) -> None:
    values = np.random.default_rng(1).integers(-1000, 1000, 3 * SKIPPED_POINTS)
    begins, counts = np.array(sorted(runs)).T
    for name, plain in (("sum", sum), ("least", min), ("greatest", max)):
        expected = [plain(values[begin : begin + count]) for begin, count in sorted(runs) if count]
        assert expected == Runs(begins, begins + counts).reduced(name, values)[counts > 0].tolist()
