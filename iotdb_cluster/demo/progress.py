"""Lets a scene wait for as long as the cluster makes progress. A fixed timeout would be too short on a slow machine."""

from collections.abc import Callable, Hashable, Iterable, Iterator
from math import inf
from time import monotonic

from iotdb_cluster.cli.local.cluster import LocalCluster, why_not_ready
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.status.report import Report

STALL_S = 120
LOOK_S = 5.0
"""The time between two checks for progress. Each check costs the nodes CPU time, too."""


class StallGuard:
    """A watchdog for one wait, which raises an error if there is no progress for too long.

    Progress means that `observe` returns a fact that it has not returned before, so going in circles does not count.
    """

    def __init__(self, awaited: str, observe: Callable[[], Iterable[Hashable]]) -> None:
        self._awaited = awaited
        self._observe = observe
        self._seen: set[Hashable] = set()
        self._looked_at_s = monotonic()
        self._progressed_at_s = self._looked_at_s

    @classmethod
    def of_cluster(cls, awaited: str, cluster: LocalCluster) -> StallGuard:
        return cls(awaited, lambda: _facts_of_cluster(cluster))

    def check(self) -> None:
        """Raise `CommandRefused` after `STALL_S` without progress. Call this regularly."""
        if monotonic() - self._looked_at_s < LOOK_S:
            return
        new_facts = set(self._observe()) - self._seen
        self._looked_at_s = monotonic()
        if new_facts:
            self._seen |= new_facts
            self._progressed_at_s = self._looked_at_s
        elif self._looked_at_s - self._progressed_at_s >= STALL_S:
            raise CommandRefused(f"no progress for {STALL_S} s while waiting until {self._awaited}")


def start_nodes(cluster: LocalCluster) -> None:
    """Start all nodes, and wait until they are ready. Raises `ClusterError`."""
    cluster.start_on_free_ports(inf, on_wait=StallGuard.of_cluster("the nodes have started", cluster).check)


def wait_until_ready(cluster: LocalCluster) -> None:
    """Wait until every group has a leader and nothing moves. Raises `ClusterError`."""
    guard = StallGuard.of_cluster("the cluster is ready", cluster)
    try:
        cluster.wait_until_ready(inf, on_wait=guard.check)
    except CommandRefused as error:
        raise CommandRefused(f"{error}: {why_not_ready(_reports_of(cluster))}") from error


def _reports_of(cluster: LocalCluster) -> list[Report | None]:
    return [ask_report((node.ip, node.meta_port)) for node in cluster.nodes]


def _facts_of_cluster(cluster: LocalCluster) -> list[Hashable]:
    return [(report.node, fact) for report in filter(None, _reports_of(cluster)) for fact in _facts_of_node(report)]


def _facts_of_node(report: Report) -> Iterator[Hashable]:
    """Yield the facts in a node's report whose change counts as progress.

    Terms and log indexes are left out, because elections and writes continue even while a change is stuck.
    """
    yield report.members, report.change, report.slots_to_move, report.start_backlog
    for group in report.groups:
        yield group.header, group.members, group.learners, group.leader is None
    for move in report.moves:
        yield move.source, move.target, move.state, move.copied_bytes
    for header, snapshot in report.snapshots.items():
        yield header, snapshot.copied_bytes
