"""A command imports only what it needs, so that it starts quickly."""

import subprocess
import sys

import pytest
import typer
from typer.testing import CliRunner

from iotdb_cluster.cli.main import app
from iotdb_cluster.cli.subcommands import SUBCOMMANDS

SHOW_MODULES = """
import sys
from iotdb_cluster.cli.main import app
app(sys.argv[1:], standalone_mode=False)
print(*sys.modules)
"""
COMMAND_MODULES = {f"iotdb_cluster.cli.{each.function.partition(':')[0]}" for each in SUBCOMMANDS.values()}
ARRAYS = {"numpy", "pyarrow"}
NEVER_AT_THE_START = {"pandas", "duckdb", "sqlglot", "paho", "cryptography", "iotdb_cluster.server.node.process"}


def modules_after(*arguments):
    ended = subprocess.run([sys.executable, "-c", SHOW_MODULES, *arguments], capture_output=True, text=True, check=True)
    return set(ended.stdout.splitlines()[-1].split())


def test_the_list_of_commands_imports_none_of_them():
    unneeded = COMMAND_MODULES | ARRAYS | NEVER_AT_THE_START | {"rich", "yaml", "iotdb_cluster.protocol.wire"}
    assert set() == modules_after("--help") & unneeded


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "module", "unneeded"),
    [
        ("stop", "node_commands", ARRAYS),
        ("status", "cluster_commands", ARRAYS),
        ("mqtt", "mqtt_command", ARRAYS | {"rich"}),
        ("sql", "shell.command", {"prompt_toolkit", "iotdb_cluster.apps.backup"}),
    ],
)
def test_a_command_imports_no_other_command(command, module, unneeded):
    modules = modules_after(command, "--help")
    assert {f"iotdb_cluster.cli.{module}"} == modules & COMMAND_MODULES
    assert set() == modules & (unneeded | NEVER_AT_THE_START)


def test_each_summary_is_the_first_paragraph_of_its_help():
    commands = typer.main.get_command(app).commands
    first_paragraphs = {name: command.help.partition("\n\n")[0] for name, command in commands.items()}
    assert first_paragraphs == {name: each.summary for name, each in SUBCOMMANDS.items()}


def test_the_list_of_commands_has_groups_and_whole_summaries():
    shown = " ".join(CliRunner().invoke(app, ["--help"]).stdout.split())
    assert "Keep copies: backup" in shown
    assert [] == [name for name, each in SUBCOMMANDS.items() if f"{name} {each.summary}" not in shown]


def test_the_help_names_arguments_without_their_python_types():
    shown = CliRunner().invoke(app, ["import", "--help"]).stdout
    assert "import [OPTIONS] FILE...\n" in shown
    assert "  FILE...  Files" in shown
