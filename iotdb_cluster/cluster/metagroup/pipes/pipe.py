"""What the meta group knows about one pipe, at the edge and at the centre (docs/internals/pipes.md).

A pipe replicates a database from one cluster, the *edge*, to another, the *centre*. A separate process, the *sender*,
compares both sides and sends the difference. The sender stores nothing, so all progress is kept here: `Pipe` at the
edge, and `IncomingPipe` at the centre.

A pipe is *adopted* if it has taken on a target database whose points stem from elsewhere. *Labels* are the tags,
attributes and aliases of series. A series is *left out* if the centre cannot take it, for example because it has
another type there.
"""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from iotdb_cluster.cluster.metagroup.losses import Loss, read_losses
from iotdb_cluster.cluster.metagroup.pipes.deletes import PipeDeletes, still_needed
from iotdb_cluster.cluster.metagroup.pipes.notes import LEFT_OUT_MAX, PipeNotes, Protection
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.backlogs import SpanRecord, encode_backlog, encode_spans, read_backlog, read_spans
from iotdb_cluster.protocol.payloads.pipes import encode_database, read_database
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i64, text
from iotdb_cluster.protocol.payloads.records import encode_record, read_record
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.path_pairs import PathPair
from iotdb_cluster.types.paths import is_prefix
from iotdb_cluster.types.pipes import INTERVAL_RANGE_MS, Database
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.series_ranges import ALL_SERIES, SeriesRanges
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan, joined

LEASE_MS = 45_000
"""How long a sender process has the sole right to run a pipe after its last logged step. Then another may take over."""

_LAG_RANGE_MS = (0, 1 << 53)
_LOSS_COUNT_RANGE = (0, (1 << 31) - 1)


def _read_number(reader: PayloadReader, name: str, bounds: tuple[int, int]) -> int:
    """Read an integer that a sender has supplied, and raise `MalformedInput` if it is outside `bounds`.

    SHOW PIPES and the reports compute with these numbers.
    """
    if not bounds[0] <= (number := reader.i64()) <= bounds[1]:
        raise MalformedInput(f"{reader.what}: {name} is {number}, but must be from {bounds[0]} to {bounds[1]}")
    return number


class PipeOptions(NamedTuple):
    """The options of a pipe from its sender's command line. Each start may change all but the name and the database."""

    name: str
    database: str
    centre: str
    """The addresses of the centre, for display only."""
    target: str
    interval_ms: int
    carries_deletes: bool

    def encode(self) -> bytes:
        texts = b"".join(map(text, (self.name, self.database, self.centre, self.target)))
        return texts + i64(self.interval_ms) + bytes((self.carries_deletes,))

    @classmethod
    def read(cls, reader: PayloadReader) -> PipeOptions:
        return cls(
            name=reader.text(),
            database=reader.text(),
            centre=reader.text(),
            target=reader.text(),
            interval_ms=_read_number(reader, "the interval", INTERVAL_RANGE_MS),
            carries_deletes=reader.boolean(),
        )


class Sweep(NamedTuple):
    """The saved progress of the daily comparison between the source and the target of a pipe (a replication link).

    Each comparison covers the last two days, and a part of the older data. `next_time` is the timestamp at which the
    next one continues in the older data. `ended_at_ms` is when the last finished comparison ran, or 0 before the first.
    """

    next_time: int = LEAST_TIME
    ended_at_ms: int = 0

    def encode(self) -> bytes:
        return i64(self.next_time) + i64(self.ended_at_ms)

    @classmethod
    def read(cls, reader: PayloadReader) -> Sweep:
        return cls(reader.i64(), reader.i64())


