"""The bodies of the meta log's CONTINUOUS_QUERY entries, which add, drop and advance queries, and limit expiry."""

from collections.abc import Callable
from enum import IntEnum
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import RANGES_MAX, RangesChanged
from iotdb_cluster.cluster.metagroup.continuous.query import (
    NOTHING_DEFERRED,
    ContinuousQuery,
    GuardedExpiry,
    PathTimes,
    Reopened,
    WaitPause,
    encode_rules,
    read_rules,
)
from iotdb_cluster.cluster.metagroup.continuous.waiting_results import WaitingResults
from iotdb_cluster.cluster.metagroup.losses import Loss, read_losses
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.backlogs import encode_spans, read_spans
from iotdb_cluster.protocol.payloads.plans import encode_path_times, read_path_times
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i64, text
from iotdb_cluster.protocol.payloads.records import encode_record, read_record
from iotdb_cluster.types.dates.clock_changes import RecordedRules
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.spans import MarkedSpan

RULES_ADDED, _DROPPED, _POINTS_CHANGED, _ADVANCED = b"\x10", b"\x11", b"\x12", b"\x13"
"""The first bytes that tell the kinds of CONTINUOUS_QUERY entries apart.

They differ from those of BACKUP entries, because a restore sends both.
"""
_ADDED, _ADVANCED_WITH_NOTES, _TAKEN_OVER, _LOSSES_CLEARED = b"\x14", b"\x15", b"\x16", b"\x17"
"""The first bytes of the entries that format 5 has added."""
_EXPIRY_ALLOWED = b"\x18"
"""The first byte of an `ExpiryAllowed` entry."""
_EXPIRY_ALLOWED_WITH_PAUSE = b"\x19"
"""The first byte of an `ExpiryAllowed` entry with a pause and `pipe_wait`."""
_ADVANCED_WITH_DEFERRAL = b"\x1a"
"""The first byte of a `ContinuousQueryAdvanced` entry with `deferred_from`."""
_ADVANCED_WITH_WAITING = b"\x1b"
"""The first byte of a `ContinuousQueryAdvanced` entry with `waiting`."""
RANGES_CHANGED = b"\x1c"
"""The first byte of an `IncompleteRangesChanged` entry."""
_ZONE_RULES_ADOPTED = b"\x1f"
"""The first byte of a `ZoneRulesAdopted` entry."""


class RulesAdded(NamedTuple):
    """A log entry that adds continuous queries, expiry times and TTLs to the cluster's metadata. Each may be empty.

    `expired` has, by path, the timestamp up to which points have expired. `ttls` has retention durations by path, and
    only the entry of a restore has any. Such an entry keeps the TTLs that exist, and skips the queries whose names
    exist.

    Each replica checks the new queries for conflicts with the existing ones when it applies the entry. Once the
    cluster's data format has version 5, a statement that creates a query uses `ContinuousQueryAdded` instead, which
    leaves that check to the proposer.
    """

    queries: tuple[ContinuousQuery, ...] = ()
    expired: PathTimes = ()
    ttls: PathTimes = ()
    is_restore: bool = False

    def encode(self) -> bytes:
        rules = encode_path_times(self.expired) + encode_path_times(self.ttls)
        return RULES_ADDED + each(self.queries, ContinuousQuery.encode) + rules + bytes((self.is_restore,))

    @classmethod
    def read(cls, reader: PayloadReader) -> RulesAdded:
        queries = reader.each(lambda: ContinuousQuery.read(reader), 1)
        return cls(queries, read_path_times(reader), read_path_times(reader), reader.boolean())


class ContinuousQueryAdded(NamedTuple):
    """A log entry that adds a continuous query, which the proposer has checked against the existing queries.

    The entry has no effect unless the existing queries still have this `digest`.

    The queries named in `repeated` compute all their windows again, because the new one needs results that expired.
    """

    query: ContinuousQuery
    digest: bytes
    repeated: tuple[str, ...] = ()

    def encode(self) -> bytes:
        return _ADDED + self.query.encode() + blob(self.digest) + each(self.repeated, text)

    @classmethod
    def read(cls, reader: PayloadReader) -> ContinuousQueryAdded:
        return cls(ContinuousQuery.read(reader), reader.blob(), reader.each(reader.text, 4))


class ContinuousQueryDropped(NamedTuple):
    name: str

    def encode(self) -> bytes:
        return _DROPPED + text(self.name)


class ContinuousQueryTakenOver(NamedTuple):
    """A log entry that makes the continuous query with this name and time of creation run as another user."""

    name: str
    created: int
    user: str
    identity: bytes

    def encode(self) -> bytes:
        return _TAKEN_OVER + text(self.name) + i64(self.created) + text(self.user) + blob(self.identity)

    @classmethod
    def read(cls, reader: PayloadReader) -> ContinuousQueryTakenOver:
        return cls(reader.text(), reader.i64(), reader.text(), reader.blob())


