"""The meta leader's part in moves of slots (docs/internals/moves.md, "Placement" and "Aborts")."""

import sys
from typing import NamedTuple

import structlog

from iotdb_cluster.cluster.controllers.leaders.reachability import Reachability
from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.controllers.reports import RepeatLimit
from iotdb_cluster.cluster.metagroup.databases.placement import PlacementPlan, placement_payload
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.protocol.payloads.moves import (
    MetaStep,
    intend_payload,
    progress_payload,
)
from iotdb_cluster.topology.moves import (
    Move,
    MoveBook,
    MoveRecord,
)
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.topology.rebalancing import missing_transfers, next_moves
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable, SlotTransfer
from iotdb_cluster.types.entries import Payload
from iotdb_cluster.types.identity import META_GROUP, GroupId, NodeId

log = structlog.get_logger()

LEAST_BYTES_PER_MS = 1_000
"""The assumed speed of splitting files (1 MB/s). A move may show no progress for as long as a split at this speed
takes.
"""

LEAST_FENCE_MS = 5_000
FENCE_ELECTIONS = 3
"""The least time for which a move may block writes without progress, in election timeouts, however short the write
deadline is.

`LEAST_FENCE_MS` is a second minimum, in milliseconds.
"""


class Stage(NamedTuple):
    """The phase of a running move, and when this leader saw it begin and last advance.

    `is_copied` is False during the initial copy, and True once the source may block writes for the last copy.
    """

    is_copied: bool
    begun_at_ms: int
    advanced_at_ms: int


class PlanInputs(NamedTuple):
    table: PartitionTable
    leaving: frozenset[NodeId]
    book: MoveBook
    placement: Placement


class DueMoves(NamedTuple):
    """The moves that are still needed until each slot has its wanted owner."""

    next_moves: tuple[SlotTransfer, ...] = ()
    headers: frozenset[NodeId] = frozenset()
    """The header nodes of the groups that give or receive slots, now or in later moves."""


