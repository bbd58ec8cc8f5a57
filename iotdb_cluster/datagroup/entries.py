"""Decodes the committed entries of a data group's log, of every format, and applies them to its store."""

from dataclasses import replace

from iotdb_cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.errors import MalformedInput, UnreadableEntry
from iotdb_cluster.partition.moves import DROPPED_AFTER, MoveStep
from iotdb_cluster.partition.slots import slot_of
from iotdb_cluster.payloads.entries import decode_close_file
from iotdb_cluster.payloads.moves import GroupStep, read_step
from iotdb_cluster.payloads.plans import decode_plan, with_stored_names
from iotdb_cluster.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.timeseries.store import GroupStore
from iotdb_cluster.types.entries import CloseFile, Entry, EntryKind
from iotdb_cluster.types.format_1_names import respelled
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import Plan

Change = Plan | GroupStep | CloseFile | None


def decode_entry(entry: Entry) -> Change:
    """What an entry does to the store; None if it only concerns Raft. Raises `UnreadableEntry`.

    A plan is translated so that the rules of this release give it the effect that it had for its writer.
    """
    try:
        match entry.kind:
            case EntryKind.PLAN_3 | EntryKind.PLAN_4:
                return decode_plan(entry.body)
            case EntryKind.PHYSICAL_PLAN:
                return with_stored_names(decode_plan(entry.body), respelled)
            case EntryKind.MOVE_STEP:
                step = read_step(entry.body)
                if step.kind is MoveStep.INSTALL:
                    MoveContent.decode(step.content)
                return step
            case EntryKind.CLOSE_FILE:
                return decode_close_file(entry.body)
            case EntryKind.EMPTY_CONTENT | EntryKind.MEMBERSHIP:
                return None
            case _:
                raise MalformedInput("a data group has no such entry")
    except MalformedInput as error:
        raise UnreadableEntry(entry.index, entry.kind, error) from error


def apply_change(store: GroupStore, slots: HeldSlots, entry_id: EntryId, change: Change) -> None:
    """Apply a decoded entry. A `RequestError` is its outcome."""
    store.mark_applied(entry_id)
    if isinstance(change, GroupStep):
        _apply_step(store, slots, entry_id, change)
    elif isinstance(change, CloseFile):
        store.close_file(entry_id, change.storage_group)
    elif change is not None:
        slots.check(change)
        store.apply(entry_id, change)


def _apply_step(store: GroupStore, slots: HeldSlots, entry_id: EntryId, step: GroupStep) -> None:
    before = slots.in_slots(step.slots)
    changed = set(slots.apply(step))
    if step.kind is MoveStep.INSTALL and changed:
        content = MoveContent.decode(step.content)
        moved = [group for group in content.storage_groups if slot_of(group.path) in changed]
        store.install_move(entry_id, step.move, replace(content, storage_groups=tuple(moved)))
    if step.kind in DROPPED_AFTER:
        store.release_storage_groups(entry_id, [path for path in before if slot_of(path) in changed])
    if step.kind in (MoveStep.OPEN, MoveStep.DISCARD):
        store.end_move(entry_id, step.move)
