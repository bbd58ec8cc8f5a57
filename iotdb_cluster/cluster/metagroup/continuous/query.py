"""What the meta group knows about one continuous query, and about the expiry of a database that queries read."""

from itertools import pairwise
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.continuous.run_changes import NO_RUN_CHANGES, RunChanges
from iotdb_cluster.cluster.metagroup.continuous.waiting_results import WaitingResults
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
"""A marker, encoded in the place of `look_back`, which says that a `Reach` and the real `look_back` follow."""
_WITH_RISE_GAP = -2
"""A marker like `_WITH_REACH`, for a `Reach` that also has a `rise_gap`."""
_WITH_RULES = -3
"""A marker, encoded in the place of `look_back`, which says that `RecordedRules` come first."""
_DAY_S = 86_400


class Reach(NamedTuple):
    """How far in time a point can affect a continuous query's results outside the windows that contain the point.

    Only aggregates that bridge the gap between two points, such as time-weighted ones and `increase`, have a reach.
    """

    max_gap: int = 0
    """The longest time for which the value of a point holds."""
    line_gap: int = 0
    """The longest distance between two points that linear interpolation connects. It is 0 without interpolation."""
    rise_gap: int = 0
    """The longest gap that an `increase` without 'max_gap' bridges.

    It is 0 if the query has no such `increase`, and for a query that was created in format 6, which bridges one day.
    """

    @property
    def longest_gap(self) -> int:
        """The longest time after a point in which the point can still affect results."""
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
    """An expired time range whose results may still be computed again, because none of their points is missing.

    These results stem only from points that were written after the expiry, and that still exist. `device` is a target
    device, or `EVERY_DEVICE`.
    """

    device: str
    first: int
    last: int

    def encode(self) -> bytes:
        return text(self.device) + i64(self.first) + i64(self.last)

    @classmethod
    def read(cls, reader: PayloadReader) -> Reopened:
        return cls(reader.text(), reader.i64(), reader.i64())


class Upkeep(NamedTuple):
    """A continuous query's bookkeeping beside its backlog of time ranges to compute.

    It says which of these ranges have new points (`late`), which expired ranges may still be updated (`reopened`), and
    when the query last caught up.
    """

    late: Backlog = Backlog()
    """The time ranges of the backlog in which source points were written. The other ranges are only checked again."""
    reopened: tuple[Reopened, ...] = ()
    taken_at: int = 0
    """The time at which the query last had no due window left, and began to work on the changes reported meanwhile."""

    def encode(self) -> bytes:
        return encode_backlog(self.late) + each(self.reopened, Reopened.encode) + i64(self.taken_at)

    @classmethod
    def read(cls, reader: PayloadReader) -> Upkeep:
        return cls(read_backlog(reader), reader.each(lambda: Reopened.read(reader), 20), reader.i64())


