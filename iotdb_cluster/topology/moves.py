"""Describes moves of slots from one data group to another, as pure values.

A move involves three Raft logs that share no transaction: those of the *source* group, of the *target* group and of the
meta group. The invariant is that at most one group accepts writes to a slot at any time.

1. The target copies the *bulk* of the data while the source still takes writes.
2. The source logs FENCE, which stops the writes. The target fetches the rest, and logs INSTALL.
3. The meta log decides. After a *flip*, the target owns the slots and logs OPEN, and the source logs RELEASE to delete
   its copy. After an *abort*, the source logs UNFENCE, and the target logs DISCARD.

The meta log holds the plan and the decision of each move (`MoveBook`), and the groups' logs hold its steps
(`GroupSlots`). A leader derives its next entry from the applied state of both logs (`due_steps`, `due_reports`).

Late and repeated entries have no effect, because each slot remembers the *rank* of its last step. For example, UNFENCE
of move 7 has the rank (7, 2), so a delayed FENCE of that move, with the rank (7, 1), is ignored.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from functools import cached_property
from operator import attrgetter

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.topology.hashing import SlotMap
from iotdb_cluster.types.identity import GroupId, NodeId, Slot


class MoveStep(Enum):
    """A step of a move that the source or target group records in its own log."""

    FENCE = "fence"
    INSTALL = "install"
    UNFENCE = "unfence"
    RELEASE = "release"
    OPEN = "open"
    DISCARD = "discard"


class Decision(Enum):
    """The meta log's decision on how a move ends. The first decision in the log stands."""

    FLIPPED = "flipped"
    ABORTED = "aborted"


class Role(Enum):
    SOURCE = "source"
    TARGET = "target"


NEXT_STEP: dict[tuple[Role, Decision | None], MoveStep] = {
    (Role.SOURCE, None): MoveStep.FENCE,
    (Role.TARGET, None): MoveStep.INSTALL,
    (Role.SOURCE, Decision.FLIPPED): MoveStep.RELEASE,
    (Role.TARGET, Decision.FLIPPED): MoveStep.OPEN,
    # Needed even if the abort came before FENCE or INSTALL. After these steps, a late FENCE or INSTALL has no effect.
    (Role.SOURCE, Decision.ABORTED): MoveStep.UNFENCE,
    (Role.TARGET, Decision.ABORTED): MoveStep.DISCARD,
}
"""The step that a group's leader proposes, by the group's role and by the applied decision."""

RANK = {
    MoveStep.FENCE: 1,
    MoveStep.INSTALL: 1,
    MoveStep.UNFENCE: 2,
    MoveStep.RELEASE: 2,
    MoveStep.OPEN: 2,
    MoveStep.DISCARD: 2,
}
"""The rank of each step. Within one move, a step has an effect only if it outranks the slot's last step.

A slot that has never moved has rank 0.
"""

LAST_RANK = 2

Rank = tuple[int, int]
"""A move's number and the rank of its last step."""

SERVING_AFTER = frozenset({MoveStep.UNFENCE, MoveStep.OPEN})
DROPPED_AFTER = frozenset({MoveStep.RELEASE, MoveStep.DISCARD})


@dataclass(frozen=True, slots=True)
class Move:
    """A set of slots, ascending, that moves between two groups. The meta log numbers moves from 1."""

    number: int
    source: GroupId
    target: GroupId
    slots: tuple[Slot, ...]

    def role_of(self, group: GroupId) -> Role | None:
        if group == self.source:
            return Role.SOURCE
        return Role.TARGET if group == self.target else None


@dataclass(frozen=True, slots=True)
class MoveRecord:
    """The state of a move of slots according to the meta log.

    `copied` is True once the target has the initial copy of the data, so that writes need to be stopped only briefly.
    `ended` has the groups that have applied their last step of the move.
    """

    move: Move
    copied: bool = False
    decision: Decision | None = None
    ended: frozenset[GroupId] = frozenset()

    @property
    def is_over(self) -> bool:
        return {self.move.source, self.move.target} <= self.ended


_Change = Callable[[MoveRecord], MoveRecord]


