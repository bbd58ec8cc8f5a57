"""MOVE_STEP entries of the meta log and of data groups, and the state of moves in snapshots.

A *move* transfers slots from a source group to a target group. The target copies most files, the source stops taking
writes (*fence*), the target adds the files to its store (*install*), and the meta log makes it the owner (*flip*).

Each entry begins with the number of its step. Slots are written as *runs*, which are ranges of consecutive slots.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import groupby

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i32, i64, pairs, read_all, text
from iotdb_cluster.protocol.payloads.roster import MAX_SLOTS
from iotdb_cluster.topology.hashing import SLOT_COUNT, SlotMap
from iotdb_cluster.topology.moves import (
    Adoption,
    Decision,
    GroupSlots,
    Move,
    MoveBook,
    MoveRecord,
    MoveStep,
    SlotState,
)
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import META_GROUP, GroupId, LogIndex, Slot
from iotdb_cluster.types.plans import PlanKind

_STEPS = {
    MoveStep.FENCE: 1,
    MoveStep.INSTALL: 2,
    MoveStep.UNFENCE: 3,
    MoveStep.RELEASE: 4,
    MoveStep.OPEN: 5,
    MoveStep.DISCARD: 6,
}
_STEP_OF = {number: step for step, number in _STEPS.items()}
_INSTALL_OWN_FILES = 7
_INSTALL_BYTES = (_STEPS[MoveStep.INSTALL].to_bytes(), _INSTALL_OWN_FILES.to_bytes())
_DECISIONS: dict[Decision | None, int] = {None: 0, Decision.FLIPPED: 1, Decision.ABORTED: 2}
_DECISION_OF = {number: decision for decision, number in _DECISIONS.items()}


class MetaStep(IntEnum):
    """The first byte of a MOVE_STEP entry in the meta log."""

    INTEND = 1
    """`i32 source | i32 target | slots`: a new move. The log numbers it."""
    COPIED = 2
    """`i64 move`: the target has most of the data, so the source may stop taking writes for the slots."""
    FLIP = 3
    """`i64 move`: the target has installed the data and now owns the slots, unless the move was aborted before."""
    ABORT = 4
    """`i64 move`: the source keeps the slots, unless the target owns them already."""
    ENDED = 5
    """`i64 move | i32 group`: a group has applied its last step of the move."""


@dataclass(frozen=True, slots=True)
class Intent:
    """An INTEND step of the meta log, which starts a move of these slots from one group to another."""

    source: GroupId
    target: GroupId
    slots: tuple[Slot, ...]


@dataclass(frozen=True, slots=True)
class Progress:
    """A step of a move in the meta log, other than INTEND. Only ENDED has a `group`."""

    step: MetaStep
    move: int
    group: GroupId = META_GROUP


@dataclass(frozen=True, slots=True)
class GroupStep:
    """A step of a move in a data group's log.

    Only an install, which adds the copied files to the target, has the last three fields. `fence_index` is the index of
    the entry with which the source stopped taking writes: the files are complete up to there. `content` is the manifest
    that the source's store has written. From format 9 on, it has neither files nor deletions, and `names_files` is
    false: each member adds those of its own copy.
    """

    kind: MoveStep
    move: int
    slots: tuple[Slot, ...]
    fence_index: LogIndex = 0
    content: bytes = b""
    names_files: bool = True


def intend_payload(source: GroupId, target: GroupId, slots: Iterable[Slot]) -> Payload:
    return Payload(EntryKind.MOVE_STEP, MetaStep.INTEND.to_bytes() + i32(source) + i32(target) + encode_slots(slots))


def progress_payload(step: MetaStep, move: int, group: GroupId = META_GROUP) -> Payload:
    return Payload(EntryKind.MOVE_STEP, step.to_bytes() + i64(move) + (i32(group) if step is MetaStep.ENDED else b""))


def read_meta_step(reader: PayloadReader) -> Intent | Progress:
    number = reader.u8()
    if number == MetaStep.INTEND:
        return Intent(GroupId(reader.i32()), GroupId(reader.i32()), read_slots(reader))
    try:
        step = MetaStep(number)
    except ValueError:
        raise MalformedInput(f"{number} is not a step of a move") from None
    move = reader.i64()
    return Progress(step, move, GroupId(reader.i32()) if step is MetaStep.ENDED else META_GROUP)


def step_payload(step: GroupStep) -> Payload:
    number = _STEPS[step.kind] if step.names_files else _INSTALL_OWN_FILES
    body = number.to_bytes() + i64(step.move) + encode_slots(step.slots)
    if step.kind is MoveStep.INSTALL:
        body += i64(step.fence_index) + blob(step.content)
    return Payload(EntryKind.MOVE_STEP, body)


def read_step(body: bytes) -> GroupStep:
    """Decode the body of a MOVE_STEP entry in a data group's log."""
    return read_all(_read_step, "MOVE_STEP", body)


def _read_step(reader: PayloadReader) -> GroupStep:
    number = reader.u8()
    step = MoveStep.INSTALL if number == _INSTALL_OWN_FILES else _known(_STEP_OF, number, "step")
    move, slots = reader.i64(), read_slots(reader)
    if step is MoveStep.INSTALL:
        return GroupStep(step, move, slots, reader.i64(), reader.blob(), number != _INSTALL_OWN_FILES)
    return GroupStep(step, move, slots)


