"""The model of a removal without room: each way out ends it safely, and needs each of its rules."""

import pytest

from tests.models.explore import explore
from tests.models.removals import DEATH, Model, StalledModel, fault_of, is_done


def search(model):
    return explore("", model.initial(), model.steps, fault_of, fair=lambda label: label != DEATH, good=is_done)


def check_ends_safely(model):
    result = search(model)
    assert ({}, None, True) == (result.violations, result.stuck, result.complete)


@pytest.mark.slow
def test_fewer_replicas_end_the_removal_even_if_the_leaving_node_dies():
    check_ends_safely(Model(4, full=20, slow=30, replica_counts=(1, 2)))


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("takes_over", [False, True], ids=["format 10", "format 11"])
def test_a_successor_of_the_full_node_ends_the_removal(takes_over):
    check_ends_safely(Model(5, full=20, slow=40, successor=25, takes_over=takes_over))


@pytest.mark.long
@pytest.mark.parametrize("full", [20, 30, 40])
@pytest.mark.parametrize("slow", [10, 20, 30, 40, 50])
def test_both_ways_out_work_wherever_the_full_node_and_the_slow_group_are(full, slow):
    check_ends_safely(Model(5, full, slow, replica_counts=(2,)))
    check_ends_safely(Model(5, full, slow, successor=full + 5))
    check_ends_safely(Model(5, full, slow, successor=full + 5, takes_over=True))


@pytest.mark.long
def test_a_successor_may_stand_elsewhere_on_the_ring():
    check_ends_safely(Model(5, full=30, slow=50, successor=55))


@pytest.mark.long
@pytest.mark.parametrize("takes_over", [False, True], ids=["format 10", "format 11"])
def test_the_replicas_may_be_lowered_during_a_replacement(takes_over):
    check_ends_safely(Model(4, full=20, slow=30, replica_counts=(2,), successor=25, takes_over=takes_over))


@pytest.mark.parametrize(
    ("rule", "way_out"),
    [
        ("fewer_replicas_overtake", {"replica_counts": (2,)}),
        ("successor_overtakes", {"successor": 25}),
        ("dead_node_overtakes", {"successor": 25}),
    ],
)
def test_without_a_rule_the_removal_never_ends(rule, way_out):
    assert search(Model(5, full=20, slow=40, without=rule, **way_out)).stuck is not None


def test_the_search_finds_a_node_that_leaves_too_early(monkeypatch):
    monkeypatch.setattr("iotdb_cluster.topology.roster.Roster.is_settled_group", lambda roster, record: True)
    monkeypatch.setattr("iotdb_cluster.topology.roster.Roster.is_drained", lambda roster, node: True)
    assert ["a data group has lost its majority"] == list(search(Model(5, full=20, slow=40, successor=25)).violations)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize(
    ("rule", "node_count", "added"), [("stalled_node_overtakes", 5, None), ("newcomer_relieves", 4, 25)]
)
def test_a_full_node_is_removed_while_it_runs_but_not_without_its_rule(rule, node_count, added):
    check_ends_safely(StalledModel(node_count, full=20, slow=40, successor=added))
    assert search(StalledModel(node_count, full=20, slow=40, successor=added, without=rule)).stuck is not None


@pytest.mark.long
@pytest.mark.parametrize("full", [20, 30, 40])
@pytest.mark.parametrize("slow", [10, 20, 30, 40])
def test_a_running_full_node_is_removed_wherever_it_and_the_slow_group_are(full, slow):
    check_ends_safely(StalledModel(5, full, slow))
    check_ends_safely(StalledModel(4, full, slow, successor=45))
