"""The steps of scenes in which nodes join and leave.

A step that fails raises a `ClusterError`, usually `CommandRefused`.
"""

import time
from contextlib import closing
from math import inf
from statistics import mean
from typing import Any

import thriftpy2
from thriftpy2.rpc import make_client
from thriftpy2.thrift import TApplicationException, TException

from iotdb_cluster.cli.local.cluster import LocalCluster, LocalNode, last_output
from iotdb_cluster.client.admin.changes.joining import JoinWatch
from iotdb_cluster.client.admin.changes.removal import AGREE, ASK_AGAIN, Removal, RemovalResult
from iotdb_cluster.client.admin.changes.watch import CALL_TIMEOUT_MS, POLL_S
from iotdb_cluster.demo.progress import StallGuard, wait_until_ready
from iotdb_cluster.demo.time_line import TimeLine
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.wire.idl import thrift_directory
from iotdb_cluster.types.identity import NodeId

UNEVEN = 0.4
"""How far a node's share of the data may deviate from the mean, as a fraction.

The demo has too few devices to divide them more evenly.
"""


def add_node(cluster: LocalCluster, line: TimeLine) -> None:
    """Start one more node, which calls `addNode` itself, and wait until it has its data."""
    node = cluster.add_node()
    with line.step(f"{node.name} joins"):
        guard = StallGuard.of_cluster(f"{node.name} has joined", cluster)
        JoinWatch((node.ip, node.meta_port), lambda: _check_runs(node), line.say, guard.check).wait(inf)
        show_shares(cluster, line, are_even=False)


def _check_runs(node: LocalNode) -> None:
    if not node.is_running:
        raise CommandRefused(f"{node.name} has exited: {last_output(node)}")


def remove_node(cluster: LocalCluster, node: LocalNode, line: TimeLine) -> None:
    """Remove a node, dead or alive, as `remove-node.sh` does."""
    others = [(each.ip, each.meta_port) for each in cluster.nodes if each is not node]
    guard = StallGuard.of_cluster(f"{node.name} is removed", cluster)
    outcome = Removal((node.ip, node.meta_port), others, line.say, on_wait=guard.check).run(inf, wait=True)
    if outcome is not RemovalResult.GONE:
        raise CommandRefused(f"{node.name} was not removed: {outcome.name.lower()}")


def call_remove_node(cluster: LocalCluster, leaving: LocalNode, line: TimeLine) -> None:
    """Commit a removal with only thriftpy2 and the IDL, as any program can. The node then begins to leave."""
    asked = cluster.nodes[0]
    guard = StallGuard.of_cluster("removeNode has a result", cluster)
    idl = thriftpy2.load(str(thrift_directory() / "cluster.thrift"))
    node = idl.Node(leaving.ip, leaving.meta_port, 0, 0)
    line.tell(f'>>> meta = make_client(TSMetaService, "{asked.ip}", {asked.meta_port})')
    line.tell(f'>>> meta.removeNode(Node("{leaving.ip}", {leaving.meta_port}, 0, 0))')
    try:
        with closing(make_client(idl.TSMetaService, asked.ip, asked.meta_port, timeout=CALL_TIMEOUT_MS)) as meta:
            code = _result_of_removal(meta, node, line, guard)
    except (TException, OSError) as error:
        raise CommandRefused(f"removeNode has failed at {asked.name}: {error}") from error
    if code != AGREE:
        raise CommandRefused(f"removeNode returned {code} for {leaving.name}; cluster.thrift explains the codes")
    line.tell(f"{code}: the removal is committed")


def _result_of_removal(meta: Any, node: Any, line: TimeLine, guard: StallGuard) -> int:
    """Call `removeNode` and return its code, retrying after `ASK_AGAIN` and after any error that the node sends.

    The node sends one, for example, while another change runs or the meta group elects a leader.
    """
    while True:
        try:
            code: int = meta.removeNode(node)
        except TApplicationException as error:
            reason = error.message
        else:
            if code != ASK_AGAIN:
                return code
            reason = f"{code}: no result yet"
        guard.check()
        line.say(f"{reason}; the call is repeated")
        time.sleep(POLL_S)


def wait_for_exit(cluster: LocalCluster, node: LocalNode, line: TimeLine) -> None:
    """Wait until a removed node has handed its data over, and has exited by itself."""
    status = exit_status_of(cluster, node)
    if status != 0:
        raise CommandRefused(f"{node.name} was removed, but exited with status {status}: {last_output(node)}")
    cluster.forget(node)
    line.tell(f"{node.name} has handed its data over, and exited")


def exit_status_of(cluster: LocalCluster, node: LocalNode) -> int:
    """Wait until a node that stops or leaves has exited."""
    assert node.process is not None, "the scene has started every node"
    guard = StallGuard.of_cluster(f"{node.name} exits", cluster)
    while (status := node.process.poll()) is None:
        guard.check()
        time.sleep(POLL_S)
    return status


def show_shares(cluster: LocalCluster, line: TimeLine, *, are_even: bool = True) -> None:
    """Wait until nothing moves, and show how much of the data each node has.

    With `are_even`, raise `CommandRefused` if a node's share deviates from the mean by more than `UNEVEN`.
    """
    wait_until_ready(cluster)
    report = cluster.nodes[0].report()
    shares = {node.name: report.share_of(NodeId(node.identifier or 0)) for node in cluster.nodes}
    line.tell("share of the data: " + ", ".join(f"{name} {share:.0%}" for name, share in shares.items()))
    if are_even and not all(abs(share / mean(shares.values()) - 1) <= UNEVEN for share in shares.values()):
        raise CommandRefused("the database is not spread evenly")
