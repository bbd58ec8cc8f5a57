"""A group serves its slots as its log says: between open and fence, and also after a snapshot."""

import pytest

from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots, slots_in
from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.protocol.payloads.moves import GroupStep
from iotdb_cluster.topology.hashing import SLOT_COUNT, slot_of
from iotdb_cluster.topology.moves import Adoption, MoveStep
from iotdb_cluster.types.buckets import BUCKETS
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.plans import (
    CreateTimeseriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    ExpirePlan,
    InsertPlan,
    Plan,
    SetStorageGroupPlan,
)
from iotdb_cluster.types.schema import Compression, DataType, Encoding

HERE, OTHER = "root.here", "root.other"
INSERT = InsertPlan(1, f"{HERE}.d", ("s",), ("1",))
EVERY_PLAN: list[Plan] = [
    INSERT,
    CreateTimeseriesPlan(f"{HERE}.d.s", DataType.INT64, Encoding.RLE, Compression.SNAPPY),
    DeletePlan(9, f"{HERE}.d.s"),
    DeletePlan(9, "root.*.d.s"),
    DeleteTimeseriesPlan(f"{HERE}.d.s"),
    SetStorageGroupPlan(HERE),
    DeleteStorageGroupPlan(HERE),
    ExpirePlan(HERE, 9),
]


def held(*databases: str) -> HeldSlots:
    there = list(databases)
    return HeldSlots([slot_of(HERE), slot_of(OTHER)], there.__contains__, lambda: there)


@pytest.mark.parametrize("plan", EVERY_PLAN)
def test_a_fence_refuses_all_plans_until_the_unfence(plan: Plan) -> None:
    slots = held(HERE, OTHER)
    slots.check(plan)
    assert (slot_of(HERE),) == slots.apply(GroupStep(MoveStep.FENCE, 1, (slot_of(HERE),)))
    with pytest.raises(SlotMoving, match=f"slot {slot_of(HERE)} of {HERE} moves"):
        slots.check(plan)
    slots.check(InsertPlan(1, f"{OTHER}.d", ("s",), ("1",)))
    slots.apply(GroupStep(MoveStep.UNFENCE, 1, (slot_of(HERE),)))
    slots.check(plan)


@pytest.mark.parametrize("plan", [ExpirePlan(HERE, 9), DeleteStorageGroupPlan(HERE)])
def test_a_fence_of_one_bucket_refuses_the_plans_that_would_delete_in_all(plan: Plan) -> None:
    """Each member of the target copies another flush from behind the fence, and all must get the same points."""
    slots = held(HERE)
    buckets = tuple(range(SLOT_COUNT, SLOT_COUNT + BUCKETS))
    slots.adopt(Adoption(0, (HERE,), buckets))
    fenced, served = buckets[:1], buckets[1:]
    slots.check(plan, served)
    slots.apply(GroupStep(MoveStep.FENCE, 1, fenced))
    with pytest.raises(SlotMoving):
        slots.check(plan, served)
    slots.apply(GroupStep(MoveStep.RELEASE, 1, fenced))
    slots.check(plan, served)


def test_an_installed_slot_is_served_once_it_is_open() -> None:
    slots = HeldSlots([], [HERE].__contains__, lambda: [HERE])
    for step, is_served in ((None, False), (MoveStep.INSTALL, False), (MoveStep.OPEN, True)):
        if step is not None:
            slots.apply(GroupStep(step, 1, (slot_of(HERE),)))
        if is_served:
            slots.check(INSERT)
        else:
            with pytest.raises(SlotMoving):
                slots.check(INSERT)


@pytest.mark.parametrize("plan", EVERY_PLAN)
def test_a_released_database_refuses_all_plans(plan: Plan) -> None:
    # A leader that has not applied the release yet may still enter what it can't judge: a delete of nothing, done.
    there = [HERE]
    slots = HeldSlots([slot_of(HERE), slot_of(OTHER)], there.__contains__, lambda: there)
    slots.apply(GroupStep(MoveStep.FENCE, 1, (slot_of(HERE),)))
    slots.apply(GroupStep(MoveStep.RELEASE, 1, (slot_of(HERE),)))
    there.clear()
    with pytest.raises(SlotMoving):
        slots.check(plan)


def test_before_any_move_the_store_judges_a_delete_without_a_match() -> None:
    held(OTHER).check(DeletePlan(9, f"{HERE}.d.s"))


def test_a_database_that_has_moved_away_is_not_reported_as_unknown() -> None:
    with pytest.raises(SlotMoving):
        held(OTHER).check(INSERT)


def test_a_device_is_judged_again_when_its_database_is_created() -> None:
    there: list[str] = []
    slots = HeldSlots([slot_of(HERE)], there.__contains__, lambda: there)
    with pytest.raises(SlotMoving):
        slots.check(INSERT)
    slots.check(SetStorageGroupPlan(HERE))
    there.append(HERE)
    slots.check(INSERT)


def test_the_slots_are_kept_in_the_manifest() -> None:
    slots = held(HERE)
    slots.apply(GroupStep(MoveStep.FENCE, 3, (slot_of(HERE),)))
    membership = Membership(frozenset({NodeId(1)}))
    other = held(HERE)
    other.restore(slots.context(membership))
    assert slots.states == other.states == slots_in(slots.context(membership))
    assert not other.is_untouched
