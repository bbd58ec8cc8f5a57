"""A group and the meta log agree at every step of a move, and disagree if one of them has gone back."""

import pytest

from iotdb_cluster.topology.agreement import Disagreement, disagreement
from iotdb_cluster.topology.hashing import SLOT_COUNT
from iotdb_cluster.topology.moves import Adoption, Decision, GroupSlots, MoveBook, MoveStep
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.identity import Node

SOURCE, TARGET = 1, 2
FIRST = PartitionTable.initial([Node("10.0.0.1", 9000 + n, n, 40_000 + n) for n in (SOURCE, TARGET)], replica_num=1)
MOVED = tuple(FIRST.slots_of(SOURCE)[:2])
FLIPPED = FIRST.with_owner(MOVED, TARGET)
PLANNED = MoveBook().plan(SOURCE, TARGET, MOVED)
DECIDED = PLANNED.decide(1, Decision.FLIPPED)
OVER = MoveBook(newest=1)

LACKS_THEM, HOLDS_TOO_MUCH = Disagreement(frozenset(MOVED)), Disagreement(frozenset())


def after(group, *steps):
    slots = GroupSlots.bootstrapped(FIRST.slots_of(group))
    for step in steps:
        slots, _ = slots.after(MoveStep(step), 1, MOVED)
    return slots


@pytest.mark.parametrize(
    ("group", "steps", "table", "book", "expected"),
    [
        (SOURCE, ["fence"], FIRST, PLANNED, None),
        (SOURCE, ["fence"], FLIPPED, DECIDED, None),
        (SOURCE, ["fence", "release"], FLIPPED, OVER, None),
        (TARGET, ["install"], FIRST, PLANNED, None),
        (TARGET, ["install"], FLIPPED, DECIDED, None),
        (TARGET, ["install", "open"], FLIPPED, OVER, None),
        # The group has gone back.
        (SOURCE, [], FLIPPED, OVER, HOLDS_TOO_MUCH),
        (TARGET, [], FLIPPED, DECIDED, LACKS_THEM),
        (TARGET, [], FLIPPED, OVER, LACKS_THEM),
        (TARGET, ["install"], FLIPPED, OVER, LACKS_THEM),
        # The meta log has gone back.
        (SOURCE, ["fence"], FIRST, MoveBook(), LACKS_THEM),
        (SOURCE, ["fence", "release"], FIRST, PLANNED, LACKS_THEM),
        (TARGET, ["install", "open"], FIRST, MoveBook(), HOLDS_TOO_MUCH),
    ],
)
def test_steps_of_a_move(group, steps, table, book, expected):
    assert expected == disagreement(group, after(group, *steps), table, book)


def test_a_group_may_adopt_a_database_late_but_not_another_one():
    buckets = tuple(range(SLOT_COUNT, SLOT_COUNT + BUCKETS))
    table = FIRST.with_spread("root.a", [SOURCE])
    assert None is disagreement(SOURCE, after(SOURCE), table, MoveBook())
    other = after(SOURCE).after_adoption(Adoption(0, ("root.b",), buckets))
    assert Disagreement(frozenset(buckets)) == disagreement(SOURCE, other, table, MoveBook())
    assert HOLDS_TOO_MUCH == disagreement(SOURCE, other, FIRST, MoveBook())
