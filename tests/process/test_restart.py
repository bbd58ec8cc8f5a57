"""`iotdb-cluster restart` for nodes that run without systemd. `tests/package` has those that run with it."""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.ports import own_network

pytestmark = [pytest.mark.process, pytest.mark.long]


def run(directory, *arguments):
    command = [Path(sys.executable).with_name("iotdb-cluster"), *arguments]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)


def test_a_node_restarts_only_while_the_others_run(tmp_path):
    network = own_network()
    hosts = [f"{network}{number}" for number in (1, 2, 3)]
    assert 0 == run(tmp_path, "init", *hosts).returncode
    first, second, _ = homes = [tmp_path / host for host in hosts]
    with ExitStack() as stack:
        for home in homes:
            stack.callback(run, home, "stop")
            assert 0 == run(home, "start", "-d").returncode
        pid_file = first / "data/node.pid"
        old_pid = pid_file.read_text()

        assert 0 == run(second, "stop").returncode
        refused = run(first, "restart", "-c", "conf", "--timeout", "1")
        assert (1, old_pid) == (refused.returncode, pid_file.read_text())
        assert "the node was not restarted" in refused.stderr

        # A node that is down starts at once.
        for home in (second, first):
            done = run(home, "restart", "-c", "conf")
            assert "the cluster has no fault" in done.stdout, done.stdout + done.stderr
        assert old_pid != pid_file.read_text()
