"""Decides who should lead the groups that this node leads.

A leader hands a group over if it is partly cut off, if its disk is nearly full, or if another member is less reluctant
to lead. It gives a data group back to its header, so that load is spread again after a fail-over.
`tests/models/leader_choice.py` shows that these hand-overs come to an end.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

import structlog

from iotdb_cluster.cluster.controllers.leaders.reachability import Reachability
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.datagroup.room import REPORT_VALID_MS
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.raft.events import TransferLeadership
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import GroupId, NodeId, Term
from iotdb_cluster.types.status.links import Reluctance

log = structlog.get_logger()

CLOSE_BYTES = 256 * 1024
"""A header that lacks at most this much of the log catches up at once. The group takes no writes meanwhile."""

_REASONS = {Reluctance.AVOIDS_LEADING: "avoid_leading is set", Reluctance.SLOW_DISK: "the disk is slow"}


def can_lead(raft: Raft, peer: NodeId, *, is_urgent: bool = False) -> bool:
    """True if the leader `raft` can hand over to `peer` now.

    The peer has caught up and has not refused lately, and the membership is stable. An urgent hand-over asks only
    for the committed entries. A slow leader under load has just appended a large batch at the end of every turn.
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


def silent_members(raft: Raft, since_ms: int) -> frozenset[NodeId]:
    """The members that have not answered this leader after `since_ms`. A new leader knows of none."""
    return frozenset(peer for peer, seen in raft.progress.items() if seen.last_contact_ms <= since_ms)


@dataclass(slots=True)
class _Tenure:
    term: Term
    steady_since_ms: int


class HeaderWatch:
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


class LeadershipController:
    """The control loop calls it in a turn. `members` returns this node's member of each of its groups."""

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

    def check_node(self, now_ms: int) -> None:
        """Hand all groups over if this node is partly cut off, or reluctant. It may lack a meta leader then."""
        state = self._cluster.state
        has_probes = supports(state.format, Feature.PROBES)
        is_new_round = has_probes and self._reachability.probe(state.nodes, state.format, now_ms)
        self._publish_reluctance(now_ms)
        if not is_new_round:
            return
        members = self._members()
        self._note_tenures(members, now_ms)
        for member in members:
            if self._reachability.is_cut_off:
                _hand_over(member, self._connected_successor(member), "it is partly cut off")
            elif self._reachability.own_reluctance:
                self._leave_to_willing(member, now_ms)

    def _publish_reluctance(self, now_ms: int) -> None:
        """Elections and planned stops pass reluctant nodes over, and reads avoid slow disks."""
        reluctant = self._reachability.reluctant_nodes()
        slow = {node for node, why in reluctant.items() if why is Reluctance.SLOW_DISK}
        if self._reachability.disk.has_just_stalled(now_ms):
            # A read on another node costs little, so it need not wait for a verdict.
            slow.add(self._context.me.identifier)
        self._context.slow_nodes = frozenset(slow)
        for member in self._members():
            member.raft.set_reluctant(reluctant)

    def _note_tenures(self, members: Sequence[RaftMember], now_ms: int) -> None:
        known, self._tenures = self._tenures, {}
        for member in members:
            if member.raft.is_leader:
                tenure = known.get(member.group)
                is_same = tenure is not None and tenure.term == member.raft.term
                self._tenures[member.group] = known[member.group] if is_same else _Tenure(member.raft.term, now_ms)

    def _leave_to_willing(self, member: RaftMember, now_ms: int) -> None:
        """Hand a group over to a member that is less reluctant, and that has no reason to hand it back.

        A new leader first waits until members have reported their full disks. It waits as long after a failed attempt.
        """
        tenure, reachability = self._tenures.get(member.group), self._reachability
        if tenure is None or now_ms - tenure.steady_since_ms < REPORT_VALID_MS:
            return
        own = reachability.own_reluctance
        for peer in self._successors(member):
            if reachability.should_lead(peer) and reachability.reluctance_of(peer) < own:
                tenure.steady_since_ms = now_ms
                _hand_over(member, peer, _REASONS[own])
                return

    def check_group(self, member: DataGroupMember, now_ms: int) -> None:
        """Hand a data group over if another member should lead it. This node leads it, and its members are settled."""
        self._leave_full_disk(member, now_ms)
        self._return_to_header(member, now_ms)

    def _connected_successor(self, member: RaftMember) -> NodeId | None:
        return next(iter(self._successors(member)), None)

    def _successors(self, member: RaftMember) -> list[NodeId]:
        """The members that could take the group now, the best first."""
        return [
            peer
            for peer in self._well_connected(member.raft)
            if can_lead(member.raft, peer, is_urgent=True)
            and not (isinstance(member, DataGroupMember) and member.room.is_full(peer))
        ]

    def _well_connected(self, raft: Raft) -> list[NodeId]:
        """The members that have answered this leader lately, and that all nodes can call.

        Those that were cut off a moment ago come last. They are still better than a leader that is cut off now.
        Apart from that, the least reluctant come first.
        """
        now_ms = self._context.clock.now_ms()
        heard = sorted(raft.progress.keys() - silent_members(raft, now_ms - self._contact_ms))
        heard.sort(key=self._reachability.reluctance_of)
        steady = [peer for peer in heard if self._reachability.should_lead(peer)]
        others = [peer for peer in heard if peer not in steady and self._reachability.is_connected(peer, now_ms)]
        return steady + others

    def _leave_full_disk(self, member: DataGroupMember, now_ms: int) -> None:
        """Hand a group over to a member with room on its disk.

        The group takes no writes until then. So a member that was cut off a moment ago is better than none.
        """
        if member.room.should_hand_over(now_ms):
            _hand_over(member, self._connected_successor(member), "the disk is nearly full")

    def _return_to_header(self, member: DataGroupMember, now_ms: int) -> None:
        header = self._headers.successor(member.group, member.raft, now_ms)
        if header is None or not self._reachability.should_lead(header) or self._reachability.reluctance_of(header):
            return
        if not member.room.is_full(header) and not member.log_keeper.awaits_follower:
            log.info("leadership_handed_over", group=member.group, to=header, reason="it is the header")
            member.step(TransferLeadership(header))


def _hand_over(member: RaftMember, successor: NodeId | None, reason: str) -> None:
    """Begin a hand-over because this node should not lead. Without a successor, it goes on leading."""
    if successor is not None:
        log.warning("leadership_handed_over", group=member.group, to=successor, reason=reason)
        member.step(TransferLeadership(successor))
