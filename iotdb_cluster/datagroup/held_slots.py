"""The slots that a data group holds and serves, according to its own log."""

from collections.abc import Callable, Iterable

from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.partition.moves import GroupSlots
from iotdb_cluster.partition.slots import slot_of
from iotdb_cluster.payloads.moves import GroupStep, encode_group_slots, read_group_slots
from iotdb_cluster.payloads.reader import PayloadReader
from iotdb_cluster.types.block import storage_group_runs
from iotdb_cluster.types.identity import Slot
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.paths import ROOT, Pattern, nodes_of
from iotdb_cluster.types.plans import (
    BlockPlan,
    ChangePropertiesPlan,
    CreateSeriesPlan,
    CreateTimeseriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    ExpirePlan,
    InsertPlan,
    Plan,
    SetStorageGroupPlan,
    TabletPlan,
    TakeChangesPlan,
)


class HeldSlots:
    """`states` is immutable, so any thread may read it. `founded` are the slots of a new group."""

    def __init__(
        self, founded: Iterable[Slot], has_storage_group: Callable[[str], bool], storage_groups: Callable[[], list[str]]
    ) -> None:
        self.states = GroupSlots.founded(founded)
        self._has_storage_group = has_storage_group
        self._storage_groups = storage_groups
        self.is_untouched = True
        """True while no move has changed the slots of this group."""

    def context(self, membership: Membership) -> bytes:
        """The bytes that a manifest keeps for the group: `membership | slots`."""
        return membership.encode() + encode_group_slots(self.states)

    def restore(self, context: bytes) -> None:
        """Take the slots from a manifest."""
        self.states = slots_in(context)
        self.is_untouched = all(state.step is None for state in self.states.known.values())

    def apply(self, step: GroupStep) -> tuple[Slot, ...]:
        """Apply a step of a move and return the slots that it changed."""
        self.states, changed = self.states.after(step.kind, step.move, step.slots)
        self.is_untouched = self.is_untouched and not changed
        return changed

    def in_slots(self, slots: Iterable[Slot]) -> list[str]:
        wanted = set(slots)
        return [path for path in self._storage_groups() if slot_of(path) in wanted]

    def check(self, plan: Plan) -> None:
        """Raise `SlotMoving` if a plan needs a slot that is not served. The plan then has no effect."""
        match plan:
            case InsertPlan() | TabletPlan():
                if plan.device:
                    self._check_owner(plan.device)
            case BlockPlan() if plan.storage_group == ROOT:
                for _, low, _ in storage_group_runs(plan.block.devices, self.owner):
                    self._check_owner(plan.block.devices[low])
            case BlockPlan() | CreateSeriesPlan():
                self.check_storage_group(plan.storage_group)
            case SetStorageGroupPlan() | DeleteStorageGroupPlan() | ExpirePlan() | TakeChangesPlan():
                self.check_storage_group(plan.path)
            case CreateTimeseriesPlan() | ChangePropertiesPlan():
                self._check_owner(plan.path)
            case DeletePlan() | DeleteTimeseriesPlan():
                pattern = Pattern.parse(plan.path)
                matching = [path for path in self._storage_groups() if pattern.may_match_below(nodes_of(path))]
                for path in matching:
                    self.check_storage_group(path)
                if not matching and not self.is_untouched:
                    # The leader found a match before it proposed this. The storage group has moved away since.
                    raise SlotMoving(f"no storage group of this data group holds {plan.path} any more")

    def check_storage_group(self, path: str) -> None:
        if not self.states.state_of(slot_of(path)).is_serving:
            raise not_served(path, "this data group")

    def _check_owner(self, path: str) -> None:
        owner = self.owner(path)
        if owner is None:
            raise SlotMoving(f"no storage group of this data group is above {path}")
        self.check_storage_group(owner)

    def owner(self, path: str) -> str | None:
        end = len(path)
        while end > len(ROOT):
            if self._has_storage_group(path[:end]):
                return path[:end]
            end = path.rfind(".", 0, end)
        return None


def not_served(storage_group: str, group: str) -> SlotMoving:
    """The error for a plan whose storage group `group` does not serve."""
    return SlotMoving(f"slot {slot_of(storage_group)} of {storage_group} moves or has moved: {group} does not serve it")


def slots_in(context: bytes) -> GroupSlots:
    """Decode the slots from the bytes of `HeldSlots.context`. Raise `MalformedInput` if they are damaged."""
    _, offset = Membership.decode(context)
    reader = PayloadReader(context, "manifest", offset)
    slots = read_group_slots(reader)
    reader.expect_end()
    return slots
