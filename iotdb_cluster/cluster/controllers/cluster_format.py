"""Raises the format of the cluster, and holds background work back until the cluster has the minimum format.

A node reads the data of every format, but serves only `MINIMUM_FORMAT` and later ones. Three rules bring an older
cluster there (docs/internals/formats.md, "The minimum format"):

- The *fence*: a node raises its directory to the minimum before it runs (`NodeDirectory.recover_logs`). From then on,
  it and the nodes of older releases refuse each other.
- The *raise by a majority*: no node behind the fence can hear from an older release again, so the meta leader raises
  the cluster to the minimum without waiting for all nodes (`raise_format`).
- The *gate*: until a node has applied that entry, its clients wait (`ClusterView.wait_until_set_up`), and so does its
  background work (`FormatGate`).
"""

from collections.abc import Awaitable, Callable

import structlog

from iotdb_cluster.cluster.metagroup.entries import FormatChange
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.raft.events import Propose
from iotdb_cluster.cluster.replication.waiting import Proposal, ProposalBatch
from iotdb_cluster.pending import Pending
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.version import VERSION

log = structlog.get_logger()


class FormatGate:
    """Holds a node's background work back until the meta log that it has applied names the minimum format.

    The work behind the gate may rely on everything that this format has. The gate never closes again.
    """

    def __init__(self, cluster: ClusterView) -> None:
        self._cluster = cluster

    @property
    def is_open(self) -> bool:
        return self._cluster.state.has_minimum_format

    async def run(self, task: Callable[[], Awaitable[None]], end: Pending[None]) -> None:
        """Run a background task once the gate is open.

        Return without running it if `end` is done first. Whoever resolves `end` must notify the cluster's `news`.
        """
        while True:
            news = self._cluster.news.upcoming()
            if end.done:
                return
            if self.is_open:
                break
            await news
        await task()


def raise_format(meta: MetaGroupMember, introductions: Introductions, caught_up: frozenset[NodeId]) -> bool:
    """Propose the newest format that every node can read, if it is newer than the cluster's format.

    Only the meta group's leader calls this function.

    Returns True while that change is due. `caught_up` are the leader, and the nodes that answer it and have caught up
    with its log. Any other node blocks the change, because it may come back with an older release than it showed last.
    A new cluster does not wait for such a node: it has no older release to go back to, and the cluster must be able to
    start with a majority. Nobody waits for the minimum format either, because no node can return with a release below
    it. So that entry names all members as its readers, even dead ones.
    """
    state = meta.state
    nodes = frozenset(node.identifier for node in state.nodes)
    is_new = state.is_being_set_up and not state.databases
    number = min(map(introductions.newest_format_of, nodes)) if is_new or nodes <= caught_up else MINIMUM_FORMAT
    if number <= state.format:
        return False
    # An entry that is not applied yet may be this very change. It must not be proposed again in every turn.
    if meta.raft.last_id == meta.applied:
        payload = FormatChange(number, VERSION, nodes).payload()
        log.info("cluster_format_proposed", format=number)
        meta.step(Propose(ProposalBatch([Proposal((payload,), (None,))]), (payload,)))
    return True
