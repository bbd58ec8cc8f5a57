"""Judges from the probes of all nodes which of them are partly cut off (docs/internals/consensus.md, "Partial cuts").

Each function gets the links that are known: those of this node, and those that others have reported lately.
"""

from collections.abc import Mapping

from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.links import Links


def broken_links(node: NodeId, known: Mapping[NodeId, Links]) -> list[NodeId]:
    """Return the peers whose link with `node` is broken: the peer cannot call `node`, or `node` cannot call a peer that
    others can.

    A node that nobody reaches is simply down, and is ignored. So is a node that reaches nobody, because no choice of a
    leader could help it. But the latter does count if `node` has no other peer.
    """
    own = known[node]
    has_other_peer = any(peer not in known or known[peer].answering for peer in own.answering)
    others = {peer: links for peer, links in known.items() if peer != node and (links.answering or not has_other_peer)}
    broken = {peer for peer, links in others.items() if node in links.silent}
    return sorted(broken.union(*(own.silent & links.answering for links in others.values())))


def is_connected(node: NodeId, known: Mapping[NodeId, Links]) -> bool:
    """True if a node is in `known` and has no `broken_links` now. It may have been cut off a moment ago."""
    return node in known and not broken_links(node, known)
