"""The model of nodes that all go back to old copies: what is written holds, and what is left out is found."""

import pytest

from tests.models import cold_start
from tests.models.explore import explore


def faults_of(model, voters):
    result = explore(
        "", cold_start.first_state(voters), model.steps, model.check, lambda step: True, cold_start.is_settled
    )
    assert result.complete or result.violations
    return [*result.violations, *(["no leader is elected"] if result.stuck else [])]


@pytest.mark.parametrize(
    ("voters", "entries"),
    [
        ({0}, 2),
        ({0, 1, 2}, 1),
        pytest.param({0}, 4, marks=pytest.mark.long),
        pytest.param({0, 1, 2}, 2, marks=pytest.mark.long),
    ],
)
def test_the_group_goes_on_from_its_most_complete_log(voters, entries):
    assert [] == faults_of(cold_start.Model(entries=entries), voters)


@pytest.mark.parametrize(
    ("rule", "voters", "entries"),
    [
        ("waits_for_all", {0, 1, 2}, 1),
        ("yields_to_longer_log", {0, 1, 2}, 1),
        ("asks_all_nodes", {0}, 2),
        pytest.param("compares_with_strangers", {0, 1, 2}, 2, marks=pytest.mark.long),
        ("ends_the_wait", {0, 1, 2}, 1),
    ],
)
def test_a_rule_left_out_is_found(rule, voters, entries):
    assert faults_of(cold_start.Model(rule, entries), voters)


@pytest.mark.slow
def test_a_candidate_hears_of_a_newcomer_that_its_copy_does_not_know():
    assert faults_of(cold_start.Model("speaks_for_newcomers", 2, has_newcomer=True), {0, 1})
    assert [] == faults_of(cold_start.Model(entries=2, has_newcomer=True), {0, 1})
