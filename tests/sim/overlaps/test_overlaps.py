"""Renames are safe beside other work, in the stories of some fixed seeds. `make overlaps` searches new ones."""

import pytest

from tests.sim.overlaps.story import play

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 20))])
def test_a_story_passes(seed):
    fault, _ = play(seed)
    assert fault is None, f"make overlaps SEED={seed}\n{fault}"


@pytest.mark.long
def test_a_story_is_the_same_each_time():
    assert play(0) == play(0)