class Link(NamedTuple):
    """What the source cluster of a pipe (the edge) knows about the database that the pipe writes at the centre."""

    target_id: bytes = b""
    checkpoint: int = 0
    """The number of the last checkpoint that the centre has confirmed to have stored.

    If the centre has neither this number nor the next, one of the two clusters has gone back to an earlier state.
    """
    unconfirmed: tuple[MarkedSpan, ...] = ()
    """The time ranges that the sender has finished since `checkpoint`.

    It must compare them again if the centre may have lost them.
    """
    protected_ranges: tuple[MarkedSpan, ...] = (ALL_TIMES,)
    """The time ranges in which the centre may have points that the edge never had. No DELETE is replicated there."""
    is_adopted: bool = False
    """True if the centre's values in the protected ranges may be newer than the edge's.

    `Pipe.protection` is more exact.
    """

    def encode(self) -> bytes:
        spans = encode_spans(self.unconfirmed) + encode_spans(self.protected_ranges)
        return blob(self.target_id) + i64(self.checkpoint) + spans + bytes((self.is_adopted,))

    @classmethod
    def read(cls, reader: PayloadReader) -> Link:
        return cls(reader.blob(), reader.i64(), read_spans(reader), read_spans(reader), reader.boolean())


class Pipe(NamedTuple):
    """The state of a pipe in the cluster that it reads (the edge).

    Fields in `_ms` use the agreed time of that cluster.
    """

    options: PipeOptions
    user: str
    created_ms: int
    lease_id: bytes = b""
    """The random id of the sender process that holds the pipe's lease. Empty if the last sender has released it."""
    stepped_at_ms: int = 0
    changes: Backlog = Backlog()
    """The time ranges in which points were written or deleted. The round of this backlog counts all steps of the pipe.
    """
    checks: Backlog = Backlog(taken=(ALL_TIMES,))
    """The time ranges to compare although no write or DELETE is known there. At first, that is the whole history."""
    link: Link = Link()
    taken_at_ms: int = 0
    delivered_ms: int = 0
    """The time before which all acknowledged writes are at the centre, or are listed here as left out or lost.

    It is 0 until the history has been sent.
    """
    left_out: str = ""
    """A text for display that names some of the series which the centre cannot take."""
    sweep: Sweep = Sweep()
    losses: tuple[Loss, ...] = ()
    notes: PipeNotes = PipeNotes()
    """What the sender has found out about the centre, such as the series that it cannot take.

    `encode` leaves this field out, because it writes the layout of format 6.
    """
    deletes: tuple[MarkedSpan, ...] | None = None
    """The series and time ranges of the DELETEs that the pipe has yet to replicate, and of the dropped series.

    It is None until the first DELETE or dropped series after the cluster has reached format 9.
    """
    renames: tuple[PathPair, ...] = ()
    """The renames within the database whose old series the centre may still have, oldest first."""

    @property
    def name(self) -> str:
        return self.options.name

    @property
    def pending(self) -> tuple[MarkedSpan, ...]:
        return *self.changes.taken, *self.changes.waiting, *self.checks.taken, *self.checks.waiting

    @property
    def protection(self) -> Protection:
        """The values and the labels (tags, attributes, aliases) at the centre that the pipe must not overwrite.

        A pipe that has adopted a target with points from elsewhere protects every label, and every value in
        `link.protected_ranges`, until a sender has stored what really differs.
        """
        if self.notes.protection is not None:
            return self.notes.protection
        if not self.link.is_adopted:
            return Protection()
        return Protection(self.link.protected_ranges, labels=SeriesRanges({ALL_SERIES: (ALL_TIMES,)}))

    @property
    def held_devices(self) -> frozenset[str]:
        """The full paths of the devices with a series that the centre cannot take.

        The edge has the only copy, so it does not delete their expired points unless a disk is low.
        """
        return frozenset(self.options.database + series.device for series in self.notes.left_out or ())

    def held_rules(self, rules: Collection[str]) -> frozenset[str]:
        """Return the TTL rules (devices or patterns) among `rules` whose expired points must not be deleted yet.

        These are the devices with a series that the centre cannot take, so that the edge has its only copy. Only if the
        list of such series is full and may be cut off are all rules returned, including the patterns.
        """
        if len(self.notes.left_out or ()) >= LEFT_OUT_MAX:
            return frozenset(rules)
        return self.held_devices.intersection(rules)

    def with_deletes(self, spans: Sequence[MarkedSpan]) -> Pipe:
        """Return the pipe with these deleted time ranges or dropped series added to its `deletes`.

        A dropped series is not replicated: its record keeps the pipe from deleting the centre's points of that series.

        The time ranges of DELETEs that were pending before format 9 may have been joined into wider ones, so they do
        not count as exact.
        """
        return self._replace(deletes=joined([*self._known_deletes, *spans])) if spans else self

    def with_renames(self, pairs: Sequence[PathPair]) -> Pipe:
        """Return the pipe with those pairs of one rename added to its `renames` that stay within its database."""
        database = self.options.database
        own = tuple([pair for pair in pairs if is_prefix(database, pair.old) and is_prefix(database, pair.new)])
        if not own or own == self.renames[-len(own) :]:
            return self
        return self._replace(deletes=joined(self._known_deletes), renames=(*self.renames, *own))

    @property
    def _known_deletes(self) -> Sequence[MarkedSpan]:
        if self.deletes is None:
            return [span for span in (*self.pending, *self.link.unconfirmed) if span.deleted]
        return self.deletes

    def without_finished_deletes(self) -> Pipe:
        if not self.deletes:
            return self
        return self._replace(deletes=still_needed(self.deletes, [*self.pending, *self.link.unconfirmed]))

    def deletes_record(self) -> PipeDeletes | None:
        if self.deletes is None:
            return None
        return PipeDeletes(self.name, tuple(SpanRecord(*span) for span in self.deletes), self.renames)

    def with_deletes_record(self, record: PipeDeletes) -> Pipe:
        return self._replace(deletes=tuple(each.span for each in record.spans), renames=record.renames)

    def first_pending_after(self, time: int) -> int:
        """The earliest time after `time` that the pipe has yet to compare."""
        return min((max(span.first, time + 1) for span in self.pending if span.last > time), default=GREATEST_TIME)

    def has_sender(self, now_ms: int) -> bool:
        """Return True if a sender holds the lease.

        A lease also ends if the clocks were set back by more than its length.
        """
        return bool(self.lease_id) and abs(now_ms - self.stepped_at_ms) < LEASE_MS

    def lag_ms(self, now_ms: int) -> int:
        return max(0, now_ms - (self.delivered_ms or self.created_ms))

    def encode(self) -> bytes:
        parts = (
            self.options.encode() + text(self.user) + i64(self.created_ms),
            blob(self.lease_id) + i64(self.stepped_at_ms),
            encode_backlog(self.changes) + encode_backlog(self.checks) + self.link.encode(),
            i64(self.taken_at_ms) + i64(self.delivered_ms),
            text(self.left_out) + self.sweep.encode() + each(self.losses, Loss.encode),
        )
        return b"".join(parts)

    @classmethod
    def read(cls, reader: PayloadReader) -> Pipe:
        return cls(
            options=PipeOptions.read(reader),
            user=reader.text(),
            created_ms=reader.i64(),
            lease_id=reader.blob(),
            stepped_at_ms=reader.i64(),
            changes=read_backlog(reader),
            checks=read_backlog(reader),
            link=Link.read(reader),
            taken_at_ms=reader.i64(),
            delivered_ms=reader.i64(),
            left_out=reader.text(),
            sweep=Sweep.read(reader),
            losses=read_losses(reader),
        )


