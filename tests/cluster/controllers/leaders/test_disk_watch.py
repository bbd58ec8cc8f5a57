"""When an idle node tests its disk."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.controllers.leaders import disk_watch
from iotdb_cluster.cluster.controllers.leaders.disk_watch import DiskWatch
from iotdb_cluster.cluster.controllers.leaders.pause import LeadingPause
from iotdb_cluster.cluster.replication.sync_times import Syncs
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.status.links import DiskSpeed

FAST, IN_DOUBT = DiskSpeed(2), DiskSpeed(2, is_in_doubt=True)
IDLE = Syncs()


class Node:
    def __init__(self, monkeypatch):
        self.round = 0
        self.trials = []
        """The rounds in which the disk was tested."""
        self.trial_ms = 2
        self.free_bytes = 1 << 40
        self._syncs = IDLE
        sync_times = SimpleNamespace(take=lambda: self._syncs, running_ms=0)
        context = SimpleNamespace(
            settings=Settings(),
            clock=None,
            disk=SimpleNamespace(free_bytes=lambda: self.free_bytes),
            runtime=SimpleNamespace(sync_times=sync_times, call_soon=lambda work: work()),
            submit=lambda work: work(),
        )
        self.watch = DiskWatch(context, LeadingPause())
        monkeypatch.setattr(disk_watch, "trial_sync_ms", self._trial)

    def _trial(self, disk, clock):
        self.trials.append(self.round)
        return self.trial_ms

    def run(self, rounds, peers=(FAST, FAST), syncs=IDLE):
        self._syncs = syncs
        for _ in range(rounds):
            self.round += 1
            self.watch.end_round(peers, 1_000 * self.round)


@pytest.fixture
def node(monkeypatch):
    return Node(monkeypatch)


def test_no_disk_is_tested_without_a_doubt_or_while_its_log_syncs(node):
    node.run(20)
    node.run(20, (FAST, IN_DOUBT), Syncs(2, 2))
    assert [] == node.trials


def test_trials_get_rarer_while_a_doubt_lasts_and_are_eager_again_for_the_next(node):
    node.run(30, (FAST, IN_DOUBT))
    node.run(1)
    node.run(2, (None, IN_DOUBT))
    assert [*range(1, 17), 21, 28, 32, 33] == node.trials


def test_one_stall_costs_about_a_hundred_trials(node):
    node.run(1, syncs=Syncs(1_000, 1_000))
    node.run(3_600)
    assert (98, 595) == (len(node.trials), node.trials[-1])


def test_a_node_without_peers_or_without_room_makes_no_trials(node):
    node.run(1, (None, None), Syncs(1_000, 1_000))
    node.run(5, (None, None))
    node.free_bytes = 0
    node.run(5)
    assert [] == node.trials


def test_trials_alone_find_a_slow_disk_and_keep_the_verdict_until_it_is_well(node):
    node.trial_ms = 300
    node.run(1, syncs=Syncs(300, 300))
    node.run(10)
    report = node.watch.report(1_000 * node.round)
    assert (True, 300, 2, 30_000) == (report.is_slow, report.sync_ms, report.others_sync_ms, report.hold_ms)
    node.run(300)
    assert node.watch.is_slow
    node.trial_ms = 2
    node.run(50)
    assert not node.watch.is_slow
