"""The subcommands of `iotdb-cluster`. Each is imported only when it is used, because their libraries load slowly.

The module of a subcommand is also imported for its `--help`. So it imports at its top only what its options need, and
its functions import the rest. `tests/cli/test_imports.py` checks that.
"""

from collections.abc import Iterator, Mapping
from enum import Enum, auto
from importlib import import_module
from typing import Any, NamedTuple

import typer
from typer.core import TyperGroup

from iotdb_cluster.cli.plain_help import PlainHelpCommand
from iotdb_cluster.system.linux import require_linux


class Kind(Enum):
    """Where the options of a subcommand come from."""

    LOCAL = auto()
    """The subcommand has only the options of its function."""
    CLIENT = auto()
    """The subcommand connects to a cluster, so it also has the options for TLS."""
    PROGRAM = auto()
    """The subcommand starts a separate program, which parses the options."""


class Subcommand(NamedTuple):
    """What is known about a subcommand before it is imported."""

    kind: Kind
    function: str
    """The function that implements the subcommand, as `module:name` within this package."""
    summary: str
    """The first line of the function's docstring, for the list of commands. A test compares the two."""


_GROUPS = {
    "Try it out": {
        "demo": Subcommand(
            Kind.PROGRAM, "node_commands:demo", "Load sample data, kill, add and remove nodes, and verify."
        ),
        "local": Subcommand(
            Kind.LOCAL, "node_commands:local", "Run several nodes on this machine, for trying things out."
        ),
        "examples": Subcommand(
            Kind.LOCAL, "node_commands:examples", "Write sample data, dashboards, alert rules and a script."
        ),
    },
    "Work with data": {
        "sql": Subcommand(Kind.CLIENT, "shell.command:sql", "Run SQL from a prompt, from -e, or from standard input."),
        "import": Subcommand(
            Kind.CLIENT, "import_command:import_", "Import CSV, Excel, JSON, Parquet or line protocol files."
        ),
        "mqtt": Subcommand(Kind.CLIENT, "mqtt_command:mqtt", "Subscribe to an MQTT broker, and write its messages."),
        "export": Subcommand(
            Kind.CLIENT, "file_commands:export", "Write series as CSV, JSON, Parquet or line protocol."
        ),
        "read": Subcommand(Kind.CLIENT, "file_commands:read", "Print a series as CSV, which `import` takes again."),
        "rename": Subcommand(Kind.CLIENT, "rename_command:rename", "Rename or move a series, a device or a database."),
    },
    "Set up": {
        "init": Subcommand(Kind.LOCAL, "node_commands:init", "Write the configuration for one machine or several."),
        "install": Subcommand(
            Kind.LOCAL, "node_commands:install", "Install a node as a systemd service of this machine."
        ),
        "set-cluster-id": Subcommand(
            Kind.LOCAL, "node_commands:set_cluster_id", "Record the cluster's id in a node's configuration."
        ),
        "cert": Subcommand(Kind.LOCAL, "node_commands:cert", "Issue or renew certificates for nodes and clients."),
        "secret": Subcommand(Kind.LOCAL, "node_commands:secret", "Print a new value for cluster_secret."),
    },
    "Run nodes": {
        "start": Subcommand(Kind.LOCAL, "node_commands:start", "Start a node. The first start bootstraps the cluster."),
        "stop": Subcommand(Kind.LOCAL, "node_commands:stop", "Stop a node on this machine, and wait until it exits."),
        "restart": Subcommand(Kind.LOCAL, "node_commands:restart", "Restart a node once the other nodes are healthy."),
        "status": Subcommand(
            Kind.CLIENT, "cluster_commands:status", "Show problems and their remedies, nodes and free space."
        ),
        "gateway": Subcommand(Kind.PROGRAM, "node_commands:gateway", "Run an HTTP gateway for a running cluster."),
    },
    "Change the cluster": {
        "add": Subcommand(Kind.LOCAL, "node_commands:add", "Start a new node and add it to a running cluster."),
        "remove": Subcommand(Kind.CLIENT, "cluster_commands:remove", "Remove a node from the cluster."),
        "replace": Subcommand(
            Kind.LOCAL, "node_commands:replace", "Add a new node in the background, then remove an old one."
        ),
        "replicas": Subcommand(Kind.CLIENT, "cluster_commands:replicas", "Show or change the number of replicas."),
    },
    "Keep copies": {
        "backup": Subcommand(Kind.CLIENT, "backup_commands:backup", "Back up the cluster while it runs."),
        "restore": Subcommand(
            Kind.CLIENT, "backup_commands:restore", "Restore a backup into a running cluster of any size."
        ),
        "pipe": Subcommand(
            Kind.CLIENT, "pipe_command:pipe", "Copy a database to another cluster, and keep it up to date."
        ),
        "publish": Subcommand(
            Kind.CLIENT, "backup_commands:publish", "Bring a copy for DuckDB, Polars, pandas or Spark up to date."
        ),
    },
    "Repair": {
        "check": Subcommand(Kind.LOCAL, "node_commands:check", "Look for damage in a data directory."),
        "rejoin": Subcommand(
            Kind.LOCAL, "node_commands:rejoin", "Join as a new node: after damage, a rollback, or for a zone."
        ),
        "resolve": Subcommand(
            Kind.CLIENT, "resolve_command:resolve", "Show where replicas differ, and take the side you choose."
        ),
        "reset-password": Subcommand(
            Kind.CLIENT, "cluster_commands:reset_password", "Replace a lost password of root by a random one."
        ),
    },
}
"""The subcommands, grouped by their headings in `--help`."""

