"""Draws a story: a history of what users do, and a schedule of the work that they must not notice."""

from dataclasses import MISSING, dataclass, fields

from tests.sim.stories import background, changes, faults, ordering, questions, recipes, renames, rest, twins, writes
from tests.sim.stories.dice import Dice
from tests.sim.stories.meetings import WORK
from tests.sim.stories.setup import Setup

SCHEDULES = 2
"""So many consecutive seeds play the same history."""

LEAST_STEPS, MOST_STEPS = 22, 45
"""The length of a history. A costly setup plays only its beginning."""

WRITES = {writes.Write: 3, writes.WriteLines: 1}
CHANGES = {
    changes.Delete: 6,
    changes.DeleteByValue: 4,
    changes.DeleteSeries: 3,
    changes.Drop: 1,
    changes.Widen: 3,
    changes.Tag: 1,
    changes.SetTtl: 1,
    changes.UnsetTtls: 1,
    changes.CreateQuery: 0.5,
    changes.BackUp: 2,
    changes.MergeBackup: 3,
    renames.Rename: 1,
    recipes.ChangeType: 2,
    recipes.CorrectFactor: 1,
}
BACKGROUND = {
    background.Rest: 2,
    background.Sweep: 1,
    background.MergeAll: 1,
    background.LowDisk: 1,
    background.Restart: 1,
    background.PowerCut: 1,
    background.ColdStart: 0.5,
    background.TurnOff: 3,
    background.Heal: 1,
    background.DamageFile: 2,
    background.DamageSummary: 1,
    background.AddNode: 2,
    background.RemoveNode: 2,
    background.Spread: 2,
    background.Restore: 0.5,
    faults.DamageAllReplicas: 3,
    faults.TurnOffAndFill: 3,
    faults.WrongValue: 2,
    twins.SwapWithTwin: 6,
}
QUESTIONS = {
    questions.Points: 2,
    questions.ValuesAbove: 1,
    questions.Aggregates: 6,
    questions.LastValues: 1,
    questions.Tags: 1,
    questions.Results: 0.5,
}
"""Each table has the weights of its kinds of steps. Cheap steps are frequent, and those that undo much are rare."""

PREPARATIONS = {
    changes.MergeBackup: changes.BackUp,
    changes.UnsetTtls: changes.SetTtl,
}
"""Such a step has no effect before the other one. So that is drawn in its place, until the history has it."""

KINDS = (*dict.fromkeys(step.kind() for step in WRITES | CHANGES), *WORK)
"""All kinds of events that can meet on the same data."""


@dataclass(frozen=True)
class Story:
    setup: Setup
    steps: list

    @classmethod
    def draw(cls, seed):
        number = seed // SCHEDULES
        dice = Dice(number, f"schedule {seed}")
        setup = Setup.draw(dice)
        history = list(_history(Dice(number, "history")))
        if setup.is_costly:
            del history[LEAST_STEPS:]
        return cls(setup, [*_scheduled(history, dice, setup), *_ending(dice.databases)])

    def transcript(self):
        """The story as Python, for `test_transcripts.py`."""
        return "\n".join(["check(", *(f"    {short_repr(each)}," for each in (self.setup, *self.steps)), ")"])


def short_repr(step):
    """Like `repr`, without the fields that have their defaults."""
    arguments = [repr(getattr(step, field.name)) for field in fields(step) if _is_required(field)]
    for field in fields(step):
        if not _is_required(field) and getattr(step, field.name) != field.default:
            arguments.append(f"{field.name}={getattr(step, field.name)!r}")
    return f"{type(step).__name__}({', '.join(arguments)})"


def _is_required(field):
    return field.default is MISSING and field.default_factory is MISSING


def _history(dice):
    """Yield each step with its focus."""
    # Most plants have one kind of collector.
    write_weights = WRITES if dice.chance(0.2) else {dice.weighted(WRITES): 1}
    change_weights = dice.swarm(CHANGES)
    change_share = dice.uniform(0.3, 0.6)
    drawn = set()
    for number in range(dice.randint(LEAST_STEPS, MOST_STEPS)):
        is_change = number > 4 and dice.chance(change_share)
        dice.move_focus(needs_point=is_change)
        kind = dice.weighted(change_weights if is_change else write_weights)
        if kind in PREPARATIONS and PREPARATIONS[kind] not in drawn:
            kind = PREPARATIONS[kind]
        drawn.add(kind)
        yield kind.draw(dice), dice.focus


def _scheduled(history, dice, setup):
    """Questions belong to the schedule, because they fill caches.

    A node flushes and summarizes all the time, so each of these has a share of its own. Other work is rare beside them.
    """
    work_weights = dice.swarm({kind: weight for kind, weight in BACKGROUND.items() if kind.suits(setup)})
    flush_share = dice.uniform(0.3, 0.9)
    summary_share = dice.choice((0, 0.5, 0.9, 0.9))
    order_share = dice.choice((0, 0.2, 0.5))
    work_share = dice.uniform(0.05, 0.3)
    question_share = dice.choice((0.1, 0.8, 0.8, 0.8))

    def with_question(step):
        return [step, dice.step(QUESTIONS)] if dice.chance(question_share) else [step]

    for step, focus in history:
        dice.focus = focus
        yield from with_question(step)
        if dice.chance(flush_share):
            yield from with_question(background.Flush.draw(dice))
        if dice.chance(order_share):
            yield from with_question(ordering.Order.draw(dice))
        if dice.chance(summary_share):
            yield background.Summarize()
        while dice.chance(work_share):
            yield from with_question(dice.step(work_weights))


def _ending(databases):
    """A wrong file may stay unnoticed behind a cache, or until it is merged or restored."""
    asked = [question for database in databases for question in questions.all_questions(database)]
    return [
        background.Heal(),
        *asked,
        background.MergeAll(),
        background.Status(),
        background.ColdStart(),
        *asked,
        questions.Results(),
        background.Restore(),
        rest.ComeToRest(),
    ]
