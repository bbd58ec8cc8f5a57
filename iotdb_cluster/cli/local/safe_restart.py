"""Restarts the node of this machine once the other nodes are healthy: `iotdb-cluster restart`."""

import time
from collections.abc import Callable, Sequence
from pathlib import Path

from iotdb_cluster.cli.local.background_node import BackgroundNode
from iotdb_cluster.cli.local.installation import has_systemd, run_tool
from iotdb_cluster.cli.local.stop_node import stop_node
from iotdb_cluster.cli.local.systemd_units import NODE_UNIT, SERVICE_CONF
from iotdb_cluster.client.admin.status import ClusterStatus, examine_cluster
from iotdb_cluster.client.connections.cluster_secrets import remember_configuration
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.health.problem import Problem, Severity
from iotdb_cluster.server.node.configuration.config import load
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, is_in_use
from iotdb_cluster.system.interruptions import explain_interruption
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.version import VERSION

POLL_S = 1.0

TURN_S = 10.0
"""The length of the time slot in which one node may begin its restart.

The slots rotate among the nodes by the time of day. Otherwise, commands on several machines could all find the cluster
healthy, and stop a majority together.
"""
DECISION_S = 5.0
"""The first part of a node's time slot, in which it must decide to stop.

The rest of the slot lets the stop become visible to other nodes, even if their clocks differ.
"""

_MAY_BE_STOPPED = (
    "the node may be stopped now. If 'iotdb-cluster status' does not list it as alive, run the same command"
)
_RESTARTED = "the node was restarted; do not restart another one before 'iotdb-cluster status --check' passes"

Say = Callable[[str], None]


def restart_node(conf: Path, timeout_s: float, say: Say) -> None:
    """Wait for the other nodes, restart this one, and wait until it has caught up.

    A node that is down already is started without waiting for the others. Raises `CommandRefused`, or `StartRefused`
    for a bad configuration.
    """
    settings = load(conf, to_start=False).settings  # A bad configuration is refused while the node still runs.
    remember_configuration(settings)
    address = (settings.local_ip, settings.local_meta_port)
    watch = RestartWatch(address, timeout_s, say)
    # A node that is down already takes nothing from the cluster.
    is_running = is_in_use(Path(settings.data_dir, LOCK_FILE))
    node = None if conf.resolve() == SERVICE_CONF and has_systemd() else BackgroundNode(conf, say)
    if is_running:
        with explain_interruption(lambda: "the node was not restarted, and keeps running"):
            watch.wait_until_spared()
    with explain_interruption(lambda: _MAY_BE_STOPPED):
        if node is None:
            say(f"restarting {NODE_UNIT}")
            run_tool(["systemctl", "restart", NODE_UNIT])
        else:
            if is_running:
                say(stop_node([conf]))
            node.start()
    with explain_interruption(lambda: _RESTARTED):
        watch.wait_until_back()


