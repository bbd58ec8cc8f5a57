"""The open queries of clients."""

import pytest

from iotdb_cluster.server.query.answer import table_answer
from iotdb_cluster.server.query.context import QueryContext, QueryKilled
from iotdb_cluster.server.query.cursors import NoSuchQuery, OpenQueries, OpenQuery
from iotdb_cluster.server.query.remote.calls import RunningQuery
from iotdb_cluster.settings import Settings
from tests.nodes.clocks import HandClock

SESSION = 7


def test_a_call_of_a_killed_query_ends_at_its_next_check() -> None:
    clock = HandClock()
    queries = OpenQueries(clock, max_count=1, idle_ms=1_000)
    query = OpenQuery(
        QueryContext(1, clock, Settings(), None), SESSION, 1, "anna", RunningQuery("a", 0, 0, "SELECT s", "anna", "")
    )
    queries.add(query)
    clock.advance(20)
    with pytest.raises(QueryKilled), query.using():
        query.answer = table_answer([], [])
        assert [] == queries.running("anna", "b", kill=True) == queries.running("tomas", kill=True)
        query.context.check()
        assert [RunningQuery("a", 0, 20, "SELECT s", "anna", "")] == queries.running("anna", "a", kill=True)
        assert query.answer is not None, "the call may still read from it"
        query.context.check()
    assert query.answer is None
    assert 0 == len(queries)
    with pytest.raises(QueryKilled):
        queries.find(SESSION, 1)
    with pytest.raises(NoSuchQuery):
        queries.find(SESSION, 2)


def test_a_query_is_idle_only_between_its_calls() -> None:
    clock = HandClock()
    queries = OpenQueries(clock, max_count=1, idle_ms=1_000)
    query = OpenQuery(
        QueryContext(1, clock, Settings(), None), SESSION, 1, "anna", RunningQuery("a", 0, 0, "SELECT s", "anna", "")
    )
    queries.add(query)
    with query.using():
        clock.advance(5_000)
        queries.expire()
        query.context.check()
    clock.advance(1_000)
    queries.expire()
    assert 1 == len(queries), "the idle time begins when the call returns"
    clock.advance(1)
    with pytest.raises(NoSuchQuery):
        queries.find(SESSION, 1)
