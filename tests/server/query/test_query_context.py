"""The limits of a query: deadline, memory, cancellation."""

from dataclasses import replace

import pytest

from iotdb_cluster.server.query.context import QueryContext, QueryEnded, QueryTooLarge, QueryTooLong
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.budgets.large_queries import LargeQueries
from iotdb_cluster.system.machine_memory import Memory
from iotdb_cluster.types.helpers.sizes import MIB
from tests.nodes.clocks import HandClock

TIMEOUT_MS = 1_000


@pytest.fixture
def clock() -> HandClock:
    return HandClock()


@pytest.fixture
def context(clock: HandClock) -> QueryContext:
    settings = replace(Settings(), query_timeout_ms=TIMEOUT_MS, query_memory_limit_mb=2)
    return QueryContext(1, clock, settings, None)


def test_each_call_for_rows_has_its_own_deadline(context: QueryContext, clock: HandClock) -> None:
    clock.advance(TIMEOUT_MS - 1)
    context.check()
    context.begin_call()
    clock.advance(TIMEOUT_MS - 1)
    context.check()
    clock.advance(1)
    with pytest.raises(QueryTooLong, match="query_timeout_ms"):
        context.check()


@pytest.mark.parametrize(
    ("of_client", "expected"), [(None, 1_000), (-1, 1_000), (0, 1_000), (400, 400), (2**63 - 1, 1_000)]
)
def test_a_client_can_shorten_the_timeout(clock: HandClock, of_client: int | None, expected: int) -> None:
    settings = replace(Settings(), query_timeout_ms=TIMEOUT_MS)
    assert expected == QueryContext(1, clock, settings, None, timeout_ms=of_client).left_ms


def test_an_ended_query_fails_with_the_first_reason(context: QueryContext) -> None:
    context.end("the session was closed")
    context.end("it failed")
    with pytest.raises(QueryEnded, match="the session was closed"):
        context.check()


def test_the_memory_of_all_operators_counts(context: QueryContext) -> None:
    one, other = object(), object()
    context.track_memory(one, MIB)
    context.track_memory(other, MIB)
    with pytest.raises(QueryTooLarge, match="query_memory_limit_mb"):
        context.track_memory(other, MIB + 1)
    context.track_memory(one, 0)
    context.track_memory(other, 2 * MIB)


def test_a_small_query_is_never_refused_for_the_machines_memory(clock: HandClock) -> None:
    context = QueryContext(1, clock, Settings(), None, others=LargeQueries(lambda: Memory(2_048, 0)))
    context.track_memory(clock, 7 * MIB)
    with pytest.raises(QueryTooLarge, match="only 0 of its 2,048 MB"):
        context.track_memory(clock, 8 * MIB)


def test_large_queries_share_what_the_machine_can_spare(clock: HandClock) -> None:
    others = LargeQueries(lambda: Memory(2_048, 700))
    first, second, third = (QueryContext(1, clock, Settings(), None, others=others) for _ in range(3))
    first.track_memory(clock, 60 * MIB)
    with pytest.raises(QueryTooLarge, match="large queries hold 120 MB, and the node has only 700 of its 2,048 MB"):
        second.track_memory(clock, 60 * MIB)
    first.track_memory(clock, 0)
    third.track_memory(clock, 90 * MIB)


def test_the_consistency_level_of_the_session_replaces_the_setting(clock: HandClock) -> None:
    assert QueryContext(1, clock, Settings(), None).is_strong
    assert not QueryContext(1, clock, Settings(), "weak").is_strong
