"""A data group leader's part in moves of slots (docs/internals/moves.md, "Who enters a step")."""

from iotdb_cluster.cluster.controllers.leaders.reachability import Reachability
from iotdb_cluster.cluster.controllers.moves.copies import CopyController
from iotdb_cluster.cluster.controllers.reports import MetaReports, RepeatLimit
from iotdb_cluster.cluster.datagroup.copies.moves import INSTALL_WAIT_MS
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.protocol.payloads.moves import (
    GroupStep,
    MetaStep,
    adoption_payload,
    progress_payload,
    step_payload,
)
from iotdb_cluster.topology.moves import (
    Adoption,
    Move,
    MoveStep,
    Report,
    Role,
    due_reports,
    due_steps,
)
from iotdb_cluster.types.entries import Payload
from iotdb_cluster.types.identity import GroupId, NodeId

RELEASE_WAIT_MS = 2 * INSTALL_WAIT_MS
"""How long the source group of a move keeps its data after the target has become the owner of the slots.

The wait ends earlier when the target reports the end of the move.
"""


class MoveController:
    """Proposes the next step of each slot move in the groups that this node leads, and reports the applied steps.

    The target first copies the *bulk* of the files. A *fence* then stops writes at the source, an *install* adds the
    files to the target's store, and the *release* drops the source's copy.

    `due_steps` and `due_reports` find the next steps and reports from applied entries alone, so a new leader continues
    where the last one stopped. This class only delays some of them. No delay is needed for safety:

    - An install waits for its files.
    - The fence waits for the members of the target that are still copying the bulk, or whose source is still splitting
      it. Otherwise the moved data would have fewer replicas for as long as they need. It also waits while a member
      lacks the memory for the series.
    - The release waits until the members of the target have the install, because the source has their last files. It
      waits for `RELEASE_WAIT_MS` at most.
    """

    def __init__(
        self, context: Context, copies: CopyController, reports: MetaReports, reachability: Reachability
    ) -> None:
        self._context = context
        self._copies = copies
        self._reports = reports
        self._reachability = reachability
        self._repeats = RepeatLimit(context.settings.election_timeout_max_ms)
        self._release_at_ms: dict[int, int] = {}
        """By move, the time until which the source delays dropping its copy, although the target owns the slots
        already.
        """

    def check_data_group(self, meta: MetaGroupMember, member: DataGroupMember, now_ms: int) -> None:
        group, book = member.group, meta.state.moves
        if meta.state.table is None or not member.raft.is_leader or not member.raft.has_committed_own_term:
            return
        if (adoption := _due_adoption(meta.state, member)) is not None:
            # The adoption comes before any step. Otherwise, a move of the name's slot would carry the buckets.
            self._propose(group, (group, adoption.databases), adoption_payload(adoption), now_ms)
            return
        self._release_at_ms = {move: at_ms for move, at_ms in self._release_at_ms.items() if book.record(move)}
        for step, move in due_steps(member.slots.states, book, group):
            if step is MoveStep.RELEASE and self._awaits_target(meta.state, move, now_ms):
                continue
            entered = (
                self._install(member, move) if step is MoveStep.INSTALL else GroupStep(step, move.number, move.slots)
            )
            if entered is not None:
                self._propose(group, (group, step, move.number), step_payload(entered), now_ms)
        for report, move in due_reports(member.slots.states, book, group):
            if report is Report.FLIP:
                self._report(MetaStep.FLIP, move, group, now_ms)
            elif move.role_of(group) is Role.SOURCE or not member.moves.awaits_followers:
                self._report(MetaStep.ENDED, move, group, now_ms)
        for record in book.records:
            is_target = record.move.role_of(group) is Role.TARGET and record.decision is None
            if is_target and not record.copied and self._may_fence(meta.state, member, record.move, now_ms):
                self._report(MetaStep.COPIED, record.move, group, now_ms)

    def _may_fence(self, state: MetaState, member: DataGroupMember, move: Move, now_ms: int) -> bool:
        """Return True if the source group may now block writes to the moving slots.

        That is so once a majority of the target has the bulk (the initial copy), no other member is still copying it or
        waiting for a split, and `SeriesFit` admits the move's series.
        """
        if not self._copies.is_copied(member, move.number) or not self._reachability.series_fit.admits_move(move):
            return False
        others = self._copies.members_without_bulk(member, move.number)
        if any(self._reachability.is_copying(node, now_ms) for node in others):
            return False
        # A member waits for the split of its own replica of the source. Without one, it may wait for any of them.
        sources = {node.identifier for node in state.members_of(NodeId(move.source))}
        awaited = others if others.issubset(sources) else sources
        return not any(self._reachability.is_splitting(node, now_ms) for node in awaited)

    def _install(self, member: DataGroupMember, move: Move) -> GroupStep | None:
        """Return the entry that adds a move's files to the target's store (the install), or None while it must wait.

        The move's files must be durable on this node. Any copy from an earlier move must have been dropped, because an
        install only adds data. An install that is already in the log is not repeated: it is large, and a follower would
        need its files even if it had no effect.
        """
        if member.installs.has_move(move.number):
            return None
        if any(member.slots.states.state_of(slot).is_held for slot in move.slots):
            return None
        return self._copies.install_of(move.number)

    def _awaits_target(self, state: MetaState, move: Move, now_ms: int) -> bool:
        """Return True while the source delays dropping the moved data, because the target has not reported the end of
        the move.
        """
        record = state.moves.record(move.number)
        if record is None or record.decision is None or move.target in record.ended:
            return False
        release_at_ms = self._release_at_ms.setdefault(move.number, now_ms + RELEASE_WAIT_MS)
        return now_ms < release_at_ms

    def _report(self, step: MetaStep, move: Move, group: GroupId, now_ms: int) -> None:
        self._reports.report((group, step, move.number), progress_payload(step, move.number, group), now_ms)

    def _propose(self, group: GroupId, key: object, payload: Payload, now_ms: int) -> None:
        if self._repeats.allows(key, now_ms):
            self._context.runtime.propose(group, Proposal((payload,), (None,)))


def _due_adoption(state: MetaState, member: DataGroupMember) -> Adoption | None:
    """Return the entry that tells a data group of the sharded databases that it does not know yet, or None if it knows
    all.

    The entry (an *adoption*) lists the slots of these databases that the group owns, except for buckets that have been
    moved.
    """
    table, known = state.table, member.slots.states.slot_map
    if table is None or not (new := table.slot_map.spread[len(known.spread) :]):
        return None
    owned = (slot for slot in range(known.slot_count, len(table.owners)) if GroupId(table.owners[slot]) == member.group)
    # A bucket has moved to this group already only if the group has gone back to an old copy, and lacks it.
    return Adoption(len(known.spread), new, tuple(slot for slot in owned if slot not in state.moved_buckets))
