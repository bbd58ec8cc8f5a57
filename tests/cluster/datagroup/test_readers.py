"""The open readers of a node: their number, their end, and what they release."""

import threading

import numpy as np
import pytest

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.readers import Readers
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.values import object_array
from iotdb_cluster.errors import Busy, RequestError
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.fragments.mirrored import OpenPoints, OpenSeries
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.schema import DataType
from tests.nodes.clocks import HandClock

GROUP, REQUESTER = 7, 11
IDLE_MS = 1_000


class Source:
    """A stream of points that counts how often it was closed."""

    data_types = (DataType.TEXT,)

    def __init__(self, values=(), entered=None, leave=None):
        self.values = list(values)
        self.closed = 0
        self._entered, self._leave = entered, leave

    async def next_rows(self):
        if self._entered is not None:
            self._entered.set()
            assert self._leave.wait(10)
        taken, self.values = self.values[:10], self.values[10:]
        return Rows(np.arange(len(taken)), (Column(object_array(taken)),))

    def close(self):
        self.closed += 1


def reader(source=None, *, group=GROUP, query_id=1):
    context = QueryContext(1, HandClock(), Settings(), None)
    return OpenPoints(group, REQUESTER, query_id, context, source or Source(), None)


@pytest.fixture
def clock():
    return HandClock()


@pytest.fixture
def readers(clock):
    return Readers(clock, max_count=3, idle_ms=lambda: IDLE_MS)


def test_ids_are_above_zero_and_never_used_again(readers):
    first = readers.open(reader())
    readers.end_query(REQUESTER, 1)
    assert 0 < first < readers.open(reader())


def test_above_the_limit_a_reader_is_refused_and_closed(readers):
    for _ in range(3):
        readers.open(reader())
    source = Source()
    with pytest.raises(Busy, match="read_open_max_count"):
        readers.open(reader(source))
    assert (1, 3) == (source.closed, len(readers))


def test_the_end_of_a_query_closes_only_its_own_readers(readers):
    mine, others = Source(), Source()
    readers.open(reader(mine, query_id=1))
    other = readers.open(reader(others, query_id=2))
    readers.end_query(REQUESTER, 1)
    readers.end_query(REQUESTER + 1, 2)
    assert (1, 0) == (mine.closed, others.closed)
    assert readers.find(GROUP, other, OpenPoints)


def test_a_reader_that_nobody_uses_is_closed(readers, clock):
    idle, used = Source(), Source()
    idle_id, used_id = readers.open(reader(idle)), readers.open(reader(used))
    for _ in range(3):
        clock.advance(IDLE_MS // 2)
        readers.find(GROUP, used_id, OpenPoints)
    assert (1, 0) == (idle.closed, used.closed)
    with pytest.raises(RequestError, match=f"no reader {idle_id}"):
        readers.find(GROUP, idle_id, OpenPoints)


def test_a_reader_at_its_end_is_still_known_but_does_not_count(readers):
    for _ in range(10):
        source = Source()
        reader_id = readers.open(reader(source))
        readers.mark_ended(reader_id)
        assert (1, 0) == (source.closed, len(readers))
        assert readers.find(GROUP, reader_id, OpenPoints)
    readers.end_query(REQUESTER, 1)
    with pytest.raises(RequestError):
        readers.find(GROUP, reader_id, OpenPoints)


def test_only_the_last_readers_at_their_end_are_known(readers):
    ids = [readers.open(reader()) for _ in range(3)]
    for reader_id in ids:
        readers.mark_ended(reader_id)
    readers.mark_ended(readers.open(reader()))
    with pytest.raises(RequestError):
        readers.find(GROUP, ids[0], OpenPoints)
    assert readers.find(GROUP, ids[1], OpenPoints)


def test_a_reader_belongs_to_its_group_and_its_call(readers):
    reader_id = readers.open(reader(group=GROUP))
    with pytest.raises(RequestError, match="opened by querySingleSeries"):
        readers.find(GROUP, reader_id, OpenSeries)
    with pytest.raises(RequestError, match=f"group {GROUP + 1}"):
        readers.find(GROUP + 1, reader_id, OpenPoints)
    readers.drop_group(GROUP + 1)
    assert readers.find(GROUP, reader_id, OpenPoints)
    readers.drop_group(GROUP)
    with pytest.raises(RequestError):
        readers.find(GROUP, reader_id, OpenPoints)


def test_a_reader_that_is_closed_during_a_fetch_ends_with_the_fetch(readers):
    entered, leave = threading.Event(), threading.Event()
    source = Source([b"x"], entered, leave)
    used = reader(source)
    readers.open(used)
    fetch = threading.Thread(target=used.next_page, args=(1, 100, Deadline(0)))
    fetch.start()
    assert entered.wait(10)
    readers.drop_group(GROUP)
    assert 0 == source.closed
    leave.set()
    fetch.join(10)
    assert source.closed >= 1


def test_a_batch_of_texts_is_bounded_in_bytes_and_loses_nothing():
    values = [b"a" * 40, b"b" * 40, b"c" * 500, b"d", b"e"]
    used = reader(Source(values))
    batches = []
    while len(rows := used.next_page(10, 110, Deadline(0))[0]):
        batches.append([value[:1] for value in rows.columns[0].values])
    assert [[b"a", b"b"], [b"c"], [b"d", b"e"]] == batches
