"""The incarnations of databases in the meta log, and the purges of dropped ones: PURGE entries and their state.

An *incarnation* is the number that distinguishes a database from earlier ones with the same path. A *purge* is the
deletion of a dropped database's data in its data groups.

A DROP ends an incarnation and records a purge. Each data group that owns slots of the database deletes its share of the
data, and reports that. The record is removed when all of these groups have reported. Until then the path cannot be
created again, and its slots stay where they are, unless their move had already reached the state *copied*. So no group
ever has to keep two incarnations of a path apart.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.incarnations import of_incarnations
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, i64, text
from iotdb_cluster.topology.hashing import SlotMap
from iotdb_cluster.topology.moves import Move, MoveBook
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.incarnations import OLD_INCARNATION, Incarnation, named
from iotdb_cluster.types.paths import is_prefix
from iotdb_cluster.types.plans import DeleteStorageGroupPlan


class Dropped(NamedTuple):
    """The path and the incarnation of a database, which together distinguish it from other databases at that path.

    An incarnation is dropped only once, so the pair also identifies its purge (the deletion of its data in the data
    groups). The pair is also used for databases that a data group holds and that have not been dropped yet.
    """

    database: str
    incarnation: Incarnation

    def plan(self) -> bytes:
        """Encode the command that deletes the database of exactly this incarnation.

        In the meta log the command is the DROP DATABASE, and in a data group's log it deletes the data.
        """
        return of_incarnations(named([self.incarnation]), encode_plan(DeleteStorageGroupPlan(self.database)))

    def encode(self) -> bytes:
        return text(self.database) + i64(self.incarnation)

    @classmethod
    def read(cls, reader: PayloadReader) -> Dropped:
        return cls(reader.text(), reader.i64())


class Purged(NamedTuple):
    """The body of a PURGE entry, in which a data group reports that it has deleted these dropped databases."""

    group: GroupId
    dropped: tuple[Dropped, ...]

    def payload(self) -> Payload:
        return Payload(EntryKind.PURGE, i32(self.group) + each(self.dropped, Dropped.encode))

    @classmethod
    def read(cls, reader: PayloadReader) -> Purged:
        return cls(GroupId(reader.i32()), reader.each(lambda: Dropped.read(reader), 12))


@dataclass(frozen=True, slots=True)
class Incarnations:
    living: Mapping[str, Incarnation] = field(default_factory=dict)
    """The incarnation of each existing database and unfinished restore, by path.

    Databases from before incarnations were introduced (`OLD_INCARNATION`) are left out.
    """
    purges: Mapping[Dropped, frozenset[GroupId]] = field(default_factory=dict)
    """The dropped databases whose data is still being deleted, each with the data groups that have finished."""

    def after_creation(self, database: str, incarnation: Incarnation) -> Incarnations:
        return replace(self, living={**self.living, database: incarnation})

    def without(self, database: str) -> Incarnations:
        return replace(self, living={path: number for path, number in self.living.items() if path != database})

    def with_purge(self, dropped: Dropped) -> Incarnations:
        return replace(self, purges={**self.purges, dropped: frozenset()})

    def after_report(self, report: Purged, table: PartitionTable) -> Incarnations:
        """Return the state after a data group has reported that it has deleted the data of some dropped databases.

        The purge of a database ends when all data groups that own its slots have reported. A repeated report has no
        effect.
        """
        purges = dict(self.purges)
        for dropped in report.dropped:
            if dropped in purges:
                purges[dropped] |= {report.group}
                if purges[dropped].issuperset(region.group for region in table.regions_of(dropped.database)):
                    del purges[dropped]
        return replace(self, purges=purges)

    def purge_near(self, path: str) -> Dropped | None:
        """Return a dropped database that equals, contains or lies below `path` and is still being deleted, or None."""
        near = (one for one in self.purges if is_prefix(one.database, path) or is_prefix(path, one.database))
        return min(near, default=None)

    def awaited_groups(self, dropped: Dropped, table: PartitionTable) -> list[GroupId]:
        """Return the data groups that have not yet reported that they have deleted the data of a dropped database."""
        return [group for group, _ in table.regions_of(dropped.database) if group not in self.purges[dropped]]

    def due_purges(self, names: SlotMap, moves: MoveBook) -> list[Dropped]:
        """Return the dropped databases whose data the data groups may delete now.

        A move of slots in the state *copied* may bring a dropped database's points to a group that has already reported
        their deletion. So the deletion waits until such a move is over, which takes only a moment.
        """
        copied = [record.move for record in moves.records if record.copied]
        return sorted(self.purges.keys() - self._purges_in(copied, names))

    def holds_up(self, move: Move, names: SlotMap) -> bool:
        """Tell whether a move of slots must wait, because some of them belong to a database that is being deleted.

        Such a move must not reach the state *copied* yet.
        """
        return bool(self._purges_in([move], names))

    def _purges_in(self, moves: Iterable[Move], names: SlotMap) -> set[Dropped]:
        slots = {slot for move in moves for slot in move.slots}
        return {one for one in self.purges if not slots.isdisjoint(names.slots_of(one.database))}

    def encode(self) -> bytes:
        living = each(sorted(self.living), lambda database: text(database) + i64(self.living[database]))
        return living + each(sorted(self.purges), lambda one: one.encode() + each(sorted(self.purges[one]), i32))

    @classmethod
    def read(cls, reader: PayloadReader) -> Incarnations:
        def read_purge() -> tuple[Dropped, frozenset[GroupId]]:
            return Dropped.read(reader), frozenset(map(GroupId, reader.each(reader.i32, 4)))

        living = dict(reader.each(lambda: (reader.text(), reader.i64()), 12))
        if any(incarnation <= OLD_INCARNATION for incarnation in living.values()):
            raise MalformedInput("an incarnation that is not the index of an entry")
        return cls(living, dict(reader.each(read_purge, 16)))
