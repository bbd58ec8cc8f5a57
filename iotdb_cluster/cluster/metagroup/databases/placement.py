"""The SPREAD entries of the meta log, which shard databases and assign their slots to data groups.

This module also encodes the resulting placement for a snapshot.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from iotdb_cluster.errors import ChangeRunning, MalformedInput, MetadataRefused
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, i64, pairs, text
from iotdb_cluster.topology.hashing import SLOT_COUNT, SlotMap, slot_of
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.placement import Placement, Sizes, spaced
from iotdb_cluster.topology.regrouping import even_count
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.buckets import AUTO_GROUPS, BUCKETS
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import NodeId, Slot
from iotdb_cluster.types.paths import ROOT

SPREAD_MAX_COUNT = 1_000
"""The limit on the number of database paths that were ever spread (sharded over data groups).

Each such path keeps its slots in the partition table, even after its database is dropped.
"""


class Spread(NamedTuple):
    """A log entry that spreads (shards) a database over at most `limit` data groups.

    If `limit` is `AUTO_GROUPS`, the cluster chooses the number of groups.

    With `is_for_new`, the entry precedes the creation of the database, and has an effect only if that database does not
    exist yet and can be created.
    """

    database: str
    limit: int
    is_for_new: bool


class SizeReport(NamedTuple):
    """A log entry with the sizes of the slots that one data group serves."""

    sizes: Sizes


class PlacementPlan(NamedTuple):
    round: int
    wanted: Mapping[Slot, NodeId]


PlacementStep = Spread | SizeReport | PlacementPlan


def after_spread(step: Spread, roster: Roster, old: Placement, book: MoveBook) -> tuple[PartitionTable, Placement]:
    """Return the partition table and the placement after a `Spread` entry, which shards a database.

    The slots of a new database are divided among its data groups at once. Those of an existing database stay in its
    present group, until a later `PlacementPlan` assigns them to other groups. If the path was ever spread before, its
    slots also stay where they are until such a plan.
    """
    database, table, home = step.database, roster.table, slot_of(step.database)
    if not AUTO_GROUPS <= step.limit <= BUCKETS:
        raise MetadataRefused(f"a database can be spread over 1 to {BUCKETS} data groups, not over {step.limit}")
    new = replace(old, limits={**old.limits, database: step.limit})
    if database in old.limits:
        return table, new.with_due(database)
    if step.limit == 1 and not step.is_for_new:
        return table, old
    if len(old.limits) >= SPREAD_MAX_COUNT:
        raise MetadataRefused(f"{SPREAD_MAX_COUNT} databases were spread, which is the most: use the name of one again")
    if step.is_for_new:
        count = even_count(len(roster.staying), table.replica_num) if step.limit == AUTO_GROUPS else step.limit
        return table.with_spread(database, spaced(roster.staying, table.header_of(home), count)), new
    if any(home in record.move.slots for record in book.records):
        raise ChangeRunning(f"{database} is moving to other nodes: try again when 'iotdb-cluster status' shows no move")
    return table.with_spread(database, [table.header_of(home)]), new.with_due(database)


def placement_payload(step: PlacementStep) -> Payload:
    """Encode a `Spread`, `SizeReport` or `PlacementPlan` as a SPREAD entry: a byte for the type, then the fields."""
    match step:
        case Spread(database, limit, is_for_new):
            body = b"\1" + text(database) + i32(limit) + bytes((is_for_new,))
        case SizeReport(sizes):
            body = b"\2" + _sizes(sizes)
        case PlacementPlan(number, wanted):
            body = b"\3" + i64(number) + pairs(sorted(wanted.items()))
    return Payload(EntryKind.SPREAD, body)


def read_placement_step(reader: PayloadReader) -> PlacementStep:
    match reader.u8():
        case 1:
            return Spread(reader.text(), reader.i32(), reader.boolean())
        case 2:
            return SizeReport(_read_sizes(reader))
        case 3:
            return PlacementPlan(reader.i64(), _read_owners(reader))
        case number:
            raise MalformedInput(f"{number} is not a step of a SPREAD entry")


def encode_placement(names: SlotMap, placement: Placement) -> bytes:
    limits = each(names.spread, lambda database: text(database) + i32(placement.limits[database]))
    plan = pairs(sorted(placement.wanted.items())) + each(sorted(placement.due), text) + i64(placement.round)
    return limits + _sizes(placement.sizes) + plan


def read_placement(reader: PayloadReader, table: PartitionTable) -> tuple[PartitionTable, Placement]:
    """Read the placement of slots from a snapshot.

    Return `table`, completed with the names of the spread (sharded) databases, and the placement.
    """
    limits = dict(reader.each(lambda: (reader.text(), reader.i32()), 8))
    sizes, wanted, due = _read_sizes(reader), _read_owners(reader), frozenset(reader.each(reader.text, 4))
    names, slots = SlotMap(tuple(limits)), range(len(table.owners))
    fits = names.slot_count == max(SLOT_COUNT, len(slots)) and all(slot in slots for slot in wanted)
    if not fits or due - {ROOT, *limits} or min(limits.values(), default=0) < AUTO_GROUPS:
        raise MalformedInput("the placement of slots does not fit the partition table")
    return replace(table, slot_map=names), Placement(limits, sizes, wanted, due, reader.i64())


def _sizes(sizes: Sizes) -> bytes:
    def encode(database: str) -> bytes:
        return text(database) + each(sorted(sizes[database].items()), lambda pair: i32(pair[0]) + i64(pair[1]))

    return each(sorted(sizes), encode)


def _read_sizes(reader: PayloadReader) -> Sizes:
    def read_slots() -> dict[Slot, int]:
        return dict(reader.each(lambda: (reader.i32(), max(0, reader.i64())), 12))

    return dict(reader.each(lambda: (reader.text(), read_slots()), 8))


def _read_owners(reader: PayloadReader) -> dict[Slot, NodeId]:
    return {slot: NodeId(header) for slot, header in reader.pairs()}
