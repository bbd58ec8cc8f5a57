"""Deletes the data of dropped databases from the data groups (docs/internals/incarnations.md, "Purges").

The leader of a group proposes such a deletion, a *purge*, when its applied meta log asks for one, and reports it when
the entry is applied. The entry names its incarnation, so a repeated or late one does no harm. A new leader simply
proposes it again.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import NamedTuple

import structlog

from iotdb_cluster.cluster.controllers.drop_leftovers import Leftover, leftovers_in
from iotdb_cluster.cluster.controllers.reports import MetaReports, RepeatLimit
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped, Purged
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.waiting import Outcome, Proposal
from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.payloads.moves import in_slots
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import GroupId, NodeId, Slot, Term
from iotdb_cluster.types.incarnations import OLD_INCARNATION

log = structlog.get_logger()

CHECK_MS = 50
"""The interval between checks of the pending deletions of dropped databases. A change of the meta log also causes a
check.
"""

REPEAT_MS = 250
"""The time after which the deletion of a dropped database is proposed or reported again, if it has had no effect
yet.
"""

LEFTOVER_CHECK_MS = 1_000


class Purge(NamedTuple):
    """The deletion of a dropped database in one data group. It takes effect only if the group serves `slots`."""

    dropped: Dropped
    slots: Sequence[Slot]


class PurgeController:
    """Purges dropped databases from the data groups that this node leads, and reports that to the meta log.

    Its methods are called in a turn of the runtime, unless they say otherwise.
    """

    def __init__(self, context: Context, cluster: ClusterView, groups: DataGroups) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._reports = MetaReports(context, cluster, REPEAT_MS)
        self._repeats = RepeatLimit(REPEAT_MS)
        self._waiting: dict[GroupId, Term] = {}
        """The groups with an unfinished purge proposal, and the term of that proposal.

        Such a group gets no second proposal, so that a stalled log does not grow.
        """
        self._applied: set[tuple[GroupId, Dropped]] = set()
        """The dropped databases that this node has seen deleted, each with its group, for as long as the meta log lists
        them.
        """
        self._seen_at_ms: dict[Dropped, int] = {}
        """When this node first saw each recorded purge. Other threads read it, so it is replaced as a whole."""
        self._checked_state: MetaState | None = None
        self._check_at_ms = 0
        self._leftover_check_at_ms = 0
        self._kept_leftovers: set[tuple[GroupId, str]] = set()
        """The remains of dropped databases that must be kept and have been logged, so that each is logged only once."""

    def after_turn(self, now_ms: int) -> None:
        """Propose and report the purges that are due.

        A DROP waits for these steps, so each is taken in the turn that makes it due.
        """
        state = self._cluster.state
        has_work = bool(state.incarnations.purges or self._seen_at_ms or self._applied)
        if has_work and (state is not self._checked_state or now_ms >= self._check_at_ms):
            self._checked_state, self._check_at_ms = state, now_ms + CHECK_MS
            self._check_purges(state, now_ms)
        if now_ms >= self._leftover_check_at_ms:
            self._leftover_check_at_ms = now_ms + LEFTOVER_CHECK_MS
            for member in self._led_groups():
                self._enter(member, self._deletable_leftovers(state, member), now_ms)

    def waits_ms(self, now_ms: int) -> dict[NodeId, int]:
        """Return, for each group that has yet to delete a dropped database, how long this node has known of the oldest
        such database.

        Any thread may call this method.
        """
        state, seen_at_ms = self._cluster.state, self._seen_at_ms
        if state.table is None:
            return {}
        waits: dict[NodeId, int] = {}
        for dropped in state.incarnations.purges:
            waited_ms = max(0, now_ms - seen_at_ms.get(dropped, now_ms))
            for header in map(NodeId, state.incarnations.awaited_groups(dropped, state.table)):
                waits[header] = max(waits.get(header, 0), waited_ms)
        return waits

    def _deletable_leftovers(self, state: MetaState, member: DataGroupMember) -> list[Purge]:
        deletable = []
        for leftover in leftovers_in(member.store, state):
            if leftover.is_kept:
                self._log_kept(member.group, leftover)
            elif served := member.slots.states.served(leftover.path):
                deletable.append(Purge(Dropped(leftover.path, OLD_INCARNATION), served))
        return deletable

    def _log_kept(self, group: GroupId, leftover: Leftover) -> None:
        if (group, leftover.path) not in self._kept_leftovers:
            self._kept_leftovers.add((group, leftover.path))
            log.warning(
                "leftover_kept",
                group=group,
                dropped=leftover.path,
                living=list(leftover.living),
                way_out='backups lack the rows in it: see "Dropping a database" in docs/upgrade.md',
            )

    def _led_groups(self) -> list[DataGroupMember]:
        """Return this node's members of the data groups that it leads.

        The list is empty while the node replays its meta log after a start, because the replayed purges are long over.
        """
        meta = self._cluster.member
        if meta is None or not meta.is_up_to_date:
            return []
        return [member for member in self._groups if member.raft.is_leader]

    def _check_purges(self, state: MetaState, now_ms: int) -> None:
        incarnations, table = state.incarnations, self._cluster.ready_table()
        self._applied = {(group, dropped) for group, dropped in self._applied if dropped in incarnations.purges}
        self._seen_at_ms = {dropped: self._seen_at_ms.get(dropped, now_ms) for dropped in incarnations.purges}
        due = incarnations.due_purges(table.slot_map, state.moves)
        for member in self._led_groups():
            group = member.group
            awaited = [dropped for dropped in due if group in incarnations.awaited_groups(dropped, table)]
            if applied := tuple(dropped for dropped in awaited if (group, dropped) in self._applied):
                self._reports.report((group, applied), Purged(group, applied).payload(), now_ms)
            missing = [dropped for dropped in awaited if (group, dropped) not in self._applied]
            self._enter(member, [Purge(one, dict(table.regions_of(one.database))[group]) for one in missing], now_ms)
        self._reports.send()

    def _enter(self, member: DataGroupMember, purges: Sequence[Purge], now_ms: int) -> None:
        """Propose the deletion of dropped databases to a data group.

        Nothing is proposed while an earlier such proposal of this term still waits, or if the same deletion was
        proposed recently.
        """
        group, term = member.group, member.raft.term
        dropped = tuple(purge.dropped for purge in purges)
        if not purges or self._waiting.get(group) == term or not self._repeats.allows((group, dropped), now_ms):
            return
        self._waiting[group] = term
        payloads = tuple(Payload(EntryKind.PLAN_5, in_slots(slots, one.plan())) for one, slots in purges)
        proposal, runtime = Proposal(payloads, (None,) * len(payloads)), self._context.runtime
        proposal.pending.add_done_callback(lambda done: runtime.call_soon(partial(self._entered, group, dropped, done)))
        # It queues behind the creations that this leader has proposed before it heard of the DROP.
        runtime.propose(group, proposal)

    def _entered(self, group: GroupId, dropped: Iterable[Dropped], proposal: Pending[list[Outcome]]) -> None:
        self._waiting.pop(group, None)
        if proposal.error is not None:
            return
        for one, outcome in zip(dropped, proposal.result(), strict=True):
            if outcome is None:
                log.info("database_purged", group=group, database=one.database, incarnation=one.incarnation)
            # A group hears of a database with its first series only, so it may have nothing to delete.
            if outcome is None or isinstance(outcome, MetadataRefused):
                self._applied.add((group, one))
        self._check_at_ms = 0
