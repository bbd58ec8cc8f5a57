"""Builds rosters for tests."""

from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.membership import Membership


def node(identifier, port=None):
    return Node("10.0.0.1", port or 9000 + identifier, NodeId(identifier), 40_000 + identifier)


def ids(*identifiers):
    return frozenset(map(NodeId, identifiers))


def roster_of(*identifiers, replica_num=3):
    return Roster.bootstrapped(PartitionTable.initial(map(node, identifiers), replica_num=replica_num, slot_count=100))


def promoted(roster, new):
    """The roster once a node has joined for good; its groups have yet to follow."""
    learning = roster.after_adding(new).after_membership(
        Membership(roster.membership.voters, learners=roster.membership.learners | {new.identifier}), 5
    )
    return learning.after_membership(Membership(roster.membership.voters | {new.identifier}), 6)


def settled(roster):
    """The roster once every group has reported the members that the ring wants."""
    for record in roster.groups:
        wanted = roster.wanted_members(record.header.identifier)
        if wanted is not None:
            roster = roster.after_report(record.header.identifier, record.index + 1, wanted)
    return roster
