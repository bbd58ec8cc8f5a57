"""Decodes the committed entries of a data group's log, of every format, and applies them to its store."""

from collections.abc import Collection
from dataclasses import replace
from typing import NamedTuple

from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.cluster.datagroup.incarnations import check_incarnations
from iotdb_cluster.errors import Corruption, MalformedInput, UnreadableEntry
from iotdb_cluster.protocol.payloads.entries import decode_close_file
from iotdb_cluster.protocol.payloads.incarnations import named_incarnations
from iotdb_cluster.protocol.payloads.moves import GroupStep, named_slots, read_adoption, read_step
from iotdb_cluster.protocol.payloads.plans import decode_plan, with_stored_names
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.topology.moves import DROPPED_AFTER, Adoption, GroupSlots, MoveStep
from iotdb_cluster.types.entries import PLAN_FORMATS, CloseFile, Entry, EntryKind
from iotdb_cluster.types.format_1 import respelled
from iotdb_cluster.types.identity import EntryId, Slot
from iotdb_cluster.types.incarnations import OLD_INCARNATION, Named
from iotdb_cluster.types.plans import Plan


class RoutedPlan(NamedTuple):
    """A plan (a change of data or schema), with the slots and the database incarnations for which its sender meant it.

    The slots are sorted, and are only those of spread (sharded) databases.
    """

    slots: tuple[Slot, ...]
    incarnations: Named
    plan: Plan


Change = Plan | RoutedPlan | GroupStep | Adoption | CloseFile | None


def routed(slots: tuple[Slot, ...], incarnations: Named, plan: Plan) -> Plan | RoutedPlan:
    return RoutedPlan(slots, incarnations, plan) if slots or incarnations else plan


def decode_entry(entry: Entry) -> Change:
    """Return the change that an entry makes to the store, or None if it only concerns Raft. Raise `UnreadableEntry`.

    A plan is translated so that the rules of this release give it the effect that it had for its writer.
    """
    try:
        match entry.kind:
            case kind if kind in PLAN_FORMATS and kind != EntryKind.PHYSICAL_PLAN:
                slots, body = named_slots(entry.body)
                incarnations, offset = named_incarnations(body)
                return routed(slots, incarnations, decode_plan(body, offset))
            case EntryKind.PHYSICAL_PLAN:
                return with_stored_names(decode_plan(entry.body), respelled)
            case EntryKind.MOVE_STEP:
                step = read_step(entry.body)
                if step.kind is MoveStep.INSTALL:
                    MoveContent.decode(step.content)
                return step
            case EntryKind.SPREAD:
                return read_adoption(entry.body)
            case EntryKind.CLOSE_FILE:
                return decode_close_file(entry.body)
            case EntryKind.EMPTY_CONTENT | EntryKind.TERM_START | EntryKind.MEMBERSHIP:
                return None
            case _:
                raise MalformedInput("a data group has no such entry")
    except MalformedInput as error:
        raise UnreadableEntry(entry.index, entry.kind, error) from error


def apply_change(store: GroupStore, slots: HeldSlots, entry_id: EntryId, change: Change) -> None:
    """Apply a decoded log entry to a store. If it raises a `RequestError`, that error is the outcome of the entry."""
    store.mark_applied(entry_id)
    if isinstance(change, GroupStep):
        _apply_step(store, slots, entry_id, change)
    elif isinstance(change, Adoption):
        # A DROP that was cut short may have left devices here, which now belong to other groups.
        new = [slot for path in slots.adopt(change) for slot in slots.states.slot_map.slots_of(path)]
        _release(store, slots, entry_id, [slot for slot in new if not slots.states.state_of(slot).is_held])
    elif isinstance(change, CloseFile):
        store.close_file(entry_id, change.database)
    elif isinstance(change, RoutedPlan):
        named, incarnations, plan = change
        slots.check(plan, named)
        check_incarnations(store, slots, plan, incarnations)
        store.apply(entry_id, plan, slots.deleted_buckets(plan, named), max(incarnations, default=OLD_INCARNATION))
    elif change is not None:
        slots.check(change)
        check_incarnations(store, slots, change, ())
        store.apply(entry_id, change)


def _apply_step(store: GroupStore, slots: HeldSlots, entry_id: EntryId, step: GroupStep) -> None:
    changed = slots.apply(step)
    if step.kind is MoveStep.INSTALL and changed:
        content = installed_content(store, step, slots.states, changed)
        store.install_move(entry_id, step.move, content, slots.states.slot_map.spread)
    if step.kind in DROPPED_AFTER:
        _release(store, slots, entry_id, changed)
    if step.kind in (MoveStep.OPEN, MoveStep.DISCARD):
        store.end_move(entry_id, step.move)


def _content_of(store: GroupStore, install: GroupStep) -> MoveContent | None:
    """Return the databases and files that the install entry of a slot move adds to this store.

    Return None if the entry names no files, and the store has not recorded (sealed) a complete set of its own for the
    move.
    """
    logged = MoveContent.decode(install.content)
    if install.names_files:
        return logged
    sealed = store.moves.staging(install.move).sealed()
    return None if sealed is None else logged.with_files_of(sealed)


def staged_content(store: GroupStore, install: GroupStep) -> MoveContent | None:
    """Return the databases and files that the install entry of a slot move adds, or None unless all files are durable
    here.

    Only then may the log take the entry.
    """
    content = _content_of(store, install)
    return content if content is not None and store.moves.staging(install.move).is_complete(content) else None


def installed_content(store: GroupStore, step: GroupStep, slots: GroupSlots, changed: Collection[Slot]) -> MoveContent:
    """Return what the install entry of a slot move adds, limited to the databases that have one of the `changed` slots.

    Raise `Corruption` if the store has lost its record of the move's files.
    """
    content, wanted = _content_of(store, step), set(changed)
    if content is None:
        raise Corruption(store.moves.staging(step.move).sealed_path, 0, "the file is missing or damaged")
    moved = [group for group in content.databases if not wanted.isdisjoint(slots.slot_map.slots_of(group.path))]
    return replace(content, databases=tuple(moved))


def _release(store: GroupStore, slots: HeldSlots, entry_id: EntryId, gone: Collection[Slot]) -> None:
    for path, buckets in slots.in_slots(gone).items():
        if buckets and slots.states.held(path):
            store.release_buckets(entry_id, path, buckets)
        else:
            store.release_databases(entry_id, [path])
