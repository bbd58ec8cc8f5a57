"""Nodes take places at which each group spans zones. The searches cover every order of arrival, and every tie."""

from collections import Counter
from itertools import permutations, product

import pytest

from iotdb_cluster.topology.ring import identifiers_from
from iotdb_cluster.topology.zones import (
    IDENTIFIERS,
    Place,
    best_range,
    first_order,
    is_best_place,
    is_safe,
    nodes_to_add,
    nodes_to_move,
    order_of,
    seed_ranges,
)

STEP = 10_000_000


def ring_of(order):
    return [Place(STEP * (at + 1), zone) for at, zone in enumerate(order)]


def survives(ring, replica_num=3):
    """Kill each zone, and count the living members of each group, by the rule that the cluster uses."""
    zones = dict(sorted(ring))
    groups = [list(zones), *(identifiers_from(list(zones), header, replica_num) for header in zones)]
    return all(
        2 * sum(zones[node] != dead for node in group) > len(group) for dead in zones.values() for group in groups
    )


def shape(order):
    """One name for the rings that differ only by a rotation, a reflection, or the names of their zones."""

    def renamed(turned):
        names = {}
        return "".join(names.setdefault(zone, "ABCDEFGHIJKL"[len(names)]) for zone in turned)

    return min(renamed(each[at:] + each[:at]) for each in (order, order[::-1]) for at in range(len(order)))


