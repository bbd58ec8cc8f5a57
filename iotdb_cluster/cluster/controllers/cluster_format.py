"""Raises the format of the cluster once all of its nodes can read a newer one."""

import structlog

from iotdb_cluster.cluster.metagroup.entries import FormatChange
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.raft.events import Propose
from iotdb_cluster.cluster.replication.waiting import Proposal, ProposalBatch
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.version import VERSION

log = structlog.get_logger()


def raise_format(meta: MetaGroupMember, introductions: Introductions, caught_up: frozenset[NodeId]) -> bool:
    """Propose the newest format that every node can read, if it is newer than the cluster's format.

    Only the meta group's leader calls this function.

    Returns True while that change is due. `caught_up` are the leader, and the nodes that answer it and have caught up
    with its log. Any other node blocks the change, because it may come back with an older release than it showed last.
    A new cluster does not wait for such a node: it has no older release to go back to, and the cluster must be able to
    start with a majority.
    """
    state = meta.state
    nodes = frozenset(node.identifier for node in state.nodes)
    common = min(map(introductions.newest_format_of, nodes))
    is_new = state.is_being_set_up and not state.databases
    if common <= state.format or not (is_new or nodes <= caught_up):
        return False
    # An entry that is not applied yet may be this very change. It must not be proposed again in every turn.
    if meta.raft.last_id == meta.applied:
        payload = FormatChange(common, VERSION, nodes).payload()
        log.info("cluster_format_proposed", format=common)
        meta.step(Propose(ProposalBatch([Proposal((payload,), (None,))]), (payload,)))
    return True
