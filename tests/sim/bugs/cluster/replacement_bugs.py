"""Known mistakes in replacements. Each breaks a rule of docs/internals/life-cycle.md, "Replacing a node"."""

from iotdb_cluster.cluster.controllers import loop
from iotdb_cluster.cluster.controllers.members.membership import next_meta_membership
from iotdb_cluster.cluster.metagroup.membership.arrivals import Arrival, named_by
from iotdb_cluster.server.requests import node_changes
from tests.models.takeovers import without_swaps
from tests.sim.bugs.group.bugs import Bug


def successor_votes_beside_its_predecessor(state, roster, new):
    """A successor joins like any other node, and asks for the removal of its predecessor once it votes."""
    return Arrival(new.zone, named_by(new, roster), roster.identifiers)


def predecessor_loses_its_vote_first(*arguments, **options):
    """The leader takes the steps of format 11, between which the meta group lacks a voter."""
    return next_meta_membership(*arguments, **options | {"replacements": without_swaps(options["replacements"])})


EXTRA_VOTE_BUG = Bug(
    successor_votes_beside_its_predecessor.__name__,
    node_changes,
    "_arrival",
    successor_votes_beside_its_predecessor,
    budget=1,
)
MISSING_VOTE_BUG = Bug(
    predecessor_loses_its_vote_first.__name__, loop, "next_meta_membership", predecessor_loses_its_vote_first, budget=1
)
