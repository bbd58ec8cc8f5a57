"""Gives leadership back to the header of a group, so that load is spread again after a fail-over."""

from dataclasses import dataclass

from iotdb_cluster.raft.core import Raft
from iotdb_cluster.types.identity import GroupId, NodeId, Term

CLOSE_BYTES = 256 * 1024
"""A header that lacks at most this much of the log catches up at once. The group takes no writes meanwhile."""


def can_lead(raft: Raft, peer: NodeId) -> bool:
    """True if the leader `raft` can hand over to `peer` now.

    The peer has caught up and has not refused lately, and the membership is stable.
    """
    if not raft.has_committed_own_term or raft.is_handing_over or raft.me == peer or raft.backs_off_from(peer):
        return False
    membership = raft.membership
    if membership is None or membership != raft.committed_membership or membership.is_joint:
        return False
    progress = raft.progress.get(peer)
    if progress is None or peer not in membership.voters or progress.has_regressed or progress.match_index == 0:
        return False
    return raft.log.bytes_behind(progress.match_index) <= CLOSE_BYTES


@dataclass(slots=True)
class _Tenure:
    term: Term
    steady_since_ms: int


class LeadershipController:
    """Decides which groups this node should hand back to their headers.

    The header must have answered for `settle_ms`, without a pause of `contact_ms`. So a node that has just started or
    is about to stop gets no group. A failed hand-over is repeated after another `settle_ms`, or later if the
    leader still backs off.
    """

    def __init__(self, settle_ms: int, contact_ms: int) -> None:
        self._settle_ms = settle_ms
        self._contact_ms = contact_ms
        self._tenures: dict[GroupId, _Tenure] = {}

    def successor(self, group: GroupId, raft: Raft, now_ms: int) -> NodeId | None:
        """The header if the group should be handed over now. Must be called at least once in `contact_ms`."""
        header = NodeId(group)
        if not raft.is_leader or raft.me == header:
            self._tenures.pop(group, None)
            return None
        tenure = self._tenures.get(group)
        progress = raft.progress.get(header)
        is_silent = progress is None or progress.last_contact_ms <= now_ms - self._contact_ms
        if tenure is None or tenure.term != raft.term or is_silent:
            self._tenures[group] = _Tenure(raft.term, now_ms)
            return None
        if now_ms - tenure.steady_since_ms < self._settle_ms or not can_lead(raft, header):
            return None
        tenure.steady_since_ms = now_ms
        return header