class IncomingPipe(NamedTuple):
    """The state of a pipe in the cluster that it writes to (the centre), as of its last checkpoint."""

    name: str
    target: Database
    source: Database
    source_created_ms: int
    """When the edge created the pipe. This distinguishes the pipe from a dropped one of the same name."""
    origins: tuple[bytes, ...]
    """The ids of the databases from which other pipes replicate into `source`. They are used to refuse a loop."""
    fencing_token: bytes
    """The token that the sender's writes must carry, or the centre refuses them.

    A sender chooses a new token after each error.
    """
    checkpoint: int
    interval_ms: int
    reported_lag_ms: int
    left_out: str
    loss_count: int
    user: str = ""
    address: str = ""
    created_ms: int = 0
    at_ms: int = 0

    def lag_ms(self, now_ms: int) -> int:
        """Return the lag that the sender last reported, plus the time since then.

        The edge's clocks may be wrong, and are not used.
        """
        return self.reported_lag_ms + max(0, now_ms - self.at_ms)

    def encode(self) -> bytes:
        parts = (
            text(self.name) + encode_database(self.target) + encode_database(self.source),
            i64(self.source_created_ms) + each(self.origins, blob) + blob(self.fencing_token) + i64(self.checkpoint),
            i64(self.interval_ms) + i64(self.reported_lag_ms) + text(self.left_out) + i64(self.loss_count),
            text(self.user) + text(self.address) + i64(self.created_ms) + i64(self.at_ms),
        )
        return b"".join(parts)

    @classmethod
    def read(cls, reader: PayloadReader) -> IncomingPipe:
        return cls(
            name=reader.text(),
            target=read_database(reader),
            source=read_database(reader),
            source_created_ms=reader.i64(),
            origins=reader.each(reader.blob, 4),
            fencing_token=reader.blob(),
            checkpoint=reader.i64(),
            interval_ms=_read_number(reader, "the interval", INTERVAL_RANGE_MS),
            reported_lag_ms=_read_number(reader, "the lag", _LAG_RANGE_MS),
            left_out=reader.text(),
            loss_count=_read_number(reader, "the number of losses", _LOSS_COUNT_RANGE),
            user=reader.text(),
            address=reader.text(),
            created_ms=reader.i64(),
            at_ms=reader.i64(),
        )


