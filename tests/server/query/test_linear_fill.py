"""Linear FILL gives a row the same value in both orders of time, and its cost follows the number of cells."""

from unittest.mock import Mock

import numpy as np
import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.pending import drive
from iotdb_cluster.server.query.operators import fill
from iotdb_cluster.server.query.operators.fill import _fill_linear, _Interpolated
from iotdb_cluster.server.query.operators.streams import all_rows
from iotdb_cluster.server.query.rows import Rows, empty_rows
from iotdb_cluster.server.query.selection import OutputColumn
from iotdb_cluster.types.schema import DataType
from tests.server.query.guards import Unguarded


@pytest.mark.parametrize("step", [1, -1], ids=["ascending", "descending"])
def test_a_line_begins_at_its_earlier_point(step):
    """From the infinite end, it would give NaN."""
    values = np.array([-3.75, 0, -np.inf])[::step]
    times = np.array([37, 38, 59])[::step]
    filled = _fill_linear(Column(values, np.array([True, False, True])), times, None, None)
    assert -np.inf == filled.values[1]


class CountedStream:
    """One batch in which each column ends with a gap."""

    data_types = (DataType.DOUBLE,) * 50
    read_count = 0

    async def next_rows(self):
        self.read_count += 1
        column = Column(np.ones(2), np.array([True, False]))
        return Rows(np.arange(2), (column,) * 50) if self.read_count == 1 else empty_rows(self.data_types)

    def close(self):
        pass


def test_the_end_of_the_rows_is_read_once_and_not_for_each_column():
    stream, columns = CountedStream(), dict.fromkeys(range(50), OutputColumn("v", DataType.DOUBLE))
    assert 2 == len(drive(all_rows(_Interpolated(stream, columns, Unguarded())), MonotonicClock()))
    assert 2 == stream.read_count


class EndedSeries:
    """A series with one value, and then many batches without one."""

    data_types = (DataType.DOUBLE,)

    def __init__(self):
        self.batches = [Rows(np.array([at]), (Column(np.ones(1), np.array([at == 0])),)) for at in range(9)]

    async def next_rows(self):
        return self.batches.pop(0) if self.batches else empty_rows(self.data_types)

    def close(self):
        pass


def test_the_batches_after_the_last_value_of_a_series_are_not_interpolated(monkeypatch):
    monkeypatch.setattr(fill, "_fill_linear", counted := Mock(wraps=_fill_linear))
    stream = _Interpolated(EndedSeries(), {0: OutputColumn("v", DataType.DOUBLE)}, Unguarded())
    assert [True] + [False] * 8 == drive(all_rows(stream), MonotonicClock()).columns[0].valid.tolist()
    assert 1 == counted.call_count
