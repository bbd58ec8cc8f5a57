"""What the meta group knows about one continuous query, and about the expiry of a database that queries read."""

from itertools import pairwise
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.derived.waiting_results import WaitingResults
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.backlogs import encode_backlog, read_backlog
from iotdb_cluster.protocol.payloads.plans import encode_path_times, read_path_times
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i32, i64, text
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.dates.clock_changes import ClockChange, RecordedRules
from iotdb_cluster.types.patterns import BELOW, overlap
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan

PathTimes = tuple[tuple[str, int], ...]

EVERY_DEVICE = ""

NOTHING_DEFERRED = ALL_TIMES.last

_WITH_REACH = -1
"""In the place of `look_back`, it says that a `Reach` and the real `look_back` follow."""
_WITH_RISE_GAP = -2
"""As `_WITH_REACH`, which has no room for `rise_gap`."""
_WITH_RULES = -3
"""In the same place, it says that `RecordedRules` come first."""
_DAY_S = 86_400


class Reach(NamedTuple):
    """How far a point counts beyond its own windows. Only time-weighted aggregates have a reach."""

    max_gap: int = 0
    """A value holds for at most so long after its point."""
    line_gap: int = 0
    """A line leads to a point from at most so long before it. It is 0 without lines."""
    rise_gap: int = 0
    """An `increase` without 'max_gap' bridges gaps up to this length. It needs `Feature.METER_QUERIES`.

    It is 0 without such a call, and for a query of format 6, which bridges a day.
    """

    @property
    def longest_gap(self) -> int:
        """A point affects results for at most so long after its time."""
        return max(self.max_gap, self.rise_gap)

    def encode(self) -> bytes:
        if self.rise_gap:
            return b"".join(map(i64, (_WITH_RISE_GAP, *self)))
        return b"".join(map(i64, (_WITH_REACH, self.max_gap, self.line_gap))) if self.max_gap else b""


def encode_rules(rules: RecordedRules) -> bytes:
    changes = each(rules.changes, lambda change: i64(change.time_s) + i32(change.offset_s) + i32(change.summer_s))
    return text(rules.version) + i64(rules.since_s) + changes


def read_rules(reader: PayloadReader) -> RecordedRules:
    version = reader.text()
    since_s = reader.i64()
    changes = reader.each(lambda: ClockChange(reader.i64(), reader.i32(), reader.i32()), 16)
    is_ordered = all(earlier.time_s < later.time_s for earlier, later in pairwise(changes))
    if not changes or not is_ordered or any(abs(seconds) >= _DAY_S for change in changes for seconds in change[1:]):
        raise MalformedInput("the clock changes of a time zone must ascend, and have offsets of less than a day")
    return RecordedRules(version, since_s, changes)


class Reopened(NamedTuple):
    """Times before an expiry whose results stem only from points that were written after it, and that still exist.

    So these results may be computed again. `device` is a target, or `EVERY_DEVICE`.
    """

    device: str
    first: int
    last: int

    def encode(self) -> bytes:
        return text(self.device) + i64(self.first) + i64(self.last)

    @classmethod
    def read(cls, reader: PayloadReader) -> "Reopened":
        return cls(reader.text(), reader.i64(), reader.i64())


class Upkeep(NamedTuple):
    """The part of a query's state that needs `Feature.QUERY_UPKEEP`."""

    late: Backlog = Backlog()
    """The part of the backlog at which points of sources were written. The rest is only checked again."""
    reopened: tuple[Reopened, ...] = ()
    taken_at: int = 0
    """The time at which the query last had nothing due left, and took the waiting changes."""

    def encode(self) -> bytes:
        return encode_backlog(self.late) + each(self.reopened, Reopened.encode) + i64(self.taken_at)

    @classmethod
    def read(cls, reader: PayloadReader) -> "Upkeep":
        return cls(read_backlog(reader), reader.each(lambda: Reopened.read(reader), 20), reader.i64())


