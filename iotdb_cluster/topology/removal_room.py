"""Estimates the disk that a removal needs on the other nodes (docs/internals/life-cycle.md, "Room for a removal")."""

from collections import Counter
from dataclasses import replace

from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.identity import NodeId, Slot


def bytes_needed(roster: Roster, placement: Placement, book: MoveBook, removed: NodeId) -> dict[NodeId, int]:
    """Return, for each remaining node, the least additional disk space that it needs at the peak of a node's removal.

    First the groups replace the removed member, and then the slots of the removed node's own group move. A node that is
    in both the source and the target group of a move links its files, and needs no space for them.
    The estimate assumes the best case, in which each move ends before the next one needs space.
    """
    after = replace(roster, leaving=roster.leaving | {removed})
    planned = placement.after_ring_change().plan(roster.table, after.staying, book, {})
    with_new_members = Counter[NodeId]()
    at_the_end = Counter[NodeId]()
    for slot, size in _sizes_of_slots(placement).items():
        owner = roster.table.header_of(slot)
        record = roster.group(owner)
        assert record is not None, "each header has a group"
        sources = _members(after, owner)
        targets = _members(after, planned.get(slot, owner))
        with_new_members.update(dict.fromkeys(sources - record.members, size))
        at_the_end.update(dict.fromkeys(targets, size))
        at_the_end.subtract(dict.fromkeys(record.members, size))
    return {node: max(with_new_members[node], at_the_end[node]) for node in after.staying}


def _members(roster: Roster, header: NodeId) -> frozenset[NodeId]:
    return roster.wanted_members(header) or frozenset()


def _sizes_of_slots(placement: Placement) -> Counter[Slot]:
    sizes = Counter[Slot]()
    for of_database in placement.sizes.values():
        sizes.update(of_database)
    return sizes
