"""Estimates the disk that a removal needs on the other nodes (docs/internals/life-cycle.md, "Room for a removal")."""

from collections import Counter
from dataclasses import replace

from iotdb_cluster.partition.moves import MoveBook
from iotdb_cluster.partition.placement import Placement
from iotdb_cluster.partition.roster import Roster
from iotdb_cluster.types.identity import NodeId, Slot


def bytes_needed(roster: Roster, placement: Placement, book: MoveBook, removed: NodeId) -> dict[NodeId, int]:
    """For each node that stays, the least that its disk grows at some moment of the removal.

    First the groups replace the removed member, and then its slots move. A member of both groups of a move holds that
    slot twice for a while. At best, the slots move one after the other.
    """
    after = replace(roster, leaving=roster.leaving | {removed})
    planned = placement.after_ring_change().plan(roster.table, after.staying, book, {})
    with_new_members = Counter[NodeId]()
    at_the_end = Counter[NodeId]()
    held_twice = Counter[NodeId]()
    for slot, size in _sizes_of_slots(placement).items():
        owner = roster.table.header_of(slot)
        record = roster.group(owner)
        assert record is not None, "each header has a group"
        sources = after.wanted_members(owner) or frozenset()
        targets = after.wanted_members(planned.get(slot, owner)) or frozenset()
        with_new_members.update(dict.fromkeys(sources - record.members, size))
        at_the_end.update(dict.fromkeys(targets, size))
        at_the_end.subtract(dict.fromkeys(record.members, size))
        if owner == removed:
            held_twice |= Counter(dict.fromkeys(sources & targets, size))
    return {node: max(with_new_members[node], at_the_end[node] + held_twice[node]) for node in after.staying}


def _sizes_of_slots(placement: Placement) -> Counter[Slot]:
    sizes = Counter[Slot]()
    for of_database in placement.sizes.values():
        sizes.update(of_database)
    return sizes
