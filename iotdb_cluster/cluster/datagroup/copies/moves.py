"""Carries out one replica's part in the moves of slots (docs/internals/moves.md, "Moving slots")."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Protocol

import structlog

from iotdb_cluster.cluster.datagroup.copies import snapshots
from iotdb_cluster.cluster.datagroup.copies.installs import LoggedInstalls
from iotdb_cluster.cluster.datagroup.entries import apply_change, installed_content, staged_content
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots, check_served
from iotdb_cluster.cluster.datagroup.planning.plans import CLOSE_FILE
from iotdb_cluster.cluster.raft.messages import AppendRequest
from iotdb_cluster.cluster.transfer.offered_history import OfferedHistory
from iotdb_cluster.cluster.transfer.offers import Offer
from iotdb_cluster.errors import Busy, RequestError, SlotMoving
from iotdb_cluster.protocol.payloads.moves import GroupStep, install_in, named_slots, read_adoption, read_step
from iotdb_cluster.protocol.payloads.plans import target_of
from iotdb_cluster.storage.timeseries.jobs.snapshots import StoreSnapshot
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.topology.moves import LAST_RANK, RANK, GroupSlots, Move, MoveStep
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.identity import EntryId, LogIndex
from iotdb_cluster.types.plans import PlanKind

log = structlog.get_logger()

_IN_SLOTS = bytes((PlanKind.IN_SLOTS,))

INSTALL_WAIT_MS = 10_000
"""How long a leader waits for a responsive follower to accept the install entry of a move.

