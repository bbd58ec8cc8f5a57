"""Encodes and decodes the snapshot of the meta group's state.

A snapshot replaces old log entries, brings new nodes up to date, and holds the metadata in a backup.
"""

import struct
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import partial

from iotdb_cluster.cluster.metagroup.accounts import Accounts
from iotdb_cluster.cluster.metagroup.backups import Backups
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.metagroup.continuous.steps import RulesAdded, read_continuous_query_step
from iotdb_cluster.cluster.metagroup.databases.incarnations import Incarnations
from iotdb_cluster.cluster.metagroup.databases.placement import encode_placement, read_placement
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.cluster.metagroup.databases.time_base import TimeBase
from iotdb_cluster.cluster.metagroup.databases.ttls import Ttls
from iotdb_cluster.cluster.metagroup.databases.unknown_databases import UnknownDatabases
from iotdb_cluster.cluster.metagroup.entries import HistoryOrder
from iotdb_cluster.cluster.metagroup.jobs import Jobs
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap, read_precision
from iotdb_cluster.cluster.metagroup.membership.zones import Zones
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.cluster.metagroup.relations import Relations
from iotdb_cluster.cluster.metagroup.renames import Renames
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import MalformedInput, UnknownVersion
from iotdb_cluster.protocol.payloads.moves import encode_book, encode_slots, read_book, read_slots
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i32, i64, pairs, read_all, text
from iotdb_cluster.protocol.payloads.records import encode_record, read_record, read_records, record_parts
from iotdb_cluster.protocol.payloads.roster import encode_roster, read_roster, read_start, started_payload
from iotdb_cluster.protocol.payloads.snapshots import decode_meta_snapshot, encode_meta_snapshot
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.types.formats import FORMAT_2, NEWEST_FORMAT
from iotdb_cluster.types.identity import EntryId, NodeId
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.replacements import AutomaticReplacement, Succession
from iotdb_cluster.types.snapshots import MetaSnapshot

SNAPSHOT_VERSION = 3

ACCOUNTS_SECTION = "accounts"
TTLS_SECTION = "ttls"
TAG_KEYS_SECTION = "tag keys"
PRECISION_SECTION = "timestamp precision"
FORMAT_SECTION = "format"
BACKUPS_SECTION = "backups"
CONTINUOUS_QUERIES_SECTION = "continuous queries"
QUERY_UPKEEP_SECTION = "continuous query upkeep"
EXPIRY_PAUSES_SECTION = "expiry pauses"
DEFERRED_WINDOWS_SECTION = "deferred windows"
WAITING_RESULTS_SECTION = "waiting results"
INCOMPLETE_RANGES_SECTION = "incomplete ranges"
RUN_CHANGES_SECTION = "run changes"
PLACEMENT_SECTION = "placement"
INCARNATIONS_SECTION = "generations"
UNKNOWN_DATABASES_SECTION = "unknown databases"
MOVED_BUCKETS_SECTION = "moved buckets"
JOBS_SECTION = "jobs"
ZONES_SECTION = "zones"
SUCCESSIONS_SECTION = "successions"
REPLACEMENTS_SECTION = "replacements"
HISTORY_ORDER_SECTION = "history order"
PIPES_SECTION = "pipes"
PIPE_NOTES_SECTION = "pipe notes"
LOST_FILES_SECTION = "lost files"
NAMED_DELETES_SECTION = "named deletes"
TIME_BASE_SECTION = "time base"
RENAMES_SECTION = "renames"
NEWCOMERS_SECTION = "newcomers"
RELATIONS_SECTION = "relations"

_POSITION = struct.Struct(">qq")


@dataclass(frozen=True, slots=True)
class MetaImage:
    """The content of a snapshot: the meta group's members and state after the entry `last`."""

    last: EntryId
    membership: Membership
    state: MetaState


def encode_image(image: MetaImage) -> bytes:
    """Encode a snapshot: first IoTDB 0.10's layout with the databases, then our log position, membership and state."""
    return b"".join(image_parts(image))


def image_parts(image: MetaImage) -> list[bytes]:
    """Return the bytes of `encode_image` in parts. To copy all tables at once would hold up the other threads."""
    position = _POSITION.pack(image.last.term, image.last.index) + image.membership.encode()
    head = encode_meta_snapshot(MetaSnapshot((), tuple(sorted(image.state.databases)), position))
    return [head, *_state_parts(image.state)]


def decode_image(data: bytes) -> MetaImage:
    """Decode a snapshot of the meta group. Raises `MalformedInput`, also if it has only the part of IoTDB 0.10."""
    extension = decode_meta_snapshot(data).extension
    if len(extension) < _POSITION.size:
        raise MalformedInput("a meta snapshot without position and membership can't be installed")
    term, index = _POSITION.unpack_from(extension)
    membership, offset = Membership.decode(extension, _POSITION.size)
    return MetaImage(EntryId(term, index), membership, decode_state(extension[offset:]))


