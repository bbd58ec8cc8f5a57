"""No background work changes an answer, in the stories of some fixed seeds. `make stories` searches new ones."""

import pytest

from iotdb_cluster.server.query.scan.finished_windows import _MemoryWindows
from tests.sim.stories.run import play
from tests.sim.stories.story import KINDS, Story

pytestmark = pytest.mark.slow

LANDING_SEEDS = 1, 3, 6, 18, 26, 31, 36, 42, 45, 51, 55, 58, 950_061
"""If these no longer reach some rare kind of event, add a seed that does. The last has a stale connection.

A story with both tiny pages and a dashboard takes minutes, so it belongs to the further seeds.
"""
FURTHER_SEEDS = [seed for seed in (*range(60), 86) if seed not in LANDING_SEEDS]


def passed_story(seed):
    outcome = play(Story.draw(seed))
    assert outcome.failure is None, f"make stories SEED={seed}\n{outcome.failure.message}"
    return outcome


@pytest.mark.timeout(4_200)
def test_the_fixed_stories_pass_and_reach_every_kind_of_event(monkeypatch):
    unchanged_counts = [0]
    changed_since = _MemoryWindows.changed_since

    def counting(memory, earlier):
        changed = changed_since(memory, earlier)
        unchanged_counts.append(len({*memory.starts.tolist()} - {*changed.tolist()}))
        return changed

    monkeypatch.setattr(_MemoryWindows, "changed_since", counting)
    reached = set()
    for seed in LANDING_SEEDS:
        reached.update(*passed_story(seed).meetings.triples())
    assert set(KINDS) == reached
    assert max(unchanged_counts) >= 3, "no panel has remembered several windows with late rows in memory"


@pytest.mark.long
@pytest.mark.timeout(3_000)
@pytest.mark.parametrize("seed", FURTHER_SEEDS)
def test_a_further_story_passes(seed):
    passed_story(seed)


@pytest.mark.long
def test_a_story_is_the_same_each_time():
    first, second = (play(Story.draw(0)) for _ in range(2))
    assert first.digest == second.digest
