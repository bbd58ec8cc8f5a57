"""Decodes the committed entries of a data group's log, of every format."""

from iotdb_cluster.errors import MalformedInput, UnreadableEntry
from iotdb_cluster.partition.moves import MoveStep
from iotdb_cluster.payloads.entries import decode_close_file
from iotdb_cluster.payloads.moves import GroupStep, read_step
from iotdb_cluster.payloads.plans import decode_plan, with_stored_names
from iotdb_cluster.timeseries.move_content import MoveContent
from iotdb_cluster.types.entries import CloseFile, Entry, EntryKind
from iotdb_cluster.types.format_1_names import respelled
from iotdb_cluster.types.plans import Plan


def decode_entry(entry: Entry) -> Plan | GroupStep | CloseFile | None:
    """What an entry does to the store; None if it only concerns Raft. Raises `UnreadableEntry`.

    A plan is translated so that the rules of this release give it the effect that it had for its writer.
    """
    try:
        match entry.kind:
            case EntryKind.PLAN_3:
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
