"""Decodes the entries of the meta log, of every format."""

from dataclasses import dataclass
from functools import partial
from typing import Annotated, NamedTuple

from iotdb_cluster.cluster.metagroup.accounts import AccountChange
from iotdb_cluster.cluster.metagroup.backups import BackupStep, decode_step
from iotdb_cluster.cluster.metagroup.continuous.steps import (
    ContinuousQueryStep,
    read_continuous_query_step,
)
from iotdb_cluster.cluster.metagroup.databases.incarnations import Purged
from iotdb_cluster.cluster.metagroup.databases.placement import PlacementStep, read_placement_step
from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys, TagKeyChanges, read_path_keys
from iotdb_cluster.cluster.metagroup.databases.time_base import TimeBase
from iotdb_cluster.cluster.metagroup.databases.unknown_databases import UnknownFound
from iotdb_cluster.cluster.metagroup.jobs import JobStep, read_job_step
from iotdb_cluster.cluster.metagroup.membership.arrivals import NodeAddition
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.membership.replacements import ReplacementStep
from iotdb_cluster.cluster.metagroup.membership.takeovers import Takeover
from iotdb_cluster.cluster.metagroup.membership.zones import NodeZone
from iotdb_cluster.cluster.metagroup.pipes.steps import PipeStep, read_pipe_step
from iotdb_cluster.cluster.metagroup.relations import RelationChange, read_relation_change
from iotdb_cluster.cluster.metagroup.renames import RenameChange, read_rename_change
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.incarnations import named_incarnations
from iotdb_cluster.protocol.payloads.moves import Intent, Progress, read_meta_step
from iotdb_cluster.protocol.payloads.plans import decode_plan
from iotdb_cluster.protocol.payloads.reader import PayloadReader, i32, read_all, text
from iotdb_cluster.protocol.payloads.records import encode_record, read_record
from iotdb_cluster.protocol.payloads.roster import (
    encode_nodes,
    read_nodes,
    read_removal,
    read_replicas,
    read_report,
    read_start,
)
from iotdb_cluster.types.entries import Entry, EntryKind, Payload, format_of
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.identity import LogIndex, Node, NodeId, Start
from iotdb_cluster.types.incarnations import Named
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.plans import Plan


class NewMembership(NamedTuple):
    """A log entry that sets the members of the meta group. Only the first one in the log has a `bootstrap`."""

    membership: Membership
    bootstrap: Bootstrap | None


class NodeStart(NamedTuple):
    identifier: NodeId
    start: Start


class NodeRemoval(NamedTuple):
    node: Node
    is_urgent: bool


class ReplicaCount(NamedTuple):
    replicas: int


class GroupMembers(NamedTuple):
    header: NodeId
    at_index: LogIndex
    voters: frozenset[NodeId]


class NewTagKeys(NamedTuple):
    keys: PathKeys


class DatabasePlan(NamedTuple):
    """A log entry that creates or drops a database, or sets a TTL.

    `incarnations` has the incarnation of the database that the entry is meant for, if the entry names one.
    """

    plan: Plan
    incarnations: Named

    @classmethod
    def decode(cls, data: bytes) -> DatabasePlan:
        incarnations, offset = named_incarnations(data)
        return cls(decode_plan(data, offset), incarnations)


@dataclass(frozen=True, slots=True)
class FormatChange:
    """A log entry that raises the cluster's format. Its body is `i32 format | str release | nodes`.

    The format is the version of the files, entries and calls that the nodes may use. `readers` are the nodes that have
    said that they can read the new format. `release` is the software release of the proposing node.
    """

    format: int
    release: str
    readers: frozenset[NodeId]

    def payload(self) -> Payload:
        return Payload(EntryKind.FORMAT, i32(self.format) + text(self.release) + encode_nodes(self.readers))

    @classmethod
    def read(cls, reader: PayloadReader) -> FormatChange:
        return cls(reader.i32(), reader.text(), read_nodes(reader))


@dataclass(frozen=True)
class HistoryOrder:
    """The log entry of ORDER HISTORY, which asks the nodes to sort older files by series."""

    is_wanted: Annotated[bool, 1]

    def payload(self) -> Payload:
        return Payload(EntryKind.HISTORY_ORDER, encode_record(self))