class MovePlanner:
    """Plans which group should own each slot, starts the necessary moves, and aborts stuck or useless moves.

    It finds the next moves from applied entries alone, so a new leader of the meta group continues where the last one
    stopped. Without `settings` it starts no move.
    """

    def __init__(self, context: Context, reachability: Reachability, settings: MoveSettings | None) -> None:
        self._context = context
        self._reachability = reachability
        self._settings = settings
        self._repeats = RepeatLimit(context.settings.election_timeout_max_ms)
        self._stages: dict[int, Stage] = {}
        """The stage of each undecided move, by the move's number."""
        self._ended_fences: dict[tuple[GroupId, GroupId], set[int]] = {}
        """By source and target, the moves of the present rebalancing that this leader has aborted because they blocked
        writes too long.
        """
        self._planned_for: PlanInputs | None = None
        self._plan = DueMoves()
        self._logged_round: int | None = None

    def moving_headers(self, meta: MetaGroupMember, roster: Roster) -> frozenset[NodeId]:
        return frozenset(map(NodeId, meta.state.moves.groups)) | self._current_plan(roster, meta.state).headers

    def _current_plan(self, roster: Roster, state: MetaState) -> DueMoves:
        """Return the moves that are due. While a new placement is awaited, none is, but all groups count as moving.

        Planning looks at every slot, so the plan is kept until one of its inputs changes.
        """
        if self._settings is None:
            return DueMoves()
        book, placement = state.moves, state.placement
        if placement.due:
            return DueMoves(headers=roster.table.identifiers)
        inputs = PlanInputs(roster.table, roster.leaving, book, placement)
        if inputs != self._planned_for:
            self._planned_for = inputs
            transfers = missing_transfers(roster.table, roster.staying, book, placement.wanted)
            headers = frozenset(header for transfer in transfers for header in (transfer.source, transfer.target))
            self._plan = DueMoves(next_moves(transfers, book), headers)
        return self._plan

    def check_meta_group(self, meta: MetaGroupMember, roster: Roster, now_ms: int) -> None:
        """As leader of the meta group, plan, start the next moves and abort those that are stuck or useless.

        Nothing is planned or started while the members of any group are still changing.
        """
        book, placement = meta.state.moves, meta.state.placement
        self._abort_stuck_and_useless(meta.state, roster, now_ms)
        if self._ended_fences and not self.moving_headers(meta, roster):
            self._ended_fences = {}
        if not all(map(roster.is_settled_group, roster.groups)):
            return
        if placement.due:
            may_plan = not any(map(placement.awaits_sizes, placement.due))
        else:
            is_calm = not book.records and not self._current_plan(roster, meta.state).headers
            may_plan = is_calm and bool(placement.to_regroup(roster.table, roster.staying))
        if may_plan and self._repeats.allows(("plan", placement.round), now_ms):
            self._propose_plan(meta.state, roster, now_ms)
        for transfer in self._current_plan(roster, meta.state).next_moves:
            payload = intend_payload(GroupId(transfer.source), GroupId(transfer.target), transfer.slots)
            self._propose(("intend", book.newest, transfer), payload, now_ms)

    def _propose_plan(self, state: MetaState, roster: Roster, now_ms: int) -> None:
        """Compute the wanted owners of the slots, and propose them if a plan is due or they have changed.

        All groups have their members by now, so regrouping never delays the restoring of replicas.
        """
        placement = state.placement
        # The next node on the ring would change the groups again, so regrouping waits for all that are joining.
        spare_bytes = {} if roster.joining else self._reachability.spare_bytes(roster.staying, now_ms)
        linkers = {group.header.identifier: group.members for group in roster.groups}
        wanted = placement.plan(roster.table, roster.staying, state.moves, spare_bytes, linkers)
        if placement.due or wanted != placement.wanted:
            payload = placement_payload(PlacementPlan(placement.round, wanted))
            self._context.runtime.propose(META_GROUP, Proposal((payload,), (None,)))
        elif self._logged_round != placement.round and _would_regroup_with_room(state, roster):
            self._logged_round = placement.round
            databases = placement.to_regroup(roster.table, roster.staying)
            log.warning("regrouping_waits", databases=databases, reason="a node is silent, joining, or short of disk")

    def _abort_stuck_and_useless(self, state: MetaState, roster: Roster, now_ms: int) -> None:
        undecided = {record.move.number: record for record in state.moves.records if record.decision is None}
        self._stages = {number: stage for number, stage in self._stages.items() if number in undecided}
        for number, record in undecided.items():
            stage = self._present_stage(record, state, now_ms)
            self._stages[number] = stage
            if NodeId(record.move.target) in roster.leaving:
                # The slots would have to move again, and the removal would wait for both copies.
                self._abort(number, now_ms)
            elif record.copied:
                self._check_fence(record.move, stage, now_ms)
            elif now_ms - stage.advanced_at_ms >= self._bulk_timeout_ms(record, state.placement):
                log.warning("move_without_progress", move=number)
                self._abort(number, now_ms)

    def _present_stage(self, record: MoveRecord, state: MetaState, now_ms: int) -> Stage:
        stage = self._stages.get(record.move.number)
        if stage is None or stage.is_copied != record.copied:
            return Stage(record.copied, now_ms, now_ms)
        return stage._replace(advanced_at_ms=now_ms) if self._is_advancing(record, state, now_ms) else stage

    def _is_advancing(self, record: MoveRecord, state: MetaState, now_ms: int) -> bool:
        """Return True if a node of the move is copying or splitting files.

        A node serves one move after the other, so its work on another move also counts. After the fence, writers are
        waiting. Then only the fetching of the last files counts, which the next attempt would need, too.
        """
        targets = [node.identifier for node in state.members_of(NodeId(record.move.target))]
        if record.copied:
            return any(self._reachability.is_fetching_rest(node, now_ms) for node in targets)
        sources = [node.identifier for node in state.members_of(NodeId(record.move.source))]
        is_splitting = any(self._reachability.is_splitting(node, now_ms) for node in sources)
        return is_splitting or any(self._reachability.is_copying(node, now_ms) for node in targets)

    def _check_fence(self, move: Move, stage: Stage, now_ms: int) -> None:
        """Abort a move that has blocked writes for too long without progress.

        The first attempt normally gets half of `write_deadline_ms`, so that it is aborted before the writers give up.
        An abort repeats the copy. So each attempt gets twice the time, and a move that needs a long fence still ends.
        But a move that has blocked writes for `MoveSettings.timeout_s` is aborted even if it advances.
        """
        settings = self._context.settings
        least_ms = max(LEAST_FENCE_MS, FENCE_ELECTIONS * settings.election_timeout_max_ms)
        ended = self._ended_fences.get((move.source, move.target), set())
        limit_ms = max(least_ms, settings.write_deadline_ms // 2) * 2 ** len(ended - {move.number})
        fenced_ms = now_ms - stage.begun_at_ms
        if now_ms - stage.advanced_at_ms < limit_ms and fenced_ms < self._timeout_ms:
            return
        if move.number not in ended:
            log.warning("move_without_progress", move=move.number, fenced_ms=fenced_ms)
            self._ended_fences[move.source, move.target] = ended | {move.number}
        self._abort(move.number, now_ms)

    def _abort(self, move: int, now_ms: int) -> None:
        self._propose(("abort", move), progress_payload(MetaStep.ABORT, move), now_ms)

    @property
    def _timeout_ms(self) -> int:
        return 1_000 * (self._settings or MoveSettings()).timeout_s

    def _bulk_timeout_ms(self, record: MoveRecord, placement: Placement) -> int:
        """Return how long a move's initial copy may show no progress before the move is aborted.

        Larger databases get longer, because the source must first split their files. A split reports no progress while
        it waits for other jobs.
        """
        # The whole database counts, because all of its files are divided before any of its buckets is copied.
        slots = set(record.move.slots)
        size = sum(sum(sizes.values()) for sizes in placement.sizes.values() if not slots.isdisjoint(sizes))
        return self._timeout_ms + size // LEAST_BYTES_PER_MS

    def _propose(self, key: object, payload: Payload, now_ms: int) -> None:
        if self._repeats.allows(key, now_ms):
            self._context.runtime.propose(META_GROUP, Proposal((payload,), (None,)))


def _would_regroup_with_room(state: MetaState, roster: Roster) -> bool:
    """Return True if the placement would change if every node had unlimited disk space.

    It may not change: one bucket can be so large that another group would not balance the nodes any better.
    """
    unlimited = dict.fromkeys(roster.staying, sys.maxsize)
    return state.placement.plan(roster.table, roster.staying, state.moves, unlimited) != state.placement.wanted
