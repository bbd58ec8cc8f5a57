"""The simulated operator gets along with the advice, in some fixed seeds. `make orders` searches new ones."""

import pytest

from iotdb_cluster.health.steps import Action
from tests.sim.orders.run import play

pytestmark = pytest.mark.slow

SEEDS = 7, 12, 19, 20
"""If these no longer need one of the usual steps, add a seed that does."""


def test_the_fixed_seeds_pass_and_need_the_usual_steps():
    outcomes = [play(seed) for seed in SEEDS]
    assert [] == [f"make orders SEED={outcome.seed}\n{outcome.fault}" for outcome in outcomes if outcome.fault]
    taken = {action for outcome in outcomes for action in outcome.taken}
    assert {Action.START, Action.REMOVE, Action.REPLACE} <= taken


@pytest.mark.long
def test_a_seed_is_the_same_each_time():
    assert play(7).transcript == play(7).transcript
