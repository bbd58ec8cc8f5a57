"""Every planted bug still fits the code, and `make sim-bugs` looks for it."""

from importlib import import_module
from pathlib import Path

import pytest

from iotdb_cluster.cluster.raft.replication import Leadership
from tests.sim.bugs.fit import FitCheck
from tests.sim.bugs.group.bugs import Bug
from tests.sim.hunt import all_hunts

HUNTED = [hunt.args[0] for hunt in all_hunts()]


def parts_of(bug):
    return [] if bug is None else [bug, *parts_of(bug.also)]


def bugs_in(value):
    if isinstance(value, list | tuple):
        return [bug for each in value for bug in bugs_in(each)]
    return [value] if isinstance(value, Bug) else []


@pytest.mark.parametrize("bug", HUNTED, ids=lambda bug: bug.name)
def test_a_planted_bug_still_applies(bug):
    assert bug.budget > 0
    for part in parts_of(bug):
        FitCheck().setattr(part.owner, part.attribute, part.replacement)


def test_no_planted_bug_is_left_out_of_the_hunt():
    files = Path(__file__).parent.glob("*/*bugs.py")
    modules = [import_module(f"tests.sim.bugs.{file.parent.name}.{file.stem}") for file in files]

    defined = {part.name for module in modules for bug in bugs_in([*vars(module).values()]) for part in parts_of(bug)}

    assert defined == {part.name for bug in HUNTED for part in parts_of(bug)}


def takes_an_argument_too_many(self, index): ...


def uses_a_field_that_is_gone(self):
    return self._field_that_is_gone


@pytest.mark.parametrize(
    ("attribute", "replacement", "complaint"),
    [
        ("method_that_is_gone", lambda self: None, "no longer has method_that_is_gone"),
        ("commit", takes_an_argument_too_many, "the arguments of Leadership.commit have changed"),
        ("commit", uses_a_field_that_is_gone, "no longer has _field_that_is_gone"),
    ],
)
def test_an_outdated_bug_is_noticed(attribute, replacement, complaint):
    with pytest.raises(AssertionError, match=complaint):
        FitCheck().setattr(Leadership, attribute, replacement)
