"""The model of `start --auto`: what is written holds, and what is left out is found."""

import pytest

from tests.models.auto_start import Model
from tests.models.explore import explore

GROWN = {"machines": 2, "seeds": 1, "replicas": 1, "missed_mounts": 0, "removals": 1}
"""The first machine is the only seed node."""


def search(model):
    return explore("", model.initial, model.steps, model.check, model.is_fair, model.is_whole)


@pytest.mark.parametrize("world", [{"replicas": 1}, {"replicas": 2}, {"replicas": 3}, GROWN])
def test_no_copy_is_lost_and_the_cluster_becomes_whole_again(world):
    result = search(Model(**world))
    assert ({}, None, True) == (result.violations, result.stuck, result.complete)


@pytest.mark.parametrize(
    ("rule", "world", "fault"),
    [
        ("asks_all_seeds", {}, "a second cluster"),
        ("needs_majorities", {"replicas": 1}, "the only copy is lost"),
        ("waits_for_predecessor", {}, "all are ready, but one stop ends the writes"),
        ("stays_out", GROWN, "a restart undoes a removal"),
        ("remembers_cluster", GROWN, "a second cluster"),
    ],
)
def test_a_rule_left_out_is_found(rule, world, fault):
    assert [fault] == list(search(Model(rule, **world)).violations)


def test_without_the_removal_of_a_predecessor_a_dead_voter_stays():
    assert search(Model("removes_predecessor")).stuck is not None
