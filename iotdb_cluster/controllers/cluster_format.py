"""Raises the format of the cluster once all of its nodes can read a newer one."""

import structlog

from iotdb_cluster.metagroup.entries import FormatChange
from iotdb_cluster.metagroup.introductions import Introductions
from iotdb_cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.raft.events import Propose
from iotdb_cluster.replication.waiting import Proposal, ProposalBatch
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.version import VERSION

log = structlog.get_logger()


def raise_format(meta: MetaGroupMember, introductions: Introductions, caught_up: frozenset[NodeId]) -> None:
    """Propose the newest format that every node reads, if it is newer than the cluster's. For the meta group's leader.

    `caught_up` are the nodes that answer it. Any other node may come back with an older release than it showed last.
    """
    nodes = frozenset(node.identifier for node in meta.state.nodes)
    common = min(map(introductions.newest_format_of, nodes))
    all_respond = nodes <= caught_up | {meta.raft.me}
    # An entry that is not applied yet may be this very change. It must not be proposed again in every turn.
    has_applied_all = meta.raft.last_id == meta.applied
    if common > meta.state.format and all_respond and has_applied_all:
        payload = FormatChange(common, VERSION, nodes).payload()
        log.info("cluster_format_proposed", format=common)
        meta.step(Propose(ProposalBatch([Proposal((payload,), (None,))]), (payload,)))
