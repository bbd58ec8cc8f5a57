"""The searched models of moves, installs and spread databases: what is written holds, what is left out is found."""

from typing import Any

import pytest

from iotdb_cluster.topology.moves import RANK, SERVING_AFTER
from tests.models import install_gate, install_offers, last_copy, slot_move, spread
from tests.models.explore import explore


def search_move(options: dict[str, Any], limit: int) -> Any:
    model = slot_move.Model(**options)
    return explore("", model.initial(), model.steps, model.check, model.fair, model.good, limit)


def search_gate(case: str, limit: int) -> Any:
    model = install_gate.Model(**install_gate.CASES[case])
    return explore(case, model.initial(), model.steps, model.check, limit=limit)


def test_the_searched_steps_are_those_of_the_code() -> None:
    assert {step.value: rank for step, rank in RANK.items()} == {k: v for k, v in slot_move.RANK.items() if k != "init"}
    assert {step.value for step in SERVING_AFTER} == set(slot_move.SERVING) - {"init"}


def test_one_move_with_writes_and_reads_holds_in_the_whole_state_space() -> None:
    result = search_move(slot_move.WRITTEN["as written, 2 groups, 1 move, 3 ops, reads"], 60_000)
    assert result.complete and {} == result.violations and result.stuck is None


@pytest.mark.parametrize("case", sorted(slot_move.SEEDED))
def test_a_rule_of_moves_left_out_is_found(case: str) -> None:
    """Each rule prevents a loss or a hang. See docs/internals/moves.md, "Moving slots".

    - A copy from a member that has not applied the fence lacks acknowledged writes.
    - A late fence after an abort fences the slot for ever. An abort beside a flip gives it two owners.
    - After the flip, an old owner with a lagging meta log serves a stale strong read.
    """
    assert search_move(slot_move.SEEDED[case], 10_000).violations


@pytest.mark.parametrize(
    "case",
    [
        "leader derives the step from the owner",
        "k+1 while k is undecided (text does not say)",
        "meta keeps only the newest move (text does not say)",
    ],
)
def test_a_careless_choice_of_the_next_step_is_found(case: str) -> None:
    """Any member may propose with an old meta log. See docs/internals/moves.md, "Who enters a step".

    - A step that is derived from the owner of the slot discards a flipped slot.
    - A move that begins before the last one is decided discards the owner's copy.
    - A move that the meta log forgets before both groups have ended it never ends.
    """
    result = search_move(slot_move.OPEN[case], 10_000)
    assert result.violations or (result.complete and result.stuck is not None)


@pytest.mark.long
def test_entry_and_files_as_one_unit_with_snapshots_never_wedge_a_group() -> None:
    result = search_gate("... and a snapshot for who comes late (proposed rule)", 200_000)
    assert result.complete and {} == result.violations


@pytest.mark.parametrize("case", ["as written", "seeded: acknowledged without files", "stored at once, snapshot"])
def test_an_install_entry_without_its_files_is_found(case: str) -> None:
    """Two things can go wrong.

    If a member acknowledges it before the files are durable, the loss of one disk after the release loses data. If the
    source dies and the move aborts, nobody can ever acknowledge the entry. See docs/internals/moves.md, "Installs".
    """
    assert search_gate(case, 20_000).violations


def search_offers(model: install_offers.Model) -> Any:
    return explore("", install_offers.State(), model.steps, model.check, model.is_fair, model.is_good)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("model", [install_offers.Model, install_offers.OwnFilesModel])
def test_a_follower_always_gets_the_files_of_an_install(model: type[install_offers.Model]) -> None:
    result = search_offers(model())
    assert result.complete and {} == result.violations and result.stuck is None


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("rule", [*install_offers.OWN_FILES_RULES, "shortens_at_start"])
def test_own_files_need_each_of_their_rules(rule: str) -> None:
    result = search_offers(install_offers.OwnFilesModel(rule))
    assert result.stuck or result.violations


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("rule", install_offers.RULES)
def test_a_group_stops_without_a_rule_of_offers(rule: str) -> None:
    assert search_offers(install_offers.Model(rule)).stuck


def search_last_copy(model: last_copy.Model) -> Any:
    return explore("", last_copy.State(), model.steps, model.check, model.is_fair, model.is_good)


def test_a_replica_keeps_the_last_copy_of_given_up_rows_and_the_move_ends() -> None:
    result = search_last_copy(last_copy.Model())
    assert result.complete and {} == result.violations and result.stuck is None


@pytest.mark.parametrize("rule", last_copy.RULES)
def test_the_last_copy_is_lost_without_one_of_its_rules(rule: str) -> None:
    assert search_last_copy(last_copy.Model(rule)).violations


def search_spread(model: spread.Model) -> Any:
    return explore("", spread.State(), model.steps, model.check, lambda _: True, model.is_good)


@pytest.mark.parametrize(("moves", "changes"), [(2, 2), pytest.param(3, 3, marks=pytest.mark.long)])
def test_a_spread_database_holds_in_the_whole_state_space(moves: int, changes: int) -> None:
    result = search_spread(spread.Model(moves=moves, changes=changes))
    assert result.complete and {} == result.violations and result.stuck is None


@pytest.mark.parametrize("rule", spread.RULES)
def test_a_rule_of_spread_databases_left_out_is_found(rule: str) -> None:
    result = search_spread(spread.Model(rule, changes=2))
    assert result.violations or result.stuck
