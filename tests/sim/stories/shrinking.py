"""Shortens a story that fails, as long as it fails with the same kind of error."""

from dataclasses import MISSING, fields, replace
from typing import get_args

from tests.sim.stories.story import Story


class Shrinker:
    """`failure_of` plays a story. After `most_plays`, the shortest story so far is the result."""

    def __init__(self, story, failure, failure_of, most_plays=400):
        self.story = Story(story.setup, story.steps[: failure.position + 1])
        self.failure = failure
        self._failure_of = failure_of
        self._plays_left = most_plays

    def shrink(self):
        before = None
        while self.story != before:
            before = self.story
            self._leave_out_kinds()
            self._leave_out_runs()
            self._simplify_setup()
            self._simplify_steps()
        return self.story

    def _adopt(self, setup, steps):
        """True if this story fails, too. It then replaces the present one."""
        if not self._plays_left or Story(setup, steps) == self.story:
            return False
        self._plays_left -= 1
        failure = self._failure_of(Story(setup, steps))
        if failure is None or failure.kind != self.failure.kind:
            return False
        self.story = Story(setup, steps[: failure.position + 1])
        self.failure = failure
        return True

    def _leave_out_kinds(self):
        for kind in dict.fromkeys(map(type, self.story.steps)):
            *before, last = self.story.steps
            self._adopt(self.story.setup, [*(step for step in before if type(step) is not kind), last])

    def _leave_out_runs(self):
        size = len(self.story.steps)
        while size := size // 2:
            for start in reversed(range(0, len(self.story.steps) - 1, size)):
                *before, last = self.story.steps
                self._adopt(self.story.setup, [*before[:start], *before[start + size :], last])

    def _simplify_setup(self):
        for name in self.story.setup.limits:
            limits = {other: value for other, value in self.story.setup.limits.items() if other != name}
            self._adopt(replace(self.story.setup, limits=limits), self.story.steps)
        while any(self._adopt(setup, self.story.steps) for setup in _simpler(self.story.setup)):
            pass

    def _simplify_steps(self):
        position = 0
        while position < len(steps := self.story.steps):
            stories = ([*steps[:position], step, *steps[position + 1 :]] for step in _simpler(steps[position]))
            if not any(self._adopt(self.story.setup, simpler) for simpler in stories):
                position += 1


def _simpler(step):
    """Yield the step with the default of one field, or with half of one tuple of any length."""
    for field in fields(step):
        value = getattr(step, field.name)
        if ... in get_args(field.type):
            if middle := len(value) // 2:
                yield replace(step, **{field.name: value[:middle]})
                yield replace(step, **{field.name: value[middle:]})
        elif field.default not in (MISSING, value):
            yield replace(step, **{field.name: field.default})
