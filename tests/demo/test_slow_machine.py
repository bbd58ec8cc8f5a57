"""The nodes of a scene get longer timeouts on a slow machine."""

from itertools import count
from types import SimpleNamespace

import pytest

from iotdb_cluster.demo import slow_machine
from iotdb_cluster.settings import Settings


@pytest.mark.parametrize(("round_s", "election_ms"), [(0.000_02, 750), (0.000_1, 2_250), (1.0, 6_000)])
def test_the_timeouts_follow_the_speed_up_to_a_limit(monkeypatch, round_s, election_ms):
    monkeypatch.setattr(slow_machine, "MEASURE_S", 0.01)
    monkeypatch.setattr(slow_machine, "time", SimpleNamespace(monotonic=count(step=round_s).__next__))
    monkeypatch.setattr("os.sched_getaffinity", lambda pid: {0, 1})
    settings = Settings(**slow_machine.stretched_timeouts(slow_machine.measure_slowness()))
    assert election_ms == settings.election_timeout_min_ms