def encode_state(state: MetaState) -> bytes:
    """Encode the whole state. Equal states give equal bytes. Empty sections are left out."""
    return b"".join(_state_parts(state))


def _state_parts(state: MetaState) -> list[bytes]:
    replacements = state.replacements
    sections = {
        FORMAT_SECTION: state.format != FORMAT_2 and i32(state.format),
        BACKUPS_SECTION: state.backups != Backups() and state.backups.encode(),
        ACCOUNTS_SECTION: not state.accounts.is_empty and state.accounts.encode(),
        TTLS_SECTION: bool(state.ttls) and state.ttls.encode(),
        CONTINUOUS_QUERIES_SECTION: state.continuous_queries.encode_rules(),
        QUERY_UPKEEP_SECTION: state.continuous_queries.encode_upkeep(),
        EXPIRY_PAUSES_SECTION: state.continuous_queries.encode_pauses(),
        DEFERRED_WINDOWS_SECTION: state.continuous_queries.encode_deferrals(),
        WAITING_RESULTS_SECTION: state.continuous_queries.encode_waiting(),
        INCOMPLETE_RANGES_SECTION: state.continuous_queries.encode_incomplete(),
        RUN_CHANGES_SECTION: state.continuous_queries.encode_run_changes(),
        PLACEMENT_SECTION: state.placement != Placement() and encode_placement(state.slot_map, state.placement),
        INCARNATIONS_SECTION: state.incarnations != Incarnations() and state.incarnations.encode(),
        JOBS_SECTION: bool(state.jobs.jobs) and state.jobs.encode(),
        PIPES_SECTION: bool(state.pipes) and state.pipes.encode(),
        PIPE_NOTES_SECTION: state.pipes.encode_notes(),
        LOST_FILES_SECTION: bool(state.pipes.known_losses) and state.pipes.encode_known_losses(),
        NAMED_DELETES_SECTION: state.pipes.encode_deletes(),
        TIME_BASE_SECTION: state.time_base is not None and state.time_base.encode(),
        ZONES_SECTION: _encode_zones(state),
        SUCCESSIONS_SECTION: bool(replacements.successions) and each(replacements.successions, encode_record),
        REPLACEMENTS_SECTION: bool(replacements.unconfirmed) and each(replacements.unconfirmed, encode_record),
        NEWCOMERS_SECTION: bool(state.newcomers) and each(sorted(state.newcomers), i32),
        HISTORY_ORDER_SECTION: state.orders_earlier_history and encode_record(HistoryOrder(is_wanted=True)),
        UNKNOWN_DATABASES_SECTION: state.unknown_databases != UnknownDatabases() and state.unknown_databases.encode(),
        MOVED_BUCKETS_SECTION: bool(state.moved_buckets) and encode_slots(state.moved_buckets),
        TAG_KEYS_SECTION: bool(state.tag_keys.entries) and state.tag_keys.encode(),
        RENAMES_SECTION: state.renames != Renames() and encode_record(state.renames),
        PRECISION_SECTION: state.precision is not Precision.MS and text(state.precision),
    }
    parts = [
        i32(SNAPSHOT_VERSION) + i64(state.applied),
        each([state.bootstrap] if state.bootstrap else [], Bootstrap.encode),
        each([state.roster] if state.roster else [], encode_roster),
        each(state.databases, text),
        each(state.starts, lambda pair: started_payload(*pair).body),
        encode_book(state.moves),
    ]
    parts += [text(name) + blob(data) for name, data in sections.items() if data]
    if state.relations != Relations():
        relations = record_parts(state.relations)
        parts += [text(RELATIONS_SECTION), i32(sum(map(len, relations))), *relations]
    return parts


def _encode_zones(state: MetaState) -> bytes:
    """Encode the zones, and then the successors as `(i32 old | i32 new)[]`. The result is empty if there are none."""
    successors = sorted(state.replacements.successors.items())
    return state.zones.encode() + pairs(successors) if state.zones.names or successors else b""


def _with_zones(state: MetaState, reader: PayloadReader) -> MetaState:
    zones = Zones.read(reader)
    successors = {NodeId(old): NodeId(new) for old, new in reader.pairs()}
    return replace(state, zones=zones, replacements=replace(state.replacements, successors=successors))


def decode_state(data: bytes) -> MetaState:
    """Decode the state that `encode_state` has written. Raises `MalformedInput`."""
    reader = PayloadReader(data, "meta snapshot")
    version = reader.i32()
    if version != SNAPSHOT_VERSION:
        raise UnknownVersion(f"a meta snapshot of version {version}")
    applied = reader.i64()
    state = MetaState(
        applied=applied,
        bootstrap=_only(reader.each(lambda: Bootstrap.read(reader), 1)),
        roster=_only(reader.each(lambda: read_roster(reader), 1)),
        databases=reader.each(reader.text, 4),
        starts=reader.each(lambda: read_start(reader), 20),
        moves=read_book(reader),
    )
    while reader.left:
        state = _with_section(state, reader.text(), reader.blob())
    reader.expect_end()
    if list(state.databases) != sorted(set(state.databases)):
        raise MalformedInput("databases that are not in ascending order")
    return state


