"""Applies the MOVE_STEP entries of the meta log, which start, advance and end the moves of slots between groups."""

from dataclasses import replace

from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.protocol.payloads.moves import Intent, MetaStep, Progress
from iotdb_cluster.topology.moves import Decision, MoveBook
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.identity import LogIndex, NodeId


def after_intent(intent: Intent, roster: Roster, book: MoveBook, placement: Placement) -> MoveBook:
    """Return the list of moves with a new move of slots between two data groups.

    Raises `MetadataRefused` unless the source group owns the slots, the target group stays in the cluster, and no new
    placement plan is due.
    """
    table = roster.table
    source, target = NodeId(intent.source), NodeId(intent.target)
    if target not in table.identifiers or target in roster.leaving | roster.tombstones:
        raise MetadataRefused(f"no slots move to the data group of header {target}, which does not stay")
    if placement.due:
        raise MetadataRefused("no move starts until the next plan, which would not know of it")
    foreign = [slot for slot in intent.slots if slot >= len(table.owners) or table.header_of(slot) != source]
    if foreign:
        raise MetadataRefused(f"slot {foreign[0]} is not owned by the data group of header {source}")
    return book.plan(intent.source, intent.target, intent.slots)


def after_progress(
    progress: Progress, roster: Roster, book: MoveBook, placement: Placement, index: LogIndex
) -> tuple[Roster, MoveBook, Placement]:
    """Return the roster, the moves and the placement after a move of slots has advanced, completed or been aborted.

    A late report cannot complete an aborted move, or abort a completed one.
    """
    before = book.record(progress.move)
    match progress.step:
        case MetaStep.COPIED:
            book = book.report_copied(progress.move)
        case MetaStep.ENDED if before and before.decision and before.move.role_of(progress.group):
            book = book.report_ended(progress.move, progress.group)
        case MetaStep.ABORT:
            book = book.decide(progress.move, Decision.ABORTED)
        case MetaStep.FLIP if before and not before.decision:
            slots, target = before.move.slots, NodeId(before.move.target)
            roster = replace(roster, table=roster.table.with_owner(slots, target).at(index))
            book, placement = book.decide(progress.move, Decision.FLIPPED), placement.after_flip(slots, target)
    return roster, book, placement
