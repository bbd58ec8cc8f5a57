"""The fewest groups that fill all nodes evenly."""

from collections import Counter
from itertools import combinations

import pytest

from iotdb_cluster.topology.regrouping import DiskBudget, even_choices, even_count


def is_even(headers, node_count, replica_num):
    replicas = Counter((header + step) % node_count for header in headers for step in range(replica_num))
    return len(replicas) == node_count and len(set(replicas.values())) == 1


@pytest.mark.parametrize("node_count", range(1, 11))
def test_every_choice_is_even_and_no_fewer_groups_are(node_count):
    ring = range(node_count)
    for replica_num in range(1, node_count + 1):
        count = even_count(node_count, replica_num)
        for choice in even_choices(ring, replica_num):
            assert count == len(choice) and is_even(choice, node_count, replica_num)
        fewer = (headers for size in range(1, count) for headers in combinations(ring, size))
        assert not any(is_even(headers, node_count, replica_num) for headers in fewer)


def test_each_replica_needs_room_and_the_databases_add_up():
    budget = DiskBudget([1, 2, 3], 2, {1: 10, 2: 0, 3: 100})
    assert [False, True, False, True] == [budget.take({(1, to): size}) for to, size in ((2, 1), (3, 6), (3, 6), (3, 4))]


def test_a_member_of_both_groups_needs_no_room():
    budget = DiskBudget([1, 2, 3], 2, {1: 0, 2: 0, 3: 10}, {1: frozenset({1, 2})})
    assert [False, True] == [budget.take({(1, 2): size}) for size in (11, 10)]


def test_a_node_whose_disk_is_not_known_has_no_room():
    assert not DiskBudget([1, 2], 1, {1: 10}).take({})
