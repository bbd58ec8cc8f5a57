"""A node shortens the turns of its threads, and warns if Python runs without the interpreter lock."""

import sys

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.node import interpreter


@pytest.mark.parametrize(("has_lock", "events"), [(True, []), (False, ["interpreter_lock_off"])])
def test_a_node_warns_only_without_the_lock(monkeypatch, has_lock, events):
    intervals = []
    monkeypatch.setattr(sys, "setswitchinterval", intervals.append)
    monkeypatch.setattr(sys, "_is_gil_enabled", lambda: has_lock, raising=False)
    with capture_logs() as logged:
        interpreter.share_interpreter_lock()
    assert [interpreter.SWITCH_INTERVAL_S] == intervals
    assert events == [line["event"] for line in logged]
