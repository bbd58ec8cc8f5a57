"""Chooses places on the ring, so that each group spans zones (docs/internals/life-cycle.md, "Zones").

A group is a header and the next nodes on the ring, and the ring is sorted by identifier. So a new node chooses its
neighbours by the range from which it draws its identifier. No log entry depends on these functions: a later release
may choose differently.

A *zone* is a set of machines that can fail together. A ring is *safe* if every group keeps a majority when any one zone
is lost.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Sequence
from fractions import Fraction
from functools import lru_cache
from itertools import pairwise, permutations
from typing import NamedTuple

from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.membership import majority_of

IDENTIFIERS = range(1, 2**31)

LEAST_REPLICAS = 3
"""The smallest number of replicas for which places on the ring are chosen.

With fewer, a group cannot survive the loss of any node, but the cluster may get more replicas later.
"""

LEAST_GAP = 64
"""The narrowest gap between two identifiers that is offered to a new node.

In a narrower gap, removed nodes may have used up all identifiers.
"""

SUCCESSOR_GAP = 2**16
"""The maximum distance between the identifiers of a replaced node and its successor.

The rest of the gap is left to later successors.
"""

Order = tuple[str, ...]
"""The failure zone of each node, in the order of the ring."""


class Place(NamedTuple):
    identifier: NodeId
    zone: str


def order_of(ring: Iterable[Place]) -> Order:
    return tuple(place.zone for place in sorted(ring))


# -- judging a ring


def groups_of(order: Order, replica_num: int) -> list[Order]:
    """Return the failure zones of the members of each data group.

    `order` has the zone of each node, in the order of the ring. Each node forms a group with the nodes that follow it,
    up to `replica_num` members in all.
    """
    size = min(replica_num, len(order))
    return [(order + order)[first : first + size] for first in range(len(order))]


def vital_zones(members: Sequence[str]) -> list[str]:
    """The zones without which a group with members in these zones has no majority."""
    majority = majority_of(len(members))
    return sorted(zone for zone, count in Counter(members).items() if len(members) - count < majority)


def is_safe(order: Order, replica_num: int) -> bool:
    """True if every group survives the loss of any one zone. That includes the meta group, which has all nodes."""
    return not any(map(vital_zones, (order, *groups_of(order, replica_num))))


class _Rating(NamedTuple):
    """A rating of how well a ring spreads its groups over failure zones. A better ring compares as less.

    The fields say whether the loss of one zone can stop a data group, how many nodes are `_misplaced`, how many groups
    such a loss can stop, and how closely nodes of one zone follow each other. Groups are judged as if the number of
    replicas were at least `LEAST_REPLICAS`.
    """

    is_unsafe: bool
    misplaced: int
    unsafe_groups: int
    crowding: Fraction


def _rating(order: Order, replica_num: int) -> _Rating:
    unsafe = sum(bool(vital_zones(group)) for group in groups_of(order, max(replica_num, LEAST_REPLICAS)))
    distances = ((order + order).index(zone, at + 1) - at for at, zone in enumerate(order))
    return _Rating(unsafe > 0, _misplaced(order), unsafe, sum((Fraction(1, each) for each in distances), Fraction()))


def _misplaced(order: Order) -> int:
    """Count the nodes that must move before added nodes can complete the repeating pattern of zones A, B, C, A, B, C.

    The count is 0 unless there are two or three zones. With three zones and three replicas, only this pattern survives
    the loss of any zone. A rating that counted only the endangered groups would lead to rings that no later node can
    repair.
    """
    counts = Counter(order)
    if not 1 < len(counts) <= LEAST_REPLICAS:
        return 0
    rounds = max(counts.values())
    return len(order) - max(_common_length(order, each * rounds) for each in permutations(counts))


def _common_length(first: Order, second: Order) -> int:
    """The length of the longest common subsequence."""
    lengths = [0] * (len(second) + 1)
    for zone in first:
        before, lengths = lengths, [0]
        for at, other in enumerate(second):
            lengths.append(before[at] + 1 if zone == other else max(before[at + 1], lengths[at]))
    return lengths[-1]


def _inserted(order: Order, position: int, zone: str) -> Order:
    return (*order[:position], zone, *order[position:])


# -- a node that joins


def best_range(ring: Sequence[Place], zone: str, replica_num: int, old: NodeId | None = None) -> range:
    """Return the range from which a new node in this zone should draw its identifier.

    `old` is the node that it replaces, if any, which must not be in `ring`.
    """
    return _after_old(ring, zone, replica_num, old) or _widest_best(ring, zone, replica_num)


def is_best_place(ring: Sequence[Place], new: Place, replica_num: int, old: NodeId | None = None) -> bool:
    """Tell whether a new node's identifier spreads the groups over failure zones as well as any other would.

    `old` is the node that it replaces, if any. If the place right after `old` is among the best, only that place
    counts.
    """
    if after_old := _after_old(ring, new.zone, replica_num, old):
        return new.identifier in after_old
    return _gives_best_ring(ring, new, replica_num)


def _after_old(ring: Sequence[Place], zone: str, replica_num: int, old: NodeId | None) -> range | None:
    """Return the identifiers right after the replaced node `old`, or None if another place spreads the zones better.

    It is also None without an `old`, or if too few identifiers are free there.

    Right after the old node, the new node takes its seat in every group, including the group that the old node heads.
    If the new node stood before it, that group would need one more node, which is dead if the whole zone is lost. The
    removal of the old node would then wait for that dead node.
    """
    if old is None:
        return None
    following = min((place.identifier for place in ring if place.identifier > old), default=IDENTIFIERS.stop)
    gap = range(max(old + 1, IDENTIFIERS.start), following)[:SUCCESSOR_GAP]
    return gap if len(gap) >= LEAST_GAP and _gives_best_ring(ring, Place(NodeId(gap[0]), zone), replica_num) else None


def _widest_best(ring: Sequence[Place], zone: str, replica_num: int) -> range:
    """Return the identifiers for a new node in `zone`: the middle half of a gap between two nodes of the ring.

    Among the gaps in which the node spreads the groups best over failure zones, the widest is chosen.
    """
    order = order_of(ring)
    bounds = (IDENTIFIERS.start - 1, *sorted(place.identifier for place in ring), IDENTIFIERS.stop)
    gaps = [range(max(low + 1, IDENTIFIERS.start), high) for low, high in pairwise(bounds)]
    position = min(
        (at for at, gap in enumerate(gaps) if len(gap) >= LEAST_GAP),
        key=lambda at: (_rating(_inserted(order, at, zone), replica_num), -len(gaps[at])),
    )
    return _middle_half(gaps[position])


def _gives_best_ring(ring: Sequence[Place], new: Place, replica_num: int) -> bool:
    order, identifiers = order_of(ring), sorted(place.identifier for place in ring)
    own, best = (
        _rating(_inserted(order, bisect_left(identifiers, identifier), new.zone), replica_num)
        for identifier in (new.identifier, _widest_best(ring, new.zone, replica_num).start)
    )
    return own <= best


def _middle_half(gap: range) -> range:
    """Return the middle half of a gap, which leaves identifiers for later nodes on both sides."""
    return gap[len(gap) // 4 : len(gap) - len(gap) // 4]


# -- the bootstrap


def first_order(zones: Sequence[str], replica_num: int) -> Order:
    """Return the best order of zones on the ring that is found for the seed nodes of a new cluster."""
    counts = Counter(zones)
    largest_first = sorted(zones, key=lambda zone: (-counts[zone], zone))
    rounds = max(counts.values())
    # Deal the nodes into rounds, like cards, so that no round has a zone twice.
    dealt = tuple(zone for first in range(rounds) for zone in largest_first[first::rounds])
    return _improved(dealt, replica_num)[0]


def seed_ranges(zones: Sequence[str], replica_num: int) -> list[range]:
    """Return the range of identifiers for each seed node, given their zones.

    All seed nodes compute this from the same order of `zones`.
    """
    if len(zones) <= LEAST_REPLICAS or len(set(zones)) in (1, len(zones)):
        return [IDENTIFIERS] * len(zones)  # All rings are alike.
    width = len(IDENTIFIERS) // len(zones)
    free = [
        (zone, _middle_half(IDENTIFIERS[at * width : (at + 1) * width]))
        for at, zone in enumerate(first_order(zones, replica_num))
    ]
    return [free.pop([each for each, _ in free].index(zone))[1] for zone in zones]


# -- repairing a ring


def nodes_to_move(ring: Sequence[Place], replica_num: int) -> list[NodeId] | None:
    """Return the nodes that must join again, in this order, so that the ring survives the loss of any zone.

    The result is None if moving nodes is not enough.
    """
    order, moved = _improved(order_of(ring), replica_num)
    return [sorted(ring)[at].identifier for at in moved] if is_safe(order, replica_num) else None


@lru_cache(maxsize=16)  # A gateway judges the same ring every few seconds.
def _improved(order: Order, replica_num: int) -> tuple[Order, tuple[int, ...]]:
    """Reorder the nodes of a ring, one at a time, until every data group survives the loss of any one failure zone.

    It stops earlier if no single move improves the ring's `_rating`. Returns the new order of zones, and the original
    positions of the moved nodes.
    """
    origins, moved = list(range(len(order))), []
    while (move := _next_move(order, replica_num)) is not None:
        source, target, order = move
        moved.append(origins.pop(source))
        origins.insert(target, moved[-1])
    return order, tuple(dict.fromkeys(moved))


def _next_move(order: Order, replica_num: int) -> tuple[int, int, Order] | None:
    """Find a node whose move to another place on the ring spreads the groups better over failure zones.

    Returns its position, its new position and the resulting order of zones. Returns None if all data groups already
    survive the loss of any zone, or if no move helps. Groups are judged as if they had at least `LEAST_REPLICAS`
    members.
    """
    present = _rating(order, replica_num)
    if not present.is_unsafe:
        return None
    rests = [order[:at] + order[at + 1 :] for at in range(len(order))]
    # The node whose absence helps most comes first. The rest of a ring may well be unsafe until the node is back.
    for source in sorted(range(len(order)), key=lambda at: _rating(rests[at], replica_num)[1:]):
        rings = [_inserted(rests[source], at, order[source]) for at in range(len(order))]
        rating, target = min((_rating(each, replica_num), at) for at, each in enumerate(rings))
        if rating < present:
            return source, target, rings[target]
    return None


def nodes_to_add(zones: Sequence[str], replica_num: int) -> tuple[Counter[str], list[int]]:
    """Return the fewest additional nodes with which a ring can survive the loss of any zone.

    The result has the number of nodes to add to each present zone, and a list with the size of each new zone. A zone
    may have only a minority of each group's members. So its share of all nodes must not exceed the share that such a
    minority has of a group. A `replica_num` below `LEAST_REPLICAS` counts as that number.
    """
    replica_num = max(replica_num, LEAST_REPLICAS)
    minority = replica_num - majority_of(replica_num)
    present = Counter(zones)
    largest = max(present.values())
    added, new = Counter[str](), list[int]()
    total = max(replica_num, -(-largest * replica_num // minority))
    for _ in range(total - len(zones)):
        smallest = min(sorted(present), key=lambda zone: present[zone] + added[zone])
        if present[smallest] + added[smallest] < max(largest, minority):
            added[smallest] += 1
        elif new and new[-1] < max(largest, minority):
            new[-1] += 1
        else:
            new.append(1)
    return added, new
