"""The commands that run or check a node on this machine."""

import os
import sys
from pathlib import Path
from typing import Annotated

import typer

from iotdb_cluster.cli.check import check_node
from iotdb_cluster.cli.local.background_node import BackgroundNode
from iotdb_cluster.cli.local.foreground import run_local
from iotdb_cluster.cli.local.running_clusters import check_ports
from iotdb_cluster.cli.local.single_node import single_node
from iotdb_cluster.cli.options import (
    ConfOption,
    TimeoutOption,
    say,
)
from iotdb_cluster.settings import new_secret
from iotdb_cluster.types.identity import NodeId


def start(
    conf: Annotated[
        Path | None,
        typer.Option(
            "-c",
            "--conf",
            metavar="CONF_DIR",
            show_default="conf, or a node of its own in ~/.iotdb-cluster",
            help="Configuration folder.",
        ),
    ] = None,
    background: Annotated[bool, typer.Option("-d", help="In the background; return when it serves or waits.")] = False,
) -> None:
    """Run a node, in the foreground; the first start founds the cluster with its seed nodes.

    Without a configuration this is a cluster of one node, whose data is in ~/.iotdb-cluster.

    With -d it runs in the background. The command returns 0 when the node serves, or when it waits for other nodes, and
    says which. If the node ends, the command shows its last message and returns its exit status.
    """
    conf = conf or single_node(say)
    check_ports(conf)
    if background:
        node = BackgroundNode(conf, say)
        status = node.start()
        if status == 0 and node.settings.http_port:
            say(f"open http{'s' if node.settings.http_tls_cert else ''}://127.0.0.1:{node.settings.http_port}")
        raise typer.Exit(status)
    # Replace this process by the node, which does not need the libraries of the command.
    os.execv(sys.executable, [sys.executable, "-m", "iotdb_cluster", "-s", "--show-address", "-c", str(conf)])


def add(
    conf: ConfOption = Path("conf"),
    background: Annotated[bool, typer.Option("-d", help="In the background; return when it is in.")] = False,
    timeout_s: TimeoutOption = 3_600.0,
) -> None:
    """Run a node, in the foreground, and add it to the running cluster of its seed nodes.

    With -d it runs in the background, and the command shows the progress until the node is in.
    """
    if background:
        BackgroundNode(conf, say).add(timeout_s)
        return
    os.execv(sys.executable, [sys.executable, "-m", "iotdb_cluster", "-a", "-c", str(conf)])


def replace(
    old: Annotated[int, typer.Argument(metavar="OLD_IDENTIFIER", help="The node to remove, dead or alive.")],
    conf: ConfOption = Path("conf"),
    timeout_s: TimeoutOption = 3_600.0,
) -> None:
    """Add a new node in the background, then remove an old one, which may have the same address.

    Exit status 0 only if the old one is gone.
    """
    raise typer.Exit(BackgroundNode(conf, say).replace(NodeId(old), timeout_s))


def rejoin(conf: ConfOption = Path("conf"), timeout_s: TimeoutOption = 3_600.0) -> None:
    """Replace a node whose folder is damaged by a new one. The old content of the folder is kept beside the new one."""
    raise typer.Exit(BackgroundNode(conf, say).rejoin(timeout_s))


def local(
    nodes: Annotated[int, typer.Option(help="How many nodes.")],
    folder: Annotated[Path, typer.Option("--dir", help="Folder of the cluster; the same again is the same cluster.")],
    client_port: Annotated[
        int | None, typer.Option(help="Client port of the first node; the others count up. Default: free ports.")
    ] = None,
) -> None:
    """Run a cluster of node processes on this machine.

    Prints one line of JSON when it is ready, and runs until it is interrupted.
    """
    run_local(nodes, folder, client_port)


def gateway(context: typer.Context) -> None:
    """Serve collectors, Grafana, Prometheus and browsers over HTTP, for a running cluster.

    'iotdb-cluster gateway --help' shows its options.
    """
    os.execv(sys.executable, [sys.executable, "-m", "iotdb_cluster.gateway", *context.args])


def secret() -> None:
    """Print a new cluster_secret, which all machines of a cluster have to know."""
    print(new_secret())


def check(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="Folder of a node that does not run.")],
    without_damaged: Annotated[
        bool, typer.Option("--set-aside", help="Let a node without others start without its damaged data files.")
    ] = False,
) -> None:
    """Show damage in the folder of a node, without changing anything. Exit status 1 if there is any."""
    findings = check_node(folder)
    if without_damaged:
        # It takes a tenth of a second, which other commands need not wait for.
        from iotdb_cluster.cli.set_aside import set_damaged_aside

        for file in set_damaged_aside(folder):
            print(
                f"set aside: {file.folder_path} with {file.rows} rows of {file.storage_group}, now in {folder}/damaged"
            )
        findings = check_node(folder)
    for finding in findings:
        kind = "damaged" if finding.is_damage else "note"
        print(f"{kind}: {finding.path or folder}, offset {finding.offset}: {finding.what}")
    damaged = sum(finding.is_damage for finding in findings)
    print(f"{folder}: {damaged} damaged" if damaged else f"{folder}: nothing is damaged")
    if damaged:
        raise typer.Exit(1)
