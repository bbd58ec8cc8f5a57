"""Known mistakes that do harm only while a node stays dead. A cluster that is healed completely hides them."""

from iotdb_cluster.cluster.controllers.members import membership
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.identity import Node, NodeId
from tests.sim.bugs.group.bugs import Bug


def silent_member_is_asked_first(self: GroupClient, member: NodeId) -> bool:
    """A node outside a group sends every write to the dead header first."""
    return False


def replacement_waits_for_other_changes(
    roster: Roster, node: Node, silent: frozenset[NodeId], relieving: frozenset[NodeId]
) -> bool:
    """A new node joins only after the change that waits for the dead node which it is to replace."""
    return False


BUGS = [
    Bug(silent_member_is_asked_first.__name__, GroupClient, "_is_silent", silent_member_is_asked_first, 40),
    Bug(
        replacement_waits_for_other_changes.__name__,
        membership,
        "_replaces_dead",
        replacement_waits_for_other_changes,
        40,
    ),
]
