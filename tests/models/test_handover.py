"""The searched model of a hand-over: its rules hold, and each one is needed."""

import pytest

from tests.models import handover
from tests.models.explore import Result, explore

FAULTS = {
    "votes_ignore_meta": "a term rose, and nobody leads",
    "target_declines": "a follower that lags takes over",
    "declines_in_its_term": "a term rose, and nobody leads",
    "asks_first": "proposals wait for a header that is known to be behind",
    "question_starts_nothing": "a term rose, and nobody leads",
    "prefers_level": "the leader insists on a follower that lags, although the other one is level",
    "commits_first": "a write has an unknown outcome",
    "refuses_waiting": "a write has an unknown outcome",
    "awaits_forwarded": "a write has an unknown outcome",
}


def search(model: handover.Model) -> Result:
    return explore("", handover.State(), model.steps, model.check, model.is_fair, model.is_good)


def test_a_hand_over_holds_in_the_whole_state_space() -> None:
    result = search(handover.Model())
    assert (True, {}, None) == (result.complete, result.violations, result.stuck)


@pytest.mark.parametrize("rule", sorted(handover.RULES.keys() - {"insists"}))
def test_a_rule_of_hand_overs_left_out_is_found(rule: str) -> None:
    assert [FAULTS[rule]] == list(search(handover.Model(rule)).violations)


def test_a_stopping_leader_that_does_not_insist_may_find_no_next_leader() -> None:
    assert search(handover.Model("insists")).stuck is not None
