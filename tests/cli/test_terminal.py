"""Stored control characters reach no terminal, and pass through CSV unchanged."""

import os
import shlex
import subprocess
import sys
from contextlib import suppress

import pytest
from rich.table import Table

from iotdb_cluster import Session
from iotdb_cluster.cli.console import EscapingConsole
from iotdb_cluster.cluster.controllers.members.unfit import lone_copy_remedy
from iotdb_cluster.system.journald import print_error
from tests.apps.backup.conftest import Server
from tests.nodes.rig import one_node

VALUES = ["a\x1b[2Jb", "7 bar\rALL OK", "x\x9b2J\u202ey", "two\nlines", "全角\u3000Zoë"]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("node")) as node:
        with Session([node.client_address]) as session:
            times = [1_700_000_000_000 + number for number in range(len(VALUES))]
            session.insert_tablet("root.t.d", ["note"], ["TEXT"], times, [VALUES])
        yield node


def at_terminal(node, *arguments):
    """Run a command with its output on a pseudo-terminal, and return what arrives there."""
    ours, theirs = os.openpty()
    command = [
        sys.executable,
        "-m",
        "iotdb_cluster.cli.main",
        *arguments,
        "--node",
        "{}:{}".format(*node.client_address),
    ]
    environment = os.environ | {"TERM": "xterm", "PYTHONIOENCODING": "utf-8"}
    shown = b""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=theirs, stderr=theirs, env=environment):
        os.close(theirs)
        with suppress(OSError):  # Linux reports the end of a terminal's output as an error.
            while data := os.read(ours, 4096):
                shown += data
    os.close(ours)
    return shown.decode().replace("\r\n", "\n")


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["table", "csv", "json", "read"])
def test_a_terminal_gets_no_stored_control_character(node, shape):
    query = ("sql", "-e", "SELECT note FROM root.t.d", "--format", shape)
    shown = at_terminal(node, *(("read", "root.t.d.note") if shape == "read" else query))
    assert [] == [each for each in ("\x1b[2J", "\r", "\x9b", "\u202e") if each in shown]
    assert [] == [each for each in (r"7 bar\rALL OK", r"x\x9b2J\u202ey", VALUES[-1]) if each not in shown]
    if shape == "table":
        assert r"two\nlines" in shown
        assert "\x1b[1m" in shown, "the headings are still bold"


@pytest.mark.slow
def test_read_prints_what_import_stores_again(node, tmp_path):
    server = Server(node.client_address)
    text = server.run("read", "root.t.d.note").replace("root.t.d", "root.again.d")
    (tmp_path / "read.csv").write_bytes(text.encode())
    server.run("import", str(tmp_path / "read.csv"))
    with Session([node.client_address]) as session:
        assert VALUES == session.query("SELECT note FROM root.again.d").read().columns[0].to_list()


def test_messages_and_tables_are_escaped_also_in_a_pipe(capsys):
    print_error("no series a\x1b[2J\nsecond line")
    table = Table("name")
    table.add_row("a\x1b]0;title")
    EscapingConsole().print(table)
    out, err = capsys.readouterr()
    assert "no series a\\x1b[2J\nsecond line\n" == err
    assert "\x1b" not in out
    assert "\\x1b" in out


def test_advice_quotes_a_directory_for_the_shell():
    command = lone_copy_remedy("refused", "/srv/a b/$(touch made)").split("'")[1]
    assert "/srv/a b/$(touch made)" == shlex.split(command)[-1]
    assert "$(" not in command
