"""Chooses the data groups of a database with `AUTO_GROUPS` (docs/internals/moves.md, "Placement").

A request costs each replica of each of its groups one log entry. So a database is fastest in the fewest groups that
still give every node the same share: two groups for six nodes with three replicas, but five for five nodes.
"""

from collections.abc import Mapping, Sequence
from math import gcd

from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.identity import NodeId


def even_count(node_count: int, replica_num: int) -> int:
    """The fewest groups whose replicas fill all nodes evenly."""
    return min(BUCKETS, node_count // gcd(node_count, replica_num))


def even_choices(ring: Sequence[NodeId], replica_num: int) -> list[list[NodeId]]:
    """All ways to choose that many headers. A group has the next nodes on the ring, so they lie at equal distances."""
    distance = gcd(len(ring), replica_num)
    return [list(ring[first::distance][:BUCKETS]) for first in range(distance)]


class DiskBudget:
    """The bytes that each node can still take for regrouping. A move keeps its old copy until the new one is whole."""

    def __init__(self, ring: Sequence[NodeId], replica_num: int, spare_bytes: Mapping[NodeId, int]) -> None:
        self._ring = ring
        self._replica_num = replica_num
        self._spare_bytes = dict(spare_bytes)

    def take(self, arriving_bytes: Mapping[NodeId, int]) -> bool:
        """Reserve room for the bytes that arrive in each group. False, without an effect, if a node lacks it."""
        ring, left = self._ring, dict(self._spare_bytes)
        if not left.keys() >= set(ring):
            return False
        for header, size in arriving_bytes.items():
            for step in range(min(self._replica_num, len(ring))):
                left[ring[(ring.index(header) + step) % len(ring)]] -= size
        if any(left[node] < 0 for node in ring):
            return False
        self._spare_bytes = left
        return True
