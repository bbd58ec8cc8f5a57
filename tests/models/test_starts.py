"""The model of clones, moved machines and old copies: what is written holds, and what is left out is found."""

import pytest

from tests.models import starts
from tests.models.explore import explore


def search(model):
    return explore("", starts.State(), model.steps, lambda state: None)


@pytest.mark.slow
@pytest.mark.long
def test_only_the_original_is_served_and_no_clone_harms_it():
    result = search(starts.Model())
    assert ({}, True) == (result.violations, result.complete)


@pytest.mark.parametrize(
    ("rule", "fault"),
    [
        ("believes_only_the_address", "the healthy original is refused"),
        ("calls_back", "a clone is served"),
        ("refuses_without_response", "a clone is served"),
        ("remembers_before_serving", "an old copy is served"),
        ("ignores_source", "the healthy original is refused"),
    ],
)
def test_a_rule_left_out_is_found(rule, fault):
    assert [fault] == list(search(starts.Model(rule)).violations)
