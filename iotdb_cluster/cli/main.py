"""The command `iotdb-cluster`: assembles its subcommands, and turns errors into messages."""

import os
import sys
from collections.abc import Callable
from typing import Annotated, Any

import typer

from iotdb_cluster.cli import node_commands as node
from iotdb_cluster.cli.backup_commands import backup, publish, restore
from iotdb_cluster.cli.cluster_commands import remove, replicas, reset_password, status
from iotdb_cluster.cli.file_commands import export, read
from iotdb_cluster.cli.import_command import import_
from iotdb_cluster.cli.mqtt_command import mqtt
from iotdb_cluster.cli.options import complain
from iotdb_cluster.cli.shell.command import sql
from iotdb_cluster.client.admin.node_changes import NodeEnded
from iotdb_cluster.client.tls_flags import with_tls_flags
from iotdb_cluster.errors import ClusterError, MalformedInput, PathIllegal, ValueRefused
from iotdb_cluster.version import VERSION

app = typer.Typer(
    name="iotdb-cluster",
    help="A time-series database cluster. To try it, run 'iotdb-cluster demo' or 'iotdb-cluster start --single'.",
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,
    context_settings={"help_option_names": ["-h", "--help"]},
)

PASS_ON: dict[str, Any] = {
    "context_settings": {"ignore_unknown_options": True, "allow_extra_args": True},
    "add_help_option": False,
}
"""For commands that are programs of their own, and parse their options themselves."""

command: Callable[..., None]
app.command(**PASS_ON)(node.demo)
for command in (node.examples, node.init, node.cert, node.secret, node.start, node.stop, node.local):
    app.command()(command)
for command in (sql, import_, mqtt, export, read, backup, restore, publish, status, remove, replicas, reset_password):
    app.command(command.__name__.rstrip("_").replace("_", "-"))(with_tls_flags(command))
for command in (node.add, node.replace, node.rejoin, node.check):
    app.command()(command)
app.command(**PASS_ON)(node.gateway)


def _show_version(wanted: bool) -> None:
    if wanted:
        print(f"iotdb-cluster {VERSION}")
        raise typer.Exit


@app.callback()
def _options(
    version: Annotated[
        bool, typer.Option("--version", callback=_show_version, is_eager=True, help="Show the version and exit.")
    ] = False,
) -> None:
    pass


def main() -> None:
    """Run the command line. An error is one line on standard error and exit status 1."""
    try:
        app()
    except BrokenPipeError:
        # The reader of the output has closed it, as `head` does. Python must not write to it again at its end.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        sys.exit(1)
    except ClusterError as error:
        # This process itself has refused these, so a code of the interface would not help.
        complain(error.message if isinstance(error, ValueRefused | PathIllegal | MalformedInput) else str(error))
        sys.exit(error.status if isinstance(error, NodeEnded) else 1)
    except OSError as error:
        where = "" if error.filename is None else f"{error.filename}: "
        complain(f"{where}{error.strerror or error}")
        sys.exit(1)


if __name__ == "__main__":
    main()
