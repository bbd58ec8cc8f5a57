"""The searched model of a copy that keeps files: what is written holds, and each rule that is left out is found."""

import pytest

from tests.models.explore import explore
from tests.models.partial_copy import RANGE_RULES, RULES, Model, RangeModel, State

pytestmark = pytest.mark.slow


def search(model):
    return explore("", State(), model.steps, model.check)


@pytest.mark.long
def test_a_copy_gives_the_points_of_the_source_in_the_whole_state_space():
    result = search(Model())
    assert result.complete and {} == result.violations


@pytest.mark.long
@pytest.mark.parametrize("rule", RULES)
def test_a_rule_of_copies_left_out_is_found(rule):
    assert search(Model(rule)).violations


@pytest.mark.parametrize("entries", [2, pytest.param(3, marks=pytest.mark.long)])
def test_a_range_of_another_replica_gives_the_points_of_the_offer_in_the_whole_state_space(entries):
    result = search(RangeModel(entries=entries))
    assert result.complete and {} == result.violations


@pytest.mark.parametrize("rule", RANGE_RULES)
def test_a_rule_of_unknown_ranges_left_out_is_found(rule):
    assert search(RangeModel(rule, entries=2)).violations