@dataclass(frozen=True, slots=True)
class MoveBook:
    """The meta group's list of all unfinished moves, sorted by number. `newest` is the last number given out.

    The methods that apply a log entry return the book after it, or the book itself if the entry has no effect.
    """

    records: tuple[MoveRecord, ...] = ()
    newest: int = 0

    def record(self, number: int) -> MoveRecord | None:
        return next((record for record in self.records if record.move.number == number), None)

    @property
    def is_fence_up(self) -> bool:
        """True while a move blocks writes, or is about to: from the end of its initial copy until its decision."""
        return any(record.copied and record.decision is None for record in self.records)

    @property
    def targets(self) -> dict[Slot, NodeId]:
        """The header (first node) of the target group for each slot whose move is not yet completed or aborted."""
        undecided = [record.move for record in self.records if record.decision is None]
        return {slot: NodeId(move.target) for move in undecided for slot in move.slots}

    @property
    def groups(self) -> frozenset[GroupId]:
        """The sources and targets of all moves that are not over."""
        return frozenset(group for record in self.records for group in (record.move.source, record.move.target))

    @property
    def owed_discards(self) -> dict[GroupId, int]:
        """The target groups of aborted moves that have not reported the deletion of their copy (DISCARD) yet.

        Each group is mapped to the number of its oldest such move.
        """
        owed: dict[GroupId, int] = {}
        for record in self.records:
            if record.decision is Decision.ABORTED and record.move.target not in record.ended:
                owed.setdefault(record.move.target, record.move.number)
        return owed

    def has_ended_in(self, number: int, group: GroupId) -> bool:
        """True if a group of this move has reported its last step. False for a move that this book has not seen yet."""
        record = self.record(number)
        return number <= self.newest if record is None else group in record.ended

    def owners_after(self, owners: Sequence[NodeId]) -> list[NodeId]:
        """The owners of all slots if the undecided moves succeed."""
        targets = self.targets
        return [targets.get(slot, owner) for slot, owner in enumerate(owners)]

    def plan(self, source: GroupId, target: GroupId, slots: Iterable[Slot]) -> MoveBook:
        """Start a move. Raise `MalformedInput` if it moves nothing, or if one of its slots is in an undecided move."""
        move = Move(self.newest + 1, source, target, tuple(sorted(set(slots))))
        if source == target or not move.slots:
            raise MalformedInput(f"a move of {len(move.slots)} slots from {source} to {target}")
        wanted = set(move.slots)
        for record in self.records:
            shared = wanted & set(record.move.slots)
            if record.decision is None and shared:
                raise MalformedInput(f"slot {min(shared)} is in move {record.move.number}, which is not decided")
        return MoveBook((*self.records, MoveRecord(move)), move.number)

    def report_copied(self, number: int) -> MoveBook:
        """Return the book after the report that a move's target has the initial copy, so the source may stop writes."""
        return self._changed(number, lambda record: replace(record, copied=True))

    def decide(self, number: int, decision: Decision) -> MoveBook:
        return self._changed(number, lambda record: record if record.decision else replace(record, decision=decision))

    def report_ended(self, number: int, group: GroupId) -> MoveBook:
        """Return the book after `group` has reported its last step. The move is dropped once both groups have."""
        return self._changed(number, lambda record: replace(record, ended=record.ended | {group}))

    def is_readable_behind_fence(self, number: int) -> bool:
        """Tell whether the source may serve a strong read of a slot whose writes the move `number` has stopped.

        It may until the meta log makes the target the owner. Call this method only on a meta state confirmed by
        ReadIndex. A move that the book does not list is over, so the reader is redirected.
        """
        record = self.record(number)
        return record is not None and record.decision is not Decision.FLIPPED

    def _changed(self, number: int, change: _Change) -> MoveBook:
        record = self.record(number)
        if record is None:
            return self
        changed = change(record)
        if changed == record:
            return self
        kept = (changed if other is record else other for other in self.records)
        return replace(self, records=tuple(each for each in kept if not each.is_over))


@dataclass(frozen=True, slots=True)
class SlotState:
    """The state of one slot in one group: whether the group holds the data, and the last step that changed it."""

    is_held: bool
    move: int = 0
    step: MoveStep | None = None

    @property
    def rank(self) -> Rank:
        """The move's number and the rank of this slot's last step. Only a step with a higher rank has an effect."""
        return self.move, RANK[self.step] if self.step else 0

    @property
    def is_serving(self) -> bool:
        """True if the group accepts reads and writes for the slot.

        It does not after it has stopped the writes as a move's source, or before it opens the slot as the target.
        """
        return self.is_held and (self.step is None or self.step in SERVING_AFTER)

    @property
    def is_fenced(self) -> bool:
        """True if a move has stopped the writes."""
        return self.is_held and self.step is MoveStep.FENCE

    def after(self, step: MoveStep, move: int) -> SlotState:
        """Return the slot's state after a step of a move, or `self` if the step has no effect."""
        if (move, RANK[step]) <= self.rank:
            return self
        is_held = step not in DROPPED_AFTER and (self.is_held or step is MoveStep.INSTALL)
        return SlotState(is_held, move, step)


_RANK_OF = attrgetter("rank")

NEVER_HELD = SlotState(is_held=False)
HELD_SINCE_BOOTSTRAP = SlotState(is_held=True)


@dataclass(frozen=True, slots=True)
class Adoption:
    """A data group's log entry that tells it of new sharded databases, and which of their slots it owns.

    `first` is the position of the first of `databases` among all sharded databases.
    """

    first: int
    databases: tuple[str, ...]
    slots: tuple[Slot, ...]


