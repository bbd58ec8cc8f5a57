"""The control loop of a node: it calls the other controllers in order (docs/internals/life-cycle.md)."""

from functools import partial

import structlog

from iotdb_cluster.cluster.controllers.cluster_format import FormatGate, raise_format
from iotdb_cluster.cluster.controllers.first_password import FirstPassword, needs_first_password
from iotdb_cluster.cluster.controllers.leaders.leadership import LeadershipController, silent_members
from iotdb_cluster.cluster.controllers.leaders.reachability import MoveActivity, Reachability
from iotdb_cluster.cluster.controllers.leaders.stopping import StopController
from iotdb_cluster.cluster.controllers.members.membership import next_group_membership, next_meta_membership
from iotdb_cluster.cluster.controllers.members.own_zone import OwnZone
from iotdb_cluster.cluster.controllers.members.replicas import ReplicaController
from iotdb_cluster.cluster.controllers.members.series_fit import SeriesFit
from iotdb_cluster.cluster.controllers.moves.controller import MoveController
from iotdb_cluster.cluster.controllers.moves.copies import CopyController
from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.controllers.moves.planner import MovePlanner
from iotdb_cluster.cluster.controllers.moves.sizes import changed_sizes
from iotdb_cluster.cluster.controllers.moves.splits import SplitWatch
from iotdb_cluster.cluster.controllers.purges import PurgeController
from iotdb_cluster.cluster.controllers.reports import MetaReports, RemovalNotices
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.datagroup.planning.series_limit import SeriesRoom
from iotdb_cluster.cluster.datagroup.readers import Readers
from iotdb_cluster.cluster.metagroup.databases.placement import SizeReport, placement_payload
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.raft.events import ChangeMembership
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.cluster.replication.waiting import ProposalBatch
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.protocol.payloads.roster import report_payload
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.membership import Membership

log = structlog.get_logger()

CHECK_MS = 50
MOVING_CHECK_MS = 10
"""The interval between two checks of the groups while slots move.

It is short, because the last phase of a move blocks writes, and each of its steps waits for a check.
"""

IDLE_CHECK_MS = 1_000


