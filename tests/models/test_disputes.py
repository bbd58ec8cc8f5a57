"""The searched model of disputed times: what is written holds, and each rule that is left out is found."""

import pytest

from tests.models.disputes import RULES, Model, State
from tests.models.explore import explore


def search(model):
    return explore("", State(), model.steps, model.check)


def test_no_copy_loses_the_points_of_a_reported_difference():
    result = search(Model())
    assert result.complete and {} == result.violations


@pytest.mark.parametrize("rule", RULES)
def test_a_rule_of_disputes_left_out_is_found(rule):
    assert search(Model(rule)).violations
