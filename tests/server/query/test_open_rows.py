"""A reader that another node has opened frees its files and memory, whenever it is closed."""

from unittest.mock import Mock

import pytest

from iotdb_cluster.clock import Deadline, MonotonicClock
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.fragments.open_rows import OpenRows
from iotdb_cluster.types.schema import DataType


def test_a_reader_that_is_closed_during_a_read_that_then_fails_closes_its_stream():
    async def next_rows():
        reader.close()
        stream.close.assert_not_called()
        raise RequestError("the other node has ended the query")

    clock = MonotonicClock()
    stream = Mock(data_types=(DataType.INT64,), next_rows=next_rows)
    reader = OpenRows(7, 1, 1, Mock(clock=clock), stream, None)
    with pytest.raises(RequestError, match="has ended the query"):
        reader.next_page(10, 1_000, Deadline.after(clock, 1_000))
    stream.close.assert_called_once()
