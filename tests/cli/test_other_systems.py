"""The commands on an imitated system without the calls of Linux. tests/platforms has a real Python for Windows."""

import subprocess
import sys

import pytest
from typer.testing import CliRunner

from iotdb_cluster.cli import main
from iotdb_cluster.cli.subcommands import PORTABLE, SUBCOMMANDS
from tests.nodes.rig import one_node

IMITATION = """
import os, select, signal, socket, sys
import pandas, pyarrow, rich.console, structlog, thriftpy2, typer
sys.platform = "darwin"
sys.modules.update(fcntl=None, termios=None, resource=None, pwd=None)
del os.fdatasync, os.posix_fallocate, select.POLLRDHUP, signal.SIGHUP, socket.MSG_DONTWAIT

from iotdb_cluster.cli.main import app
for command in ("import in.csv --prefix root.a.d", "export root.a.d out.parquet", "read root.a.d.v", "sql -e FLUSH"):
    assert not app([*command.split(), "--node", sys.argv[1]], standalone_mode=False)
"""


@pytest.mark.slow
@pytest.mark.long
def test_the_portable_commands_need_nothing_of_linux(tmp_path):
    (tmp_path / "in.csv").write_text("time,v\n2026-07-01 12:00,1.5\n")
    with one_node(tmp_path / "node", enable_auto_create_schema=True) as node:
        command = [sys.executable, "-c", IMITATION, "{}:{}".format(*node.client_address)]
        assert "2026-07-01T12:00:00.000Z,1.5" in subprocess.check_output(command, cwd=tmp_path, text=True)


@pytest.mark.parametrize("name", sorted(SUBCOMMANDS.keys() - PORTABLE))
def test_the_other_commands_say_in_one_line_that_they_need_linux(monkeypatch, name):
    monkeypatch.setattr(sys, "platform", "darwin")
    result = CliRunner().invoke(main.app, [name, "--help"])
    (line,) = result.output.splitlines()
    assert 1 == result.exit_code and f"'{name}' needs Linux" in line
