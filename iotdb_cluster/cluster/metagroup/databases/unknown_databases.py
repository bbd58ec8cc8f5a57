"""Databases that a data group has, but the meta log does not know: UNKNOWN_DATABASES entries and their state.

Such *unknown databases* appear only if nodes are put back to old copies of their disks, such as VM snapshots
(docs/internals/incarnations.md, "Unknown databases").
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i64
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import LogIndex
from iotdb_cluster.types.incarnations import OLD_INCARNATION, Incarnation
from iotdb_cluster.types.paths import is_prefix


class UnknownFound(NamedTuple):
    """The body of an UNKNOWN_DATABASES entry: databases that a data group holds, but the meta log does not know.

    `round` is the value of `UnknownDatabases.round` that the reporting node saw. If it has changed since, the entry has
    no effect.
    """

    round: int
    databases: tuple[Dropped, ...]

    def payload(self) -> Payload:
        return Payload(EntryKind.UNKNOWN_DATABASES, i64(self.round) + each(self.databases, Dropped.encode))

    @classmethod
    def read(cls, reader: PayloadReader) -> UnknownFound:
        return cls(reader.i64(), reader.each(lambda: Dropped.read(reader), 12))


@dataclass(frozen=True, slots=True)
class UnknownDatabases:
    found: frozenset[Dropped] = frozenset()
    """The databases that data groups have reported to hold, although the meta log has no record of them.

    Each stays listed until somebody drops its path.
    """
    round: int = 0
    """The number of reports of unknown databases that had an effect.

    A report must carry the current number, so that a delayed report cannot list a database again that a DROP has
    deleted.
    """
    highest: Incarnation = OLD_INCARNATION
    """The highest incarnation number of any unknown database, or that a new database got to stay above those."""

    def after_report(self, report: UnknownFound) -> UnknownDatabases:
        if report.round != self.round or not report.databases:
            return self
        highest = max(self.highest, *(one.incarnation for one in report.databases))
        return UnknownDatabases(self.found.union(report.databases), self.round + 1, highest)

    def without(self, dropped: Dropped) -> UnknownDatabases:
        return replace(self, found=self.found - {dropped})

    def next_incarnation(self, index: LogIndex) -> tuple[Incarnation, UnknownDatabases]:
        """Return the incarnation number for a database that the log entry at `index` creates, and the new state.

        The number is normally `index`. But a database that the meta log does not know may have the index of a lost
        entry as its incarnation, and this log may not have reached that index yet. Such a number is never used again,
        because a delayed DROP of the unknown database could otherwise drop the new one.
        """
        if index > self.highest:
            return index, self
        return self.highest + 1, replace(self, highest=self.highest + 1)

    def near(self, path: str) -> Dropped | None:
        """Return a database that equals, contains or lies below `path`, and that only a data group knows, or None.

        The meta log has no record of its creation. `Dropped` is just its path and incarnation: it is not dropped yet.
        """
        near = (one for one in self.found if is_prefix(one.database, path) or is_prefix(path, one.database))
        return min(near, default=None)

    def encode(self) -> bytes:
        return each(sorted(self.found), Dropped.encode) + i64(self.round) + i64(self.highest)

    @classmethod
    def read(cls, reader: PayloadReader) -> UnknownDatabases:
        return cls(frozenset(reader.each(lambda: Dropped.read(reader), 12)), reader.i64(), reader.i64())


def unknown_database_text(path: str) -> str:
    return (
        f"a data group holds a database {path} that the cluster does not know, probably since nodes were put back to "
        "VM snapshots. Run 'iotdb-cluster status' for the remedy"
    )
