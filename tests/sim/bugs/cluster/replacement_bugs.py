"""Known mistakes in replacements. Each breaks a rule of docs/internals/life-cycle.md, "Replacing a node"."""

from iotdb_cluster.cluster.metagroup.membership.zones import arrival_of
from iotdb_cluster.server.requests import node_changes
from tests.sim.bugs.group.bugs import Bug


def successor_votes_beside_its_predecessor(state, roster, new):
    """A successor joins like any other node, and asks for the removal of its predecessor once it votes."""
    return arrival_of(new, roster)


BUGS = [
    Bug(
        successor_votes_beside_its_predecessor.__name__,
        node_changes,
        "_arrival",
        successor_votes_beside_its_predecessor,
        budget=1,
    )
]
