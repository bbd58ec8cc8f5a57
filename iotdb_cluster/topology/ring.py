"""The ring: the nodes in the circular order of their identifiers.

A data group consists of the node that names it, called its *header*, and the nodes after the header.
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import pairwise

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.identity import Node, NodeId


def ring_order(nodes: Iterable[Node]) -> tuple[Node, ...]:
    """The nodes sorted by identifier. Raise `MalformedInput` if two have the same."""
    ordered = tuple(sorted(nodes, key=lambda node: node.identifier))
    for before, after in pairwise(ordered):
        if before.identifier == after.identifier:
            raise MalformedInput(f"two nodes have the identifier {before.identifier}: {before} and {after}")
    return ordered


def identifiers_from(ring: Sequence[NodeId], header: NodeId, replica_num: int) -> tuple[NodeId, ...]:
    """Up to `replica_num` nodes from the header's place on. The header itself need not be on this ring."""
    first = bisect_left(ring, header)
    return tuple(ring[(first + step) % len(ring)] for step in range(min(replica_num, len(ring))))


def replicas_from(ring: tuple[Node, ...], header: NodeId, replica_num: int) -> tuple[Node, ...]:
    """The header and the `replica_num - 1` nodes after it, or all nodes if there are fewer."""
    for position, node in enumerate(ring):
        if node.identifier == header:
            count = min(replica_num, len(ring))
            return tuple(ring[(position + step) % len(ring)] for step in range(count))
    raise KeyError(header)
