"""The work of a cluster for one write, counted in bytecodes. Many small additions can make writes much slower."""

from collections import Counter
from functools import partial

import pytest

from iotdb_cluster.pending import doubling_pause
from tests.sim.cluster.scheduler import Scheduler
from tests.write_cost import pins
from tests.write_cost.bytecodes import bytecodes_in
from tests.write_cost.measure import CLUSTERS
from tests.write_cost.writes import WRITES

CASES = [f"{write} on {cluster}" for cluster in CLUSTERS for write in WRITES]


@pytest.fixture(scope="module")
def right_python():
    """Its users are marked `slow`: with `--no-skips` another Python is a failure, and quick tests run on any."""
    if reason := pins.wrong_python():
        pytest.skip(reason)


@pytest.fixture(scope="module")
def costs(right_python):
    return pins.measured()


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_a_write_takes_its_pinned_number_of_bytecodes(costs, case):
    if fault := pins.fault_of_count(costs[case], pins.pinned()[case]):
        pytest.fail(f"{case}: {fault}", pytrace=False)


@pytest.mark.parametrize("case", CASES)
def test_a_pin_stays_near_the_count_of_the_release(case):
    if fault := pins.fault_of_pin(pins.pinned()[case].total(), pins.released()[case]):
        pytest.fail(f"{case}: {fault}", pytrace=False)


@pytest.mark.slow
def test_the_work_of_a_node_counts_and_a_check_of_the_simulator_does_not(right_python):
    scheduler, work = Scheduler(), partial(doubling_pause, 1, 10, 100)
    scheduler.after(0, work)
    scheduler.after(0, work)
    once = bytecodes_in(lambda: scheduler.run_until(0, is_over=lambda: scheduler.actions == 1))
    assert ["pending"] == list(once)
    assert once == bytecodes_in(lambda: scheduler.run_until(0, is_over=lambda: work() < 0))


@pytest.mark.parametrize(("count", "is_fault"), [(979, True), (980, False), (1_020, False), (1_021, True)])
def test_a_count_may_differ_from_its_pin_by_two_percent_in_both_directions(count, is_fault):
    assert is_fault == bool(pins.fault_of_count(Counter(a=count), Counter(a=1_000)))


def test_a_failure_names_the_modules_that_changed_and_the_command():
    fault = pins.fault_of_count(Counter(same=500, grown=600, new=30), Counter(same=500, grown=450, gone=50))
    _, *modules, remedy = fault.splitlines()
    assert [["+150", "grown"], ["-50", "gone"], ["+30", "new"]] == [line.split() for line in modules]
    assert pins.COMMAND in remedy


def test_steps_within_the_tolerance_cannot_add_up():
    assert [False, False, True] == [bool(pins.fault_of_pin(pin, 1_000)) for pin in (1_020, 1_040, 1_060)]
