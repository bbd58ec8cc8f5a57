"""Pure functions that compute the next membership of a group (docs/internals/life-cycle.md).

The leader of a group calls them when its membership is committed and not joint. It proposes the result, which the Raft
core refuses if another change came first.
"""

from collections.abc import Callable

from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.membership import Membership, majority_of
from iotdb_cluster.types.replacements import Replacements

Nodes = frozenset[NodeId]

NO_REPLACEMENTS = Replacements()


def next_meta_membership(
    roster: Roster,
    current: Membership,
    caught_up: Nodes,
    moving: Nodes,
    silent: Nodes = frozenset(),
    relieving: Nodes = frozenset(),
    stalled: Nodes = frozenset(),
    replacements: Replacements = NO_REPLACEMENTS,
) -> Membership | None:
    """Return the next membership of the meta group, or None if no change is due.

    `caught_up` are the members that have caught up, including the leader. `moving` are the headers of groups that take
    part in a move. `silent` are the members that have not answered the leader lately. `relieving` are the joining nodes
    that replace a silent member. `stalled` are the members that answer, but cannot catch up. `replacements` names the
    nodes that get their place on the ring by a takeover, and must not vote before it.

    A replaced node keeps its vote until its successor gets one in the same change, which is a *swap*. Any other
    leaving node loses its vote before a node gains one, unless it is the only voter. Only a swap changes several votes.
    """
    took_over = sorted(current.learners.intersection(roster.staying))
    swapped_for = {successor: replacements.taken_over_by(successor) & current.voters for successor in took_over}
    leaving = sorted((current.voters & roster.leaving).difference(*swapped_for.values()))
    if leaving and len(current.voters) > 1:
        return Membership(current.voters - {leaving[0]}, current.learners | {leaving[0]})
    for successor, predecessors in swapped_for.items():
        voters = (current.voters - predecessors) | {successor}
        if successor in caught_up and (not predecessors or _is_majority(caught_up, voters)):
            return Membership(voters, current.members - voters)
    done = {
        learner
        for learner in current.learners
        if roster.node(learner) is None
        or (learner in roster.leaving and learner not in moving and roster.is_drained(learner))
    }
    if done:
        return Membership(current.voters, current.learners - done)
    arriving = {node.identifier for node in roster.joining} - roster.leaving
    if not arriving <= current.members:
        return Membership(current.voters, current.learners | (arriving - current.voters))
    is_calm = not moving and roster.change_under_way is None
    for node in roster.joining:
        identifier = node.identifier
        if identifier not in arriving or identifier not in caught_up or identifier in replacements.taking_over:
            continue
        # A stalled node may count as dead, but it must never hold up the replacement of one that is dead.
        if is_calm or any(_replaces_dead(roster, node, dead, relieving) for dead in (silent, silent | stalled)):
            return Membership(current.voters | {identifier}, current.learners - {identifier})
    return None


def _replaces_dead(roster: Roster, node: Node, silent: Nodes, relieving: Nodes) -> bool:
    """Return True if the joining `node` may become a voter at once, because the removal of a dead node needs it.

    That is so if `node` replaces the dead node, or if too few nodes would stay without it. Then `node` must not wait
    for other changes, which may wait for the dead node. But it bootstraps a group with the next nodes on the ring, and
    that group could never change its members without a live majority of them.
    """
    is_awaited = node.identifier in relieving or len(roster.staying) <= roster.table.replica_num
    if not is_awaited or silent.isdisjoint(roster.staying):
        return False
    new_group = roster.table.with_node(node).group_of(node.identifier)
    initial_members = frozenset(member.identifier for member in new_group)
    return _is_majority(initial_members - silent, initial_members)


def _is_majority(nodes: Nodes, voters: Nodes) -> bool:
    return len(nodes & voters) >= majority_of(len(voters))


def next_group_membership(
    current: Membership, wanted: Nodes | None, caught_up: Nodes, admits: Callable[[NodeId], bool] = lambda node: True
) -> Membership | None:
    """Return the next membership of a data group on the way to `wanted`, or None if no change is due now.

    `wanted` are the members according to the ring, or None for a group that is about to end. `caught_up` includes the
    leader. Without a majority of the new voters, nothing could be committed after the change.
    A node becomes a learner only once the leader `admits` it.
    """
    if wanted is None:
        return None
    missing = wanted - current.voters
    learners = frozenset(node for node in missing if node in current.learners or admits(node))
    if learners != current.learners:
        return Membership(current.voters, learners)
    if current.voters != wanted and missing <= learners & caught_up and _is_majority(caught_up, wanted):
        return Membership(wanted)
    return None