NodeChange = (
    NodeStart | NodeAddition | NodeRemoval | NodeZone | ReplicaCount | GroupMembers | ReplacementStep | Takeover
)
SlotStep = PlacementStep | Intent | Progress
MetaChange = (
    NewMembership
    | NodeChange
    | NewTagKeys
    | TagKeyChanges
    | FormatChange
    | BackupStep
    | ContinuousQueryStep
    | SlotStep
    | AccountChange
    | Purged
    | UnknownFound
    | JobStep
    | PipeStep
    | RenameChange
    | RelationChange
    | TimeBase
    | HistoryOrder
    | DatabasePlan
)


def format_needed(entry: Entry) -> int:
    """Return the format that a data directory needs to hold this entry.

    A FORMAT entry needs the format to which it raises the cluster.
    """
    # If it cannot be decoded, or is beyond this release, the node stops when it applies the entry.
    begun = int.from_bytes(entry.body[:4]) if entry.kind == EntryKind.FORMAT else 0
    return max(format_of([entry]), min(begun, NEWEST_FORMAT))


def decode_change(kind: int, body: bytes) -> MetaChange | None:
    """Decode an entry into the change that it makes to the state, or None if only Raft needs it.

    Raises `MalformedInput`.
    """
    match kind:
        case EntryKind.EMPTY_CONTENT | EntryKind.TERM_START:
            return None
        case EntryKind.MEMBERSHIP:
            membership, offset = Membership.decode(body)
            reader = PayloadReader(body, "bootstrap entry", offset)
            return NewMembership(membership, Bootstrap.read_entry(reader) if reader.left else None)
        case EntryKind.PHYSICAL_PLAN:
            return DatabasePlan.decode(body)
        case EntryKind.NODE_STARTED:
            return NodeStart(*read_all(read_start, "NODE_STARTED", body))
        case EntryKind.ADD_NODE:
            return read_all(NodeAddition.read, "ADD_NODE", body)
        case EntryKind.NODE_ZONE:
            return read_all(NodeZone.read, "NODE_ZONE", body)
        case EntryKind.REMOVE_NODE:
            return NodeRemoval(*read_all(read_removal, "REMOVE_NODE", body))
        case EntryKind.REPLICAS:
            return ReplicaCount(read_all(read_replicas, "REPLICAS", body))
        case EntryKind.ACCOUNT:
            return AccountChange.decode(body)
        case EntryKind.TAG_KEYS:
            return NewTagKeys(read_all(read_path_keys, "TAG_KEYS", body))
        case EntryKind.TAG_KEY_CHANGES:
            return read_all(partial(read_record, TagKeyChanges), "TAG_KEY_CHANGES", body)
        case EntryKind.GROUP_MEMBERS:
            return GroupMembers(*read_all(read_report, "GROUP_MEMBERS", body))
        case EntryKind.MOVE_STEP:
            return read_all(read_meta_step, "MOVE_STEP", body)
        case EntryKind.FORMAT:
            return read_all(FormatChange.read, "FORMAT", body)
        case EntryKind.BACKUP:
            return decode_step(body)
        case EntryKind.CONTINUOUS_QUERY:
            return read_all(read_continuous_query_step, "CONTINUOUS_QUERY", body)
        case EntryKind.SPREAD:
            return read_all(read_placement_step, "SPREAD", body)
        case EntryKind.PURGE:
            return read_all(Purged.read, "PURGE", body)
        case EntryKind.UNKNOWN_DATABASES:
            return read_all(UnknownFound.read, "UNKNOWN_DATABASES", body)
        case EntryKind.JOB:
            return read_all(read_job_step, "JOB", body)
        case EntryKind.PIPE:
            return read_all(read_pipe_step, "PIPE", body)
        case EntryKind.TIME_BASE:
            return read_all(TimeBase.read, "TIME_BASE", body)
        case EntryKind.HISTORY_ORDER:
            return read_all(partial(read_record, HistoryOrder), "HISTORY_ORDER", body)
        case EntryKind.REPLACEMENT:
            return read_all(partial(read_record, ReplacementStep), "REPLACEMENT", body)
        case EntryKind.TAKEOVER:
            return read_all(partial(read_record, Takeover), "TAKEOVER", body)
        case EntryKind.RENAME:
            return read_all(read_rename_change, "RENAME", body)
        case EntryKind.RELATION:
            return read_all(read_relation_change, "RELATION", body)
        case _:
            raise MalformedInput(f"the meta group has no entry of kind {kind}")