class ContinuousQuery(NamedTuple):
    """The definition and the progress of one continuous query, as the meta group stores them.

    `reads` and `writes` are patterns that match at least the series that the query reads and writes. A changed point
    also affects the windows that begin up to `look_back` earlier. `backlog` has the time ranges that remain to be
    computed. It always includes a range without an end: the windows that were never computed.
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
    """How far a point affects results outside its own windows."""
    rules: RecordedRules | None = None
    """The recorded UTC offsets of `time_zone`, which the query uses for all its windows.

    None for a fixed offset, and for a query from before format 8 until it adopts rules.
    """
    deferred_from: int = NOTHING_DEFERRED
    """The time from which empty windows may still lack their results."""
    waiting: WaitingResults | None = None
    """The results that the limit on series has refused so far, if any."""
    run_changes: RunChanges = NO_RUN_CHANGES
    """What the query's next report may not know of. Each step clears it, and it is always empty before format 13."""

    @property
    def first_pending(self) -> int:
        """The earliest timestamp that the query has yet to compute, or to compute again."""
        return min(span.first for span in (*self.backlog.taken, *self.backlog.waiting))

    @property
    def waiting_from(self) -> int:
        """The earliest timestamp whose result may be missing because the limit on series has refused its series."""
        return ALL_TIMES.last if self.waiting is None else self.waiting.first

    @property
    def never_computed_from(self) -> int:
        """The time from which windows were never computed. It is the start of the backlog's span without an end."""
        return max(span.first for span in self.backlog.taken if span.last == ALL_TIMES.last)

    @property
    def step(self) -> tuple[str, int, int]:
        """The key that the query's next progress entry must carry: its name, creation time and backlog round.

        The round counts the query's steps, so a late entry has no effect. The creation time distinguishes the query
        from an earlier one of the same name.
        """
        return self.name, self.created, self.backlog.round

    def reads_from(self, database: str) -> bool:
        return overlap(self.reads, [database + BELOW])

    def watches(self, database: str) -> bool:
        """Return True if changes in a database concern this query, because it reads or writes there.

        The databases that it writes count because a former leader may still write an outdated result there, which must
        be corrected.
        """
        return self.reads_from(database) or overlap(self.writes, [database + BELOW])

    def affected_by(self, span: MarkedSpan, *, is_source: bool) -> MarkedSpan:
        """Widen a time range of changed points to the windows whose results the change affects.

        Earlier windows that are affected only through interpolation are not included: the computation finds them
        itself.
        """
        last = min(ALL_TIMES.last, span.last + self.reach.longest_gap) if is_source else span.last
        return span._replace(first=max(ALL_TIMES.first, span.first - self.look_back), last=last)

    def feeds(self, other: ContinuousQuery) -> bool:
        """True if the other query may read the results of this one."""
        return overlap(self.writes, other.reads)

    def encode(self) -> bytes:
        """Encode the query in the layout of format 4, plus its time zone rules and its `reach` if it has them.

        `upkeep` and the fields from `deferred_from` on are left out, because they have snapshot sections of their own.
        """
        head = text(self.name) + text(self.statement) + text(self.user) + blob(self.identity) + text(self.time_zone)
        rules = b"" if self.rules is None else i64(_WITH_RULES) + encode_rules(self.rules)
        times = i64(self.created) + rules + self.reach.encode() + i64(self.look_back)
        patterns = each(self.reads, text) + each(self.writes, text)
        return head + times + patterns + encode_backlog(self.backlog) + text(self.error)

    @classmethod
    def read(cls, reader: PayloadReader) -> ContinuousQuery:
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
    """How long the cluster was down while the deletion of expired points waited for continuous queries to read them."""

    last_round: int = 0
    """The time of the last round of expiry. It is 0 if nothing waits, or if the time is unknown."""
    length: int = 0

    def encode(self) -> bytes:
        return i64(self.last_round) + i64(self.length)

    @classmethod
    def read(cls, reader: PayloadReader) -> WaitPause:
        return cls(reader.i64(), reader.i64())


class GuardedExpiry(NamedTuple):
    """The limit up to which the data groups of one database may delete expired points, as set by the meta log.

    From format 5 on, a database gets such a limit (is *guarded*) if a continuous query or a pipe reads it. The limit
    keeps its TTL from deleting points that they have yet to read.
    """

    database: str
    allowed: PathTimes = ()
    """The timestamp up to which expired points may be deleted, by device or pattern."""
    waits_for: tuple[str, ...] = ()
    """The names of the continuous queries for which expired points are kept, because they have yet to read them."""
    since: int = 0
    """The time at which the deletion of expired points began to wait for the queries in `waits_for`."""
    pause: WaitPause = WaitPause()

    def encode(self) -> bytes:
        """Encode the record in the layout of format 5, which lacks `pause`."""
        return text(self.database) + encode_path_times(self.allowed) + each(self.waits_for, text) + i64(self.since)

    @classmethod
    def read(cls, reader: PayloadReader) -> GuardedExpiry:
        return cls(reader.text(), read_path_times(reader), reader.each(reader.text, 4), reader.i64())
