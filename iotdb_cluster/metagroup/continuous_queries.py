"""Continuous queries in the meta log: CONTINUOUS_QUERY entries, and their part of the state."""

from collections.abc import Mapping
from typing import NamedTuple

from iotdb_cluster.errors import MalformedInput, MetadataRefused, NoSuchRollup, RollupExists
from iotdb_cluster.payloads.plans import encode_path_times, read_path_times
from iotdb_cluster.payloads.reader import PayloadReader, blob, each, i64, text
from iotdb_cluster.types.backlog import ALL_TIMES, Backlog, Span
from iotdb_cluster.types.paths import is_prefix
from iotdb_cluster.types.patterns import BELOW, overlap
from iotdb_cluster.types.ttl_rules import expired_for

PathTimes = tuple[tuple[str, int], ...]

RULES_ADDED, _DROPPED, _POINTS_CHANGED, _ADVANCED = b"\x10", b"\x11", b"\x12", b"\x13"
"""The first byte of a CONTINUOUS_QUERY entry. It differs from that of a BACKUP entry, since a restore sends both."""


class ContinuousQuery(NamedTuple):
    """A continuous query. `reads` and `writes` are patterns that match at least its sources and its targets.

    A changed point also affects the windows that begin up to `group_client` earlier. The backlog always has a span
    without an end: the windows that were never computed.
    """

    name: str
    statement: str
    user: str
    identity: bytes
    time_zone: str
    created: int
    group_client: int
    reads: tuple[str, ...]
    writes: tuple[str, ...]
    backlog: Backlog = Backlog(taken=(ALL_TIMES,))
    error: str = ""

    @property
    def computed_until(self) -> int:
        return min(span.first for span in self.backlog.taken if span.last == ALL_TIMES.last and not span.deleted)

    @property
    def step(self) -> tuple[str, int, int]:
        """Names the next step of the backlog. An earlier query of the same name has another time of creation."""
        return self.name, self.created, self.backlog.round

    def watches(self, database: str) -> bool:
        """Targets count, too: a former leader may still write an outdated result, which must be corrected."""
        return overlap((*self.reads, *self.writes), [database + BELOW])

    def encode(self) -> bytes:
        head = text(self.name) + text(self.statement) + text(self.user) + blob(self.identity) + text(self.time_zone)
        patterns = i64(self.created) + i64(self.group_client) + each(self.reads, text) + each(self.writes, text)
        number, taken, waiting = self.backlog
        return head + patterns + i64(number) + _spans(taken) + _spans(waiting) + text(self.error)

    @classmethod
    def read(cls, reader: PayloadReader) -> "ContinuousQuery":
        name, statement, user, identity = reader.text(), reader.text(), reader.text(), reader.blob()
        time_zone, created, group_client = reader.text(), reader.i64(), reader.i64()
        reads, writes = reader.each(reader.text, 4), reader.each(reader.text, 4)
        backlog = Backlog(reader.i64(), _read_spans(reader), _read_spans(reader))
        return cls(
            name, statement, user, identity, time_zone, created, group_client, reads, writes, backlog, reader.text()
        )


class RulesAdded(NamedTuple):
    """New queries and expired times. Only a restore brings `ttls`, and then existing names are skipped."""

    queries: tuple[ContinuousQuery, ...] = ()
    expired: PathTimes = ()
    ttls: PathTimes = ()
    is_restore: bool = False

    def encode(self) -> bytes:
        rules = encode_path_times(self.expired) + encode_path_times(self.ttls)
        return RULES_ADDED + each(self.queries, ContinuousQuery.encode) + rules + bytes((self.is_restore,))


class ContinuousQueryDropped(NamedTuple):
    name: str

    def encode(self) -> bytes:
        return _DROPPED + text(self.name)


class PointsChanged(NamedTuple):
    database: str
    spans: tuple[Span, ...]

    def encode(self) -> bytes:
        return _POINTS_CHANGED + text(self.database) + _spans(self.spans)


class ContinuousQueryAdvanced(NamedTuple):
    """The first three fields are the `ContinuousQuery.step` that was made."""

    name: str
    created: int
    round: int
    until: int
    takes: bool
    error: str

    def encode(self) -> bytes:
        numbers = i64(self.created) + i64(self.round) + i64(self.until)
        return _ADVANCED + text(self.name) + numbers + bytes((self.takes,)) + text(self.error)


