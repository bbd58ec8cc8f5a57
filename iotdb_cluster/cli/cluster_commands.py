"""The commands that show or change a running cluster, through the meta port of one node."""

import dataclasses
import json
from typing import Annotated

import typer
from rich.console import Console

from iotdb_cluster.cli.options import MetaOption, TimeoutOption, complain, say
from iotdb_cluster.cli.status_tables import show_status
from iotdb_cluster.cli.target import address_of, meta_node, warn_without_quorum
from iotdb_cluster.client.admin.calls import ask_quorum, refusal_at
from iotdb_cluster.client.admin.node_changes import Removal, ReplicaChange
from iotdb_cluster.client.admin.status import ask_cluster
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.identity import NodeId


def status(
    meta: MetaOption = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON instead of tables.")] = False,
) -> None:
    """Show nodes, groups, leaders and replication progress.

    The exit status is 0 only if a majority responds and every group has a leader.
    """
    asked = meta_node(meta)
    cluster = dataclasses.replace(ask_cluster(asked), quorum_ms=ask_quorum(asked))
    if as_json:
        print(json.dumps(cluster.as_json(), indent=2))
    else:
        show_status(cluster, Console(), asked)
    for node in cluster.nodes:
        if not node.alive and (refusal := refusal_at((node.ip, node.meta_port))):
            complain(refusal)
    if not cluster.can_write:
        raise typer.Exit(1)


def remove(
    node: Annotated[str, typer.Argument(metavar="HOST:META_PORT", help="The node to remove, dead or alive.")],
    meta: MetaOption = None,
    wait: Annotated[bool, typer.Option(help="Show the progress, and return when the node is gone.")] = True,
    identifier: Annotated[
        int | None, typer.Option(metavar="N", help="Which node, if a dead one and a new one have the same address.")
    ] = None,
    timeout_s: TimeoutOption = 3_600.0,
) -> None:
    """Remove a node from the cluster.

    The exit status is 0 if the node is gone, 1 if the cluster rejects the removal, and 3 if it continues in the
    background.

    \b
    Example:
      iotdb-cluster remove 10.0.0.4:9003
    """
    target = None if identifier is None else NodeId(identifier)
    cluster = ask_cluster(meta_node(meta))
    warn_without_quorum(meta_node(meta))
    removal = Removal(address_of(node), cluster.live_addresses, say, target)
    raise typer.Exit(removal.run(timeout_s, wait=wait))


def replicas(
    count: Annotated[int | None, typer.Argument(metavar="N", help="From 1 to the number of nodes.")] = None,
    meta: MetaOption = None,
    timeout_s: TimeoutOption = 3_600.0,
) -> None:
    """Show or change the number of replicas.

    Clients can go on writing. The command returns when every data group has the new number.
    """
    cluster = ask_cluster(meta_node(meta))
    if cluster.replica_num is None:
        raise CommandRefused("the cluster is not bootstrapped yet: start all of its seed nodes")
    if count is None:
        say(str(cluster.replica_num))
    else:
        warn_without_quorum(meta_node(meta))
        ReplicaChange(count, cluster.live_addresses, say).run(timeout_s)