SUBCOMMANDS = {name: subcommand for group in _GROUPS.values() for name, subcommand in group.items()}

PORTABLE = ("sql", "import", "export", "read")
"""The subcommands that also run on Windows and macOS."""


def _load(name: str) -> Any:
    """Import a subcommand, and build its parser."""
    subcommand = SUBCOMMANDS[name]
    if name not in PORTABLE:
        require_linux(f"'{name}'")
    module, _, function_name = subcommand.function.partition(":")
    function = getattr(import_module(f"{__package__}.{module}"), function_name)
    alone = typer.Typer(add_completion=False, rich_markup_mode=None)
    if subcommand.kind is Kind.PROGRAM:
        passes_on = {"ignore_unknown_options": True, "allow_extra_args": True}
        alone.command(name, context_settings=passes_on, add_help_option=False)(function)
    elif subcommand.kind is Kind.CLIENT:
        from iotdb_cluster.client.connections.tls_flags import with_tls_flags

        alone.command(name, cls=PlainHelpCommand)(with_tls_flags(function))
    else:
        alone.command(name, cls=PlainHelpCommand)(function)
    return typer.main.get_command(alone)


class _LoadedOnUse(Mapping[str, Any]):
    """The parsers of all subcommands by name, each of which is imported only when it is looked up."""

    def __getitem__(self, name: str) -> Any:
        return _load(name)

    def get(self, name: str, default: Any = None) -> Any:
        """Load the parser of a subcommand, or return `default` for an unknown name.

        Unlike the inherited method, this does not hide a `KeyError` that is raised during an import.
        """
        return self[name] if name in SUBCOMMANDS else default

    def __iter__(self) -> Iterator[str]:
        return iter(SUBCOMMANDS)

    def __len__(self) -> int:
        return len(SUBCOMMANDS)


class Subcommands(TyperGroup):
    """The top-level command group, which lists the subcommands without importing them.

    Some versions of Typer bring their own copy of Click, so Click's types have no name that works in all of them.
    """

    def __init__(self, **attributes: Any) -> None:
        super().__init__(**attributes)
        self.commands: Any = _LoadedOnUse()

    def list_commands(self, ctx: Any) -> list[str]:
        return list(SUBCOMMANDS)

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        name_width = max(map(len, SUBCOMMANDS))
        for heading, group in _GROUPS.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(name_width), each.summary) for name, each in group.items()])