ContinuousQueryStep = RulesAdded | ContinuousQueryDropped | PointsChanged | ContinuousQueryAdvanced


def read_continuous_query_step(reader: PayloadReader) -> ContinuousQueryStep:
    kind = bytes((reader.u8(),))
    if kind == RULES_ADDED:
        queries = reader.each(lambda: ContinuousQuery.read(reader), 1)
        return RulesAdded(queries, read_path_times(reader), read_path_times(reader), reader.boolean())
    if kind == _DROPPED:
        return ContinuousQueryDropped(reader.text())
    if kind == _POINTS_CHANGED:
        return PointsChanged(reader.text(), _read_spans(reader))
    if kind == _ADVANCED:
        return ContinuousQueryAdvanced(
            reader.text(), reader.i64(), reader.i64(), reader.i64(), reader.boolean(), reader.text()
        )
    raise MalformedInput(f"{kind[0]} is not a step of continuous queries")


class ContinuousQueries(NamedTuple):
    """Both are sorted. `expired` has, by device or pattern, how far earlier times to live have deleted points."""

    queries: tuple[ContinuousQuery, ...] = ()
    expired: PathTimes = ()

    def after(self, step: ContinuousQueryStep) -> "ContinuousQueries":
        queries, expired = {query.name: query for query in self.queries}, dict(self.expired)
        match step:
            case RulesAdded():
                for query in step.queries:
                    if not (step.is_restore and query.name in queries):
                        _check_new(query, queries)
                        queries[query.name] = query
                expired = latest_expiry(expired, dict(step.expired))
            case ContinuousQueryDropped(name):
                if queries.pop(name, None) is None:
                    raise NoSuchRollup(f"CQ {name} doesn't exist: SHOW CONTINUOUS QUERIES lists the names")
            case PointsChanged(database, spans):
                for query in (query for query in self.queries if query.watches(database)):
                    wider = [
                        span._replace(first=max(ALL_TIMES.first, span.first - query.group_client)) for span in spans
                    ]
                    queries[query.name] = query._replace(backlog=query.backlog.with_changes(wider))
            case ContinuousQueryAdvanced(name, created, number, until, takes, error):
                known = queries.get(name)
                if known is not None and known.step == (name, created, number):
                    queries[name] = known._replace(backlog=known.backlog.after_step(until, takes=takes), error=error)
        return ContinuousQueries(tuple(sorted(queries.values())), tuple(sorted(expired.items())))

    def without(self, database: str) -> "ContinuousQueries":
        """Forget how far a dropped database had expired, unless a query has results of it."""
        if any(query.watches(database) for query in self.queries):
            return self
        return ContinuousQueries(self.queries, tuple(pair for pair in self.expired if not is_prefix(database, pair[0])))


def latest_expiry(one: Mapping[str, int], other: Mapping[str, int]) -> dict[str, int]:
    """Rules that give each device the later of its two expired times."""
    return {rule: max(expired_for(rule, one), expired_for(rule, other)) for rule in (*one, *other)}


def _check_new(new: ContinuousQuery, known: Mapping[str, ContinuousQuery]) -> None:
    if new.name in known:
        raise RollupExists(f"CQ {new.name} has already been created: drop it first, or choose another name")
    for other in known.values():
        if overlap(new.writes, other.writes):
            raise MetadataRefused(f"{new.name} could write to the same series as {other.name}: choose other targets")
    chains = [[new]]
    for chain in chains:  # A breadth-first search through the queries that read the results: the list grows.
        if overlap(chain[-1].writes, new.reads):
            names = " -> ".join(query.name for query in (*chain, new))
            raise MetadataRefused(f"{new.name} could read its own results (the cycle {names}): choose other targets")
        unseen = [other for other in known.values() if all(other is not each[-1] for each in chains)]
        chains += [[*chain, other] for other in unseen if overlap(chain[-1].writes, other.reads)]


def _spans(spans: tuple[Span, ...]) -> bytes:
    return each(spans, lambda span: i64(span.first) + i64(span.last) + text(span.deleted))


def _read_spans(reader: PayloadReader) -> tuple[Span, ...]:
    return reader.each(lambda: Span(reader.i64(), reader.i64(), reader.text()), 20)