class LossesCleared(NamedTuple):
    name: str

    def encode(self) -> bytes:
        return _LOSSES_CLEARED + text(self.name)


class PointsChanged(NamedTuple):
    database: str
    spans: tuple[MarkedSpan, ...]

    def encode(self) -> bytes:
        return _POINTS_CHANGED + text(self.database) + encode_spans(self.spans)


class RunNotes(NamedTuple):
    """What one computation of a continuous query's windows reports to the meta group, beside its progress.

    `losses` are time ranges with missing or outdated results, `reopened` are expired ranges whose results may still be
    updated, and `gaps` are additional ranges to compute.
    """

    time: int = 0
    losses: tuple[Loss, ...] = ()
    reopened: tuple[Reopened, ...] = ()
    gaps: tuple[MarkedSpan, ...] = ()

    def encode(self) -> bytes:
        lists = each(self.losses, Loss.encode) + each(self.reopened, Reopened.encode) + encode_spans(self.gaps)
        return i64(self.time) + lists

    @classmethod
    def read(cls, reader: PayloadReader) -> RunNotes:
        time, losses = reader.i64(), read_losses(reader)
        return cls(time, losses, reader.each(lambda: Reopened.read(reader), 20), read_spans(reader))


class ContinuousQueryAdvanced(NamedTuple):
    """A log entry that records the progress or the error of a continuous query after one step.

    The entry has no effect unless its first three fields equal the query's current `ContinuousQuery.step`. `notes` is
    None before format 5.
    """

    name: str
    created: int
    round: int
    until: int
    takes: bool
    error: str
    notes: RunNotes | None = None
    deferred_from: int = NOTHING_DEFERRED
    """The new value of the query's `deferred_from`."""
    waiting: WaitingResults | None = None
    """The new value of the query's `waiting`."""

    def encode(self) -> bytes:
        numbers = i64(self.created) + i64(self.round) + i64(self.until)
        body = text(self.name) + numbers + bytes((self.takes,)) + text(self.error)
        if self.notes is None:
            return _ADVANCED + body
        if self.waiting is not None:
            later_fields = i64(self.deferred_from) + encode_record(self.waiting)
            return _ADVANCED_WITH_WAITING + body + self.notes.encode() + later_fields
        if self.deferred_from == NOTHING_DEFERRED:
            return _ADVANCED_WITH_NOTES + body + self.notes.encode()
        return _ADVANCED_WITH_DEFERRAL + body + self.notes.encode() + i64(self.deferred_from)

    @classmethod
    def read(cls, reader: PayloadReader) -> ContinuousQueryAdvanced:
        return cls(reader.text(), reader.i64(), reader.i64(), reader.i64(), reader.boolean(), reader.text())

    @classmethod
    def read_with_notes(cls, reader: PayloadReader) -> ContinuousQueryAdvanced:
        return cls.read(reader)._replace(notes=RunNotes.read(reader))

    @classmethod
    def read_with_deferral(cls, reader: PayloadReader) -> ContinuousQueryAdvanced:
        return cls.read_with_notes(reader)._replace(deferred_from=reader.i64())

    @classmethod
    def read_with_waiting(cls, reader: PayloadReader) -> ContinuousQueryAdvanced:
        return cls.read_with_deferral(reader)._replace(waiting=read_record(WaitingResults, reader))


class ZoneRulesAdopted(NamedTuple):
    """A log entry that gives a continuous query new time zone rules.

    It has no effect unless its first three fields equal the query's current `ContinuousQuery.step`.
    """

    name: str
    created: int
    round: int
    rules: RecordedRules
    losses: tuple[Loss, ...]

    def encode(self) -> bytes:
        step = text(self.name) + i64(self.created) + i64(self.round)
        return _ZONE_RULES_ADOPTED + step + encode_rules(self.rules) + each(self.losses, Loss.encode)

    @classmethod
    def read(cls, reader: PayloadReader) -> ZoneRulesAdopted:
        return cls(reader.text(), reader.i64(), reader.i64(), read_rules(reader), read_losses(reader))


class SeenQuery(NamedTuple):
    """The progress of a continuous query, as seen by the node that planned a deletion of expired points.

    The deletion removes the query's source points up to the timestamp `cut`. `round` is the round of the query's
    backlog if its results reach a query that reads the database, because they must not be deleted before they are
    read. Otherwise it is `ANY_ROUND`.
    """

    name: str
    first_pending: int
    round: int
    cut: int

    def encode(self) -> bytes:
        return text(self.name) + i64(self.first_pending) + i64(self.round) + i64(self.cut)

    @classmethod
    def read(cls, reader: PayloadReader) -> SeenQuery:
        return cls(reader.text(), reader.i64(), reader.i64(), reader.i64())


ANY_ROUND = -1


