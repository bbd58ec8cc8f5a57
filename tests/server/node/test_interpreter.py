"""A node warns if Python runs without the interpreter lock."""

import sys

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.server.node.process import _warn_without_lock


@pytest.mark.parametrize(("has_lock", "events"), [(True, []), (False, ["interpreter_lock_off"])])
def test_a_node_warns_only_without_the_lock(monkeypatch, has_lock, events):
    monkeypatch.setattr(sys, "_is_gil_enabled", lambda: has_lock)
    with capture_logs() as logged:
        _warn_without_lock()
    assert events == [line["event"] for line in logged]