def after_joining(order, zone, replica_num=3):
    """All rings that the cluster accepts."""
    ring = ring_of(order)
    places = [Place(each.identifier + STEP // 2, zone) for each in ring]
    return {"".join(order_of([*ring, new])) for new in places if is_best_place(ring, new, replica_num)}


def grown(nodes, zones, replica_num=3):
    """Every ring that can grow from one node, in any order, to at most so many nodes and zones."""
    level = {"A"}
    for _ in range(nodes - 1):
        arrivals = [(order, zone) for order in level for zone in "ABCDEF"[: min(zones, len(set(order)) + 1)]]
        level = {shape(each) for order, zone in arrivals for each in after_joining(order, zone, replica_num)}
        yield from sorted(level)


def all_rings(nodes, zones):
    return sorted({shape("A" + "".join(rest)) for rest in product("ABCDE"[:zones], repeat=nodes - 1)})


def allows_safe_ring(order, replica_num=3):
    return nodes_to_add(order, replica_num) == ({}, [])


def all_sizes(nodes, largest):
    """Every way to divide nodes into zones."""
    if nodes == 0:
        yield ()
    for first in range(1, min(nodes, largest) + 1):
        yield from ((first, *rest) for rest in all_sizes(nodes - first, first))


def zones_with(sizes):
    return [zone for zone, size in zip("ABCDEFGHIJKL", sizes, strict=False) for _ in range(size)]


def rejoins(order, position, replica_num=3):
    return after_joining(order[:position] + order[position + 1 :], order[position], replica_num)


@pytest.mark.parametrize("replica_num", [1, 2, 3, 4, 5])
def test_a_ring_is_called_safe_exactly_if_it_survives_each_zone(replica_num):
    for order in (each for nodes in range(1, 7) for each in all_rings(nodes, 4)):
        assert survives(ring_of(order), replica_num) == is_safe(tuple(order), replica_num), order


# -- the bootstrap


@pytest.mark.parametrize("replica_num", [3, 5])
def test_seed_nodes_survive_each_zone_whenever_their_numbers_allow_it(replica_num):
    cases = [zones_with(sizes) for nodes in range(replica_num, 13) for sizes in all_sizes(nodes, nodes)]
    possible = [zones for zones in cases if allows_safe_ring(zones, replica_num)]
    assert len(possible) > 80
    for zones in possible:
        ranges = seed_ranges(zones, replica_num)
        ring = [Place(among[at], zone) for at, (among, zone) in enumerate(zip(ranges, zones, strict=True))]
        assert survives(ring, replica_num), zones


def test_the_order_of_the_seed_nodes_does_not_matter():
    for zones in set(permutations("AABBCC")):
        assert survives([Place(among[-1], zone) for among, zone in zip(seed_ranges(zones, 3), zones, strict=True)])


def test_two_zones_alternate_so_that_each_has_a_replica_of_everything():
    assert tuple("ABABAB") == first_order("AAABBB", 3)


@pytest.mark.parametrize("zones", ["A", "AAB", "AAAAAA", "ABCDEF"])
def test_seed_nodes_keep_their_identifiers_if_all_rings_are_alike(zones):
    assert [IDENTIFIERS] * len(zones) == seed_ranges(zones, 3)


# -- growth


@pytest.mark.parametrize(
    ("nodes", "replica_num"),
    [(6, 1), (6, 3), pytest.param(9, 3, marks=pytest.mark.slow), pytest.param(12, 3, marks=pytest.mark.long)],
)
def test_three_even_zones_are_safe_after_growth_in_any_order(nodes, replica_num):
    """With one replica, the ring is ready for three."""
    even = [order for order in grown(nodes, 3, replica_num) if allows_safe_ring(order)]
    assert ["ABC" * rounds for rounds in range(1, nodes // 3 + 1)] == even


def test_two_even_zones_alternate_after_growth_in_any_order():
    assert ["AB", "ABAB", "ABABAB", "ABABABAB"] == [each for each in grown(8, 2) if 2 * each.count("A") == len(each)]


@pytest.mark.long
def test_five_replicas_are_safe_after_growth_in_any_order():
    possible = [order for order in grown(8, 4, 5) if allows_safe_ring(order, 5)]
    assert len(possible) > 10
    assert [] == [order for order in possible if not survives(ring_of(order), 5)]


def test_with_four_zones_growth_can_need_a_move():
    """Five nodes cannot prepare for a sixth in each of three zones. The manual states this limit."""
    (order,) = [each for each in grown(6, 4) if allows_safe_ring(each) and not survives(ring_of(each))]
    assert (6, 1) == (len(order), len(nodes_to_move(ring_of(order), 3)))


def test_the_offered_range_is_accepted_at_both_ends():
    for order, zone in product(all_rings(5, 3), "ABCD"):
        ring = ring_of(order)
        among = best_range(ring, zone, 3)
        assert all(is_best_place(ring, Place(identifier, zone), 3) for identifier in (among[0], among[-1]))


def test_a_gap_without_room_is_not_asked_for():
    ring = [Place(1, "A"), Place(STEP, "B"), Place(STEP + 1, "A"), Place(2 * STEP, "B"), Place(3 * STEP, "C")]
    among = best_range(ring, "C", 3)
    assert len(among) > 1_000
    assert is_best_place(ring, Place(among[0], "C"), 3)


def test_the_only_node_can_be_replaced():
    assert is_best_place([], Place(5, "A"), 1)


# -- replacing and moving nodes


@pytest.mark.parametrize("order", ["ABC", "ABCABC", "ABCABCABC", "ABCABD", "ABCDABCD", "ABCDABCE"])
def test_a_safe_ring_stays_safe_if_any_node_is_replaced_in_its_zone(order):
    assert all(survives(ring_of(each)) for at in range(len(order)) for each in rejoins(order, at))


def test_a_node_can_be_replaced_again_and_again():
    """Its gap must not shrink with each replacement."""
    ring = [Place(STEP * 30, "C"), *ring_of("ABCAB")]
    for _ in range(120):
        old = ring.pop()
        ring.append(Place(best_range(ring, old.zone, 3, old.identifier)[-1], old.zone))
        assert survives(ring)


def test_a_successor_stands_right_after_the_old_node_unless_another_place_is_better():
    first, old, *others = ring_of("ABCABC")
    ring = [first, *others]
    assert is_best_place(ring, Place(old.identifier + 1, "B"), 3, old.identifier)
    assert not is_best_place(ring, Place(old.identifier - 1, "B"), 3, old.identifier)
    first, old, *others = ring_of("AABCBC")
    assert not is_best_place([first, *others], Place(old.identifier + 1, "A"), 3, old.identifier)


def assert_advice_leads_to_safety(order, most_moves):
    """Move the first node that is named, to any place that the cluster accepts, and ask again."""
    ring = ring_of(order)
    moving = nodes_to_move(ring, 3)
    assert moving is not None and len(moving) <= most_moves, order
    assert (moving == []) == survives(ring)
    for after in rejoins(order, list(dict(ring)).index(moving[0])) if moving else ():
        assert_advice_leads_to_safety(after, len(moving) - 1)


@pytest.mark.parametrize(
    ("nodes", "zones"),
    [(6, 4), (7, 4), pytest.param(8, 5, marks=pytest.mark.long), pytest.param(9, 3, marks=pytest.mark.long)],
)
def test_the_named_moves_repair_any_ring_whose_numbers_allow_it(nodes, zones):
    for order in filter(allows_safe_ring, all_rings(nodes, zones)):
        assert_advice_leads_to_safety(order, nodes // 2)


def test_six_nodes_in_three_zones_need_at_most_two_moves():
    orders = set(permutations("AABBCC"))
    assert {0: 6, 1: 54, 2: 30} == Counter(len(nodes_to_move(ring_of(order), 3)) for order in orders)


def test_no_move_is_named_if_nodes_are_missing():
    assert None is nodes_to_move(ring_of("AABBC"), 3)


@pytest.mark.parametrize(
    ("zones", "replica_num", "present", "new"),
    [
        ("AB", 2, {}, [1]),
        ("AAB", 3, {"B": 1}, [2]),
        ("AABC", 3, {"B": 1, "C": 1}, []),
        ("AAABBB", 3, {}, [3]),
        ("AABCD", 3, {"B": 1}, []),
        ("AAABC", 5, {"B": 2, "C": 1}, []),
        ("AABBCC", 4, {}, [2]),
    ],
)
def test_the_nodes_to_add_make_a_safe_ring_possible(zones, replica_num, present, new):
    assert (present, new) == nodes_to_add(zones, replica_num)
    all_zones = [*zones, *Counter(present).elements(), *"X" * sum(new)]
    replica_num = max(3, replica_num)
    assert survives(ring_of(first_order(all_zones, replica_num)), replica_num)
