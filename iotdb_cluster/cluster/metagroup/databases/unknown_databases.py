"""Databases that a data group has, but the meta log does not know: UNKNOWN_DATABASES entries and their state.

They appear only if nodes go back to old copies (docs/internals/generations.md, "Unknown databases").
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.databases.generations import Dropped
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i64
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.generations import OLD_GENERATION, Generation
from iotdb_cluster.types.identity import LogIndex
from iotdb_cluster.types.paths import is_prefix


class UnknownFound(NamedTuple):
    """The body of an UNKNOWN_DATABASES entry: databases that a data group holds, but the meta log does not know.

    `round` is that of the state in which they were unknown.
    """

    round: int
    databases: tuple[Dropped, ...]

    def payload(self) -> Payload:
        return Payload(EntryKind.UNKNOWN_DATABASES, i64(self.round) + each(self.databases, Dropped.encode))

    @classmethod
    def read(cls, reader: PayloadReader) -> "UnknownFound":
        return cls(reader.i64(), reader.each(lambda: Dropped.read(reader), 12))


@dataclass(frozen=True, slots=True)
class UnknownDatabases:
    found: frozenset[Dropped] = frozenset()
    """The unknown databases that were reported. They stay until somebody drops their path."""
    round: int = 0
    """The number of reports that had an effect. A late one must not bring back what a DROP has deleted."""
    highest: Generation = OLD_GENERATION
    """The highest generation that was found, or was given out to avoid one that was found."""

    def after_report(self, report: UnknownFound) -> "UnknownDatabases":
        if report.round != self.round or not report.databases:
            return self
        highest = max(self.highest, *(one.generation for one in report.databases))
        return UnknownDatabases(self.found.union(report.databases), self.round + 1, highest)

    def without(self, dropped: Dropped) -> "UnknownDatabases":
        return replace(self, found=self.found - {dropped})

    def next_generation(self, index: LogIndex) -> tuple[Generation, "UnknownDatabases"]:
        """The generation of a database that the entry at `index` creates, and the state after that.

        An unknown generation may be the index of a lost entry, which this log has yet to reach. It is never used again,
        or a delayed DROP could end the later database.
        """
        if index > self.highest:
            return index, self
        return self.highest + 1, replace(self, highest=self.highest + 1)

    def near(self, path: str) -> Dropped | None:
        """An unknown database at, above or below a path."""
        near = (one for one in self.found if is_prefix(one.database, path) or is_prefix(path, one.database))
        return min(near, default=None)

    def encode(self) -> bytes:
        return each(sorted(self.found), Dropped.encode) + i64(self.round) + i64(self.highest)

    @classmethod
    def read(cls, reader: PayloadReader) -> "UnknownDatabases":
        return cls(frozenset(reader.each(lambda: Dropped.read(reader), 12)), reader.i64(), reader.i64())


def unknown_database_text(path: str) -> str:
    return (
        f"a data group holds a database {path} that the cluster does not know, probably since nodes were put back to "
        "VM snapshots. Run 'iotdb-cluster status' for the remedy"
    )
