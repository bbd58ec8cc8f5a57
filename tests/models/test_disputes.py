"""The searched model of disputed times: what is written holds, and each rule that is left out is found."""

import pytest

from tests.models.disputes import RULES, VOTE_RULES, Group, Model, State, VoteModel
from tests.models.explore import explore


def search(model):
    return explore("", State(), model.steps, model.check)


def test_no_copy_loses_the_points_of_a_reported_difference():
    result = search(Model())
    assert result.complete and {} == result.violations


@pytest.mark.parametrize("rule", RULES)
def test_a_rule_of_disputes_left_out_is_found(rule):
    assert search(Model(rule)).violations


GROUPS = {"two": Group.of(0, 1), "one against two": Group.of(1, 0, 0), "three sides": Group.of(0, 1, 3)}


def search_votes(model, group):
    return explore("", group, model.steps, model.check, model.is_fair, model.is_settled)


@pytest.mark.parametrize("group", ["two", "one against two", pytest.param("three sides", marks=pytest.mark.slow)])
def test_only_a_person_ends_a_known_difference_and_may_choose_any_side(group):
    result = search_votes(VoteModel(), GROUPS[group])
    assert (True, {}, None) == (result.complete, result.violations, result.stuck)


@pytest.mark.parametrize("rule", VOTE_RULES)
def test_a_rule_of_votes_left_out_is_found(rule):
    results = (search_votes(VoteModel(rule), group) for group in GROUPS.values())
    assert any(result.violations or result.stuck for result in results)
