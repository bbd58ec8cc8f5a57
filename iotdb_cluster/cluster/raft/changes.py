"""Membership changes as pure functions."""

from iotdb_cluster.cluster.raft.effects import Refusal
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.membership import Membership


def first_step(current: Membership, wanted: Membership, caught_up: frozenset[NodeId]) -> Membership | Refusal:
    """Return the first membership to append on the way from `current` to `wanted`, or the reason for a refusal.

    The result is `wanted` itself, or a joint membership. `caught_up` are learners of `current` that may become voters.
    """
    if current.is_joint:
        return Refusal.CHANGE_PENDING
    if wanted.is_joint:
        return Refusal.NOT_ALLOWED
    entering = wanted.voters - current.voters
    if not entering <= current.learners:
        return Refusal.NOT_ALLOWED
    if not entering <= caught_up:
        return Refusal.NOT_CAUGHT_UP
    if len(entering) + len(current.voters - wanted.voters) <= 1:
        return wanted
    demoted = wanted.learners & current.voters
    return Membership(wanted.voters, wanted.learners - demoted, outgoing=current.voters, demoted=demoted)


def last_step(joint: Membership) -> Membership:
    """Return the ordinary membership that completes a joint change."""
    return Membership(voters=joint.voters, learners=joint.learners | joint.demoted)
