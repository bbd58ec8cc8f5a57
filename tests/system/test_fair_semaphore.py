"""Which of the waiting statements gets a free permit."""

import time

import pytest

from iotdb_cluster.system.budgets.fair_semaphore import FairSemaphore, Permit
from iotdb_cluster.system.budgets.statement_cost import StatementCost


def ask(permits, user, cpu_s, left_s=1e6):
    return permits._enqueue(Permit(user, StatementCost(cpu_s), time.monotonic() + left_s))


@pytest.mark.parametrize(
    ("user", "cpu_s", "runs"), [("ann", 6, False), ("ann", 0.2, True), ("ann", 100, True), ("bob", 6, True)]
)
def test_only_a_costly_statement_of_the_same_user_waits_for_a_costly_one(user, cpu_s, runs):
    permits = FairSemaphore(3)
    first, second = ask(permits, "ann", 6), ask(permits, user, cpu_s)
    assert runs == second.granted.is_set()
    permits.free(first)
    assert second.granted.is_set()


@pytest.mark.parametrize(("left_s", "chosen"), [([300, 900, 600], 0), ([8, 18, 12], 1), ([8, 300, 900], 1)])
def test_statements_run_in_their_order_unless_one_would_run_out_of_time(left_s, chosen):
    permits = FairSemaphore(3)
    running = ask(permits, "ann", 6)
    waiting = [ask(permits, "ann", 6, seconds) for seconds in left_s]
    permits.free(running)
    assert [waiting[chosen]] == [permit for permit in waiting if permit.granted.is_set()]
