"""When a disk counts as slow, and for how long."""

import pytest

from iotdb_cluster.cluster.controllers.leaders.disk_judge import (
    CONFIRMING_ROUNDS,
    DOUBT_MS,
    FIRST_HOLD_MS,
    FORGIVEN_MS,
    STALL_WINDOW_MS,
    DiskJudge,
)
from iotdb_cluster.cluster.replication.sync_times import Syncs
from iotdb_cluster.types.status.links import DiskSpeed

FAST, SLOW, IDLE, SILENT = DiskSpeed(2), DiskSpeed(400, stall_ms=400), DiskSpeed(), None
ROUND_MS = 1_000


class Node:
    def __init__(self, *peers):
        self.judge = DiskJudge()
        self.peers = peers or (FAST, FAST)
        self.now_ms = 0

    def sync(self, sync_ms, rounds=1):
        """In each round, all syncs take so long. Returns whether the disk counts as slow afterwards."""
        for _ in range(rounds):
            self.now_ms += ROUND_MS
            self.judge.note(Syncs(sync_ms, sync_ms), self.now_ms)
            self.judge.judge(self.peers, self.now_ms)
        return self.judge.verdict is not None

    def stall(self, times, gap_rounds=60):
        for _ in range(times):
            self.sync(4_000)
            self.sync(2, gap_rounds)
        return self.judge.verdict is not None

    def minutes_until_well(self):
        began_ms = self.now_ms
        while self.sync(2):
            pass
        return round((self.now_ms - began_ms) / 60_000)


@pytest.mark.parametrize(
    ("sync_ms", "peers", "is_slow"),
    [
        (500, (FAST, FAST), True),
        (90, (FAST, FAST), False),
        (500, (SLOW, SLOW), False),
        (500, (FAST, SLOW), False),
        (2_000, (SLOW, SLOW), True),
        (500, (FAST, FAST, FAST, SLOW), True),
        (500, (FAST, FAST, SILENT), True),
        (500, (FAST, SILENT), False),
        (500, (FAST, IDLE), False),
        (500, (FAST,), False),
    ],
)
def test_a_disk_is_slow_if_a_majority_is_far_faster(sync_ms, peers, is_slow):
    assert is_slow == Node(*peers).sync(sync_ms, 20)


def test_a_few_slow_rounds_are_not_enough():
    node = Node()
    node.sync(300, CONFIRMING_ROUNDS - 2)
    assert not any(node.sync(2) for _ in range(30))


def test_a_hiccup_of_another_disk_does_not_begin_the_count_again():
    node = Node()
    for _ in range(4):
        node.peers = (FAST, FAST)
        node.sync(300, 5)
        node.peers = (FAST, SLOW)
        node.sync(300)
    assert node.judge.verdict is not None


def test_the_third_stall_within_ten_minutes_makes_a_disk_slow():
    node = Node()
    assert [False, False, True] == [node.stall(1) for _ in range(3)]
    assert not Node().stall(4, gap_rounds=STALL_WINDOW_MS // ROUND_MS // 2 + 10)


def test_stalls_that_the_others_have_too_do_not_count():
    stalling = DiskSpeed(2, stall_ms=3_000)
    assert not Node(stalling, stalling).stall(5)


def test_the_others_hear_of_stalls_before_this_node_would_blame_itself():
    node = Node()
    node.stall(2)
    assert (4_000, None) == (node.judge.speed(node.now_ms).stall_ms, node.judge.verdict)


def test_the_wait_begins_when_the_trouble_ends_and_doubles_with_each_relapse_up_to_a_limit():
    node, waits = Node(), []
    for _ in range(7):
        assert node.sync(300, 2 * FIRST_HOLD_MS // ROUND_MS)
        waits.append(node.minutes_until_well())
    assert [3, 6, 12, 24, 48, 96, 96] == waits

    node.now_ms += FORGIVEN_MS
    assert node.sync(300, 20)
    assert 3 == node.minutes_until_well()


def test_a_single_stall_begins_the_wait_again():
    node = Node()
    node.sync(300, 20)
    node.sync(2, 150)
    node.sync(4_000)
    assert 3 == node.minutes_until_well()


def test_a_slow_disk_stays_slow_while_a_faster_node_is_dead():
    node = Node()
    node.sync(500, 20)
    node.peers = (FAST, SILENT)
    assert node.sync(500, 2 * FIRST_HOLD_MS // ROUND_MS)
    assert 3 == node.minutes_until_well()


def test_trials_alone_keep_no_doubt_alive():
    judge = DiskJudge()
    judge.note(Syncs(200, 200), 0)
    assert judge.speed(0).is_in_doubt
    judge.note(Syncs(200, 200), DOUBT_MS, is_trial=True)
    assert not judge.speed(DOUBT_MS).is_in_doubt
