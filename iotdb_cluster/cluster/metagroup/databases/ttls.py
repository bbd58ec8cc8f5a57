"""The TTL (time to live) rules that the meta log stores for databases, devices and patterns."""

from collections.abc import Iterable
from dataclasses import dataclass

from iotdb_cluster.protocol.payloads.plans import encode_path_times, read_path_times
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.types.paths import is_prefix
from iotdb_cluster.types.patterns import BELOW


@dataclass(frozen=True, slots=True)
class Ttls:
    """The TTL rules as users have set them. The object is falsy while there are none."""

    entries: tuple[tuple[str, int], ...] = ()
    """Paths with their TTL in milliseconds, sorted. They are databases, and since format 4 also devices and patterns.
    """

    def __bool__(self) -> bool:
        return bool(self.entries)

    def with_rule(self, path: str, ttl_ms: int | None) -> Ttls:
        """Set the time to live of a path, or remove it with None."""
        others = [entry for entry in self.entries if entry[0] != path]
        return Ttls(tuple(sorted(others if ttl_ms is None else [*others, (path, ttl_ms)])))

    def with_database_rule(self, database: str, ttl_ms: int | None) -> Ttls:
        """Return the rules with a database's TTL set, or removed with None.

        A rule for the equivalent pattern `database.**` is removed. It may have been set before the database existed.
        """
        return self.with_rule(database, ttl_ms).with_rule(database + BELOW, None)

    def with_missing(self, entries: Iterable[tuple[str, int]]) -> Ttls:
        """Add the rules of a backup. A path that has a rule here keeps it."""
        return Ttls(tuple(sorted(dict((*entries, *self.entries)).items())))

    def without(self, database: str) -> Ttls:
        """Remove the rules of a database, and those of its devices and patterns."""
        return Ttls(tuple(entry for entry in self.entries if not is_prefix(database, entry[0])))

    def by_rule(self, databases: Iterable[str]) -> dict[str, int]:
        """The times to live by device or pattern.

        A database `root.a` and its pattern `root.a.**` get the same TTL. If both have a rule, the database's rule
        counts.
        """
        rules = dict(self.entries)
        for path in databases:
            if (ttl_ms := rules.get(path, rules.get(path + BELOW))) is not None:
                rules[path] = rules[path + BELOW] = ttl_ms
        return rules

    def encode(self) -> bytes:
        return encode_path_times(self.entries)

    @classmethod
    def decode(cls, data: bytes) -> Ttls:
        """Decode the TTLs from a snapshot. Raises `MalformedInput`."""
        return cls(read_all(read_path_times, "times to live", data))
