"""Chooses the data groups of a database with `AUTO_GROUPS` (docs/internals/moves.md, "Placement").

A request costs each replica of each of its groups one log entry. So a database is fastest in the fewest groups that
still give every node the same share: two groups for six nodes with three replicas, but five for five nodes.
"""

from collections.abc import Mapping, Sequence
from math import gcd

from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.identity import NodeId


def even_count(node_count: int, replica_num: int) -> int:
    """Return the smallest number of groups whose replicas fill all nodes evenly, but at most `BUCKETS`."""
    return min(BUCKETS, node_count // gcd(node_count, replica_num))


def even_choices(ring: Sequence[NodeId], replica_num: int) -> list[list[NodeId]]:
    """Return every smallest set of data groups that gives all nodes the same number of replicas.

    Each group is given by its header (first node). A group consists of consecutive nodes of the ring, so the headers of
    a set lie at equal distances. A set is cut to `BUCKETS` groups, and its shares are then no longer equal.
    """
    distance = gcd(len(ring), replica_num)
    return [list(ring[first::distance][:BUCKETS]) for first in range(distance)]


Linkers = Mapping[NodeId, frozenset[NodeId]]
"""For each group's header, the nodes that can hard-link its files into another group.

These are the group's members.
"""

NO_LINKERS: Linkers = {}


class DiskBudget:
    """Tracks how much disk space each node can still spend on moving databases to other data groups.

    A move keeps its old copy until the new one is complete.
    """

    def __init__(
        self, ring: Sequence[NodeId], replica_num: int, spare_bytes: Mapping[NodeId, int], linkers: Linkers = NO_LINKERS
    ) -> None:
        self._ring = ring
        self._replica_num = replica_num
        self._spare_bytes = dict(spare_bytes)
        self._linkers = linkers

    def take(self, moving_bytes: Mapping[tuple[NodeId, NodeId], int]) -> bool:
        """Reserve disk space for the bytes that move, which are keyed by source and target.

        Returns False, and reserves nothing, if a node lacks the space, or if a node's spare space is unknown.
        """
        ring, left = self._ring, dict(self._spare_bytes)
        if not left.keys() >= set(ring):
            return False
        for (source, target), size in moving_bytes.items():
            steps = range(min(self._replica_num, len(ring)))
            members = {ring[(ring.index(target) + step) % len(ring)] for step in steps}
            for node in members.difference(self._linkers.get(source, ())):
                left[node] -= size
        if any(left[node] < 0 for node in ring):
            return False
        self._spare_bytes = left
        return True
