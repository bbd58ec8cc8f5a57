"""Hands over the groups that this node leads, when another member should lead them."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

import structlog

from iotdb_cluster.cluster.controllers.leaders.next_leaders import Candidate, Fitness, Reason, choose_next_leader
from iotdb_cluster.cluster.controllers.leaders.reachability import Reachability
from iotdb_cluster.cluster.datagroup.flushing.room import REPORT_VALID_MS
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.raft.events import TransferLeadership
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.types.identity import GroupId, NodeId, Term
from iotdb_cluster.types.status.links import Reluctance

log = structlog.get_logger()

CLOSE_BYTES = 256 * 1024
"""The most bytes of the committed log that a member may lack when the leadership is handed to it.

The group takes no writes until that member has caught up.
"""

_REASONS = {Reluctance.AVOIDS_LEADING: Reason.AVOIDS_LEADING, Reluctance.SLOW_DISK: Reason.SLOW_DISK}


def can_lead(raft: Raft, peer: NodeId, *, is_urgent: bool = False) -> bool:
    """True if the leader `raft` can hand over to `peer` now.

    The peer has caught up and has not refused lately, and the membership is stable. With `is_urgent`, only the
    committed entries count for that, because a slow leader under load has just appended a large batch at the end of
    every turn.
    """
    if not raft.has_committed_own_term or raft.is_handing_over or raft.me == peer or raft.backs_off_from(peer):
        return False
    membership = raft.membership
    if membership is None or membership != raft.committed_membership or membership.is_joint:
        return False
    progress = raft.progress.get(peer)
    if progress is None or peer not in membership.voters or progress.has_regressed or progress.match_index == 0:
        return False
    excused_bytes = raft.log.bytes_behind(raft.commit_index) if is_urgent else 0
    return raft.log.bytes_behind(progress.match_index) - excused_bytes <= CLOSE_BYTES


def _would_hand_back(member: DataGroupMember, peer: NodeId, reason: Reason) -> bool:
    """Return True if `peer` should not get the leadership, because it would soon have to hand it back.

    That applies to a peer with a full disk. A peer whose data may be outvoted by the other replicas gets the group only
    from a leader that cannot take writes.
    """
    if member.room.is_full(peer):
        return True
    if reason in (Reason.CUT_OFF, Reason.FULL_DISK):
        return False
    disputes = member.store.history.disputes
    # A leader that has just been told of a dispute does not know yet who differs.
    return disputes.suspects(peer) or (disputes.awaits_comparison and reason is not Reason.OUTVOTED)


def silent_members(raft: Raft, since_ms: int) -> frozenset[NodeId]:
    """Return the members that have not responded to this leader after `since_ms`. A new leader knows of none."""
    return frozenset(peer for peer, seen in raft.progress.items() if seen.last_contact_ms <= since_ms)


@dataclass(slots=True)
class _Tenure:
    term: Term
    steady_since_ms: int


class HeaderWatch:
    """Decides when this node should hand a group's leadership back to its header, the preferred leader.

    The header must have answered for `settle_ms`, without a pause of `contact_ms`. So a node that has just started or
    is about to stop gets no group. A failed hand-over is repeated after another `settle_ms`, or later if the
    leader still backs off.
    """

    def __init__(self, settle_ms: int, contact_ms: int) -> None:
        self._settle_ms = settle_ms
        self._contact_ms = contact_ms
        self._tenures: dict[GroupId, _Tenure] = {}

    def next_leader(self, group: GroupId, raft: Raft, now_ms: int) -> NodeId | None:
        """Return the group's header node if the leadership should be handed back to it now, otherwise None.

        It must be called at least once per `contact_ms`.
        """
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


class LeadershipController:
    """Finds out when this node has a `Reason` to give a group away, and begins the hand-over.

    - A node that is partly cut off, or whose disk is nearly full, hands over at once. So does an outvoted replica.
    - A reluctant node waits until its tenure is some seconds old, so that it knows which disks are full.
    - Any other leader gives a data group back to its header, so that the load is spread again after a fail-over.

    `choose_next_leader` says who may take the group. If nobody may, this node goes on leading. If it loses a group
    without a hand-over, it has failed as a leader, and gets no leadership back for a while (`LeadingPause`).

    The control loop calls it in a turn. `members` returns this node's member of each of its groups.
    """

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        reachability: Reachability,
        members: Callable[[], Sequence[RaftMember]],
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._reachability = reachability
        self._members = members
        settings = context.settings
        self._contact_ms = settings.election_timeout_max_ms
        self._headers = HeaderWatch(2 * settings.election_timeout_max_ms, settings.election_timeout_min_ms)
        self._tenures: dict[GroupId, _Tenure] = {}
        """For each group that this node leads: the term, and when the node began to lead or last tried to hand the
        group over.
        """
        self._failed_terms: dict[GroupId, int] = {}

    def check_node(self, now_ms: int) -> None:
        """Probe the network links to the other nodes, and try to hand over the groups that this node should not lead.

        A node that is cut off from some of the others offers each group to a suitable member. A node with a slow disk
        or the setting `avoid_leading` offers each group to a member that is more willing to lead. This must also work
        while the node knows no leader of the meta group.
        """
        state, members = self._cluster.state, self._members()
        self._note_failures(members, now_ms)
        is_new_round = self._reachability.probe(state.nodes, now_ms)
        self._publish_reluctance(members)
        if not is_new_round:
            return
        self._note_tenures(members, now_ms)
        for member in members:
            if self._reachability.is_cut_off:
                self._hand_over(member, Reason.CUT_OFF, now_ms)
            elif self._reachability.own_reluctance in _REASONS:
                self._leave_to_willing(member, now_ms)

    def check_group(self, member: DataGroupMember, now_ms: int) -> None:
        """Try to hand a data group over if another member should lead it.

        The caller makes sure that this node leads the group, and that no change of its members is due.
        """
        if member.room.should_hand_over(now_ms):
            self._hand_over(member, Reason.FULL_DISK, now_ms)
        if member.store.history.disputes.is_outvoted:
            self._hand_over(member, Reason.OUTVOTED, now_ms)
        header = self._headers.next_leader(member.group, member.raft, now_ms)
        if header is not None and not member.log_keeper.awaits_follower:
            self._hand_over(member, Reason.HEADER, now_ms, [header])

    def _note_failures(self, members: Sequence[RaftMember], now_ms: int) -> None:
        known, self._failed_terms = self._failed_terms, {member.group: member.raft.failed_terms for member in members}
        lost = [group for group, count in self._failed_terms.items() if count > known.get(group, 0)]
        if lost:
            pause = self._reachability.pause
            pause.note_failure(now_ms)
            log.info("leadership_lost", groups=lost, gets_none_back_for_s=pause.length_ms // 1000)

    def _publish_reluctance(self, members: Sequence[RaftMember]) -> None:
        """Tell the members and the context which nodes are reluctant to lead.

        Elections and planned stops pass these nodes over, and reads avoid slow disks and bad links.
        """
        reluctant = self._reachability.reluctant_nodes()
        self._context.slow_nodes = frozenset(node for node, why in reluctant.items() if why >= Reluctance.SLOW_DISK)
        for member in members:
            member.raft.set_reluctant(reluctant)

    def _note_tenures(self, members: Sequence[RaftMember], now_ms: int) -> None:
        known, self._tenures = self._tenures, {}
        for member in members:
            if member.raft.is_leader:
                tenure = known.get(member.group)
                is_same = tenure is not None and tenure.term == member.raft.term
                self._tenures[member.group] = known[member.group] if is_same else _Tenure(member.raft.term, now_ms)

    def _leave_to_willing(self, member: RaftMember, now_ms: int) -> None:
        """Try to hand a group of this reluctant node over to a member that is more willing to lead.

        A new leader first waits until the members have reported their full disks. It waits as long after each
        hand-over that it has begun.
        """
        tenure = self._tenures.get(member.group)
        if tenure is None or now_ms - tenure.steady_since_ms < REPORT_VALID_MS:
            return
        if self._hand_over(member, _REASONS[self._reachability.own_reluctance], now_ms):
            tenure.steady_since_ms = now_ms

    def _hand_over(
        self, member: RaftMember, reason: Reason, now_ms: int, peers: Iterable[NodeId] | None = None
    ) -> bool:
        """Begin a hand-over to the best of `peers`, or of the members that have responded recently.

        Return False if none of them is suitable.
        """
        raft = member.raft
        heard = raft.progress.keys() - silent_members(raft, now_ms - self._contact_ms)
        candidates = [
            Candidate(self._fitness_of(peer, now_ms), self._reachability.reluctance_of(peer), peer)
            for peer in (heard if peers is None else peers)
            if can_lead(raft, peer, is_urgent=True)
            and not (isinstance(member, DataGroupMember) and _would_hand_back(member, peer, reason))
        ]
        next_leader = choose_next_leader(reason, candidates)
        if next_leader is None:
            return False
        if reason is Reason.HEADER:
            log.info("leadership_handed_over", group=member.group, to=next_leader, reason=reason.value)
        else:
            log.warning("leadership_handed_over", group=member.group, to=next_leader, reason=reason.value)
        # Only a request that cannot be declined uses the connection of the heartbeats. A bad link may allow no new one.
        member.step(TransferLeadership(next_leader, may_decline=reason is not Reason.CUT_OFF))
        return True

    def _fitness_of(self, peer: NodeId, now_ms: int) -> Fitness:
        if self._reachability.should_lead(peer):
            return Fitness.STEADY
        return Fitness.PAUSED if self._reachability.is_connected(peer, now_ms) else Fitness.CUT_OFF
