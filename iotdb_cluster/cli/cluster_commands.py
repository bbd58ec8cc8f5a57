"""The commands that show or change a running cluster, through the meta ports of its nodes."""

import json
import secrets
import sys
from typing import Annotated

import typer

from iotdb_cluster.cli.options import IfNeededOption, MetaOption, TimeoutOption, say
from iotdb_cluster.errors import CommandRefused, RemoteError
from iotdb_cluster.system.interruptions import explain_interruption

RESET_TIMEOUT_MS = 30_000
PASSWORD_BYTES = 12


def status(
    meta: MetaOption = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON instead of tables.")] = False,
    check: Annotated[bool, typer.Option("--check", help="Exit with status 1 if there is a fault.")] = False,
    strict: Annotated[bool, typer.Option("--strict", help="Like --check, but also for a warning.")] = False,
    verbose: Annotated[bool, typer.Option("--verbose", help="Also show identifiers, groups and databases.")] = False,
) -> None:
    """Show problems and their remedies, nodes and free space.

    Without a terminal, it prints the details of --verbose first and the problems last, for scripts.

    Without --check and --strict, the exit status is 0 only if a majority responds and every group has a leader.

    \b
    Example, after the restart of a node:
      until iotdb-cluster status --check; do sleep 1; done
    """
    from iotdb_cluster.cli.console import EscapingConsole
    from iotdb_cluster.cli.status_overview import show_overview
    from iotdb_cluster.cli.status_tables import show_details, show_status
    from iotdb_cluster.cli.target import meta_node
    from iotdb_cluster.client.admin.status import examine_cluster
    from iotdb_cluster.health.problem import Severity

    asked = meta_node(meta)
    cluster = examine_cluster(asked)
    console = EscapingConsole()
    if as_json:
        print(json.dumps(cluster.as_json(), indent=2))
    elif verbose:
        show_overview(cluster, console, has_notices=False)
        console.print()
        show_details(cluster, console, asked)
    elif _is_terminal():
        show_overview(cluster, console)
    else:
        show_status(cluster, console, asked)
    if check or strict:
        has_failed = any(strict or problem.severity is Severity.FAULT for problem in cluster.problems)
    else:
        has_failed = not cluster.can_write
    if has_failed:
        raise typer.Exit(1)


def _is_terminal() -> bool:
    """Tell whether standard output is a terminal. The check in rich would also accept a pipe if FORCE_COLOR is set."""
    return sys.stdout.isatty()


def remove(
    node: Annotated[
        str,
        typer.Argument(
            metavar="HOST[:META_PORT]", help="The node to remove, dead or alive. Give the port if HOST has several."
        ),
    ],
    meta: MetaOption = None,
    wait: Annotated[bool, typer.Option(help="Show the progress, and return when the node is gone.")] = True,
    identifier: Annotated[
        int | None, typer.Option(metavar="N", help="Which node, if a dead one and a new one have the same address.")
    ] = None,
    timeout_s: TimeoutOption = 3_600.0,
    if_needed: IfNeededOption = False,
) -> None:
    """Remove a node from the cluster.

    The exit status is 0 if the node is gone, 1 if the cluster rejects the removal, and 3 if it continues in the
    background. A node that was removed before gives 1, or 0 with --if-needed. An unknown address always gives 1.

    \b
    Example:
      iotdb-cluster remove 10.0.0.4
    """
    from iotdb_cluster.cli.local.wanted_states import already_removed
    from iotdb_cluster.cli.target import member_address, meta_node, warn_without_quorum
    from iotdb_cluster.client.admin.changes.removal import Removal
    from iotdb_cluster.client.admin.status import ask_cluster
    from iotdb_cluster.types.identity import NodeId

    target = None if identifier is None else NodeId(identifier)
    with explain_interruption():
        asked = meta_node(meta)
        if if_needed and (done := already_removed(asked, node, target)):
            say(done)
            return
        address = member_address(asked, node)
        cluster = ask_cluster(asked)
        warn_without_quorum(asked)
    removal = Removal(address, cluster.live_addresses, say, target)
    with explain_interruption(lambda: removal.outlook):
        raise typer.Exit(removal.run(timeout_s, wait=wait))


def replicas(
    count: Annotated[int | None, typer.Argument(metavar="N", help="From 1 to the number of nodes.")] = None,
    meta: MetaOption = None,
    timeout_s: TimeoutOption = 3_600.0,
) -> None:
    """Show or change the number of replicas.

    Clients can go on writing. The command returns when every data group has the new number.
    """
    from iotdb_cluster.cli.target import meta_node, warn_without_quorum
    from iotdb_cluster.client.admin.changes.replica_count import ReplicaChange
    from iotdb_cluster.client.admin.status import ask_cluster

    with explain_interruption():
        asked = meta_node(meta)
        cluster = ask_cluster(asked)
    if cluster.replica_num is None:
        raise CommandRefused("the cluster is not bootstrapped yet: start all of its seed nodes")
    if count is None:
        say(str(cluster.replica_num))
        return
    change = ReplicaChange(count, cluster.live_addresses, say)
    with explain_interruption(lambda: change.outlook):
        warn_without_quorum(asked)
        change.run(timeout_s)


def reset_password(meta: MetaOption = None) -> None:
    """Replace a lost password of root by a random one.

    The command prints the new password. It needs the cluster secret instead of a login, so run it on a node's machine.
    """
    from iotdb_cluster.cli.target import meta_node, warn_without_quorum
    from iotdb_cluster.client.admin.calls import MetaClient
    from iotdb_cluster.protocol.wire.codec import ApplicationError

    asked, password = meta_node(meta), secrets.token_hex(PASSWORD_BYTES)
    with MetaClient(asked, timeout_ms=RESET_TIMEOUT_MS) as client:
        warn_without_quorum(asked)
        try:
            user = client.reset_password(password)
        except RemoteError as error:
            if error.type == ApplicationError.UNKNOWN_METHOD:
                raise CommandRefused("this is not the meta port of a current node: pass --meta") from error
            raise
    say(f"the password of {user} is now {password}")
