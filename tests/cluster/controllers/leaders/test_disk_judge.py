"""When a disk counts as slow, and for how long."""

import pytest

from iotdb_cluster.cluster.controllers.leaders.disk_judge import (
    CONFIRMING_ROUNDS,
    DOUBT_MS,
    STALL_WINDOW_MS,
    DiskJudge,
)
from iotdb_cluster.cluster.controllers.leaders.pause import FORGIVEN_MS, LeadingPause
from iotdb_cluster.cluster.replication.sync_times import Syncs
from iotdb_cluster.types.status.links import DiskSpeed

FAST, SLOW, IDLE, SILENT = DiskSpeed(2), DiskSpeed(400, stall_ms=400), DiskSpeed(), None
ROUND_MS = 1_000


class Node:
    def __init__(self, *peers):
        self.pause = LeadingPause()
        self.judge = DiskJudge(self.pause)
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
        """Returns whether the disk counts as slow soon after the last stall."""
        for _ in range(times):
            self.sync(2, gap_rounds)
            self.sync(4_000)
            self.sync(2, CONFIRMING_ROUNDS)
        return self.judge.verdict is not None

    def seconds_until_well(self):
        began_ms = self.now_ms
        while self.sync(2):
            pass
        return (self.now_ms - began_ms) // 1_000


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


def test_the_wait_begins_when_the_trouble_ends_and_grows_with_each_relapse_up_to_a_limit():
    node, waits = Node(), []
    for _ in range(5):
        assert node.sync(300, 100)
        waits.append(node.seconds_until_well())
    assert [31, 121, 481, 1_921, 1_921] == waits

    node.now_ms += FORGIVEN_MS
    assert node.sync(300, 20)
    assert 31 == node.seconds_until_well()


def test_a_single_stall_begins_the_wait_again():
    node = Node()
    node.sync(300, 20)
    node.sync(2, 25)
    node.sync(4_000)
    assert node.seconds_until_well() > 30


def test_a_single_stall_pauses_the_node_without_a_verdict():
    node = Node()
    assert not node.sync(400)
    assert not node.pause.is_running(node.now_ms)
    assert not node.sync(500)
    assert node.pause.is_running(node.now_ms)


def test_a_slow_disk_stays_slow_while_a_faster_node_is_dead():
    node = Node()
    node.sync(500, 20)
    node.peers = (FAST, SILENT)
    assert node.sync(500, 100)
    assert node.seconds_until_well() < 60


def test_trials_alone_keep_no_doubt_alive():
    judge = DiskJudge(LeadingPause())
    judge.note(Syncs(200, 200), 0)
    assert judge.speed(0).is_in_doubt
    judge.note(Syncs(200, 200), DOUBT_MS, is_trial=True)
    assert not judge.speed(DOUBT_MS).is_in_doubt
