"""Estimates how much data each node has still to receive or to hand over, until a change of the cluster is complete."""

from collections import Counter

from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.topology.rebalancing import missing_transfers
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.identity import NodeId


def bytes_to_move(roster: Roster, book: MoveBook, placement: Placement) -> dict[NodeId, int]:
    """Return the size of the data that a leaving node still holds, and of the data that any other node will receive.

    A node receives a slot if it becomes a member of the slot's group, or if the slot moves to one of its groups. Copies
    that have begun count in full. Nodes with nothing to move are left out.
    """
    table = roster.table
    final_owners = book.owners_after(table.owners)
    for transfer in missing_transfers(table, roster.staying, book, placement.wanted):
        for slot in transfer.slots:
            final_owners[slot] = transfer.target
    members = {record.header.identifier: record.members for record in roster.groups}
    totals = Counter[NodeId]()
    for sizes in placement.sizes.values():
        for slot, size in sizes.items():
            owner, final_owner = table.owners[slot], final_owners[slot]
            receivers = roster.wanted_members(final_owner) or frozenset()
            if final_owner == owner:
                receivers -= members[owner]
            for node in receivers | (members[owner] & roster.leaving):
                totals[node] += size
    return dict(sorted(totals.items()))
