"""ORDER BY TIME DESC reads ranges of time from the last one on."""

import asyncio

import numpy as np
import pytest

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.server.query.scan.reverse_scan import ReverseScan
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.server.query.guards import Unguarded


class Series:
    """Rows at some times, in batches of 100. It counts the rows that are read."""

    def __init__(self, times):
        self.times, self.left, self.read = np.array(times, np.int64), None, 0

    def between(self, first, last):
        self.left = self.times[(self.times >= first) & (self.times <= last)]
        return self

    async def next_rows(self):
        times, self.left = self.left[:100], self.left[100:]
        self.read += len(times)
        return Rows(times, (Column(times),))

    def close(self):
        self.left = None

    async def newest_span(self, count, time):
        newest = self.times[self.times <= time][-count:]
        return (int(newest[0]), int(newest[-1])) if len(newest) else None

    async def newest(self, count):
        scan, found = ReverseScan((DataType.INT64,), self.between, self.newest_span, Unguarded(), 10), []
        while len(found) < count and len(rows := await scan.next_rows()):
            found += rows.times.tolist()
        return found[:count]


@pytest.mark.parametrize("times", [[], [5], [LEAST_TIME, -1, GREATEST_TIME], [*range(3_000), 10**6, 10**15]])
def test_all_rows_come_once_whatever_their_gaps(times):
    assert times[::-1] == asyncio.run(Series(times).newest(10**6))


@pytest.mark.parametrize("step", [1, 60_000])
@pytest.mark.parametrize("outliers", [[], [10**13]])
def test_the_newest_rows_cost_the_same_after_a_long_history(step, outliers):
    short, long = (Series([*range(-rows * step, 0, step), *outliers]) for rows in (100_000, 1_000_000))
    assert asyncio.run(short.newest(10)) == asyncio.run(long.newest(10)) == long.times[:-11:-1].tolist()
    assert short.read == long.read < 2_000
