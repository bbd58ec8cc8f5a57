"""All background work of a node shares one budget, and no kind starves."""

from collections import Counter

import pytest

from iotdb_cluster.system.background_time import CREDIT_MS, TIME_SHARE, BackgroundTime, Work

HOUR_MS = 3_600_000


class Node:
    def __init__(self):
        self.time_ms = 0
        self.budget = BackgroundTime(self)

    def now_ms(self):
        return self.time_ms

    def shares(self, step_ms):
        """Let each kind work for an hour whenever it may, as on a thread of its own. Return its part of the budget."""
        spent_ms = Counter()
        ends_at_ms = {}
        for _ in range(HOUR_MS // 1_000):
            self.time_ms += 1_000
            for work, duration_ms in step_ms.items():
                if ends_at_ms.get(work) == self.time_ms:
                    del ends_at_ms[work]
                    self.budget.charge(work, duration_ms)
                    spent_ms[work] += duration_ms
                if work not in ends_at_ms and self.budget.allows(work):
                    ends_at_ms[work] = self.time_ms + duration_ms
        return [spent_ms[work] / (TIME_SHARE * HOUR_MS) for work in step_ms]


def test_a_kind_alone_gets_most_of_the_budget():
    (share,) = Node().shares({Work.SUMMARIES: 1_000})
    assert 0.75 < share <= 1


def test_kinds_with_short_and_long_steps_get_equal_parts_of_one_budget():
    shares = Node().shares({Work.SUMMARIES: 20_000, Work.CHECKSUMS: 3_000, Work.FILE_CHECKS: 1_000})
    assert pytest.approx([1 / 3] * 3, rel=0.1) == shares
    assert sum(shares) < 1.03


def test_a_very_long_step_leaves_the_others_their_part():
    node = Node()
    node.budget.charge(Work.FOLDS, 10 * HOUR_MS)
    folds, checks = node.shares({Work.FOLDS: 1_000, Work.FILE_CHECKS: 1_000})
    assert 0 == folds
    assert 0.4 < checks <= 0.5


def test_idle_time_is_not_saved_up():
    node = Node()
    node.time_ms += HOUR_MS
    node.budget.charge(Work.SUMMARIES, 100)
    assert 100 / TIME_SHARE == node.budget.wait_ms(Work.SUMMARIES)


def test_the_folds_of_each_group_go_on_until_their_credit_is_used():
    budget = Node().budget
    budget.charge(Work.FOLDS, CREDIT_MS[Work.FOLDS], group=1)
    assert budget.allows(Work.FOLDS, group=1)
    budget.charge(Work.FOLDS, 1, group=1)
    assert [False, True] == [budget.allows(Work.FOLDS, group) for group in (1, 2)]


def test_a_step_that_fails_is_charged():
    node = Node()

    def fail():
        node.time_ms += 10
        raise MemoryError

    with pytest.raises(MemoryError), node.budget.step(Work.CHECKSUMS):
        fail()
    assert not node.budget.allows(Work.CHECKSUMS)
