"""The searched model of DROP DATABASE: what is written holds, and each rule that is left out is found."""

import pytest

from tests.models import generations
from tests.models.explore import explore


def search(model, initial):
    return explore("", initial, model.steps, model.check, model.is_fair, model.is_good)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("initial", [generations.State(), generations.WITH_LEFTOVER], ids=["clean", "leftover"])
def test_generations_hold_in_the_whole_state_space(initial):
    result = search(generations.Model(), initial)
    assert result.complete and {} == result.violations and result.stuck is None


@pytest.mark.parametrize("rule", generations.RULES)
def test_a_rule_of_generations_left_out_is_found(rule):
    has_leftover = rule in ("sweeps_leftovers", "install_prefers_newer")
    result = search(generations.Model(rule), generations.WITH_LEFTOVER if has_leftover else generations.State())
    assert result.violations or result.stuck is not None