class PipeView(NamedTuple):
    """What a node tells a pipe's sender about one database, and about the pipes that read or write it."""

    database: Database
    now_ms: int
    outgoing: Pipe | None
    """The pipe with the requested name, if it reads this database."""
    incoming: IncomingPipe | None
    """The pipe that writes to this database, whatever its name is."""
    is_former_target: bool = False
    """True if the pipe that wrote to this database was dropped."""

    def encode(self) -> bytes:
        """Encode the view without the parts that `encode_notes` and `encode_deletes` add."""
        outgoing = each([self.outgoing] if self.outgoing else [], Pipe.encode)
        incoming = each([self.incoming] if self.incoming else [], IncomingPipe.encode)
        return encode_database(self.database) + i64(self.now_ms) + outgoing + incoming

    @classmethod
    def read(cls, reader: PayloadReader) -> PipeView:
        database = read_database(reader)
        now_ms = reader.i64()
        outgoing = reader.each(lambda: Pipe.read(reader), 1)
        incoming = reader.each(lambda: IncomingPipe.read(reader), 1)
        return cls(database, now_ms, next(iter(outgoing), None), next(iter(incoming), None))

    def encode_notes(self) -> bytes:
        """Encode the pipe's `notes`, its losses once more, and `is_former_target`."""
        pipe = self.outgoing
        of_pipe = b"" if pipe is None else pipe.notes.encode() + each(pipe.losses, Loss.encode)
        return of_pipe + bytes((self.is_former_target,))

    def with_notes(self, reader: PayloadReader) -> PipeView:
        pipe = self.outgoing
        if pipe is not None:
            pipe = pipe._replace(notes=PipeNotes.read(reader), losses=read_losses(reader))
        return self._replace(outgoing=pipe, is_former_target=reader.boolean())

    def encode_deletes(self) -> bytes | None:
        """Encode the pending deletes, or return None if the pipe has no record of them."""
        record = None if self.outgoing is None else self.outgoing.deletes_record()
        return None if record is None else encode_record(record)

    def with_deletes(self, reader: PayloadReader) -> PipeView:
        record = read_record(PipeDeletes, reader)
        return self._replace(outgoing=self.outgoing and self.outgoing.with_deletes_record(record))