def _with_section(state: MetaState, name: str, data: bytes) -> MetaState:
    if name == ACCOUNTS_SECTION:
        return replace(state, accounts=Accounts.decode(data))
    if name == TTLS_SECTION:
        return replace(state, ttls=Ttls.decode(data))
    if name == CONTINUOUS_QUERIES_SECTION:
        saved = read_all(read_continuous_query_step, name, data)
        if isinstance(saved, RulesAdded):
            return replace(state, continuous_queries=ContinuousQueries(saved.queries, saved.expired))
    if name == QUERY_UPKEEP_SECTION:
        return replace(state, continuous_queries=read_all(state.continuous_queries.with_upkeep, name, data))
    if name == EXPIRY_PAUSES_SECTION:
        return replace(state, continuous_queries=read_all(state.continuous_queries.with_pauses, name, data))
    if name == DEFERRED_WINDOWS_SECTION:
        return replace(state, continuous_queries=read_all(state.continuous_queries.with_deferrals, name, data))
    if name == WAITING_RESULTS_SECTION:
        return replace(state, continuous_queries=read_all(state.continuous_queries.with_waiting, name, data))
    if name == INCOMPLETE_RANGES_SECTION:
        return replace(state, continuous_queries=read_all(state.continuous_queries.with_incomplete_section, name, data))
    if name == RUN_CHANGES_SECTION:
        return replace(state, continuous_queries=read_all(state.continuous_queries.with_run_changes, name, data))
    if name == PLACEMENT_SECTION and state.roster is not None:
        table, placement = read_all(partial(read_placement, table=state.roster.table), name, data)
        return replace(state, roster=replace(state.roster, table=table), placement=placement)
    if name == ZONES_SECTION:
        return read_all(partial(_with_zones, state), name, data)
    if name == SUCCESSIONS_SECTION:
        successions = read_all(partial(read_records, Succession), name, data)
        return replace(state, replacements=replace(state.replacements, successions=successions))
    if name == REPLACEMENTS_SECTION:
        unconfirmed = read_all(partial(read_records, AutomaticReplacement), name, data)
        return replace(state, replacements=replace(state.replacements, unconfirmed=unconfirmed))
    if name == HISTORY_ORDER_SECTION:
        return replace(state, orders_earlier_history=read_all(partial(read_record, HistoryOrder), name, data).is_wanted)
    if name == RENAMES_SECTION:
        return replace(state, renames=read_all(partial(read_record, Renames), name, data))
    if name == RELATIONS_SECTION:
        return replace(state, relations=read_all(partial(read_record, Relations), name, data))
    if name == TAG_KEYS_SECTION:
        return replace(state, tag_keys=TagKeys.decode(data))
    if name == PRECISION_SECTION and state.bootstrap is not None:
        return replace(state, bootstrap=replace(state.bootstrap, precision=read_all(read_precision, name, data)))
    if name == BACKUPS_SECTION:
        return replace(state, backups=read_all(Backups.read, name, data))
    if name == INCARNATIONS_SECTION:
        return replace(state, incarnations=read_all(Incarnations.read, name, data))
    if name == TIME_BASE_SECTION:
        return replace(state, time_base=read_all(TimeBase.read, name, data))
    if name == JOBS_SECTION:
        return replace(state, jobs=read_all(Jobs.read, name, data))
    if name == PIPES_SECTION:
        return replace(state, pipes=read_all(Pipes.read, name, data))
    if name == PIPE_NOTES_SECTION:
        return replace(state, pipes=read_all(state.pipes.with_notes, name, data))
    if name == NAMED_DELETES_SECTION:
        return replace(state, pipes=read_all(state.pipes.with_deletes, name, data))
    if name == LOST_FILES_SECTION:
        return replace(state, pipes=read_all(state.pipes.with_known_losses, name, data))
    if name == UNKNOWN_DATABASES_SECTION:
        return replace(state, unknown_databases=read_all(UnknownDatabases.read, name, data))
    if name == MOVED_BUCKETS_SECTION:
        return replace(state, moved_buckets=frozenset(read_all(read_slots, name, data)))
    if name == NEWCOMERS_SECTION:
        newcomers = read_all(lambda reader: reader.each(reader.i32, 4), name, data)
        return replace(state, newcomers=frozenset(map(NodeId, newcomers)))
    if name == FORMAT_SECTION:
        number = read_all(PayloadReader.i32, name, data)
        if not FORMAT_2 < number <= NEWEST_FORMAT:
            raise UnknownVersion(f"a meta snapshot of format {number}")
        return replace(state, format=number)
    raise UnknownVersion(f"a meta snapshot with the section {name[:40]!r}")


def _only[T](values: Iterable[T]) -> T | None:
    items = list(values)
    if len(items) > 1:
        raise MalformedInput(f"{len(items)} values where there is at most one")
    return items[0] if items else None
