"""The searched model of DROP DATABASE: what is written holds, and each rule that is left out is found."""

import pytest

from tests.models import incarnations
from tests.models.explore import explore


def search(model, initial):
    return explore("", initial, model.steps, model.check, model.is_fair, model.is_good)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("initial", [incarnations.State(), incarnations.WITH_LEFTOVER], ids=["clean", "leftover"])
def test_incarnations_hold_in_the_whole_state_space(initial):
    result = search(incarnations.Model(), initial)
    assert result.complete and {} == result.violations and result.stuck is None


@pytest.mark.parametrize("rule", incarnations.RULES)
def test_a_rule_of_incarnations_left_out_is_found(rule):
    has_leftover = rule in ("sweeps_leftovers", "install_prefers_newer")
    result = search(incarnations.Model(rule), incarnations.WITH_LEFTOVER if has_leftover else incarnations.State())
    assert result.violations or result.stuck is not None