class RestartWatch:
    """Watches the cluster before and after the restart of the node at `address`. Each wait may take `timeout_s`."""

    def __init__(
        self,
        address: Address,
        timeout_s: float,
        say: Say,
        *,
        examine: Callable[[Address], ClusterStatus] = examine_cluster,
        time_of_day_s: Callable[[], float] = time.time,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._address = address
        self._subject = f"node {address_text(address)}"
        self._timeout_s = timeout_s
        self._say = say
        self._examine = examine
        self._now_s = time_of_day_s
        self._sleep = sleep

    def wait_until_spared(self) -> None:
        """Wait until the rest of the cluster is healthy and not changing, and it is this node's turn to stop.

        The nodes get time slots in rotation, so that commands on several machines do not stop nodes together. With
        fewer than three replicas, the stop still pauses reads and writes, and this method only warns about that.
        """
        ends_at_s = self._now_s() + self._timeout_s
        remedy = "the node was not restarted; to restart it anyway, use systemctl, or stop and start"
        while True:
            cluster = self._wait_for(self._obstacles_to_stop, ends_at_s, remedy)
            if len(cluster.nodes) == 1:
                break
            turn_s = self._next_turn_s(cluster)
            self._sleep(max(0.0, turn_s - self._now_s()))
            cluster = self._wait_for(self._obstacles_to_stop, ends_at_s, remedy)
            if self._now_s() < turn_s + DECISION_S:
                break
            if self._now_s() > ends_at_s:
                raise CommandRefused(f"the check of the cluster takes more than {DECISION_S:.0f} s; {remedy}")
        if min(len(cluster.nodes), cluster.replica_num or 1) < 3:
            self._say("warning: with fewer than three replicas, reads and writes pause during the restart")

    def wait_until_back(self) -> None:
        cluster = self._wait_for(self._obstacles_to_next_stop, self._now_s() + self._timeout_s, _RESTARTED)
        release = next(node.release for node in cluster.nodes if (node.ip, node.meta_port) == self._address)
        self._say(f"the node runs release {release}, and the cluster has no fault")

    def _obstacles_to_stop(self, cluster: ClusterStatus) -> list[str]:
        """Return the reasons why this node must not stop now.

        A fault of this node itself does not count, because the restart may fix it. Raises `CommandRefused` if the
        cluster's format is too old for an upgrade node by node, because waiting would not change that.
        """
        # Without a quorum, the nodes may not have applied the entry that has raised the format.
        is_format_known = all(problem.kind != "no_quorum" for problem in cluster.problems)
        if len(cluster.nodes) > 1 and is_format_known and (cluster.format or MINIMUM_FORMAT) < MINIMUM_FORMAT:
            raise CommandRefused(_advice_on_old_format(cluster))
        obstacles = _messages([each for each in cluster.problems if each.subject != self._subject], "replica_copying")
        if cluster.change or cluster.moves:
            obstacles.append(f"The cluster is changing: {cluster.change or 'data moves'}.")
        return obstacles

    def _obstacles_to_next_stop(self, cluster: ClusterStatus) -> list[str]:
        return _messages(cluster.problems)

    def _next_turn_s(self, cluster: ClusterStatus) -> float:
        """Return the time at which this node's next time slot for a restart begins."""
        addresses = sorted({(node.ip, node.meta_port) for node in cluster.nodes} | {self._address})
        now_s = self._now_s()
        return now_s + (addresses.index(self._address) * TURN_S - now_s) % (len(addresses) * TURN_S)

    def _wait_for(
        self, obstacles_in: Callable[[ClusterStatus], list[str]], ends_at_s: float, remedy: str
    ) -> ClusterStatus:
        shown = ""
        while True:
            try:
                cluster = self._examine(self._address)
            except CommandRefused as refusal:
                obstacles = [str(refusal)]
            else:
                if not (obstacles := obstacles_in(cluster)):
                    return cluster
            if self._now_s() >= ends_at_s:
                raise CommandRefused(f"after {self._timeout_s:g} s: {obstacles[0].rstrip('.')}; {remedy}")
            # Messages count seconds, so only another wording is news.
            if (wording := "".join(filter(str.isalpha, obstacles[0]))) != shown:
                self._say(f"waiting: {obstacles[0]}")
                shown = wording
            self._sleep(POLL_S)


def _advice_on_old_format(cluster: ClusterStatus) -> str:
    """Say why a cluster cannot upgrade node by node, and what has kept its format, such as the lack of a secret."""
    causes = "".join(f" {each.message}" for each in cluster.problems if each.kind == "upgrade_incomplete")
    first_step = f"Its last upgrade is unfinished.{causes} Once that is done, run this command again. Or stop"
    return (
        f"the cluster has format {cluster.format}, and only a cluster of format {MINIMUM_FORMAT} or later can upgrade "
        f"to release {VERSION} node by node. The node was not restarted. {first_step if causes else 'Stop'} all nodes, "
        "back them up with 'iotdb-cluster backup DEST --from-dir DATA_DIR', install this release on each, and start "
        "them: see 'Upgrade from an older format' in docs/upgrade.md"
    )


def _messages(problems: Sequence[Problem], *warnings: str) -> list[str]:
    """Return the messages of all faults, and of the warnings of the given kinds."""
    return [each.message for each in problems if each.severity is Severity.FAULT or each.kind in warnings]
