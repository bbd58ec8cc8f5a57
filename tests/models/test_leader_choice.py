"""The searched model of the choice of a leader: its rules hold, and each one is needed."""

import pytest

from tests.models import leader_choice
from tests.models.explore import Result, explore

FAULTS = {
    "only_to_less_reluctant": "the group goes back and forth",
    "header_must_be_willing": "the group goes back and forth",
    "awaits_full_disks": "the group goes back and forth",
    "skips_cut_off": "the group goes back and forth",
    "hands_over": "a reluctant node leads, although a more willing one could",
}


def search(model: leader_choice.Model) -> Result:
    return explore("", leader_choice.State(), model.steps, model.check)


def test_hand_overs_end_at_the_most_willing_node_whatever_the_troubles_are() -> None:
    result = search(leader_choice.Model())
    assert (True, {}) == (result.complete, result.violations)


@pytest.mark.parametrize("rule", sorted(leader_choice.RULES))
def test_a_rule_of_the_choice_left_out_is_found(rule: str) -> None:
    assert [FAULTS[rule]] == list(search(leader_choice.Model(rule)).violations)
