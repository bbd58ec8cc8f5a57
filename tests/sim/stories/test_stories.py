"""No background work changes an answer, in the stories of some fixed seeds. `make stories` searches new ones."""

import pytest

from tests.sim.stories.run import play
from tests.sim.stories.story import KINDS, Story

pytestmark = pytest.mark.slow

SEEDS = (*range(60), 86, 950_061)
"""If these no longer reach some rare kind of event, add a seed that does. The last has a stale connection."""


@pytest.mark.timeout(3_000)
def test_the_fixed_stories_pass_and_reach_every_kind_of_event():
    reached = set()
    for seed in SEEDS:
        outcome = play(Story.draw(seed))
        assert outcome.failure is None, f"make stories SEED={seed}\n{outcome.failure.message}"
        reached.update(*outcome.meetings.triples())
    assert set(KINDS) == reached


def test_a_story_is_the_same_each_time():
    first, second = (play(Story.draw(0)) for _ in range(2))
    assert first.digest == second.digest