A follower that already has the first (bulk) copy of the files needs only moments.
"""


class Member(snapshots.Member, Protocol):
    installs: LoggedInstalls


class GroupMoveState:
    """Applies the steps of moves at one member, and keeps what they need besides the slot states in the log.

    - A leader refuses plans for slots that it does not serve. It flushes as soon as it applies a fence, if the group
      has a database in the fenced slots.
    - A follower refuses an install until it has the files (`installs.py`).
    - The offers of a source end with the last step of their move.

    Its methods are called in a turn, unless they say otherwise.
    """

    def __init__(
        self,
        member: Member,
        slots: HeldSlots,
        sender: snapshots.SnapshotSender,
        database_of: Callable[[str], str | None],
        flush: Callable[[], None],
        install_wanted: Callable[[GroupStep], None],
    ) -> None:
        """Create the state of one replica. `install_wanted` is called for an install whose files are not here yet."""
        self._member = member
        self._slots = slots
        self._sender = sender
        self._database_of = database_of
        self._flush = flush
        self._install_wanted = install_wanted
        self._fences: dict[int, LogIndex] = {}
        """By move, the log index of each fence (the entry that stops writes to the moving slots) applied since the node
        started.
        """
        self._offers: dict[int, list[Offer]] = {}
        self._giving_up: int | None = None
        """The move whose staged files are being deleted to make room."""
        self._last_install: LogIndex = 0
        self._awaits_until_ms = 0
        """Until then, a leader waits for its followers to take the entry `_last_install`."""

    def refusals(self, plans: Sequence[bytes]) -> dict[int, SlotMoving]:
        """Return the refusals of the plans that must wait for a move, by position.

        Refusing them early keeps entries without an effect out of the log. For any thread.
        """
        if self._slots.is_untouched and not any(data[:1] == _IN_SLOTS for data in plans):
            return {}
        # Use one state for all plans. Otherwise a later row of a series could be accepted, but not an earlier one.
        states = self._slots.states
        judged = ((position, self._refusal(data, states)) for position, data in enumerate(plans))
        return {position: refusal for position, refusal in judged if refusal is not None}

    def _refusal(self, data: bytes, states: GroupSlots) -> SlotMoving | None:
        if data[:1] == CLOSE_FILE:
            return None
        try:
            named, plan = named_slots(data)
            check_served(states, None, named)
            check_served(states, self._database_of(target_of(plan)[1]), named)
        except SlotMoving as moving:
            return moving.detached()
        except RequestError:
            pass  # the planner refuses it
        return None

    def lacks_files(self, request: AppendRequest) -> RequestError | None:
        """Return an error if the entries would install a move whose files are not durable here yet, or are being given
        up. An unreadable install entry is refused, too.
        """
        raft = self._member.raft
        for entry in request.entries:
            if not install_in(entry.kind, entry.body) or entry.index <= raft.commit_index:
                continue
            if raft.log.contains(entry.id):
                continue
            try:
                step = read_step(entry.body)
                content = staged_content(self._member.store, step)
            except RequestError as refusal:
                return refusal.detached()
            if content is None or step.move == self._giving_up:
                self._install_wanted(step)
                return Busy(f"the files of move {step.move} are not here yet")
        return None

    def begin_giving_up(self, move: int) -> bool:
        """Begin to refuse a move's install entry, so that its staged files can be deleted.

        Return False, and change nothing, if the member is closed, has that entry in its log, or has applied a step of
        the move.
        """
        is_applied = any(state.move == move for _, _, state in self._slots.states.runs)
        if self._member.is_closed or is_applied or self._member.installs.has_move(move):
            return False
        self._giving_up = move
        return True

    def end_giving_up(self) -> None:
        self._giving_up = None

    def apply(self, entry_id: EntryId, step: GroupStep) -> None:
        self._note_fence(entry_id.index, step, has_content=bool(self._slots.in_slots(step.slots)))
        apply_change(self._member.store, self._slots, entry_id, step)
        if step.kind is MoveStep.INSTALL:
            self._last_install = entry_id.index
            self._awaits_until_ms = self._member.context.clock.now_ms() + INSTALL_WAIT_MS
        log.info("move_step", group=self._member.group, step=step.kind.value, move=step.move, slots=len(step.slots))
        if RANK[step.kind] == LAST_RANK:
            for offer in self._offers.pop(step.move, ()):
                self._sender.withdraw(offer)

    def _note_fence(self, index: LogIndex, step: GroupStep, *, has_content: bool) -> None:
        """Remember the log index of a move's fence, which stops writes to the moving slots. Any other step forgets the
        index.

        With `has_content`, the leader flushes at once, because writers wait until the target has copied the files.
        """
        if step.kind is not MoveStep.FENCE:
            self._fences.pop(step.move, None)
            return
        self._fences.setdefault(step.move, index)
        if has_content and self._member.raft.is_leader:
            self._flush()
        self._note_undecided(step)

    def _note_undecided(self, fence: GroupStep) -> None:
        """Write a note for `status` about each database that a move takes away while its replicas disagree.

        The target may get the points of only one replica, and then knows nothing of the disagreement.
        """
        member, history = self._member, self._member.store.history
        for database, verdict in history.disputes.verdicts.items():
            if database in self._slots.in_slots(fence.slots):
                member.context.submit(partial(history.undecided.add, database, verdict.times, "the data was moved"))

    @property
    def awaits_followers(self) -> bool:
        """True while a responsive follower of this leader still lacks the last install entry of a move, for
        `INSTALL_WAIT_MS` at most.

        A majority commits an install, and the other members are moments behind. Each of them would have to fetch all
        moved files again if the log dropped the entry now, or if the source released its last files.
        """
        context = self._member.context
        now_ms = context.clock.now_ms()
        if now_ms >= self._awaits_until_ms:
            return False
        heard_after_ms = now_ms - context.settings.election_timeout_max_ms
        followers = self._member.raft.progress.values()
        return any(
            each.match_index < self._last_install and each.last_contact_ms > heard_after_ms for each in followers
        )

    @property
    def has_fence(self) -> bool:
        return any(state.is_fenced for _, _, state in self._slots.states.runs)

    def fence_index(self, move: int) -> LogIndex:
        """The log index that the data files must cover to contain everything before the fence of a move."""
        # If the fence was applied before the start, the files cover it.
        return self._fences.get(move, self._member.store.covered.index)

    def offer(self, move: Move, snapshot: StoreSnapshot, history: OfferedHistory) -> Offer:
        """Offer the files of a move, at most until it is over. Raise `Busy` if it is over already. For any thread.

        Like any offer, it ends earlier if its files are not read for a while.
        """
        offer = self._sender.offer(self._member, snapshot, history)
        self._offers.setdefault(move.number, []).append(offer)
        if self._slots.states.lowest_rank(move) >= (move.number, LAST_RANK):
            self._sender.withdraw(offer)
            raise Busy(f"move {move.number} is over")
        return offer


def prepare_installs(store: GroupStore, slots: GroupSlots, entries: Iterable[Entry]) -> None:
    """Verify the files of the slot moves that `entries` install, before a starting node applies these entries to the
    store.

    `slots` is the state after the last entry that the store covers. Raise `Corruption` for a missing or damaged
    file.
    """
    for entry in entries:
        try:
            if entry.kind == EntryKind.SPREAD:
                slots = slots.after_adoption(read_adoption(entry.body))
            elif entry.kind == EntryKind.MOVE_STEP:
                step = read_step(entry.body)
                slots, changed = slots.after(step.kind, step.move, step.slots)
                if step.kind is MoveStep.INSTALL and changed:
                    store.moves.prepare(step.move, installed_content(store, step, slots, changed))
        except RequestError:
            continue  # it may never be committed; applying it reports the error
