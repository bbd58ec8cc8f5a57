"""No background work changes an answer, in the stories of some fixed seeds. `make stories` searches new ones."""

from dataclasses import replace

import pytest

from tests.sim.stories.run import play
from tests.sim.stories.story import KINDS, Story

pytestmark = pytest.mark.slow

SEEDS = (*range(60), 86, 950_061)
"""If these no longer reach some rare kind of event, add a seed that does. The last has a stale connection."""


def has_dear_dashboard(story):
    """With tiny pages, each refresh takes hundreds of requests, and the story takes minutes."""
    return story.setup.has_dashboard and story.setup.has_small_pages


def quick_story(seed):
    story = Story.draw(seed)
    return Story(replace(story.setup, has_dashboard=False), story.steps) if has_dear_dashboard(story) else story


@pytest.mark.timeout(4_200)
def test_the_fixed_stories_pass_and_reach_every_kind_of_event():
    reached = set()
    for seed in SEEDS:
        outcome = play(quick_story(seed))
        assert outcome.failure is None, f"make stories SEED={seed}\n{outcome.failure.message}"
        reached.update(*outcome.meetings.triples())
    assert set(KINDS) == reached


@pytest.mark.long
@pytest.mark.timeout(3_000)
def test_the_fixed_stories_with_tiny_pages_pass_with_their_dashboards():
    seeds = [seed for seed in SEEDS if has_dear_dashboard(Story.draw(seed))]
    assert seeds
    for seed in seeds:
        failure = play(Story.draw(seed)).failure
        assert failure is None, f"make stories SEED={seed}\n{failure.message}"


def test_a_story_is_the_same_each_time():
    first, second = (play(Story.draw(0)) for _ in range(2))
    assert first.digest == second.digest