class ContinuousQuery(NamedTuple):
    """A continuous query. `reads` and `writes` are patterns that match at least its sources and its targets.

    A changed point also affects the windows that begin up to `look_back` earlier. The backlog always has a span
    without an end: the windows that were never computed.
    """

    name: str
    statement: str
    user: str
    identity: bytes
    time_zone: str
    created: int
    look_back: int
    reads: tuple[str, ...]
    writes: tuple[str, ...]
    backlog: Backlog = Backlog(taken=(ALL_TIMES,))
    error: str = ""
    upkeep: Upkeep = Upkeep()
    reach: Reach = Reach()
    """It needs `Feature.WEIGHTED_QUERIES`."""
    rules: RecordedRules | None = None
    """The rules of `time_zone` for all its windows. None for a fixed offset, and before `Feature.RECORDED_ZONES`."""
    deferred_from: int = NOTHING_DEFERRED
    """From this time on, empty windows may lack their results. It needs `Feature.DEFERRED_WINDOWS`."""
    waiting: WaitingResults | None = None
    """It needs `Feature.WAITING_RESULTS`."""

    @property
    def first_pending(self) -> int:
        """The earliest time that the query has yet to look at."""
        return min(span.first for span in (*self.backlog.taken, *self.backlog.waiting))

    @property
    def waiting_from(self) -> int:
        """The earliest time at which a result may wait for room for its series."""
        return ALL_TIMES.last if self.waiting is None else self.waiting.first

    @property
    def never_computed_from(self) -> int:
        """The start of the span without an end."""
        return max(span.first for span in self.backlog.taken if span.last == ALL_TIMES.last)

    @property
    def step(self) -> tuple[str, int, int]:
        """Names the next step of the backlog. An earlier query of the same name has another time of creation."""
        return self.name, self.created, self.backlog.round

    def reads_from(self, database: str) -> bool:
        return overlap(self.reads, [database + BELOW])

    def watches(self, database: str) -> bool:
        """Targets count, too: a former leader may still write an outdated result, which must be corrected."""
        return self.reads_from(database) or overlap(self.writes, [database + BELOW])

    def affected_by(self, span: MarkedSpan, *, is_source: bool) -> MarkedSpan:
        """The times of the windows that a change affects. A run finds the earlier windows that a line reaches."""
        last = min(ALL_TIMES.last, span.last + self.reach.longest_gap) if is_source else span.last
        return span._replace(first=max(ALL_TIMES.first, span.first - self.look_back), last=last)

    def feeds(self, other: "ContinuousQuery") -> bool:
        """True if the other query may read the results of this one."""
        return overlap(self.writes, other.reads)

    def encode(self) -> bytes:
        """The layout of format 4, with rules and a reach if they exist. The other later fields are left out."""
        head = text(self.name) + text(self.statement) + text(self.user) + blob(self.identity) + text(self.time_zone)
        rules = b"" if self.rules is None else i64(_WITH_RULES) + encode_rules(self.rules)
        times = i64(self.created) + rules + self.reach.encode() + i64(self.look_back)
        patterns = each(self.reads, text) + each(self.writes, text)
        return head + times + patterns + encode_backlog(self.backlog) + text(self.error)

    @classmethod
    def read(cls, reader: PayloadReader) -> "ContinuousQuery":
        name, statement, user, identity = reader.text(), reader.text(), reader.text(), reader.blob()
        time_zone, created, look_back = reader.text(), reader.i64(), reader.i64()
        rules = None
        if look_back == _WITH_RULES:
            rules = read_rules(reader)
            look_back = reader.i64()
        reach = Reach()
        if look_back in (_WITH_REACH, _WITH_RISE_GAP):
            reach = Reach(reader.i64(), reader.i64(), reader.i64() if look_back == _WITH_RISE_GAP else 0)
            look_back = reader.i64()
            if not 0 <= reach.line_gap <= reach.max_gap or reach.rise_gap < 0:
                raise MalformedInput(f"a continuous query with the reach {tuple(reach)}")
        reads, writes = reader.each(reader.text, 4), reader.each(reader.text, 4)
        backlog, error = read_backlog(reader), reader.text()
        query = cls(name, statement, user, identity, time_zone, created, look_back, reads, writes, backlog, error)
        return query._replace(reach=reach, rules=rules)


class WaitPause(NamedTuple):
    """The part of a wait in which the cluster did not run. It needs `Feature.EXPIRY_PAUSES`."""

    last_round: int = 0
    """The time of the last round of expiry. It is 0 if nothing waits, or if the time is unknown."""
    length: int = 0

    def encode(self) -> bytes:
        return i64(self.last_round) + i64(self.length)

    @classmethod
    def read(cls, reader: PayloadReader) -> "WaitPause":
        return cls(reader.i64(), reader.i64())


class GuardedExpiry(NamedTuple):
    """A database whose data groups delete expired points only as far as the meta log allows."""

    database: str
    allowed: PathTimes = ()
    """The last time that may be deleted, by device or pattern."""
    waits_for: tuple[str, ...] = ()
    """The queries for which expired points are kept."""
    since: int = 0
    """The time at which that wait began."""
    pause: WaitPause = WaitPause()

    def encode(self) -> bytes:
        """The layout of format 5, which lacks `pause`."""
        return text(self.database) + encode_path_times(self.allowed) + each(self.waits_for, text) + i64(self.since)

    @classmethod
    def read(cls, reader: PayloadReader) -> "GuardedExpiry":
        return cls(reader.text(), read_path_times(reader), reader.each(reader.text, 4), reader.i64())