class ControlLoop:
    """Compares the groups of this node with the applied meta log, and takes the next step where they differ."""

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        groups: DataGroups,
        replicas: ReplicaController,
        copies: CopyController,
        moves: MoveSettings | None,
        readers: Readers,
        offered_files: OfferedFiles,
        introductions: Introductions,
        series_room: SeriesRoom,
        gate: FormatGate,
    ) -> None:
        self._context = context
        self._gate = gate
        self._copies = copies
        self._introductions = introductions
        self._cluster = cluster
        self._groups = groups
        self._replicas = replicas
        self._readers = readers
        self._offered_files = offered_files
        settings = context.settings
        self._contact_ms = settings.election_timeout_max_ms
        self._first_password = FirstPassword(context)
        self._reports = MetaReports(context, cluster, settings.election_timeout_max_ms)
        self._own_zone = OwnZone(context, cluster)
        self._series_fit = SeriesFit(context, cluster, groups)
        activity = MoveActivity(copies.copied_bytes, copies.is_fetching_rest, SplitWatch(cluster, groups).is_splitting)
        self.reachability = Reachability(context, series_room, self._series_fit, activity, self._refuses_data)
        self._leadership = LeadershipController(context, cluster, self.reachability, self._members)
        self._moves = MoveController(context, copies, self._reports, self.reachability)
        self._planner = MovePlanner(context, self.reachability, moves)
        self.purges = PurgeController(context, cluster, groups)
        self.notices = RemovalNotices(context, cluster, settings.election_timeout_max_ms)
        self._check_at_ms = 0
        self._idle_check_at_ms = 0
        self.stop = StopController(context, self._members)

    def after_turn(self, now_ms: int) -> None:
        """Run the controllers that are due. The runtime calls this in the upkeep of its event loop."""
        if not self._gate.is_open:
            self._open_gate(now_ms)
            return
        if now_ms >= self._check_at_ms and not self.stop.has_begun:
            self._check_at_ms = now_ms + (MOVING_CHECK_MS if self._cluster.state.moves.records else CHECK_MS)
            self._check_groups(now_ms)
        self.purges.after_turn(now_ms)
        self._own_zone.after_turn(now_ms)
        if now_ms >= self._idle_check_at_ms:
            self._idle_check_at_ms = now_ms + IDLE_CHECK_MS
            self._readers.expire()
            self._offered_files.expire()
            self._report_sizes(now_ms)

    def _open_gate(self, now_ms: int) -> None:
        """Do only what leads to the minimum format: take part in the choice of leaders, and raise the format."""
        self._leadership.check_node(now_ms)
        meta = self._cluster.member
        if meta is not None and meta.state.is_bootstrapped and meta.raft.has_committed_own_term:
            raise_format(meta, self._introductions, self._caught_up(meta.raft, now_ms))

    def _report_sizes(self, now_ms: int) -> None:
        state = self._cluster.state
        for member in self._groups:
            if not (member.raft.is_leader and member.raft.has_committed_own_term):
                continue
            sizes = changed_sizes(state, member)
            if sizes:
                self._reports.report((member.group, "sizes"), placement_payload(SizeReport(sizes)), now_ms)

    def _check_groups(self, now_ms: int) -> None:
        """Reconcile this node's replicas, then advance membership, leadership and moves of the groups that it leads.

        Membership and moves advance only while this node's meta state is up to date.
        """
        self._replicas.reconcile()
        self.notices.send(now_ms)
        self._leadership.check_node(now_ms)
        meta = self._cluster.member
        if meta is None or meta.state.roster is None or not meta.is_up_to_date:
            return
        roster = meta.state.roster
        is_settled = self._advance_meta_membership(meta, roster, now_ms)
        if is_settled:
            raise_format(meta, self._introductions, self._caught_up(meta.raft, now_ms))
            self._planner.check_meta_group(meta, roster, now_ms)
        for member in self._groups:
            is_settled = self._advance_group_membership(member, roster, now_ms)
            if is_settled:
                self._leadership.check_group(member, now_ms)
            self._moves.check_data_group(meta, member, now_ms)
        self._reports.send()

    def _members(self) -> list[RaftMember]:
        meta = self._cluster.member
        return [*self._groups] if meta is None else [*self._groups, meta]

    def _refuses_data(self) -> bool:
        return self._copies.waits_for_room() or any(member.cannot_catch_up for member in self._groups)

    # -- members -----------------------------------------------------------------------------------------------------

    def _advance_meta_membership(self, meta: MetaGroupMember, roster: Roster, now_ms: int) -> bool:
        """Propose the meta group's next membership. Return True only if this node leads it and no change is due.

        The first password is entered before any membership change, so that a node that is added later has it before it
        serves clients. The format is raised before the password is entered, because clients wait for the password, and
        should find a new cluster in its newest format.
        """
        membership = _changeable(meta.raft)
        if membership is None or membership != roster.membership:
            return False
        if needs_first_password(meta):
            if not raise_format(meta, self._introductions, self._caught_up(meta.raft, now_ms)):
                self._first_password.enter(meta)
            return False
        state = meta.state
        silent = silent_members(meta.raft, now_ms - self._contact_ms)
        due = next_meta_membership(
            roster,
            membership,
            caught_up=self._caught_up(meta.raft, now_ms),
            moving=self._planner.moving_headers(meta, roster),
            silent=silent,
            relieving=frozenset(new for old, new in state.replacements.successors.items() if old in silent),
            stalled=self._context.stalled_nodes,
            replacements=state.replacements,
        )
        if due is not None:
            _change_membership(meta, due)
        return due is None

    def _advance_group_membership(self, member: DataGroupMember, roster: Roster, now_ms: int) -> bool:
        """Take the next step towards a data group's wanted members. Return True only if this node leads it and no
        step is due.

        A step proposes the next membership to the group, or reports the committed membership to the meta log.
        """
        membership = _changeable(member.raft)
        header = NodeId(member.group)
        record = roster.group(header)
        if membership is None or record is None:
            return False
        caught_up = self._caught_up(member.raft, now_ms)
        admits = partial(self._series_fit.admits_replica, roster, member)
        due = next_group_membership(membership, roster.wanted_members(header), caught_up, admits)
        if due is not None:
            _change_membership(member, due)
            return False
        index = member.raft.log.membership_index
        if not membership.learners and index > record.index:
            self._reports.report(member.group, report_payload(header, index, membership.voters), now_ms)
            return False
        return True

    def _caught_up(self, raft: Raft, now_ms: int) -> frozenset[NodeId]:
        """Return this leader, and the members that have caught up with it and have responded recently."""
        heard_after_ms = now_ms - self._contact_ms
        return frozenset(
            peer for peer, seen in raft.progress.items() if seen.is_caught_up and seen.last_contact_ms > heard_after_ms
        ) | {raft.me}


def _changeable(raft: Raft) -> Membership | None:
    """Return the current membership if this member leads and may propose the next one now, otherwise None."""
    if not raft.has_committed_own_term or raft.is_handing_over:
        return None
    membership = raft.membership
    is_committed = raft.log.membership_index <= raft.commit_index
    return None if membership is None or membership.is_joint or not is_committed else membership


def _change_membership(member: RaftMember, due: Membership) -> None:
    log.info("membership_changes", group=member.group, voters=sorted(due.voters), learners=sorted(due.learners))
    member.step(ChangeMembership(ProposalBatch(), due))