def install_in(kind: int, body: bytes) -> bool:
    """Tell whether an entry of a data group is the step that adds the files of a slot move to the target.

    Only the first byte is read.
    """
    return kind == EntryKind.MOVE_STEP and body[:1] in _INSTALL_BYTES


def released_move(kind: int, body: bytes) -> int | None:
    """Return the number of a slot move if an entry of a data group makes its source drop the data, and else None."""
    is_release = kind == EntryKind.MOVE_STEP and body[:1] == _STEPS[MoveStep.RELEASE].to_bytes()
    return int.from_bytes(body[1:9], signed=True) if is_release else None


def adoption_payload(adoption: Adoption) -> Payload:
    body = i32(adoption.first) + each(adoption.databases, text) + encode_slots(adoption.slots)
    return Payload(EntryKind.SPREAD, body)


def read_adoption(body: bytes) -> Adoption:
    """Decode the body of a SPREAD entry in a data group's log."""
    return read_all(lambda it: Adoption(it.i32(), it.each(it.text, 4), read_slots(it)), "SPREAD", body)


def in_slots(slots: Sequence[Slot], plan: bytes) -> bytes:
    """Wrap an encoded plan so that it has an effect only if its group serves these slots.

    The wrapper lists only the slots of spread databases, which are divided among several groups. Without such a slot,
    the plan is returned unchanged.
    """
    if not slots or max(slots) < SLOT_COUNT:
        return plan
    return PlanKind.IN_SLOTS.to_bytes() + encode_slots([slot for slot in slots if slot >= SLOT_COUNT]) + plan


def named_slots(data: bytes) -> tuple[tuple[Slot, ...], bytes]:
    """Split the bytes of `in_slots` into the slots and the plan."""
    if not data or data[0] != PlanKind.IN_SLOTS:
        return (), data
    reader = PayloadReader(data, "plan", 1)
    return read_slots(reader), reader.rest()


def encode_book(book: MoveBook) -> bytes:
    """Encode the state of all moves as `i64 newest | records`, with the records in the order of their numbers."""

    def encode_record(record: MoveRecord) -> bytes:
        move = record.move
        head = i64(move.number) + i32(move.source) + i32(move.target) + encode_slots(move.slots)
        return head + bytes((record.copied, _DECISIONS[record.decision])) + each(sorted(record.ended), i32)

    return i64(book.newest) + each(book.records, encode_record)


def read_book(reader: PayloadReader) -> MoveBook:
    def read_record() -> MoveRecord:
        move = Move(reader.i64(), GroupId(reader.i32()), GroupId(reader.i32()), read_slots(reader))
        copied, decision = reader.take(2)
        ended = frozenset(map(GroupId, reader.each(reader.i32, 4)))
        return MoveRecord(move, bool(copied), _known(_DECISION_OF, decision, "decision"), ended)

    newest = reader.i64()
    return MoveBook(reader.each(read_record, 26), newest)


def encode_group_slots(slots: GroupSlots) -> bytes:
    """Encode a group's slot states as `u8 0 | runs (i32 first | i32 count | u8 held | i64 move | u8 step)`, ascending.

    A run is a range of consecutive slots with the same state. With spread databases the encoding begins with 1 instead,
    and ends with their paths.
    """

    def encode_run(run: tuple[Slot, int, SlotState]) -> bytes:
        first, count, state = run
        step = _STEPS[state.step] if state.step else 0
        return i32(first) + i32(count) + state.is_held.to_bytes() + i64(state.move) + step.to_bytes()

    runs, spread = each(slots.runs, encode_run), slots.slot_map.spread
    return b"\1" + runs + each(spread, text) if spread else b"\0" + runs


def read_group_slots(reader: PayloadReader) -> GroupSlots:
    version = reader.u8()
    if version > 1:
        raise MalformedInput("slot states have an unknown version")
    known: dict[Slot, SlotState] = {}
    for _ in range(reader.count(18)):
        first, count = reader.i32(), reader.i32()
        if first < 0 or not 0 < count <= MAX_SLOTS - len(known):
            raise MalformedInput(f"a run of {count} slots at {first}")
        is_held = bool(reader.u8())
        move, step = reader.i64(), reader.u8()
        state = SlotState(is_held, move, _known(_STEP_OF, step, "step") if step else None)
        known.update(dict.fromkeys(range(first, first + count), state))
    return GroupSlots(known, SlotMap(reader.each(reader.text, 4) if version else ()))


def encode_slots(slots: Iterable[Slot]) -> bytes:
    """Encode slots as ranges of consecutive slots, each `i32 first | i32 count`, ascending."""
    # Within a run, the difference between a slot and its position is constant.
    runs = [list(run) for _, run in groupby(enumerate(sorted(set(slots))), key=lambda at: at[1] - at[0])]
    return pairs([(run[0][1], len(run)) for run in runs])


def read_slots(reader: PayloadReader) -> tuple[Slot, ...]:
    found: list[Slot] = []
    for first, count in reader.pairs():
        if first < 0 or not 0 < count <= MAX_SLOTS - len(found) or (found and first <= found[-1]):
            raise MalformedInput(f"a run of {count} slots at {first}")
        found.extend(range(first, first + count))
    return tuple(found)


def _known[T](values: dict[int, T], key: int, what: str) -> T:
    try:
        return values[key]
    except KeyError:
        raise MalformedInput(f"{key} is not a {what} of a move") from None
