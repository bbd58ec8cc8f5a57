"""A round of checksums ends, gives each database its turn, and leaves out what the next expiry would outdate."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.controllers.repairs import history_checks
from iotdb_cluster.cluster.controllers.repairs.history_checks import HistoryChecks
from iotdb_cluster.pending import drive
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.history.periods import Period
from iotdb_cluster.system.background_time import BackgroundTime, Work
from iotdb_cluster.types.plans import DeletePlan, ExpirePlan
from iotdb_cluster.types.precision import LEAST_TIME
from tests.cluster.controllers.test_history_checks import Member
from tests.storage.timeseries.test_copies import DEVICES


class Node:
    """Two groups with three settled days each, and no checksums. A step has time for one period."""

    def __init__(self, monkeypatch):
        self.members = [Member(1), Member(2)]
        self.write = self.members[0].bench.write
        self.background = BackgroundTime(self)
        self._now_ms = 0
        self._read = []
        for member in self.members:
            member.store.history.cache.keep_only(())
        own = {"clock": self, "background": self.background}
        self.checks = HistoryChecks(SimpleNamespace(**vars(self.members[0].context) | own), self.members)
        computed = PeriodChecksums.computed

        def noted(checksums, period, check_stop):
            group = [member.store.history.cache for member in self.members].index(checksums._cache)
            self._read.append((group, period.first // 100))
            return computed(checksums, period, check_stop)

        monkeypatch.setattr(PeriodChecksums, "computed", noted)
        monkeypatch.setattr(history_checks, "STEP_MS", 0)
        monkeypatch.setattr(history_checks, "FIRST_COMPARISON_MS", 1 << 40)
        self.round()

    def now_ms(self):
        return self._now_ms

    def round(self, steps=9, before_step=lambda number: None):
        """Return the group and the day of each period that is read."""
        self._now_ms += history_checks.ROUND_MS
        self._read = []
        for number in range(steps):
            before_step(number)
            drive(self.checks.step(lambda: False), MonotonicClock())
        return self._read


@pytest.fixture
def node(monkeypatch):
    return Node(monkeypatch)


def test_a_round_reads_a_period_once_although_deletions_keep_changing_it(node):
    read = node.round(before_step=lambda number: node.write(DeletePlan(100 + number, "root.sg", 100)))
    assert [(group, day) for group in (0, 1) for day in range(3)] == sorted(read)
    assert not node.checks.is_reading
    assert [(0, 1)] == node.round()


def test_the_groups_take_turns_even_if_each_step_outlasts_a_round(node):
    assert [0, 1, 0, 1] == [group for _ in range(4) for group, _ in node.round(steps=1)]


def test_a_period_is_left_out_only_while_an_expiry_advances_in_it(node):
    node.round()
    for time in (2, 4):
        node.write(ExpirePlan("root.sg", time))
        assert [] == node.round()
    assert 0 == node.background.pending_files(Work.CHECKSUMS)
    node.write(ExpirePlan("root.sg", LEAST_TIME))
    assert [(0, 0)] == node.round()


def test_a_deletion_of_the_oldest_points_is_no_expiry(node):
    node.round()
    node.write(DeletePlan(2, "root.sg"))
    assert [(0, 0)] == node.round()


def test_the_ttl_of_a_device_costs_nothing_in_the_pages_that_it_has_passed(node, monkeypatch):
    def expire(time):
        node.write(ExpirePlan("root.sg", LEAST_TIME, ((DEVICES[0], time),)))
        return sorted(node.round())

    node.round()
    assert [(0, 0)] == expire(105)
    assert [(0, 1), (0, 2)] == expire(300)
    monkeypatch.setattr(Period, "key", lambda *_: pytest.fail("a page was not skipped"))
    assert [] == expire(301)
