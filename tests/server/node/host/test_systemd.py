"""The node and a service manager."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.nodes.rig import one_node


@pytest.fixture(params=["file", "abstract"])
def manager(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    """Where the node reports to, as systemd gives it."""
    monkeypatch.chdir(tmp_path)  # The path of a Unix socket must be short.
    path = f"/proc/{os.getpid()}/cwd/notify"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
        channel.bind("\0" + path if request.param == "abstract" else path)
        channel.settimeout(20)
        monkeypatch.setenv("NOTIFY_SOCKET", f"@{path}" if request.param == "abstract" else path)
        monkeypatch.setenv("WATCHDOG_USEC", "20000")
        yield channel


def test_it_is_told_that_the_node_serves_lives_and_stops(manager: socket.socket, tmp_path: Path) -> None:
    with one_node(tmp_path / "node"):
        assert b"READY=1" == manager.recv(100)
        assert [b"WATCHDOG=1"] * 2 == [manager.recv(100) for _ in range(2)]
    while (said := manager.recv(100)) == b"WATCHDOG=1":
        pass
    assert b"STOPPING=1" == said
