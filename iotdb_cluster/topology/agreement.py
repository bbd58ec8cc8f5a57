"""Compares the slots of a data group with the meta log (docs/internals/moves.md, "Groups that have gone back")."""

from dataclasses import dataclass

from iotdb_cluster.topology.hashing import SlotMap
from iotdb_cluster.topology.moves import GroupSlots, MoveBook
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import GroupId, Slot


@dataclass(frozen=True, slots=True)
class Disagreement:
    missing: frozenset[Slot]
    """The slots that the group owns but cannot serve, and which no move will restore."""


def disagreement(group: GroupId, slots: GroupSlots, table: PartitionTable, book: MoveBook) -> Disagreement | None:
    """Compare a group's slots with the meta log. Return None if both can be from the same moment.

    Otherwise, one of them is behind or has lost entries.

    The owner of a slot holds it, unless the owner has yet to adopt the slot's sharded database. Outside of a move, the
    owner also serves the slot, and no other group holds it.
    """
    moving = {slot for record in book.records for slot in record.move.slots}
    shared = _shared_slot_count(slots.slot_map, table.slot_map)
    has_other_buckets = shared < slots.slot_map.slot_count
    missing, has_surplus = set(), False
    for slot, owner in enumerate(table.owners):
        state, is_owner = slots.state_of(slot), GroupId(owner) == group
        if slot >= shared:
            # Either the group has not adopted this database yet, or it has given its numbers to another one.
            if is_owner and has_other_buckets:
                missing.add(slot)
        elif is_owner and not (state.is_held if slot in moving else state.is_serving):
            missing.add(slot)
        elif not is_owner and state.is_held and slot not in moving:
            has_surplus = True
    return Disagreement(frozenset(missing)) if missing or has_surplus or has_other_buckets else None


def _shared_slot_count(one: SlotMap, other: SlotMap) -> int:
    """Return the number of leading slots that stand for the same databases and buckets in both maps."""
    count = 0
    for mine, theirs in zip(one.spread, other.spread, strict=False):
        if mine != theirs:
            break
        count += 1
    return SlotMap(one.spread[:count]).slot_count
