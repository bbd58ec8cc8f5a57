"""The iterator by which commands wait."""

from iotdb_cluster.system.polling import Timeout
from tests.client.changing_cluster import Clock


def test_it_polls_at_once_and_once_more_when_the_time_is_up(monkeypatch):
    clock = Clock(monkeypatch)
    assert [0.0, 0.5, 1.0] == [clock.now for _ in Timeout(1.0).polls(0.5)]


def test_waits_share_a_timeout_and_each_polls_at_least_once(monkeypatch):
    clock, timeout = Clock(monkeypatch), Timeout(1.0)
    assert any(clock.now >= 0.75 for _ in timeout.polls(0.25))
    assert (0.25, False) == (timeout.left_s, timeout.has_passed)
    clock.sleep(5.0)
    assert ([5.75], 0.0, True) == ([clock.now for _ in timeout.polls(0.25)], timeout.left_s, timeout.has_passed)
