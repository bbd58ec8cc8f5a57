"""The model of a member that is put back to an old copy: what is written holds, and what is left out is found."""

import pytest

from tests.models import old_copy
from tests.models.explore import Result, explore


def search(model: old_copy.Model) -> Result:
    return explore("", old_copy.State(), model.steps, model.check)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("restores", [False, True])
def test_no_committed_entry_is_dropped_and_only_the_right_member_stops(restores: bool) -> None:
    result = search(old_copy.Model(restores=restores))
    assert result.complete
    assert {} == result.violations


@pytest.mark.parametrize("rule", old_copy.RULES)
def test_a_rule_left_out_is_found(rule: str) -> None:
    assert search(old_copy.Model(rule)).violations
