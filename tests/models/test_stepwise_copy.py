"""The searched model of a copy in steps: what is written holds, and each rule that is left out is found."""

import pytest

from tests.models.explore import explore
from tests.models.stepwise_copy import RECEIVER, RULES, SURVIVOR, Model, State, has_recovered, is_fair, last_id

pytestmark = pytest.mark.slow


def search(model):
    return explore("", State(), model.steps, model.check, is_fair, has_recovered)


@pytest.mark.parametrize("faults", [1, pytest.param(3, marks=pytest.mark.long)])
def test_a_copy_in_steps_is_safe_and_ends_whenever_its_source_is_lost(faults):
    result = search(Model(faults=faults))
    assert result.complete and {} == result.violations
    assert result.stuck is None


@pytest.mark.parametrize("rule", RULES)
def test_a_rule_of_steps_left_out_is_found(rule):
    result = search(Model(rule))
    assert result.violations or result.stuck


@pytest.mark.parametrize("rule", [None, "log_lacks_offer", "acknowledges_nothing"])
def test_two_rules_keep_a_marked_voter_from_having_the_longest_log(rule):
    """It would refuse its vote to the survivor, and could not lead itself."""

    def is_longest(state):
        return bool(state.mark) and last_id(state.logs[RECEIVER]) > last_id(state.logs[SURVIVOR])

    assert (rule is not None) == bool(explore("", State(), Model(rule).steps, is_longest).violations)