@dataclass(frozen=True)
class GroupSlots:
    """The slots of one data group according to its own log. `known` includes slots it has given away."""

    known: dict[Slot, SlotState] = field(default_factory=dict)
    slot_map: SlotMap = field(default_factory=SlotMap)
    _lowest: dict[int, Rank] = field(default_factory=dict, init=False, compare=False, repr=False)
    """Cache of `lowest_rank`, by the move's number."""

    @classmethod
    def bootstrapped(cls, slots: Iterable[Slot]) -> GroupSlots:
        """Return the state of a group that owns `slots` from its first entry on."""
        return cls(dict.fromkeys(slots, HELD_SINCE_BOOTSTRAP))

    def state_of(self, slot: Slot) -> SlotState:
        return self.known.get(slot, NEVER_HELD)

    def held(self, database: str) -> list[Slot]:
        return [slot for slot in self.slot_map.slots_of(database) if self.state_of(slot).is_held]

    def served(self, database: str) -> list[Slot]:
        return [slot for slot in self.slot_map.slots_of(database) if slot in self.serving]

    @cached_property
    def serving(self) -> frozenset[Slot]:
        """The slots that accept reads and writes. Each write to a spread database looks up many of them."""
        return frozenset([slot for slot, state in self.known.items() if state.is_serving])

    def after_adoption(self, adoption: Adoption) -> GroupSlots:
        """Return the state after an `Adoption` entry.

        Only databases that are new to this group count, so a late or repeated entry has no effect.
        """
        skipped = len(self.slot_map.spread) - adoption.first
        if not 0 <= skipped < len(adoption.databases):
            return self
        new = dict.fromkeys([slot for slot in adoption.slots if slot >= self.slot_map.slot_count], HELD_SINCE_BOOTSTRAP)
        return GroupSlots({**self.known, **new}, SlotMap(self.slot_map.spread + adoption.databases[skipped:]))

    @cached_property
    def runs(self) -> tuple[tuple[Slot, int, SlotState], ...]:
        """The slots of `known` as ascending ranges with equal states, each as first slot, length and state."""
        runs: list[tuple[Slot, int, SlotState]] = []
        first, count, last = 0, 0, NEVER_HELD
        for slot in sorted(self.known):
            state = self.known[slot]
            if slot == first + count and (state is last or state == last):
                count += 1
                continue
            if count:
                runs.append((first, count, last))
            first, count, last = slot, 1, state
        return (*runs, (first, count, last)) if count else ()

    def lowest_rank(self, move: Move) -> Rank:
        lowest = self._lowest.get(move.number)
        if lowest is None:
            lowest = min(map(_RANK_OF, map(self.state_of, move.slots)))
            self._lowest[move.number] = lowest
        return lowest

    def has_passed(self, move: int, slots: Iterable[Slot]) -> bool:
        """True if no step of this move can have an effect on its slots any more."""
        return all(self.state_of(slot).rank >= (move, LAST_RANK) for slot in slots)

    def are_installed(self, move: Move) -> bool:
        """Tell whether this move's INSTALL, which adds the copied files, is the last step of each of its slots."""
        states = map(self.state_of, move.slots)
        return all(state.move == move.number and state.step is MoveStep.INSTALL for state in states)

    def after(self, step: MoveStep, move: int, slots: Iterable[Slot]) -> tuple[GroupSlots, tuple[Slot, ...]]:
        """Return the state after a step of a move, and the sorted slots on which the step had an effect."""
        changed: dict[Slot, SlotState] = {}
        known, last, state = self.known, NEVER_HELD, NEVER_HELD.after(step, move)
        for slot in sorted(slots):
            before = known.get(slot, NEVER_HELD)
            if before is not last:  # neighbours mostly share their state
                last, state = before, before.after(step, move)
            if state is not before:
                changed[slot] = state
        return GroupSlots({**self.known, **changed}, self.slot_map) if changed else self, tuple(changed)


def due_steps(slots: GroupSlots, book: MoveBook, group: GroupId) -> tuple[tuple[MoveStep, Move], ...]:
    """Return the steps of moves that the leader of `group` should propose next.

    Before INSTALL, the caller must also wait for the copied files. The owners in the partition table are not used,
    because a leader with an outdated meta log would then discard slots that have moved to its group.
    """
    due: list[tuple[MoveStep, Move]] = []
    for record in book.records:
        role = record.move.role_of(group)
        if role is None:
            continue
        step = NEXT_STEP[role, record.decision]
        if step is MoveStep.FENCE and not record.copied:
            continue
        if (record.move.number, RANK[step]) > slots.lowest_rank(record.move):
            due.append((step, record.move))
    return tuple(due)


class Report(Enum):
    FLIP = "flip"
    ENDED = "ended"


def due_reports(slots: GroupSlots, book: MoveBook, group: GroupId) -> tuple[tuple[Report, Move], ...]:
    """Return what the leader of `group` should report to the meta group about its moves.

    FLIP says that the target has installed the data, and ENDED that the group has done its last step. Only steps that
    are *applied* in the group's own log count.
    """
    due: list[tuple[Report, Move]] = []
    for record in book.records:
        if record.move.role_of(group) is None:
            continue
        number = record.move.number
        lowest = slots.lowest_rank(record.move)
        if record.decision is None and lowest == (number, RANK[MoveStep.INSTALL]) and slots.are_installed(record.move):
            due.append((Report.FLIP, record.move))
        elif record.decision is not None and lowest >= (number, LAST_RANK) and group not in record.ended:
            due.append((Report.ENDED, record.move))
    return tuple(due)
