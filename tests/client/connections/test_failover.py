"""Which error a caller gets when the time is over."""

from unittest.mock import Mock

import pytest

from iotdb_cluster.client.connections.failover import Failover
from iotdb_cluster.errors import NoLeader, OutcomeUnknown, RequestError, TlsFailed, Unreachable


def error_after(cause, timeout, *, hosts="a", stalls_below_ms=600, **options):
    """Attempts fail with `cause` after 7 ms. With little time left, they use it up and fail with `timeout`."""
    times_ms = []

    def attempt(connection, timeout_ms):
        stalls = bool(times_ms) and timeout_ms < stalls_below_ms
        times_ms.append(timeout_ms - 1 if stalls else 7)  # the timeout of a socket is rounded down
        raise timeout("no answer in time") if stalls else cause("the cause")

    failover = Failover(
        [(host, 1) for host in hosts],
        lambda address, timeout_ms: Mock(),
        10_000,
        now_s=lambda: sum(times_ms) / 1000,
        pause=lambda seconds: times_ms.append(seconds * 1000),
    )
    with pytest.raises(RequestError) as raised:
        failover.run(attempt, **options)
    return raised.value


@pytest.mark.parametrize("hosts", ["a", "abc"])
@pytest.mark.parametrize("cause", [TlsFailed, NoLeader])
@pytest.mark.parametrize("repeatable", [False, True])
def test_an_attempt_that_had_only_a_moment_does_not_hide_the_cause(hosts, cause, repeatable):
    error = error_after(cause, Unreachable, hosts=hosts, repeatable=repeatable)
    assert (cause, "the cause") == (type(error), error.reason)


@pytest.mark.parametrize("repeatable", [False, True])
def test_a_call_that_was_sent_at_the_last_moment_may_have_had_an_effect_and_names_the_cause(repeatable):
    error = error_after(NoLeader, OutcomeUnknown, hosts="abc", repeatable=repeatable)
    assert (OutcomeUnknown, "no answer in time; before that: the cause") == (type(error), error.message)


def test_a_query_that_had_most_of_the_time_is_not_blamed_on_an_earlier_error():
    error = error_after(NoLeader, OutcomeUnknown, stalls_below_ms=10_000, repeatable=True, patient=True)
    assert (OutcomeUnknown, False) == (type(error), "the cause" in error.message)


def test_a_call_can_be_repeated_for_an_hour():
    error = error_after(NoLeader, NoLeader, stalls_below_ms=0, repeatable=True, timeout_ms=3_600_000)
    assert "the cause" == error.reason
