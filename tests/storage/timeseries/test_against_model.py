"""Random logs with flushes, compactions, installs, crashes and restarts: a store always holds what the model holds."""

from collections import Counter
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.storage.timeseries.world import World

pytestmark = pytest.mark.slow


# Each takes half a second.
@settings(max_examples=settings().max_examples // 6)
@given(seed=st.integers(0, 2**32))
def test_a_store_holds_what_the_model_holds(seed: int) -> None:
    World(Random(seed)).run(steps=80)


@pytest.mark.long
def test_the_random_logs_reach_every_corner() -> None:
    happened: Counter[str] = Counter()
    for seed in range(8):
        world = World(Random(seed))
        world.run(steps=80)
        happened += world.happened
    assert {"FlushJob", "CompactionJob", "crash", "install", "widening"} <= set(happened), happened
