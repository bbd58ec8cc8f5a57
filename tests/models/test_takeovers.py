"""The model of a replacement: the healthy nodes never depend on the new one, and any one node may fail."""

import pytest

from tests.models.explore import explore
from tests.models.takeovers import FAULT, RULES, Model, OneFailure


def search(model, *, needs_quorums=True):
    def is_fair(label):
        return not label.startswith(FAULT)

    fault_of = model.fault_of if needs_quorums else lambda state: None
    return explore("", model.initial(), model.steps, fault_of, fair=is_fair, good=model.is_done)


def check_ends_safely(model, **options):
    result = search(model, **options)
    assert ({}, None, True) == (result.violations, result.stuck, result.complete)


@pytest.mark.parametrize("is_old_running", [False, True])
def test_two_of_three_nodes_keep_every_quorum_whenever_the_successor_stops(is_old_running):
    check_ends_safely(Model(3, slow=20, successors=(11,), is_old_running=is_old_running))


@pytest.mark.parametrize("formats", [(11,), (11, 12)], ids=str)
def test_that_also_holds_in_format_11_and_while_the_format_rises(formats):
    check_ends_safely(Model(3, slow=20, successors=(11,), is_old_running=True, formats=formats))


@pytest.mark.parametrize(
    "model",
    [
        OneFailure(3, slow=20, successors=(11,)),
        OneFailure(5, slow=40, successors=(35,), lost=30),
        pytest.param(OneFailure(4, slow=20, successors=(35,)), marks=pytest.mark.slow),
        pytest.param(OneFailure(5, slow=40, successors=(11,)), marks=pytest.mark.long),
        pytest.param(OneFailure(5, slow=40, successors=(35,)), marks=pytest.mark.long),
        pytest.param(OneFailure(3, slow=20, successors=(11, 12)), marks=pytest.mark.long),
    ],
    ids=str,
)
def test_any_one_failure_leaves_every_group_a_quorum(model):
    check_ends_safely(model)


def test_one_failure_stops_the_meta_group_if_the_old_node_loses_its_vote_first():
    model = OneFailure(3, slow=20, successors=(11,), formats=(11,))
    assert ["the meta group has no quorum"] == list(search(model).violations)


@pytest.mark.parametrize("nodes", [1, 2])
def test_with_fewer_than_three_replicas_a_failure_stops_a_replacement_only_until_the_node_returns(nodes):
    model = OneFailure(nodes, slow=10, successors=(11,))
    assert search(model).violations
    check_ends_safely(model, needs_quorums=False)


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
