"""What all steps of a story have in common."""

from dataclasses import dataclass

from tests.sim.stories.model import time_of


class Skipped(Exception):
    """The step does not apply, and has done nothing. For example, its series does not exist."""


@dataclass(frozen=True)
class Step:
    """A step is a plain value whose `repr` is Python. Any list of steps is a valid story, so a failure can shrink."""

    @classmethod
    def draw(cls, dice):
        return cls()

    @classmethod
    def suits(cls, setup):
        """False if the step would always skip itself in such a cluster. It is then not drawn."""
        return True

    @classmethod
    def kind(cls):
        """Its name in the report of meetings."""
        return cls.__name__

    def play(self, run):
        """Carry the step out in `run.cluster`, and in `run.model` if users may see an effect."""
        raise NotImplementedError


def needed(value):
    """Return the value, or skip the step if there is none."""
    if not value:
        raise Skipped
    return value


def pattern_of(path, model):
    return path if path in model.series else f"{path}.**"


def where(ticks, *conditions):
    if ticks is not None:
        conditions = (f"time >= {time_of(ticks[0])}", f"time <= {time_of(ticks[1])}", *conditions)
    return f" WHERE {' AND '.join(conditions)}" if conditions else ""
