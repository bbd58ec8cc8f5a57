"""The slots that a data group holds and serves, according to its own log."""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence

from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.protocol.payloads.moves import GroupStep, encode_group_slots, read_group_slots
from iotdb_cluster.protocol.payloads.reader import PayloadReader
from iotdb_cluster.topology.agreement import Disagreement
from iotdb_cluster.topology.moves import Adoption, GroupSlots
from iotdb_cluster.types.block import database_runs
from iotdb_cluster.types.buckets import Buckets
from iotdb_cluster.types.identity import Slot
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.paths import ROOT, nodes_of
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.plans import (
    BlockListPlan,
    BlockPlan,
    ChangePropertiesPlan,
    CheckReportedPlan,
    CreateSeriesPlan,
    CreateTimeseriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    DeleteTimesPlan,
    ExpirePlan,
    InsertPlan,
    Plan,
    RefuseEarlierRunsPlan,
    SetStorageGroupPlan,
    TabletPlan,
    TakeChangesPlan,
    WatchedBlockPlan,
    WatchPlan,
    WidenPlan,
)


class HeldSlots:
    """Tracks the slots of one data group, and checks that a plan touches only slots that the group serves.

    `states` is immutable, so any thread may read it. `bootstrapped` are the slots of a new group.
    """

    def __init__(
        self, bootstrapped: Iterable[Slot], has_database: Callable[[str], bool], databases: Callable[[], list[str]]
    ) -> None:
        self.states = GroupSlots.bootstrapped(bootstrapped)
        self._has_database = has_database
        self._databases = databases
        self.is_untouched = True
        """True while no move has changed the slots of this group, and no database is spread."""
        self.disagreement: Disagreement | None = None
        """The mismatch, while the group's slots are known to be from an earlier or later time than the meta log.

        It has no effect on applying entries.
        """

    def context(self, membership: Membership) -> bytes:
        """The bytes that a manifest keeps for the group: `membership | slots`."""
        return membership.encode() + encode_group_slots(self.states)

    def restore(self, context: bytes) -> None:
        """Take the slots from a manifest."""
        self.states = slots_in(context)
        has_moved = any(state.step for state in self.states.known.values())
        self.is_untouched = not has_moved and not self.states.slot_map.spread

    def apply(self, step: GroupStep) -> tuple[Slot, ...]:
        """Apply a step of a move and return the slots that it changed."""
        self.states, changed = self.states.after(step.kind, step.move, step.slots)
        self.is_untouched = self.is_untouched and not changed
        return changed

    def adopt(self, adoption: Adoption) -> tuple[str, ...]:
        """Apply an entry that tells this group of spread (sharded) databases, and return those that it did not know as
        spread.
        """
        known, self.states = len(self.states.slot_map.spread), self.states.after_adoption(adoption)
        self.is_untouched = self.is_untouched and not self.states.slot_map.spread
        return self.states.slot_map.spread[known:]

    def in_slots(self, slots: Iterable[Slot]) -> dict[str, Buckets | None]:
        """Return the group's databases that have one of these slots.

        A spread (sharded) database maps to its buckets in these slots, and any other one to None.
        """
        wanted, slot_map = set(slots), self.states.slot_map
        found = (path for path in self._databases() if not wanted.isdisjoint(slot_map.slots_of(path)))
        return {path: slot_map.buckets_in(path, wanted) for path in found}

    def check(self, plan: Plan, named: Sequence[Slot] = ()) -> None:
        """Raise `SlotMoving` if a plan needs a slot that is not served. The plan then has no effect.

        It may also raise that error if the group has no database for the plan's path.
        """
        if named:
            check_served(self.states, None, named)
        match plan:
            case InsertPlan() | TabletPlan():
                if plan.device:
                    self._check_owner(plan.device, named)
            case BlockPlan() | BlockListPlan() if plan.database == ROOT:
                for block in plan.blocks:
                    for _, low, _ in database_runs(block.devices, self.owner):
                        self._check_owner(block.devices[low], named)
            case BlockPlan() | BlockListPlan() | CreateSeriesPlan():
                self.check_database(plan.database, named)
            case SetStorageGroupPlan() | WatchPlan() | WatchedBlockPlan() | DeleteTimesPlan() | RefuseEarlierRunsPlan():
                self.check_database(plan.path, named)
            case DeleteStorageGroupPlan() | ExpirePlan() | TakeChangesPlan() | CheckReportedPlan():
                # They concern all that the group has of a database.
                self.check_database(plan.path, named)
                check_served(self.states, None, self.states.held(plan.path))
            case CreateTimeseriesPlan() | ChangePropertiesPlan() | WidenPlan():
                self._check_owner(plan.path, named)
            case DeletePlan() | DeleteTimeseriesPlan():
                matching = self.databases_met(plan.path)
                for path in matching:
                    self.check_database(path, named)
                if not matching and not self.is_untouched:
                    # The leader found a match before it proposed this. The database has moved away since.
                    raise SlotMoving(f"no database of this data group holds {plan.path} any more")

    def databases_met(self, pattern: str) -> list[str]:
        """Return the databases of this group that may have series which match a path pattern."""
        parsed = Pattern.parse(pattern)
        return [path for path in self._databases() if parsed.may_match_below(nodes_of(path))]

    def deleted_buckets(self, plan: Plan, named: Sequence[Slot]) -> Buckets | None:
        """Return the buckets of a spread database to which a delete is limited, because it names only their slots.

        Return None if there is no limit: the plan is no such delete, or it names all slots that the group holds of the
        database.
        """
        if not (named and isinstance(plan, DeletePlan | DeleteTimesPlan | DeleteTimeseriesPlan)):
            return None
        path = self.owner(plan.path)
        if path is None or set(named).issuperset(self.states.held(path)):
            return None
        return self.states.slot_map.buckets_in(path, named)

    def check_database(self, path: str, named: Sequence[Slot] = ()) -> None:
        check_served(self.states, path, named)

    def _check_owner(self, path: str, named: Sequence[Slot]) -> None:
        owner = self.owner(path)
        if owner is None:
            raise SlotMoving(f"no database of this data group is above {path}")
        self.check_database(owner, named)

    def owner(self, path: str) -> str | None:
        end = len(path)
        while end > len(ROOT):
            if self._has_database(path[:end]):
                return path[:end]
            end = path.rfind(".", 0, end)
        return None


def check_served(states: GroupSlots, database: str | None, named: Sequence[Slot]) -> None:
    """Raise `SlotMoving` unless a group serves the slots of `database`, or all `named` slots if `database` is None.

    For a database of which `named` has slots, nothing is checked: the caller checks `named` separately.

    A plan that names no slot of a spread database needs all of them, because its sender knows of no buckets.
    """
    slots = named if database is None else states.slot_map.slots_of(database)
    if database is not None and named:
        at = bisect_left(named, slots[0])
        slots = () if at < len(named) and named[at] in slots else slots
    for slot in slots:
        if slot not in states.serving:
            of = database or "a spread database"
            raise SlotMoving(f"slot {slot} of {of} moves or has moved: this data group does not serve it")


def slots_in(context: bytes) -> GroupSlots:
    """Decode the slots from the bytes of `HeldSlots.context`. Raise `MalformedInput` if they are damaged."""
    _, offset = Membership.decode(context)
    reader = PayloadReader(context, "manifest", offset)
    slots = read_group_slots(reader)
    reader.expect_end()
    return slots
