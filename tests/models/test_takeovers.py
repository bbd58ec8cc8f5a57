"""The model of a replacement: the healthy nodes never depend on the new one, and each rule is needed for that."""

import pytest

from tests.models.explore import explore
from tests.models.takeovers import FAULT, RULES, Model


def search(model):
    def is_fair(label):
        return not label.startswith(FAULT)

    return explore("", model.initial(), model.steps, model.fault_of, fair=is_fair, good=model.is_done)


def check_ends_safely(model):
    result = search(model)
    assert ({}, None, True) == (result.violations, result.stuck, result.complete)


@pytest.mark.parametrize("is_old_running", [False, True])
def test_two_of_three_nodes_keep_every_quorum_whenever_the_successor_stops(is_old_running):
    check_ends_safely(Model(3, slow=20, successors=(11,), is_old_running=is_old_running))


@pytest.mark.slow
@pytest.mark.parametrize("successor", [11, 35])
def test_four_of_five_nodes_keep_every_quorum_wherever_the_successor_stands(successor):
    check_ends_safely(Model(5, slow=40, successors=(successor,)))


@pytest.mark.long
@pytest.mark.parametrize(
    "model",
    [
        Model(3, slow=20, successors=(11, 12)),
        Model(3, slow=10, successors=(12, 11)),
        Model(3, slow=30, successors=(11, 25), is_old_running=True),
        Model(5, slow=40, successors=(11, 12)),
    ],
    ids=str,
)
def test_a_successor_that_dies_can_be_replaced_in_turn(model):
    check_ends_safely(model)


@pytest.mark.slow
@pytest.mark.parametrize("rule", RULES)
def test_without_a_rule_the_healthy_nodes_lose_a_quorum(rule):
    successors = (11, 12) if rule == "inheritance" else (9,)
    assert search(Model(3, slow=20, successors=successors, without=rule)).violations
