"""The parts of the stories that need no cluster."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.sim.stories import background, changes, faults, ordering, questions, recipes, renames, rest, twins, writes
from tests.sim.stories.meetings import Meetings, report
from tests.sim.stories.questions import About, WrongAnswer, compare
from tests.sim.stories.run import Failure
from tests.sim.stories.setup import Setup
from tests.sim.stories.shrinking import Shrinker
from tests.sim.stories.story import CHANGES, LEAST_STEPS, WRITES, Story


def test_the_model_imports_nothing_of_the_product():
    program = "import sys, tests.sim.stories.model, tests.sim.stories.values; sys.exit('iotdb_cluster' in sys.modules)"
    assert 0 == subprocess.call([sys.executable, "-c", program], cwd=Path(__file__).parents[3])


def test_neighbouring_seeds_play_one_history_under_different_schedules():
    stories = [Story.draw(seed) for seed in range(3)]
    histories = [[step for step in story.steps if type(step) in WRITES | CHANGES] for story in stories]
    assert histories[0][:LEAST_STEPS] == histories[1][:LEAST_STEPS] != histories[2][:LEAST_STEPS]
    assert stories[0].steps != stories[1].steps


def test_a_transcript_is_python_for_the_same_story():
    names = {"Setup": Setup, "check": lambda setup, *steps: Story(setup, list(steps))}
    for module in (background, changes, faults, ordering, questions, recipes, renames, rest, twins, writes):
        names |= vars(module)
    for story in map(Story.draw, range(10)):
        assert story == eval(story.transcript(), names)


@pytest.mark.parametrize(
    ("expected", "found"),
    [
        ({"s": 1}, {}),
        ({}, {"s": 1}),
        ({"s": 1}, {"s": 1.0}),
        ({"s": 0.0}, {"s": -0.0}),
        ({"s": About(1.0)}, {}),
        ({"s": About(1.0)}, {"s": 1.01}),
        ({"s": About(1.0)}, {"s": float("nan")}),
        ({"s": About(2**53 + 1)}, {"s": 2**53}),
    ],
)
def test_a_difference_is_noticed(expected, found):
    with pytest.raises(WrongAnswer):
        compare("a question", expected, found)


def test_a_failure_shrinks_to_what_it_needs():
    def failure_of(story):
        is_written = False
        for position, step in enumerate(story.steps):
            is_written |= isinstance(step, writes.Write) and 5 in step.ticks
            if isinstance(step, background.Status):
                return Failure(position, "wanted" if is_written else "another", "")
        return None

    story = Story.draw(0)
    shortest = Shrinker(story, failure_of(story), failure_of).shrink()

    write, last = shortest.steps
    assert (Setup(), (5,), background.Status()) == (shortest.setup, write.ticks, last)


def test_events_meet_only_on_the_same_data():
    meetings = Meetings()
    meetings.note("ordering")
    meetings.note_change("Write", [("root.a.d.s", 0), ("root.a.d.t", 1)])
    meetings.note("flush", "root.a", range(1))
    meetings.note("merge", "root.b")
    meetings.note_change("Delete", [("root.a.d.s", 0), ("root.a.d.t", 1)])

    assert {("Write", "flush", "Delete")} == meetings.triples()
    assert "never after flush: Write" in report(meetings.triples(), ("Write", "flush", "Delete"))
