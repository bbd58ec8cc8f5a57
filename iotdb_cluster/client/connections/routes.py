"""Finds out which node leads the data group of a device, and at which address this client reaches it."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from time import monotonic
from typing import TYPE_CHECKING

from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.block import database_runs
from iotdb_cluster.types.buckets import buckets_of
from iotdb_cluster.types.identity import NodeId, Term

if TYPE_CHECKING:
    from iotdb_cluster.types.status.report import Report

ROUTES_FOR_S = 10.0
"""How long the known leaders are used before the nodes are asked again, because leaders change without notice."""
AFTER_MISS_S = 0.5
"""How soon the nodes are asked again after a write that did not go to its leader.

Such a write may have created its database, whose leader can now be found. The time doubles while writes keep missing
their leader.
"""
SILENT_FOR_S = 60.0
"""How long a node that did not answer is not asked again, because each request holds up the caller."""


class Routes:
    """Maps each device to the client port of its data group's leader, according to the status reports of the nodes.

    None stands for an unknown leader.

    `layout` is the report that says which data groups store each database. `reports` are those of the nodes that this
    client can reach. An outdated route only costs time, because every node forwards calls to the leader.
    """

    def __init__(self, layout: Report | None, reports: Mapping[Address, Report]) -> None:
        address_of = {report.node.identifier: address for address, report in reports.items()}
        leaders: dict[NodeId, tuple[Term, NodeId]] = {}
        for report in reports.values():
            for group in report.groups:
                if group.header is not None and group.leader is not None:
                    heard = (group.term, group.leader)
                    leaders[group.header] = max(heard, leaders.get(group.header, heard))
        self._addresses = {header: address_of.get(leader) for header, (_, leader) in leaders.items()}
        self._layout = layout

    @property
    def cluster_id(self) -> str | None:
        return self._layout.cluster_id if self._layout else None

    def leader_of(self, device: str) -> Address | None:
        header = self._layout.header_of(device) if self._layout else None
        return None if header is None else self._addresses.get(header)

    def leaders_of(self, devices: Sequence[str]) -> list[Address | None]:
        """Return the leader of each of these sorted devices, without a Python loop over the devices of a database."""
        if self._layout is None:
            return [None] * len(devices)
        found: list[Address | None] = []
        for database, low, high in database_runs(devices, self._layout.database_of):
            if database in self._layout.buckets:
                by_bucket = list(map(self._addresses.get, self._layout.buckets[database]))
                found += map(by_bucket.__getitem__, buckets_of(devices[low:high]))
            else:
                found += [self.leader_of(devices[low])] * (high - low)
        return found


class RouteFinder:
    """Keeps a session's `Routes`, the map from devices to their leaders, up to date. For one thread at a time.

    `ask_layout` returns the report of one of the `given` nodes, with its address. `ask_node` returns the report of any
    node without a login, and is called by several threads at once. Both raise `RequestError`.
    """

    def __init__(
        self,
        given: Sequence[Address],
        ask_layout: Callable[[], tuple[Address, Report]],
        ask_node: Callable[[Address], Report],
    ) -> None:
        self._given = given
        self._ask_layout = ask_layout
        self._ask_node = ask_node
        self.routes = Routes(None, {})
        self._learned_at_s = -ROUTES_FOR_S
        self._has_missed = False
        self._after_miss_s = AFTER_MISS_S
        self._silent_until_s: dict[Address, float] = {}

    def note_miss(self) -> None:
        """Record that a write has not gone to its leader, so that the routes are refreshed sooner."""
        self._has_missed = True

    def refresh(self) -> bool:
        """Ask the nodes for their leaders again if that is due, and return True in that case."""
        if monotonic() < self._learned_at_s + (self._after_miss_s if self._has_missed else ROUTES_FOR_S):
            return False
        self._after_miss_s = min(ROUTES_FOR_S, 2 * self._after_miss_s) if self._has_missed else AFTER_MISS_S
        self._has_missed = False
        self.routes = self._learn()
        self._learned_at_s = monotonic()
        return True

    def _learn(self) -> Routes:
        """Build new routes from the reports of all nodes, because a node knows only the leaders of its own groups.

        An address that the user has given is preferred to the node's address within its cluster, which the client may
        be unable to reach.
        """
        try:
            asked, layout = self._ask_layout()
        except RequestError:
            return Routes(None, {})  # The write goes to the given nodes, and reports what is wrong with them.
        reports = {asked: layout} | self._reports_at((each for each in self._given if each != asked), layout)
        met = {report.node.identifier for report in reports.values()}
        others = [
            (node.ip, layout.client_ports[node.identifier])
            for node in layout.members
            if node.identifier not in met and node.identifier in layout.client_ports
        ]
        return Routes(layout, self._reports_at(others, layout) | reports)

    def _reports_at(self, addresses: Iterable[Address], layout: Report) -> dict[Address, Report]:
        """Fetch the status reports of some nodes in parallel, so that silent nodes share one timeout.

        In the client's network, the address of a member may belong to a node of another cluster. Such a node is left
        out, and so is one that has recently been silent.
        """
        due = [address for address in addresses if monotonic() >= self._silent_until_s.get(address, 0.0)]
        with ThreadPoolExecutor(max(1, len(due)), "routes") as threads:
            answers = list(threads.map(self._report_at, due))
        reports: dict[Address, Report] = {}
        for address, report in zip(due, answers, strict=True):
            if report is not None and report.cluster_id == layout.cluster_id:
                reports[address] = report
            else:
                self._silent_until_s[address] = monotonic() + SILENT_FOR_S
        return reports

    def _report_at(self, address: Address) -> Report | None:
        try:
            return self._ask_node(address)
        except RequestError:
            return None
