"""A command imports only what it needs, so that it starts quickly."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

import iotdb_cluster
from iotdb_cluster.apps.import_export.exporter.formats import WRITERS
from iotdb_cluster.cli.main import app
from iotdb_cluster.cli.shell.statements import TABLE
from iotdb_cluster.cli.subcommands import SUBCOMMANDS
from iotdb_cluster.system.option_defaults import RESULT_FORMATS
from iotdb_cluster.types.identity import address_text
from tests.nodes.rig import new_nodes, running

SHOW_MODULES = """
import sys
from iotdb_cluster.cli.main import app
from iotdb_cluster.errors import ClusterError
try:
    app(sys.argv[1:], standalone_mode=False)
except ClusterError as error:
    print(error, file=sys.stderr)
"""
ALL_HELP_TEXTS = """
from iotdb_cluster.apps.gateway.__main__ import app as gateway
from iotdb_cluster.cli.main import app
from iotdb_cluster.cli.subcommands import SUBCOMMANDS, Kind
from iotdb_cluster.demo.__main__ import app as demo
for name, subcommand in SUBCOMMANDS.items():
    if subcommand.kind is not Kind.PROGRAM:
        app([name, "--help"], standalone_mode=False)
for program in (gateway, demo):
    program(["--help"], standalone_mode=False)
"""


def own(*names):
    return {f"iotdb_cluster.{name}" for name in names}


COMMAND_MODULES = own(*(f"cli.{each.function.partition(':')[0]}" for each in SUBCOMMANDS.values()))
ARRAYS = {"numpy", "pyarrow"}
NEVER_AT_THE_START = {"pandas", "duckdb", "sqlglot", "paho", "cryptography", "thriftpy2", "structlog"}
NEVER_AT_THE_START |= own("server.node.process", "server.query", "storage.timeseries", "apps.backup")
NEVER_FOR_HELP = NEVER_AT_THE_START | ARRAYS | {"rich", "yaml", "ssl", "uvicorn"}
NEVER_FOR_HELP |= own("protocol", "server", "sql", "storage", "settings", "client.session", "client.admin")


def run_and_list_modules(program, *arguments, environment=None):
    """Run a program in a new process. Returns its output, its errors, and the modules that it has imported."""
    command = [sys.executable, "-c", f"{program}\nimport sys\nprint(*sys.modules)", *arguments]
    ended = subprocess.run(command, capture_output=True, text=True, check=True, env=environment)
    *lines, modules = ended.stdout.splitlines()
    return "\n".join(lines), ended.stderr, set(modules.split())


def test_the_list_of_commands_imports_none_of_them():
    _, _, modules = run_and_list_modules(SHOW_MODULES, "--help")
    assert set() == modules & (COMMAND_MODULES | NEVER_FOR_HELP)


def test_the_help_of_no_command_imports_a_client():
    output, _, modules = run_and_list_modules(ALL_HELP_TEXTS)
    assert len(SUBCOMMANDS) == output.count("Usage:")
    assert set() == modules & NEVER_FOR_HELP


@pytest.mark.slow
def test_a_session_imports_neither_the_parser_of_sql_nor_that_of_the_idl():
    _, _, modules = run_and_list_modules("from iotdb_cluster import Session")
    unneeded = {"typer", "rich", "yaml"}
    unneeded |= own("sql", "settings", "types.status.report", "client.dbapi")
    assert set() == modules & (unneeded | NEVER_AT_THE_START)


STATEMENTS = "INSERT INTO root.a.d(time, v, s) VALUES(99999999, 1.5, 'x'); SHOW DATABASES; SELECT * FROM root.a.d"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with running(new_nodes(tmp_path_factory.mktemp("node"), 1)) as (node,):
        yield node


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "shown", "unneeded"),
    [
        (["status"], "leader", ARRAYS | own("sql.parser", "cli.local.background_node")),
        (
            ["sql", "-e", STATEMENTS],
            "1970-",
            {"prompt_toolkit", "plotext", "pyarrow.parquet", *own("client.admin.status")},
        ),
        (["stop", "--single"], "no node runs", ARRAYS | {"rich"}),
    ],
)
def test_a_command_imports_only_what_it_runs(node, tmp_path, arguments, shown, unneeded):
    environment = os.environ | {
        "HOME": str(tmp_path),
        "XDG_STATE_HOME": str(tmp_path),
        "IOTDB_NODE": address_text(node.client_address),
        "IOTDB_META": address_text(node.meta_address),
    }
    output, errors, modules = run_and_list_modules(SHOW_MODULES, *arguments, environment=environment)
    assert shown in output + errors
    assert 1 == len(modules & COMMAND_MODULES)
    assert set() == modules & (unneeded | NEVER_AT_THE_START)


@pytest.mark.slow
def test_a_node_imports_its_write_and_consensus_paths_before_it_serves():
    """An import in the middle of a turn would stall all groups, and after an upgrade it would mix two releases."""
    _, _, modules = run_and_list_modules("import iotdb_cluster.server.node.process")
    package = Path(iotdb_cluster.__file__).parent
    files = [file for part in ("cluster", "server/requests") for file in (package / part).rglob("*.py")]
    names = (".".join(file.relative_to(package).with_suffix("").parts).removesuffix(".__init__") for file in files)
    assert set() == own(*names) - modules
    assert "thriftpy2" not in modules


def test_the_help_of_sql_names_the_formats_that_it_can_write():
    assert (TABLE, *WRITERS) == RESULT_FORMATS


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