class PipeWait(IntEnum):
    """Whether the deletion of expired points still waits until the database's pipes have sent them.

    The numbers are stored in the log, so they must not change.
    """

    LASTS = 0
    ENDS = 1
    """The wait ends because a disk is low. Expired points that the pipes have not sent yet are lost."""
    ENDS_WITHOUT_REPORT = 2
    """The wait ends as with `ENDS`, but a data group has not reported its changes. So any expired point may be lost."""


class ExpiryAllowed(NamedTuple):
    """A log entry that sets how far the data groups of a database may delete expired points.

    The limit may move in either direction. The entry has no effect if the TTLs, queries or pipes have changed since it
    was planned (`basis` is their digest), or if a query in `seen` has new work. With `ends_guard`, the groups follow
    the TTL alone from now on.
    """

    expiry: GuardedExpiry
    basis: bytes
    seen: tuple[SeenQuery, ...] = ()
    losses: tuple[Loss, ...] = ()
    ends_guard: bool = False
    pipe_wait: PipeWait = PipeWait.LASTS

    @property
    def has_pause(self) -> bool:
        """True if the entry needs the layout of format 6, which adds the pause and `pipe_wait`."""
        return self.expiry.pause != WaitPause() or self.pipe_wait is not PipeWait.LASTS

    def encode(self) -> bytes:
        lists = each(self.seen, SeenQuery.encode) + each(self.losses, Loss.encode)
        body = self.expiry.encode() + blob(self.basis) + lists + bytes((self.ends_guard,))
        if self.has_pause:
            return _EXPIRY_ALLOWED_WITH_PAUSE + body + self.expiry.pause.encode() + bytes((self.pipe_wait,))
        return _EXPIRY_ALLOWED + body

    @classmethod
    def read(cls, reader: PayloadReader) -> ExpiryAllowed:
        expiry, basis = GuardedExpiry.read(reader), reader.blob()
        seen = reader.each(lambda: SeenQuery.read(reader), 28)
        return cls(expiry, basis, seen, read_losses(reader), reader.boolean())

    @classmethod
    def read_with_pause(cls, reader: PayloadReader) -> ExpiryAllowed:
        step = cls.read(reader)
        expiry = step.expiry._replace(pause=WaitPause.read(reader))
        return step._replace(expiry=expiry, pipe_wait=reader.ordinal(PipeWait, reader.u8()))


class IncompleteRangesChanged(NamedTuple):
    change: RangesChanged

    def encode(self) -> bytes:
        return RANGES_CHANGED + encode_record(self.change)

    @classmethod
    def read(cls, reader: PayloadReader) -> IncompleteRangesChanged:
        change = read_record(RangesChanged, reader)
        lists = [change.refilled, *(ranges for record in change.added for ranges in (record.ranges, record.mended))]
        if any(record.database != change.database or not record.ranges for record in change.added):
            raise MalformedInput(f"a record without ranges, or of another database than {change.database}")
        if max(map(len, lists)) > RANGES_MAX:
            raise MalformedInput(f"more than {RANGES_MAX} incomplete ranges in one record")
        for ranges in lists:
            for one in ranges:
                Pattern.of_statement(one.pattern)
        return cls(change)


ContinuousQueryStep = (
    RulesAdded
    | ContinuousQueryAdded
    | ContinuousQueryDropped
    | ContinuousQueryTakenOver
    | LossesCleared
    | PointsChanged
    | ContinuousQueryAdvanced
    | ExpiryAllowed
    | ZoneRulesAdopted
    | IncompleteRangesChanged
)

_READERS: dict[bytes, Callable[[PayloadReader], ContinuousQueryStep]] = {
    RULES_ADDED: RulesAdded.read,
    _DROPPED: lambda reader: ContinuousQueryDropped(reader.text()),
    _POINTS_CHANGED: lambda reader: PointsChanged(reader.text(), read_spans(reader)),
    _ADVANCED: ContinuousQueryAdvanced.read,
    _ADDED: ContinuousQueryAdded.read,
    _ADVANCED_WITH_NOTES: ContinuousQueryAdvanced.read_with_notes,
    _TAKEN_OVER: ContinuousQueryTakenOver.read,
    _LOSSES_CLEARED: lambda reader: LossesCleared(reader.text()),
    _EXPIRY_ALLOWED: ExpiryAllowed.read,
    _EXPIRY_ALLOWED_WITH_PAUSE: ExpiryAllowed.read_with_pause,
    _ADVANCED_WITH_DEFERRAL: ContinuousQueryAdvanced.read_with_deferral,
    _ADVANCED_WITH_WAITING: ContinuousQueryAdvanced.read_with_waiting,
    RANGES_CHANGED: IncompleteRangesChanged.read,
    _ZONE_RULES_ADOPTED: ZoneRulesAdopted.read,
}


def read_continuous_query_step(reader: PayloadReader) -> ContinuousQueryStep:
    kind = bytes((reader.u8(),))
    if kind not in _READERS:
        raise MalformedInput(f"{kind[0]} is not a step of continuous queries")
    return _READERS[kind](reader)
